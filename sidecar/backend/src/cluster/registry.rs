//! Reads and changes the registry, and updates the cluster view from the local replica of the management group.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{Command, Envelope, Outcome, Query, QueryResult, RegistryOp, encode};
use coterie_core::registry::ClusterRegistry;
use coterie_core::{ErrorCode, PartitionId, Rejection};
use coterie_replication::{Leadership, Partition, Progress, ProposeError, ReadKind};
use tokio_util::sync::CancellationToken;

use super::parts::{LocalSidecar, PeerNetwork};
use crate::base::leader_epoch::LeaderEpoch;
use crate::base::limits;
use crate::routing::cluster_view::{ClusterView, RegistryView};
use crate::routing::router::Router;

/// Reads the registry linearizably, bypassing the cluster view.
pub(super) async fn read_linearizable(router: &Router) -> Result<ClusterRegistry, Rejection> {
    let deadline = router.attempt_deadline();
    let read = router.read(&PartitionId::system(), Query::Registry, ReadKind::Linearizable, deadline).await?;
    match read.answer {
        QueryResult::Registry(registry) => Ok(*registry),
        _ => Err(Rejection::new(ErrorCode::Internal, "unexpected reply to a read of the registry")),
    }
}

/// Returns the term and the cluster view if `management`, the local replica, leads with a quorum.
pub(super) fn view_as_leader(cluster_view: &ClusterView, management: &Partition) -> Option<(u64, Arc<RegistryView>)> {
    let Leadership { term, leading, has_quorum, leader: _ } = *management.leadership().borrow();
    if !(leading && has_quorum) {
        return None;
    }
    Some((term, cluster_view.view().ok()?))
}

/// Proposes a decision of the management group's leader, only in the term in which that leader made it.
pub(super) async fn propose_as_leader(
    management: &Partition,
    term: u64,
    op: RegistryOp,
) -> Result<Outcome, ProposeError> {
    let body = encode(&Envelope { request: None, command: Command::Registry(op) });
    let timeout = Duration::from_millis(limits::STALL_MS);
    Ok(management.propose_in_term(term, body.into(), timeout).await?.1)
}

/// Starts updating the cluster view from the local replica of a Raft management group.
pub(super) fn spawn_view_updates(
    sidecar: &Arc<LocalSidecar>,
    network: &Arc<PeerNetwork>,
    cluster_view: &ClusterView,
    partition: Partition,
) {
    sidecar.spawn(
        "management",
        update_view(sidecar.clone(), network.clone(), cluster_view.clone(), partition, None, sidecar.stopping()),
    );
}

/// Updates the cluster view from the local replica of the management group. For an in-memory group, `founded` holds the
/// cluster ID and the leader epoch.
pub(super) async fn update_view(
    sidecar: Arc<LocalSidecar>,
    network: Arc<PeerNetwork>,
    cluster_view: ClusterView,
    partition: Partition,
    founded: Option<(u128, LeaderEpoch)>,
    stop: CancellationToken,
) {
    let mut applied = partition.applied();
    let (mut seen, mut machine_version) = (ClusterRegistry::default(), 0);
    loop {
        let Progress { index, revision: _ } = *applied.borrow_and_update();
        let identity = sidecar.identity();
        if index > 0 {
            if let Some(store) = sidecar.store().filter(|_| founded.is_none() && !identity.formed)
                && let Err(error) = store.data_dir.update(|identity| identity.formed = true)
            {
                sidecar.fail(format!("record that the cluster is formed: {error}"));
                return;
            }
            let (changed, revision) = partition.with_machine(|machine| {
                let changed = *machine.registry() != seen || machine.version() != machine_version;
                if changed {
                    (seen, machine_version) = (machine.registry().clone(), machine.version());
                }
                (changed, machine.revision())
            });
            if changed || cluster_view.view().is_err() {
                if founded.is_some() && !store_generation(&sidecar, &network, seen.ended_generations).await {
                    return;
                }
                let cluster_id = founded.map(|(id, _)| id).or(identity.cluster_id).unwrap_or_default();
                let (registry, leader_epoch) = (seen.clone(), founded.map(|(_, leader_epoch)| leader_epoch));
                let view =
                    RegistryView { registry, revision, cluster_id, machine_version, leader_epoch, is_partial: false };
                store_view(&sidecar, &network, &cluster_view, view);
            }
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = applied.changed() => if changed.is_err() { return },
        }
    }
}

/// Stores a newer cluster view. Peers check the cluster's ID from the first request that the view routes.
pub(super) fn store_view(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    cluster_view: &ClusterView,
    view: RegistryView,
) {
    if view.leader_epoch.is_none() {
        network.peers.fork().follow_cluster(view.cluster_id, sidecar.store().is_some());
    }
    cluster_view.update(view);
}

/// Stores the highest generation of an in-memory cluster, so that the next cluster starts above it (D4). Returns false
/// if that fails.
async fn store_generation(sidecar: &LocalSidecar, network: &PeerNetwork, generation: u64) -> bool {
    let Some(store) = sidecar.store().filter(|store| store.generation() < generation) else { return true };
    network.peer_monitor.set_generation(generation);
    let remembered = store.store_generation(generation).await;
    if let Err(error) = &remembered {
        sidecar.fail(format!("remember the generation of the cluster: {error}"));
    }
    remembered.is_ok()
}
