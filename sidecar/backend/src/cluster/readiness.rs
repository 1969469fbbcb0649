//! Liveness and readiness of this member.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use super::copies::AwaitedCopies;
use super::declared_rules::Declarations;
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::{groups, memory_management, replicas, versions};
use crate::base::limits;
use crate::base::state::SidecarState;
use crate::routing::cluster_view::ClusterView;

/// Answers the liveness and readiness probes.
pub(crate) struct Probes {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) cluster_view: ClusterView,
    pub(crate) declarations: Arc<Declarations>,
    pub(crate) awaited_copies: Arc<AwaitedCopies>,
    pub(crate) was_ready: AtomicBool,
    /// When a probe first found the replicas ready, by the monotonic clock.
    pub(crate) caught_up_ms: OnceLock<u64>,
}

impl Probes {
    /// Fails if the log or a replica has failed. Liveness never depends on a quorum.
    pub(crate) fn live(&self) -> Result<(), String> {
        if let Some(store) = self.sidecar.store()
            && let Some(failure) = store.log.failure()
        {
            return Err(failure);
        }
        for (id, partition) in self.host.partitions.all() {
            if let Some(failure) = partition.failure() {
                return Err(format!("partition {id}: {failure}"));
            }
        }
        Ok(())
    }

    /// Fails from the start until the local replicas have caught up once and a fleet has reconnected, and again while
    /// draining. Losing a quorum or a leadership changes nothing.
    pub(crate) fn ready(&self) -> Result<(), String> {
        let state = self.sidecar.state.borrow().clone();
        if state == SidecarState::Draining {
            return Err("draining".to_owned());
        }
        if self.was_ready.load(Ordering::Acquire) {
            return Ok(());
        }
        if state != SidecarState::Running {
            return Err(format!("{}: {}", state.label(), state.reason()));
        }
        let view = self.cluster_view.view().map_err(|rejection| rejection.message)?;
        view.check_serving().map_err(|rejection| rejection.message)?;
        if let Some(reason) = groups::awaited_restore(&self.sidecar, &view) {
            return Err(reason.to_owned());
        }
        if let Some(reason) = self.declarations.unready_reason(&view) {
            return Err(reason);
        }
        if let Some(missing) = self.declarations.uncreated(&view) {
            return Err(format!("partition group {missing} is not formed yet"));
        }
        if let Some(reason) =
            groups::conflict(&self.sidecar, &self.cluster_view).or_else(|| self.awaited_copies.reason())
        {
            return Err(reason);
        }
        if memory_management::awaits_claims(&self.sidecar, &self.network) {
            return Err("the in-memory management group waits until earlier claims have expired".to_owned());
        }
        for id in replicas::replicas_of(&self.sidecar, &self.host, &self.cluster_view) {
            let Some(partition) = self.host.partitions.get(&id) else {
                return Err(format!("the replica of partition {id} is not open yet"));
            };
            if partition.silent_ms() > limits::STALE_MS {
                return Err(format!("the replica of partition {id} has not heard from a leader yet"));
            }
            if !partition.is_in_sync()
                || partition.machine_version() < versions::expected(&self.sidecar, &self.host, &self.network, &view)
            {
                return Err(format!("the replica of partition {id} has not caught up yet"));
            }
        }

        let now_ms = self.sidecar.env.clock.monotonic_ms();
        let waited_ms = now_ms.saturating_sub(*self.caught_up_ms.get_or_init(|| now_ms));
        let (connected, clients) = (self.network.peers.reverse_link_count(), view.registry.clients.len());
        if awaits_fleet(connected, clients, waited_ms) {
            return Err(format!("only {connected} of {clients} client sidecars have reconnected yet"));
        }

        self.was_ready.store(true, Ordering::Release);
        Ok(())
    }
}

/// Returns whether a member that has just started waits for more client sidecars. A rollout that stopped the next voter
/// sooner would leave a whole fleet to connect at once. Registered clients may be gone, so the wait is bounded.
fn awaits_fleet(connected: usize, clients: usize, waited_ms: u64) -> bool {
    let period_ms = (clients as u64 * limits::SPREAD_MS_PER_CLIENT).min(limits::SPREAD_MS_MAX);
    // A client needs a period each to learn of the member, to reach its slot and to let a failover pass.
    let wait_ms = period_ms * u64::from(limits::IDLE_RECONNECT_PERIODS + 3);
    clients >= limits::FLEET_CLIENTS_MIN && connected < clients - clients / 10 && waited_ms < wait_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_waits_for_most_of_a_fleet_but_not_for_clients_that_are_gone() {
        let clients = 10_000;
        assert!(awaits_fleet(8_999, clients, 55_999));
        assert!(!awaits_fleet(9_000, clients, 0));
        assert!(!awaits_fleet(0, clients, 56_000));
        assert!(!awaits_fleet(0, limits::FLEET_CLIENTS_MIN - 1, 0));
    }
}
