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
 *
 * <p>While cancelled handlers take all slots, the stream is closed, so that no task waits behind them.
 */
final class QueueWorker<T, R> extends ConsumerStream {
  /** The sidecar completes a drain even if its confirmation is late. */
  private static final long DRAIN_TIMEOUT_MS = 1_000;

  private final Topic<T, R> queue;
  private final Caller caller;
  private final HandlerOptions options;
  private final TaskHandler<T, R> handler;
  private final long confirmTimeoutMs;
  private final Heartbeats heartbeats;
  /** The credit alone is no limit: a stream that reconnects has all of it, while earlier handlers still run. */
  private final Queue<Wire.Task> waiting = new ArrayDeque<>();
  private final Set<TaskAttempt<T, R>> running = new HashSet<>();
  private final Conditions changes = new Conditions();
  private final Scope lifetime = new Scope();
  /** A drain lasts for its tag. */
  private String tag = UUID.randomUUID().toString();
  private boolean isPausing;
  private boolean isStopping;

  QueueWorker(Topic<T, R> queue, HandlerOptions options, TaskHandler<T, R> handler, long confirmTimeoutMs) {
    super(queue);
    this.queue = queue;
    this.options = options;
    this.handler = handler;
    this.confirmTimeoutMs = confirmTimeoutMs;
    caller = queue.caller();
    heartbeats = new Heartbeats(caller, () -> tag, running);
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
      Futures.ended(drain()) // If it fails, the stop counts like a crash.
          .thenCompose(ignored -> CompletableFuture.anyOf(graceEnd, changes.until(lifetime, running::isEmpty)))
          .thenRun(() -> done.complete(null));
    }
  }

  @Override
  MessageLite.Builder request() {
    return TaskConsumer.consumeRequest(queue, options.concurrency).setTag(tag).setConfirmTimeoutMs(confirmTimeoutMs);
  }

  @Override
  void onMessage(Wire.ConsumeResponse response) {
    if (isStopping) {
      drain(); // A sidecar that has restarted has forgotten the drain.
    } else if (caller.supervisor.isClosing()) {
      stop(caller.timeoutMs); // No handler would run, so the task goes back without using an attempt.
    } else if (response.hasTask()) {
      waiting.add(response.getTask());
      startWaiting();
    }
  }

  @Override
  void onConsumerEnded(Throwable error) {
    if (!Errors.isTemporary(error) && !Errors.isClosed(error)) {
      caller.loop.warn("worker failed group=" + LogText.quoted(queue.groupName())
          + " queue=" + LogText.quoted(queue.name()), error);
    }
    running.forEach(attempt -> attempt.lose(LossLog.causeOfEnd("consumer", error)));
    abandonTasks();
  }

  @Override
  CompletableFuture<Void> mayReopen() {
    return changes.until(lifetime, this::canStart);
  }

  private boolean canStart() {
    return !isStopping && !isPausing && running.size() < options.concurrency;
  }

  private void startWaiting() {
    while (canStart() && !waiting.isEmpty()) {
      var attempt = new TaskAttempt<>(queue, waiting.remove(), options.retry, handler);
      running.add(attempt);
      heartbeats.start();

      attempt.run(this::pauseIfAllHang).whenComplete((ignored, error) -> {
        running.remove(attempt);
        startWaiting();
        changes.check();
      });
    }
  }

  /** The drain comes first, so that the tasks that have not started use no attempt. */
  private void pauseIfAllHang() {
    if (isBroken() || running.stream().filter(TaskAttempt::hangs).count() < options.concurrency) {
      return;
    }

    isPausing = true;
    Futures.ended(caller.loop.repeat(lifetime, Errors::isTemporary, this::drain)).thenRun(() -> {
      breakOff();
      tag = UUID.randomUUID().toString();
      isPausing = false;
      changes.check();
    });
  }

  private void abandonTasks() {
    waiting.clear();
    List.copyOf(running).forEach(TaskAttempt::abandon);
  }

  private CompletableFuture<Wire.DrainResponse> drain() {
    return caller.call(lifetime, Route.DRAIN, Wire.DrainRequest.newBuilder().setTag(tag), DRAIN_TIMEOUT_MS);
  }
}
