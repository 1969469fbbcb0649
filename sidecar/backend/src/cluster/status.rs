//! The cluster as this sidecar sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_core::config::protocol_label;
use coterie_core::primary_backup::Configuration;
use coterie_core::registry::{ClusterRegistry, MemberKind, MemberRecord, PartitionRecord, Protocol};
use coterie_core::{MemberName, PartitionGroupName, PartitionId, Run, routing};
use coterie_proto::v1;

use super::copies::AwaitedCopies;
use super::diagnosis::Diagnosis;
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::{default_group, groups, slow_parts, voters, wrong_clocks};
use crate::base::limits;
use crate::routing::cluster_view::ClusterView;

/// Reads the status from the parts that know it.
pub struct StatusCollector {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) cluster_view: ClusterView,
    pub(crate) diagnosis: Arc<Diagnosis>,
    pub(crate) awaited_copies: Arc<AwaitedCopies>,
}

impl StatusCollector {
    /// Builds the status from local knowledge, without calling any peer.
    pub(crate) fn collect(&self) -> v1::StatusResponse {
        v1::StatusResponse { members: self.members(Listing::AllSidecars), ..self.without_members() }
    }

    /// Builds the status without the other client sidecars, so that its cost does not grow with them.
    pub(crate) fn collect_without_clients(&self) -> v1::StatusResponse {
        v1::StatusResponse { members: self.members(Listing::MembersAndSelf), ..self.without_members() }
    }

