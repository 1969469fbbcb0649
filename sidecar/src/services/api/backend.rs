//! The parts of the sidecar that the application API uses.

use std::sync::Arc;

use coterie_env::Env;
use coterie_env::spawn::BoxFuture;
use coterie_proto::v1;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::applications::locks::Locks;
use crate::applications::messages::Messages;
use crate::applications::presence::Presences;
use crate::applications::rate_limiters::RateLimiters;
use crate::applications::sessions::Sessions;
use crate::applications::tasks::Tasks;
use crate::base::state::SidecarState;
use crate::routing::cluster_view::ClusterView;
use crate::routing::router::Router;
use crate::transport::reverse_links::ReverseLinks;

/// The two operations of the API that concern the sidecar as a whole.
pub trait Lifecycle: Send + Sync {
    /// Returns the cluster as this sidecar sees it.
    fn status(&self) -> futures_util::future::BoxFuture<'_, v1::StatusResponse>;

    /// Transfers the leaderships of this sidecar and of its applications.
    fn drain(&self) -> BoxFuture;
}

/// What the operations run on.
pub struct Backend {
    pub(crate) env: Env,
    pub(crate) router: Router,
    pub(crate) cluster_view: ClusterView,
    pub(crate) presences: Presences,
    pub(crate) sessions: Sessions,
    pub(crate) locks: Locks,
    pub(crate) tasks: Tasks,
    pub(crate) messages: Messages,
    pub(crate) rate_limiters: RateLimiters,
    /// Present on a sidecar without an address, which members call over reverse links.
    pub(crate) reverse_links: Option<ReverseLinks>,
    pub(crate) session_timeout_ms: u64,
    pub(crate) state: watch::Receiver<SidecarState>,
    pub(crate) stopping: CancellationToken,
    pub(crate) lifecycle: Arc<dyn Lifecycle>,
}
