package dev.coterie;

import java.util.concurrent.CompletableFuture;

/** One call of {@link DistributedGroup#ownShards}. It owns shards until it is stopped. */
public final class ShardWorker implements AutoCloseable {
  private final ShardRuns runs;
  private final IoLoop loop;
  private final Scope untilStop = new Scope();
  private final CompletableFuture<Void> ended;

  ShardWorker(ShardRuns runs) {
    this.runs = runs;
    loop = runs.group.caller.loop;
    ended = runs.group.caller.run(null, scope -> Futures.andFinally(own(), runs::allReturned));
  }

  /** Completes when the worker has stopped. It fails if no retry can help, as when the group has another count. */
  public CompletableFuture<Void> ended() {
    return ended.copy();
  }

  /**
   * Interrupts all work, hands each shard over as its work returns, and leaves the group.
   *
   * @return {@link #ended()}
   */
  public CompletableFuture<Void> stop() {
    loop.execute(untilStop::cancel);
    return ended();
  }

  /** Stops the worker, and waits until all work has returned. The work itself calls {@link #stop()} instead. */
  @Override
  public void close() {
    Futures.ended(stop()).join();
  }

  private CompletableFuture<Void> own() {
    var joins = new JoinLoop(untilStop, runs.group);
    CompletableFuture<Void> owning = joins.run(runs.options.join, member -> new ShardMember(runs, member, untilStop)
        .run().exceptionallyCompose(joins::retryAfter)
        .thenCompose(ignored -> CompletableFuture.failedFuture(joins.memberEnded)));
    return owning.exceptionallyCompose(error -> untilStop.isCancelled() ? Futures.done() : owning);
  }
}
