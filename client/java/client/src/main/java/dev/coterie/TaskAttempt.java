package dev.coterie;

import com.google.protobuf.ByteString;
import dev.coterie.internal.Wire;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.function.Supplier;

/** Starts, runs and settles one task of a worker. A lost task is settled too, because that frees its credit. */
final class TaskAttempt<T, R> {
  final Delivery task;
  private final Topic<T, R> queue;
  private final RetryPolicy retry;
  private final TaskHandler<T, R> handler;
  private final IoLoop loop;
  private final Scope scope = new Scope();
  private Supervisor.Run<ByteString> work;
  private long unansweredMs;
  private int expiries;

  TaskAttempt(Topic<T, R> queue, Wire.Task wire, RetryPolicy retry, TaskHandler<T, R> handler) {
    this.queue = queue;
    this.retry = retry;
    this.handler = handler;
    loop = queue.caller().loop;
    int allowed = retry == null ? wire.getMaxAttempts() : Math.min(wire.getMaxAttempts(), retry.wire.getMaxAttempts());
    task = new Delivery(queue, wire.toBuilder().setMaxAttempts(allowed).build());
  }

  /** Completes once the handler has returned, and the task is settled or abandoned. */
  CompletableFuture<Void> run(Runnable onOverdue) {
    return untilDecided(() -> task.start(scope))
        .thenCompose(started -> startHandler(onOverdue))
        .thenCompose(this::reply)
        .exceptionallyCompose(error -> settleFailure(Errors.unwrap(error)))
        .whenComplete((ignored, error) -> {
          if (error != null && !isAbandoned()) {
            task.warn("task settlement rejected", error);
          }
        });
  }

  /** The end of the consumer's stream has returned the task to the queue. */
  void abandon() {
    scope.cancel();
    if (work != null) {
      work.cancel(Errors.permanent("task_unknown", "the consumer's stream has ended"));
    }
  }

  void lose(String cause) {
    task.lose(work, cause);
  }

  void onHeartbeat(Wire.HeartbeatResponse response) {
    unansweredMs = 0;
    for (Wire.LostTask lost : response.getLostList()) {
      if (lost.getTask() == task.wire().getTask() && lost.getAttempt() == task.wire().getAttempt()) {
        lose("the task's hold has ended");
      }
    }
  }

  void onUnansweredHeartbeat(long waitedMs) {
    if (work == null) {
      return;
    }
    unansweredMs += waitedMs;
    if (unansweredMs >= task.wire().getHeartbeatTimeoutMs() && task.lose(work, LossLog.NO_RESPONSE)) {
      // The sidecar may still count the task as held, and later heartbeats would keep it with a handler that hangs.
      work.overdue.thenRun(() -> settleFailure(work.interruption()));
    }
  }

  /** Returns whether the handler ignores its cancellation. */
  boolean hangs() {
    return work != null && work.overdue.isDone() && !work.result.isDone();
  }

  private boolean isAbandoned() {
    return scope.isCancelled() || work != null && Errors.isClosed(work.interruption());
  }

  private CompletableFuture<ByteString> startHandler(Runnable onOverdue) {
    work = queue.caller().supervisor.start(this::callHandler);
    work.overdue.thenRun(() -> {
      task.warn("cancelled work has not returned", null);
      onOverdue.run();
    });
    return work.result;
  }

  /** Runs on the handler's thread. */
  private ByteString callHandler() throws Exception {
    var job = new Job<>(queue, task.wire());
    try {
      job.value();
    } catch (CoterieException undecodable) {
      throw new PermanentException(undecodable.detail(), undecodable);
    }

    R reply = awaited(handler.handle(job));
    try {
      return reply == null ? null : Values.encode("reply", queue.replies(), reply);
    } catch (IllegalArgumentException unencodable) {
      throw new PermanentException(unencodable.getMessage(), unencodable);
    }
  }

  /** With {@code Object} as its reply type, a lambda that ends in a put returns the put's future. */
  @SuppressWarnings("unchecked")
  private R awaited(R reply) throws Exception {
    try {
      return reply instanceof Future<?> pending ? (R) pending.get() : reply;
    } catch (ExecutionException failed) {
      throw failed.getCause() instanceof Exception cause ? cause : failed;
    }
  }

  private CompletableFuture<Void> reply(ByteString reply) {
    return untilDecided(() -> task.ack(scope, reply)).exceptionallyCompose(error -> {
      if (reply == null && Errors.hasCode(error, "invalid_argument")) { // The producer insists on a reply.
        return reply(ByteString.copyFromUtf8("null"));
      }
      if (Delivery.isLost(error)) {
        task.warn("task not held any more, discarding its outcome", error);
        return Futures.done();
      }
      throw new PermanentException("the reply was rejected: " + error.getMessage(), error);
    });
  }

  private CompletableFuture<Void> settleFailure(Throwable failure) {
    if (isAbandoned()) {
      return Futures.done();
    }
    if (work == null || !work.isInterrupt(failure)) {
      task.warn("task failed", failure);
    }

    if (failure instanceof PermanentException) {
      return untilDecided(() -> task.fail(scope, Objects.toString(failure.getMessage(), failure.toString())));
    }
    var request = Wire.RequeueRequest.newBuilder().setReason(failure.toString());
    return untilDecided(() -> task.requeue(scope, retry == null ? request : request.setRetry(retry.wire)));
  }

  /** Each repetition has a new request ID. That is safe, because an attempt is started and settled once. */
  private CompletableFuture<Void> untilDecided(Supplier<CompletableFuture<Void>> request) {
    return loop.repeat(scope, error -> {
      // Powers of two keep a lasting cause visible without flooding the log.
      if (Errors.hasCode(error, "expired") && Integer.bitCount(++expiries) == 1) {
        task.warn("task request expired, repeating it", error);
      }
      return Errors.isTemporary(error) || Errors.hasCode(error, "unknown", "expired");
    }, request);
  }
}
