package dev.coterie;

import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.util.function.Consumer;

/** Follows the owners of a group's shards. It is opened again, not resumed. */
final class ShardWatch extends ResumingStream<Wire.ShardsEvent> {
  private final DistributedGroup group;
  private final Consumer<Wire.Shards> sink;

  ShardWatch(DistributedGroup group, Consumer<Wire.Shards> sink) {
    super(group.caller.transport, Route.WATCH_SHARDS, "group_unknown");
    this.group = group;
    this.sink = sink;
  }

  @Override
  MessageLite.Builder request() {
    return Wire.WatchShardsRequest.newBuilder().setGroup(group.name()).setPartitionGroup(group.partitionGroup);
  }

  @Override
  void onMessage(Wire.ShardsEvent event) {
    if (event.hasShards()) {
      sink.accept(event.getShards());
    } else if (event.hasDeleted()) {
      done.complete(null);
    }
  }
}
