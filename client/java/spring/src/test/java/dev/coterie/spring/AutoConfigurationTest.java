package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import dev.coterie.Coterie;
import dev.coterie.spring.LeaderOnlyTest.Gate;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletionException;
import net.javacrumbs.shedlock.core.LockProvider;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.integration.support.locks.DefaultLockRegistry;
import org.springframework.integration.support.locks.LockRegistry;

class AutoConfigurationTest extends SpringTestBase {
  @Test
  void the_tests_run_on_the_intended_generation_of_spring() {
    String integration = LockRegistry.class.getPackage().getImplementationVersion();
    String actual = SpringBootVersion.getVersion().charAt(0) + " " + integration.charAt(0);
    assertEquals(System.getProperty("expected.versions"), actual);
  }

  @Test
  void an_application_without_leader_work_gets_a_client_and_needs_no_group() {
    var application = start(Application.class, "spring.application.name=", "management.health.coterie.enabled=false");
    Coterie client = application.getBean(Coterie.class);
    client.getMap("stock").put("pears", "3").join();
    assertEquals("3", observer.getMap("stock").asMap().get("pears"));
    assertFalse(application.containsBean("coterieHealthIndicator"));

    application.close();
    assertThrows(CompletionException.class, () -> client.status().join());
  }

  @Test
  void an_application_that_only_locks_needs_no_property() {
    var builder = new SpringApplicationBuilder(Application.class)
        .properties("spring.main.banner-mode=off", "logging.level.root=warn", "coterie.timeout=60s");
    try (var application = builder.run("--coterie.endpoint=" + sidecar.endpoint())) {
      assertTrue(application.getBean(CoterieLockRegistry.class).obtain("order").tryLock());
    }
  }

  @Test
  void a_disabled_starter_has_no_client_and_never_leads() throws Exception {
    var application = start(Gate.class, "coterie.enabled=off");
    for (Class<?> type : List.of(Coterie.class, LockRegistry.class, LockProvider.class)) {
      assertEquals(Set.of(), application.getBeansOfType(type).keySet());
    }
    assertFalse(application.containsBean("coterieHealthIndicator"));
    assertFalse(application.getBean(LeaderStatus.class).isLeader());
    application.getBean(Gate.class).run(() -> fail("it ran"));
  }

  @Test
  void the_text_of_the_properties_hides_the_token() {
    String text = new CoterieProperties("unix:/api", "s3cret", Duration.ZERO, "", null).toString();
    assertTrue(text.contains("unix:/api") && !text.contains("s3cret"), text);
  }

  static class OwnBeans {
    @Bean
    DefaultLockRegistry registry() {
      return new DefaultLockRegistry();
    }

    @Bean
    LockProvider provider() {
      return configuration -> Optional.empty();
    }
  }

  @Test
  void the_beans_of_the_application_take_precedence() {
    var application = start(OwnBeans.class);
    assertEquals(Set.of("registry"), application.getBeansOfType(LockRegistry.class).keySet());
    assertEquals(Set.of("provider"), application.getBeansOfType(LockProvider.class).keySet());
  }

  @Test
  void an_outage_shows_in_the_health_but_in_no_probe() {
    var application = start(Application.class, "coterie.timeout=1s", "management.endpoint.health.probes.enabled=true");
    until(() -> health(application, "coterie").equals("UP"));

    sidecar.close();
    assertEquals("DOWN", health(application, "coterie"));
    assertEquals("UP", health(application, "liveness"));
    assertEquals("UP", health(application, "readiness"));
  }

  @Test
  void a_bad_property_is_named_at_the_start() {
    String events = "coterie.leader.events=true";
    assertStartFails("set it, or spring.application.name", Application.class, events, "spring.application.name=");
    assertStartFails("coterie.leader.group: cannot join", Application.class, events, "coterie.leader.group=a/b");
    assertStartFails("release-timeout: is PT2H", Application.class, "coterie.leader.release-timeout=2h");
    assertStartFails("confirm-timeout: is PT0.5S", Application.class, "coterie.leader.confirm-timeout=500ms");
    assertStartFails("max-failures: is -1", Application.class, "coterie.leader.max-failures=-1");
    assertStartFails("coterie.enabled", Application.class, "coterie.enabled=ture");
    assertStartFails("coterie.json", Application.class, "coterie.json=gson");
  }
}
