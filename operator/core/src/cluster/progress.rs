//! Planned changes, and the condition Progressing.
//!
//! A planned change begins when the pods differ from the spec. It ends when all of them are ready and in sync again. Its last
//! pod looks like one that restarts after a failure, so the previous status is what tells the two apart.

use std::collections::BTreeSet;

use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::observed::ObservedState;
use super::status_input::StatusInput;
use super::validate::ValidatedCluster;
use super::{expiry, hibernation, rollout};
use crate::condition::{self, ConditionUpdate};
use crate::members::Partition;

/// Returns the planned change that a Cluster's conditions show.
pub fn planned_reason(conditions: &[Condition]) -> Option<Reason> {
    let progressing = condition::find(conditions, ConditionType::Progressing)?;
    [Reason::Creating, Reason::Resizing, Reason::RollingOut, Reason::Scaling, Reason::Hibernating, Reason::Resuming]
        .into_iter()
        .find(|reason| progressing.reason == *reason)
}

/// Returns the condition Progressing for a change that is in progress.
fn progressing(reason: Reason, message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::Progressing, true, reason, message)
}

/// Returns the planned change that is in progress.
pub(super) fn planned_change(
    input: StatusInput<'_>,
    wanted: u32,
    ready: usize,
    is_blocked: bool,
) -> Option<ConditionUpdate> {
    let StatusInput { cluster, observed, desired, previous, .. } = input;
    let update = |reason, message: String| Some(progressing(reason, message));
    if hibernation::is_reported(previous)
        || (hibernation::state(previous) == Reason::Resuming
            && (ready < wanted as usize || !observed.view.is_healthy()))
    {
        return update(Reason::Resuming, format!("resuming from hibernation: {ready} of {wanted} pods are ready"));
    }
    let ongoing =
        if previous.members.is_empty() { Some(Reason::Creating) } else { planned_reason(&previous.conditions) };
    let is_observed = observed.stateful_set.as_ref().is_some_and(|set| set.is_observed && !set.is_deleted);
    if observed.pods.is_empty() && !is_observed {
        return update(Reason::Creating, "the pods are being created".to_owned());
    }
    if let Some(resize) = &desired.set.resize {
        return update(Reason::Resizing, format!("volumes are being resized to {}", resize.size));
    }
    let outdated = rollout::outdated_count(observed);
    if outdated > 0 {
        let view = observed.view.for_set(&cluster.name, false);
        let growing = rollout::growing_partitions(cluster, &view).pop();
        let wait = growing.map(|it| format!("; the pods that host {} wait until it has more replicas", it.name));
        let message = format!("{outdated} of {wanted} pods still run an earlier spec{}", wait.unwrap_or_default());
        return update(Reason::RollingOut, message);
    }
    if wanted > cluster.replicas && !is_blocked {
        let leaving = (cluster.replicas..wanted).map(|index| cluster.pod(index)).collect::<Vec<_>>().join(", ");
        return update(Reason::Scaling, format!("{leaving} stop once their partitions are on other members"));
    }
    if observed.pods.len() > wanted as usize || ![0, wanted as usize].contains(&previous.members.len()) {
        return update(Reason::Scaling, format!("scaling to {wanted} pods"));
    }
    // Which pods are outdated is unknown until the StatefulSet controller has seen the change.
    if !is_observed {
        let reason = ongoing.unwrap_or(Reason::RollingOut);
        return update(reason, "the spec has changed, and the pods are being updated".to_owned());
    }
    if !desired.set.replica_changes.is_empty() {
        return update(Reason::Scaling, format!("scaling to {} voters", cluster.voters));
    }
    let reason = ongoing?;
    if ready < wanted as usize {
        return update(reason, format!("{ready} of {wanted} pods are ready"));
    }
    update(reason, "replicas are catching up".to_owned())
        .filter(|_| observed.view.has_reports() && !observed.view.is_healthy())
}

/// Returns whether a member's pod is stopping or starting, within the deadline and without a sign of failure.
pub(super) fn is_in_transition(
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    member: &str,
    now: Timestamp,
) -> bool {
    let own = observed.pods.get(member);
    let Some(pod) = own.or_else(|| observed.others.get(member)) else { return observed.pod_create_error.is_none() };
    let is_outdated = own.is_some()
        && observed.stateful_set.as_ref().is_some_and(|set| set.is_observed && set.update_revision != pod.revision);
    let is_in_time =
        pod.since.is_some_and(|since| now.as_second() - since.as_second() <= cluster.progress_deadline_seconds);
    is_in_time && pod.problem.is_none() && (pod.is_terminating || !(is_outdated || pod.has_restarted))
}

/// Returns the members whose replicas lag only because their pods are stopping or starting.
pub fn restarting(cluster: &ValidatedCluster, observed: &ObservedState, now: Timestamp) -> BTreeSet<String> {
    let lagging = observed.view.lagging().into_iter();
    lagging.filter(|member| is_in_transition(cluster, observed, member, now)).cloned().collect()
}

/// Returns the condition Progressing.
pub(super) fn condition(
    observed: &ObservedState,
    change: Option<ConditionUpdate>,
    wanted: u32,
    ready: usize,
) -> ConditionUpdate {
    if let Some(update) = change.or_else(|| expiry::ca_rotation(observed)) {
        return update;
    }
    if ready < wanted as usize {
        return progressing(Reason::Starting, format!("{ready} of {wanted} pods are ready"));
    }
    if let Some(moving) = observed.view.list_partitions(Partition::is_moving) {
        return progressing(Reason::Moving, format!("partitions are moving to other members ({moving})"));
    }
    settled()
}

/// Returns the condition Progressing of a Cluster that should have no pods, from its condition Hibernated.
pub(super) fn while_asleep(observed: &ObservedState, hibernated: &ConditionUpdate) -> ConditionUpdate {
    match hibernated.reason {
        Reason::Hibernating => progressing(Reason::Hibernating, &hibernated.message),
        _ => expiry::ca_rotation(observed).unwrap_or_else(settled),
    }
}

fn settled() -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::Progressing, false, Reason::Settled, "no change is in progress")
}

/// Returns whether pods are being added or removed, or partitions are moving.
pub fn is_scaling(conditions: &[Condition]) -> bool {
    condition::find(conditions, ConditionType::Progressing)
        .is_some_and(|it| it.status == "True" && (it.reason == Reason::Scaling || it.reason == Reason::Moving))
}
