package dev.coterie;

import dev.coterie.internal.Wire;

/** Shows that a writer leads a group, or holds a shard, a lock or a task. Pass it to {@link DistributedMap#fenced}. */
public final class Fence {
  final Wire.Fence wire;

  Fence(Wire.Fence.Builder wire) {
    this.wire = wire.build();
  }

  /** Returns the fencing token: the term, the task's attempt, or the token of the lock, shard or sequence. */
  public long token() {
    return wire.getToken();
  }
}
