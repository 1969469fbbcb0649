package dev.coterie.spring;

import dev.coterie.Coterie;
import dev.coterie.Tracer;
import java.util.List;
import net.javacrumbs.shedlock.core.LockProvider;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.core.env.Environment;
import org.springframework.integration.leader.Candidate;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.leader.event.DefaultLeaderEventPublisher;
import org.springframework.integration.leader.event.LeaderEventPublisher;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;
import org.springframework.integration.support.locks.LockRegistry;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.util.StringUtils;

/** The client and the beans that use it, which {@code coterie.enabled=false} leaves out. */
@Configuration(proxyBeanMethods = false)
@Conditional(StarterProperties.IsEnabled.class)
@EnableConfigurationProperties({CoterieProperties.class, FailoverProperties.class, StarterProperties.class})
@Import({HealthConfiguration.class, MetricsConfiguration.class})
final class EnabledConfiguration {
  @Bean
  static ClientCloser coterieCloser(ConfigurableListableBeanFactory beans) {
    return new ClientCloser(beans);
  }

  @Bean
  @ConditionalOnMissingBean
  Coterie coterie(CoterieProperties properties, StarterProperties starter, ObjectProvider<Tracer> tracer,
      ObjectProvider<MetricsConfiguration.TracerDecorator> timers, BeanFactory beans) {
    Coterie.Builder builder = Coterie.builder().timeout(properties.timeout());
    tracer.ifAvailable(builder::tracer);
    timers.ifAvailable(decorator -> builder.tracer(decorator.decorate(tracer.getIfAvailable())));
    if (starter.json() == StarterProperties.Json.JACKSON) {
      builder.json(JacksonCodecs.of(beans));
    }

    // Spring also binds COTERIE_ENDPOINT to the property, but the SDK prefers COTERIE_SOCKET to that variable.
    String endpoint = properties.endpoint();
    if (StringUtils.hasText(endpoint) && !endpoint.equals(System.getenv("COTERIE_ENDPOINT"))) {
      builder.endpoint(endpoint);
    }
    if (StringUtils.hasText(properties.token())) {
      builder.token(properties.token());
    }
    return builder.connect();
  }

  @Bean
  ReplicaElection coterieElection(
      Coterie client, CoterieProperties properties, FailoverProperties failover, Environment environment) {
    String group = properties.leader().group();
    String name = StringUtils.hasText(group) ? group : environment.getProperty("spring.application.name", "");
    return new ReplicaElection(client, name.strip(), properties, failover);
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(TransactionAspectSupport.class)
  static class TransactionConfiguration {
    @Bean
    static InterruptRollback coterieInterruptRollback() {
      return new InterruptRollback();
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(LockRegistry.class)
  static class IntegrationConfiguration {
    @Bean
    @ConditionalOnMissingBean(LockRegistry.class)
    CoterieLockRegistry coterieLockRegistry(Coterie client, CoterieProperties properties) {
      return new CoterieLockRegistry(client, properties.lockPrefix().strip());
    }

    @Bean
    @ConditionalOnMissingBean(LockRegistryLeaderInitiator.class)
    SmartInitializingSingleton coterieLeaderEvents(ReplicaElection election, CoterieProperties properties,
        ObjectProvider<Candidate> candidates, ObjectProvider<LeaderEventPublisher> publishers,
        ApplicationEventPublisher context, Environment environment) {
      return () -> {
        if (!properties.leader().events()) {
          return;
        }
        List<Candidate> declared = candidates.orderedStream().toList();
        boolean isRequested = !declared.isEmpty() || environment.containsProperty("coterie.leader.events");
        if (!isRequested && !election.hasName()) { // The application may use Spring Integration only for its locks.
          LogFactory.getLog(EnabledConfiguration.class).warn(
              "leader events are off, because the election has no name; set spring.application.name to get them");
          return;
        }

        List<Candidate> fallback = List.of(new DefaultCandidate(null, properties.leader().role().strip()));
        LeaderEventPublisher publisher = publishers.getIfAvailable(() -> new DefaultLeaderEventPublisher(context));

        for (Candidate candidate : declared.isEmpty() ? fallback : declared) {
          election.inEachTerm(term -> new CandidateContext(candidate, publisher, term, election.failures).lead());
        }
      };
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(LockProvider.class)
  static class ShedLockConfiguration {
    @Bean
    @ConditionalOnMissingBean(LockProvider.class)
    CoterieLockProvider coterieLockProvider(Coterie client, CoterieProperties properties) {
      return new CoterieLockProvider(client, properties.lockPrefix().strip());
    }
  }
}
