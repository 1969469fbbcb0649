package dev.coterie;

import dev.coterie.internal.Wire;
import java.time.Duration;

/**
 * The replicated configuration of a group.
 *
 * @param releaseTimeout how long a leader may take to stop when it is asked to
 */
public record GroupConfig(Duration releaseTimeout, int maxMembers) {
  /** Rejects negative values. */
  public GroupConfig {
    Arguments.millis("releaseTimeout", releaseTimeout);
    Arguments.atLeast("maxMembers", maxMembers, 0);
  }

  /** Returns a release timeout of 5 s, and at most 10,000 members. */
  public static GroupConfig defaults() {
    return new GroupConfig(Duration.ofSeconds(5), 10_000);
  }

  /** Returns a copy with this release timeout. */
  public GroupConfig withReleaseTimeout(Duration timeout) {
    return new GroupConfig(timeout, maxMembers);
  }

  /** Returns a copy with this limit. */
  public GroupConfig withMaxMembers(int members) {
    return new GroupConfig(releaseTimeout, members);
  }

  static GroupConfig of(Wire.GroupConfig config) {
    return new GroupConfig(Duration.ofMillis(config.getReleaseTimeoutMs()), config.getMaxMembers());
  }

  Wire.GroupConfig.Builder wire() {
    return Wire.GroupConfig.newBuilder().setReleaseTimeoutMs(releaseTimeout.toMillis()).setMaxMembers(maxMembers);
  }
}
