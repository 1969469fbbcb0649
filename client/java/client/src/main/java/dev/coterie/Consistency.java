package dev.coterie;

import dev.coterie.internal.Wire;

/** How fresh a read must be. */
public enum Consistency {
  /** Sees every write that was acknowledged before the read began. */
  LINEARIZABLE(Wire.Consistency.CONSISTENCY_LINEARIZABLE),
  /** The same, as long as the rates of the members' clocks differ by less than a tenth. */
  LEASED(Wire.Consistency.CONSISTENCY_LEASED),
  /** Reads a nearby replica, which may lag. */
  STALE(Wire.Consistency.CONSISTENCY_STALE);

  final Wire.Consistency wire;

  Consistency(Wire.Consistency wire) {
    this.wire = wire;
  }
}
