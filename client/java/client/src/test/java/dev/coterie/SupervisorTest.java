package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The cancellation of each run, and what follows work that fails or hangs. */
class SupervisorTest extends SidecarFixture {
  private final Logger logger = Logger.getLogger("dev.coterie");
  private final Events<String> log = new Events<>();
  private final Events<Object> events = new Events<>();

  @BeforeEach
  void captureLog() {
    logger.setFilter(line -> {
      log.accept(line.getMessage());
      return false;
    });
  }

  @AfterEach
  void restoreLog() {
    logger.setFilter(null);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void a_cancellation_fires_before_a_term_is_released_and_a_task_is_settled(boolean fails) throws Exception {
    group.election().lead(term -> {
      Cancellation.current().onCancel(() -> events.accept(remote.get().get().leader() != 0));
      return end(fails);
    });
    assertEquals(true, events.next());

    group.tasks().producer("mail").enqueue("hello").get();
    group.tasks().worker().handle("mail", job -> {
      Cancellation.current().onCancel(() -> events.accept(queueState("mail").held()));
      return end(fails);
    }).start();
    assertEquals(1L, events.next());
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void a_shards_run_is_cancelled_and_not_held_before_the_next_starts(boolean fails) throws Exception {
    group.ownShards(1, shard -> {
      events.accept("started, cancelled: " + Cancellation.current().isCancelled());
      Cancellation.current().onCancel(() -> end(true));
      Cancellation.current().onCancel(() -> events.accept("cancelled, held: " + shard.isHeld()));
      end(fails);
    });

    String started = "started, cancelled: false";
    assertEquals(List.of(started, "cancelled, held: false", started), events.next(3));
  }

  @Test
  void an_action_ends_work_that_ignores_interrupts_and_a_late_action_is_called_at_once() throws Exception {
    assertThrows(IllegalStateException.class, Cancellation::current);
    var started = new Events<Cancellation>();
    ShardWorker worker = group.ownShards(1, shard -> {
      var query = new CompletableFuture<Void>();
      Cancellation.current().onCancel(() -> query.complete(null));
      started.accept(Cancellation.current());
      query.join();
    });
    Cancellation cancellation = started.next();

    worker.close();

    cancellation.onCancel(() -> events.accept("late"));
    assertEquals(List.of("late"), events.unread());
  }

  @Test
  void the_handlers_of_failed_work_are_cancelled_before_it_runs_again() throws Exception {
    var handled = new CompletableFuture<Shard>();
    var options = ShardOptions.defaults().withReceiver("chat", (shard, message) -> {
      Cancellation.current().onCancel(() -> events.accept("handler cancelled"));
      handled.complete(shard);
      new CountDownLatch(1).await();
    });
    group.ownShards(1, options, shard -> {
      events.accept(shard);
      handled.get();
      end(true);
    });
    Object first = events.next();

    remote.messages().producer("chat").sendToOwner("key", "hello");

    assertEquals(List.of("handler cancelled", first), events.next(2));
    assertSame(first, handled.get());
    assertFalse(handled.get().isHeld());
    awaitEquals(List.of("java.io.IOException: the disk is full"),
        () -> remote.shardFailures().get().stream().map(ShardFailure::error).toList());
    assertEquals(List.of(), losses());
  }

  @Test
  void a_shard_stays_held_for_a_handler_after_its_work_has_returned() throws Exception {
    var handled = new CompletableFuture<Shard>();
    var mayReturn = new CountDownLatch(1);
    var options = ShardOptions.defaults().withReceiver("chat", (shard, message) -> {
      handled.complete(shard);
      mayReturn.await();
    });
    group.ownShards(1, options, shard -> {
      events.accept(shard);
      handled.get();
    });
    Shard first = (Shard) events.next();

    remote.messages().producer("chat").sendToOwner("key", "hello");
    events.next();
    assertTrue(first.isHeld());

    mayReturn.countDown();
    awaitEquals(false, first::isHeld);
  }

  @Test
  void work_that_outlasts_its_membership_suspends_the_next_one() throws Exception {
    var work = new StalledWork();
    group.election().lead(work);
    long term = work.started.next();

    long rival = sidecar.takeLead(name);
    String reason = "the work of term " + term + " has not returned";
    awaitEquals(List.of(reason), () -> List.copyOf(remote.election().suspensions().get().values()));
    awaitEquals(reason, () -> group.election().suspension().orElse(""));
    sidecar.returnLead(name);
    assertEquals(0, remote.get().get().leader());

    work.mayReturn.complete(null);
    assertEquals(rival + 1, work.started.next());
    assertEquals(Map.of(), remote.election().suspensions().get());
    assertEquals(List.of("leadership lost"), losses());
  }

  @Test
  void a_worker_whose_handler_hangs_after_its_hold_has_ended_closes_its_consumer() throws Exception {
    var once = SubmitOptions.defaults().withMaxAttempts(1);
    var producer = remote.tasks().producer("mail").withOptions(once);
    producer.withOptions(once.withHold(Duration.ofSeconds(3))).enqueue("hangs").get();
    var work = new StalledWork();
    group.tasks().worker().handle("mail", job -> job.value().equals("hangs") ? work.run(job.id()) : "done").start();
    work.started.next();

    var thawed = new CompletableFuture<Void>();
    group.caller.loop.execute(thawed::join);
    try {
      awaitEquals(1L, () -> queueState("mail").dead());
    } finally {
      thawed.complete(null);
    }
    CompletableFuture<String> later = producer.submit("later");
    awaitEquals(0L, () -> queueState("mail").consumers());

    work.mayReturn.complete(null);
    assertEquals("done", later.get());
    assertEquals(List.of("task lost"), losses());
    assertTrue(log.unread().toString().contains("the process was blocked for"), log.unread()::toString);
  }

  @Test
  void an_orderly_end_logs_no_loss() throws Exception {
    group.tasks().producer("mail").enqueue("hello").get();
    var leading = group.election().lead(term -> untilInterrupt());
    ShardWorker owner = group.ownShards(1, shard -> untilInterrupt());
    Worker worker = group.tasks().worker().grace(Duration.ZERO).handle("mail", job -> untilInterrupt()).start();
    events.next(3);

    leading.cancel(true);
    owner.close();
    worker.close();
    client.getLock(name).acquire().get();
    awaitEquals(true, group.join().get()::isLeader);
    client.close();

    otherClient.getLock(name).acquire().get();
    sidecar.takeLock(name);
    awaitEquals(List.of("lock lost"), this::losses);
  }

  private List<String> losses() {
    return log.unread().stream().filter(line -> line.contains(name) && line.matches("\\w+ lost .* cause=.+"))
        .map(line -> line.replaceFirst("(?<= lost) .*", "")).toList();
  }

  private String untilInterrupt() throws InterruptedException {
    events.accept("started");
    new CountDownLatch(1).await();
    return "done";
  }

  private static String end(boolean fails) throws IOException {
    if (fails) {
      throw new IOException("the disk is full");
    }
    return "done";
  }
}
