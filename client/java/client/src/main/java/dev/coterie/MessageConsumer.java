package dev.coterie;

import com.google.protobuf.MessageLite;
import dev.coterie.internal.Wire;
import java.util.function.Consumer;

/** Receives the messages of one name for one member. */
public final class MessageConsumer<T, R> {
  private final Topic<T, R> topic;
  private final long member;

  MessageConsumer(Topic<T, R> topic, long member) {
    this.topic = topic;
    this.member = member;
  }

  /**
   * Calls the listener with each message. Until the subscription is {@link Subscription#ready ready}, senders get
   * {@code not_receiving}. It ends when the member leaves, or another listener replaces this one.
   */
  public Subscription onMessage(Consumer<Message<T, R>> listener) {
    Arguments.required("listener", listener);
    return Subscription.start(topic.caller().loop, subscription -> stream(
        message -> subscription.deliver(() -> listener.accept(new Message<>(topic, message)))).start(subscription));
  }

  /** Returns a stream that calls the sink on the I/O thread. */
  ResumingStream<Wire.ReceiveResponse> stream(Consumer<Wire.DirectMessage> sink) {
    return new ResumingStream<>(topic.caller().transport, Route.RECEIVE, "member_unknown", "group_unknown") {
      @Override
      MessageLite.Builder request() {
        return Wire.ReceiveRequest.newBuilder().setGroup(topic.groupName()).setPartitionGroup(topic.partitionGroup())
            .setMember(member).setConnection(topic.name());
      }

      @Override
      void onMessage(Wire.ReceiveResponse response) {
        if (response.hasMessage()) {
          sink.accept(response.getMessage());
        } else {
          done.complete(null);
        }
      }
    };
  }
}
