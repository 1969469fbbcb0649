package dev.coterie;

import java.util.List;

/**
 * An event of {@link DistributedMap#watch}.
 *
 * @param id resumes a watch after this event; empty within a transaction or a snapshot
 */
public record MapEvent<V>(String id, long revision, Change<V> change) {
  /** What has changed. */
  public sealed interface Change<V> {}

  /** A part of the entries, at the start or after events may have been skipped. Clear your copy at the first part. */
  public record Snapshot<V>(List<MapEntry<V>> entries, boolean first, boolean last) implements Change<V> {}

  /** An entry was set. */
  public record Put<V>(MapEntry<V> entry) implements Change<V> {}

  /** An entry was deleted, by a client or by the end of its lifetime. */
  public record Deleted<V>(String key, boolean expired) implements Change<V> {}

  /** The map was dropped, and the watch ends. */
  public record Dropped<V>() implements Change<V> {}

  /** Whether the watch is up to date. */
  public record Connection<V>(SessionState state) implements Change<V> {}
}
