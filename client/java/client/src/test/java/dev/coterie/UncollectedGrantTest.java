package dev.coterie;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** What becomes of a grant that nobody waits for. */
class UncollectedGrantTest extends SidecarFixture {
  private interface Reader {
    Object read(CompletableFuture<Lease> future) throws Exception;
  }

  /** The ways to take a grant that call none of the methods with which its future is read. */
  private enum Combinator {
    THEN_COMBINE, THEN_ACCEPT_BOTH, APPLY_TO_EITHER, ACCEPT_EITHER, THEN_COMPOSE, ANY_OF, ALL_OF, MINIMAL_STAGE;

    CompletableFuture<?> on(CompletableFuture<?> grant) {
      var done = CompletableFuture.completedFuture("done");
      var never = new CompletableFuture<Object>();
      return switch (this) {
        case THEN_COMBINE -> done.thenCombine(grant, (first, granted) -> granted);
        case THEN_ACCEPT_BOTH -> done.thenAcceptBoth(grant, (first, granted) -> {});
        case APPLY_TO_EITHER -> never.applyToEither(grant, granted -> granted);
        case ACCEPT_EITHER -> never.acceptEither(grant, granted -> {});
        case THEN_COMPOSE -> done.thenCompose(first -> grant);
        case ANY_OF -> CompletableFuture.anyOf(never, grant);
        case ALL_OF -> CompletableFuture.allOf(done, grant);
        case MINIMAL_STAGE -> grant.minimalCompletionStage().toCompletableFuture();
      };
    }
  }

  /** The stages that pass a grant on, and show it to no function. */
  private enum Relay {
    COPY, EXCEPTIONALLY_TWICE, EXCEPTIONALLY_ASYNC, COMPOSE, COMPOSE_ASYNC, MIXED;

    <T> CompletableFuture<T> on(CompletableFuture<T> grant) {
      return switch (this) {
        case COPY -> grant.copy();
        case EXCEPTIONALLY_TWICE -> grant.exceptionally(error -> null).exceptionally(error -> null);
        case EXCEPTIONALLY_ASYNC -> grant.exceptionallyAsync(error -> null)
            .exceptionallyAsync(error -> null, Runnable::run);
        case COMPOSE -> grant.exceptionallyCompose(CompletableFuture::failedFuture);
        case COMPOSE_ASYNC -> grant.exceptionallyComposeAsync(CompletableFuture::failedFuture)
            .exceptionallyComposeAsync(CompletableFuture::failedFuture, Runnable::run);
        case MIXED -> grant.copy().exceptionally(error -> null).exceptionallyCompose(error -> grant).copy();
      };
    }
  }

  @Test
  void each_kind_of_grant_that_nobody_collects_is_released_and_a_later_get_throws() throws Exception {
    List<LockGuard> rivals = new ArrayList<>();
    for (String kind : List.of("whole", "timed", "read", "permits", "stage", "any")) {
      rivals.add(otherClient.getLock(name + kind).acquire().get());
    }
    CompletableFuture<LockGuard> outrun = client.getLock(name + "any").acquire();
    var shutdown = new CompletableFuture<Void>();
    var first = CompletableFuture.anyOf(outrun, shutdown);
    shutdown.complete(null);
    first.get();
    List<CompletableFuture<?>> abandoned = List.of(
        outrun,
        timedOut(client.getLock(name + "stage").tryAcquire(PATIENCE).thenApply(Optional::get).thenApply(Lease::isHeld)),
        timedOut(client.getLock(name + "whole").acquire()),
        timedOut(client.getLock(name + "timed").tryAcquire(PATIENCE)),
        timedOut(client.getLock(name + "read").acquireRead()),
        timedOut(client.getSemaphore(name + "permits", 2).acquire(1)),
        timedOut(group.barrier(2).enter()));

    rivals.forEach(Lease::close);
    LocalMember second = remote.join().get();

    for (CompletableFuture<?> future : abandoned) {
      awaitEquals(true, future::isCompletedExceptionally);
      assertFails("deadline_exceeded", future);
    }
    awaitEquals(List.of(), () -> client.catalog().locks(name).get());
    awaitEquals(List.of(second.id()), this::memberIds);
  }

