package dev.coterie.spring;

import dev.coterie.LockGuard;
import java.util.concurrent.locks.Lock;

/** A lock of the {@link CoterieLockRegistry}. It behaves as a {@link dev.coterie.FencedLock}. */
public interface CoterieLock extends Lock {
  /** Returns whether this thread has locked, and the lock is guaranteed to hold at this moment. */
  boolean isHeldByCurrentThread();

  /**
   * Returns this thread's grant, for its fencing token and its loss.
   *
   * @throws IllegalMonitorStateException if this thread has not locked
   */
  LockGuard guard();
}
