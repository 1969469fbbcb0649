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
 * </pre>
 */
final class OwnedShards {
  /** Limits a call that is repeated or has a substitute. */
  static final long CALL_TIMEOUT_MS = 1_000;

  private final ShardRuns runs;
  private final DistributedGroup group;
  private final Caller caller;
  private final Membership member;
  private final Map<Integer, Shard> shards = new HashMap<>();
  private final Map<Integer, ShardRuns.Run> running = new HashMap<>();
  private final Scope untilEnd = new Scope();
  /** Ends the pause before the next call. */
  private Scope untilPush = new Scope();
  private Scope expiry = new Scope();
  /** Completes after the next call that starts. */
  private CompletableFuture<Void> refreshed = new CompletableFuture<>();
  private volatile Deadline validity = Deadline.now();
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
    CompletableFuture<Void> waiters = refreshed;
    refreshed = new CompletableFuture<>();
    untilPush = new Scope();

    var request = Wire.SelfShardsRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMember(member.id()).setAfter(cursor);
    Deadline sent = Deadline.now();
    caller.call(untilEnd, Route.SELF_SHARDS, request, CALL_TIMEOUT_MS).whenComplete((report, error) -> {
      // If the member is unknown, the join stream reports its end.
      if (error == null) {
        apply(report, sent);
      }
      waiters.complete(null);

      long pauseMs = Membership.confirmationIntervalMs(error == null ? report.getValidMs() : 0);
      Futures.ended(caller.loop.delay(untilPush, pauseMs)).thenRun(() -> caller.loop.execute(this::follow));
    });
  }

  /** Interrupts all work, and starts no more. */
  void stop() {
    isStopping = true;
    List.copyOf(running.values()).forEach(ShardRuns.Run::stop);
  }

  void end() {
    isStopping = true;
    List.of(untilEnd, untilPush, expiry).forEach(Scope::cancel);
    List.copyOf(shards.keySet()).forEach(this::forget);
    refreshed.complete(null);
  }

  /** Runs a handler if the message's shard is running, and completes with whether it was called. */
  CompletableFuture<Boolean> deliver(Wire.DirectMessage message, ShardWork handler) {
    CompletableFuture<Void> known = Futures.done();
    if (runFor(message).isEmpty() && !isStopping) {
      known = refreshed; // The message may have overtaken the grant.
      untilPush.cancel();
    }
    return known.thenCompose(
        ignored -> runFor(message).map(run -> run.deliver(handler)).orElse(CompletableFuture.completedFuture(false)));
  }

  private Optional<ShardRuns.Run> runFor(Wire.DirectMessage message) {
    return Optional.ofNullable(running.get(message.getShard())).filter(run -> run.shard.token() == message.getToken());
  }

  private void apply(Wire.OwnedShards report, Deadline sent) {
    Set<Integer> lost = new HashSet<>(report.getWhole() ? shards.keySet() : report.getLostList());
    report.getShardsList().forEach(listed -> lost.remove(listed.getShard()));
    lost.forEach(this::forget);
    List<Shard> changed = report.getShardsList().stream().map(listed -> update(listed, sent)).toList();

    cursor = report.getCursor();
    validity = sent.plus(report.getValidMs());
    followValidity();
    changed.forEach(this::start);
  }

  private Shard update(Wire.OwnedShard listed, Deadline sent) {
    int index = listed.getShard();
    Shard shard = shards.get(index);
    if (shard == null || shard.token() != listed.getToken()) {
      forget(index);
      var fence = new Fence(group.fence(listed.getToken()).setShard(index));
      shard = new Shard(runs.count, fence, () -> !validity.isPast() && !member.ended.isDone());
      shards.put(index, shard);
    }

    if (listed.getReleasing() && shard.releaseBy == null) {
      release(shard, sent.plus(listed.getReleaseMs()), runs.returned(shard));
    }
    return shard;
  }

  /** Interrupts all runs if the validity has ended, and starts them if it is back. */
  private void followValidity() {
    boolean wasPaused = isPaused;
    isPaused = validity.isPast();
    expiry.cancel();
    if (isPaused) {
      List.copyOf(running.values()).forEach(ShardRuns.Run::abort);
      running.clear();
      return;
    }

    expiry = new Scope();
    caller.loop.delay(expiry, validity.remainingMs() + 1).thenRun(this::followValidity);
    if (wasPaused) {
      shards.values().forEach(this::start);
    }
  }

  private void start(Shard shard) {
    if (!isPaused && !isStopping && shard.releaseBy == null && !running.containsKey(shard.index())) {
      running.put(shard.index(), runs.start(shard, () -> release(shard, Deadline.now(), Futures.done())));
    }
  }

  private void forget(int index) {
    Optional.ofNullable(shards.remove(index)).ifPresent(shard -> shard.hasEnded = true);
    Optional.ofNullable(running.remove(index)).ifPresent(ShardRuns.Run::abort);
  }

  private void release(Shard shard, Deadline by, CompletableFuture<Void> after) {
    shard.releaseBy = by;
    Optional.ofNullable(running.get(shard.index())).ifPresent(ShardRuns.Run::stop);
    var request = Wire.ReleaseShardsRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup)
        .setMember(member.id()).addShards(Wire.ShardToken.newBuilder().setShard(shard.index()).setToken(shard.token()));

    after.thenRun(() -> {
      if (!shard.hasEnded) {
        shard.hasEnded = true;
        // No timeout completes a release that the sidecar has not asked for.
        caller.loop.repeat(untilEnd, Errors::isTemporary,
            () -> caller.call(new Scope(), Route.RELEASE_SHARDS, request));
      }
    });
  }
}
