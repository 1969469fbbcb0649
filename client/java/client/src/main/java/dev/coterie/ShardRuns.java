package dev.coterie;

import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/** The threads of one {@link ShardWorker}, which may outlast its memberships. It belongs to the I/O thread. */
final class ShardRuns {
  /** The most shards that a group can have. */
  static final int SHARDS_MAX = 4_096;
  /** How long a shard's work pauses after it has ended by itself. */
  private static final long RERUN_PAUSE_MS = 1_000;

  final DistributedGroup group;
  final int count;
  final ShardOptions options;
  private final ShardWork work;
  private final IoLoop loop;
  /** Creates the threads. Thousands at once would keep the I/O thread from confirming their shards. */
  private final Inbox launcher;
  private final Map<Integer, CompletableFuture<Void>> lastReturns = new HashMap<>();

  ShardRuns(DistributedGroup group, int count, ShardOptions options, ShardWork work) {
    this.group = group;
    this.count = Arguments.within("count", count, 1, SHARDS_MAX);
    this.options = Arguments.required("options", options);
    this.work = Arguments.required("work", work);
    loop = group.caller.loop;
    launcher = new Inbox(loop);
  }

  /** Starts the work as soon as the shard's earlier runs have returned. */
  Run start(Shard shard) {
    var run = new Run(shard);
    CompletableFuture<Void> earlier = returned(shard.index());
    lastReturns.put(shard.index(), CompletableFuture.allOf(earlier, run.returned));
    earlier.thenRun(run::work);
    return run;
  }

  /** Completes when all runs so far for this shard have stopped and returned. */
  CompletableFuture<Void> returned(int index) {
    return lastReturns.getOrDefault(index, Futures.done());
  }

  CompletableFuture<Void> allReturned() {
    return CompletableFuture.allOf(lastReturns.values().toArray(CompletableFuture<?>[]::new));
  }

  /** A shard's work and handlers during one unbroken period of validity. */
  final class Run {
    final Shard shard;
    private final Scope untilStop = new Scope();
    private final CompletableFuture<Void> startedOrStopped = new CompletableFuture<>();
    private final CompletableFuture<Void> returned = new CompletableFuture<>();
    private final Set<InterruptibleWork<Boolean>> threads = new HashSet<>();
    private InterruptibleWork<Boolean> working;

    private Run(Shard shard) {
      this.shard = shard;
    }

    /** Interrupts the work, and lets running handlers finish. */
    void stop() {
      untilStop.cancel();
      if (working != null) {
        interrupt(working);
      }
      startedOrStopped.complete(null);
      reportIfReturned();
    }

    /** Interrupts the work and the handlers. */
    void abort() {
      threads.forEach(this::interrupt);
      stop();
    }

    /** Runs a handler after the earlier runs have returned, and completes with whether it was called. */
    CompletableFuture<Boolean> deliver(ShardWork handler) {
      return startedOrStopped.thenCompose(ignored -> {
        if (untilStop.isCancelled()) {
          return CompletableFuture.completedFuture(false);
        }
        InterruptibleWork<Boolean> thread = launch("handler", handler);
        return thread.result.exceptionally(error -> error != thread.interruption());
      });
    }

    private void work() {
      if (!untilStop.isCancelled()) {
        working = launch("work", work);
        Futures.ended(working.result).thenCompose(ignored -> loop.delay(untilStop, RERUN_PAUSE_MS)).thenRun(this::work);
        startedOrStopped.complete(null);
      }
    }

    private InterruptibleWork<Boolean> launch(String what, ShardWork body) {
      var thread = loop.start(() -> runIfHeld(body), task -> launcher.execute(() -> loop.spawn(task)));
      threads.add(thread);

      thread.result.whenComplete((ignored, error) -> {
        Throwable interruption = thread.interruption();
        boolean isInterrupt = interruption != null && (error == interruption || error instanceof InterruptedException);
        if (error != null && !isInterrupt) {
          loop.warn("shard " + what + " failed group=" + group.name() + " shard=" + shard.index(), error);
        }
        threads.remove(thread);
        reportIfReturned();
      });
      return thread;
    }

    private boolean runIfHeld(ShardWork body) throws Exception {
      boolean isHeld = shard.isHeld();
      if (isHeld) {
        body.run(shard);
      }
      return isHeld;
    }

    private void interrupt(InterruptibleWork<?> thread) {
      thread.interrupt(Errors.temporary("not_owner", "the work on this shard must stop"));
    }

    private void reportIfReturned() {
      if (untilStop.isCancelled() && threads.isEmpty()) {
        returned.complete(null);
      }
    }
  }
}
