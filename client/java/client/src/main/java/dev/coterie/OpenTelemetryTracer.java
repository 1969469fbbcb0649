package dev.coterie;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;

/** Records each call that is made within a span as its child. Only this class needs {@code opentelemetry-api}. */
public final class OpenTelemetryTracer implements Tracer {
  private final io.opentelemetry.api.trace.Tracer spans;

  /** Creates a tracer for {@link Coterie.Builder#tracer}. */
  public OpenTelemetryTracer(OpenTelemetry openTelemetry) {
    spans = Arguments.required("openTelemetry", openTelemetry).getTracer("coterie");
  }

  @Override
  public Span start(String method) {
    if (!io.opentelemetry.api.trace.Span.current().getSpanContext().isValid()) {
      return null;
    }

    var span = spans.spanBuilder(method).setSpanKind(SpanKind.CLIENT).startSpan();
    SpanContext own = span.getSpanContext();
    return new Span(String.join("-", "00", own.getTraceId(), own.getSpanId(), own.getTraceFlags().asHex()), code -> {
      if (!code.isEmpty()) {
        span.setAttribute("error.type", code).setStatus(StatusCode.ERROR, code);
      }
      span.end();
    });
  }
}
