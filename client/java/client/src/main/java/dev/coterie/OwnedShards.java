package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/**
 * Follows the shards of a member, and starts, stops and releases them. It belongs to the I/O thread.
 *
 * <p>As for a leader, shards are valid from before the SelfShards call that confirmed them. A push triggers a call.
 *
 * <pre>
 * event                  work          handlers      then
 * release requested      interrupted   finish        released when both have returned
 * validity ended         interrupted   interrupted   run again with the same token, if it is confirmed
 * lost, or a new token   interrupted   interrupted   forgotten
 * work failed            has ended     get 5 s       reported; run again if the sidecar says so
 * </pre>
 */
final class OwnedShards {
  /** Limits a call that is repeated or has a substitute. */
  static final long CALL_TIMEOUT_MS = 1_000;
  /** The pause between calls while runs wait for their start. */
  private static final long STARTS_INTERVAL_MS = 50;

  private final ShardRuns runs;
  private final DistributedGroup group;
  private final Caller caller;
  private final Membership member;
  private final Map<Integer, ShardGrant> shards = new HashMap<>();
  private final Map<Integer, ShardRuns.Activation> running = new HashMap<>();
  private final Scope untilEnd = new Scope();
  /** Ends the pause before the next call. */
  private Scope untilPush = new Scope();
  private final ShardStarts starts = new ShardStarts(() -> untilPush.cancel());
  private Scope expiry = new Scope();
  private volatile Deadline validity = Deadline.now();
  private String causeOfLapse = LossLog.NO_RESPONSE;
  private long cursor;
  /** Whether the end of the validity has interrupted all runs. */
  private boolean isPaused = true;
  private boolean isStopping;

  OwnedShards(ShardRuns runs, Membership member) {
    this.runs = runs;
    this.member = member;
    group = runs.group;
    caller = group.caller;
    member.onShardsPushed = () -> untilPush.cancel();
    member.ended.whenComplete((ignored, error) -> end());
  }

  /** Asks the sidecar again and again, with one call in flight. */
  void follow() {
    if (untilEnd.isCancelled() || member.ended.isDone()) {
      return;
    }
    untilPush = new Scope();

    var request = Wire.SelfShardsRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMember(member.id()).setAfter(cursor).setStarted(starts.report());
    Deadline sent = Deadline.now();
    caller.call(untilEnd, Route.SELF_SHARDS, request, CALL_TIMEOUT_MS).whenComplete((report, error) -> {
      // If the member is unknown, the join stream reports its end.
      if (error == null) {
        apply(report, sent);
      }

      long validMs = error == null ? report.getValidMs() : 0;
      long pauseMs = starts.areWaiting() ? STARTS_INTERVAL_MS : Membership.confirmationIntervalMs(validMs);
      Futures.ended(caller.loop.delay(untilPush, pauseMs)).thenRun(() -> caller.loop.execute(this::follow));
    });
  }

  /** Interrupts all work, and starts no more. */
  void stop() {
    isStopping = true;
    List.copyOf(running.values()).forEach(ShardRuns.Activation::stop);
  }

  /** Forgets all shards. That is a loss unless it follows a stop. */
  void end() {
    if (!isStopping) {
      logLoss(shards.keySet(), member.causeOfEnd());
    }
    isStopping = true;
    List.of(untilEnd, untilPush, expiry).forEach(Scope::cancel);
    List.copyOf(shards.keySet()).forEach(this::forget);
  }

  /** Runs a handler if the message's shard is running, and completes with whether it was called. */
  CompletableFuture<Boolean> deliver(Wire.DirectMessage message, ShardWork handler) {
    ShardRuns.Activation active = running.get(message.getShard());
    boolean isOwner = active != null && active.grant.fence.token() == message.getToken();
    return isOwner ? active.deliver(handler) : CompletableFuture.completedFuture(false);
  }

  private boolean isKnown(int index, long token) {
    return shards.containsKey(index) && shards.get(index).fence.token() == token;
  }

