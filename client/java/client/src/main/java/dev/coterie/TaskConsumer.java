package dev.coterie;

import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.util.function.Consumer;

/** Receives the tasks of one queue, which the application settles. A {@link Worker} does that by itself. */
public final class TaskConsumer<T, R> {
  static final int CREDIT_MAX = 256;

  private final Topic<T, R> queue;
  private final int credit;
  private final long member;

  TaskConsumer(Topic<T, R> queue, int credit, long member) {
    this.queue = queue;
    this.credit = credit;
    this.member = member;
  }

  /** Returns a consumer that holds up to so many unsettled tasks, 1 to 256. The default is 1. */
  public TaskConsumer<T, R> withCredit(int tasks) {
    return new TaskConsumer<>(queue, Arguments.within("credit", tasks, 1, CREDIT_MAX), member);
  }

  /** Returns a consumer that also gets the tasks for this member, and its copies of the tasks for everyone. */
  public TaskConsumer<T, R> forMember(long id) {
    return new TaskConsumer<>(queue, credit, Arguments.atLeast("member", id, 1));
  }

  /**
   * Registers a consumer, and calls the listener with each task. If the listener throws, the task is requeued. When the
   * subscription is closed or its connection breaks, unsettled tasks are delivered again. It waits for a group that
   * does not exist yet, and ends when the group is deleted.
   */
  public Subscription onTask(Consumer<Task<T, R>> listener) {
    Arguments.required("listener", listener);
    return Subscription.start(queue.caller().loop, subscription -> new ConsumerStream(queue) {
      private volatile long breaks;

      @Override
      MessageLite.Builder request() {
        return consumeRequest(queue, credit).setMember(member);
      }

      @Override
      void onMessage(Wire.ConsumeResponse response) {
        long breaksAtDelivery = breaks;
        subscription.deliver(() -> {
          if (response.hasTask() && breaks == breaksAtDelivery) { // A break has given the task to another consumer.
            offer(new Task<>(queue, response.getTask()), listener);
          }
        });
      }

      @Override
      void onConsumerEnded(Throwable error) {
        breaks++;
        if (Errors.hasCode(error, "group_unknown")) {
          done.complete(null);
        }
      }
    }.start(subscription));
  }

  private void offer(Task<T, R> task, Consumer<Task<T, R>> listener) {
    try {
      listener.accept(task);
    } catch (Throwable error) {
      task.requeueUnlessSettled(error.toString());
      throw error;
    }
  }

  static Wire.ConsumeRequest.Builder consumeRequest(Topic<?, ?> queue, int credit) {
    return Wire.ConsumeRequest.newBuilder().setGroup(queue.groupName()).setPartitionGroup(queue.partitionGroup())
        .setQueue(queue.name()).setCredit(credit);
  }
}