  @Test
  void a_grant_stays_with_whoever_asks_again_and_other_results_do_not_expire() throws Exception {
    List<Reader> readers = List.of(CompletableFuture::get, CompletableFuture::join, future -> future.getNow(null),
        future -> future.get(0, TimeUnit.SECONDS), future -> future.thenApply(lease -> lease).getNow(null),
        future -> CompletableFuture.anyOf(future, new CompletableFuture<>()).get());
    DistributedLock lock = client.getLock(name);
    LockGuard rival = otherClient.getLock(name).acquire().get();
    var polled = readers.stream().map(reader -> timedOut(lock.acquireRead())).toList();
    var staged = timedOut(lock.acquireRead()).thenApply(lease -> lease);
    var polledStage = timedOut(lock.acquireRead().thenApply(lease -> lease));
    var shared = lock.acquireRead();
    var sibling = shared.thenApply(lease -> lease);
    timedOut(shared.thenApply(Lease::isHeld));
    var neverAsked = client.getGroup(name + "joined").join();
    var refused = timedOut(lock.tryAcquire(Duration.ofSeconds(2)));
    var led = timedOut(group.election().lead(term -> staged.get()));

    awaitEquals(true, refused::isDone);
    rival.close();
    List<Object> leases = new ArrayList<>();
    for (int index = 0; index < readers.size(); index++) {
      awaitEquals(true, polled.get(index)::isDone);
      leases.add(readers.get(index).read(polled.get(index)));
    }
    awaitEquals(true, () -> polledStage.isDone() && led.isDone());
    awaitExpiryOfALaterGrant();

    leases.addAll(List.of(staged.get(), polledStage.get(), sibling.get(), led.get()));
    leases.forEach(lease -> assertTrue(((Lease) lease).isHeld()));
    assertEquals(readers.size() + 3, lockState().shares());
    assertFalse(neverAsked.get().ended().isDone());
    assertEquals(Optional.empty(), refused.get());
  }

  @Test
  void a_caller_that_polls_the_state_of_a_future_or_of_its_stage_gets_the_grant() throws Exception {
    DistributedLock lock = client.getLock(name);
    LockGuard rival = otherClient.getLock(name).acquire().get();
    var polled = timedOut(lock.acquireRead());
    var polledStage = timedOut(lock.acquireRead().thenApply(lease -> lease));

    rival.close();
    awaitEquals(false, () -> polled.state() == Future.State.RUNNING);
    assertEquals(Future.State.SUCCESS, polled.state());
    awaitEquals(false, () -> polledStage.state() == Future.State.RUNNING);
    assertEquals(Future.State.SUCCESS, polledStage.state());

    assertTrue(polled.resultNow().isHeld());
    assertTrue(polledStage.resultNow().isHeld());
  }

  @Test
  void a_grant_that_only_a_stage_of_another_future_receives_is_kept() throws Exception {
    DistributedLock lock = client.getLock(name);
    LockGuard rival = otherClient.getLock(name).acquire().get();
    List<CompletableFuture<?>> receivers = new ArrayList<>();
    for (Combinator combinator : Combinator.values()) {
      receivers.add(combinator.on(lock.acquireRead()));
      receivers.add(combinator.on(timedOut(lock.acquireRead())));
      receivers.add(combinator.on(timedOut(lock.acquireRead().thenApply(lease -> lease))));
    }
    var barrier = group.barrier(Combinator.values().length + 1);
    var entries = Stream.of(Combinator.values()).map(combinator -> combinator.on(timedOut(barrier.enter()))).toList();

    rival.close();
    remote.join().get();
    for (Combinator combinator : Combinator.values()) {
      var alreadyGranted = lock.acquireRead();
      awaitEquals(receivers.size() + 1, () -> lockState().shares());
      receivers.add(combinator.on(alreadyGranted));
    }
    Stream.concat(receivers.stream(), entries.stream()).forEach(CompletableFuture::join);
    awaitExpiryOfALaterGrant();

    assertEquals(receivers.size(), lockState().shares());
    assertEquals(entries.size() + 1, memberIds().size());
  }

