//! The OpenTelemetry spans of calls. Without the feature `opentelemetry`, `traces_off.rs` takes this module's place.
//!
//! Only a call inside a span of the application gets a span, so background renewals start no traces.

use coterie_proto::v1;
use opentelemetry::context::FutureExt as _;
use opentelemetry::trace::{SpanKind, Status, TraceContextExt as _, Tracer as _};
use opentelemetry::{Context, KeyValue, global};

mod methods;

/// The span of one call, as the context that holds it. Dropping it ends the span.
pub(crate) struct CallSpan(Option<Context>);

/// Marks a context whose span belongs to the SDK.
struct OwnSpan;

impl CallSpan {
    /// Starts the span of a gRPC call. [`inject`] names it, because only the request knows its method.
    pub(crate) fn around<F: Future>(call: F) -> (Self, impl Future<Output = F::Output>) {
        let span = Self::start("coterie.v1");
        let context = span.0.clone().unwrap_or_default();
        (span, call.with_context(context))
    }

    /// Starts the span of an operation of the shared stream, and adds its context to the operation.
    pub(crate) fn for_operation(operation: &mut v1::Operation) -> Self {
        let span = Self::start(methods::method(operation));
        operation.traceparent = span.0.as_ref().map(traceparent).unwrap_or_default();
        span
    }

    /// Ends the span. It records only an error's code, because the message may quote a key.
    pub(crate) fn finish(self, error_code: Option<&str>) {
        let Some(span) = self.0.as_ref().map(Context::span) else { return };
        if let Some(code) = error_code {
            span.set_attribute(KeyValue::new("error.type", code.to_owned()));
            span.set_status(Status::error(code.to_owned()));
        }
        span.end();
    }

    fn start(name: &'static str) -> Self {
        let parent = Context::current();
        Self(parent.span().span_context().is_valid().then(|| {
            let tracer = global::tracer("coterie");
            let span = tracer.span_builder(name).with_kind(SpanKind::Client).start_with_context(&tracer, &parent);
            parent.with_span(span).with_value(OwnSpan)
        }))
    }
}

/// Adds the context of the surrounding [`CallSpan`] to a request, and names the span after the request's method.
pub(crate) fn inject(request: &mut tonic::Request<()>) {
    let context = Context::current();
    if context.get::<OwnSpan>().is_none() {
        return;
    }
    if let Some(method) = request.extensions().get::<tonic::GrpcMethod<'static>>() {
        context.span().update_name(format!("{}/{}", method.service(), method.method()));
    }
    request.metadata_mut().insert("traceparent", traceparent(&context).parse().expect("hex digits are ASCII"));
}

/// Keeps a future in the caller's trace when it moves to another task.
pub(crate) fn in_current_trace<F: Future>(future: F) -> impl Future<Output = F::Output> {
    future.with_current_context()
}

/// The sidecar reads W3C Trace Context, whichever propagator the application has chosen.
fn traceparent(context: &Context) -> String {
    let span = context.span();
    let span = span.span_context();
    format!("00-{}-{}-{:02x}", span.trace_id(), span.span_id(), span.trace_flags())
}
