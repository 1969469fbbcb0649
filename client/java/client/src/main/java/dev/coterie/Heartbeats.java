package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.Set;
import java.util.function.Supplier;

/** Tells the sidecar that a consumer is alive, from a task's start until its settlement. */
final class Heartbeats {
  /** A quarter of the shortest hold time. A faster handler costs no heartbeat. */
  private static final long INTERVAL_MS = 250;
  private static final long TIMEOUT_MS = 1_000;

  private final Caller caller;
  private final Supplier<String> tag;
  private final Set<? extends TaskAttempt<?, ?>> running;
  private boolean isBeating;

  Heartbeats(Caller caller, Supplier<String> tag, Set<? extends TaskAttempt<?, ?>> running) {
    this.caller = caller;
    this.tag = tag;
    this.running = running;
  }

  /** Beats until no task runs. */
  void start() {
    if (!isBeating) {
      isBeating = true;
      beatAfter(INTERVAL_MS);
    }
  }

  private void beatAfter(long delayMs) {
    caller.loop.delay(new Scope(), delayMs).thenRun(this::beat);
  }

  private void beat() {
    isBeating = !running.isEmpty();
    if (!isBeating) {
      return;
    }

    Deadline limit = Deadline.now().plus(TIMEOUT_MS);
    var request = Wire.HeartbeatRequest.newBuilder().setTag(tag.get());
    caller.call(new Scope(), Route.HEARTBEAT, request, TIMEOUT_MS).whenComplete((response, error) -> {
      long waitedMs = TIMEOUT_MS - limit.remainingMs(); // A longer pause of this process does not count.
      if (error == null) {
        running.forEach(attempt -> attempt.onHeartbeat(response));
      } else {
        running.forEach(attempt -> attempt.onUnansweredHeartbeat(Math.max(waitedMs, INTERVAL_MS)));
      }
      beatAfter(Math.max(0, INTERVAL_MS - waitedMs));
    });
  }
}
