//! The local consumers of task queues, and the producers that wait for results.
//!
//! ```text
//!   partition ──one watch per queue──► QueueFeed ─┬─► consumer ──► its stream
//!                                                 └─► producers that wait for a result
//! ```
//! Each queue has one watch for all local users. It lingers after the last user, so that a producer that submits tasks
//! one at a time does not open a watch for each.
//!
//! A consumer is a [claim](crate::applications::sessions::claim) on this sidecar's session and lasts as long as its
//! stream. When either ends, its unsettled tasks go to other consumers. It sets its credit only once its feed exists.
//! After a gap in the feed, it is sent the tasks that it holds and has not seen.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use coterie_core::command::{Command, QueueOp, Reply};
use coterie_core::{PartitionId, QueueId, Rejection, RequestId};
use coterie_env::Env;
use tokio_util::sync::CancellationToken;

pub use self::consumers::Consumer;
pub use self::feed::DeliveredTask;
pub use self::starts::Heartbeat;
use crate::applications::sessions::Sessions;
use crate::applications::sessions::claim::PromiseLimit;
use crate::base::deadline::Deadline;
use crate::routing::router::Router;

mod consumers;
mod drain;
mod feed;
mod feed_watch;
mod promises;
mod reports;
mod results;
mod started_attempts;
mod starts;

use drain::DrainedTags;
use feed::QueueFeed;
use reports::Reports;

/// The task queues that local applications use. Cheap to clone.
#[derive(Clone)]
pub struct Tasks(Arc<Inner>);

struct Inner {
    env: Env,
    router: Router,
    sessions: Sessions,
    stopping: CancellationToken,
    feeds: Mutex<BTreeMap<QueueAddress, QueueFeed>>,
    reports: Mutex<Reports>,
    drained: Mutex<DrainedTags>,
    /// Used while `feeds` is locked.
    promise_limit: PromiseLimit,
}

/// A queue and its partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueueAddress {
    /// The partition of the queue's group.
    pub partition: PartitionId,
    /// The partition's generation, because task IDs restart with each.
    pub generation: Option<u64>,
    /// The queue's ID.
    pub queue: QueueId,
}

impl QueueAddress {
    /// Returns the command that applies `op` to this queue.
    pub fn command(&self, op: QueueOp) -> Command {
        Command::Queue { id: self.queue.clone(), op }
    }
}

impl Tasks {
    /// Creates an instance without consumers. `stopping` ends all background tasks.
    pub fn new(env: &Env, router: Router, sessions: Sessions, stopping: &CancellationToken) -> Self {
        let (env, stopping, feeds, reports) = (env.clone(), stopping.clone(), Mutex::default(), Mutex::default());
        let (drained, promise_limit) = (Mutex::default(), PromiseLimit::new());
        Self(Arc::new(Inner { env, router, sessions, stopping, feeds, reports, drained, promise_limit }))
    }

    /// Applies an operation to a queue.
    ///
    /// # Errors
    /// Any rejection from the partition.
    pub async fn write(
        &self,
        address: &QueueAddress,
        request: RequestId,
        op: QueueOp,
        deadline: Deadline,
    ) -> Result<Reply, Rejection> {
        self.0.router.write(request, &address.partition, address.command(op), deadline).await.map(|(_, reply)| reply)
    }

    fn feeds(&self) -> MutexGuard<'_, BTreeMap<QueueAddress, QueueFeed>> {
        self.0.feeds.lock().expect("no panic while the lock is held")
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.0.env.spawn.spawn(name, Box::pin(task));
    }
}
