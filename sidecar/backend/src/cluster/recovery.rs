//! Recovers a partition that has permanently lost the majority of its data directories, once a person confirms it.
//!
//! ```text
//! operator ── Survey ───────────────▶ every survivor: reports the logs of its replicas
//!          ── Recover(lost) ────────▶ every survivor: refuses the lost directories and stops waiting for them
//!          ── Recover(partitions) ──▶ the survivor with the longest log: overrides the quorum, leads, and makes
//!                                     terms and revisions jump
//! ```
//!
//! Empty directories then replace the lost ones, one at a time (`replacement.rs`).

use coterie_core::command::RegistryOp;
use coterie_core::machine::Machine;
use coterie_core::{ErrorCode, NodeId, PartitionGroupName, PartitionId, Rejection};
use coterie_proto::admin::{HeldReplica, RecoverRequest, RecoveredPartition, SurveyResponse, Voter, Voters};
use coterie_replication::{Membership, RaftLogPosition, last_log_position, storage_key};

use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::voters::is_voter;
use crate::routing::router::Router;
use crate::storage::Storage;

/// Reports the log position and voters of each local Raft replica.
pub(crate) fn survey(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    network: &PeerNetwork,
) -> Result<SurveyResponse, Rejection> {
    let own = sidecar.identity().node_id;
    let Some(store) = sidecar.store() else { return Ok(SurveyResponse { node_id: own, replicas: Vec::new() }) };
    let read = |id: &PartitionId, generation| {
        let read = last_log_position(&store.log.partition(&storage_key(id, generation)));
        read.map_err(|error| Rejection::new(ErrorCode::Internal, format!("read the log of {id}: {error}")))
    };
    let mut replicas = Vec::new();
    for (id, partition) in host.partitions.all().into_iter().filter(|(_, partition)| partition.is_durable()) {
        let generation = partition.generation();
        let Some(position) = read(&id, generation)? else { continue };
        let recoveries = partition.with_machine(|machine| machine.recoveries());
        replicas.push(replica(&id, generation, position, voters(&partition.membership()), Some(recoveries)));
    }
    // After a restart, the management group's replica stays closed until a majority is reachable. Read its log
    // directly.
    let management = PartitionId::system();
    if host.management_replica().is_none()
        && is_voter(sidecar)
        && let Some(position) = read(&management, 0)?
    {
        replicas.push(replica(&management, 0, position, vec![recorded_voters(sidecar, network, store)], None));
    }
    Ok(SurveyResponse { node_id: own, replicas })
}

fn replica(
    id: &PartitionId,
    generation: u64,
    position: RaftLogPosition,
    voters: Vec<Voters>,
    recoveries: Option<u64>,
) -> HeldReplica {
    let (partition_group, partition) = (id.group.0.clone(), id.index);
    let (last_term, last_index) = (position.term, position.index);
    HeldReplica { partition_group, partition, generation, last_term, last_index, voters, recoveries }
}

fn voters(membership: &Membership) -> Vec<Voters> {
    let voter = |node: &NodeId| {
        let replica = membership.replicas.get(node)?;
        Some(Voter { member: replica.member.0.clone(), node_id: node.0 })
    };
    membership.voters.iter().map(|set| Voters { voters: set.iter().filter_map(voter).collect() }).collect()
}

/// Returns the management group's voters as the data directory records them.
fn recorded_voters(sidecar: &LocalSidecar, network: &PeerNetwork, store: &Storage) -> Voters {
    let recorded = super::voters::recorded_directories(sidecar, network, store).into_iter();
    Voters { voters: recorded.map(|voter| Voter { member: voter.member.0, node_id: voter.node.0 }).collect() }
}

/// Marks data directories as lost and recovers the named partitions. The caller must repeat the request for a replica
/// that is not open yet.
pub(crate) fn recover(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    network: &PeerNetwork,
    request: RecoverRequest,
) -> Result<(), Rejection> {
    let RecoverRequest { lost, partitions } = request;
    if lost.contains(&sidecar.identity().node_id) {
        let message = "lost: the list includes this member's own data directory";
        return Err(Rejection::new(ErrorCode::InvalidArgument, message));
    }
    // Refuse the lost directories before leading without them.
    network.peer_monitor.declare_lost(&lost)?;
    for RecoveredPartition { partition_group, partition: index, recovery } in partitions {
        let id = PartitionId { group: PartitionGroupName(partition_group), index };
        if let Some(partition) = host.partitions.get(&id) {
            partition.recover(lost.iter().copied().map(NodeId), recovery);
        }
    }
    Ok(())
}

/// Tells the registry of a partition that this member leads and that has jumped beyond the registry's generation. A wrong
/// clock would otherwise start a successor of its partition group below the partition's numbers (D4).
pub(super) async fn report_jumps(host: &ReplicaHost, router: &Router) {
    let Ok(view) = router.cluster_view().view() else { return };
    let led = host.partitions.all().into_iter().filter(|(_, it)| it.is_durable() && it.is_leading());
    let highest = led.filter_map(|(_, partition)| partition.with_machine(Machine::dated_generation)).max();
    let Some(generation) = highest.filter(|generation| *generation > view.registry.ended_generations) else { return };

    // The view may lag, and a registry that has this generation already must not change.
    let op = RegistryOp::Succeed { known: generation - 1 };
    if let Err(rejection) = router.write_registry(op, router.request_deadline()).await {
        tracing::debug!(generation, reason = rejection.message, "reporting a partition's generation failed, retrying");
    }
}
