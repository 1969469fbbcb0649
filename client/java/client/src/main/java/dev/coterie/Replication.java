package dev.coterie;

import dev.coterie.internal.Wire;
import java.util.OptionalInt;

/** How a primitive in a primary-backup partition group is replicated. What is not set is the partition group's. */
public final class Replication {
  final Wire.Replication wire;

  Replication(Wire.Replication wire) {
    this.wire = wire;
  }

  /** Returns the replication of the partition group. */
  public static Replication defaults() {
    return new Replication(Wire.Replication.getDefaultInstance());
  }

  /** Returns a copy with so many replicas besides the primary. */
  public Replication withBackups(int backups) {
    Arguments.atLeast("backups", backups, 0);
    return new Replication(wire.toBuilder().setBackups(backups).build());
  }

  /** Returns a copy that acknowledges a write before the backups have it, which only maps may, or after. */
  public Replication withAsynchronous(boolean asynchronous) {
    var mode = asynchronous
        ? Wire.ReplicationMode.REPLICATION_MODE_ASYNCHRONOUS
        : Wire.ReplicationMode.REPLICATION_MODE_SYNCHRONOUS;
    return new Replication(wire.toBuilder().setMode(mode).build());
  }

  /** Returns the number of backups, if it is set. */
  public OptionalInt backups() {
    return wire.hasBackups() ? OptionalInt.of(wire.getBackups()) : OptionalInt.empty();
  }

  /** Returns whether a write is acknowledged before the backups have it. */
  public boolean isAsynchronous() {
    return wire.getMode() == Wire.ReplicationMode.REPLICATION_MODE_ASYNCHRONOUS;
  }
}
