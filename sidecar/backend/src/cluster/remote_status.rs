//! Completes a status with what only other sidecars know. What does not arrive in time is left out.

use std::collections::BTreeMap;

use coterie_core::registry::MemberKind;
use coterie_core::tenancy::Access;
use coterie_core::{MemberName, PartitionId};
use coterie_proto::{peer, v1};
use coterie_replication::Partition;
use tokio::time::timeout;

use super::diagnosis::Diagnosis;
use super::parts::PeerNetwork;
use super::status::StatusCollector;
use super::tenancy::{RulesLease, Viewer};
use super::{slow_parts, status};
use crate::base::limits;
use crate::routing::cluster_view::ClusterView;
use crate::transport::client::to_wire;

impl StatusCollector {
    /// Completes the status. A client sidecar asks a member for the other client sidecars. The leaders report on the partitions
    /// without a local replica.
    pub(crate) async fn collect_with_peers(&self) -> v1::StatusResponse {
        let (clients, mut replicas) = tokio::join!(ask_for_clients(&self.network), self.ask_leaders());
        let mut status = v1::StatusResponse { quotas: self.merge_quotas(&replicas), ..self.collect() };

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
                    if !replica.read_only.is_empty() {
                        partition.read_only = replica.read_only;
                    }
                    // The registry counts the losses of a partition in memory.
                    partition.data_losses = partition.data_losses.max(replica.data_losses);
                }
            }
        }
        status
    }

    /// Returns the quotas that this sidecar may read, without the rest of a status.
    pub async fn collect_quotas(&self) -> Vec<v1::QuotaUsage> {
        self.merge_quotas(&self.ask_leaders().await)
    }

    /// Returns the quotas of the hosted partition groups, and those that the leaders of the others report.
    fn merge_quotas(&self, reports: &BTreeMap<(MemberName, PartitionId), peer::ReplicaHealth>) -> Vec<v1::QuotaUsage> {
        let mut quotas = super::quotas::usage(&self.host, &self.cluster_view);
        for ((member, id), report) in reports.iter().filter(|(_, report)| !report.quotas.is_empty()) {
            let leads = self.cluster_view.leader(id).is_some_and(|leader| leader.member == *member);
            if leads && !quotas.iter().any(|known| known.partition_group == id.group.0) {
                for peer::QuotaUsage { resource, used, limit } in report.quotas.clone() {
                    quotas.push(v1::QuotaUsage { partition_group: id.group.0.clone(), resource, used, limit });
                }
            }
        }

        quotas.sort_by(|a, b| a.partition_group.cmp(&b.partition_group));
        quotas
    }

    async fn ask_leaders(&self) -> BTreeMap<(MemberName, PartitionId), peer::ReplicaHealth> {
        let remote = self.cluster_view.leaders().into_iter().filter(|(id, _)| self.host.partitions.get(id).is_none());
        let leaders = remote.map(|(_, leader)| leader.member).collect();
        super::replica_reports::ask(&self.network, leaders).await
    }
}

async fn ask_for_clients(network: &PeerNetwork) -> Option<Vec<peer::ClientSidecar>> {
    let mut member = network.peers.client(&network.peer_monitor.reporter()?).ok()?;
    let call = member.list_clients(peer::ListClientsRequest {});
    let response = timeout(network.peers.with_round_trips(limits::STATUS_CALL_MS_MAX), call).await.ok()?.ok()?;
    Some(response.into_inner().clients)
}

/// Answers `Peer.ListClients`.
pub(crate) fn clients(network: &PeerNetwork, rules_lease: &RulesLease, viewer: &Viewer) -> Vec<peer::ClientSidecar> {
    let Ok(view) = rules_lease.view_for(viewer) else { return Vec::new() };
    let filter = match viewer {
        Viewer::Member => None,
        Viewer::Client(identity) => Some(view.registry.clients_shown_to(identity.as_ref())),
    };

    let records = view.registry.clients.values().filter(|it| filter.as_ref().is_none_or(|is_shown| is_shown(&it.name)));
    let clients = records.map(|record| peer::ClientSidecar {
        name: record.name.0.clone(),
        zone: record.zone.clone(),
        version: record.version.clone(),
        reachable: network.is_up(&record.name),
    });
    clients.collect()
}

/// Answers `Peer.ListReplicas`.
pub(crate) fn replicas(rules_lease: &RulesLease, diagnosis: &Diagnosis, viewer: &Viewer) -> Vec<peer::ReplicaHealth> {
    let RulesLease { sidecar, host, cluster_view, .. } = rules_lease;
    let Ok(view) = rules_lease.view_for(viewer) else { return Vec::new() };
    let is_shown = |id: &PartitionId| match viewer {
        Viewer::Member => true,
        Viewer::Client(identity) => view.registry.access(&id.group, identity.as_ref()) >= Access::Read,
    };

    let shown = host.partitions.all().into_iter().filter(|(id, _)| is_shown(id));
    let replicas = shown.map(|(id, replica)| peer::ReplicaHealth {
        partition: Some(to_wire(&id)),
        read_only: replica
            .read_only_reason()
            .or_else(|| slow_parts::stall(diagnosis, &id, sidecar.name().as_str()))
            .unwrap_or_default(),
        data_losses: replica.with_machine(|machine| machine.recoveries()),
        memory_bytes: replica.charged_memory().bytes,
        coordination_bytes: replica.charged_memory().coordination_bytes,
        quotas: if id.index == 1 { quotas(cluster_view, &replica) } else { Vec::new() },
    });
    replicas.collect()
}

fn quotas(cluster_view: &ClusterView, replica: &Partition) -> Vec<peer::QuotaUsage> {
    let usage = super::quotas::usage_of_group(cluster_view, replica).into_iter();
    usage.map(|v1::QuotaUsage { resource, used, limit, .. }| peer::QuotaUsage { resource, used, limit }).collect()
}
