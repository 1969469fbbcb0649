package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.util.List;

/**
 * A group at one revision.
 *
 * @param term 0 before the first election
 * @param leader the leader's member ID, or 0
 * @param releasing whether the leader has been asked to release
 * @param members in join order
 * @param staleness for a stale read, how long ago the replica was known to be current
 */
public record GroupInfo(String name, String partitionGroup, long term, long leader, boolean releasing,
    List<MemberInfo> members, GroupConfig config, long revision, Duration staleness) {

  static GroupInfo of(Wire.Group group) {
    return new GroupInfo(group.getName(), group.getPartitionGroup(), group.getTerm(), group.getLeader(),
        group.getReleasing(), group.getMembersList().stream().map(MemberInfo::of).toList(),
        GroupConfig.of(group.getConfig()), group.getRevision(), Duration.ofMillis(group.getStaleMs()));
  }
}
