package dev.coterie;

import com.google.protobuf.ByteString;
import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** Sends messages with values of type {@code T}, and gets replies of type {@code R}. */
public final class MessageProducer<T, R> {
  /** Half of a sidecar's limit. */
  private static final int SENDS_IN_FLIGHT_MAX = 256;

  private final Topic<T, R> topic;
  private final long recipient;
  private final long timeoutMs;

  MessageProducer(Topic<T, R> topic, long recipient, long timeoutMs) {
    this.topic = topic;
    this.recipient = recipient;
    this.timeoutMs = timeoutMs;
  }

  /** Returns a producer that waits so long for each reply, up to a minute. The default is the client's timeout. */
  public MessageProducer<T, R> withTimeout(Duration timeout) {
    long ms = Arguments.positiveMillis("timeout", timeout);
    if (ms > CallPolicy.MESSAGE.attemptTimeoutMs()) {
      throw new IllegalArgumentException("timeout: is " + timeout + "; choose at most a minute, or use a task");
    }
    return new MessageProducer<>(topic, recipient, ms);
  }

  /**
   * Sends a message to this producer's member, or from {@link DistributedGroup#messages()} to the leader. After
   * {@code unknown}, it may have been delivered. It is never sent twice.
   *
   * @return the reply, or null if the member has only acknowledged
   */
  public CompletableFuture<R> send(T value) {
    ByteString encoded = Values.encode("value", topic.values(), value);
    return topic.caller().run(Route.SEND, scope -> send(scope, recipient, encoded), this::reply);
  }

  /** Works as {@link #send} does, for the owner of a key's shard. It waits while the shard moves or has no owner. */
  public CompletableFuture<R> sendToOwner(String key, T value) {
    var request = Wire.SendToOwnerRequest.newBuilder().setGroup(topic.groupName())
        .setPartitionGroup(topic.partitionGroup()).setConnection(topic.name()).setKey(Arguments.text("key", key))
        .setValue(Values.encode("value", topic.values(), value));
    return topic.caller().run(
        Route.SEND_TO_OWNER, scope -> topic.caller().call(scope, Route.SEND_TO_OWNER, request, timeoutMs), this::reply);
  }

  /** Sends a message to every member of the group, and returns their outcomes in join order. */
  public CompletableFuture<List<MemberResult<R>>> sendToAll(T value) {
    ByteString encoded = Values.encode("value", topic.values(), value);
    Caller caller = topic.caller();
    return caller.run(Route.SEND,
        scope -> topic.group().read(scope, topic.group().getRequest())
            .thenCompose(group -> sendToEach(scope, group, encoded)),
        sends -> sends.entrySet().stream().map(send -> result(send.getKey(), send.getValue())).toList());
  }

  private CompletableFuture<Map<Long, CompletableFuture<Wire.SendResponse>>> sendToEach(
      Scope scope, Wire.Group group, ByteString value) {
    Map<Long, CompletableFuture<Wire.SendResponse>> sends = new LinkedHashMap<>();
    var lanes = new ArrayDeque<>(Collections.nCopies(SENDS_IN_FLIGHT_MAX, Futures.done()));
    for (Wire.Member member : group.getMembersList()) {
      var sent = lanes.remove().thenCompose(ignored -> send(scope, member.getId(), value));
      sends.put(member.getId(), sent);
      lanes.add(Futures.ended(sent));
    }
    return CompletableFuture.allOf(lanes.toArray(CompletableFuture[]::new)).thenApply(ignored -> sends);
  }

  private CompletableFuture<Wire.SendResponse> send(Scope scope, long member, ByteString value) {
    var request = Wire.SendRequest.newBuilder().setGroup(topic.groupName()).setPartitionGroup(topic.partitionGroup())
        .setConnection(topic.name()).setValue(value);
    if (member != 0) {
      request.setMember(member);
    }
    return topic.caller().call(scope, Route.SEND, request, timeoutMs);
  }

  private MemberResult<R> result(long member, CompletableFuture<Wire.SendResponse> ended) {
    try {
      return new MemberResult<>(member, reply(Futures.await(ended)), Optional.empty());
    } catch (CoterieException error) {
      return new MemberResult<>(member, null, Optional.of(error));
    }
  }

  private R reply(Wire.SendResponse response) {
    return topic.decodeReply(response.hasReply(), response.getReply());
  }
}
