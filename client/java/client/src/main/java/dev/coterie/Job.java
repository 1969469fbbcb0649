package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Instant;
import java.util.Optional;

/** One attempt of a task, as a worker's handler sees it. */
public sealed class Job<T> permits Task {
  private final Topic<T, ?> queue;
  private final Wire.Task wire;
  private volatile T value;

  Job(Topic<T, ?> queue, Wire.Task wire) {
    this.queue = queue;
    this.wire = wire;
  }

  /** Returns the task's ID within its queue. */
  public final long id() {
    return wire.getTask();
  }

  /** Returns the payload, which the first call decodes. */
  public final T value() {
    if (value == null) {
      value = Values.decode("value", queue.values(), wire.getValue());
    }
    return value;
  }

  /** Returns the number of this delivery. It is a fencing token and may jump, so count with {@link #attemptsUsed}. */
  public final long attempt() {
    return Integer.toUnsignedLong(wire.getAttempt());
  }

  /** Returns how many attempts are used, including this one. */
  public final int attemptsUsed() {
    return wire.getAttemptsUsed();
  }

  /** Returns how many attempts are allowed. */
  public final int maxAttempts() {
    return wire.getMaxAttempts();
  }

  /** Returns the name of the schedule that submitted the task. */
  public final Optional<String> schedule() {
    return Values.name(wire.getSchedule());
  }

  /** Returns the due time for which a schedule submitted the task. */
  public final Optional<Instant> due() {
    return Values.time(wire.getDueMs());
  }

  /** Returns the name of the task's sequence. */
  public final Optional<String> sequence() {
    return Values.name(wire.getSequence());
  }

  /** Returns a fencing token that rises with every delivery in the task's sequence, or 0 if it has none. */
  public final long sequenceToken() {
    return wire.getSequenceToken();
  }

  /** Returns this attempt's fence for {@link DistributedMap#fenced}. In a sequence, it also excludes earlier tasks. */
  public final Fence fence() {
    if (sequence().isPresent()) {
      return new Fence(queue.group().fence(sequenceToken()).setQueue(queue.name()).setSequence(wire.getSequence()));
    }
    return new Fence(queue.group().fence(attempt()).setTask(id()));
  }
}
