package dev.coterie;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;

/** The waiters for some state of one object. It belongs to the I/O thread. */
final class Conditions {
  private final Map<CompletableFuture<Void>, BooleanSupplier> waiters = new LinkedHashMap<>();

  CompletableFuture<Void> until(Scope scope, BooleanSupplier condition) {
    CompletableFuture<Void> waiter = scope.bind(new CompletableFuture<>());
    if (condition.getAsBoolean()) {
      waiter.complete(null);
    } else {
      waiters.put(waiter, condition);
      waiter.whenComplete((ignored, error) -> waiters.remove(waiter));
    }
    return waiter;
  }

  /** Call it after each change of the state. */
  void check() {
    new LinkedHashMap<>(waiters).forEach((waiter, condition) -> {
      if (condition.getAsBoolean()) {
        waiter.complete(null);
      }
    });
  }
}
