package dev.coterie;

import java.util.Map;

/** A member of a group. Two objects are equal if they stand for the same member, local or not. */
public sealed class GroupMember permits LocalMember {
  final DistributedGroup group;
  volatile MemberInfo info;

  GroupMember(DistributedGroup group, MemberInfo info) {
    this.group = group;
    this.info = info;
  }

  /** Returns the member's ID. IDs rise in join order. */
  public final long id() {
    return info.id();
  }

  /** Returns the application's own data. */
  public final Map<String, String> metadata() {
    return info.metadata();
  }

  /** Returns the member's details. */
  public final MemberInfo info() {
    return info;
  }

  /** Returns the messages to this member. */
  public final MessageService messages() {
    return group.messages(id());
  }

  @Override
  public final boolean equals(Object other) {
    return other instanceof GroupMember member && id() == member.id() && group.name().equals(member.group.name())
        && group.partitionGroup.equals(member.group.partitionGroup);
  }

  @Override
  public final int hashCode() {
    return Long.hashCode(id());
  }

  @Override
  public final String toString() {
    return "member " + id() + " of " + group.name();
  }
}