  @Test
  void a_grant_is_kept_for_a_stage_whose_other_input_takes_longer_than_a_lease() throws Exception {
    DistributedLock lock = client.getLock(name);
    var slow = new CompletableFuture<Void>();
    var asSecond = slow.thenCombine(lock.acquireRead(), (ignored, lease) -> lease);
    var asFirst = lock.acquireRead().thenCombine(slow, (lease, ignored) -> lease);
    awaitEquals(2, () -> lockState().shares());

    awaitExpiryOfALaterGrant();
    slow.complete(null);

    assertTrue(asSecond.get().isHeld());
    assertTrue(asFirst.get().isHeld());
  }

  @Test
  void a_grant_that_nobody_collects_is_released_even_if_its_future_has_a_time_limit() throws Exception {
    DistributedLock lock = client.getLock(name);
    LockGuard rival = otherClient.getLock(name).acquire().get();
    var outrun = lock.acquireRead().orTimeout(1, TimeUnit.HOURS);
    var shutdown = new CompletableFuture<Void>();
    CompletableFuture.anyOf(outrun, shutdown);
    shutdown.complete(null);
    var abandoned = List.of(
        outrun,
        timedOut(lock.acquireRead().orTimeout(1, TimeUnit.HOURS)),
        timedOut(lock.acquireRead().completeOnTimeout(null, 1, TimeUnit.HOURS)));

    rival.close();

    for (CompletableFuture<?> future : abandoned) {
      awaitEquals(true, future::isCompletedExceptionally);
      assertFails("deadline_exceeded", future);
    }
    awaitEquals(List.of(), () -> client.catalog().locks(name).get());
  }

  @Test
  void a_time_limit_ends_only_a_call_that_still_waits() throws Exception {
    DistributedLock lock = client.getLock(name);
    var granted = lock.acquire().orTimeout(1, TimeUnit.HOURS);
    LockGuard guard = granted.get();
    var joined = group.join().orTimeout(1, TimeUnit.HOURS);

    granted.orTimeout(0, TimeUnit.SECONDS);
    assertNull(lock.acquire().completeOnTimeout(null, 0, TimeUnit.SECONDS).get());
    awaitExpiryOfALaterGrant();

    assertTrue(guard.isHeld());
    assertFalse(joined.get().ended().isDone());
    awaitEquals(0, () -> lockState().waiting());
  }

  @Test
  void a_grant_that_nobody_collects_is_released_even_if_its_stage_has_a_time_limit() throws Exception {
    DistributedLock lock = client.getLock(name);
    LockGuard rival = otherClient.getLock(name).acquire().get();
    var abandoned = List.of(
        timedOut(lock.acquireRead().thenApply(lease -> lease).orTimeout(1, TimeUnit.HOURS)),
        timedOut(lock.acquireRead().thenApply(lease -> lease).completeOnTimeout(null, 1, TimeUnit.HOURS)),
        timedOut(lock.acquireRead().thenApply(lease -> lease).orTimeout(1, TimeUnit.HOURS).thenApply(Lease::isHeld)));

    rival.close();

    for (CompletableFuture<?> stage : abandoned) {
      awaitEquals(true, stage::isCompletedExceptionally);
      assertFails("deadline_exceeded", stage);
    }
    awaitEquals(List.of(), () -> client.catalog().locks(name).get());
  }

