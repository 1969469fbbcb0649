package dev.coterie.spring;

import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.core.type.AnnotatedTypeMetadata;

/**
 * What the starter sets up. {@link CoterieProperties} is a public record, which cannot gain components.
 *
 * @param enabled Whether the application gets a client. Without one, it never leads.
 * @param json What converts the values of handles that name classes: the SDK, or the application's Jackson mapper.
 */
@ConfigurationProperties("coterie")
record StarterProperties(@DefaultValue("true") boolean enabled, @DefaultValue("built-in") Json json) {
  enum Json { BUILT_IN, JACKSON }

  /** Spring's own condition compares text, so {@code on} or a misspelt value would turn the starter off. */
  static final class IsEnabled implements Condition {
    @Override
    public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
      return Binder.get(context.getEnvironment()).bindOrCreate("coterie", StarterProperties.class).enabled();
    }
  }
}
