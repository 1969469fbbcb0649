package dev.coterie;

import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * The future of a lease or a membership. A caller that does not wait for the grant may ask later, or may be gone.
 *
 * <pre>
 * waiting ──── granted ───────────────────────────────────────────────────────────▶ completed
 *    └── nobody waits ───── granted ──▶ parked ── a reader or a function ─────────▶ completed
 *                                          └───── one lease ──▶ given back ───────▶ failed
 * </pre>
 *
 * <p>A parked grant stays outside the future, because {@code allOf} and the stages of other futures read a result
 * without calling any method. So a grant that somebody has seen is never given back.
 */
final class GrantFuture<T> extends CallFuture<T> {
  /** How soon those unannounced readers get a parked grant. */
  private static final long TICK_MS = 20;

  private final String name;
  private final Object monitor = new Object();
  /** Completes with true when the call has its outcome, even if that is parked. */
  private final CompletableFuture<Boolean> answered = new CompletableFuture<>();
  /** Completes when the future has failed while its grant was parked. */
  private final CompletableFuture<Void> givenBack = new CompletableFuture<>();
  private boolean hasTimedOut;
  private boolean hasArrived;
  private boolean isAbandoned;
  private volatile boolean isLease;
  private volatile T parked;

  GrantFuture(IoLoop loop, Tracer.Span span, String name, Consumer<T> undo) {
    super(loop, span, undo);
    this.name = name;
  }

  @Override
  GrantFuture<T> carriedGrant() {
    return this;
  }

  @Override
  <R> void finish(R response, Throwable error, Function<R, T> convert) {
    answered.complete(true);
    super.finish(response, error, convert);
  }

  @Override
  void deliver(T grant) {
    boolean isUnattended;
    boolean isRefused;
    synchronized (monitor) {
      hasArrived = true;
      isLease = unwrap(grant) instanceof Lease;
      isRefused = isAbandoned;
      isUnattended = !isRefused && needsReader(grant) && !GrantStage.isAwaited(this);
      parked = isUnattended ? grant : null;
    }

    if (isRefused) {
      cancel(false);
    }

    if (!isUnattended) {
      super.deliver(grant);
    } else if (!loop.execute(() -> awaitReader(Deadline.now().plus(Lease.TTL_MS)))) {
      collect();
    }
  }

  /**
   * A lease always does, because {@code anyOf} stops waiting without a sign. A membership is of use even if nobody
   * reads it, so it needs a reader only after somebody has begun to wait.
   */
  private boolean needsReader(T grant) {
    return isLease || (unwrap(grant) != null && (hasTimedOut || !stages.isEmpty()));
  }

  private static Object unwrap(Object grant) {
    return grant instanceof Optional<?> optional ? optional.orElse(null) : grant;
  }

  /** False until the grant arrives. */
  boolean isLease() {
    return isLease;
  }

  boolean isParked() {
    return parked != null;
  }

  void whenGivenBack(Runnable action) {
    givenBack.thenRun(action);
  }

  private void awaitReader(Deadline end) {
    loop.delay(new Scope(), TICK_MS).whenComplete((ignored, closed) -> {
      if (closed != null || super.isDone() || GrantStage.isAwaited(this)) {
        loop.dispatch(this::collect);
      } else if (end.isPast()) {
        loop.dispatch(this::expire);
      } else {
        awaitReader(end);
      }
    });
  }

  private void expire() {
    String cause = "nobody collected the grant within " + Lease.TTL_MS + " ms";
    boolean hasExpired = completeExceptionally(Errors.temporary(
        "deadline_exceeded", "the grant of " + LogText.quoted(name) + " was released: " + cause + "; ask again"));
    collect();
    if (hasExpired) {
      Errors.warn("uncollected grant released name=" + LogText.quoted(name) + " cause=" + LogText.quoted(cause), null);
    }
  }

  /** Completes the future with a parked grant, or gives that back if the future has ended otherwise. */
  void collect() {
    T grant = parked;
    if (grant != null) {
      super.deliver(grant);
      parked = null;
      if (isCompletedExceptionally()) {
        givenBack.complete(null);
      }
    }
  }

  /** The functions of stages may block, so they do not run on the thread of a reader that only polls. */
  void collectInBackground() {
    if (parked != null) {
      loop.spawn(this::collect);
    }
  }

  @Override
  public T get(long timeout, TimeUnit unit) throws InterruptedException, ExecutionException, TimeoutException {
    collect();
    try {
      return super.get(timeout, unit);
    } catch (TimeoutException late) {
      synchronized (monitor) {
        if (!hasArrived) {
          hasTimedOut = true;
          throw late;
        }
      }
      return get();
    }
  }

  @Override
  public T get() throws InterruptedException, ExecutionException {
    collect();
    return super.get();
  }

  @Override
  public T join() {
    collect();
    return super.join();
  }

  @Override
  public T getNow(T valueIfAbsent) {
    collect();
    return super.getNow(valueIfAbsent);
  }

  @Override
  public T resultNow() {
    collect();
    return super.resultNow();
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
    limitWait(answered, timeout, unit, () -> completeExceptionally(new TimeoutException()));
    return this;
  }

  @Override
  public CompletableFuture<T> completeOnTimeout(T value, long timeout, TimeUnit unit) {
    limitWait(answered, timeout, unit, () -> complete(value));
    return this;
  }

  /**
   * Gives up unless {@code ended} completes with true in time. The JDK's timer adds a stage and calls {@code isDone}.
   * On the future of a grant or on one of its stages, each would count as a reader.
   */
  static void limitWait(CompletableFuture<Boolean> ended, long timeout, TimeUnit unit, Runnable giveUp) {
    ended.copy().completeOnTimeout(false, timeout, unit).thenAccept(hasEnded -> {
      if (!hasEnded) {
        giveUp.run();
      }
    });
  }

  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    return newStage(this, this);
  }

  /** After a failure, a stage may still get the grant of a fallback. */
  <U> GrantStage<U> newStage(GrantCarrier<?> parent, GrantCarrier<?> source) {
    var stage = new GrantStage<U>(source);
    if (parent.isOpen() && (isOpen() || isCompletedExceptionally())) {
      parent.stages.add(stage);
    }
    return stage;
  }

  /** Refuses the grant from here on. Returns false if the application has it already. */
  boolean abandon() {
    synchronized (monitor) {
      isAbandoned |= !hasArrived || parked != null;
      return isAbandoned;
    }
  }
}
