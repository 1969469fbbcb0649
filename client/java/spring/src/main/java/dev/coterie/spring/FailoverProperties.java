package dev.coterie.spring;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;

/**
 * When a leader that cannot work is replaced. {@link CoterieProperties.Leader} is a public record, which cannot gain
 * components without breaking its users.
 *
 * @param confirmTimeout How long the leader may be frozen. The default, 0, is the session timeout.
 * @param maxFailures After how many failures in a row of a scheduled method the leader steps down. With 0 it stays.
 */
@ConfigurationProperties("coterie.leader")
record FailoverProperties(
    @DefaultValue("0s") @DurationUnit(ChronoUnit.SECONDS) Duration confirmTimeout,
    @DefaultValue("3") int maxFailures) {

  FailoverProperties {
    boolean isInRange = confirmTimeout.toSeconds() >= 1 && confirmTimeout.compareTo(Duration.ofHours(1)) <= 0;
    if (!isInRange && !confirmTimeout.isZero()) {
      throw new IllegalArgumentException("coterie.leader.confirm-timeout: is " + confirmTimeout + "; choose 1s to 1h");
    }
    if (maxFailures < 0) {
      throw new IllegalArgumentException("coterie.leader.max-failures: is " + maxFailures + "; choose 0 or more");
    }
  }
}
