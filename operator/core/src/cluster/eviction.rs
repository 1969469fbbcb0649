//! Which pods may be evicted. A PodDisruptionBudget knows only whether a whole pod is ready, so it cannot say "any one
//! of these unready pods, whose sidecars all vote". The operator judges the eviction of an unready pod when it is
//! requested, and exempts that pod from the budget with a label.
//!
//! | the pod | its eviction |
//! |---|---|
//! | is ready | is left to the budget, which also protects the application |
//! | runs no sidecar, or hosts no replica | is harmless |
//! | shares its partitions only with members that are up and in sync | is safe, for one pod at a time |
//! | any other | is unsafe |

use std::collections::{BTreeMap, BTreeSet};

use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use jiff::Timestamp;

use super::budget;
use super::observed::{ObservedState, Pod};
use super::validate::ValidatedCluster;
use crate::condition::{self, ConditionUpdate};
use crate::members::Partition;
use crate::names;

/// How long an exemption counts without a new verdict. The eviction follows it at once.
const EXEMPTION_SECONDS: i64 = 5;
/// How long an exempted pod that still exists keeps the turn. The API server ends a request after a minute.
const TURN_SECONDS: i64 = 60 + EXEMPTION_SECONDS;

/// What the eviction of an unready pod does to the partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It stops no replica.
    Harmless,
    /// It is safe if no other pod is evicted at the same time.
    SafeAlone,
    /// It could cost a quorum. Holds the cause.
    Unsafe(String),
}

/// Judges the eviction of an unready pod.
pub fn judge(observed: &ObservedState, name: &str) -> Verdict {
    let view = &observed.view;
    let pod = |name: &str| observed.pods.get(name).or_else(|| observed.others.get(name));
    if pod(name).is_none_or(|pod| !pod.is_sidecar_running) {
        return Verdict::Harmless;
    }
    if !view.knows_members() {
        return Verdict::Unsafe("the management group has no leader that responds".to_owned());
    }

    let partitions = view.partitions().map(|(_, _, state)| state);
    let hosted: Vec<&Partition> = partitions.filter(|state| hosts(state).any(|host| host == name)).collect();
    // The members notice a stopped peer later than Kubernetes does, and a hung one earlier.
    let is_up = |member: &str| {
        pod(member).is_some_and(|pod| pod.is_sidecar_ready && !pod.is_terminating)
            && view.report(member).is_some_and(Result::is_ok)
    };
    let down = hosted.iter().flat_map(|state| hosts(state).filter(|host| !is_up(host)).chain(&state.lagging));
    let down: BTreeSet<&str> = down.map(String::as_str).filter(|member| *member != name).collect();

    if !down.is_empty() {
        Verdict::Unsafe(format!("replicas on {} are down or behind", Vec::from_iter(down).join(", ")))
    } else if !hosted.iter().all(|state| state.is_available()) {
        Verdict::Unsafe("a partition has no leader with a quorum".to_owned())
    } else if hosted.is_empty() {
        Verdict::Harmless
    } else {
        Verdict::SafeAlone
    }
}

/// Returns whether a rollout may replace an unready pod whatever the state of the partitions. A sidecar that runs and is
/// not ready may vote, and be what keeps the quorum of a member that serves.
pub fn is_replaced_without_verdict(observed: &ObservedState, pod: &Pod) -> bool {
    !pod.is_sidecar_running || observed.members().all(|(_, member)| !member.is_sidecar_ready)
}

fn hosts(partition: &Partition) -> impl Iterator<Item = &String> {
    partition.replicas.iter().chain(&partition.leaving)
}

/// Returns whether a pod has just been exempted from the budget.
pub fn is_exempt(pod: &Pod, now: Timestamp) -> bool {
    pod.labels.get(names::EVICTABLE_LABEL).is_some_and(|since| is_within(since, EXEMPTION_SECONDS, now))
}

/// Returns whether a pod has an exemption that no eviction has followed.
pub fn has_unused_exemption(pod: &Pod, now: Timestamp) -> bool {
    pod.labels.contains_key(names::EVICTABLE_LABEL) && !pod.is_terminating && !is_exempt(pod, now)
}

fn is_within(since: &str, seconds: i64, now: Timestamp) -> bool {
    since.parse().is_ok_and(|since: i64| now.as_second().saturating_sub(since) < seconds)
}

/// Returns the value of [`names::EVICTION_ANNOTATION`] that gives a pod the turn, given its current value.
///
/// # Errors
/// Which other pod has the turn.
pub fn take_turn(observed: &ObservedState, current: &str, pod: &Pod, now: Timestamp) -> Result<String, String> {
    let other = current.split_once(' ').filter(|(uid, since)| *uid != pod.uid && is_within(since, TURN_SECONDS, now));
    match other.and_then(|(uid, _)| observed.members().find(|(_, pod)| pod.uid == uid)) {
        Some((holder, _)) => Err(format!("{holder} is being evicted")),
        None => Ok(format!("{} {}", pod.uid, now.as_second())),
    }
}

/// Returns the condition EvictionsBlocked, which names the Cluster's own pods that cannot be evicted.
pub(super) fn condition(cluster: &ValidatedCluster, observed: &ObservedState) -> ConditionUpdate {
    let allowed =
        |message| ConditionUpdate::new(ConditionType::EvictionsBlocked, false, Reason::EvictionsAllowed, message);
    if !budget::is_managed(cluster, observed) {
        return allowed("spec.disruptionBudget is External, so your budget decides about evictions");
    }

    let all = (0..observed.stateful_set.as_ref().map_or(0, |set| set.replicas)).map(|index| cluster.pod(index));
    let unready: Vec<String> = all.filter(|pod| !observed.is_pod_ready(pod)).collect();
    let is_healthy = observed.view.for_set(&cluster.name, false).is_healthy();
    let budget_allows_unready =
        budget::allows_all_unready(observed) || (is_healthy && unready.len() == 1 && observed.pods.len() > 1);
    let cause = |name: &str, pod: &Pod| match pod.is_ready {
        true => match condition::list_some(&unready, ", ") {
            Some(others) => Some(format!("other pods are not ready ({others})")),
            None => (!is_healthy).then(|| "not every replica is in sync".to_owned()),
        },
        false => match judge(observed, name) {
            Verdict::Unsafe(cause) => Some(cause),
            Verdict::Harmless | Verdict::SafeAlone if cluster.has_webhooks || budget_allows_unready => None,
            Verdict::Harmless | Verdict::SafeAlone => {
                Some("the chart's `injection.enabled` is false, because unready pods need the webhook".to_owned())
            }
        },
    };

    let mut by_cause: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, pod) in observed.pods.iter().filter(|(_, pod)| !pod.is_terminating) {
        if let Some(cause) = cause(name, pod) {
            by_cause.entry(cause).or_default().push(name.clone());
        }
    }
    let each = by_cause.iter().filter_map(|(cause, pods)| Some(refusal(&condition::list_some(pods, ", ")?, cause)));
    match condition::list_all(each, "; ") {
        Some(message) => ConditionUpdate::new(ConditionType::EvictionsBlocked, true, Reason::EvictionUnsafe, message),
        None => allowed("pods can be evicted one at a time"),
    }
}

/// Returns the message for pods whose eviction is refused.
pub fn refusal(pods: &str, cause: &str) -> String {
    format!("{pods} cannot be evicted while {cause}")
}
