package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiFunction;
import java.util.function.Predicate;

/** Requests a part of a lock. As on the wire, 0 means all. */
record LockClaim<L extends Lease>(
    DistributedLock lock, int permits, int of, BiFunction<DistributedLock, Wire.AcquireResponse, L> newLease) {

  CompletableFuture<L> acquire() {
    Caller caller = lock.caller;
    Predicate<Throwable> retries = error -> isRequestGone(error) || Errors.hasCode(error, "lock_held");
    return caller.claim(Route.ACQUIRE,
        scope -> caller.loop.repeat(scope, retries, () -> request(scope, Arguments.DURATION_MAX.toMillis(), 0)),
        Lease::giveBack);
  }

  CompletableFuture<Optional<L>> tryAcquire(Duration wait) {
    Caller caller = lock.caller;
    long waitMs = Arguments.cappedMillis("wait", wait);
    return caller.claim(Route.ACQUIRE, scope -> {
      // A deadline rounds down, and a wait must not end early.
      Deadline waitEnd = Deadline.now().plus(waitMs == 0 ? 0 : waitMs + 1);
      Deadline callEnd = waitEnd.plus(caller.timeoutMs);
      Predicate<Throwable> retries =
          error -> isRequestGone(error) ? !callEnd.isPast() : Errors.hasCode(error, "lock_held") && !waitEnd.isPast();
      return Futures.emptyOn("lock_held", caller.loop.repeat(scope, retries,
          () -> request(scope, Math.min(waitMs, waitEnd.remainingMs()), Math.max(1, callEnd.remainingMs()))));
    }, granted -> granted.ifPresent(Lease::giveBack));
  }

  /** A request ends with its stream, or with the sidecar's session. */
  private static boolean isRequestGone(Throwable error) {
    return Errors.hasCode(error, "token_unknown", "session_unknown", "expired");
  }

  private CompletableFuture<L> request(Scope scope, long waitMs, long timeoutMs) {
    var request = Wire.AcquireRequest.newBuilder().setLock(lock.name()).setPartitionGroup(lock.partitionGroup)
        .setPermits(permits).setOf(of).setWaitMs(waitMs).setTtlMs(Lease.TTL_MS).setEndsWithStream(true);
    var call = new Call<>(lock.caller.transport, scope, Route.ACQUIRE, request.build());
    call.undo = grant -> new Lease(lock, grant).giveBack();

    Deadline sent = Deadline.now();
    return call.start(timeoutMs).thenCompose(grant -> {
      L lease = newLease.apply(lock, grant);
      if (permits != 0 && grant.getShare() == 0) { // An older sidecar grants the whole lock.
        lease.giveBack();
        throw Errors.unsupported("shares of a lock (semaphores and read locks)");
      }
      return lease.start(call.stream, sent).thenApply(ignored -> lease);
    });
  }
}
