//! Replaces a lost data directory with an empty one (D14).
//!
//! ```text
//! member on an empty directory        management group's leader         each partition's leader
//! sends hellos, is refused, waits ──▶ records it in place of the lost one
//! reads that record, continues the
//! start counter from there, registers,
//! opens replicas ─────────────────────────────────────────────────────▶ sends the state, swaps the two voters
//!                                                                       in one change, reports the result
//! ```
//!
//! So no quorum depends on lost data, and there is never an extra voter. The next member's directory is replaced only
//! when no partition of both members still waits for the first. The votes of a lost directory die with its identity: if
//! it reappears, it is refused. A directory that has belonged to a cluster must be emptied before it can replace
//! another.

use std::collections::BTreeMap;

use coterie_core::command::RegistryOp;
use coterie_core::registry::{ClusterRegistry, MemberKind, MemberRecord, is_newer_data_dir};
use coterie_core::{ErrorCode, MemberName, NodeId, PartitionGroupName, PartitionId, Rejection};
use coterie_proto::peer;
use coterie_replication::{Membership, Partition};

use super::parts::{LocalSidecar, PeerNetwork};
use super::registry::{propose_as_leader, read_linearizable, view_as_leader};
use super::voters;
use crate::base::state::SidecarState;
use crate::routing::cluster_view::ClusterView;
use crate::routing::router::Router;

/// The empty data directories that send hellos to the management group's leader.
#[derive(Default)]
pub(super) struct EmptyDirectories(BTreeMap<NodeId, EmptyDirectory>);

struct EmptyDirectory {
    since_ms: u64,
    /// Whether the reason for its wait has been logged.
    is_logged: bool,
}

impl EmptyDirectories {
    /// Records a directory that has waited for two session timeouts in place of the lost one. While a process runs on
    /// the former directory, the peer monitor does not report the empty one.
    pub(super) async fn replace_lost_directories(
        &mut self,
        sidecar: &LocalSidecar,
        network: &PeerNetwork,
        cluster_view: &ClusterView,
        management: &Partition,
    ) {
        let Some((term, view)) = view_as_leader(cluster_view, management) else { return };
        let (registry, membership, now_ms) =
            (&view.registry, management.membership(), sidecar.env.clock.monotonic_ms());
        let hellos = network.peer_monitor.empty_directories();
        self.0.retain(|node, _| hellos.iter().any(|hello| hello.node_id == node.0));
        for hello in hellos {
            let name = MemberName(hello.member.clone());
            let voter = || membership.replicas.iter().find(|(_, it)| it.member == name).map(|(node, _)| *node);
            let record = registry.members.get(&name).filter(|record| record.kind == MemberKind::Persistent);
            let Some(lost) = record.map(|record| record.node).or_else(voter) else { continue };
            let was_lost = record.is_some_and(|record| record.lost_data_dirs.contains(&NodeId(hello.node_id)));
            if lost.0 == hello.node_id || was_lost {
                continue;
            }
            let first = EmptyDirectory { since_ms: now_ms, is_logged: false };
            let newcomer = self.0.entry(NodeId(hello.node_id)).or_insert(first);
            if now_ms < newcomer.since_ms + 2 * sidecar.config.session_timeout_ms {
                continue;
            }
            match blocking_group(&name, &membership, registry) {
                Some(_) if newcomer.is_logged => {}
                Some(group) => {
                    newcomer.is_logged = true;
                    let why = "another member's data directory is being replaced in that partition group";
                    tracing::warn!(member = %name, partition_group = %group, why, "data directory replacement postponed");
                }
                // Replace one at a time: the new record decides whether the next may follow.
                None => return replace(management, term, lost, &hello).await,
            }
        }
    }
}

/// Returns a partition group in which another member's directory is being replaced, so that this member must wait.
fn blocking_group(
    name: &MemberName,
    membership: &Membership,
    registry: &ClusterRegistry,
) -> Option<PartitionGroupName> {
    let is_lost = |node: &NodeId, member: &MemberName| {
        registry.members.get(member).is_some_and(|record| record.lost_data_dirs.contains(node))
    };
    if membership.replicas.iter().any(|(node, it)| it.member != *name && is_lost(node, &it.member)) {
        return Some(PartitionId::system().group);
    }
    let mut groups = registry.partition_groups.iter();
    groups.find(|(_, group)| group.blocks_replacement_of(name)).map(|(group, _)| group.clone())
}

