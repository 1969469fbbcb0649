/** Receives what the SDK cannot report to a caller, such as a handler's error. `console`, pino and NestJS' logger fit. */
export interface Logger {
  warn(message: string): void;
}

/** Quotes a name or other text, so that it adds no field and no line to the log. */
export function quoted(text: string): string {
  return JSON.stringify(text);
}

/** Records the requests of a client. `@coterie/client/otel` has one for OpenTelemetry. */
export interface Tracer {
  /** Starts the span of a request to `Service/Method`, if the caller is inside a trace. */
  start(method: string): RequestSpan | undefined;
  /** Runs background work outside the caller's trace, which its requests would extend without end. */
  detach<T>(work: () => T): T;
}

export interface RequestSpan {
  /** The span's context, as in W3C Trace Context. */
  readonly traceparent: string;
  /** Ends the span. It gets only the code of an error, because the message may quote a key. */
  end(errorCode?: string): void;
}