    /// Builds the status without any list of sidecars.
    pub fn without_members(&self) -> v1::StatusResponse {
        let state = self.sidecar.state().borrow().clone();
        let view = self.cluster_view.view().ok();
        let identity = self.sidecar.identity();
        // A copy may not keep its ID.
        let recorded_id = identity.cluster_id.filter(|_| self.sidecar.identity_store.copy().is_none());
        let cluster_id = view.as_ref().map(|view| view.cluster_id).or(recorded_id);
        let file = default_group::from_config(&self.sidecar.config);
        let default_group = view.as_ref().and_then(|view| routing::resolve(&view.registry, file.as_ref(), None).ok());
        let partition_groups = self.partition_groups();
        v1::StatusResponse {
            member: self.sidecar.name().0.clone(),
            cluster: self.sidecar.config.cluster.clone(),
            cluster_id: cluster_id.map(|id| format!("{id:032x}")).unwrap_or_default(),
            state: state.label().to_owned(),
            reason: Some(state.reason())
                .filter(|reason| !reason.is_empty())
                .or_else(|| groups::awaited_restore(&self.sidecar, view.as_ref()?).map(str::to_owned))
                .or_else(|| groups::conflict(&self.sidecar, &self.cluster_view))
                .or_else(|| self.awaited_copies.reason())
                .or_else(|| self.first_stall(&partition_groups))
                .unwrap_or_default(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            members: Vec::new(),
            partition_groups,
            start_counter: identity.start_counter,
            // The API adds these: probes and metrics also read this status and should not pay for the scan.
            look_alike_names: Vec::new(),
            quotas: super::quotas::usage(&self.host, &self.cluster_view),
            slow_parts: slow_parts::list(&self.diagnosis),
            wrong_clocks: wrong_clocks::list(&self.diagnosis),
            default_partition_group: default_group.unwrap_or_default().0,
        }
    }

    fn first_stall(&self, groups: &[v1::PartitionGroupStatus]) -> Option<String> {
        groups.iter().find_map(|group| {
            let id = |index| PartitionId { group: group.name.as_str().into(), index };
            group.partitions.iter().find_map(|it| slow_parts::stall(&self.diagnosis, &id(it.partition), &it.leader))
        })
    }

    fn members(&self, listing: Listing) -> Vec<v1::ClusterMember> {
        let voters = match voters::management_protocol(&self.sidecar, &self.cluster_view) {
            Protocol::Raft => self.management_voters(),
            Protocol::PrimaryBackup => Vec::new(),
        };
        let describe = |name: &MemberName, member_kind, address, zone: &String| v1::ClusterMember {
            name: name.0.clone(),
            r#type: kind(member_kind).to_owned(),
            address,
            zone: zone.clone(),
            voter: voters.contains(&name.0),
            ..Default::default()
        };
        let peers = self.network.peer_monitor.peer_states();
        let mut members = BTreeMap::new();
        for (name, member) in self.sidecar.config.members.iter().filter(|(_, member)| member.is_initial) {
            let address = member.address.as_ref().map(ToString::to_string).unwrap_or_default();
            members.insert(name, describe(name, member.kind, address, &member.zone));
        }
        let view = self.cluster_view.view();
        let records: Vec<&MemberRecord> = match (&view, listing) {
            (Err(_), _) => Vec::new(),
            (Ok(view), Listing::AllSidecars) => view.registry.sidecars().collect(),
            (Ok(view), Listing::MembersAndSelf) => {
                let persistent = view.registry.members.values().filter(|record| record.kind == MemberKind::Persistent);
                persistent.chain(view.registry.sidecar(self.sidecar.name())).collect()
            }
        };
        for record in records {
            let name = &record.name;
            let member = describe(name, record.kind, record.address.clone(), &record.zone);
            let (version, retired) = (record.version.clone(), record.is_retired);
            members.insert(name, v1::ClusterMember { version, retired, ..member });
        }
        for (&name, member) in &mut members {
            member.reachable = self.network.is_up(name);
            if let Some(rejection) = peers.get(name).and_then(|peer| peer.refused.as_ref()) {
                member.refused = rejection.message.clone();
            }
        }
        members.into_values().collect()
    }

    /// Reports every partition group, the management group first.
    pub(crate) fn partition_groups(&self) -> Vec<v1::PartitionGroupStatus> {
        let mut groups = self.unverified_groups();
        self.verify_quorums(&mut groups);
        groups
    }

    /// Returns the members that host replicas and are unreachable.
    pub fn unreachable_hosts(&self, groups: &[v1::PartitionGroupStatus]) -> BTreeSet<String> {
        let mut unreachable = BTreeSet::new();
        for partition in groups.iter().flat_map(|group| &group.partitions) {
            unreachable.extend(unreachable_replicas(&self.network, partition).cloned());
        }
        unreachable
    }

    /// Reports each partition from its local replica, or else from the cluster view.
    fn unverified_groups(&self) -> Vec<v1::PartitionGroupStatus> {
        let mut groups = Vec::new();
        let (system, view) = (PartitionId::system(), self.cluster_view.view());
        let replicas = self.management_voters();
        if !replicas.is_empty() || self.cluster_view.leader(&system).is_some() {
            let known = view.as_ref().ok();
            let leaving = known.and_then(|view| Some(leaving(&view.registry, view.registry.partition(&system)?.1)));
            let known = self.partition(&system, replicas);
            groups.push(v1::PartitionGroupStatus {
                name: PartitionGroupName::SYSTEM.to_owned(),
                r#type: protocol_label(voters::management_protocol(&self.sidecar, &self.cluster_view)).to_owned(),
                partitions: vec![v1::PartitionStatus { leaving: leaving.unwrap_or_default(), ..known }],
                state: "running".to_owned(),
            });
        }
        let Ok(view) = view else { return groups };
        for (name, record) in &view.registry.partition_groups {
            let partitions: Vec<_> = (1..)
                .zip(&record.partitions)
                .map(|(index, record)| {
                    let id = PartitionId { group: name.clone(), index };
                    let replicas = record.replicas.iter().map(|(member, _)| member.0.clone()).collect();
                    let known = self.partition(&id, replicas);
                    let (in_sync, data_losses) = match &record.configuration {
                        Some(recorded) => (in_sync(&view.registry, recorded), recorded.losses),
                        None => (Vec::new(), known.data_losses),
                    };
                    let leaving = leaving(&view.registry, record);
                    v1::PartitionStatus { in_sync, data_losses, leaving, ..known }
                })
                .collect();
            let forming = partitions.iter().any(|partition| partition.leader.is_empty());
            groups.push(v1::PartitionGroupStatus {
                name: name.0.clone(),
                r#type: protocol_label(record.protocol).to_owned(),
                partitions,
                state: if forming { "forming" } else { "running" }.to_owned(),
            });
        }
        groups
    }

    /// Clears `has_quorum` where too few replicas are reachable. Only a leader knows that it has a quorum: a follower may
    /// hear from the leader of a minority, and a sidecar without a replica remembers the last leader.
    fn verify_quorums(&self, groups: &mut [v1::PartitionGroupStatus]) {
        let own = self.sidecar.name().as_str();
        for group in groups {
            for partition in &mut group.partitions {
                let down: Vec<&String> = unreachable_replicas(&self.network, partition).collect();
                let has_enough = match group.r#type == protocol_label(Protocol::Raft) {
                    true => 2 * down.len() < partition.replicas.len().max(1),
                    false => !down.contains(&&partition.leader),
                };
                partition.has_quorum &= has_enough || partition.leader == own;
            }
        }
    }

