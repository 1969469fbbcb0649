package dev.coterie.spring;

import java.util.Optional;
import java.util.OptionalLong;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.env.Environment;
import org.springframework.util.function.SingletonSupplier;

/** Provides a client, and an adapter for each library that the application has. Its own beans take precedence. */
@AutoConfiguration
@Import(EnabledConfiguration.class)
public final class CoterieAutoConfiguration {
  /** It exists with {@code coterie.enabled=false} too, or every replica would run the leader's methods. */
  @Bean
  static LeaderOnlyPostProcessor coterieLeaderOnly(ObjectProvider<ReplicaElection> election, Environment environment) {
    // A post-processor is created before the properties' bean.
    var leader = Binder.get(environment).bindOrCreate("coterie.leader", CoterieProperties.Leader.class);
    return new LeaderOnlyPostProcessor(
        SingletonSupplier.of(() -> Optional.ofNullable(election.getIfAvailable())), leader.allScheduled());
  }

  /** It is lazy, so that only an application that uses it joins the election. */
  @Bean
  @Lazy
  @ConditionalOnMissingBean
  LeaderStatus coterieLeaderStatus(Optional<ReplicaElection> election) {
    election.ifPresent(ReplicaElection::require);
    return () -> election.map(ReplicaElection::term).orElse(OptionalLong.empty());
  }
}
