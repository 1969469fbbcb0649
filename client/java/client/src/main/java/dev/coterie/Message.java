package dev.coterie;

import com.google.protobuf.ByteString;
import dev.coterie.internal.Wire;
import java.util.concurrent.CompletableFuture;

/** A received message. Its sender waits for a response, which any thread may give, in any order. */
public final class Message<T, R> {
  private final Topic<T, R> topic;
  private final Wire.DirectMessage wire;

  Message(Topic<T, R> topic, Wire.DirectMessage wire) {
    this.topic = topic;
    this.wire = wire;
  }

  /** Returns the message's ID. */
  public long id() {
    return wire.getMessage();
  }

  /** Returns the key to whose owner it was sent. That is empty for a message to a member or the leader. */
  public String key() {
    return wire.getKey();
  }

  /** Decodes the payload. */
  public T value() {
    return Values.decode("value", topic.values(), wire.getValue());
  }

  /** Responds with a value. It fails with {@code message_unknown} if the sender has stopped waiting. */
  public CompletableFuture<Void> reply(R value) {
    ByteString encoded = Values.encode("value", topic.replies(), value);
    return topic.caller().request(Route.REPLY, Wire.ReplyRequest.newBuilder().setMessage(id()).setValue(encoded));
  }

  /** Responds without a value. */
  public CompletableFuture<Void> ack() {
    return topic.caller().request(Route.REPLY, Wire.ReplyRequest.newBuilder().setMessage(id()));
  }
}
