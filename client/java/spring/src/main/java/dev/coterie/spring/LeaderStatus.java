package dev.coterie.spring;

import java.util.OptionalLong;

/**
 * Tells whether this replica leads, without a request. A replica that injects it is a candidate. A hand-over does not
 * wait for code that has only asked here, so put the leader's work into a method with {@link LeaderOnly}.
 */
@FunctionalInterface
public interface LeaderStatus {
  /** Returns the term in which this replica leads at this moment, if it does. It is a fencing token. */
  OptionalLong term();

  /** Returns whether this replica leads at this moment. */
  default boolean isLeader() {
    return term().isPresent();
  }
}
