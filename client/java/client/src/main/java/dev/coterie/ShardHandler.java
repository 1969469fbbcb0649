package dev.coterie;

/** Handles the messages to a key's owner, each on a thread of its own. */
@FunctionalInterface
public interface ShardHandler<T, R> {
  /** Responds with the message's {@code reply} or {@code ack}. A release waits for it, and a loss interrupts it. */
  void handle(Shard shard, Message<T, R> message) throws Exception;
}
