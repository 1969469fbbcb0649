//! Chooses the next outdated pod to replace.
//!
//! The StatefulSet uses `OnDelete`, because its own rolling update goes by ordinal and would stop the second of three
//! members while the first is down. Here the order depends on each pod's role:
//!
//! | state of the Cluster | what is replaced |
//! |---|---|
//! | an up-to-date pod is down | nothing: the template may be wrong |
//! | a partition has no quorum, or no member responds | every outdated pod whose sidecar is down and has no last copy: this loses nothing, and waiting might never end |
//! | a member is down or catching up | that member, if it is outdated and all other data members are up; otherwise nothing |
//! | sidecars are more than one minor version newer than the operator, whose image they would get | nothing: that image may not read their data |
//! | the application of an up-to-date pod is unready | only an outdated pod that is unready too |
//! | a partition is growing to survive a failure | as below, but no ready pod that hosts the partition |
//! | healthy | one outdated pod: an unready one, or else the one that leads least, the management leader last |
//!
//! The shell requests an eviction, so the PodDisruptionBudget can still deny it.

use super::configuration;
use super::observed::ObservedState;
use super::validate::ValidatedCluster;
use crate::members::{MembersView, SYSTEM};
use crate::names;

/// With this many replicas, a partition keeps its quorum while one of them restarts.
const FAULT_TOLERANT_REPLICAS: u32 = 3;

/// Returns the names of the outdated pods to evict.
pub fn next_evictions(cluster: &ValidatedCluster, observed: &ObservedState) -> Vec<String> {
    let ObservedState { stateful_set, pods, view, .. } = observed;
    let Some(set) =
        stateful_set.as_ref().filter(|set| set.is_observed && !set.is_deleted && !set.update_revision.is_empty())
    else {
        return Vec::new();
    };
    let outdated =
        |pod: &str| pods.get(pod).is_some_and(|pod| !pod.is_terminating && pod.revision != set.update_revision);
    let down = |pod: &str| pods.get(pod).is_none_or(|pod| pod.is_terminating || !pod.is_sidecar_ready);
    let all: Vec<String> = (0..set.replicas).map(|index| cluster.pod(index)).collect();
    // No pod is ready before the restore, which may need the new spec, for example for more memory.
    if view.awaits_restore() == Some(true) {
        return all.into_iter().filter(|pod| outdated(pod) && down(pod)).collect();
    }
    if all.iter().any(|pod| !outdated(pod) && down(pod)) {
        return Vec::new();
    }
    let down_pods: Vec<String> = all.iter().filter(|pod| down(pod)).cloned().collect();
    if !view.is_available() {
        return down_pods.into_iter().filter(|pod| !view.has_last_copy(pod)).collect();
    }
    if !down_pods.is_empty() {
        // A member that is catching up already votes, and the quorum may depend on it while another voter is down.
        let stores_data =
            |pod: &&String| names::index(&cluster.set_name(), pod).is_some_and(|index| cluster.stores_data(index));
        let are_others_up = |pod: &String| all.iter().filter(stores_data).all(|other| other == pod || !down(other));
        return down_pods.into_iter().find(are_others_up).into_iter().collect();
    }
    let is_far_downgrade = || {
        cluster.sidecar.is_default_image
            && observed.skewed_members(cluster.operator_version).iter().any(|it| it.is_newer)
    };
    if !view.is_healthy() || is_far_downgrade() {
        return Vec::new();
    }
    let is_ready = |pod: &str| pods.get(pod).is_some_and(|pod| pod.is_ready);
    // An up-to-date pod has an unready application. The new template may be wrong, so no ready pod is replaced.
    if all.iter().any(|pod| !outdated(pod) && !is_ready(pod)) {
        return all.into_iter().find(|pod| outdated(pod) && !is_ready(pod)).into_iter().collect();
    }
    let order = |pod: &String| {
        (is_ready(pod), view.leadership_weight(pod), std::cmp::Reverse(names::index(&cluster.set_name(), pod)))
    };
    // An unready pod does not wait: it uses up the budget, which may block the pods that are to get the replicas.
    let growing = growing_partitions(cluster, view);
    let must_wait = |pod: &String| is_ready(pod) && growing.iter().any(|partition| partition.hosts.contains(pod));
    all.into_iter().filter(|pod| outdated(pod) && !must_wait(pod)).min_by_key(order).into_iter().collect()
}

