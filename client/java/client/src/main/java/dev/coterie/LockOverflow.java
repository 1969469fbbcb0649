package dev.coterie;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;

/**
 * The requests of this client for which the queue of a lock has no room. One of them asks again after each grant, and
 * one at each tick, so their number does not add to the cluster's load. It belongs to the I/O thread.
 */
final class LockOverflow {
  /** Finds the room that other clients leave. */
  private static final long TICK_MS = 50;

  private final IoLoop loop;
  private final Set<CompletableFuture<Void>> turns = new LinkedHashSet<>();
  private boolean isTicking;

  LockOverflow(IoLoop loop) {
    this.loop = loop;
  }

  /** Repeats a request until the queue takes it. At the end of its wait it needs no room, and so no turn. */
  <T> CompletableFuture<T> send(Scope scope, Deadline waitEnd, Supplier<CompletableFuture<T>> request) {
    var needsTurn = new AtomicBoolean(!turns.isEmpty());
    CompletableFuture<T> granted = loop.repeat(scope, LockOverflow::isQueueFull,
        () -> needsTurn.getAndSet(true) ? turn(scope, waitEnd).thenCompose(ignored -> request.get()) : request.get());
    granted.thenRun(this::admitNext);
    return granted;
  }

  /** Quotas have the same code. The text is part of the replicated state, so it is stable. */
  private static boolean isQueueFull(Throwable error) {
    return Errors.hasCode(error, "limit_reached") && error.getMessage().contains(" waiters, which is the limit");
  }

  private CompletableFuture<Void> turn(Scope scope, Deadline waitEnd) {
    CompletableFuture<Void> turn = loop.delay(scope, waitEnd.remainingMs());
    turns.add(turn);
    turn.whenComplete((ignored, error) -> turns.remove(turn));
    keepTicking();
    return turn;
  }

  private void keepTicking() {
    if (!isTicking && !turns.isEmpty()) {
      isTicking = true;
      loop.schedule(TICK_MS, () -> {
        isTicking = false;
        admitNext();
        keepTicking();
      });
    }
  }

  private void admitNext() {
    if (!turns.isEmpty()) {
      turns.iterator().next().complete(null);
    }
  }
}
