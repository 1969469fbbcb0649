//! Exports finished spans to a collector, by OTLP over gRPC. No other module uses the OpenTelemetry crates.
//!
//! One export is in flight at a time. The spans of a failed one are dropped.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::config::{Collector, Config};
use coterie_env::Env;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status, span, status};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Uri};

use crate::base::deadline::Deadline;
use crate::base::limits;
use crate::base::shutdown::Shutdown;
use crate::base::traces::{BatchAttributes, Recorder, SpanKind, SpanRecord, Tracer};
use crate::transport::{external, tls};

const SERVICE_NAME: &str = "coterie-sidecar";

struct Exporter {
    env: Env,
    collector: Collector,
    cluster: String,
    member: String,
    /// Present while the last export has succeeded.
    channel: Option<Channel>,
    /// The spans that were lost since the last warning, and the earliest time of the next.
    dropped: usize,
    next_warning: Deadline,
}

/// Starts to export the spans of `tracer`, if traces are on.
pub(crate) fn start(env: &Env, config: &Config, tracer: &Tracer, shutdown: &Shutdown) {
    let (Some(collector), Some(recorder)) = (&config.collector, tracer.recorder()) else { return };
    tracing::info!(endpoint = %collector.endpoint, "exporting traces");
    let exporter = Exporter {
        env: env.clone(),
        collector: collector.clone(),
        cluster: config.cluster.clone(),
        member: config.local.name.to_string(),
        channel: None,
        dropped: 0,
        next_warning: Deadline::after_ms(env, 0),
    };
    let task = exporter.run(Arc::clone(recorder), shutdown.stopping.clone());
    env.spawn.spawn("traces", Box::pin(shutdown.open.track_future(task)));
}

impl Exporter {
    async fn run(mut self, recorder: Arc<Recorder>, stopping: CancellationToken) {
        let mut flush_ended = std::pin::pin!(async {
            stopping.cancelled().await;
            sleep(Duration::from_millis(limits::SPAN_FLUSH_MS_MAX)).await;
        });
        loop {
            let (spans, overflow) = recorder.take_finished(limits::SPAN_EXPORT_MAX);
            let (count, is_healthy) = (spans.len(), self.channel.is_some());
            if count == 0 {
                tokio::select! {
                    biased;
                    () = recorder.finished.notified() => continue,
                    () = stopping.cancelled() => return,
                }
            }
            let exported = tokio::select! {
                biased;
                // A stopping process waits only for a collector that is known to work.
                () = stopping.cancelled(), if !is_healthy => return,
                () = &mut flush_ended => return,
                exported = self.export(spans) => exported,
                () = sleep(Duration::from_millis(limits::SPAN_EXPORT_MS_MAX)) => Err("no response".to_owned()),
            };
            match &exported {
                Err(error) => self.count_dropped(count + overflow, error),
                Ok(()) if overflow > 0 => self.count_dropped(overflow, "the queue is full; sample fewer traces"),
                Ok(()) => {}
            }
            let pause_ms = match exported {
                Err(_) => limits::SPAN_BACKOFF_MS,
                Ok(()) if count < limits::SPAN_EXPORT_MAX => limits::SPAN_EXPORT_INTERVAL_MS,
                Ok(()) => continue,
            };
            stopping.run_until_cancelled(sleep(Duration::from_millis(pause_ms))).await;
        }
    }

    async fn export(&mut self, spans: Vec<SpanRecord>) -> Result<(), String> {
        let channel = match self.channel.take() {
            Some(channel) => channel,
            None => self.connect().await?,
        };
        let response = TraceServiceClient::new(channel.clone()).export(self.request(spans)).await;
        if let Some(partial) = response.map_err(|status| external::cause(&status))?.into_inner().partial_success
            && let Ok(rejected @ 1..) = usize::try_from(partial.rejected_spans)
        {
            self.count_dropped(rejected, &partial.error_message);
        }
        self.channel = Some(channel);
        Ok(())
    }

    async fn connect(&self) -> Result<Channel, String> {
        let Collector { endpoint, ca } = &self.collector;
        let roots = endpoint.is_tls.then(|| tls::roots(&self.env.disk.read(ca)?)).transpose();
        let roots = roots.map_err(|error| format!("read {}: {error}", ca.display()))?;
        let origin = Uri::try_from(endpoint.to_string()).map_err(|error| error.to_string())?;
        external::connect(&self.env, &endpoint.address, origin, roots).await
    }

    fn count_dropped(&mut self, count: usize, cause: &str) {
        self.dropped = self.dropped.saturating_add(count);
        if self.next_warning.passed(&self.env) {
            self.next_warning = Deadline::after_ms(&self.env, limits::SPAN_WARNING_INTERVAL_MS);
            let (endpoint, dropped) = (&self.collector.endpoint, std::mem::take(&mut self.dropped));
            tracing::warn!(%endpoint, dropped, cause, "trace export by OTLP/gRPC failed, dropping spans");
        }
    }

    fn request(&self, spans: Vec<SpanRecord>) -> ExportTraceServiceRequest {
        let attributes = vec![
            text("service.name", SERVICE_NAME),
            text("service.version", env!("CARGO_PKG_VERSION")),
            text("service.instance.id", &self.member),
            text("coterie.cluster", &self.cluster),
        ];
        let resource = Some(Resource { attributes, ..Resource::default() });
        let scope = Some(InstrumentationScope { name: SERVICE_NAME.to_owned(), ..InstrumentationScope::default() });
        let scope_spans =
            vec![ScopeSpans { scope, spans: spans.iter().map(to_wire).collect(), schema_url: String::new() }];
        ExportTraceServiceRequest {
            resource_spans: vec![ResourceSpans { resource, scope_spans, schema_url: String::new() }],
        }
    }
}

fn to_wire(record: &SpanRecord) -> Span {
    let mut attributes = Vec::new();
    if let Some(BatchAttributes { partition, size, peer }) = record.batch.as_deref() {
        attributes.push(text("coterie.partition", &partition.to_string()));
        attributes.push(attribute("coterie.batch.size", Value::IntValue(i64::try_from(*size).unwrap_or(i64::MAX))));
        attributes.extend(peer.as_ref().map(|peer| text("coterie.peer", &peer.0)));
    }
    attributes.extend(record.error.map(|code| text("error.type", code)));
    let kind = match record.kind {
        SpanKind::Server => span::SpanKind::Server,
        SpanKind::Client => span::SpanKind::Client,
        SpanKind::Internal => span::SpanKind::Internal,
    };
    Span {
        trace_id: record.context.trace_id.to_vec(),
        span_id: record.context.span_id.get().to_be_bytes().to_vec(),
        parent_span_id: record.parent_id.get().to_be_bytes().to_vec(),
        // W3C's flag `sampled`.
        flags: 1,
        name: record.name.to_owned(),
        kind: kind.into(),
        start_time_unix_nano: record.start_ns,
        end_time_unix_nano: record.end_ns,
        attributes,
        status: record.error.map(|code| Status { code: status::StatusCode::Error.into(), message: code.to_owned() }),
        ..Span::default()
    }
}

fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}
