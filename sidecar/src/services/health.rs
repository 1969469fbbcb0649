//! The health port, 7302: `/startupz`, `/livez`, `/readyz`, `/metrics` and `/metrics/quotas`.
//!
//! Started: the application API answers and the configuration is valid. Live: the event loop and the log's writer make
//! progress. Ready: the replicas have caught up once, and the sidecar is not stopping. No probe depends on a quorum or
//! on leadership.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use coterie_core::timeline::Timeline;
use coterie_env::Listener;
use coterie_sidecar_backend::node::BackendNode;

use crate::applications::presence::Presences;
use crate::applications::sessions::Sessions;
use crate::base::descriptors::Callers;
use crate::base::shutdown::Shutdown;
use crate::services::api::counters::RequestCounters;
use crate::services::api::gate::Gate;
use crate::services::api::serve::tcp;

mod access;
mod catalog;
mod led_partitions;
mod metrics;
mod quota_cache;

pub(crate) use access::MetricsAccess;
use led_partitions::LedPartitions;
use quota_cache::QuotaCache;

/// The media type of the Prometheus text format.
const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Serves the health port until the process stops. Call it after the application API has started, because `/startupz`
/// always succeeds.
pub(crate) fn serve(sources: Sources, listeners: Vec<Box<dyn Listener>>, shutdown: &Shutdown) {
    let env = sources.node.sidecar().env.clone();
    tcp(&env, listeners, Callers::Probes, &Gate::open(routes(sources)), shutdown);
}

/// What the probes and the metrics read.
#[derive(Clone)]
pub(crate) struct Sources {
    pub(crate) node: BackendNode,
    pub(crate) sessions: Sessions,
    pub(crate) presences: Presences,
    pub(crate) counters: RequestCounters,
    pub(crate) access: MetricsAccess,
}

fn routes(sources: Sources) -> Router {
    Router::new()
        .route("/startupz", get(|| async { answer(Ok(())) }))
        .route("/livez", get(|State(sources): State<Sources>| async move { answer(sources.node.live()) }))
        .route("/readyz", get(|State(sources): State<Sources>| async move { answer(sources.node.ready()) }))
        .route("/metrics", get(scrape))
        .route("/metrics/quotas", get(scrape_quotas).with_state((sources.clone(), QuotaCache::default())))
        .with_state(sources)
}

fn answer(result: Result<(), String>) -> Response {
    match result {
        Ok(()) => (StatusCode::OK, "ok\n").into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

async fn scrape(State(sources): State<Sources>, request: Request) -> Response {
    let node = &sources.node;
    let (sidecar, host, network) = (node.sidecar(), node.host(), node.network());
    if sidecar.is_client() {
        host.capacity.refresh(&sidecar.env);
    }

    let status = node.status_collector().without_members();
    let unreachable_members = node.status_collector().unreachable_hosts(&status.partition_groups).len();
    let view = node.router().cluster_view().view().ok();
    let scrape = metrics::Scrape {
        withholds_names: sources.access.withholds_names(&sources.node, &request),
        status: &status,
        machine_version: view.as_ref().map(|view| view.machine_version),
        timeline: view.map(|view| Timeline::of(view.revision).0),
        supported_machine_version: sidecar.versions.machine,
        led: LedPartitions::collect(&host.partitions, sidecar.name()),
        requests: &sources.counters,
        latencies: &sidecar.env.latencies,
        causes: &sidecar.env.causes,
        unreachable_members,
        relayed_peers: network.peers.relayed().len(),
        round_trips: if sidecar.is_client() { Default::default() } else { network.peer_monitor.round_trips() },
        sessions: sources.sessions.count(),
        memberships: sources.presences.counts(),
        shards: sources.presences.shard_counts(),
        certificate_expires_s: sidecar.certificate_expires_s().or_else(|| node.tls()?.current().expires_s),
        memory: host.capacity.memory(),
        volume: host.capacity.volume(),
    };
    ([(header::CONTENT_TYPE, METRICS_TYPE)], metrics::render(&scrape)).into_response()
}

/// Asks the leaders for the quotas that this sidecar may read. It has its own path, so that `/metrics` waits for no peer,
/// and a scrape of all sidecars has one series for each quota.
async fn scrape_quotas(State((sources, cache)): State<(Sources, QuotaCache)>, request: Request) -> Response {
    if sources.access.withholds_names(&sources.node, &request) {
        let message = "a member shows quotas only with its metrics token: send it as a bearer token, or as `?token=`\n";
        return (StatusCode::FORBIDDEN, message).into_response();
    }
    let quotas = cache.get(sources.node.status_collector().collect_quotas()).await;
    ([(header::CONTENT_TYPE, METRICS_TYPE)], metrics::render_quotas(&quotas)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_makes_the_answer_503() {
        assert_eq!(answer(Ok(())).status(), StatusCode::OK);
        assert_eq!(answer(Err("catching up".to_owned())).status(), StatusCode::SERVICE_UNAVAILABLE);
    }
}
