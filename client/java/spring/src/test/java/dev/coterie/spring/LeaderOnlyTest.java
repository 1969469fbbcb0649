package dev.coterie.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.Import;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.EnableAsync;
import org.springframework.scheduling.annotation.EnableScheduling;
import org.springframework.scheduling.annotation.Scheduled;

class LeaderOnlyTest extends SpringTestBase {
  /** Work that lasts until it is interrupted, and then until it gets a permit. */
  static class Probe {
    final BlockingQueue<Long> started = new LinkedBlockingQueue<>();
    final BlockingQueue<Long> interrupted = new LinkedBlockingQueue<>();
    final Semaphore cleanup = new Semaphore(1);

    void work() throws InterruptedException {
      started.add(LeaderTerm.current());
      try {
        new CountDownLatch(1).await();
      } finally {
        interrupted.add(LeaderTerm.current());
        cleanup.acquire();
        cleanup.release();
      }
    }
  }

  @EnableScheduling
  @Import(Probe.class)
  abstract static class Job {
    @Autowired Probe probe;
  }

  static class LongJob extends Job {
    @Scheduled(fixedDelay = 10)
    @LeaderOnly
    void run() throws InterruptedException {
      probe.work();
    }
  }

  @EnableAsync
  static class AsyncJob extends Job {
    @Scheduled(fixedRate = 1, timeUnit = TimeUnit.DAYS)
    @Async
    @LeaderOnly
    void run() throws InterruptedException {
      probe.work();
    }
  }

  static class PlainJob extends Job {
    @Scheduled(fixedRate = 1, timeUnit = TimeUnit.DAYS)
    void run() {
      probe.started.add(0L);
    }
  }

  static class Gate {
    @LeaderOnly
    void run(Callable<?> work) throws Exception {
      work.call();
    }
  }

  @Test
  void a_method_is_interrupted_on_loss_and_runs_again_in_the_next_term() throws Exception {
    Probe probe = start(LongJob.class, "spring.main.lazy-initialization=true").getBean(Probe.class);
    long term = next(probe.started);
    assertEquals(group().term(), term);

    long rival = sidecar.takeLead(GROUP);
    assertEquals(term, next(probe.interrupted));
    sidecar.returnLead(GROUP);
    assertTrue(next(probe.started) > rival);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void the_term_is_released_only_after_the_method_has_returned(boolean shutsDown) throws Exception {
    var application = start(LongJob.class, "coterie.leader.release-timeout=600");
    Probe leader = application.getBean(Probe.class);
    long term = next(leader.started);
    leader.cleanup.acquire();

    CompletableFuture<?> ending = shutsDown
        ? CompletableFuture.runAsync(application::close)
        : observer.getGroup(GROUP).election().stepDown("test");
    next(leader.interrupted);
    Probe successor = start(LongJob.class).getBean(Probe.class);
    until(() -> group().members().size() == 2);
    assertEquals(term, group().term());
    assertEquals(Duration.ofMinutes(10), group().config().releaseTimeout());
    assertTrue(successor.started.isEmpty());

    leader.cleanup.release();
    assertTrue(next(successor.started) > term);
    ending.join();
  }

  @Test
  void an_async_method_is_interrupted_on_its_own_thread_when_the_sidecar_is_gone() throws Exception {
    Probe probe = start(AsyncJob.class, "spring.task.execution.mode=force").getBean(Probe.class);
    long term = next(probe.started);
    sidecar.close();
    assertEquals(term, next(probe.interrupted));
  }

  @Test
  void a_property_makes_plain_scheduled_methods_leader_only() throws Exception {
    next(start(PlainJob.class, "coterie.leader.all-scheduled=true").getBean(Probe.class).started);

    var follower = start(PlainJob.class, "coterie.leader.allScheduled=On", "coterie.leader.group=" + GROUP + " ");
    follower.getBean(PlainJob.class).run();
    assertTrue(follower.getBean(Probe.class).started.isEmpty());

    next(start(PlainJob.class).getBean(Probe.class).started);
    until(() -> group().members().size() == 2);
  }

  @Test
  void a_caller_gets_the_errors_of_the_method_but_not_its_interrupt() throws Exception {
    Gate gate = start(Gate.class, "spring.main.lazy-initialization=true").getBean(Gate.class);
    assertThrows(NumberFormatException.class, () -> gate.run(() -> Long.valueOf("x")));

    var terms = new ArrayList<Long>();
    long term = group().term();
    gate.run(() -> {
      gate.run(() -> terms.add(LeaderTerm.current()));
      observer.getGroup(GROUP).election().stepDown("test");
      while (!Thread.currentThread().isInterrupted()) {
        LockSupport.park();
      }
      return terms.add(LeaderTerm.current());
    });
    assertEquals(List.of(term, term), terms);
    assertFalse(Thread.interrupted());
    assertThrows(IllegalStateException.class, LeaderTerm::current);
  }

  @Test
  void a_stopped_context_leaves_and_a_restarted_one_leads_again() throws Exception {
    var application = start(LongJob.class);
    Probe probe = application.getBean(Probe.class);
    long term = next(probe.started);

    application.stop();
    until(() -> group().members().isEmpty());
    application.start();
    assertTrue(next(probe.started) > term);
  }

  @Test
  void an_application_starts_without_a_sidecar_and_skips_the_method() throws Exception {
    sidecar.close();
    start(Gate.class, "coterie.timeout=200ms").getBean(Gate.class).run(() -> fail("it ran"));
  }

  static class PrivateJob {
    @LeaderOnly
    private void run() {}
  }

  static class FutureJob {
    @LeaderOnly
    CompletableFuture<Void> run() {
      return new CompletableFuture<>();
    }
  }

  @Test
  void a_method_that_would_escape_the_term_fails_the_start() {
    assertStartFails("remove `private`", PrivateJob.class);
    assertStartFails("FutureJob.run cannot run only on the leader", FutureJob.class);
  }
}
