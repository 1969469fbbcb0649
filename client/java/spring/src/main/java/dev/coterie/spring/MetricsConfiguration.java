package dev.coterie.spring;

import dev.coterie.Tracer;
import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.Tags;
import io.micrometer.core.instrument.binder.MeterBinder;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;

/** Micrometer's meters. Reading one sends no request, and no tag holds a key or a lock's name, which have no bound. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(MeterBinder.class)
final class MetricsConfiguration {
  /** Lets the client's bean ask for the timers in an application without Micrometer. */
  interface TracerDecorator {
    /** The tracer is null if the application has none. */
    Tracer decorate(Tracer tracer);
  }

  @Bean
  CallTimers coterieCallTimers() {
    return new CallTimers();
  }

  @Bean
  MeterBinder coterieLeaderMeters(ReplicaElection election) {
    Tags group = Tags.of("group", election.groupName);
    return registry -> {
      Gauge.builder("coterie.leader.active", () -> election.term().isPresent() ? 1 : 0)
          .description("Whether this replica leads").tags(group).register(registry);
      FunctionCounter.builder("coterie.leader.terms", election.termsBegun, Number::doubleValue)
          .description("The terms in which this replica has led").tags(group).register(registry);
      Gauge.builder("coterie.leader.suspended", () -> election.suspension().isPresent() ? 1 : 0)
          .description("Whether this replica is suspended from the election").tags(group).register(registry);
      Gauge.builder("coterie.leader.failing", () -> election.failures.failing().size())
          .description("The leader's methods and listeners that keep failing").tags(group).register(registry);
    };
  }

  /** The client does not depend on the registry, because the registry's other binders may depend on the client. */
  static final class CallTimers implements MeterBinder, TracerDecorator {
    private static final Tracer.Span UNTRACED = new Tracer.Span("", code -> {});

    private final Set<MeterRegistry> registries = new CopyOnWriteArraySet<>();

    @Override
    public void bindTo(MeterRegistry registry) {
      registries.add(registry);
    }

    @Override
    public Tracer decorate(Tracer tracer) {
      return method -> {
        Tracer.Span span = tracer == null ? null : tracer.start(method);
        return timed(method, span == null ? UNTRACED : span);
      };
    }

    private Tracer.Span timed(String method, Tracer.Span span) {
      long startNanos = System.nanoTime();
      return new Tracer.Span(span.traceparent(), code -> {
        Duration took = Duration.ofNanos(System.nanoTime() - startNanos);
        Tags tags = Tags.of("method", method, "code", code.isEmpty() ? "ok" : code);
        registries.forEach(registry -> registry.timer("coterie.client.calls", tags).record(took));
        span.end().accept(code);
      });
    }
  }
}
