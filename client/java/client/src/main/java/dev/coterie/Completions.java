package dev.coterie;

import io.netty.channel.EventLoop;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;

/**
 * Completes the application's futures away from the I/O thread. Waking a thread costs more than a call, so one thread
 * takes a whole batch. A continuation may block, so another thread joins whenever a completion has waited for a tick.
 */
final class Completions {
  private static final long TICK_MS = 2;

  private final EventLoop loop;
  private final Executor pool;
  private final Queue<Runnable> queue = new ConcurrentLinkedQueue<>();
  private volatile boolean isThreadStarting;
  private boolean isBatchOpen;
  private boolean isTicking;

  Completions(EventLoop loop, Executor pool) {
    this.loop = loop;
    this.pool = pool;
  }

  void add(Runnable completion) {
    queue.add(completion);
    if (!isBatchOpen) {
      isBatchOpen = true;
      loop.execute(this::endBatch);
    }
  }

  /** Gives each completion a thread, because no tick follows. */
  void flush() {
    for (Runnable next = queue.poll(); next != null; next = queue.poll()) {
      pool.execute(next);
    }
  }

  private void endBatch() {
    isBatchOpen = false;
    addThread();
  }

  private void tick() {
    isTicking = false;
    addThread();
  }

  private void addThread() {
    if (queue.isEmpty()) {
      return;
    }
    if (!isThreadStarting) {
      isThreadStarting = true;
      pool.execute(this::drain);
    }
    if (!isTicking) {
      isTicking = true;
      loop.schedule(this::tick, TICK_MS, TimeUnit.MILLISECONDS);
    }
  }

  private void drain() {
    isThreadStarting = false;
    for (Runnable next = queue.poll(); next != null; next = queue.poll()) {
      next.run();
      Thread.interrupted(); // One continuation's interrupt is not meant for the next.
    }
  }
}
