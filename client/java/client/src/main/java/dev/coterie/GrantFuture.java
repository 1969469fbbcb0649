package dev.coterie;

import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;

/**
 * The future of a lease or a membership. A caller whose {@code get} has timed out may ask again, or may be gone.
 *
 * <pre>
 * waiting ──── granted ───────────────────────────────────────────────────────────▶ completed
 *    └── a get times out ── granted ──▶ parked ── a reader or a dependent stage ──▶ completed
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
  private boolean hasTimedOut;
  private boolean hasArrived;
  private volatile T parked;

  GrantFuture(IoLoop loop, Tracer.Span span, String name, Consumer<T> undo) {
    super(loop, span, undo);
    this.name = name;
  }

  @Override
  void deliver(T grant) {
    boolean isUnattended;
    synchronized (monitor) {
      hasArrived = true;
      isUnattended = hasTimedOut && getNumberOfDependents() == 0 && !Optional.empty().equals(grant);
      parked = isUnattended ? grant : null;
    }

    if (!isUnattended) {
      super.deliver(grant);
    } else if (!loop.execute(() -> awaitReader(Deadline.now().plus(Lease.TTL_MS)))) {
      collect();
    }
  }

  private void awaitReader(Deadline end) {
    loop.delay(new Scope(), TICK_MS).whenComplete((ignored, closed) -> {
      if (closed != null || super.isDone() || getNumberOfDependents() > 0) {
        loop.dispatch(this::collect);
      } else if (end.isPast()) {
        loop.dispatch(this::expire);
      } else {
        awaitReader(end);
      }
    });
  }

  private void expire() {
    String cause = "a get timed out, and nobody collected the grant within " + Lease.TTL_MS + " ms";
    boolean hasExpired = completeExceptionally(Errors.temporary(
        "deadline_exceeded", "the grant of " + LogText.quoted(name) + " was released: " + cause + "; ask again"));
    collect();
    if (hasExpired) {
      Errors.warn("uncollected grant released name=" + LogText.quoted(name) + " cause=" + LogText.quoted(cause), null);
    }
  }

  /** Completes the future with a parked grant, or gives that back if the future has ended otherwise. */
  private void collect() {
    T grant = parked;
    if (grant != null) {
      super.deliver(grant);
      parked = null;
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

  /** Overrides the method of Java 19. */
  public T resultNow() {
    collect();
    if (!super.isDone() || isCompletedExceptionally()) {
      throw new IllegalStateException("the future has no result");
    }
    return super.join();
  }

  /** Each dependent stage begins with this call. */
  @Override
  public <U> CompletableFuture<U> newIncompleteFuture() {
    collect();
    return super.newIncompleteFuture();
  }

  @Override
  public boolean isDone() {
    return parked != null || super.isDone();
  }
}
