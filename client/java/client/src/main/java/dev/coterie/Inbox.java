package dev.coterie;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicInteger;

/** Runs the application's listeners in order, one at a time, and logs what they throw. */
final class Inbox implements Executor {
  private final IoLoop loop;
  private final Queue<Runnable> queue = new ConcurrentLinkedQueue<>();
  private final AtomicInteger size = new AtomicInteger();

  Inbox(IoLoop loop) {
    this.loop = loop;
  }

  @Override
  public void execute(Runnable delivery) {
    queue.add(delivery);
    if (size.getAndIncrement() == 0) {
      loop.spawn(this::drain);
    }
  }

  static void runLogged(Runnable listener) {
    try {
      listener.run();
    } catch (Throwable error) {
      Errors.warn("listener failed, continuing", error);
    }
  }

  private void drain() {
    do {
      runLogged(queue.remove());
      Thread.interrupted(); // One listener's interrupt is not meant for the next.
    } while (size.decrementAndGet() > 0);
  }
}
