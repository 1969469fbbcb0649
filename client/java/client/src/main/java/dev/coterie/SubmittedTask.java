package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** A task as its producer sees it. */
public final class SubmittedTask<R> {
  private final Topic<?, R> queue;
  private final Wire.TaskState state;

  SubmittedTask(Topic<?, R> queue, Wire.TaskState state) {
    this.queue = queue;
    this.state = state;
  }

  /** Returns the task's ID within its queue. */
  public long id() {
    return state.getTask();
  }

  /** Waits for the outcome as {@link TaskProducer#submit} does, also across restarts of the sidecar. */
  public CompletableFuture<R> result() {
    return queue.caller().run(Route.WAIT_TASK, this::settled, SubmittedTask::reply);
  }

  /** Waits for each member of a task for everyone. Its error is {@code task_failed} or {@code member_unknown}. */
  public CompletableFuture<List<MemberResult<R>>> results() {
    return queue.caller().run(Route.WAIT_TASK, this::settled,
        settled -> settled.state.getMembersList().stream().map(this::memberResult).toList());
  }

  CompletableFuture<SubmittedTask<R>> settled(Scope scope) {
    if (hasEnded(state)) { // The queue may have forgotten this outcome.
      return CompletableFuture.completedFuture(this);
    }
    var request = Wire.WaitTaskRequest.newBuilder().setGroup(queue.groupName())
        .setPartitionGroup(queue.partitionGroup()).setQueue(queue.name()).setTask(id());
    Caller caller = queue.caller();
    return caller.loop.repeat(scope, Errors::isTemporary, () -> caller.call(scope, Route.WAIT_TASK, request)
        .thenApply(later -> {
          if (!hasEnded(later)) {
            throw Errors.temporary("deadline_exceeded", "no consumer has settled the task yet");
          }
          return new SubmittedTask<>(queue, later);
        }));
  }

  R reply() {
    if (state.getStatus() == Wire.TaskStatus.TASK_STATUS_FAILED) {
      throw Errors.permanent("task_failed", state.getReason());
    }
    return queue.decodeReply(state.hasReply(), state.getReply());
  }

  private MemberResult<R> memberResult(Wire.MemberState copy) {
    CoterieException error = switch (copy.getStatus()) {
      case TASK_STATUS_FAILED -> Errors.permanent("task_failed", copy.getReason());
      case TASK_STATUS_LEFT -> Errors.permanent("member_unknown", "the member left before it settled the task");
      default -> null;
    };
    R reply = queue.decodeReply(copy.hasReply(), copy.getReply());
    return new MemberResult<>(copy.getMember(), reply, Optional.ofNullable(error));
  }

  private static boolean hasEnded(Wire.TaskState state) {
    Wire.TaskStatus status = state.getStatus();
    return status == Wire.TaskStatus.TASK_STATUS_DONE || status == Wire.TaskStatus.TASK_STATUS_FAILED;
  }
}
