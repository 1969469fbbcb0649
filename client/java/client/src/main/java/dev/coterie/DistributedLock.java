package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/**
 * A fair lock with one holder, who gets a rising fencing token, or with any number of readers. A grant belongs to no
 * thread and is not reentrant; {@link #asLock()} is.
 *
 * <pre>{@code
 * try (LockGuard guard = coterie.getLock("migration").acquire().get()) {
 *   migrate(guard.token());
 * }
 * }</pre>
 */
public final class DistributedLock {
  final Caller caller;
  final String partitionGroup;
  final LockClaim<LockGuard> whole = new LockClaim<>(this, 0, 0, LockGuard::new);
  private final Handles handles;
  private final String name;
  private final FencedLock view = new FencedLock(this);
  private final LockClaim<Lease> reader = new LockClaim<>(this, 1, 0, Lease::new);

  private DistributedLock(Caller caller, Handles handles, String name, String partitionGroup) {
    this.caller = caller;
    this.handles = handles;
    this.name = name;
    this.partitionGroup = partitionGroup;
  }

  static DistributedLock of(Caller caller, Handles handles, String name, String partitionGroup) {
    return handles.get(
        () -> new DistributedLock(caller, handles, name, partitionGroup), DistributedLock.class, name, partitionGroup);
  }

  /** Returns the lock's name. */
  public String name() {
    return name;
  }

  /** Returns the lock of the same name in another partition group. */
  public DistributedLock inPartitionGroup(String other) {
    return of(caller, handles, name, Arguments.text("partitionGroup", other));
  }

  /** Creates the lock with replication that differs from its partition group's, and returns what is in effect. */
  public CompletableFuture<Replication> create(Replication replication) {
    var request = Wire.CreateLockRequest.newBuilder().setLock(name).setPartitionGroup(partitionGroup)
        .setReplication(Arguments.required("replication", replication).wire);
    return caller.request(Route.CREATE_LOCK, request, created -> new Replication(created.getReplication()));
  }

  /** Reads the holder and the number of waiters. */
  public CompletableFuture<LockInfo> get() {
    var request = Wire.GetLockRequest.newBuilder().setLock(name).setPartitionGroup(partitionGroup);
    return caller.request(Route.GET_LOCK, request, LockInfo::of);
  }

  /**
   * Waits for the lock without a time limit. Cancelling withdraws the request, and releases a grant in flight. A
   * grant that nobody waits for or collects within 5 s is released, and the future fails.
   */
  public CompletableFuture<LockGuard> acquire() {
    return whole.acquire();
  }

  /** Acquires the lock if it is free. */
  public CompletableFuture<Optional<LockGuard>> tryAcquire() {
    return tryAcquire(Duration.ZERO);
  }

  /** Acquires the lock if it is granted within the wait. Without a sidecar, it fails at the end of the wait. */
  public CompletableFuture<Optional<LockGuard>> tryAcquire(Duration wait) {
    return whole.tryAcquire(wait);
  }

  /** Waits for a read lock, which excludes only holders of the whole lock. Readers do not overtake a waiting writer. */
  public CompletableFuture<Lease> acquireRead() {
    return reader.acquire();
  }

  /** Acquires a read lock if it is granted within the wait, which may be zero. */
  public CompletableFuture<Optional<Lease>> tryAcquireRead(Duration wait) {
    return reader.tryAcquire(wait);
  }

  /** Returns this lock as a {@link java.util.concurrent.locks.Lock} that is reentrant for each thread. */
  public FencedLock asLock() {
    return view;
  }
}
