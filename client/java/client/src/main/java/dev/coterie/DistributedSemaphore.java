package dev.coterie;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** A lock whose holders share a number of permits. A small request never overtakes a large one. */
public final class DistributedSemaphore {
  private final DistributedLock lock;
  private final int limit;

  DistributedSemaphore(DistributedLock lock, int limit) {
    this.lock = lock;
    this.limit = limit;
  }

  /** Returns the semaphore of the same name in another partition group. */
  public DistributedSemaphore inPartitionGroup(String other) {
    return new DistributedSemaphore(lock.inPartitionGroup(other), limit);
  }

  /** Reads the permits that are held and the number of waiters. */
  public CompletableFuture<LockInfo> get() {
    return lock.get();
  }

  /** Waits for so many permits, as {@link DistributedLock#acquire()} does. */
  public CompletableFuture<Lease> acquire(int permits) {
    return claim(permits).acquire();
  }

  /** Acquires so many permits if they are granted within the wait, which may be zero. */
  public CompletableFuture<Optional<Lease>> tryAcquire(int permits, Duration wait) {
    return claim(permits).tryAcquire(wait);
  }

  private LockClaim<Lease> claim(int permits) {
    return new LockClaim<>(lock, Arguments.within("permits", permits, 1, limit), limit, Lease::new);
  }
}
