package dev.coterie;

import java.util.function.BooleanSupplier;

/** A member's ownership of a shard with one token. The I/O thread changes it, and any thread may ask if it is held. */
final class ShardGrant {
  final int index;
  final Fence fence;
  /** Null until the member is asked to release the shard. */
  volatile Deadline releaseBy;
  volatile boolean hasEnded;
  /** From a failure of the work until the sidecar allows the next run. */
  boolean isFailing;
  private final BooleanSupplier isValid;

  ShardGrant(Fence fence, BooleanSupplier isValid) {
    this.fence = fence;
    this.isValid = isValid;
    index = fence.wire.getShard();
  }

  boolean isHeld() {
    // The I/O thread ends a shard before it extends the validity of the others, so this reads in the other order.
    return isValid.getAsBoolean() && !hasEnded && (releaseBy == null || !releaseBy.isPast());
  }

  boolean isInUse() {
    return !hasEnded && !isFailing;
  }
}
