//! Completes a status with what only other sidecars know. What does not arrive in time is left out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coterie_core::registry::MemberKind;
use coterie_core::{MemberName, PartitionId};
use coterie_proto::{peer, v1};
use futures_util::future::join_all;
use tokio::time::timeout;

use super::status;
use crate::base::limits;
use crate::cluster::context::ClusterContext;
use crate::transport::client::{from_wire, to_wire};

const CALL_TIMEOUT: Duration = Duration::from_millis(limits::STATUS_CALL_MS_MAX);

/// Builds the status. A client sidecar asks a member for the other client sidecars. The leaders report on the partitions
/// without a local replica.
pub(crate) async fn collect(context: &ClusterContext) -> v1::StatusResponse {
    let (clients, mut replicas) = tokio::join!(ask_for_clients(context), ask_leaders(context));
    let mut status = status::collect(context);

    status.members.extend(clients.unwrap_or_default().into_iter().map(|client| {
        let peer::ClientSidecar { name, zone, version, reachable } = client;
        let r#type = status::kind(MemberKind::Ephemeral).to_owned();
        v1::ClusterMember { name, r#type, zone, version, reachable, ..Default::default() }
    }));
    status.members.sort_by(|a, b| a.name.cmp(&b.name));
    status.members.dedup_by(|a, b| a.name == b.name);

    for group in &mut status.partition_groups {
        for partition in group.partitions.iter_mut().filter(|partition| !partition.local) {
            let id = PartitionId { group: group.name.as_str().into(), index: partition.partition };
            if let Some(replica) = replicas.remove(&(partition.leader.as_str().into(), id)) {
                partition.read_only = replica.read_only;
                // The registry counts the losses of a partition in memory.
                partition.data_losses = partition.data_losses.max(replica.data_losses);
            }
        }
    }
    status
}

async fn ask_for_clients(context: &ClusterContext) -> Option<Vec<peer::ClientSidecar>> {
    let mut member = context.peers().client(&context.peer_monitor().reporter()?).ok()?;
    let response = timeout(CALL_TIMEOUT, member.list_clients(peer::ListClientsRequest {})).await.ok()?.ok()?;
    Some(response.into_inner().clients)
}

async fn ask_leaders(context: &ClusterContext) -> BTreeMap<(MemberName, PartitionId), peer::ReplicaHealth> {
    let remote = context.cluster_view().leaders().into_iter().filter(|(id, _)| context.partitions().get(id).is_none());
    let leaders: BTreeSet<_> = remote.map(|(_, leader)| leader.member).filter(|it| context.is_up(it)).collect();
    let ask = |leader: MemberName| async move {
        let mut member = context.peers().client(&leader).ok()?;
        let response = timeout(CALL_TIMEOUT, member.list_replicas(peer::ListReplicasRequest {})).await.ok()?.ok()?;
        Some((leader, response.into_inner().replicas))
    };

    let mut replicas = BTreeMap::new();
    for (leader, listed) in join_all(leaders.into_iter().map(ask)).await.into_iter().flatten() {
        for mut replica in listed {
            let Ok(id) = from_wire(replica.partition.take()) else { continue };
            replicas.insert((leader.clone(), id), replica);
        }
    }
    replicas
}

/// Answers `Peer.ListClients`.
pub(crate) fn clients(context: &ClusterContext) -> Vec<peer::ClientSidecar> {
    let view = context.cluster_view().view();
    let records = view.iter().flat_map(|view| view.registry.clients.values());
    let clients = records.map(|record| peer::ClientSidecar {
        name: record.name.0.clone(),
        zone: record.zone.clone(),
        version: record.version.clone(),
        reachable: context.is_up(&record.name),
    });
    clients.collect()
}

/// Answers `Peer.ListReplicas`.
pub(crate) fn replicas(context: &ClusterContext) -> Vec<peer::ReplicaHealth> {
    let replicas = context.partitions().all().into_iter().map(|(id, replica)| peer::ReplicaHealth {
        partition: Some(to_wire(&id)),
        read_only: replica.read_only_reason().unwrap_or_default(),
        data_losses: replica.with_machine(|machine| machine.recoveries()),
    });
    replicas.collect()
}
