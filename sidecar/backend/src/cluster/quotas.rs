//! A member's part in the quotas of the partition groups that it hosts: it sets the memory quota on their replicas, learns
//! the usage of their other partitions, trims what they retain, and reports their usage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use coterie_core::command::{Command, Envelope, RegistryOp};
use coterie_core::machine::Machine;
use coterie_core::quota::{Allowance, ChargedMemory, Retention};
use coterie_core::{MemberName, PartitionGroupName, PartitionId};
use coterie_proto::v1;
use coterie_replication::{MemoryQuota, Partition};

use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::replica_reports;
use crate::base::limits;
use crate::routing::cluster_view::{ClusterView, RegistryView};
use crate::routing::location::address;
use crate::routing::router::Router;

const INTERVAL: Duration = Duration::from_millis(limits::QUOTA_INTERVAL_MS);
/// The commands that trim one partition in an interval. They drop more names than it can create in that time.
const TRIMS_MAX: usize = 64;

/// Gives the local replicas the memory quotas of the cluster view, where those differ.
pub(super) fn apply(host: &ReplicaHost, cluster_view: &ClusterView) {
    let Ok(view) = cluster_view.view() else { return };
    for (group, replicas) in hosted_groups(host) {
        let bytes = view.registry.quota(&group).memory_bytes;
        if replicas.iter().any(|replica| replica.memory_quota().map(|quota| quota.bytes) != bytes) {
            let remote = replicas.iter().find_map(Partition::memory_quota).map(|quota| quota.remote);
            MemoryQuota::set(&replicas, bytes, Allowance::of(&view.registry, &group), remote.unwrap_or_default());
        }
    }
}

/// Keeps the usage of remote partitions current. One whose leader does not respond counts as it last did.
pub(crate) async fn follow_usage(
    sidecar: Arc<LocalSidecar>,
    host: Arc<ReplicaHost>,
    network: Arc<PeerNetwork>,
    cluster_view: ClusterView,
) {
    let mut remote = BTreeMap::<PartitionId, ChargedMemory>::new();
    // An allowance tests every identity against the group's rules, so it is kept until the registry changes.
    let (mut allowances, mut allowances_view) = (BTreeMap::new(), Weak::new());
    loop {
        let wanted = remote_partitions(&host, &*wait_for_memory_quota(&cluster_view).await);
        let leader = |id| cluster_view.leader(id).map(|leader| leader.member);
        let leaders: BTreeSet<MemberName> = wanted.iter().filter_map(leader).collect();
        for ((member, id), report) in replica_reports::ask(&network, leaders).await {
            if cluster_view.leader(&id).is_some_and(|leader| leader.member == member) {
                let used = ChargedMemory { bytes: report.memory_bytes, coordination_bytes: report.coordination_bytes };
                remote.insert(id, used);
            }
        }
        remote.retain(|id, _| wanted.contains(id) && host.partitions.get(id).is_none());

        if let Ok(view) = cluster_view.view() {
            if allowances_view.as_ptr() != Arc::as_ptr(&view) {
                (allowances, allowances_view) = (BTreeMap::new(), Arc::downgrade(&view));
            }
            for (group, replicas) in hosted_groups(&host) {
                let others = remote.iter().filter(|(id, _)| id.group == group).map(|(_, used)| *used).sum();
                let bytes = view.registry.quota(&group).memory_bytes;
                let allowance = allowances.entry(group).or_insert_with_key(|it| Allowance::of(&view.registry, it));
                MemoryQuota::set(&replicas, bytes, *allowance, others);
            }
        }
        sidecar.ticker.next_multiple(INTERVAL).await;
    }
}

/// Returns the partitions that share a memory quota with a local replica, and have none here.
fn remote_partitions(host: &ReplicaHost, view: &RegistryView) -> BTreeSet<PartitionId> {
    let mut hosted = hosted_groups(host);
    hosted.retain(|group, _| view.registry.quota(group).memory_bytes.is_some());
    let all = view.registry.partitions().map(|(id, ..)| id);
    all.filter(|id| hosted.contains_key(&id.group) && host.partitions.get(id).is_none()).collect()
}

/// Holds the partitions that this member leads to their [`Retention`].
pub(crate) async fn trim_retained(sidecar: Arc<LocalSidecar>, host: Arc<ReplicaHost>, router: Router) {
    let mut checked = BTreeMap::new();
    loop {
        sidecar.ticker.next_multiple(INTERVAL).await;
        let view = wait_for_memory_quota(router.cluster_view()).await;

        let before = std::mem::take(&mut checked);
        for (id, partition) in host.partitions.all().into_iter().filter(|(_, it)| it.is_leading()) {
            let partitions = view.registry.group(&id.group).map_or(1, |group| group.partitions.len());
            let Some(retention) = Retention::under(&view.registry.quota(&id.group), partitions) else { continue };

            if let Some(quota) = partition.memory_quota() {
                forget_outcomes(&partition, quota.allowance.outcomes_bytes_max(quota.bytes)).await;
            }

            let state = (retention, partition.with_machine(|machine| machine.revision()));
            if before.get(&id) == Some(&state) || trim(&router, &partition, retention).await {
                checked.insert(id, state);
            }
        }
    }
}

