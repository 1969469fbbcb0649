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
#[expect(missing_docs, reason = "the types of the parts document them")]
pub struct Backend {
    pub env: Env,
    pub router: Router,
    pub cluster_view: ClusterView,
    pub presences: Presences,
    pub sessions: Sessions,
    pub locks: Locks,
    pub tasks: Tasks,
    pub messages: Messages,
    pub rate_limiters: RateLimiters,
    /// Present on a sidecar without an address, which members call over reverse links.
    pub reverse_links: Option<ReverseLinks>,
    pub session_timeout_ms: u64,
    pub state: watch::Receiver<SidecarState>,
    pub stopping: CancellationToken,
    pub lifecycle: Arc<dyn Lifecycle>,
}
