package dev.coterie;

import com.google.protobuf.ByteString;
import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.CompletableFuture;

/** The requests about one attempt of a task, as steps on the I/O thread. */
record Delivery(Topic<?, ?> queue, Wire.Task wire) {
  /** The longest reason that a dead letter can have. */
  private static final int REASON_BYTES_MAX = 253;

  static boolean isLost(Throwable error) {
    return Errors.hasCode(error, "task_unknown", "group_unknown");
  }

  /** Returns a text that a queue accepts: short, and on one line. */
  static String reason(String text) {
    CharBuffer line = CharBuffer.wrap(text.replaceAll("[\\p{Cc}\\p{Cs}]", " "));
    StandardCharsets.UTF_8.newEncoder().encode(line, ByteBuffer.allocate(REASON_BYTES_MAX), true);
    return line.flip().toString();
  }

  Caller caller() {
    return queue.caller();
  }

  CompletableFuture<Void> start(Scope scope) {
    var request = Wire.StartRequest.newBuilder().setGroup(queue.groupName()).setPartitionGroup(queue.partitionGroup())
        .setQueue(queue.name()).setTask(wire.getTask()).setAttempt(wire.getAttempt());
    return send(scope, Route.START, request);
  }

  /** The reply may be null. */
  CompletableFuture<Void> ack(Scope scope, ByteString reply) {
    var request = Wire.AckRequest.newBuilder().setGroup(queue.groupName()).setPartitionGroup(queue.partitionGroup())
        .setQueue(queue.name()).setTask(wire.getTask()).setAttempt(wire.getAttempt());
    return send(scope, Route.ACK, reply == null ? request : request.setReply(reply));
  }

  CompletableFuture<Void> fail(Scope scope, String reason) {
    var request = Wire.FailRequest.newBuilder().setGroup(queue.groupName()).setPartitionGroup(queue.partitionGroup())
        .setQueue(queue.name()).setTask(wire.getTask()).setAttempt(wire.getAttempt());
    return send(scope, Route.FAIL, request.setReason(reason(reason)));
  }

  CompletableFuture<Void> requeue(Scope scope, Wire.RequeueRequest.Builder request) {
    request.setGroup(queue.groupName()).setPartitionGroup(queue.partitionGroup())
        .setQueue(queue.name()).setTask(wire.getTask()).setAttempt(wire.getAttempt());
    return send(scope, Route.REQUEUE, request.setReason(reason(request.getReason())));
  }

  CompletableFuture<Deadline> extend(Scope scope, long holdMs) {
    var request = Wire.ExtendRequest.newBuilder().setGroup(queue.groupName()).setPartitionGroup(queue.partitionGroup())
        .setQueue(queue.name()).setTask(wire.getTask()).setAttempt(wire.getAttempt()).setHoldMs(holdMs);
    Deadline sent = Deadline.now();
    return caller().call(scope, Route.EXTEND, request).thenApply(extended -> sent.plus(extended.getValidMs()));
  }

  /** Cancels the handler, and logs the loss if that is news. Returns whether it is. */
  boolean lose(Supervisor.Run<?> handler, String cause) {
    boolean isNews = handler != null && handler.cancel(Errors.permanent("task_unknown", cause));
    if (isNews) {
      caller().losses.warn("task lost" + logFields(), cause);
    }
    return isNews;
  }

  void warn(String event, Throwable error) {
    caller().loop.warn(event + logFields(), error);
  }

  private String logFields() {
    return " group=" + LogText.quoted(queue.groupName()) + " queue=" + LogText.quoted(queue.name())
        + " task=" + wire.getTask() + " attempt=" + wire.getAttempt();
  }

  private CompletableFuture<Void> send(Scope scope, Route<?> route, MessageLite.Builder request) {
    return caller().call(scope, route, request).thenApply(response -> null);
  }
}
