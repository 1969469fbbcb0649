package dev.coterie;

import java.util.Map;
import java.util.Optional;

/**
 * Who owns a shard.
 *
 * @param token the owner's fencing token, or 0
 * @param releasing whether the owner was asked to release the shard
 */
public record ShardOwner(int shard, Optional<Member> member, long token, boolean releasing) {
  /** A member that owns shards, with the sidecar through which it has joined. */
  public record Member(long id, String sidecar, Map<String, String> metadata) {}
}
