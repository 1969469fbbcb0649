package dev.coterie;

import dev.coterie.internal.Wire;

/** A whole lock that is held. */
public final class LockGuard extends Lease {
  LockGuard(DistributedLock lock, Wire.AcquireResponse grant) {
    super(lock, grant);
  }

  /** Returns the fencing token, which exceeds that of every earlier holder. Pass it to the protected resource. */
  public long token() {
    return grant.getToken();
  }

  /** Returns this holder's fence for {@link DistributedMap#fenced}. */
  public Fence fence() {
    return new Fence(
        Wire.Fence.newBuilder().setLock(lock.name()).setPartitionGroup(lock.partitionGroup).setToken(token()));
  }
}
