package dev.coterie;

import java.nio.charset.StandardCharsets;
import java.util.function.BooleanSupplier;
import java.util.zip.CRC32;

/** One ownership of a shard, which {@link DistributedGroup#ownShards} passes to its work. Any thread may use it. */
public final class Shard {
  /** Null until the member is asked to release the shard. */
  volatile Deadline releaseBy;
  volatile boolean hasEnded;
  private final int count;
  private final Fence fence;
  private final BooleanSupplier isValid;

  Shard(int count, Fence fence, BooleanSupplier isValid) {
    this.count = count;
    this.fence = fence;
    this.isValid = isValid;
  }

  /** Returns the shard of a key: the CRC-32 of its UTF-8, modulo the count. It is the same in all SDKs and releases. */
  public static int indexOf(String key, int count) {
    var checksum = new CRC32();
    checksum.update(Arguments.text("key", key).getBytes(StandardCharsets.UTF_8));
    return (int) (checksum.getValue() % Arguments.atLeast("count", count, 1));
  }

  /** Returns the shard's index, from 0. */
  public int index() {
    return fence.wire.getShard();
  }

  /** Returns the fencing token, which is greater than that of every earlier owner of the shard. */
  public long token() {
    return fence.token();
  }

  /**
   * Returns the fence for {@link DistributedMap#fenced}. A map learns of it only from a write, so make a fenced write
   * before you read a checkpoint.
   */
  public Fence fence() {
    return fence;
  }

  /** Returns whether a key belongs to this shard. */
  public boolean contains(String key) {
    return indexOf(key, count) == index();
  }

  /** Returns whether this process may act for the shard. It stays true during the last checkpoint before a release. */
  public boolean isHeld() {
    // The I/O thread ends a shard before it extends the validity of the others, so this reads in the other order.
    return isValid.getAsBoolean() && !hasEnded && (releaseBy == null || !releaseBy.isPast());
  }

  @Override
  public String toString() {
    return "Shard[index=" + index() + ", token=" + token() + "]";
  }
}
