//! Warns when the quotas of a Cluster's tenants do not keep them from stopping each other's writes.

use coterie_core::capacity::MemoryUsage;
use coterie_core::limits::PRIMITIVES_MAX;
use coterie_core::quota::PEAK_PER_QUOTA;
use coterie_core::tenancy::Quota;
use coterie_crds::reason::Reason;

use super::validate::ValidatedCluster;
use crate::condition::{self, Warning};
use crate::members::{Group, MembersView, SYSTEM};
use crate::quantity;

const MIB: u64 = 1 << 20;

/// Returns the warnings. A Cluster without rules and quotas has none, and neither has one with a single group.
pub(super) fn warnings(cluster: &ValidatedCluster, view: &MembersView) -> Vec<Warning> {
    let groups = || view.groups().values().filter(|group| group.spec.name != SYSTEM);
    if groups().count() < 2 || groups().all(|group| view.tenancy(&group.spec.name).is_none()) {
        return Vec::new();
    }

    let quota = |group: &Group| view.tenancy(&group.spec.name).map(|tenancy| tenancy.quota).unwrap_or_default();
    let quotas: Vec<(&Group, Quota)> = groups().map(|group| (group, quota(group))).collect();
    [memory(cluster, &quotas), names(&quotas), missing(cluster, &quotas)].into_iter().flatten().collect()
}

fn hosts(pod: &String, group: &Group) -> bool {
    group.states.values().any(|state| state.replicas.contains(pod))
}

fn memory(cluster: &ValidatedCluster, quotas: &[(&Group, Quota)]) -> Option<Warning> {
    // Kubernetes takes 0 as no limit.
    let limit_bytes = quantity::bytes(&cluster.sidecar.resources["limits"]["memory"]).filter(|bytes| *bytes > 0);
    let budget = MemoryUsage { limit_bytes, ..MemoryUsage::default() }.budget_bytes()?;

    // All of a group's data may be in one partition.
    let peak = |pod: String| {
        let hosted = quotas.iter().filter(|(group, _)| hosts(&pod, group));
        let sum = hosted.filter_map(|(_, quota)| quota.memory_bytes).fold(0, u64::saturating_add);
        sum.saturating_mul(PEAK_PER_QUOTA)
    };
    let peak = cluster.data_pods().map(|index| peak(cluster.pod(index))).max().filter(|peak| *peak > budget)?;

    let message = format!(
        "the partition groups of a member may take {} MiB, which is {PEAK_PER_QUOTA} times their memory quotas, and its budget is {} MiB: lower the quotas, or raise spec.sidecar.resources.limits.memory",
        peak.div_ceil(MIB),
        budget / MIB
    );
    Some((Reason::QuotasExceedCapacity, message))
}

fn names(quotas: &[(&Group, Quota)]) -> Option<Warning> {
    let sum: u64 = quotas.iter().filter_map(|(_, quota)| quota.names).map(u64::from).sum();
    let message = || format!("the quotas allow {sum} names, and a Cluster holds {PRIMITIVES_MAX}: lower the quotas");
    (sum > PRIMITIVES_MAX as u64).then(|| (Reason::QuotasExceedCapacity, message()))
}

fn missing(cluster: &ValidatedCluster, quotas: &[(&Group, Quota)]) -> Option<Warning> {
    let shares_memory = |group| cluster.data_pods().any(|index| hosts(&cluster.pod(index), group));
    let unlimited = quotas
        .iter()
        .filter(|(group, quota)| quota.names.is_none() || (quota.memory_bytes.is_none() && shares_memory(group)));
    let listed = condition::list_some(unlimited.map(|(group, _)| &group.spec.name), ", ")?;

    let fix = "set spec.quota.memory and spec.quota.names in their PartitionGroups";
    let message = format!("partition groups without a quota can stop the writes of all others ({listed}): {fix}");
    Some((Reason::QuotaMissing, message))
}