/// A partition that is to get further replicas, and may stop serving if a host restarts before it has them.
pub(super) struct GrowingPartition<'a> {
    /// `group/number`.
    pub(super) name: String,
    hosts: &'a [String],
}

/// Returns the partitions whose hosts a rollout leaves running. For the Cluster's own groups the spec counts, because the
/// members learn of more voters only once the new pods have registered.
pub(super) fn growing_partitions<'a>(cluster: &ValidatedCluster, view: &'a MembersView) -> Vec<GrowingPartition<'a>> {
    let mut of_spec = configuration::replicas(cluster);
    of_spec.insert(SYSTEM.to_owned(), cluster.voters);

    let mut growing = Vec::new();
    for (name, group) in view.groups() {
        let possible_hosts = match group.spec.members.len() {
            0 => cluster.replicas.min(cluster.data_members).max(cluster.voters) as usize,
            listed => listed,
        };
        let replicas = of_spec.get(name).copied().unwrap_or(group.spec.replicas);
        let needed = possible_hosts.min(replicas.min(FAULT_TOLERANT_REPLICAS) as usize);

        // Further partition sets have replica counts of their own.
        for (index, state) in group.states.range(..=group.spec.partitions) {
            let complete = state.replicas.iter().chain(&state.leaving).filter(|host| !state.coming.contains(host));
            if complete.count() < needed {
                growing.push(GrowingPartition { name: format!("{name}/{index}"), hosts: &state.replicas });
            }
        }
    }
    growing
}

/// A transfer of one partition's leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeadershipTransfer {
    /// The partition group.
    pub partition_group: String,
    /// The partition's number.
    pub partition: u32,
    /// The current leader.
    pub from: String,
    /// The next leader.
    pub to: String,
}

/// Returns the transfers from the pods in `evicted` to pods that are already up to date, so that leadership moves only
/// once. Without such a pod, the sidecar chooses a successor when it stops.
pub fn transfers(observed: &ObservedState, evicted: &[String]) -> Vec<LeadershipTransfer> {
    let ObservedState { stateful_set, pods, view, .. } = observed;
    let Some(set) = stateful_set else { return Vec::new() };
    let is_replaced = |pod: &&String| {
        pods.get(*pod)
            .is_some_and(|pod| pod.revision == set.update_revision && pod.is_sidecar_ready && !pod.is_terminating)
    };
    let mut transfers: Vec<LeadershipTransfer> = Vec::new();
    for (group, index, state) in view.partitions() {
        let Some(from) = state.leader.as_ref().filter(|leader| evicted.contains(leader)) else { continue };
        let can_lead = |member: &&String| !state.lagging.contains(member) && !state.coming.contains(member);
        let assigned = |member: &String| transfers.iter().filter(|transfer| transfer.to == *member).count();
        let candidates = state.replicas.iter().filter(can_lead).filter(is_replaced);
        if let Some(to) = candidates.min_by_key(|member| view.leadership_weight(member) + assigned(member)) {
            let (partition_group, from, to) = (group.to_owned(), from.clone(), to.clone());
            transfers.push(LeadershipTransfer { partition_group, partition: index, from, to });
        }
    }
    transfers
}

/// Returns the number of pods that run an earlier template.
pub fn outdated_count(observed: &ObservedState) -> usize {
    let Some(set) = observed.stateful_set.as_ref().filter(|set| set.is_observed) else { return 0 };
    observed.pods.values().filter(|pod| pod.revision != set.update_revision).count()
}
