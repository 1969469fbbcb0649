package dev.coterie;

/** Sends direct messages, which are neither replicated nor stored. Producers and consumers agree on a name. */
public sealed class MessageClient permits MessageService {
  final DistributedGroup group;
  /** 0 stands for the leader. */
  final long member;

  MessageClient(DistributedGroup group, long member) {
    this.group = group;
    this.member = member;
  }

  /** Returns the producer of this name, with text values and replies. */
  public final MessageProducer<String, String> producer(String name) {
    return producer(name, Codec.text(), Codec.text());
  }

  /** Returns the producer of this name, with codecs for its values and replies. */
  public final <T, R> MessageProducer<T, R> producer(String name, Codec<T> values, Codec<R> replies) {
    var topic = new Topic<>(group, name, values, replies);
    return group.handles.get(
        () -> new MessageProducer<>(topic, member, group.caller.timeoutMs), MessageProducer.class, topic, member);
  }
}
