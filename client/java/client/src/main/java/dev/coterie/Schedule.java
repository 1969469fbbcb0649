package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;

/** The due times of {@link TaskProducer#setSchedule}. It is immutable. */
public final class Schedule {
  final Wire.SetScheduleRequest wire;

  /** How many tasks the due times of an outage get together. */
  public enum Missed { ONE, NONE }

  private Schedule(Wire.SetScheduleRequest.Builder wire) {
    this.wire = wire.build();
  }

  /** Is due as in {@code 30 2 * * MON-FRI}, in UTC. With six fields, the first is the second. */
  public static Schedule cron(String expression) {
    return new Schedule(Wire.SetScheduleRequest.newBuilder().setCron(Arguments.text("expression", expression)));
  }

  /** Is due at each multiple of the interval in Unix time. */
  public static Schedule every(Duration interval) {
    long intervalMs = Arguments.positiveMillis("interval", interval);
    return new Schedule(Wire.SetScheduleRequest.newBuilder().setIntervalMs(intervalMs));
  }

  /** Sets the IANA time zone of the cron expression, such as {@code Europe/Berlin}. */
  public Schedule withTimeZone(String timeZone) {
    return new Schedule(wire.toBuilder().setTimeZone(Arguments.text("timeZone", timeZone)));
  }

  /** Sets what follows an outage. The default is one task. */
  public Schedule withMissed(Missed missed) {
    boolean isOne = Arguments.required("missed", missed) == Missed.ONE;
    return new Schedule(wire.toBuilder().setMissed(isOne ? Wire.Missed.MISSED_ONE : Wire.Missed.MISSED_NONE));
  }

  /** Sets whether a due time is skipped while an earlier task of the schedule waits or runs. */
  public Schedule withForbidOverlap(boolean forbids) {
    return new Schedule(wire.toBuilder().setForbidOverlap(forbids));
  }

  /** Sets how late a task may be submitted before the delay counts as an outage, up to an hour. */
  public Schedule withGrace(Duration grace) {
    return new Schedule(wire.toBuilder().setGraceMs(Arguments.positiveMillis("grace", grace)));
  }
}
