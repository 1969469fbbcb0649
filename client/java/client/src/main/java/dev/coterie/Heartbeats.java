package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;

/** Tells the sidecar that a consumer is alive while its handlers run, and interrupts those whose tasks are lost. */
final class Heartbeats {
  /** A quarter of the shortest hold time. A faster handler costs no heartbeat. */
  static final long INTERVAL_MS = 250;
  private static final long TIMEOUT_MS = 1_000;

  private final Caller caller;
  private final String tag;
  private final Map<AttemptId, RunningTask> running = new HashMap<>();
  private boolean isBeating;

  private record AttemptId(long task, int attempt) {}

  private record RunningTask(InterruptibleWork<?> handler, long timeoutMs, AtomicLong unansweredMs) {}

  Heartbeats(Caller caller, String tag) {
    this.caller = caller;
    this.tag = tag;
  }

  void keepHeld(Wire.Task task, InterruptibleWork<?> handler) {
    var id = new AttemptId(task.getTask(), task.getAttempt());
    running.put(id, new RunningTask(handler, task.getHeartbeatTimeoutMs(), new AtomicLong()));
    handler.result.whenComplete((ignored, error) -> running.remove(id));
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
    var request = Wire.HeartbeatRequest.newBuilder().setTag(tag);
    caller.call(new Scope(), Route.HEARTBEAT, request, TIMEOUT_MS).whenComplete((response, error) -> {
      long waitedMs = TIMEOUT_MS - limit.remainingMs(); // A longer pause of this process does not count.
      if (error == null) {
        onResponse(response);
      } else {
        onSilence(Math.max(waitedMs, INTERVAL_MS));
      }
      beatAfter(Math.max(0, INTERVAL_MS - waitedMs));
    });
  }

  private void onResponse(Wire.HeartbeatResponse response) {
    running.values().forEach(task -> task.unansweredMs().set(0));
    for (Wire.LostTask lost : response.getLostList()) {
      RunningTask task = running.get(new AttemptId(lost.getTask(), lost.getAttempt()));
      if (task != null) {
        task.handler().interrupt(Errors.permanent("task_unknown", "the task's hold has ended"));
      }
    }
  }

  private void onSilence(long waitedMs) {
    for (RunningTask task : running.values()) {
      if (task.unansweredMs().addAndGet(waitedMs) >= task.timeoutMs()) {
        task.handler().interrupt(Errors.permanent("task_unknown", "the sidecar does not respond"));
      }
    }
  }
}
