package dev.coterie;

import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/** Runs handlers for the queues of a group, keeps their tasks held, and settles each by what its handler does. */
public final class Worker implements AutoCloseable {
  private final IoLoop loop;
  private final List<QueueWorker<?, ?>> queues = new ArrayList<>();
  private final long graceMs;
  private final CompletableFuture<Void> ended;

  private Worker(Builder builder) {
    loop = builder.group.caller.loop;
    graceMs = builder.graceMs;
    builder.handlers.values().forEach(handler -> queues.add(handler.get()));
    ended = builder.group.caller.run(null, scope -> {
      var runs = queues.stream().map(QueueWorker::run).toArray(CompletableFuture<?>[]::new);
      CompletableFuture.anyOf(runs).whenComplete((ignored, error) -> stopQueues());
      return CompletableFuture.allOf(runs);
    });
  }

  /** Completes when the worker has stopped. It fails if a queue does, as when the group is deleted. */
  public CompletableFuture<Void> ended() {
    return ended.copy();
  }

  /**
   * Begins no further task, and interrupts the handlers that still run after the grace. Their tasks go to other
   * consumers without using an attempt.
   *
   * @return {@link #ended()}
   */
  public CompletableFuture<Void> stop() {
    loop.execute(this::stopQueues);
    return ended();
  }

  /** Stops the worker, and waits until every handler has returned. A handler calls {@link #stop()} instead. */
  @Override
  public void close() {
    Futures.ended(stop()).join();
  }

  private void stopQueues() {
    queues.forEach(queue -> queue.stop(graceMs));
  }

  /** Collects a worker's handlers. */
  public static final class Builder {
    private final DistributedGroup group;
    private final Map<String, Supplier<QueueWorker<?, ?>>> handlers = new LinkedHashMap<>();
    private long graceMs = 25_000;
    private long confirmTimeoutMs;

    Builder(DistributedGroup group) {
      this.group = group;
    }

    /** Sets how long handlers may continue after a stop. The default of 25 s fits a pod's default grace period. */
    public Builder grace(Duration grace) {
      graceMs = Arguments.cappedMillis("grace", grace);
      return this;
    }

    /**
     * Sets how long this process may be frozen before its tasks without a hold time move: 1 s to 1 h. The default,
     * zero, is three session timeouts and at least 15 s.
     */
    public Builder confirmTimeout(Duration timeout) {
      confirmTimeoutMs = Arguments.millis("timeout", timeout);
      return this;
    }

    /** Registers the handler of a queue with text values and replies. */
    public Builder handle(String queue, TaskHandler<String, String> handler) {
      return handle(queue, HandlerOptions.defaults(), handler);
    }

    /** Registers a handler of text with options. */
    public Builder handle(String queue, HandlerOptions options, TaskHandler<String, String> handler) {
      return handle(queue, Codec.text(), Codec.text(), options, handler);
    }

    /** Registers a handler with JSON values and replies, as the workers of the other SDKs have. */
    public <T, R> Builder handle(String queue, Class<T> values, Class<R> replies, TaskHandler<T, R> handler) {
      return handle(queue, group.caller.json(values), group.caller.json(replies), handler);
    }

    /** Registers a handler with codecs. A value or a reply that they reject makes the task a dead letter. */
    public <T, R> Builder handle(String queue, Codec<T> values, Codec<R> replies, TaskHandler<T, R> handler) {
      return handle(queue, values, replies, HandlerOptions.defaults(), handler);
    }

    /** Registers a handler with codecs and options. */
    public <T, R> Builder handle(
        String queue, Codec<T> values, Codec<R> replies, HandlerOptions options, TaskHandler<T, R> handler) {
      var topic = new Topic<>(group, Arguments.text("queue", queue), values, replies);
      Arguments.required("options", options);
      Arguments.required("handler", handler);
      if (handlers.putIfAbsent(queue, () -> new QueueWorker<>(topic, options, handler, confirmTimeoutMs)) != null) {
        throw new IllegalArgumentException("queue: \"" + queue + "\" has two handlers; register one");
      }
      return this;
    }

    /** Starts to consume the queues. The worker waits for a group that does not exist yet. */
    public Worker start() {
      if (handlers.isEmpty()) {
        throw new IllegalStateException("the worker has no handler; call handle before start");
      }
      return new Worker(this);
    }
  }
}
