//! The calls of in-memory replicas to the management group: record the in-sync set, and confirm a primary that has no
//! backup in sync.

use std::sync::atomic::{AtomicU64, Ordering};

use coterie_core::command::{Query, QueryResult, RegistryOp, Reply};
use coterie_core::primary_backup::{ChangeRequest, Configuration};
use coterie_core::{PartitionId, Run};
use coterie_replication::{ConfigurationManager, ReadKind};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::base::deadline::Deadline;
use crate::routing::router::Router;

/// A client of the management group, shared by all partitions of a sidecar.
pub struct ManagementClient {
    run: Run,
    router: Router,
    /// When the last successful confirmation was requested, or 0.
    confirmed_ms: AtomicU64,
    confirmation_needed: Notify,
}

impl ManagementClient {
    /// Creates a client. It renews no confirmation until [`ManagementClient::run_confirmations`] runs.
    pub fn new(run: Run, router: Router) -> Self {
        Self { run, router, confirmed_ms: AtomicU64::new(0), confirmation_needed: Notify::new() }
    }

    /// Confirms that this process is still registered whenever a partition needs to know.
    pub async fn run_confirmations(&self, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = self.confirmation_needed.notified() => {}
                () = stop.cancelled() => return,
            }
            self.confirm_run().await;
        }
    }
}

#[async_trait::async_trait]
impl ConfigurationManager for ManagementClient {
    async fn change(&self, partition: &PartitionId, request: ChangeRequest) -> Option<Configuration> {
        let op = RegistryOp::Reconfigure { partition: partition.clone(), request };
        match self.router.write_registry(op, Deadline::for_attempt(&self.router.0.env)).await {
            Ok((_, Reply::Configuration(recorded))) => Some(*recorded),
            Ok(_) => None,
            Err(rejection) => {
                tracing::debug!(%partition, ?request, reason = %rejection.message, "in-sync set change not recorded");
                None
            }
        }
    }

    fn run_confirmed_ms(&self) -> Option<u64> {
        self.confirmation_needed.notify_one();
        Some(self.confirmed_ms.load(Ordering::Acquire)).filter(|sent_ms| *sent_ms > 0)
    }

    async fn confirm_run(&self) -> bool {
        let (env, own) = (&self.router.0.env, &self.router.0.own);
        let sent_ms = env.clock.monotonic_ms();
        let (query, deadline) = (Query::Run(own.clone()), Deadline::for_attempt(env));
        let read = self.router.read(&PartitionId::system(), query, ReadKind::Linearizable, deadline).await;
        let is_registered = read.is_ok_and(|read| read.answer == QueryResult::Run(Some(self.run)));
        if is_registered {
            self.confirmed_ms.fetch_max(sent_ms.max(1), Ordering::AcqRel);
        }
        is_registered
    }
}
