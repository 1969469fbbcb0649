package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Instant;

/**
 * The last time that a member gave up a shard, because its work kept failing.
 *
 * @param count how often in a row the shard was given up
 */
public record ShardFailure(int shard, long member, String sidecar, String error, int count, Instant failed) {
  static ShardFailure of(Wire.ShardFailure wire) {
    return new ShardFailure(wire.getShard(), wire.getMember(), wire.getSidecar(), wire.getError(), wire.getCount(),
        Instant.ofEpochMilli(wire.getFailedMs()));
  }
}
