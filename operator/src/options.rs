//! The flags and environment variables of `coterie-operator run`.

use std::net::SocketAddr;
use std::num::NonZeroUsize;

/// The options of `run`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The only namespace to watch. Defaults to all namespaces.
    #[arg(long, env = "COTERIE_NAMESPACE")]
    pub(crate) namespace: Option<String>,
    /// The sidecar's image for Clusters that name none.
    #[arg(long, env = "COTERIE_SIDECAR_IMAGE")]
    pub(crate) sidecar_image: String,
    /// Declares that the sidecar's image may be older than the operator.
    #[arg(long, env = "COTERIE_SIDECAR_PINNED")]
    pub(crate) sidecar_pinned: bool,
    /// How many Clusters are upgraded to the sidecar's image at a time.
    #[arg(long, env = "COTERIE_MAX_CONCURRENT_UPGRADES", default_value = "1")]
    pub(crate) max_concurrent_upgrades: NonZeroUsize,
    /// The address of `/livez`, `/readyz` and `/metrics`. `[::]` includes IPv4, and means IPv4 alone where there is
    /// no IPv6.
    #[arg(long, env = "COTERIE_HEALTH_ADDRESS", default_value = "[::]:8080")]
    pub(crate) health_address: SocketAddr,
    /// The Lease, in the operator's namespace, through which replicas elect the active one. Without it this replica is
    /// active.
    #[arg(long, env = "COTERIE_LEASE", requires = "own_name")]
    pub(crate) lease: Option<String>,
    /// The Service, in the operator's namespace, through which sidecars request certificates and the API server calls
    /// the webhook.
    #[arg(long, env = "COTERIE_SERVICE")]
    pub(crate) service: String,
    /// The listen address behind that Service.
    #[arg(long, env = "COTERIE_SERVICE_ADDRESS", default_value = "[::]:9443")]
    pub(crate) service_address: SocketAddr,
    /// The MutatingWebhookConfiguration that injects client sidecars. Without it no sidecars are injected.
    #[arg(long, env = "COTERIE_WEBHOOK")]
    pub(crate) webhook: Option<String>,
    /// The name of this operator's pod.
    #[arg(long, env = "COTERIE_POD")]
    pub(crate) own_name: Option<String>,
    /// The namespace of this operator's pod.
    #[arg(long, env = "COTERIE_POD_NAMESPACE")]
    pub(crate) own_namespace: String,
    /// The log level or filter.
    #[arg(long, env = "COTERIE_LOG", default_value = "info")]
    pub(crate) log: String,
}
