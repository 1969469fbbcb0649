package dev.coterie;

import java.util.Objects;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.function.BiConsumer;
import java.util.function.BiFunction;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * A future that may carry a grant which no code of the application has seen.
 *
 * <p>A {@link GrantFuture} carries its grant. So does each relay: a stage of a carrier that passes the result on and
 * shows it to no function. All carriers make their stages by the same rules, so a chain of relays needs a reader just
 * as the grant's future does. A future that carries no grant makes its stages as the JDK does.
 */
abstract sealed class GrantCarrier<T> extends CompletableFuture<T> permits CallFuture, GrantStage {
  /** The dependents of this future that the SDK can look into. Any other dependent counts as a reader. */
  final Queue<GrantStage<?>> stages = new ConcurrentLinkedQueue<>();

  /** Returns the future of the grant that this future carries, or null if it carries none. */
  abstract GrantFuture<?> carriedGrant();

  /** Unlike {@code isDone}, this collects no grant. */
  final boolean isOpen() {
    return !super.isDone();
  }

  /** Unlike {@code whenComplete}, this collects no grant. */
  final CompletableFuture<T> whenEnded(Runnable action) {
    return super.whenComplete((value, error) -> action.run());
  }

  private CompletableFuture<T> relaying(CompletableFuture<T> stage) {
    if (carriedGrant() != null) {
      ((GrantStage<T>) stage).becomeRelay();
    }
    return stage;
  }

  /** Makes a relay that goes on to carry the grant of its fallback, such as a second acquire. */
  private CompletableFuture<T> fallingBack(
      Function<Throwable, ? extends CompletionStage<T>> action,
      Function<Function<Throwable, CompletionStage<T>>, CompletableFuture<T>> compose) {
    Objects.requireNonNull(action);

    // The function may run before its stage is returned.
    var fallback = new CompletableFuture<CompletionStage<T>>();
    CompletableFuture<T> stage = relaying(compose.apply(error -> {
      CompletionStage<T> next = action.apply(error);
      fallback.complete(next);
      return next;
    }));

    if (stage instanceof GrantStage<T> relay && relay.carriedGrant() != null) {
      fallback.thenAccept(relay::follow);
    }
    return stage;
  }

  /** Fails a stage as soon as its other input fails. The JDK would take the grant first, and then drop it. */
  private <U> CompletableFuture<U> combining(CompletionStage<?> other, CompletableFuture<U> stage) {
    if (carriedGrant() != null) {
      other.whenComplete((ignored, error) -> {
        if (error != null) {
          ((GrantStage<U>) stage).skip(error);
        }
      });
    }
    return stage;
  }

  /**
   * The JDK skips the function of a stage that has ended, and then nobody would release the grant. So the application
   * gets a copy of each stage whose function takes the grant, and can end only the copy.
   */
  private <U> CompletableFuture<U> receiving(CompletableFuture<U> stage) {
    GrantFuture<?> grant = carriedGrant();
    if (grant == null) {
      return stage;
    }

    if (isOpen()) {
      grant.collect();
    }
    return stage.copy();
  }

  @Override
  public CompletableFuture<T> copy() {
    return relaying(super.copy());
  }

  @Override
  public CompletableFuture<T> exceptionally(Function<Throwable, ? extends T> action) {
    return relaying(super.exceptionally(action));
  }

  @Override
  public CompletableFuture<T> exceptionallyAsync(Function<Throwable, ? extends T> action) {
    return relaying(super.exceptionallyAsync(action));
  }

  @Override
  public CompletableFuture<T> exceptionallyAsync(Function<Throwable, ? extends T> action, Executor executor) {
    return relaying(super.exceptionallyAsync(action, executor));
  }

  @Override
  public CompletableFuture<T> exceptionallyCompose(Function<Throwable, ? extends CompletionStage<T>> action) {
    return fallingBack(action, super::exceptionallyCompose);
  }

  @Override
  public CompletableFuture<T> exceptionallyComposeAsync(Function<Throwable, ? extends CompletionStage<T>> action) {
    return fallingBack(action, super::exceptionallyComposeAsync);
  }

  @Override
  public CompletableFuture<T> exceptionallyComposeAsync(
      Function<Throwable, ? extends CompletionStage<T>> action, Executor executor) {
    return fallingBack(action, observed -> super.exceptionallyComposeAsync(observed, executor));
  }