/// Holds the outcomes that the partitions remember to their share of this member's memory, with or without a quota.
pub(crate) async fn bound_outcomes(sidecar: Arc<LocalSidecar>, host: Arc<ReplicaHost>) {
    loop {
        sidecar.ticker.next_multiple(INTERVAL).await;
        let partitions = host.partitions.all();
        let sizes = partitions.iter().map(|(_, partition)| partition.with_machine(Machine::outcomes_bytes));
        let Some(bytes_max) = host.capacity.memory().outcomes_bytes_max(sizes.collect()) else { continue };

        for (_, partition) in partitions.iter().filter(|(_, partition)| partition.is_leading()) {
            forget_outcomes(partition, bytes_max).await;
        }
    }
}

async fn forget_outcomes(partition: &Partition, bytes_max: u64) {
    for _ in 0..TRIMS_MAX {
        let Some(command) = partition.with_machine(|machine| machine.forgetting_due(bytes_max)) else { return };

        let body = Envelope { request: None, command }.encode().into();
        if let Err(error) = partition.propose_from_reserve(body, Duration::from_millis(limits::STALL_MS)).await {
            return tracing::debug!(partition = %partition.id(), ?error, "forgetting outcomes failed, retrying");
        }
    }
}

/// Returns whether nothing is left to trim.
async fn trim(router: &Router, partition: &Partition, retention: Retention) -> bool {
    for _ in 0..TRIMS_MAX {
        let Ok(as_of) = router.cluster_view().view().map(|view| view.revision) else { break };
        let due = partition.with_machine(|machine| machine.trim_due(retention.unused_names, retention.result_bytes));
        let Some(trim) = due else { return true };

        // The records go first. One without its group could not be deleted, and a name in use is recorded again.
        let addresses: Vec<_> = trim.names.iter().map(|name| address(&partition.id().group, name)).collect();
        if !addresses.is_empty() {
            let op = RegistryOp::EvictPrimitives { addresses, as_of };
            if let Err(rejection) = router.write_registry(op, router.attempt_deadline()).await {
                tracing::debug!(partition = %partition.id(), %rejection, "evicting records before a trim failed");
                break;
            }
        }

        let body = Envelope { request: None, command: Command::Trim(trim) }.encode().into();
        if let Err(error) = partition.propose_from_reserve(body, Duration::from_millis(limits::STALL_MS)).await {
            tracing::debug!(partition = %partition.id(), ?error, "trimming failed, retrying");
            break;
        }
    }
    false
}

/// Reports the quotas of the partition groups with a local replica.
pub(super) fn usage(host: &ReplicaHost, cluster_view: &ClusterView) -> Vec<v1::QuotaUsage> {
    hosted_groups(host).values().flat_map(|replicas| usage_of_group(cluster_view, &replicas[0])).collect()
}

/// Reports the quotas of a replica's partition group.
pub(super) fn usage_of_group(cluster_view: &ClusterView, replica: &Partition) -> Vec<v1::QuotaUsage> {
    let Ok(view) = cluster_view.view() else { return Vec::new() };
    let (registry, group) = (&view.registry, &replica.id().group);
    let quota = registry.quota(group);
    let usage = |resource: &str, used, limit| v1::QuotaUsage {
        partition_group: group.0.clone(),
        resource: resource.to_owned(),
        used,
        limit,
    };

    let memory = replica.memory_quota().map(|quota| usage("memory", quota.used().bytes, quota.bytes));
    let names = quota.names.map(|limit| usage("names", registry.primitive_count(group) as u64, limit.into()));
    let clients =
        quota.client_sidecars.map(|limit| usage("client_sidecars", registry.client_count(group) as u64, limit.into()));
    [memory, names, clients].into_iter().flatten().collect()
}

async fn wait_for_memory_quota(cluster_view: &ClusterView) -> Arc<RegistryView> {
    let has_one = |view: &RegistryView| view.registry.tenancies.values().any(|it| it.quota.memory_bytes.is_some());
    cluster_view.wait_for(has_one).await
}

fn hosted_groups(host: &ReplicaHost) -> BTreeMap<PartitionGroupName, Vec<Partition>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (id, partition) in host.partitions.all() {
        groups.entry(id.group).or_default().push(partition);
    }
    groups
}
