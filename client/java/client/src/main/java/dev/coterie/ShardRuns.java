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
  /** How long a run waits for the shard's earlier one. It equals the default release timeout. */
  private static final long EARLIER_RUN_TIMEOUT_MS = 5_000;

  final DistributedGroup group;
  final int count;
  final ShardOptions options;
  private final ShardWork work;
  private final IoLoop loop;
  /** Creates the threads. Thousands at once would keep the I/O thread from confirming their shards. */
  private final Inbox launcher;
  /** Each shard's last run that has started. */
  private final Map<Integer, Run> latest = new HashMap<>();
  private final Set<Run> unfinished = new HashSet<>();

  ShardRuns(DistributedGroup group, int count, ShardOptions options, ShardWork work) {
    this.group = group;
    this.count = Arguments.within("count", count, 1, SHARDS_MAX);
    this.options = Arguments.required("options", options);
    this.work = Arguments.required("work", work);
    loop = group.caller.loop;
    launcher = new Inbox(loop);
  }

  /**
   * Starts the work after a wait for the shard's earlier run.
   *
   * @param release is called instead if that run hangs and has the same token: only a new token fences it
   */
  Run start(Shard shard, Runnable release) {
    var run = new Run(shard);
    Run earlier = latest.get(shard.index());
    if (earlier == null || earlier.returned.isDone()) {
      run.begin();
      return run;
    }

    CompletableFuture<Void> waited = loop.delay(run.untilStop, EARLIER_RUN_TIMEOUT_MS);
    earlier.returned.thenRun(() -> waited.complete(null));
    waited.thenRun(() -> {
      boolean isHung = !earlier.returned.isDone();
      if (isHung) {
        loop.warn("earlier shard work hangs group=" + group.name() + " shard=" + shard.index(), null);
      }
      if (isHung && earlier.shard == shard) {
        release.run();
      } else {
        run.begin();
      }
    });
    return run;
  }

  /** Completes when the work and the handlers of this ownership have stopped and returned. */
  CompletableFuture<Void> returned(Shard shard) {
    Run run = latest.get(shard.index());
    return run != null && run.shard == shard ? run.returned : Futures.done();
  }

  CompletableFuture<Void> allReturned() {
    return CompletableFuture.allOf(unfinished.stream().map(run -> run.returned).toArray(CompletableFuture<?>[]::new));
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

    /** Runs a handler after the wait for the earlier run, and completes with whether it was called. */
    CompletableFuture<Boolean> deliver(ShardWork handler) {
      return startedOrStopped.thenCompose(ignored -> {
        if (untilStop.isCancelled()) {
          return CompletableFuture.completedFuture(false);
        }
        InterruptibleWork<Boolean> thread = launch("handler", handler);
        return thread.result.exceptionally(error -> error != thread.interruption());
      });
    }

    private void begin() {
      latest.put(shard.index(), this);
      unfinished.add(this);
      work();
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
        unfinished.remove(this);
        returned.complete(null);
      }
    }
  }
}
