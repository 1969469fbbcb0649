package dev.coterie;

import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.Lock;

/**
 * A {@link DistributedLock} that belongs to a thread and is reentrant. Unlike a local lock, it can be lost. Then each
 * re-entry and each {@link #unlock()} throws a {@link CoterieException} with {@code token_unknown}. Once the thread has
 * unlocked as often as it had locked, it can lock again.
 */
public final class FencedLock implements Lock {
  /** A hold keeps its handle alive, so the name leads to the same instance until the last unlock. */
  private static final Map<Owner, Hold> HOLDS = new ConcurrentHashMap<>();

  private final DistributedLock lock;

  private record Owner(DistributedLock lock, Thread thread) {}

  private record Hold(LockGuard guard, long count) {}

  FencedLock(DistributedLock lock) {
    this.lock = lock;
  }

  @Override
  public void lock() {
    if (!reenter()) {
      enter(Optional.of(Futures.await(lock.acquire())));
    }
  }

  @Override
  public void lockInterruptibly() throws InterruptedException {
    checkInterrupt();
    if (!reenter()) {
      enter(Optional.of(awaitInterruptibly(lock.acquire())));
    }
  }

  @Override
  public boolean tryLock() {
    return reenter() || enter(Futures.await(lock.tryAcquire()));
  }

  @Override
  public boolean tryLock(long time, TimeUnit unit) throws InterruptedException {
    Duration wait = Duration.ofNanos(Arguments.required("unit", unit).toNanos(Math.max(time, 0)));
    checkInterrupt();
    return reenter() || enter(awaitInterruptibly(lock.tryAcquire(wait)));
  }

  @Override
  public void unlock() {
    Hold hold = hold();
    if (hold.count() == 1) {
      HOLDS.remove(owner());
      hold.guard().close();
    } else {
      HOLDS.put(owner(), new Hold(hold.guard(), hold.count() - 1));
      checkHeld(hold);
    }
  }

  /** Throws {@link UnsupportedOperationException}. */
  @Override
  public Condition newCondition() {
    throw new UnsupportedOperationException("a distributed lock has no conditions; use a latch or a watch");
  }

  /** Returns whether this thread has locked, and the lock is guaranteed to hold at this moment. */
  public boolean isHeldByCurrentThread() {
    Hold hold = HOLDS.get(owner());
    return hold != null && hold.guard().isHeld();
  }

  /**
   * Returns this thread's grant, for its fencing token and its loss.
   *
   * @throws IllegalMonitorStateException if this thread has not locked
   */
  public LockGuard guard() {
    return hold().guard();
  }

  private Owner owner() {
    return new Owner(lock, Thread.currentThread());
  }

  private Hold hold() {
    Hold hold = HOLDS.get(owner());
    if (hold == null) {
      throw new IllegalMonitorStateException("this thread does not hold the lock \"" + lock.name() + "\"");
    }
    return hold;
  }

  private boolean enter(Optional<LockGuard> granted) {
    granted.ifPresent(guard -> HOLDS.put(owner(), new Hold(guard, 1)));
    return granted.isPresent();
  }

  private boolean reenter() {
    Hold hold = HOLDS.get(owner());
    if (hold != null) {
      checkHeld(hold);
      HOLDS.put(owner(), new Hold(hold.guard(), hold.count() + 1));
    }
    return hold != null;
  }

  private void checkHeld(Hold hold) {
    if (!hold.guard().isHeld()) {
      throw Errors.permanent("token_unknown", "the lock \"" + lock.name() + "\" was lost: another process may hold it");
    }
  }

  private static void checkInterrupt() throws InterruptedException {
    if (Thread.interrupted()) {
      throw new InterruptedException();
    }
  }

  private static <T> T awaitInterruptibly(CompletableFuture<T> claim) throws InterruptedException {
    try {
      return claim.get();
    } catch (ExecutionException error) {
      throw Futures.unchecked(error.getCause());
    }
  }
}
