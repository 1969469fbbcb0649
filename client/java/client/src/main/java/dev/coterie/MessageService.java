package dev.coterie;

/** Sends messages to one member. If that has joined through this client's sidecar, it also receives them. */
public final class MessageService extends MessageClient {
  MessageService(DistributedGroup group, long member) {
    super(group, member);
  }

  /** Returns the consumer of this name, with text values and replies. */
  public MessageConsumer<String, String> consumer(String name) {
    return consumer(name, Codec.text(), Codec.text());
  }

  /** Returns the consumer of this name, with codecs for its values and replies. */
  public <T, R> MessageConsumer<T, R> consumer(String name, Codec<T> values, Codec<R> replies) {
    var topic = new Topic<>(group, name, values, replies);
    return group.handles.get(() -> new MessageConsumer<>(topic, member), MessageConsumer.class, topic, member);
  }
}
