package dev.coterie;

import io.netty.channel.Channel;
import io.netty.channel.EventLoop;
import io.netty.channel.EventLoopGroup;
import io.netty.channel.MultiThreadIoEventLoopGroup;
import io.netty.channel.nio.NioIoHandler;
import io.netty.util.concurrent.DefaultThreadFactory;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.Predicate;
import java.util.function.Supplier;

/**
 * The threads of a client. One I/O thread owns the connection, the timers and all internal futures, so they need no
 * locks. The application's code runs in a pool that grows as needed, so it cannot delay a renewal.
 *
 * <p>Only {@link #execute} and {@link #spawn} may be called from other threads.
 */
final class IoLoop {
  private static final long BACKOFF_MIN_MS = 10;
  private static final long BACKOFF_MAX_MS = 250;

  private final EventLoopGroup group =
      new MultiThreadIoEventLoopGroup(1, new DefaultThreadFactory("coterie-io", true), NioIoHandler.newFactory());
  private final EventLoop thread = group.next();
  private final ThreadPoolExecutor pool = new ThreadPoolExecutor(0, Integer.MAX_VALUE, 1, TimeUnit.MINUTES,
      new SynchronousQueue<>(), new DefaultThreadFactory("coterie-callback", true));
  private final Completions completions = new Completions(thread, pool);
  private final Set<CompletableFuture<Void>> delays = new HashSet<>();
  private boolean isClosed;

  /** Runs an action on the I/O thread, and returns false if that has ended. */
  boolean execute(Runnable action) {
    try {
      thread.execute(action);
      return true;
    } catch (RejectedExecutionException ended) {
      return false;
    }
  }

  /** Runs an action that may block, on a thread of its own. */
  void spawn(Runnable action) {
    pool.execute(action);
  }

  /** Runs the completion of a future that the application has. */
  void dispatch(Runnable completion) {
    if (isClosed) {
      spawn(completion);
    } else {
      completions.add(completion);
    }
  }

  void warn(String message, Throwable error) {
    dispatch(() -> Errors.warn(message, error));
  }

  void register(Channel channel) {
    thread.register(channel);
  }

  /** Starts a timer, which is dropped when the client closes. */
  Future<?> schedule(long delayMs, Runnable action) {
    return thread.schedule(action, delayMs, TimeUnit.MILLISECONDS);
  }

  /** Completes after a time. It fails when the scope is cancelled or the client closes. */
  CompletableFuture<Void> delay(Scope scope, long delayMs) {
    if (isClosed) {
      return CompletableFuture.failedFuture(Errors.closed());
    }
    var delay = new CompletableFuture<Void>();
    Future<?> timer = schedule(delayMs, () -> delay.complete(null));
    delays.add(delay);
    delay.whenComplete((ignored, error) -> {
      delays.remove(delay);
      timer.cancel(false);
    });
    return scope.bind(delay);
  }

  CompletableFuture<Void> backoff(Scope scope, int failures) {
    return delay(scope, (long) Math.min(BACKOFF_MIN_MS * Math.pow(2, failures), BACKOFF_MAX_MS));
  }

  /** Repeats an attempt, with a backoff, while it fails with an error that is worth it. */
  <T> CompletableFuture<T> repeat(Scope scope, Predicate<Throwable> retries, Supplier<CompletableFuture<T>> attempt) {
    var result = new CompletableFuture<T>();
    new BiConsumer<T, Throwable>() {
      private int failures;

      void after(CompletableFuture<Void> pause) {
        pause.thenCompose(ignored -> attempt.get()).whenComplete(this);
      }

      @Override
      public void accept(T value, Throwable error) {
        if (error != null && !scope.isCancelled() && !Errors.isClosed(error) && retries.test(Errors.unwrap(error))) {
          after(backoff(scope, failures++));
        } else {
          Futures.settle(result, value, error);
        }
      }
    }.after(Futures.done());
    return result;
  }

  boolean isClosed() {
    return isClosed;
  }

  /** Fails all calls and timers. The I/O thread lasts until {@link #end}. */
  void close(Runnable disconnect) {
    isClosed = true;
    disconnect.run();
    List.copyOf(delays).forEach(delay -> delay.completeExceptionally(Errors.closed()));
    completions.flush();
  }

  void end() {
    // The pool is not shut down, because it still has to report the end to listeners.
    pool.setKeepAliveTime(1, TimeUnit.MILLISECONDS);
    group.shutdownGracefully(0, 1, TimeUnit.SECONDS);
  }
}
