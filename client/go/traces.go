package coterie

import (
	"context"
	"strings"

	"google.golang.org/grpc/metadata"
)

// Tracer starts the span of one request to the sidecar. Package [coterie.dev/client/go/otelcoterie] has one for
// OpenTelemetry.
//
// The method is the gRPC method, such as "coterie.v1.Maps/Put". A Tracer returns the span's W3C traceparent, and a
// function that ends the span with the request's error code, which is empty after a success. It returns "" and nil for
// a request that it does not trace.
type Tracer func(ctx context.Context, method string) (traceparent string, end func(Code))

// SetTracer makes the client trace its later requests. Nil, the default, turns that off.
func (c *Client) SetTracer(tracer Tracer) { c.tracing.Store(&tracer) }

// span is the span of one request. The zero value stands for a request that is not traced.
type span struct {
	traceparent string
	end         func(Code)
}

func (c *Client) startSpan(ctx context.Context, fullMethod string) (s span) {
	if tracer := c.tracing.Load(); tracer != nil && *tracer != nil {
		s.traceparent, s.end = (*tracer)(ctx, strings.TrimPrefix(fullMethod, "/"))
	}
	return s
}

// inject adds the span's context to the outgoing metadata.
func (s span) inject(ctx context.Context) context.Context {
	if s.traceparent == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "traceparent", s.traceparent)
}

// finish ends the span. It passes on only the error's code, because the message may quote a key.
func (s span) finish(err *Error) {
	switch {
	case s.end == nil:
	case err == nil:
		s.end("")
	default:
		s.end(err.Code)
	}
}
