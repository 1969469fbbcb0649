import { context, isSpanContextValid, SpanKind, SpanStatusCode, trace, type TracerProvider } from "@opentelemetry/api";
import type { Tracer } from "./telemetry";

/** Returns the client option `tracer`. Each request inside a span gets a span, and the sidecar continues the trace. */
export function otelTracer(provider: TracerProvider = trace.getTracerProvider()): Tracer {
  const tracer = provider.getTracer("coterie");
  return {
    detach: (work) => context.with(trace.deleteSpan(context.active()), work),
    start(method) {
      const parent = trace.getSpanContext(context.active());
      if (!parent || !isSpanContextValid(parent)) return undefined;

      const span = tracer.startSpan(`coterie.v1.${method}`, { kind: SpanKind.CLIENT });
      const { traceId, spanId, traceFlags } = span.spanContext();
      return {
        traceparent: `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}`,
        end(code) {
          if (code) span.setAttribute("error.type", code).setStatus({ code: SpanStatusCode.ERROR, message: code });
          span.end();
        },
      };
    },
  };
}
