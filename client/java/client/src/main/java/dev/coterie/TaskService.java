package dev.coterie;

/** The task queues of a group. A queue is created on first use, and delivers each task at least once. */
public final class TaskService {
  private final DistributedGroup group;

  TaskService(DistributedGroup group) {
    this.group = group;
  }

  /** Returns the producer of a queue, with text values and replies. */
  public TaskProducer<String, String> producer(String name) {
    return producer(name, Codec.text(), Codec.text());
  }

  /** Returns the producer of a queue with JSON values and replies, as the workers of the other SDKs have. */
  public <T, R> TaskProducer<T, R> producer(String name, Class<T> values, Class<R> replies) {
    return producer(name, group.caller.json(values), group.caller.json(replies));
  }

  /** Returns the producer of a queue, with codecs for its values and replies. */
  public <T, R> TaskProducer<T, R> producer(String name, Codec<T> values, Codec<R> replies) {
    var queue = new Topic<>(group, name, values, replies);
    return group.handles.get(
        () -> new TaskProducer<>(queue, SubmitOptions.defaults().wire, ""), TaskProducer.class, queue);
  }

  /** Returns the consumer of a queue, with text values and replies. */
  public TaskConsumer<String, String> consumer(String name) {
    return consumer(name, Codec.text(), Codec.text());
  }

  /** Returns the consumer of a queue with JSON values and replies, as the workers of the other SDKs have. */
  public <T, R> TaskConsumer<T, R> consumer(String name, Class<T> values, Class<R> replies) {
    return consumer(name, group.caller.json(values), group.caller.json(replies));
  }

  /** Returns the consumer of a queue, with codecs for its values and replies. */
  public <T, R> TaskConsumer<T, R> consumer(String name, Codec<T> values, Codec<R> replies) {
    var queue = new Topic<>(group, name, values, replies);
    return group.handles.get(() -> new TaskConsumer<>(queue, 1, 0), TaskConsumer.class, queue);
  }

  /** Returns a queue's counts, dead letters, waiting tasks and schedules. */
  public TaskQueue queue(String name) {
    Arguments.text("name", name);
    return group.handles.get(() -> new TaskQueue(group, name), TaskQueue.class, group, name);
  }

  /** Begins a worker, which runs handlers and settles their tasks. It does not join the group. */
  public Worker.Builder worker() {
    return new Worker.Builder(group);
  }
}
