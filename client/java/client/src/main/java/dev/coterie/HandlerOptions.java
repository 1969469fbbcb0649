package dev.coterie;

/** The options of a worker's handler. They are immutable. */
public final class HandlerOptions {
  final int concurrency;
  /** Null for the queue's own backoff. */
  final RetryPolicy retry;

  private HandlerOptions(int concurrency, RetryPolicy retry) {
    this.concurrency = concurrency;
    this.retry = retry;
  }

  /** Returns one task at a time, and the queue's own backoff. */
  public static HandlerOptions defaults() {
    return new HandlerOptions(1, null);
  }

  /** Sets how many tasks run at once, each on its own thread, 1 to 256. */
  public HandlerOptions withConcurrency(int tasks) {
    return new HandlerOptions(Arguments.within("concurrency", tasks, 1, TaskConsumer.CREDIT_MAX), retry);
  }

  /** Sets the pauses after failures. A task is a dead letter once the policy's attempts or its own are used up. */
  public HandlerOptions withRetry(RetryPolicy policy) {
    return new HandlerOptions(concurrency, Arguments.required("policy", policy));
  }
}
