package dev.coterie;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** Cancels the steps of one call together, and carries its trace context. It belongs to the I/O thread. */
final class Scope {
  final String traceparent;
  private final List<CompletableFuture<?>> steps = new ArrayList<>(1);
  private boolean isCancelled;

  Scope() {
    this("");
  }

  Scope(String traceparent) {
    this.traceparent = traceparent;
  }

  /** Cancels the step with this scope. A step cleans up when it completes, on any thread. */
  <T> CompletableFuture<T> bind(CompletableFuture<T> step) {
    if (isCancelled) {
      step.cancel(false);
    } else {
      steps.removeIf(CompletableFuture::isDone);
      steps.add(step);
    }
    return step;
  }

  void cancel() {
    isCancelled = true;
    steps.forEach(step -> step.cancel(false));
  }

  boolean isCancelled() {
    return isCancelled;
  }
}
