package dev.coterie;

import java.time.Duration;

/**
 * An event of {@link DistributedGroup#watch}.
 *
 * @param id resumes a watch after this event, unless it is empty
 */
public record GroupEvent(String id, long revision, Change change) {
  /** What has changed. */
  public sealed interface Change {}

  /** The whole group: the first event, or with {@code resync} the state after events may have been skipped. */
  public record Snapshot(GroupInfo group, boolean resync) implements Change {}

  /** A member joined. */
  public record Joined(MemberInfo member) implements Change {}

  /** A member's metadata or candidacy changed. */
  public record Updated(MemberInfo member) implements Change {}

  /** A member left, for a reason such as {@code session_expired}. The note is the reason of an eviction. */
  public record Left(long member, String reason, String note) implements Change {}

  /** A term began. Its election follows. */
  public record Term(long term) implements Change {}

  /** A member became leader. */
  public record Elected(long term, long leader) implements Change {}

  /** The leader was asked to release. */
  public record Releasing(long term, long leader, Duration timeout, String reason) implements Change {}

  /** The leader stopped leading. */
  public record Vacated(long term, long leader) implements Change {}

  /** A member was chosen as the next leader. */
  public record Promoted(long member, String reason) implements Change {}

  /** The configuration changed. */
  public record Configured(GroupConfig config) implements Change {}

  /** The group was deleted, and the watch ends. */
  public record Deleted() implements Change {}

  /** Whether the watch is up to date. */
  public record Connection(SessionState state) implements Change {}
}
