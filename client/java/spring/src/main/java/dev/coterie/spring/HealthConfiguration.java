package dev.coterie.spring;

import dev.coterie.Coterie;
import dev.coterie.SidecarStatus;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletionException;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.autoconfigure.contributor.ConditionalOnEnabledHealthIndicator;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/**
 * The health indicator, whose interface has another package in each generation of Spring Boot. It joins no probe's
 * group: restarting the application mends no outage of Coterie.
 */
@Configuration(proxyBeanMethods = false)
final class HealthConfiguration {
  private record Report(String status, Map<String, Object> details) {}

  private static Report check(Coterie client, ReplicaElection election) {
    try {
      SidecarStatus sidecar = client.status().join();
      Map<String, Object> details = new TreeMap<>(Map.of("cluster", sidecar.cluster(), "sidecar", sidecar.member(),
          "state", sidecar.state(), "reason", sidecar.reason(), "quorum", sidecar.hasQuorum(),
          "failing", election.failures.failing()));
      // A suspension is only a detail: a probe must not restart a replica during a slow hand-over.
      election.suspension().ifPresent(reason -> details.put("suspension", reason));

      // A draining sidecar serves locks and maps until the application has exited.
      boolean serves = List.of("running", "draining").contains(sidecar.state()) && sidecar.hasQuorum();
      return new Report(serves ? "UP" : "DOWN", details);
    } catch (CompletionException failed) {
      return new Report("DOWN", Map.of("error", failed.getCause().toString()));
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(org.springframework.boot.actuate.health.HealthIndicator.class)
  @org.springframework.boot.actuate.autoconfigure.health.ConditionalOnEnabledHealthIndicator("coterie")
  static class Boot3 {
    @Bean
    @ConditionalOnMissingBean(name = "coterieHealthIndicator")
    org.springframework.boot.actuate.health.HealthIndicator coterieHealthIndicator(
        Coterie client, ReplicaElection election) {
      return () -> {
        Report report = check(client, election);
        return org.springframework.boot.actuate.health.Health.status(report.status())
            .withDetails(report.details()).build();
      };
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(HealthIndicator.class)
  @ConditionalOnEnabledHealthIndicator("coterie")
  static class Boot4 {
    @Bean
    @ConditionalOnMissingBean(name = "coterieHealthIndicator")
    HealthIndicator coterieHealthIndicator(Coterie client, ReplicaElection election) {
      return () -> {
        Report report = check(client, election);
        return Health.status(report.status()).withDetails(report.details()).build();
      };
    }
  }
}