    /// Returns the management group's voters, as far as this member knows them.
    fn management_voters(&self) -> Vec<String> {
        let view = self.cluster_view.view();
        if let Ok(view) = &view
            && let Some((_, partition)) = view.registry.partition(&PartitionId::system())
        {
            return partition.replicas.iter().map(|(member, _)| member.0.clone()).collect();
        }
        match self.sidecar.identity().formation {
            Some(formation) => formation.voters.into_iter().map(|voter| voter.member).collect(),
            None => self.sidecar.listed_voters().iter().map(|member| member.0.clone()).collect(),
        }
    }

    fn partition(&self, id: &PartitionId, replicas: Vec<String>) -> v1::PartitionStatus {
        let leading = self.cluster_view.leader(id);
        let local = self.host.partitions.get(id);
        let (mut leader, mut term) = leading.map(|leading| (leading.member.0, leading.term)).unwrap_or_default();
        let (mut applied, mut has_quorum, mut read_only, mut data_losses) = (0, !leader.is_empty(), None, 0);
        if let Some(local) = &local {
            let now = local.leadership().borrow().clone();
            leader = now.leader.map(|leader| leader.0).unwrap_or_default();
            term = now.term;
            applied = local.applied().borrow().index;
            read_only = local.read_only_reason();
            data_losses = local.with_machine(|machine| machine.recoveries());
            has_quorum = if now.leading { now.has_quorum } else { local.silent_ms() < limits::STALE_MS };
        }
        let read_only = read_only.or_else(|| slow_parts::stall(&self.diagnosis, id, &leader));
        v1::PartitionStatus {
            partition: id.index,
            leader,
            term,
            replicas,
            applied,
            local: local.is_some(),
            has_quorum,
            read_only: read_only.unwrap_or_default(),
            data_losses,
            ..v1::PartitionStatus::default()
        }
    }
}

/// The sidecars that a status lists.
#[derive(Clone, Copy)]
enum Listing {
    AllSidecars,
    MembersAndSelf,
}

/// Returns the public label of a member kind.
pub(crate) fn kind(kind: MemberKind) -> &'static str {
    match kind {
        MemberKind::Persistent => "persistent",
        MemberKind::Ephemeral => "ephemeral",
    }
}

fn unreachable_replicas<'a>(
    network: &PeerNetwork,
    partition: &'a v1::PartitionStatus,
) -> impl Iterator<Item = &'a String> {
    partition.replicas.iter().filter(|member| !network.is_up(&member.as_str().into()))
}

/// Returns the members that still host a replica that is moving away.
fn leaving(registry: &ClusterRegistry, partition: &PartitionRecord) -> Vec<String> {
    partition.leaving_members(&registry.members).into_iter().map(|member| member.0.clone()).collect()
}

/// Returns the members whose replicas are in sync.
fn in_sync(registry: &ClusterRegistry, recorded: &Configuration) -> Vec<String> {
    let members = registry.members.values();
    members.filter(|member| recorded.in_sync.contains(&Run(member.run))).map(|member| member.name.0.clone()).collect()
}
