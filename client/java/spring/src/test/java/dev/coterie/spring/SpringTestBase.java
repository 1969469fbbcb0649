package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.coterie.Coterie;
import dev.coterie.GroupInfo;
import dev.coterie.junit.Sidecar;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import org.awaitility.Awaitility;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Timeout;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.expression.spel.standard.SpelExpressionParser;

/** Gives each test a sidecar, and starts real applications on it. */
@Timeout(300)
abstract class SpringTestBase {
  static final String GROUP = "shop";
  private static final Duration PATIENCE = Duration.ofSeconds(90);

  final Sidecar sidecar = Sidecar.start();
  final Coterie observer = sidecar.client();
  private final List<ConfigurableApplicationContext> applications = new ArrayList<>();

  @EnableAutoConfiguration(excludeName = "org.springframework.boot.autoconfigure.jdbc.DataSourceAutoConfiguration")
  static class Application {}

  /** Starts an application with one bean, whose properties replace the defaults. */
  ConfigurableApplicationContext start(Class<?> bean, String... properties) {
    ConfigurableApplicationContext application = new SpringApplicationBuilder(Application.class, bean)
        .properties("spring.main.banner-mode=off", "logging.level.root=warn", "spring.application.name=" + GROUP,
            "logging.level.org.springframework.boot=off", "coterie.timeout=60s", "coterie.leader.events=false")
        .properties(properties)
        .run("--coterie.endpoint=" + sidecar.endpoint());
    applications.add(application);
    return application;
  }

  void assertStartFails(String expected, Class<?> bean, String... properties) {
    var trace = new StringWriter();
    assertThrows(RuntimeException.class, () -> start(bean, properties)).printStackTrace(new PrintWriter(trace));
    assertTrue(trace.toString().contains(expected), trace.toString());
  }

  GroupInfo group() {
    return observer.getGroup(GROUP).get().join();
  }

  /** The endpoint's types differ between the generations. */
  static String health(ConfigurableApplicationContext application, String path) {
    return new SpelExpressionParser().parseExpression("healthForPath('" + path + "').status.code")
        .getValue(application.getBean("healthEndpoint"), String.class);
  }

  static String healthDetails(ConfigurableApplicationContext application) {
    return new SpelExpressionParser().parseExpression("healthForPath('coterie').details")
        .getValue(application.getBean("healthEndpoint")).toString();
  }

  static void until(Callable<Boolean> condition) {
    Awaitility.await().pollInSameThread().atMost(PATIENCE).until(condition);
  }

  static <T> T next(BlockingQueue<T> queue) throws InterruptedException {
    return Objects.requireNonNull(queue.poll(PATIENCE.toSeconds(), TimeUnit.SECONDS), "nothing happened");
  }

  @AfterEach
  void stop() {
    applications.forEach(ConfigurableApplicationContext::close);
    sidecar.close();
  }
}
