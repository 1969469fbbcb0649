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
  /** How long running handlers may continue after their shard's work has failed. */
  private static final long HANDLERS_GRACE_MS = 5_000;

  final DistributedGroup group;
  final int count;
  final ShardOptions options;
  private final ShardWork work;
  private final IoLoop loop;
  /** Each shard's last activation whose work has started. */
  private final Map<Integer, Activation> latest = new HashMap<>();
  private final Set<Activation> unfinished = new HashSet<>();

  ShardRuns(DistributedGroup group, int count, ShardOptions options, ShardWork work) {
    this.group = group;
    this.count = Arguments.within("count", count, 1, SHARDS_MAX);
    this.options = Arguments.required("options", options);
    this.work = Arguments.required("work", work);
    loop = group.caller.loop;
  }

  /**
   * Starts the work after a wait for the shard's earlier run.
   *
   * @param release is called instead if that run hangs and has the same token: only a new token fences it
   */
  Activation start(ShardGrant grant, ShardStarts starts, Runnable release) {
    var next = new Activation(grant, starts);
    Activation earlier = latest.get(grant.index);
    if (earlier == null || earlier.returned.isDone()) {
      next.workInTurn();
      return next;
    }

    CompletableFuture<Void> waited = loop.delay(next.untilStop, EARLIER_RUN_TIMEOUT_MS);
    earlier.returned.thenRun(() -> waited.complete(null));
    waited.thenRun(() -> {
      boolean isHung = !earlier.returned.isDone();
      if (isHung) {
        loop.warn("earlier shard work hangs group=" + LogText.quoted(group.name()) + " shard=" + grant.index, null);
      }
      if (isHung && earlier.grant == grant) {
        release.run();
      } else {
        next.workInTurn();
      }
    });
    return next;
  }

  /** Completes when the work and the handlers of this ownership have stopped and returned. */
  CompletableFuture<Void> returned(ShardGrant grant) {
    Activation last = latest.get(grant.index);
    return last != null && last.grant == grant ? last.returned : Futures.done();
  }

  CompletableFuture<Void> allReturned() {
    return CompletableFuture.allOf(unfinished.stream().map(each -> each.returned).toArray(CompletableFuture<?>[]::new));
  }

  /** The runs of a shard's work and handlers, until a stop, a failure or the end of the validity. */
  final class Activation {
    final ShardGrant grant;
    /** Completes with the error of failed work, once no run may act for the shard. */
    final CompletableFuture<Throwable> failed = new CompletableFuture<>();
    private final ShardStarts starts;
    private final Scope untilStop = new Scope();
    private final CompletableFuture<Void> returned = new CompletableFuture<>();
    private final Set<Supervisor.Run<Boolean>> runs = new HashSet<>();
    private Supervisor.Run<Boolean> working;
    private Shard ofWork;
    private volatile boolean isAborted;

    private Activation(ShardGrant grant, ShardStarts starts) {
      this.grant = grant;
      this.starts = starts;
    }

    /** Cancels the work, and lets running handlers finish. */
    void stop() {
      untilStop.cancel();
      if (working != null) {
        cancel(working);
      }
      reportIfReturned();
    }

    /** Cancels the work and the handlers, and ends their right to act. */
    void abort() {
      isAborted = true;
      runs.forEach(this::cancel);
      stop();
    }

    /** Runs a handler if the shard takes messages, and completes with whether it was called. */
    CompletableFuture<Boolean> deliver(ShardWork handler) {
      if (untilStop.isCancelled() || ofWork == null || options.waitsForReady && !ofWork.isReady) {
        return CompletableFuture.completedFuture(false);
      }

      Shard shard = ofWork;
      shard.users.incrementAndGet();
      Supervisor.Run<Boolean> run = launch("handler", shard, handler);
      Futures.ended(run.result).thenRun(shard.users::decrementAndGet);
      return run.result.exceptionally(error -> error != run.interruption());
    }

    private boolean isHeld() {
      return grant.isHeld() && !isAborted;
    }

    private void workInTurn() {
      starts.awaitTurn(untilStop).thenRun(this::work);
    }

    private void work() {
      latest.put(grant.index, this);
      unfinished.add(this);
      ofWork = new Shard(count, grant.fence, this::isHeld);
      working = launch("work", ofWork, shard -> {
        try {
          work.run(shard);
        } catch (Throwable error) {
          shard.hasFailed = !Cancellation.current().isCancelled();
          throw error;
        } finally {
          shard.users.decrementAndGet();
        }
      });

      working.result.whenComplete((ignored, error) -> {
        // Work that checks `isHeld` can throw before its cancellation arrives.
        if (error != null && working.interruption() == null && isHeld()) {
          fail(error);
        } else {
          loop.delay(untilStop, RERUN_PAUSE_MS).thenRun(this::workInTurn);
        }
      });
    }

    private void fail(Throwable error) {
      grant.isFailing = true;
      stop();

      CompletableFuture<Void> grace = loop.delay(new Scope(), HANDLERS_GRACE_MS);
      returned.thenRun(() -> grace.complete(null));
      grace.thenRun(() -> {
        abort();
        failed.complete(error);
      });
    }

    private Supervisor.Run<Boolean> launch(String what, Shard shard, ShardWork body) {
      var run = group.caller.supervisor.startInBulk(() -> runIfHeld(shard, body));
      runs.add(run);

      run.result.whenComplete((ignored, error) -> {
        if (error != null && !run.isInterrupt(error)) {
          loop.warn("shard " + what + " failed group=" + LogText.quoted(group.name()) + " shard=" + grant.index, error);
        }
        runs.remove(run);
        reportIfReturned();
      });
      return run;
    }

    private static boolean runIfHeld(Shard shard, ShardWork body) throws Exception {
      boolean isHeld = shard.isHeld();
      if (isHeld) {
        body.run(shard);
      }
      return isHeld;
    }

    private void cancel(Supervisor.Run<?> run) {
      run.cancel(Errors.temporary("not_owner", "the work on this shard must stop"));
    }

    private void reportIfReturned() {
      if (untilStop.isCancelled() && runs.isEmpty()) {
        unfinished.remove(this);
        returned.complete(null);
      }
    }
  }
}
