package dev.coterie;

import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;

/** A stage that depends on a {@link GrantFuture}, and tells it when the application gives up or asks again. */
final class GrantStage<T> extends GrantCarrier<T> {
  /** What a stage does with the grant. Each begins as a receiver, so a grant that races with a change is kept. */
  private enum Role {
    /** Its function, or that of an earlier stage, may take the grant. */
    RECEIVER,
    /** It completes with the grant, which no function has seen. */
    RELAY,
    /** It has failed with its other input, so its function never runs. */
    SKIPPED,
    /** It only stops the timer of the stage before it. */
    TIMER
  }

  /** The nearest carrier before this stage. It changes when a relay follows a fallback. */
  private volatile GrantCarrier<?> source;
  private volatile Role role = Role.RECEIVER;
  private volatile boolean hasReaderLeft;

  GrantStage(GrantCarrier<?> source) {
    this.source = source;
  }

  /**
   * Returns whether a grant has a reader, on its future or on any stage after it. This is a loop, because each retry
   * in a fallback makes the chain longer.
   */
  static boolean isAwaited(GrantFuture<?> grant) {
    Queue<GrantCarrier<?>> unvisited = new ArrayDeque<>(List.of(grant));
    while (!unvisited.isEmpty()) {
      GrantCarrier<?> future = unvisited.remove();
      List<GrantStage<?>> dependents = future.stages.stream().filter(GrantStage::isDependent).toList();
      boolean hasUnknownDependent = future.getNumberOfDependents() > dependents.size();
      if (hasUnknownDependent || dependents.stream().anyMatch(stage -> stage.wants(grant))) {
        return true;
      }

      dependents.stream().filter(GrantStage::isOpen).forEach(unvisited::add);
    }
    return false;
  }

  private GrantFuture<?> grant() {
    GrantCarrier<?> carrier = source;
    while (carrier instanceof GrantStage<?> relay) {
      carrier = relay.source;
    }
    return carrier.carriedGrant();
  }

  @Override
  GrantFuture<?> carriedGrant() {
    return role == Role.RELAY ? grant() : null;
  }

  void becomeRelay() {
    role = Role.RELAY;
  }

  /**
   * Makes this relay a stage of its fallback, if that carries a grant which is still to come. The relay's own grant
   * has failed, so the sources form no cycle.
   */
  void follow(CompletionStage<T> fallback) {
    if (fallback instanceof GrantCarrier<?> carrier
        && carrier.carriedGrant() instanceof GrantFuture<?> next && next.isOpen()) {
      source = carrier;
      carrier.stages.add(this);
    }
  }

  /** The call goes on, because its future may have other readers. */
  void skip(Throwable error) {
    role = Role.SKIPPED;
    super.completeExceptionally(error instanceof CompletionException ? error : new CompletionException(error));
  }

  /** The JDK counts a skipped stage, or a relay that has ended early, until the future before it completes. */
  private boolean isDependent() {
    return isOpen() || role == Role.SKIPPED || role == Role.RELAY;
  }

  /**
   * A last stage that nobody has read is there for the effect of its function. A membership is of use even if no
   * function takes it.
   */
  private boolean wants(GrantFuture<?> grant) {
    boolean isLastAndUnread = !hasReaderLeft && stages.stream().allMatch(stage -> stage.role == Role.TIMER);
    return switch (role) {
      case RECEIVER -> isLastAndUnread;
      case RELAY -> isLastAndUnread && isOpen() && !grant.isLease();
      case SKIPPED -> !grant.isLease();
      case TIMER -> false;
    };
  }

  /** A relay answers its first poll, as the grant's future does. A stage that has ended has no use for the grant. */
  private void collect() {
    if (!isOpen()) {
      return;
    }

    if (role == Role.RELAY) {
      grant().collect();
    } else {
      grant().collectInBackground();
    }
  }

  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    return grant().newStage(this, role == Role.RELAY ? this : source);
  }

  @Override
  public T get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
    collect();
    try {
      return super.get(timeout, unit);
    } catch (InterruptedException | TimeoutException left) {
      hasReaderLeft = true;
      throw left;
    }
  }

  @Override
  public T get() throws InterruptedException, ExecutionException {
    collect();
    try {
      return super.get();
    } catch (InterruptedException left) {
      hasReaderLeft = true;
      throw left;
    }
  }

  @Override
  public T join() {
    collect();
    return super.join();
  }

  @Override
  public T resultNow() {
    collect();
    return super.resultNow();
  }

  @Override
  public T getNow(T valueIfAbsent) {
    collect();
    return super.getNow(valueIfAbsent);
  }

  @Override
  public boolean isDone() {
    collect();
    return super.isDone();
  }

  @Override
  public State state() {
    collect();
    return super.state();
  }

  @Override
  public CompletableFuture<T> orTimeout(long timeout, TimeUnit unit) {
    return limitWait(timeout, unit, () -> completeExceptionally(new TimeoutException()));
  }

  @Override
  public CompletableFuture<T> completeOnTimeout(T value, long timeout, TimeUnit unit) {
    return limitWait(timeout, unit, () -> complete(value));
  }

  /**
   * The limit covers the functions of the stages too. A relay whose grant is parked has nothing left to wait for,
   * unless the grant is given back and a fallback begins.
   */
  private CompletableFuture<T> limitWait(long timeout, TimeUnit unit, Runnable giveUp) {
    var ended = new CompletableFuture<Boolean>();
    var timerStage = (GrantStage<T>) whenEnded(() -> ended.complete(true));
    timerStage.role = Role.TIMER;

    GrantFuture.limitWait(ended, timeout, unit, () -> {
      if (carriedGrant() instanceof GrantFuture<?> grant && grant.isParked()) {
        grant.whenGivenBack(giveUp);
      } else {
        giveUp.run();
      }
    });
    return this;
  }

  @Override
  public boolean cancel(boolean mayInterruptIfRunning) {
    return endEarly(() -> super.cancel(mayInterruptIfRunning));
  }

  @Override
  public boolean complete(T value) {
    return endEarly(() -> super.complete(value));
  }

  @Override
  public boolean completeExceptionally(Throwable error) {
    return endEarly(() -> super.completeExceptionally(error));
  }

  /** The stage ends before the call does, so that it keeps its own outcome, such as a timeout. */
  private boolean endEarly(BooleanSupplier end) {
    GrantFuture<?> grant = grant();
    boolean abandons = isOpen() && grant.abandon();
    boolean hasEnded = end.getAsBoolean();
    if (abandons) {
      grant.cancel(false);
    }
    return hasEnded;
  }
}
