package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Instant;
import java.util.Optional;

/**
 * The counts of a queue.
 *
 * @param oldest when the oldest waiting task was submitted
 * @param blocked how many tasks wait for an earlier one of their sequence; they are not ready
 */
public record QueueInfo(String name, String group, String partitionGroup, long ready, long delayed, long held,
    long dead, long consumers, Optional<Instant> oldest, long blocked) {

  static QueueInfo of(Wire.Queue queue) {
    return new QueueInfo(queue.getName(), queue.getGroup(), queue.getPartitionGroup(), queue.getReady(),
        queue.getDelayed(), queue.getHeld(), queue.getDead(), queue.getConsumers(), Values.time(queue.getOldestMs()),
        queue.getBlocked());
  }
}
