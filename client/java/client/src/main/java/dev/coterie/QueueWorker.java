package dev.coterie;

import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.util.ArrayDeque;
import java.util.HashSet;
import java.util.List;
import java.util.Queue;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;

/**
 * A worker's consumer of one queue.
 *
 * <pre>
 * consuming ── stop ──▶ draining ── all tasks are settled, or the grace ends ──▶ stream closed ──▶ handlers returned
 * </pre>
 *
 * <p>The stream stays open while tasks run, because closing it takes them away. A task that arrives during the stop is
 * left unsettled, because a requeue would use an attempt.
 */
final class QueueWorker<T, R> extends ResumingStream<Wire.ConsumeResponse> {
  /** The sidecar completes a drain even if its confirmation is late. */
  private static final long DRAIN_TIMEOUT_MS = 1_000;

  private final Topic<T, R> queue;
  private final Caller caller;
  private final HandlerOptions options;
  private final TaskHandler<T, R> handler;
  private final String tag = UUID.randomUUID().toString();
  private final Heartbeats heartbeats;
  /** The credit alone is no limit: a stream that reconnects has all of it, while earlier handlers still run. */
  private final Queue<Wire.Task> waiting = new ArrayDeque<>();
  private final Set<TaskAttempt<T, R>> running = new HashSet<>();
  private final Conditions changes = new Conditions();
  private final Scope lifetime = new Scope();
  private boolean isStopping;

  QueueWorker(Topic<T, R> queue, HandlerOptions options, TaskHandler<T, R> handler) {
    super(queue.caller().transport, Route.CONSUME);
    this.queue = queue;
    this.options = options;
    this.handler = handler;
    caller = queue.caller();
    heartbeats = new Heartbeats(caller, tag);
  }

  CompletableFuture<Void> run() {
    return Futures.andFinally(start(lifetime), () -> {
      lifetime.cancel();
      abandonTasks();
      return changes.until(new Scope(), running::isEmpty);
    });
  }

  void stop(long graceMs) {
    if (!isStopping) {
      isStopping = true;
      var graceEnd = caller.loop.delay(lifetime, graceMs);
      drain().thenCompose(ignored -> CompletableFuture.anyOf(graceEnd, changes.until(lifetime, running::isEmpty)))
          .thenRun(() -> done.complete(null));
    }
  }

  @Override
  MessageLite.Builder request() {
    return TaskConsumer.consumeRequest(queue, options.concurrency).setTag(tag);
  }

  @Override
  void onMessage(Wire.ConsumeResponse response) {
    if (isStopping) {
      drain(); // A sidecar that has restarted has forgotten the drain.
    } else if (response.hasTask()) {
      waiting.add(response.getTask());
      startWaiting();
    }
  }

  @Override
  void onBreak(Throwable error) {
    if (!Errors.isTemporary(error) && !Errors.isClosed(error)) {
      caller.loop.warn("worker failed group=" + queue.groupName() + " queue=" + queue.name(), error);
    }
    super.onBreak(error);
    abandonTasks();
  }

  private void startWaiting() {
    while (!isStopping && !waiting.isEmpty() && running.size() < options.concurrency) {
      var attempt = new TaskAttempt<>(queue, waiting.remove(), options.retry, handler);
      running.add(attempt);
      attempt.run(heartbeats).whenComplete((ignored, error) -> {
        running.remove(attempt);
        startWaiting();
        changes.check();
      });
    }
  }

  private void abandonTasks() {
    waiting.clear();
    List.copyOf(running).forEach(TaskAttempt::abandon);
  }

  /** If it fails, the stop counts like a crash. */
  private CompletableFuture<Void> drain() {
    var request = Wire.DrainRequest.newBuilder().setTag(tag);
    return Futures.ended(caller.call(lifetime, Route.DRAIN, request, DRAIN_TIMEOUT_MS));
  }
}