  @Test
  void a_stage_with_a_time_limit_runs_without_a_reader_and_times_out_after_the_grant() throws Exception {
    LockGuard rival = otherClient.getLock(name).acquire().get();
    var received = new CompletableFuture<Lease>();
    var work = client.getLock(name).acquire()
        .thenAccept(received::complete)
        .thenCompose(ignored -> new CompletableFuture<Void>())
        .orTimeout(1, TimeUnit.HOURS);

    rival.close();
    awaitEquals(true, received::isDone);
    work.orTimeout(0, TimeUnit.SECONDS);

    assertInstanceOf(TimeoutException.class, assertThrows(ExecutionException.class, work::get).getCause());
    assertTrue(received.get().isHeld());
  }

  @Test
  void a_grant_is_released_if_the_other_input_of_its_only_stage_has_failed() throws Exception {
    DistributedLock lock = client.getLock(name);
    LockGuard rival = otherClient.getLock(name).acquire().get();
    var other = new CompletableFuture<Void>();
    var failure = new IllegalStateException("no configuration");
    var shared = lock.acquireRead();
    var sibling = shared.thenApply(lease -> lease);
    var dropped = Stream.generate(lock::acquireRead).limit(3).toList();
    var stages = List.of(
        shared.thenCombine(other, (lease, ignored) -> lease),
        dropped.get(0).thenCombine(other, (lease, ignored) -> lease),
        dropped.get(1).thenAcceptBothAsync(other, (lease, ignored) -> {}),
        dropped.get(2).thenAcceptBoth(CompletableFuture.failedFuture(failure), (lease, ignored) -> {}));

    other.completeExceptionally(failure);
    rival.close();

    // Polling a stage that has failed collects nothing.
    awaitEquals(true, () -> stages.stream().allMatch(Future::isDone)
        && dropped.stream().allMatch(CompletableFuture::isCompletedExceptionally));
    stages.forEach(stage -> assertSame(failure, stage.exceptionNow()));
    awaitEquals(1, () -> lockState().shares());
    assertTrue(sibling.get().isHeld());
  }

  @Test
  void a_lease_that_only_passes_through_exceptionally_needs_a_reader() throws Exception {
    DistributedLock lock = client.getLock(name);
    LockGuard rival = otherClient.getLock(name).acquire().get();
    var outrun = lock.acquireRead();
    var shutdown = new CompletableFuture<Void>();
    CompletableFuture.anyOf(outrun.exceptionally(error -> null), shutdown);
    shutdown.complete(null);
    var awaited = CompletableFuture.anyOf(lock.acquireRead().exceptionally(error -> null), new CompletableFuture<>());
    var polled = lock.acquireRead().exceptionally(error -> null);
    var received = new CompletableFuture<Lease>();
    lock.acquireRead().thenAccept(received::complete).exceptionally(error -> null);
    var joined = group.join().exceptionally(error -> null);

    rival.close();
    awaitEquals(true, polled::isDone);
    awaitEquals(true, outrun::isCompletedExceptionally);
    awaitExpiryOfALaterGrant();

    assertFails("deadline_exceeded", outrun);
    assertEquals(3, lockState().shares());
    List.of(awaited.get(), polled.get(), received.get()).forEach(lease -> assertTrue(((Lease) lease).isHeld()));
    assertFalse(joined.get().ended().isDone());
  }

  @Test
  void a_lease_is_released_if_the_stage_that_passes_it_on_is_given_up() throws Exception {
    Map<String, Consumer<CompletableFuture<LockGuard>>> waysToGiveUp = Map.of(
        "outrun", UncollectedGrantTest::outrun,
        "outrun-with-limit", stage -> outrun(stage.orTimeout(1, TimeUnit.HOURS)),
        "timed-out", UncollectedGrantTest::timedOut,
        "cancelled", stage -> stage.cancel(false),
        "combined", stage -> stage.thenCombine(CompletableFuture.failedFuture(new Exception()), (lease, _) -> lease));
    List<LockGuard> rivals = new ArrayList<>();
    for (Relay relay : Relay.values()) {
      for (var way : waysToGiveUp.entrySet()) {
        String lockName = name + "-" + relay + "-" + way.getKey();
        rivals.add(otherClient.getLock(lockName).acquire().get());
        way.getValue().accept(relay.on(client.getLock(lockName).acquire()));
      }
    }

    rivals.forEach(Lease::close);
    awaitExpiryOfALaterGrant();

    awaitEquals(List.of(), this::heldLocks);
  }

