package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/** Growing pauses between attempts, and when to give up. It is immutable. */
public final class RetryPolicy {
  private static final long LONGEST_PAUSE_MS = 10_000;

  final Wire.RetryPolicy wire;
  private final long totalMs;

  private RetryPolicy(Wire.RetryPolicy.Builder wire, long totalMs) {
    this.wire = wire.build();
    this.totalMs = totalMs;
  }

  /** Returns 10 attempts, with pauses that start at 100 ms, double up to 10 s, and are shortened by up to a fifth. */
  public static RetryPolicy defaults() {
    var wire = Wire.RetryPolicy.newBuilder().setFirstPauseMs(100).setFactorPercent(200).setJitterPercent(20);
    return new RetryPolicy(wire.setMaxAttempts(10), Long.MAX_VALUE);
  }

  /** Sets the pause after the first attempt. */
  public RetryPolicy withFirstPause(Duration pause) {
    return new RetryPolicy(wire.toBuilder().setFirstPauseMs(Arguments.cappedMillis("pause", pause)), totalMs);
  }

  /** Limits the pauses. The default is 10 s, or the first pause if that is longer. */
  public RetryPolicy withLongestPause(Duration pause) {
    return new RetryPolicy(wire.toBuilder().setLongestPauseMs(Arguments.cappedMillis("pause", pause)), totalMs);
  }

  /** Sets the factor from one pause to the next, 1 or more. */
  public RetryPolicy withFactor(double factor) {
    if (!(factor >= 1)) {
      throw new IllegalArgumentException("factor: is " + factor + "; choose 1 or more");
    }
    return new RetryPolicy(wire.toBuilder().setFactorPercent((int) Math.rint(100 * factor)), totalMs);
  }

  /** Shortens each pause by a random part of up to this fraction, so that clients do not retry in step. */
  public RetryPolicy withJitter(double jitter) {
    if (!(jitter >= 0 && jitter <= 1)) {
      throw new IllegalArgumentException("jitter: is " + jitter + "; choose 0 to 1");
    }
    return new RetryPolicy(wire.toBuilder().setJitterPercent((int) Math.rint(100 * jitter)), totalMs);
  }

  /** Limits the attempts, including the first. */
  public RetryPolicy withAttempts(int attempts) {
    Arguments.atLeast("attempts", attempts, 1);
    return new RetryPolicy(wire.toBuilder().setMaxAttempts(attempts), totalMs);
  }

  /** Sets the time after which no further attempt starts. It does not apply to a worker's tasks. */
  public RetryPolicy withTotal(Duration total) {
    return new RetryPolicy(wire.toBuilder(), Arguments.cappedMillis("total", total));
  }

  /**
   * Runs an operation again while it fails with a {@link CoterieException} that is worth retrying. It never retries
   * {@code unknown}, because the write may have been applied. Cancelling the result cancels the current attempt.
   */
  public <T> CompletableFuture<T> run(Supplier<CompletableFuture<T>> operation) {
    var result = new CompletableFuture<T>();
    attempt(Arguments.required("operation", operation), result, 1, System.nanoTime());
    return result;
  }

  private <T> void attempt(
      Supplier<CompletableFuture<T>> operation, CompletableFuture<T> result, int number, long startNanos) {
    if (result.isDone()) {
      return;
    }
    CompletableFuture<T> outcome = Futures.done().thenCompose(ignored -> {
      CompletableFuture<T> current = operation.get();
      result.whenComplete((value, error) -> current.cancel(true));
      return current;
    });

    outcome.whenComplete((value, error) -> {
      long pauseMs = pauseMs(number);
      boolean hasTime = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - startNanos) + pauseMs <= totalMs;
      if (Errors.isTemporary(error) && !Errors.hasCode(error, "unknown") && !isLast(number) && hasTime) {
        CompletableFuture.delayedExecutor(pauseMs, TimeUnit.MILLISECONDS)
            .execute(() -> attempt(operation, result, number + 1, startNanos));
      } else if (error != null) {
        result.completeExceptionally(Errors.unwrap(error));
      } else if (!result.complete(value)) {
        giveBack(value);
      }
    });
  }

  /** Ends a claim that was granted just as the caller gave up. */
  private static void giveBack(Object value) {
    if (value instanceof Optional<?> optional) {
      optional.ifPresent(RetryPolicy::giveBack);
    } else if (value instanceof Lease lease) {
      lease.release();
    } else if (value instanceof LocalMember member) {
      member.leave();
    }
  }

  boolean isLast(int attempt) {
    return attempt >= wire.getMaxAttempts();
  }

  long pauseMs(int attempt) {
    long first = wire.getFirstPauseMs();
    long longest = wire.hasLongestPauseMs() ? wire.getLongestPauseMs() : Math.max(first, LONGEST_PAUSE_MS);
    double pause = Math.min(first * Math.pow(wire.getFactorPercent() / 100.0, attempt - 1), longest);
    return (long) (pause * (1 - ThreadLocalRandom.current().nextDouble() * wire.getJitterPercent() / 100));
  }
}
