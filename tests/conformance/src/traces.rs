//! An OTLP receiver on loopback, and a cluster that exports to it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use coterie_cli::local::{LocalCluster, PARTITION_GROUP, Plan};
use coterie_core::config::builder::Group;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status};

/// The primary-backup partition group of [`prepare_forwarding_cluster`].
pub const MEMORY_GROUP: &str = "memory";

/// Prepares four members that export to `endpoint`. The first has no replica, so it forwards every request.
///
/// # Panics
/// If the files cannot be written.
pub fn prepare_forwarding_cluster(endpoint: &str) -> LocalCluster {
    let plan = Plan::new(4).configure(|_, builder| {
        let hosts = ["member-2", "member-3", "member-4"];
        builder
            .management_group(Group::raft(hosts))
            .partition_group(PARTITION_GROUP, Group::raft(hosts).partitions(1))
            .partition_group(MEMORY_GROUP, Group::primary_backup().members(hosts).partitions(1))
            .default_partition_group(PARTITION_GROUP)
    });
    let mut cluster = LocalCluster::prepare(&plan).unwrap_or_else(|error| panic!("prepare a cluster: {error}"));
    cluster.set_variable("COTERIE_TRACES_ENDPOINT", endpoint);
    cluster
}

/// Receives spans until it is dropped.
pub struct Collector {
    /// Its URL.
    pub endpoint: String,
    service: Service,
    _server: AbortOnDropHandle<Result<(), tonic::transport::Error>>,
}

/// What a collector has received, and how it responds.
#[derive(Debug, Default)]
pub struct CollectorState {
    /// Each span, after the `service.instance.id` of its process.
    pub spans: Vec<(String, Span)>,
    /// While this is set, exports are rejected and counted.
    pub rejections: Option<usize>,
}

#[derive(Clone, Default)]
struct Service(Arc<Mutex<CollectorState>>);

impl Collector {
    /// Listens on a free port, with TLS if there is an identity. Must be called within a Tokio runtime.
    ///
    /// # Panics
    /// If it cannot listen.
    pub fn start(identity: Option<Identity>) -> Self {
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).expect("listen on loopback");
        let (scheme, mut server) = match identity.map(|identity| ServerTlsConfig::new().identity(identity)) {
            Some(tls) => ("https", Server::builder().tls_config(tls).expect("a valid identity")),
            None => ("http", Server::builder()),
        };
        let (endpoint, service) = (format!("{scheme}://{}", incoming.local_addr().expect("bound")), Service::default());
        let serving = server.add_service(TraceServiceServer::new(service.clone())).serve_with_incoming(incoming);
        Self { endpoint, service, _server: AbortOnDropHandle::new(tokio::spawn(serving)) }
    }

    /// Locks the state.
    pub fn state(&self) -> MutexGuard<'_, CollectorState> {
        self.service.0.lock().expect("no panic while the lock is held")
    }

    /// Returns for each span the path to it from its oldest known ancestor, such as `7 > put_entry > forward`. An
    /// ancestor that was not received appears as its span ID in hex, and an error as `name (code)`.
    pub fn chains(&self) -> BTreeSet<String> {
        let state = self.state();
        state.spans.iter().map(|(_, span)| state.chain(span)).collect()
    }

    /// Waits for a span with this one of [`Collector::chains`]. Returns its process and the span.
    pub async fn expect(&self, chain: &str) -> (String, Span) {
        let find = || {
            let state = self.state();
            state.spans.iter().find(|(_, span)| state.chain(span) == chain).cloned()
        };
        let what = format!("the collector has `{chain}`");
        crate::eventually(&what, || async { find().ok_or_else(|| format!("{:#?}", self.chains())) }).await
    }
}

impl CollectorState {
    fn chain(&self, span: &Span) -> String {
        let error = span.status.as_ref().filter(|status| status.code() == StatusCode::Error);
        let own = error.map_or_else(|| span.name.clone(), |error| format!("{} ({})", span.name, error.message));
        let Some(parent_id) = span.parent_span_id.first_chunk::<8>() else { return own };
        match self.spans.iter().find(|(_, other)| other.trace_id == span.trace_id && other.span_id == parent_id) {
            Some((_, parent)) => format!("{} > {own}", self.chain(parent)),
            None => format!("{:x} > {own}", u64::from_be_bytes(*parent_id)),
        }
    }
}

/// Returns an attribute as text, which is empty if there is none.
pub fn attribute(attributes: &[KeyValue], key: &str) -> String {
    match attributes.iter().find(|it| it.key == key).and_then(|it| it.value.clone()?.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        _ => String::new(),
    }
}

#[tonic::async_trait]
impl TraceService for Service {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut state = self.0.lock().expect("no panic while the lock is held");
        if let Some(rejections) = &mut state.rejections {
            *rejections += 1;
            return Err(Status::unavailable("out of order"));
        }
        for resource in request.into_inner().resource_spans {
            let process = attribute(&resource.resource.unwrap_or_default().attributes, "service.instance.id");
            let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
            state.spans.extend(spans.map(|span| (process.clone(), span)));
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}