  @Test
  void a_lease_stays_with_whoever_reads_the_stage_that_passes_it_on() throws Exception {
    DistributedLock lock = client.getLock(name);
    LockGuard rival = otherClient.getLock(name).acquire().get();
    List<Future<?>> receivers = new ArrayList<>();
    List<CompletableFuture<?>> polled = new ArrayList<>();
    List<CompletableFuture<LocalMember>> neverAsked = new ArrayList<>();
    for (Relay relay : Relay.values()) {
      for (Combinator combinator : Combinator.values()) {
        receivers.add(combinator.on(relay.on(lock.acquireRead())));
      }

      var blocked = new FutureTask<>(relay.on(lock.acquireRead())::join);
      Thread.startVirtualThread(blocked);
      var shared = lock.acquireRead();
      outrun(relay.on(shared));
      receivers.addAll(List.of(
          blocked,
          shared.thenApply(lease -> lease),
          relay.on(lock.acquireRead()).thenRun(() -> {}),
          relay.on(lock.acquireRead().thenApply(lease -> lease)),
          relay.on(relay.on(lock.acquireRead()).thenApply(lease -> lease))));
      polled.add(outrun(relay.on(lock.acquireRead())));
      neverAsked.add(relay.on(group.join()));
    }

    rival.close();
    awaitEquals(true, () -> polled.stream().allMatch(Future::isDone));
    awaitExpiryOfALaterGrant();

    assertEquals(receivers.size() + polled.size(), lockState().shares());
    for (Future<?> receiver : receivers) {
      // Some of these stages have no result.
      assertTrue(!(receiver.get() instanceof Lease lease) || lease.isHeld());
    }
    polled.forEach(stage -> assertTrue(((Lease) stage.resultNow()).isHeld()));
    neverAsked.forEach(stage -> assertFalse(stage.join().ended().isDone()));
  }

  @Test
  void a_copy_of_a_granted_acquire_collects_the_lease_only_when_it_is_read() throws Exception {
    List<Reader> readers = List.of(CompletableFuture::get, CompletableFuture::join, CompletableFuture::resultNow,
        stage -> stage.getNow(null), stage -> stage.thenApply(lease -> lease).getNow(null));
    DistributedLock lock = client.getLock(name);
    var unread = parked(lock.acquireRead());
    CompletableFuture.anyOf(CompletableFuture.completedFuture("shutdown"), unread.copy());

    List<Object> leases = new ArrayList<>();
    for (Reader reader : readers) {
      leases.add(reader.read(parked(lock.acquireRead()).copy()));
    }
    awaitExpiryOfALaterGrant();

    awaitEquals(readers.size(), () -> lockState().shares());
    leases.forEach(lease -> assertTrue(((Lease) lease).isHeld()));
    assertFails("deadline_exceeded", unread);
  }

  @Test
  void the_function_after_a_copy_gets_a_grant_that_has_arrived_even_if_its_stage_is_cancelled() throws Exception {
    var queued = new CompletableFuture<Runnable>();
    var received = new CompletableFuture<Lease>();
    var stage = client.getLock(name).acquire().copy().thenAcceptAsync(received::complete, queued::complete);
    Runnable function = queued.get();

    stage.cancel(false);
    function.run();

    assertTrue(received.resultNow().isHeld());
  }

