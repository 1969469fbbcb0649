package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** The options of {@link DistributedGroup#ownShards}. They are immutable. */
public final class ShardOptions {
  final JoinOptions join;
  final Wire.TakeShardsRequest take;
  final List<Receiver<?, ?>> receivers;
  final boolean waitsForReady;

  record Receiver<T, R>(String name, Codec<T> values, Codec<R> replies, ShardHandler<T, R> handler) {}

  private ShardOptions(
      JoinOptions join, Wire.TakeShardsRequest take, List<Receiver<?, ?>> receivers, boolean waitsForReady) {
    this.join = join;
    this.take = take;
    this.receivers = receivers;
    this.waitsForReady = waitsForReady;
  }

  /** Returns an owner of any number of shards, without metadata or receivers. */
  public static ShardOptions defaults() {
    JoinOptions join = JoinOptions.defaults().withCandidate(false);
    return new ShardOptions(join, Wire.TakeShardsRequest.getDefaultInstance(), List.of(), false);
  }

  /** Sets how many shards this process owns at most. */
  public ShardOptions withMaxShards(int maxShards) {
    int capped = (int) Math.min(Arguments.atLeast("maxShards", maxShards, 0), ShardRuns.SHARDS_MAX);
    return new ShardOptions(join, take.toBuilder().setMaxShards(capped).build(), receivers, waitsForReady);
  }

  /** Sets how long any new member waits before shards are taken from living owners for it. A group starts with 30 s. */
  public ShardOptions withRebalanceDelay(Duration delay) {
    long delayMs = Arguments.millis("delay", delay);
    return new ShardOptions(join, take.toBuilder().setRebalanceDelayMs(delayMs).build(), receivers, waitsForReady);
  }

  /** Sets the member's metadata, such as its address, which {@link DistributedGroup#owner} returns. */
  public ShardOptions withMetadata(Map<String, String> metadata) {
    return new ShardOptions(join.withMetadata(metadata), take, receivers, waitsForReady);
  }

  /** Lengthens how long this process may be frozen before its shards move, up to 1 h. The default is at least 15 s. */
  public ShardOptions withConfirmTimeout(Duration timeout) {
    return new ShardOptions(join.withConfirmTimeout(timeout), take, receivers, waitsForReady);
  }

  /** Sets whether a shard's messages wait, within their timeout, until its work has called {@link Shard#ready}. */
  public ShardOptions withWaitForReady(boolean waits) {
    return new ShardOptions(join, take, receivers, waits);
  }

  /** Adds the handler for {@link MessageProducer#sendToOwner} of this name, with text values and replies. */
  public ShardOptions withReceiver(String name, ShardHandler<String, String> handler) {
    return withReceiver(name, Codec.text(), Codec.text(), handler);
  }

  /** Adds a handler with codecs for its values and replies. */
  public <T, R> ShardOptions withReceiver(String name, Codec<T> values, Codec<R> replies, ShardHandler<T, R> handler) {
    if (receivers.stream().anyMatch(receiver -> receiver.name().equals(name))) {
      throw new IllegalArgumentException("name: \"" + name + "\" has two handlers; register one");
    }

    List<Receiver<?, ?>> all = new ArrayList<>(receivers);
    all.add(new Receiver<>(Arguments.text("name", name), Arguments.required("values", values),
        Arguments.required("replies", replies), Arguments.required("handler", handler)));
    return new ShardOptions(join, take, all, waitsForReady);
  }
}
