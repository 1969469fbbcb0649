package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * The owners of a group's shards, or their changes.
 *
 * @param count the group's number of shards, or 0 if no member has taken shards yet
 * @param whole whether {@code owners} lists every shard; otherwise it lists those that have changed
 * @param owners ordered by shard
 */
public record Shards(int count, Duration rebalanceDelay, boolean whole, List<ShardOwner> owners, long revision) {
  static Shards of(Wire.Shards shards) {
    Map<Long, ShardOwner.Member> members = new HashMap<>();
    for (Wire.OwningMember member : shards.getMembersList()) {
      members.put(member.getId(), new ShardOwner.Member(member.getId(), member.getSidecar(), member.getMetadataMap()));
    }

    List<ShardOwner> owners = shards.getOwnersList().stream().map(owner -> new ShardOwner(owner.getShard(),
        Optional.ofNullable(members.get(owner.getMember())), owner.getToken(), owner.getReleasing())).toList();
    Duration delay = Duration.ofMillis(shards.getRebalanceDelayMs());
    return new Shards(shards.getCount(), delay, shards.getWhole(), owners, shards.getRevision());
  }
}
