// Package otelcoterie records the requests of a Coterie client as OpenTelemetry spans:
//
//	client.SetTracer(otelcoterie.Tracer(otel.GetTracerProvider()))
//
// A program that does not import this package links no OpenTelemetry code.
package otelcoterie

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	coterie "coterie.dev/client/go"
)

// Tracer returns a tracer for [coterie.Client.SetTracer]. Only a request whose context has a span gets one, so
// background renewals start no traces.
func Tracer(provider trace.TracerProvider) coterie.Tracer {
	tracer := provider.Tracer("coterie")
	return func(ctx context.Context, method string) (string, func(coterie.Code)) {
		if !trace.SpanContextFromContext(ctx).IsValid() {
			return "", nil
		}
		_, span := tracer.Start(ctx, method, trace.WithSpanKind(trace.SpanKindClient))
		own := span.SpanContext()
		return fmt.Sprintf("00-%s-%s-%s", own.TraceID(), own.SpanID(), own.TraceFlags()), func(code coterie.Code) {
			if code != "" {
				span.SetAttributes(attribute.String("error.type", string(code)))
				span.SetStatus(codes.Error, string(code))
			}
			span.End()
		}
	}
}
