package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Limits the permits that all its users take in a period. It is a fixed window that starts with its first use, so up to
 * twice the limit can be taken around the end of a window.
 */
public final class RateLimiter {
  private final Counter taken;
  private final Caller caller;
  private final long limit;
  private final long periodMs;

  RateLimiter(Counter counter, long limit, long periodMs) {
    this.limit = limit;
    this.periodMs = periodMs;
    taken = counter.withOptions(AddOptions.defaults().withMax(limit).withTtl(Duration.ofMillis(periodMs)));
    caller = counter.map.caller;
  }

  /** Takes permits if the current window has them, and returns whether it did. */
  public CompletableFuture<Boolean> tryAcquire(long permits) {
    check(permits);
    return caller.run(
        Route.ADD, scope -> Futures.emptyOn("out_of_range", taken.add(scope, permits)), Optional::isPresent);
  }

  /** Waits for a window that has the permits. Waiters are served in order. In an outage it fails as any call does. */
  public CompletableFuture<Void> acquire(long permits) {
    check(permits);
    var request = Wire.TakePermitsRequest.newBuilder().setMap(taken.map.name()).setKey(taken.key)
        .setPartitionGroup(taken.map.partitionGroup).setPermits(permits).setLimit(limit).setPeriodMs(periodMs)
        .setWaitMs(Arguments.DURATION_MAX.toMillis());
    taken.map.addFence(request::setFence);
    return caller.run(Route.TAKE_PERMITS, scope -> take(scope, request));
  }

  /** Repeats a failed wait only after a read has shown that the outage is over. */
  private CompletableFuture<Void> take(Scope scope, Wire.TakePermitsRequest.Builder request) {
    var hasRecovered = new AtomicBoolean();
    return caller.loop.repeat(scope, error -> hasRecovered.getAndSet(false), () -> {
      CompletableFuture<Void> wait = caller.call(scope, Route.TAKE_PERMITS, request).thenApply(granted -> null);
      return wait.exceptionallyCompose(error -> Errors.isTemporary(error)
          ? taken.read(scope).thenRun(() -> hasRecovered.set(true)).thenCompose(ignored -> wait)
          : wait);
    });
  }

  private void check(long permits) {
    if (permits < 1 || permits > limit) {
      throw new IllegalArgumentException("permits: is " + permits + "; choose 1 to the limit, which is " + limit);
    }
  }
}