  private void apply(Wire.OwnedShards report, Deadline sent) {
    if (validity.isPast()) {
      pause(); // The timer may be late.
    }

    Set<Integer> lost = new HashSet<>(report.getWhole() ? shards.keySet() : report.getLostList());
    for (Wire.OwnedShard listed : report.getShardsList()) {
      if (isKnown(listed.getShard(), listed.getToken())) {
        lost.remove(listed.getShard());
      } else {
        lost.add(listed.getShard());
      }
    }
    logLoss(lost, "the sidecar has taken them away");
    lost.forEach(this::forget);
    List<ShardGrant> changed = report.getShardsList().stream().map(listed -> update(listed, sent)).toList();

    cursor = report.getCursor();
    validity = sent.plus(report.getValidMs());
    causeOfLapse = LossLog.causeOfLapse(report.getValidMs(), report.getSession());
    if (validity.isPast()) {
      pause();
    } else {
      starts.allow(report.getStarts());
      resume();
      changed.forEach(this::start);
    }
  }

  private ShardGrant update(Wire.OwnedShard listed, Deadline sent) {
    ShardGrant grant = shards.computeIfAbsent(listed.getShard(), index -> new ShardGrant(
        new Fence(group.fence(listed.getToken()).setShard(index)), () -> !validity.isPast() && !member.ended.isDone()));
    if (listed.getReleasing() && grant.releaseBy == null) {
      release(grant, sent.plus(listed.getReleaseMs()), runs.returned(grant));
    }
    return grant;
  }

  private void pause() {
    logLoss(shards.keySet(), causeOfLapse);
    isPaused = true;
    List.copyOf(running.values()).forEach(ShardRuns.Activation::abort);
    running.clear();
    starts.allow(0);
  }

  private void resume() {
    expiry.cancel();
    expiry = new Scope();
    caller.loop.delay(expiry, validity.remainingMs() + 1).thenRun(this::pause);
    if (isPaused) {
      isPaused = false;
      shards.values().forEach(this::start);
    }
  }

  private void start(ShardGrant grant) {
    if (!isPaused && !isStopping && grant.isInUse() && grant.releaseBy == null && !running.containsKey(grant.index)) {
      ShardRuns.Activation active = runs.start(grant, starts, () -> releaseAtOnce(grant));
      running.put(grant.index, active);
      active.failed.thenAccept(error -> {
        running.remove(grant.index, active);
        reportFailure(grant, error);
      });
    }
  }

  private void reportFailure(ShardGrant grant, Throwable failure) {
    var request = Wire.FailShardRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMember(member.id()).setShard(grant.index).setToken(grant.fence.token())
        .setError(Delivery.reason(failure.toString()));

    // The call has no timeout, because an abandoned one could give the shard away during the next run.
    var reported =
        caller.loop.repeat(untilEnd, Errors::isTemporary, () -> caller.call(untilEnd, Route.FAIL_SHARD, request, 0));
    reported.thenApply(Wire.FailShardResponse::getRetryMs).whenComplete((retryMs, error) -> {
      if (error != null) {
        releaseAtOnce(grant);
      } else if (retryMs == 0) {
        grant.hasEnded = true;
      } else {
        caller.loop.delay(untilEnd, retryMs).thenRun(() -> {
          grant.isFailing = false;
          start(grant);
        });
      }
    });
  }

  private void logLoss(Set<Integer> indexes, String cause) {
    long count = indexes.stream().map(shards::get).filter(grant -> grant != null && grant.isInUse()).count();
    if (count > 0 && !isPaused) {
      caller.losses.warn("shards lost group=" + LogText.quoted(group.name()) + " count=" + count, cause);
    }
  }

  private void forget(int index) {
    Optional.ofNullable(shards.remove(index)).ifPresent(grant -> grant.hasEnded = true);
    Optional.ofNullable(running.remove(index)).ifPresent(ShardRuns.Activation::abort);
  }

  private void releaseAtOnce(ShardGrant grant) {
    if (!grant.hasEnded) {
      release(grant, Deadline.now(), Futures.done());
    }
  }

  private void release(ShardGrant grant, Deadline by, CompletableFuture<Void> after) {
    grant.releaseBy = by;
    Optional.ofNullable(running.get(grant.index)).ifPresent(ShardRuns.Activation::stop);
    var released = Wire.ShardToken.newBuilder().setShard(grant.index).setToken(grant.fence.token());
    var request = Wire.ReleaseShardsRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMember(member.id()).addShards(released);

    after.thenRun(() -> {
      if (!grant.hasEnded) {
        grant.hasEnded = true;
        // No timeout completes a release that the sidecar has not asked for.
        caller.loop.repeat(untilEnd, Errors::isTemporary,
            () -> caller.call(new Scope(), Route.RELEASE_SHARDS, request));
      }
    });
  }
}
