package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;

/** The bounds and the time to live of an addition. They are immutable. */
public final class AddOptions {
  final Wire.AddRequest wire;

  private AddOptions(Wire.AddRequest.Builder wire) {
    this.wire = wire.build();
  }

  /** Returns the bounds of a {@code long}, and no time to live. */
  public static AddOptions defaults() {
    return new AddOptions(Wire.AddRequest.newBuilder().setMin(Long.MIN_VALUE).setMax(Long.MAX_VALUE));
  }

  /** Sets the smallest sum that is allowed. */
  public AddOptions withMin(long min) {
    return new AddOptions(wire.toBuilder().setMin(min));
  }

  /** Sets the largest sum that is allowed. */
  public AddOptions withMax(long max) {
    return new AddOptions(wire.toBuilder().setMax(max));
  }

  /** Sets the time to live for an entry that has none. One that is running is not extended. */
  public AddOptions withTtl(Duration ttl) {
    return new AddOptions(wire.toBuilder().setTtlMs(Arguments.positiveMillis("ttl", ttl)));
  }
}
