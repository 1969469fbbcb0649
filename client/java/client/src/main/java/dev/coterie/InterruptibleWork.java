package dev.coterie;

import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;

/** The application's work on a thread of its own. Unlike a cancelled future, it ends only when the work has. */
final class InterruptibleWork<T> {
  /** Completes on the I/O thread. */
  final CompletableFuture<T> result = new CompletableFuture<>();
  private final Callable<T> body;
  private Thread thread;
  private Throwable interruption;
  private boolean hasReturned;
  private T value;
  private Throwable failure;

  InterruptibleWork(Callable<T> body) {
    this.body = body;
  }

  void run() {
    synchronized (this) {
      if (interruption != null) {
        return;
      }
      thread = Thread.currentThread();
    }

    try {
      value = body.call();
    } catch (Throwable error) {
      failure = error;
    }

    synchronized (this) {
      thread = null;
      hasReturned = true;
    }
  }

  void finish() {
    Futures.settle(result, value, hasReturned ? failure : interruption);
  }

  synchronized void interrupt(Throwable cause) {
    if (interruption == null && !hasReturned) {
      interruption = Errors.unwrap(cause);
      if (thread != null) {
        thread.interrupt();
      }
    }
  }

  /** Returns why the work was interrupted, or null. */
  synchronized Throwable interruption() {
    return interruption;
  }

  synchronized boolean runsOn(Thread other) {
    return thread == other;
  }
}
