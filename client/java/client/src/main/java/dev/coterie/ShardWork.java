package dev.coterie;

/** What only the owner of a shard does. */
@FunctionalInterface
public interface ShardWork {
  /** Works on a shard. When its thread is interrupted, it may write a last checkpoint, and must return or throw. */
  void run(Shard shard) throws Exception;
}
