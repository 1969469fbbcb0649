package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiFunction;
import java.util.function.Predicate;
import java.util.function.Supplier;

/** Requests a part of a lock. As on the wire, 0 means all. */
record LockClaim<L extends Lease>(
    DistributedLock lock, int permits, int of, BiFunction<DistributedLock, Wire.AcquireResponse, L> newLease) {

  CompletableFuture<L> acquire() {
    Caller caller = lock.caller;
    Thread holder = Thread.currentThread();
    Predicate<Throwable> retries = error -> isRequestGone(error) || Errors.hasCode(error, "lock_held");
    long waitMs = Arguments.DURATION_MAX.toMillis();
    return caller.grant(Route.ACQUIRE, lock.name(),
        scope -> caller.loop.repeat(scope, retries, () -> request(scope, holder, waitMs, 0, null)), Lease::giveBack);
  }

  CompletableFuture<Optional<L>> tryAcquire(Duration wait) {
    long waitMs = Arguments.cappedMillis("wait", wait);
    return tryAcquire(waitMs, waitMs == 0);
  }

  /** With {@code awaitsSidecar}, a missing sidecar has the client's timeout to return, as in any call. */
  CompletableFuture<Optional<L>> tryAcquire(long waitMs, boolean awaitsSidecar) {
    Caller caller = lock.caller;
    Thread holder = Thread.currentThread();
    return caller.grant(Route.ACQUIRE, lock.name(), scope -> {
      // A deadline rounds down, and a wait must not end early.
      Deadline waitEnd = Deadline.now().plus(waitMs == 0 ? 0 : waitMs + 1);
      Deadline callEnd = waitEnd.plus(caller.timeoutMs);
      Predicate<Throwable> retries =
          error -> isRequestGone(error) ? !callEnd.isPast() : Errors.hasCode(error, "lock_held") && !waitEnd.isPast();

      Supplier<CompletableFuture<L>> attempt = () -> request(scope, holder, Math.min(waitMs, waitEnd.remainingMs()),
          Math.max(1, callEnd.remainingMs()), awaitsSidecar ? null : waitEnd);
      return Futures.emptyOn("lock_held", caller.loop.repeat(scope, retries, attempt));
    }, granted -> granted.ifPresent(Lease::giveBack));
  }

  /** A request ends with its stream, or with the sidecar's session. */
  private static boolean isRequestGone(Throwable error) {
    return Errors.hasCode(error, "token_unknown", "session_unknown", "expired");
  }

  private CompletableFuture<L> request(Scope scope, Thread holder, long waitMs, long timeoutMs, Deadline connectBy) {
    var request = Wire.AcquireRequest.newBuilder().setLock(lock.name()).setPartitionGroup(lock.partitionGroup)
        .setPermits(permits).setOf(of).setWaitMs(waitMs).setTtlMs(Lease.TTL_MS).setEndsWithStream(true);
    var call = new Call<>(lock.caller.transport, scope, Route.ACQUIRE, request.build());
    call.connectBy = connectBy;
    call.undo = grant -> new Lease(lock, grant).giveBack();

    Deadline sent = Deadline.now();
    return call.start(timeoutMs).thenCompose(grant -> {
      L lease = newLease.apply(lock, grant);
      return lease.start(call.stream, sent, holder).thenApply(ignored -> lease);
    });
  }
}
