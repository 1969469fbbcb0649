package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.concurrent.CompletableFuture;

/** Opens after a number of calls. Its entry counts up from 0, so delete the entry to use the latch again. */
public final class Latch {
  private final Counter done;
  private final Caller caller;
  private final long count;

  Latch(Counter counter, long count) {
    this.count = count;
    done = counter.withOptions(AddOptions.defaults().withMax(count));
    caller = counter.map.caller;
  }

  /** Counts one call, and returns how many remain. It has no effect on an open latch. */
  public CompletableFuture<Long> countDown() {
    return caller.run(
        Route.ADD, scope -> Futures.emptyOn("out_of_range", done.add(scope, 1)), sum -> count - sum.orElse(count));
  }

  /** Reads how many calls are missing. */
  public CompletableFuture<Long> remaining() {
    return caller.run(Route.GET, done::read, sum -> Math.max(count - sum, 0));
  }

  /** Completes when the latch is open. It has no time limit. */
  public CompletableFuture<Void> opened() {
    var request = Wire.WaitForNumberRequest.newBuilder().setMap(done.map.name()).setKey(done.key)
        .setPartitionGroup(done.map.partitionGroup).setMin(count).setWaitMs(Arguments.DURATION_MAX.toMillis());
    return caller.run(Route.WAIT_FOR_NUMBER, scope -> {
      // A wait carries no fence, so this read records the token.
      CompletableFuture<?> recorded = done.map.fence == null ? Futures.done() : done.read(scope);
      return recorded.thenCompose(_ -> caller.await(scope, Route.WAIT_FOR_NUMBER, request));
    });
  }
}
