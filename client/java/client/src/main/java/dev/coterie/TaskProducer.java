package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.concurrent.CompletableFuture;

/** Submits tasks with values of type {@code T} to one queue, and gets replies of type {@code R}. */
public final class TaskProducer<T, R> {
  private final Topic<T, R> queue;
  private final Wire.SubmitRequest options;

  TaskProducer(Topic<T, R> queue, Wire.SubmitRequest options, String sequence) {
    this.queue = queue;
    this.options = options.toBuilder().setSequence(sequence).build();
  }

  /** Returns another producer of the same queue and sequence, whose tasks have these options. */
  public TaskProducer<T, R> withOptions(SubmitOptions other) {
    return new TaskProducer<>(queue, Arguments.required("options", other).wire, options.getSequence());
  }

  /**
   * Returns a producer whose tasks start one at a time, in the order in which the cluster accepts them. So wait for one
   * {@link #enqueue} before the next.
   */
  public TaskProducer<T, R> inSequence(String sequence) {
    if (Arguments.text("sequence", sequence).isEmpty()) {
      throw new IllegalArgumentException("sequence: is empty; give a name, or use a producer without a sequence");
    }
    return new TaskProducer<>(queue, options, sequence);
  }

  /**
   * Submits a task, and completes when it is done, without a time limit. It fails with {@code task_failed} if the task
   * becomes a dead letter. Cancelling the future does not cancel the task.
   *
   * @return the consumer's reply, or null if it gave none
   */
  public CompletableFuture<R> submit(T value) {
    var request = request(value);
    if (options.getCompleteWhen() == Wire.CompleteWhen.COMPLETE_WHEN_ACCEPTED) {
      return queue.caller().request(Route.SUBMIT, request, accepted -> null);
    }
    return queue.caller().run(Route.SUBMIT,
        scope -> queue.caller().call(scope, Route.SUBMIT, request).thenCompose(state -> handle(state).settled(scope)),
        SubmittedTask::reply);
  }

  /** Submits a task, and completes as soon as the cluster has committed it. */
  public CompletableFuture<SubmittedTask<R>> enqueue(T value) {
    return queue.caller().request(Route.SUBMIT, request(value), this::handle);
  }

  /** Enqueues a task unless one with this idempotency key was submitted, in which case it returns that one. */
  public CompletableFuture<SubmittedTask<R>> enqueueOnce(String key, T value) {
    if (Arguments.text("key", key).isEmpty()) {
      throw new IllegalArgumentException("key: is empty; pass an idempotency key, or use enqueue");
    }
    return queue.caller().request(Route.SUBMIT, request(value).setKey(key), this::handle);
  }

  /** Returns the task with this ID, which another process may have submitted. */
  public SubmittedTask<R> submitted(long id) {
    return handle(Wire.TaskState.newBuilder().setTask(Arguments.atLeast("id", id, 1)).build());
  }

  /**
   * Creates or replaces a schedule, which submits the value at each due time, with this producer's attempts, priority,
   * retention and hold. Setting it again neither repeats nor skips a due time, so every pod may set it when it starts.
   */
  public CompletableFuture<ScheduleInfo> setSchedule(String name, T value, Schedule schedule) {
    if (options.getDelayMs() != 0 || options.getMember() != 0 || options.getEveryone()) {
      throw new IllegalArgumentException("options: a schedule has no delay and no recipient; use another producer");
    }
    if (!options.getSequence().isEmpty()) {
      throw new IllegalArgumentException("sequence: a schedule has none; use another producer");
    }
    var request = Arguments.required("schedule", schedule).wire.toBuilder()
        .setGroup(queue.groupName()).setPartitionGroup(queue.partitionGroup()).setQueue(queue.name())
        .setSchedule(Arguments.text("name", name)).setValue(Values.encode("value", queue.values(), value))
        .setMaxAttempts(options.getMaxAttempts()).setPriority(options.getPriority())
        .setRetentionMs(options.getRetentionMs()).setHoldMs(options.getHoldMs());
    return queue.caller().request(Route.SET_SCHEDULE, request, ScheduleInfo::of);
  }

  private Wire.SubmitRequest.Builder request(T value) {
    return options.toBuilder().setGroup(queue.groupName()).setPartitionGroup(queue.partitionGroup())
        .setQueue(queue.name()).setValue(Values.encode("value", queue.values(), value)).setDetached(true);
  }

  private SubmittedTask<R> handle(Wire.TaskState state) {
    return new SubmittedTask<>(queue, state);
  }
}
