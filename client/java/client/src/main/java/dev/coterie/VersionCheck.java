package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;

/**
 * Keeps calls from a sidecar of an earlier release, which would skip the fields that it does not know. Such a sidecar
 * lacks {@code Maps.EndEphemeral}. A current one answers that call by itself if the owner has no entries.
 */
final class VersionCheck {
  private final Consumer<GrpcCall> open;
  private final Set<GrpcCall> waiting = new LinkedHashSet<>();
  private boolean isRunning;
  private boolean hasPassed;

  VersionCheck(Consumer<GrpcCall> open) {
    this.open = open;
  }

  /** Opens a call once the check has passed. Tools read the status of a cluster before its upgrade. */
  void admit(GrpcCall call) {
    if (hasPassed || call.method.equals(Route.STATUS.method())) {
      open.accept(call);
      return;
    }

    waiting.add(call);
    call.ended.whenComplete((_, _) -> waiting.remove(call));
    if (!isRunning) {
      start();
    }
  }

  private void start() {
    var owner = Wire.EphemeralOwner.newBuilder().setOwner("version-check").build();
    var check = new GrpcCall(Route.END_EPHEMERAL.method(), owner) {
      @Override
      void onMessage(byte[] message) {}
    };

    isRunning = true;
    check.ended.whenComplete((_, error) -> finish(error));
    open.accept(check);
  }

  /** No failure is remembered, so the next call checks again. */
  private void finish(Throwable error) {
    List<GrpcCall> calls = List.copyOf(waiting);
    waiting.clear();
    isRunning = false;
    hasPassed = error == null;

    calls.forEach(hasPassed ? open : call -> call.ended.completeExceptionally(error));
  }
}
