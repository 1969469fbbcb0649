//! Liveness and readiness of this member.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{copies, groups, replicas, versions};
use crate::base::limits;
use crate::base::state::SidecarState;
use crate::cluster::context::ClusterContext;

/// Answers the liveness and readiness probes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Probes {
    context: ClusterContext,
    was_ready: Arc<AtomicBool>,
}

impl Probes {
    pub(crate) fn new(context: ClusterContext) -> Self {
        Self { context, was_ready: Arc::default() }
    }

    /// Fails if the log or a replica has failed. Liveness never depends on a quorum.
    pub(crate) fn live(&self) -> Result<(), String> {
        if let Some(store) = self.context.store()
            && let Some(failure) = store.log.failure()
        {
            return Err(failure);
        }
        for (id, partition) in self.context.partitions().all() {
            if let Some(failure) = partition.failure() {
                return Err(format!("partition {id}: {failure}"));
            }
        }
        Ok(())
    }

    /// Fails from the start until the local replicas have caught up once, and again while draining. Losing a quorum or
    /// a leadership changes nothing.
    pub(crate) fn ready(&self) -> Result<(), String> {
        let state = self.context.0.state.borrow().clone();
        if state == SidecarState::Draining {
            return Err("draining".to_owned());
        }
        if self.was_ready.load(Ordering::Acquire) {
            return Ok(());
        }
        if state != SidecarState::Running {
            return Err(format!("{}: {}", state.label(), state.reason()));
        }
        let view = self.context.cluster_view().view().map_err(|rejection| rejection.message)?;
        if let Some(reason) = groups::awaited_restore(&self.context, &view) {
            return Err(reason.to_owned());
        }
        if let Some(missing) = groups::uncreated(&self.context, &view) {
            return Err(format!("partition group {missing} is not formed yet"));
        }
        if let Some(reason) = groups::conflict(&self.context).or_else(|| copies::closed_replica(&self.context)) {
            return Err(reason);
        }
        for id in replicas::replicas_of(&self.context) {
            let Some(partition) = self.context.partitions().get(&id) else {
                return Err(format!("the replica of partition {id} is not open yet"));
            };
            if partition.silent_ms() > limits::STALE_MS {
                return Err(format!("the replica of partition {id} has not heard from a leader yet"));
            }
            if !partition.is_in_sync() || partition.machine_version() < versions::expected(&self.context, &view) {
                return Err(format!("the replica of partition {id} has not caught up yet"));
            }
        }
        self.was_ready.store(true, Ordering::Release);
        Ok(())
    }
}
