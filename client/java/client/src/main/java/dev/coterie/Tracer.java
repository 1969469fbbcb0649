package dev.coterie;

import java.util.function.Consumer;

/** Starts the span of each call, so that the sidecar continues the application's trace. */
@FunctionalInterface
public interface Tracer {
  /**
   * Starts a span on the calling thread, or returns null for a call that is not traced.
   *
   * @param method the gRPC method, such as {@code coterie.v1.Maps/Put}
   */
  Span start(String method);

  /**
   * The span of one call with all its attempts.
   *
   * @param traceparent its W3C trace context
   * @param end ends it with the call's error code, which is empty after a success
   */
  record Span(String traceparent, Consumer<String> end) {
    /** Rejects nulls. */
    public Span {
      Arguments.text("traceparent", traceparent);
      Arguments.required("end", end);
    }
  }
}
