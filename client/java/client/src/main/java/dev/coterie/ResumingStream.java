package dev.coterie;

import com.google.protobuf.MessageLite;
import java.io.IOException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;

/** A server stream that is opened again after it breaks. It belongs to the I/O thread. */
abstract class ResumingStream<M> {
  /** Completing it closes the stream. */
  final CompletableFuture<Void> done = new CompletableFuture<>();
  Runnable onOpen = () -> {};
  private final Transport transport;
  private final Route<M> route;
  private final String[] endCodes;
  private Executor reader = Runnable::run;
  private GrpcCall current;
  private boolean wasOpen;
  private int failures;

  /** Once the stream has been open, an error with one of the end codes is its normal end. */
  ResumingStream(Transport transport, Route<M> route, String... endCodes) {
    this.transport = transport;
    this.route = route;
    this.endCodes = endCodes;
  }

  /** Returns the request of the next stream. */
  abstract MessageLite.Builder request();

  abstract void onMessage(M message);

  /** Decides about a broken stream, which is opened again unless this completes {@link #done}. */
  void onBreak(Throwable error) {
    if (wasOpen && Errors.hasCode(error, endCodes)) {
      done.complete(null);
    } else if (!Errors.isTemporary(error)) {
      done.completeExceptionally(error);
    }
  }

  /** Completes when a broken stream may be opened again. */
  CompletableFuture<Void> mayReopen() {
    return Futures.done();
  }

  final boolean isBroken() {
    return current.ended.isDone();
  }

  final void breakOff() {
    current.ended.complete(null);
  }

  final boolean wasOpen() {
    return wasOpen;
  }

  final CompletableFuture<Void> start(Subscription subscription) {
    onOpen = subscription::markReady;
    return start(subscription.scope, subscription.inbox);
  }

  /** Reads no faster than the listeners of the inbox do. */
  final CompletableFuture<Void> start(Scope scope, Inbox inbox) {
    reader = action -> inbox.execute(() -> transport.loop.execute(action));
    return start(scope);
  }

  final CompletableFuture<Void> start(Scope scope) {
    open(scope);
    scope.bind(done).whenComplete((ignored, error) -> current.ended.cancel(false));
    return done;
  }

  private void open(Scope scope) {
    current = new GrpcCall(route.method(), request().build()) {
      @Override
      void onAccepted() {
        wasOpen = true;
        onOpen.run();
      }

      @Override
      void onMessage(byte[] message) throws IOException {
        failures = 0;
        ResumingStream.this.onMessage(route.parser().get().parseFrom(message));
      }

      @Override
      void whenRead(Runnable action) {
        reader.execute(action);
      }
    };
    current.ended.whenComplete((ignored, error) -> reopen(scope, error));
    transport.open(current);
  }

  private void reopen(Scope scope, Throwable error) {
    if (done.isDone()) {
      return;
    }
    onBreak(error == null ? Errors.disconnected("the sidecar ended the stream") : error);
    transport.loop.backoff(scope, failures++).thenCompose(ignored -> mayReopen()).whenComplete((ignored, ended) -> {
      if (ended != null) {
        done.completeExceptionally(ended);
      } else if (!done.isDone()) {
        open(scope);
      }
    });
  }
}
