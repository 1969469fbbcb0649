package dev.coterie;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/**
 * The time until which a guarantee holds. Check it immediately before you act.
 *
 * <p>Java's monotonic clock stands still while the machine is suspended, and the wall clock can be set back. So a
 * deadline has passed as soon as one of the two says so.
 */
public final class Deadline {
  private final long nanos;
  private final long unixMs;

  private Deadline(long nanos, long unixMs) {
    this.nanos = nanos;
    this.unixMs = unixMs;
  }

  static Deadline now() {
    return new Deadline(System.nanoTime(), System.currentTimeMillis());
  }

  Deadline plus(long ms) {
    return new Deadline(nanos + TimeUnit.MILLISECONDS.toNanos(ms), unixMs + ms);
  }

  long remainingMs() {
    long monotonic = TimeUnit.NANOSECONDS.toMillis(nanos - System.nanoTime());
    return Math.max(0, Math.min(monotonic, unixMs - System.currentTimeMillis()));
  }

  /** Returns the time left, which is zero once the deadline has passed. */
  public Duration remaining() {
    return Duration.ofMillis(remainingMs());
  }

  /** Returns whether the deadline has passed. */
  public boolean isPast() {
    return remainingMs() == 0;
  }
}
