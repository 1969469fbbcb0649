package dev.coterie;

import dev.coterie.internal.Wire;

/** Shows that a writer leads a group, or holds a lock or a task. Pass it to {@link DistributedMap#fenced}. */
public final class Fence {
  final Wire.Fence wire;

  Fence(Wire.Fence.Builder wire) {
    this.wire = wire.build();
  }

  /** Returns the fencing token: the term, the lock's token or the task's attempt. */
  public long token() {
    return wire.getToken();
  }
}
