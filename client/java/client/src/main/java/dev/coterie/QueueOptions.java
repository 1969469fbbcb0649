package dev.coterie;

import dev.coterie.internal.Wire;

/** The settings that {@link TaskQueue#configure} changes. They are immutable. */
public final class QueueOptions {
  final Wire.ConfigureQueueRequest wire;

  private QueueOptions(Wire.ConfigureQueueRequest.Builder wire) {
    this.wire = wire.build();
  }

  /** Returns options that change nothing. */
  public static QueueOptions defaults() {
    return new QueueOptions(Wire.ConfigureQueueRequest.newBuilder());
  }

  /** Sets whether a sequence waits at its dead letter, until that is redriven in its place or purged. */
  public QueueOptions withHaltOnDeadLetter(boolean halts) {
    return new QueueOptions(wire.toBuilder().setHaltOnDeadLetter(halts));
  }
}
