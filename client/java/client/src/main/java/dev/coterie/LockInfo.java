package dev.coterie;

import dev.coterie.internal.Wire;

/**
 * The state of a lock.
 *
 * @param token the holder's fencing token, or 0 if the lock is free or held in shares
 * @param sidecar the name of the holder's sidecar
 * @param permits the permits of all shares
 */
public record LockInfo(
    String name, String partitionGroup, long token, String sidecar, int waiting, int shares, long permits) {

  static LockInfo of(Wire.Lock lock) {
    return new LockInfo(lock.getName(), lock.getPartitionGroup(), lock.getToken(), lock.getSidecar(),
        lock.getWaiting(), lock.getShares(), lock.getPermits());
  }
}
