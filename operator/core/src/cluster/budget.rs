//! PodDisruptionBudgets: the operator's and the user's. Kubernetes does not evict a pod that two of them select.

use coterie_crds::cluster::DisruptionBudget;
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelectorRequirement;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::observed::{ObservedState, UserBudget};
use super::rollout;
use super::validate::ValidatedCluster;
use crate::condition::{self, Warning};
use crate::names;
use crate::ownership::metadata;

/// Returns whether the operator provides the budget of these pods. Dedicated pods lack the application's labels, so
/// they keep the operator's budget unless a user's budget selects them.
pub(super) fn is_managed(cluster: &ValidatedCluster, observed: &ObservedState) -> bool {
    cluster.disruption_budget == DisruptionBudget::Managed || (cluster.dedicated.is_some() && !is_covered(observed))
}

fn is_covered(observed: &ObservedState) -> bool {
    observed.budgets.iter().flat_map(|budget| &budget.pods).any(|pod| observed.pods.contains_key(pod))
}

/// Builds the operator's budget. It allows one eviction while every partition has all its replicas, and none otherwise.
/// An unready pod counts too, because its sidecar may vote while its application is down. So unready pods can all be
/// evicted only if no sidecar runs in any of them. Otherwise `eviction` exempts them one by one.
pub(super) fn build(cluster: &ValidatedCluster, observed: &ObservedState) -> PodDisruptionBudget {
    let allowed = if observed.view.is_healthy() { 1 } else { 0 };
    let policy = if allows_all_unready(observed) { "AlwaysAllow" } else { "IfHealthyBudget" };
    let mut selector = cluster.selector();
    selector.match_expressions.get_or_insert_default().push(LabelSelectorRequirement {
        key: names::EVICTABLE_LABEL.to_owned(),
        operator: "DoesNotExist".to_owned(),
        values: None,
    });
    PodDisruptionBudget {
        metadata: metadata(&cluster.owner(), names::disruption_budget(&cluster.set_name())),
        spec: Some(PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(allowed)),
            selector: Some(selector),
            unhealthy_pod_eviction_policy: Some(policy.to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    }
}

/// Returns whether there are unready pods, and no sidecar runs in any of them.
pub(super) fn allows_all_unready(observed: &ObservedState) -> bool {
    let mut unready = observed.pods.values().filter(|pod| !pod.is_ready).peekable();
    unready.peek().is_some() && unready.all(|pod| !pod.is_sidecar_running)
}

/// Returns whether more than one budget selects this pod.
pub(super) fn has_conflict(cluster: &ValidatedCluster, observed: &ObservedState, pod: &String) -> bool {
    let of_users = observed.budgets.iter().filter(|budget| budget.pods.contains(pod)).count();
    of_users + usize::from(cluster.disruption_budget == DisruptionBudget::Managed) > 1
}

/// Describes the budgets that overlap, with the fix.
pub(super) fn conflict(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<String> {
    let overlaps = |budget: &&UserBudget| budget.pods.iter().any(|pod| has_conflict(cluster, observed, pod));
    let names = condition::list_all(observed.budgets.iter().filter(overlaps).map(|budget| &budget.name), ", ")?;
    let (own, fix) = match cluster.disruption_budget {
        DisruptionBudget::Managed => {
            (" and the operator's", "delete yours, or set spec.disruptionBudget to External to keep it")
        }
        DisruptionBudget::External => ("", "delete all but one"),
    };
    let effect = "so Kubernetes rejects every eviction, and rollouts and drains stop";
    Some(format!("pods have more than one PodDisruptionBudget ({names}{own}), {effect}: {fix}"))
}

/// Describes a user's budget that blocks the rollout permanently or beyond the progress deadline, with the fix.
pub(super) fn blocker(cluster: &ValidatedCluster, observed: &ObservedState, now: Timestamp) -> Option<String> {
    let next = rollout::next_evictions(cluster, observed).pop()?;
    let budget = observed.budgets.iter().find(|budget| budget.pods.contains(&next))?;
    let is_overdue = |since: Timestamp| now.as_second() - since.as_second() > cluster.progress_deadline_seconds;
    let is_stalled = budget.exhausted_since.is_some_and(is_overdue)
        && observed.pods.values().filter_map(|pod| pod.since).all(is_overdue);
    let fix = match (budget.forbids_evictions, is_stalled, observed.pods.get(&next)?.is_ready) {
        (true, ..) => "give it maxUnavailable: 1",
        (false, true, true) => "repair or remove the unready pods that it selects",
        (false, true, false) if !budget.allows_unready => "give it unhealthyPodEvictionPolicy: AlwaysAllow",
        (false, ..) => return None,
    };
    Some(format!("PodDisruptionBudget {} allows no eviction, so the rollout stops: {fix}", budget.name))
}

/// Warns when the budget is External and no budget selects the pods.
pub(super) fn warning(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<Warning> {
    let message = "no PodDisruptionBudget selects the pods, so a drain can take the quorum: create one with maxUnavailable: 1, or set spec.disruptionBudget to Managed";
    let is_missing = !is_managed(cluster, observed) && !observed.pods.is_empty() && !is_covered(observed);
    is_missing.then(|| (Reason::NoDisruptionBudget, message.to_owned()))
}