  @Test
  void the_lease_of_a_fallback_is_released_if_its_stage_is_given_up() throws Exception {
    LockGuard rival = otherClient.getLock(name).acquire().get();
    DistributedLock lock = client.getLock(name);
    List<CompletableFuture<Lease>> fallbacks = new CopyOnWriteArrayList<>();
    Function<Throwable, CompletableFuture<Lease>> retry = error -> {
      var fallback = lock.acquireRead();
      fallbacks.add(fallback);
      return fallback;
    };
    outrun(lock.acquireRead().exceptionallyCompose(retry));
    lock.acquireRead().exceptionallyCompose(retry).copy().cancel(false);
    timedOut(failed(lock.acquireRead()).exceptionallyCompose(retry));
    failed(lock.acquireRead()).exceptionallyCompose(retry).copy().cancel(false);

    rival.close();

    awaitEquals(4L, () -> fallbacks.stream().filter(CompletableFuture::isCompletedExceptionally).count());
    awaitEquals(List.of(), this::heldLocks);
  }

  @Test
  void the_lease_of_a_fallback_stays_with_whoever_reads_its_stage() throws Exception {
    LockGuard rival = otherClient.getLock(name).acquire().get();
    DistributedLock lock = client.getLock(name);
    Supplier<CompletableFuture<Lease>> retried =
        () -> failed(lock.acquireRead()).exceptionallyCompose(error -> lock.acquireRead());
    var shared = lock.acquireRead();
    var sibling = shared.exceptionallyCompose(error -> lock.acquireRead()).thenApply(lease -> lease);
    shared.copy().cancel(false);
    var polled = retried.get().copy();
    var receivers = List.of(
        sibling,
        polled,
        retried.get().thenApply(lease -> lease),
        CompletableFuture.anyOf(retried.get(), new CompletableFuture<>()),
        failed(lock.acquireRead()).exceptionallyCompose(error -> lock.acquireRead().thenApply(lease -> lease)));

    rival.close();
    awaitEquals(true, polled::isDone);
    awaitExpiryOfALaterGrant();

    assertEquals(receivers.size(), lockState().shares());
    receivers.forEach(stage -> assertTrue(((Lease) stage.join()).isHeld()));
  }

  @Test
  void a_time_limit_that_passes_while_a_lease_is_uncollected_still_ends_the_fallback() throws Exception {
    var stage = parked(client.getLock(name).acquire())
        .exceptionallyCompose(error -> new CompletableFuture<>())
        .orTimeout(0, TimeUnit.SECONDS);

    awaitEquals(true, stage::isCompletedExceptionally);

    assertInstanceOf(TimeoutException.class, stage.exceptionNow());
    awaitEquals(List.of(), this::heldLocks);
  }

  private List<String> heldLocks() throws Exception {
    return client.catalog().locks(name).get().stream().map(lock -> lock.name().substring(name.length())).toList();
  }

  /** Waits for the grant. Each public way to see it would collect it. */
  private static <T> CompletableFuture<T> parked(CompletableFuture<T> acquire) throws Exception {
    awaitEquals(true, ((GrantFuture<T>) acquire)::isParked);
    return acquire;
  }

  private static <T> CompletableFuture<T> failed(CompletableFuture<T> acquire) {
    assertTrue(acquire.completeExceptionally(new TimeoutException()));
    return acquire;
  }

  private static <T> CompletableFuture<T> outrun(CompletableFuture<T> future) {
    var shutdown = new CompletableFuture<Void>();
    CompletableFuture.anyOf(future, shutdown);
    shutdown.complete(null);
    return future;
  }

  private void awaitExpiryOfALaterGrant() throws Exception {
    LockGuard rival = otherClient.getLock(name + "later").acquire().get();
    var later = timedOut(client.getLock(name + "later").acquire());
    rival.close();
    awaitEquals(true, later::isCompletedExceptionally);
  }

  private static <T> CompletableFuture<T> timedOut(CompletableFuture<T> future) {
    assertThrows(TimeoutException.class, () -> future.get(1, TimeUnit.MILLISECONDS));
    return future;
  }
}
