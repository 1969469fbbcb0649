package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.concurrent.CompletableFuture;

/**
 * One membership of a {@link ShardWorker}. It belongs to the I/O thread.
 *
 * <pre>
 * register the receivers ──▶ take shards ──▶ own them ── stop ──▶ drain ──▶ leave
 * </pre>
 */
final class ShardMember {
  private final ShardRuns runs;
  private final DistributedGroup group;
  private final Caller caller;
  private final Membership member;
  private final OwnedShards owned;
  private final Scope untilStop;
  /** The receivers outlast the leave, so that replies in flight reach their senders. */
  private final Scope untilLeft = new Scope();

  ShardMember(ShardRuns runs, Membership member, Scope untilStop) {
    this.runs = runs;
    this.member = member;
    this.untilStop = untilStop;
    group = runs.group;
    caller = group.caller;
    owned = new OwnedShards(runs, member);
  }

  /** Owns shards until the membership ends, or the stop is complete. */
  CompletableFuture<Void> run() {
    // No message must find an owner that does not receive.
    var registered = runs.options.receivers.stream().map(this::register).toArray(CompletableFuture<?>[]::new);
    CompletableFuture<Void> owning = CompletableFuture.allOf(registered)
        .thenCompose(ignored -> take(untilStop, runs.options.take.toBuilder()))
        .thenCompose(ignored -> {
          owned.follow();
          return untilStop.bind(Futures.ended(member.ended)).exceptionallyCompose(stopped -> drain());
        });

    return Futures.andFinally(owning, () -> {
      owned.end();
      return member.leave(new Scope()).whenComplete((ignored, error) -> untilLeft.cancel());
    });
  }

  private CompletableFuture<Wire.TakeShardsResponse> take(Scope scope, Wire.TakeShardsRequest.Builder request) {
    request.setGroup(group.name()).setPartitionGroup(group.partitionGroup).setMember(member.id()).setShards(runs.count);
    return caller.call(scope, Route.TAKE_SHARDS, request);
  }

  /** The sidecar asks for each shard, so that slow work delays no other. Without a quorum, the leave frees them all. */
  private CompletableFuture<Void> drain() {
    var asked = caller.loop.repeat(
        untilLeft, Errors::isTemporary, () -> take(untilLeft, Wire.TakeShardsRequest.newBuilder().setMaxShards(0)));
    owned.stop();

    // Until the sidecar has asked, it delivers messages, which must return to their senders.
    return runs.allReturned().thenCompose(ignored -> Futures.ended(
        CompletableFuture.anyOf(asked, caller.loop.delay(untilLeft, OwnedShards.CALL_TIMEOUT_MS))));
  }

  private <T, R> CompletableFuture<Void> register(ShardOptions.Receiver<T, R> receiver) {
    var topic = new Topic<>(group, receiver.name(), receiver.values(), receiver.replies());
    var stream = new MessageConsumer<>(topic, member.id()).stream(
        message -> deliver(message, shard -> receiver.handler().handle(shard, new Message<>(topic, message))));

    CompletableFuture<Void> registered = untilStop.bind(new CompletableFuture<>());
    stream.onOpen = () -> registered.complete(null);
    stream.start(untilLeft).whenComplete((ignored, error) -> Futures.settle(registered, null, error));
    return registered;
  }

  /** Runs the handler, or returns the message to its sender, who tries the next owner. */
  private void deliver(Wire.DirectMessage message, ShardWork handler) {
    if (message.getKey().isEmpty()) {
      caller.loop.warn("message without a key dropped, use sendToOwner group=" + LogText.quoted(group.name()), null);
      return;
    }

    owned.deliver(message, handler).thenAccept(isHandled -> {
      if (!isHandled) {
        var refusal = Wire.ReplyRequest.newBuilder().setMessage(message.getMessage()).setNotOwner(true);
        caller.call(new Scope(), Route.REPLY, refusal); // If this fails, the sender has given up or will.
      }
    });
  }
}