  @Override
  public <U, V> CompletableFuture<V> thenCombine(
      CompletionStage<? extends U> other, BiFunction<? super T, ? super U, ? extends V> action) {
    return combining(other, super.thenCombine(other, action));
  }

  @Override
  public <U, V> CompletableFuture<V> thenCombineAsync(
      CompletionStage<? extends U> other, BiFunction<? super T, ? super U, ? extends V> action) {
    return combining(other, super.thenCombineAsync(other, action));
  }

  @Override
  public <U, V> CompletableFuture<V> thenCombineAsync(
      CompletionStage<? extends U> other, BiFunction<? super T, ? super U, ? extends V> action, Executor executor) {
    return combining(other, super.thenCombineAsync(other, action, executor));
  }

  @Override
  public <U> CompletableFuture<Void> thenAcceptBoth(
      CompletionStage<? extends U> other, BiConsumer<? super T, ? super U> action) {
    return combining(other, super.thenAcceptBoth(other, action));
  }

  @Override
  public <U> CompletableFuture<Void> thenAcceptBothAsync(
      CompletionStage<? extends U> other, BiConsumer<? super T, ? super U> action) {
    return combining(other, super.thenAcceptBothAsync(other, action));
  }

  @Override
  public <U> CompletableFuture<Void> thenAcceptBothAsync(
      CompletionStage<? extends U> other, BiConsumer<? super T, ? super U> action, Executor executor) {
    return combining(other, super.thenAcceptBothAsync(other, action, executor));
  }

  @Override
  public <U> CompletableFuture<U> thenApply(Function<? super T, ? extends U> action) {
    return receiving(super.thenApply(action));
  }

  @Override
  public <U> CompletableFuture<U> thenApplyAsync(Function<? super T, ? extends U> action) {
    return receiving(super.thenApplyAsync(action));
  }

  @Override
  public <U> CompletableFuture<U> thenApplyAsync(Function<? super T, ? extends U> action, Executor executor) {
    return receiving(super.thenApplyAsync(action, executor));
  }

  @Override
  public CompletableFuture<Void> thenAccept(Consumer<? super T> action) {
    return receiving(super.thenAccept(action));
  }

  @Override
  public CompletableFuture<Void> thenAcceptAsync(Consumer<? super T> action) {
    return receiving(super.thenAcceptAsync(action));
  }

  @Override
  public CompletableFuture<Void> thenAcceptAsync(Consumer<? super T> action, Executor executor) {
    return receiving(super.thenAcceptAsync(action, executor));
  }

  @Override
  public <U> CompletableFuture<U> thenCompose(Function<? super T, ? extends CompletionStage<U>> action) {
    return receiving(super.thenCompose(action));
  }

  @Override
  public <U> CompletableFuture<U> thenComposeAsync(Function<? super T, ? extends CompletionStage<U>> action) {
    return receiving(super.thenComposeAsync(action));
  }

  @Override
  public <U> CompletableFuture<U> thenComposeAsync(
      Function<? super T, ? extends CompletionStage<U>> action, Executor executor) {
    return receiving(super.thenComposeAsync(action, executor));
  }

  @Override
  public <U> CompletableFuture<U> handle(BiFunction<? super T, Throwable, ? extends U> action) {
    return receiving(super.handle(action));
  }

  @Override
  public <U> CompletableFuture<U> handleAsync(BiFunction<? super T, Throwable, ? extends U> action) {
    return receiving(super.handleAsync(action));
  }

  @Override
  public <U> CompletableFuture<U> handleAsync(BiFunction<? super T, Throwable, ? extends U> action, Executor executor) {
    return receiving(super.handleAsync(action, executor));
  }

  @Override
  public CompletableFuture<T> whenComplete(BiConsumer<? super T, ? super Throwable> action) {
    return receiving(super.whenComplete(action));
  }

  @Override
  public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> action) {
    return receiving(super.whenCompleteAsync(action));
  }

  @Override
  public CompletableFuture<T> whenCompleteAsync(BiConsumer<? super T, ? super Throwable> action, Executor executor) {
    return receiving(super.whenCompleteAsync(action, executor));
  }
}
