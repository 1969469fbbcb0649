package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.coterie.Cancellation;
import dev.coterie.spring.LeaderEventsTest.Listener;
import dev.coterie.spring.LeaderOnlyTest.Gate;
import dev.coterie.spring.LeaderOnlyTest.LongJob;
import dev.coterie.spring.LeaderOnlyTest.Probe;
import io.micrometer.core.instrument.MeterRegistry;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.event.EventListener;
import org.springframework.integration.leader.event.OnGrantedEvent;
import org.springframework.integration.leader.event.OnRevokedEvent;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

/** Leaders that hang, fail or are frozen. */
class FailoverTest extends SpringTestBase {
  private static final String EVENTS = "coterie.leader.events=true";

  @Test
  void a_replica_whose_method_hangs_is_no_candidate_and_says_why() throws Exception {
    var application = start(LongJob.class, "coterie.leader.release-timeout=1s");
    Probe hanging = application.getBean(Probe.class);
    long term = next(hanging.started);
    hanging.cleanup.acquire();

    observer.getGroup(GROUP).election().stepDown("test");
    until(() -> healthDetails(application).contains("term " + term));
    assertEquals("UP", health(application, "coterie"));
    assertEquals(1, application.getBean(MeterRegistry.class).get("coterie.leader.suspended").gauge().value());
    var successor = start(LongJob.class);
    long between = next(successor.getBean(Probe.class).started);
    long successorId = group().leader();
    successor.close();
    until(() -> group().members().size() == 1);

    // The successor may be elected once more between its release and its leave.
    var terms = observer.getGroup(GROUP).election().terms().join();
    assertTrue(terms.stream().allMatch(each -> each.term() < between || each.leader() == successorId), terms::toString);

    hanging.cleanup.release();
    assertEquals(terms.get(0).term() + 1, next(hanging.started));
    assertFalse(healthDetails(application).contains("suspension"));
  }

  @Test
  void a_restarted_context_joins_only_after_its_method_has_returned() throws Exception {
    var application =
        start(LongJob.class, "coterie.leader.release-timeout=1s", "spring.lifecycle.timeout-per-shutdown-phase=100ms");
    Probe hanging = application.getBean(Probe.class);
    long term = next(hanging.started);
    hanging.cleanup.acquire();

    application.stop();
    application.start();
    until(() -> group().leader() == 0);
    hanging.cleanup.release();
    assertTrue(next(hanging.started) > term);
  }

  static class HangingListener extends Listener {
    final CompletableFuture<Void> mayReturn = new CompletableFuture<>();

    @EventListener
    void hang(OnRevokedEvent event) {
      mayReturn.join();
    }
  }

  @Test
  void a_replica_whose_listener_hangs_is_no_candidate() throws Exception {
    var hanging = start(HangingListener.class, EVENTS, "coterie.leader.release-timeout=1s");
    HangingListener listener = hanging.getBean(HangingListener.class);
    listener.expect(OnGrantedEvent.class).yield();
    until(() -> !group().members().get(0).candidate());

    listener.mayReturn.complete(null);
    listener.expect(OnRevokedEvent.class);
    listener.expect(OnGrantedEvent.class);
  }

  @EnableScheduling
  static class FailingJob {
    @Scheduled(fixedDelay = 100)
    @LeaderOnly
    void run() {
      throw new IllegalStateException("the disk is full");
    }
  }

  static class FailingListener {
    @EventListener
    void on(OnGrantedEvent event) {
      throw new IllegalStateException("the disk is full");
    }
  }

  @ParameterizedTest
  @ValueSource(classes = {FailingJob.class, FailingListener.class})
  void a_leader_whose_work_keeps_failing_steps_down_once_another_replica_can_lead(Class<?> work) throws Exception {
    var failing = start(work, EVENTS, "logging.level.org.springframework.scheduling=off");
    long term = group().term();
    until(() -> healthDetails(failing).contains("the disk is full"));
    assertEquals(1, failing.getBean(MeterRegistry.class).get("coterie.leader.failing").gauge().value());

    assertEquals(term + 1, next(start(LongJob.class).getBean(Probe.class).started));
  }

  static class BusyListener {
    final CompletableFuture<Void> started = new CompletableFuture<>();
    final CompletableFuture<Void> mayReturn = new CompletableFuture<>();

    @EventListener
    void on(OnGrantedEvent event) throws Exception {
      started.complete(null);
      mayReturn.get();
    }
  }

  @Test
  void a_failing_method_does_not_interrupt_a_healthy_listener() throws Exception {
    var application = start(BusyListener.class, EVENTS);
    BusyListener listener = application.getBean(BusyListener.class);
    LeaderFailures failures = application.getBean(ReplicaElection.class).failures;
    listener.started.get();

    failures.markFailing("export", new IOException("the disk is full"));
    assertFalse(failures.isStepDownDue(System.nanoTime()));

    listener.mayReturn.complete(null);
    until(() -> failures.isStepDownDue(System.nanoTime()));
  }

  @Test
  void each_call_has_a_cancellation_that_fires_at_its_end_and_at_a_loss() throws Exception {
    var application = start(Gate.class, "coterie.leader.max-failures=1");
    Gate gate = application.getBean(Gate.class);
    List<Cancellation> failed = new ArrayList<>();
    assertThrows(IOException.class, () -> gate.run(() -> {
      failed.add(Cancellation.current());
      throw new IOException("bad input");
    }));
    assertTrue(failed.get(0).isCancelled());
    assertFalse(healthDetails(application).contains("bad input"), "the method is not scheduled");

    var query = new CompletableFuture<Void>();
    gate.run(() -> {
      Cancellation.current().onCancel(() -> query.complete(null));
      assertFalse(query.isDone());
      observer.getGroup(GROUP).election().stepDown("test");
      return query.join();
    });
    assertTrue(query.isDone());
  }

  /** A process with two applications, one of which allows for a debugger. */
  static class Replica {
    public static void main(String[] arguments) {
      new SpringApplicationBuilder(CoterieAutoConfiguration.class, LongJob.class)
          .properties("coterie.leader.group=debugged", "coterie.leader.confirm-timeout=1h").run(arguments);
      new SpringApplicationBuilder(CoterieAutoConfiguration.class, LongJob.class)
          .properties("coterie.leader.group=" + GROUP).run(arguments);
    }
  }

  @Test
  void a_frozen_leader_is_replaced_unless_a_property_allows_for_the_pause() throws Exception {
    observer.getGroup(GROUP).create().join();
    Process replica = new ProcessBuilder(System.getProperty("java.home") + "/bin/java", "-XX:TieredStopAtLevel=1",
        "-cp", System.getProperty("java.class.path"), Replica.class.getName(),
        "--coterie.endpoint=" + sidecar.endpoint(), "--coterie.timeout=60s")
        .redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.DISCARD).start();
    try {
      until(() -> group().leader() != 0);
      assertEquals(0, new ProcessBuilder("sh", "-c", "kill -STOP " + replica.pid()).start().waitFor());

      next(start(LongJob.class).getBean(Probe.class).started);
      assertTrue(observer.getGroup("debugged").get().join().members().get(0).candidate());
    } finally {
      replica.destroyForcibly().waitFor();
    }
  }
}
