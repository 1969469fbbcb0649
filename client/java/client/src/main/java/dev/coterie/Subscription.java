package dev.coterie;

import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * A registered listener. It is called in order, one call at a time, and may block. What it throws is logged. A
 * subscription outlasts broken connections.
 */
public final class Subscription implements AutoCloseable {
  final Scope scope = new Scope();
  final Inbox inbox;
  private final IoLoop loop;
  private final CompletableFuture<Void> ready = new CompletableFuture<>();
  private final CompletableFuture<Void> ended = new CompletableFuture<>();
  private volatile boolean isClosed;
  private boolean isReady;

  private Subscription(IoLoop loop, Inbox inbox) {
    this.loop = loop;
    this.inbox = inbox;
  }

  static Subscription start(IoLoop loop, Function<Subscription, CompletableFuture<Void>> source) {
    return start(loop, new Inbox(loop), source);
  }

  /** Starts the source on the I/O thread. The subscription ends with the source's future. */
  static Subscription start(IoLoop loop, Inbox inbox, Function<Subscription, CompletableFuture<Void>> source) {
    var subscription = new Subscription(loop, inbox);
    if (!loop.execute(() -> source.apply(subscription).whenComplete((ignored, error) -> subscription.end(error)))) {
      subscription.end(Errors.closed());
    }
    return subscription;
  }

  /** Completes once the listener is registered, so that it gets whatever happens afterwards. */
  public CompletableFuture<Void> ready() {
    return ready.copy();
  }

  /** Completes after the listener's last call. It fails after a permanent error, or when the client is closed. */
  public CompletableFuture<Void> ended() {
    return ended.copy();
  }

  /** Ends the subscription. It does not wait for a running call of the listener, which {@link #ended()} does. */
  @Override
  public void close() {
    isClosed = true;
    loop.execute(scope::cancel);
  }

  /** Ends the subscription with an error, from the listener's thread. */
  void abort(CoterieException error) {
    close();
    Errors.warn("subscription ended", error);
    ended.completeExceptionally(error);
  }

  void markReady() {
    if (!isReady) {
      isReady = true;
      loop.dispatch(() -> ready.complete(null));
    }
  }

  void deliver(Runnable call) {
    inbox.execute(() -> {
      if (!isClosed) {
        call.run();
      }
    });
  }

  private void end(Throwable error) {
    Throwable failure = isClosed ? null : error;
    if (Errors.isClosed(error)) {
      isClosed = true;
    } else if (failure != null) {
      loop.warn("subscription ended", failure);
    }

    if (!isReady) {
      loop.spawn(() -> Futures.settle(ready, null, error));
    }
    inbox.execute(() -> loop.spawn(() -> Futures.settle(ended, null, failure)));
  }
}