/// Proposes the replacement of the directory `lost`.
async fn replace(management: &Partition, term: u64, lost: NodeId, hello: &peer::Identity) {
    let (member, node) = (&hello.member, hello.node_id);
    let op = RegistryOp::ReplaceDataDir { lost, replacement: provisional_record(hello) };
    match propose_as_leader(management, term, op).await {
        Ok(Ok(_)) => tracing::warn!(member, %lost, node, "lost data directory replaced by an empty one"),
        Ok(Err(why)) => tracing::warn!(member, reason = %why.message, "data directory replacement rejected"),
        Err(error) => tracing::debug!(member, %error, "data directory replacement not proposed"),
    }
}

/// Builds a provisional record from a hello. The member's own registration follows.
fn provisional_record(from: &peer::Identity) -> MemberRecord {
    MemberRecord {
        name: MemberName(from.member.clone()),
        kind: MemberKind::Persistent,
        address: from.address.clone(),
        zone: from.zone.clone(),
        node: NodeId(from.node_id),
        start_counter: from.start_counter,
        run: from.run,
        machine_version: from.machine_version,
        version: String::new(),
        lost_data_dirs: Vec::new(),
        is_retired: false,
        is_dedicated: false,
    }
}

/// Reports that this empty data directory waits to replace a lost one.
pub(super) fn report_awaiting_replacement(sidecar: &LocalSidecar) {
    let name = sidecar.name();
    sidecar.set_state(SidecarState::WaitingForManagementGroup {
        reason: format!(
            "{name}'s data directory is empty, and the cluster is formed. It replaces the lost one once no process runs on \
             that one, the management group has a leader, and no other member's data directory is being replaced. If the \
             cluster was formed without {name}, do not list it in the management group"
        ),
    });
}

/// Returns whether this data directory is empty or has replaced a lost one, so that it needs the registry from a peer.
pub(super) fn is_newcomer(sidecar: &LocalSidecar, network: &PeerNetwork) -> bool {
    network.peer_monitor.is_empty_directory() || is_newer_data_dir(sidecar.identity().start_counter, 0)
}

/// Returns whether this data directory may proceed. An empty one asks the management group's leader, because followers
/// may lag, and updates its identity if it has replaced a lost one. `cluster_id` is the cluster that it then belongs
/// to; an in-memory cluster passes none.
pub(super) async fn confirm_or_adopt_identity(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    router: &Router,
    cluster_id: Option<u128>,
) -> Result<bool, String> {
    let Some(store) = sidecar.store().filter(|_| network.peer_monitor.is_empty_directory()) else { return Ok(true) };
    let registry = read_linearizable(router).await.map_err(|rejection| rejection.message)?;
    let own = sidecar.identity();
    let (name, management) = (sidecar.name(), registry.partition(&PartitionId::system()));
    let record = registry.members.get(name);
    let Some(record) = record.filter(|record| record.kind == MemberKind::Persistent) else {
        // A voter that never registered must be replaced too.
        let is_listed =
            || management.map_or_else(|| voters::is_voter(sidecar), |(_, partition)| partition.is_placed_on(name));
        return Ok(!is_listed());
    };
    if record.lost_data_dirs.contains(&NodeId(own.node_id)) {
        let message = format!("{}'s data directory was declared lost and has been replaced; empty it", own.member);
        network.peer_monitor.refuse_self(Rejection::new(ErrorCode::DirectoryReplaced, message));
        return Ok(false);
    }
    if record.node.0 != own.node_id {
        report_awaiting_replacement(sidecar);
        return Ok(false);
    }
    if record.has_registered() || !is_newer_data_dir(record.start_counter, own.start_counter) {
        let message = format!(
            "{}'s data directory holds no data, but the cluster has seen it with data: it was rolled back; empty it",
            own.member
        );
        network.peer_monitor.refuse_self(Rejection::new(ErrorCode::DirectoryRolledBack, message));
        return Ok(false);
    }
    let formation = cluster_id.and_then(|cluster_id| voters::formation(&registry, cluster_id, &record.name));
    let updated = store.data_dir.update(|identity| {
        identity.start_counter = record.start_counter + 1;
        identity.cluster_id = cluster_id;
        identity.formation = formation;
    });
    updated.map_err(|error| error.to_string())?;
    tracing::info!("data directory accepted in place of a lost one");
    network.peer_monitor.notify_changed();
    network.peer_monitor.send_hellos_now();
    Ok(true)
}
