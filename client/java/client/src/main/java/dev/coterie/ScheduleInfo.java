package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;

/** A schedule of a queue. What it does not have is empty or zero. */
public record ScheduleInfo(String name, String cron, String timeZone, Duration interval, Schedule.Missed missed,
    Duration grace, byte[] value, int maxAttempts, int priority, Duration retention, Duration hold, Instant nextDue,
    Optional<Instant> lastDue, long lastTask) {

  static ScheduleInfo of(Wire.Schedule wire) {
    var missed = wire.getMissed() == Wire.Missed.MISSED_NONE ? Schedule.Missed.NONE : Schedule.Missed.ONE;
    return new ScheduleInfo(wire.getName(), wire.getCron(), wire.getTimeZone(), Duration.ofMillis(wire.getIntervalMs()),
        missed, Duration.ofMillis(wire.getGraceMs()), wire.getValue().toByteArray(), wire.getMaxAttempts(),
        wire.getPriority(), Duration.ofMillis(wire.getRetentionMs()), Duration.ofMillis(wire.getHoldMs()),
        Instant.ofEpochMilli(wire.getNextDueMs()), Values.time(wire.getLastDueMs()), wire.getLastTask());
  }
}
