package dev.coterie;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.function.Function;

/** The future that the application gets. Ending it early, as {@code cancel} and {@code orTimeout} do, ends the call. */
sealed class CallFuture<T> extends GrantCarrier<T> permits GrantFuture {
  final IoLoop loop;
  private final Scope scope;
  private final Tracer.Span span;
  private final Consumer<T> undo;

  /** The span is null for a call that is not traced, and {@code undo} for one that claims nothing. */
  CallFuture(IoLoop loop, Tracer.Span span, Consumer<T> undo) {
    this.loop = loop;
    this.span = span;
    this.undo = undo;
    scope = new Scope(span == null ? "" : span.traceparent());
  }

  @Override
  GrantFuture<?> carriedGrant() {
    return null;
  }

  <R> CompletableFuture<T> start(Function<Scope, CompletableFuture<R>> steps, Function<R, T> convert) {
    boolean isAccepted = loop.execute(() -> CompletableFuture.completedFuture(scope).thenCompose(steps)
        .whenComplete((response, error) -> loop.dispatch(() -> finish(response, Errors.unwrap(error), convert))));
    if (!isAccepted) {
      finish(null, Errors.closed(), convert);
    }
    return this;
  }

  <R> void finish(R response, Throwable error, Function<R, T> convert) {
    if (span != null) {
      endSpan(error);
    }
    if (error != null) {
      super.completeExceptionally(error);
      return;
    }

    try {
      deliver(convert.apply(response));
    } catch (Throwable undecodable) {
      super.completeExceptionally(undecodable);
    }
  }

  /** Gives the value back if the future has ended without it. Several threads may deliver the same value. */
  void deliver(T value) {
    if (!super.complete(value) && undo != null && (isCompletedExceptionally() || super.join() != value)) {
      loop.execute(() -> undo.accept(value));
    }
  }

  private void endSpan(Throwable error) {
    String code = error instanceof CoterieException known ? known.code() : "cancelled";
    try {
      span.end().accept(error == null ? "" : code);
    } catch (Throwable failure) {
      Errors.warn("tracer failed", failure);
    }
  }

  @Override
  public boolean cancel(boolean mayInterruptIfRunning) {
    return endCall(super.cancel(mayInterruptIfRunning));
  }

  @Override
  public boolean complete(T value) {
    return endCall(super.complete(value));
  }

  @Override
  public boolean completeExceptionally(Throwable error) {
    return endCall(super.completeExceptionally(error));
  }

  private boolean endCall(boolean hasEndedEarly) {
    if (hasEndedEarly) {
      loop.execute(scope::cancel);
    }
    return hasEndedEarly;
  }

  @Override
  public T get() throws InterruptedException, ExecutionException {
    try {
      return super.get();
    } catch (InterruptedException interrupt) {
      return giveUp(interrupt);
    }
  }

  @Override
  public T get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
    try {
      return super.get(timeout, unit);
    } catch (InterruptedException interrupt) {
      return giveUp(interrupt);
    }
  }

  /** Nobody would release the claim of an interrupted thread. If the result came first, the thread gets it. */
  private T giveUp(InterruptedException interrupt) throws InterruptedException, ExecutionException {
    if (undo == null || cancel(false)) {
      throw interrupt;
    }
    Thread.currentThread().interrupt();
    return super.get();
  }
}
