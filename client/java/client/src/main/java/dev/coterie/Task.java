package dev.coterie;

import com.google.protobuf.ByteString;
import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * A delivered task. Any thread may settle it, in any order. A settlement completes when the cluster has committed it,
 * and fails with {@code task_unknown} if this consumer does not hold the task any more.
 */
public final class Task<T, R> extends Job<T> {
  private final Delivery delivery;
  private final Codec<R> replies;
  private volatile CompletableFuture<Void> settlement;

  Task(Topic<T, R> queue, Wire.Task wire) {
    super(queue, wire);
    delivery = new Delivery(queue, wire);
    replies = queue.replies();
  }

  /** Reports that the work begins. From a consumer's first report on, only the tasks that it starts use an attempt. */
  public CompletableFuture<Void> start() {
    return delivery.caller().run(Route.START, delivery::start);
  }

  /** Completes the task. */
  public CompletableFuture<Void> ack() {
    return settle(Route.ACK, scope -> delivery.ack(scope, null));
  }

  /** Completes the task with a reply for its producer. */
  public CompletableFuture<Void> reply(R value) {
    ByteString encoded = Values.encode("value", replies, value);
    return settle(Route.ACK, scope -> delivery.ack(scope, encoded));
  }

  /** Makes the task a dead letter, and fails its producer's future. */
  public CompletableFuture<Void> fail() {
    return fail("the consumer failed the task");
  }

  /** Fails the task with a reason, which is cut to 253 bytes on one line. */
  public CompletableFuture<Void> fail(String reason) {
    Arguments.required("reason", reason);
    return settle(Route.FAIL, scope -> delivery.fail(scope, reason));
  }

  /** Returns the task to the queue, with a growing backoff. After its last attempt it becomes a dead letter. */
  public CompletableFuture<Void> requeue() {
    return requeue("");
  }

  /** Requeues the task, and says why the attempt failed. A dead letter has the last reason. */
  public CompletableFuture<Void> requeue(String reason) {
    var request = Wire.RequeueRequest.newBuilder().setReason(Arguments.required("reason", reason));
    return settle(Route.REQUEUE, scope -> delivery.requeue(scope, request));
  }

  /** Requeues the task with this delay in place of the backoff. */
  public CompletableFuture<Void> requeueAfter(Duration delay) {
    var request = Wire.RequeueRequest.newBuilder().setDelayMs(Arguments.millis("delay", delay));
    return settle(Route.REQUEUE, scope -> delivery.requeue(scope, request));
  }

  /**
   * Restarts the hold time, with zero the task's own.
   *
   * @return until when no other consumer gets the task, which the sidecar's session limits to a few seconds
   */
  public CompletableFuture<Deadline> extend(Duration hold) {
    long holdMs = Arguments.millis("hold", hold);
    return delivery.caller().run(Route.EXTEND, scope -> delivery.extend(scope, holdMs));
  }

  /** A requeue must not overtake a settlement in flight. */
  void requeueUnlessSettled(String reason) {
    if (settlement == null) {
      requeue(reason);
    } else {
      settlement.exceptionallyCompose(rejected -> requeue(reason));
    }
  }

  private CompletableFuture<Void> settle(Route<?> route, Function<Scope, CompletableFuture<Void>> step) {
    CompletableFuture<Void> started = delivery.caller().run(route, step);
    settlement = started;
    return started;
  }
}
