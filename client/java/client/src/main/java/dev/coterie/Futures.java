package dev.coterie;

import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Supplier;

/** What {@link CompletableFuture} lacks. */
final class Futures {
  private Futures() {}

  static CompletableFuture<Void> done() {
    return CompletableFuture.completedFuture(null);
  }

  static <T> void settle(CompletableFuture<T> future, T value, Throwable error) {
    if (error == null) {
      future.complete(value);
    } else {
      future.completeExceptionally(Errors.unwrap(error));
    }
  }

  /** Continues with the fallback after an error with this code. */
  static <T> CompletableFuture<T> recover(
      CompletableFuture<T> future, String code, Supplier<CompletableFuture<T>> fallback) {
    return future.exceptionallyCompose(error -> Errors.hasCode(error, code) ? fallback.get() : future);
  }

  /** Turns an error with this code into an empty result. */
  static <T> CompletableFuture<Optional<T>> emptyOn(String code, CompletableFuture<T> future) {
    return recover(future.thenApply(Optional::of), code, () -> CompletableFuture.completedFuture(Optional.empty()));
  }

  /** Delays the outcome of a future until a cleanup has run, whose own outcome is ignored. */
  static <T> CompletableFuture<T> andFinally(CompletableFuture<T> future, Supplier<CompletableFuture<?>> cleanup) {
    return ended(ended(future).thenCompose(ignored -> cleanup.get())).thenCompose(ignored -> future);
  }

  static CompletableFuture<Void> ended(CompletableFuture<?> future) {
    return future.handle((value, error) -> null);
  }

  /** Blocks, also through an interrupt, and throws the error itself. */
  static <T> T await(CompletableFuture<T> future) {
    try {
      return future.join();
    } catch (CompletionException error) {
      throw unchecked(error.getCause());
    }
  }

  /** Returns an error with the stack of the calling thread. */
  static RuntimeException unchecked(Throwable cause) {
    if (cause instanceof CoterieException known) {
      var copy = new CoterieException(known.code(), known.detail(), known.retry());
      copy.initCause(known.getCause());
      return copy;
    }
    return cause instanceof RuntimeException unchecked ? unchecked : new CompletionException(cause);
  }
}
