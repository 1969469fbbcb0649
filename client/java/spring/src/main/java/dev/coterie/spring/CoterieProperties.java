package dev.coterie.spring;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;

/**
 * The settings under {@code coterie}.
 *
 * @param endpoint The sidecar's address, http://host:port or unix:/path. The default is this pod's sidecar.
 * @param token The API token, if the sidecar requires one.
 * @param timeout The limit of each call that is no wait.
 * @param lockPrefix The text before each key of the LockRegistry and each lock name of ShedLock.
 * @param leader The election among the application's replicas.
 */
@ConfigurationProperties("coterie")
public record CoterieProperties(
    String endpoint,
    String token,
    @DefaultValue("5s") @DurationUnit(ChronoUnit.SECONDS) Duration timeout,
    @DefaultValue("") String lockPrefix,
    @DefaultValue Leader leader) {

  /** Hides the token. */
  @Override
  public String toString() {
    return "CoterieProperties[endpoint=%s, token=%s, timeout=%s, lockPrefix=%s, leader=%s]"
        .formatted(endpoint, token == null ? null : "******", timeout, lockPrefix, leader);
  }

  /**
   * The settings under {@code coterie.leader}.
   *
   * @param group The group whose members elect a leader. The default is spring.application.name.
   * @param allScheduled Whether every scheduled method runs only on the leader.
   * @param releaseTimeout How long the successor waits for the methods of a leader that was asked to stop.
   * @param events Whether Spring Integration's candidates and listeners are told of the election.
   * @param role The role in those events, unless the application has Candidate beans.
   */
  public record Leader(
      String group,
      @DefaultValue("false") boolean allScheduled,
      @DefaultValue("20s") @DurationUnit(ChronoUnit.SECONDS) Duration releaseTimeout,
      @DefaultValue("true") boolean events,
      @DefaultValue("leader") String role) {

    /** Rejects a release timeout that the sidecar would reject only at an election. */
    public Leader {
      if (releaseTimeout.isNegative() || releaseTimeout.compareTo(Duration.ofHours(1)) > 0) {
        throw new IllegalArgumentException("coterie.leader.release-timeout: is " + releaseTimeout + "; choose 0 to 1h");
      }
    }
  }
}
