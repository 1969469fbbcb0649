//! `/livez`, `/readyz` and `/metrics` on one port.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;
use tokio::net::TcpListener;

use crate::metrics::Metrics;

/// Whether this replica is ready: it has listed the Clusters, or is on standby.
#[derive(Clone, Debug, Default)]
pub(crate) struct Readiness(Arc<AtomicBool>);

impl Readiness {
    /// Marks the replica ready.
    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Serves until the process exits.
pub(crate) async fn serve(address: SocketAddr, readiness: Readiness, metrics: Metrics) -> std::io::Result<()> {
    let ready = move || async move {
        if readiness.0.load(Ordering::Acquire) {
            (StatusCode::OK, "ready")
        } else {
            (StatusCode::SERVICE_UNAVAILABLE, "the controllers have not read the custom resources yet")
        }
    };
    let scrape = move || async move { ([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], metrics.render()) };
    let router = Router::new()
        .route("/livez", get(|| async { "live" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(scrape));
    axum::serve(listen(address).await?, router).await
}

/// Binds a listener. `[::]` falls back to all IPv4 addresses on a machine without IPv6.
pub(crate) async fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    match TcpListener::bind(address).await {
        Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != ErrorKind::AddrInUse => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port())).await
        }
        other => other,
    }
}
