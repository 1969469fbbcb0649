package dev.coterie;

import java.time.Duration;

/** When a map entry is deleted. */
public final class Lifetime {
  private static final Lifetime PERMANENT = new Lifetime(0, false);

  final long ttlMs;
  final boolean isEphemeral;

  private Lifetime(long ttlMs, boolean isEphemeral) {
    this.ttlMs = ttlMs;
    this.isEphemeral = isEphemeral;
  }

  /** Keeps the entry. */
  public static Lifetime permanent() {
    return PERMANENT;
  }

  /** Deletes the entry after a time to live of 100 ms to 366 days, unless it is touched or put again. */
  public static Lifetime ttl(Duration ttl) {
    return PERMANENT.withTtl(ttl);
  }

  /**
   * Deletes the entry when this client closes or stays away for the session timeout, and when the sidecar's session
   * ends. The entry survives a reconnect.
   */
  public static Lifetime ephemeral() {
    return new Lifetime(0, true);
  }

  /** Returns a copy with a time to live. */
  public Lifetime withTtl(Duration ttl) {
    return new Lifetime(Arguments.positiveMillis("ttl", ttl), isEphemeral);
  }
}
