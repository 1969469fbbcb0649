package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.concurrent.TimeUnit;

/** Logs each lost claim with its cause, which may be a pause of this process. It belongs to the I/O thread. */
final class LossLog {
  static final String NO_RESPONSE = "no response came from the sidecar in time";
  private static final String NO_QUORUM = "the sidecar has no quorum";

  private static final long TICK_MS = 500;
  /** A shorter pause outlasts no validity. */
  private static final long PAUSE_MS_MIN = 500;
  /** The losses that a pause causes are noticed within this time. */
  private static final long PAUSE_RECENT_MS = 2_000;
  /** A sidecar promises less only while it cannot extend its own session. */
  private static final long HEALTHY_VALID_MS_MIN = 500;

  private final IoLoop loop;
  private long awakeNanos = System.nanoTime();
  private long pauseMs;
  private Deadline pauseForgotten = Deadline.now();

  LossLog(IoLoop loop) {
    this.loop = loop;
    loop.execute(this::tick);
  }

  /** Returns why a validity has ended, if this was the sidecar's last promise. */
  static String causeOfLapse(long validMs) {
    return validMs < HEALTHY_VALID_MS_MIN ? NO_QUORUM : NO_RESPONSE;
  }

  static String causeOfLapse(long validMs, Wire.SessionState session) {
    if (SessionState.of(session) != SessionState.LIVE) {
      return NO_QUORUM;
    }
    return validMs == 0 ? "the sidecar has withdrawn its guarantee" : causeOfLapse(validMs);
  }

  static String causeOfEnd(String subject, Throwable error) {
    return "the " + subject + " ended" + (error == null ? "" : ": " + Errors.unwrap(error).getMessage());
  }

  void warn(String event, String cause) {
    detectPause();
    String pause = pauseForgotten.isPast() ? "" : "the process was blocked for " + pauseMs + " ms; ";
    if (!loop.isClosed()) {
      loop.warn(event + " cause=" + LogText.quoted(pause + cause), null);
    }
  }

  private void tick() {
    detectPause();
    loop.delay(new Scope(), TICK_MS).thenRun(this::tick);
  }

  private void detectPause() {
    long lateMs = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - awakeNanos) - TICK_MS;
    awakeNanos = System.nanoTime();
    if (lateMs >= PAUSE_MS_MIN) {
      pauseMs = lateMs;
      pauseForgotten = Deadline.now().plus(PAUSE_RECENT_MS);
    }
  }
}
