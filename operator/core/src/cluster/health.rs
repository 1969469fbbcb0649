//! What is wrong with a Cluster, as the conditions Ready and Degraded. Every finding makes Ready false. Only one that no planned
//! change explains makes Degraded true.

use coterie_crds::conditions::{ConditionStatus, ConditionType};
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::observed::{ObservedState, Pod};
use super::status_input::StatusInput;
use super::validate::ValidatedCluster;
use super::{budget, hibernation, plan, progress};
use crate::apply_result::ApplyResult;
use crate::condition::{self, ConditionUpdate};
use crate::members::{MembersView, Partition};
use crate::names;

/// How long partitions may lack a leader before that alone is a failure. An election or a new partition takes less.
const ELECTION_SECONDS: i64 = 10;

struct Finding {
    reason: Reason,
    message: String,
    is_expected: bool,
}

/// Returns the condition Degraded if applying a spec has failed. `has_failed` says whether the previous attempt failed
/// too.
pub fn apply_failure(apply_result: &ApplyResult, has_failed: bool) -> Option<ConditionUpdate> {
    let mut findings = Findings::default();
    findings.apply_result(apply_result, has_failed);
    Some(findings.degraded()).filter(|update| update.status == ConditionStatus::True)
}

/// Returns what to do about refused or mixed volumes. It advises a deletion only if the serving cluster loses nothing by it.
fn volume_advice(view: &MembersView) -> String {
    if !view.serves_without_refused() {
        return "keep every claim, because it may hold the only copy of some data, and give each member its original volume"
            .to_owned();
    }

    let replace = "every partition serves without these members, so restore their original volumes, or delete their claims and pods";
    match &view.foreign_members()[..] {
        [] => replace.to_owned(),
        foreign => {
            format!("{replace} once you have saved what you need of the other cluster's data on {}", foreign.join(", "))
        }
    }
}

/// Every difference from the spec, causes before effects.
#[derive(Default)]
pub(super) struct Findings(Vec<Finding>);

impl Findings {
    pub(super) fn collect(
        input: StatusInput<'_>,
        available: &ConditionUpdate,
        restored: Option<&ConditionUpdate>,
        is_changing: bool,
        now: Timestamp,
    ) -> Self {
        let StatusInput { cluster, observed, apply_result, previous, .. } = input;
        // A PartitionGroup changes its dedicated pods by itself, and reports their failures.
        let is_expected = |member: &str| {
            (is_changing || names::index(&cluster.name, member).is_none())
                && progress::is_in_transition(cluster, observed, member, now)
        };
        let pods: Vec<String> = (0..plan::pod_count(cluster, observed)).map(|index| cluster.pod(index)).collect();
        let has_failed = previous.conditions.iter().any(|condition| condition.reason == Reason::ReconcileFailed);
        let mut findings = Self::default();
        findings.apply_result(apply_result, has_failed);
        if cluster.hibernated {
            findings.pods_not_stopped(cluster, observed, now);
            return findings;
        }
        findings.identities(observed);
        if let Some(restored) = restored.filter(|restored| restored.status != ConditionStatus::True) {
            findings.add(restored.reason, restored.message.clone(), restored.reason == Reason::Restoring);
        }
        findings.claims(cluster, observed, &pods, &is_expected);
        findings.pods(cluster, observed, &pods, &is_expected);
        findings.partitions(observed, &is_expected);
        if let Some(refusal) = &cluster.hibernation_refusal {
            findings.failure(Reason::HibernationUnconfirmed, refusal.clone());
        }
        if let Some(message) = budget::conflict(cluster, observed) {
            findings.failure(Reason::DisruptionBudgetConflict, message);
        } else if let Some(message) = budget::blocker(cluster, observed, now) {
            findings.failure(Reason::RolloutBlocked, message);
        }
        if available.status != ConditionStatus::True
            && previous.cluster_id.is_some()
            && available.reason != Reason::Restoring
        {
            let is_starting =
                matches!(progress::planned_reason(&previous.conditions), Some(Reason::Creating | Reason::Resuming));
            let timeout_seconds = if is_starting { cluster.progress_deadline_seconds } else { ELECTION_SECONDS };
            let before =
                condition::find(&previous.conditions, ConditionType::Available).filter(|it| it.status != "True");
            let is_old = |it: &Condition| now.as_second() - it.last_transition_time.0.as_second() > timeout_seconds;
            // The time in hibernation does not count.
            let has_lasted = before.is_some_and(is_old)
                && match hibernation::state(previous) {
                    Reason::Hibernating | Reason::Hibernated => false,
                    Reason::Resuming => {
                        condition::find(&previous.conditions, ConditionType::Progressing).is_some_and(is_old)
                    }
                    _ => true,
                };
            if has_lasted || findings.failures().next().is_some() {
                findings.failure(available.reason, available.message.clone());
            }
        }
        findings
    }

    pub(super) fn ready(
        &self,
        change: Option<&ConditionUpdate>,
        available: &ConditionUpdate,
        wanted: u32,
    ) -> ConditionUpdate {
        let not_ready = |reason, message: &str| ConditionUpdate::new(ConditionType::Ready, false, reason, message);
        let of_finding = |finding: &Finding| not_ready(finding.reason, &finding.message);
        let of_update = |update: &ConditionUpdate| not_ready(update.reason, &update.message);
        let retried = self.0.iter().find(|finding| finding.reason == Reason::ReconcileFailed);
        let obstacles = [
            retried.or_else(|| self.failures().next()).map(of_finding),
            // What a new Cluster waits for is more useful than the reason Creating.
            change.filter(|change| change.reason != Reason::Creating).map(of_update),
            self.0.first().map(of_finding),
            (available.status != ConditionStatus::True).then(|| of_update(available)),
        ];
        let message = format!("{wanted} of {wanted} pods are ready, and every partition serves");
        let obstacle = obstacles.into_iter().flatten().next();
        obstacle.unwrap_or_else(|| ConditionUpdate::new(ConditionType::Ready, true, Reason::Ready, message))
    }

    pub(super) fn degraded(&self) -> ConditionUpdate {
        let Some(first) = self.failures().next() else {
            let message = "nothing is known to be wrong";
            return ConditionUpdate::new(ConditionType::Degraded, false, Reason::AsWanted, message);
        };
        let all: Vec<&str> = self.failures().map(|finding| finding.message.as_str()).collect();
        ConditionUpdate::new(ConditionType::Degraded, true, first.reason, all.join(". "))
    }

    fn failures(&self) -> impl Iterator<Item = &Finding> {
        self.0.iter().filter(|finding| !finding.is_expected)
    }

    fn add(&mut self, reason: Reason, message: String, is_expected: bool) {
        self.0.push(Finding { reason, message, is_expected });
    }

    fn failure(&mut self, reason: Reason, message: String) {
        self.add(reason, message, false);
    }

    fn apply_result(&mut self, apply_result: &ApplyResult, has_failed: bool) {
        let (reason, message) = match apply_result {
            ApplyResult::Complete | ApplyResult::Paused => return,
            ApplyResult::NameTaken(cause) => (Reason::NameTaken, format!("an object cannot be created: {cause}")),
            ApplyResult::AuthorityUnusable(cause) => {
                let what = "no certificates are issued and the operator cannot call the members";
                (Reason::AuthorityUnusable, format!("{cause}; {what} until then"))
            }
            ApplyResult::NameNotFreeYet(what) => {
                let message = format!("Kubernetes is still deleting {what} of an earlier Cluster of this name");
                (Reason::NameNotFreeYet, message)
            }
            ApplyResult::Rejected(cause) => {
                (Reason::ApplyRefused, format!("the API server rejected an object: {cause}"))
            }
            ApplyResult::ResizeRejected(cause) => {
                let fix = "allow expansion in their storage class, or set storage.size back";
                (Reason::VolumeResizeRefused, format!("volumes cannot be resized: {cause}; {fix}"))
            }
            ApplyResult::DefaultGroupRejected(cause) => {
                let fix =
                    format!("set it back, or force it with the annotation {}: NAME", names::FORCE_DEFAULT_ANNOTATION);
                let message = format!("spec.defaultPartitionGroup is not in effect: {cause}; {fix}");
                (Reason::DefaultPartitionGroupRefused, message)
            }
            ApplyResult::Failed(cause) => (Reason::ReconcileFailed, format!("a step failed and is retried: {cause}")),
        };
        // A single lost race with another writer is no reason for an alert.
        self.add(reason, message, reason == Reason::ReconcileFailed && !has_failed);
    }

    fn identities(&mut self, observed: &ObservedState) {
        let view = &observed.view;
        let refused = view.refused();
        if !refused.is_empty() {
            let each: Vec<String> = refused.iter().map(|(name, cause)| format!("{name}: {cause}")).collect();
            let message = format!("data directories are refused ({}); {}", each.join("; "), volume_advice(view));
            self.failure(Reason::MembersRefused, message);
        }

        let ids = view.cluster_ids();
        if ids.len() > 1 {
            let each: Vec<String> = ids.iter().map(|(id, members)| format!("{id}: {}", members.join(", "))).collect();
            let cause = format!("the members' volumes belong to different clusters ({})", each.join("; "));
            let message = if refused.is_empty() { format!("{cause}; {}", volume_advice(view)) } else { cause };
            self.failure(Reason::MixedVolumes, message);
        }
    }

    fn claims(
        &mut self,
        cluster: &ValidatedCluster,
        observed: &ObservedState,
        pods: &[String],
        is_expected: &dyn Fn(&str) -> bool,
    ) {
        // Reported first, because the claims wait for their pods.
        if let Some(cause) = &observed.pod_create_error {
            let fix = "raise the quota, or adjust spec.sidecar.resources and the template's resources to the namespace's limits";
            self.failure(Reason::PodsNotCreated, format!("Kubernetes cannot create pods: {cause}; {fix}"));
        }
        let is_pending = |pod: &&String| observed.claims.get(&names::claim(pod)).is_some_and(|claim| !claim.is_bound);
        let pending: Vec<&String> = pods.iter().filter(is_pending).collect();
        if pending.is_empty() {
            return;
        }
        let claims: Vec<String> = pending.iter().map(|pod| names::claim(pod)).collect();
        let waiting = format!("claims wait for a volume ({})", claims.join(", "));
        if cluster.storage.storage_class_name.is_none() && observed.has_default_storage_class == Some(false) {
            let fix = "mark a storage class as the default, or recreate the Cluster with spec.storage.storageClassName";
            let message = format!("{waiting}, and there is no default storage class; {fix}");
            self.failure(Reason::NoDefaultStorageClass, message);
        } else {
            let is_expected = pending.iter().all(|pod| is_expected(pod));
            self.add(Reason::VolumePending, format!("{waiting}; see `kubectl describe pvc`"), is_expected);
        }
    }

    fn pods(
        &mut self,
        cluster: &ValidatedCluster,
        observed: &ObservedState,
        pods: &[String],
        is_expected: &dyn Fn(&str) -> bool,
    ) {
        let unready: Vec<&String> = pods.iter().filter(|pod| !observed.is_pod_ready(pod)).collect();
        if unready.is_empty() {
            return;
        }
        let describe = |name: &&String| {
            let Some(pod) = observed.pods.get(*name) else { return format!("{name}: no pod") };
            let node = pod.node.as_ref().map(|node| format!(" on node {node}")).unwrap_or_default();
            let error = pod.sidecar_error.as_ref().filter(|_| pod.is_sidecar_starting || !pod.is_sidecar_running);
            let error = error.map(|error| format!(", after the sidecar failed with `{error}`")).unwrap_or_default();
            let has_report = matches!(observed.view.report(name), Some(Ok(_)));
            match &pod.problem {
                Some(problem) => format!("{name}: {}{error}", problem.message),
                None if pod.is_terminating => format!("{name}{node}: terminating"),
                None if pod.is_sidecar_starting && !has_report && error.is_empty() => format!(
                    "{name}{node}: starting, which needs a certificate from the operator at {}, so DNS and NetworkPolicies must let the pod reach that",
                    cluster.issuer.address
                ),
                None if pod.is_sidecar_starting && !has_report => format!("{name}{node}: starting again{error}"),
                None => format!("{name}{node}: {}", observed.view.unready_reason(name)),
            }
        };
        let each: Vec<String> = unready.iter().map(describe).collect();
        let mut problems = unready.iter().filter_map(|name| observed.pods.get(*name)?.problem.as_ref());
        let is_node_down = problems.any(|problem| problem.reason == Reason::NodeDown);
        let reason = if is_node_down { Reason::NodeDown } else { Reason::PodsNotReady };
        let message = format!("{} of {} pods are not ready ({})", unready.len(), pods.len(), each.join("; "));
        self.add(reason, message, unready.iter().all(|pod| is_expected(pod)));
    }

    fn pods_not_stopped(&mut self, cluster: &ValidatedCluster, observed: &ObservedState, now: Timestamp) {
        let is_overdue = |since: Timestamp| now.as_second() - since.as_second() > cluster.progress_deadline_seconds;
        let is_stuck = |pod: &Pod| pod.is_terminating && pod.since.is_some_and(is_overdue);
        let stuck = observed.members().filter(|(_, pod)| is_stuck(pod)).map(|(name, _)| name);
        if let Some(listed) = condition::list_all(stuck, ", ") {
            let message = format!("pods do not stop ({listed}); check their nodes and finalizers");
            self.failure(Reason::PodsNotStopped, message);
        }
    }

    fn partitions(&mut self, observed: &ObservedState, is_expected: &dyn Fn(&str) -> bool) {
        let lagging: Vec<&str> = observed.view.lagging().into_iter().map(String::as_str).collect();
        if !lagging.is_empty() && observed.view.has_management_quorum() {
            let message = format!("replicas on {} are behind or unreachable", lagging.join(", "));
            self.add(Reason::ReplicasLag, message, lagging.into_iter().all(is_expected));
        }
        if let Some((_, _, state)) = observed.view.partitions().find(|(_, _, state)| state.is_read_only()) {
            let names = observed.view.list_partitions(Partition::is_read_only).unwrap_or_default();
            self.failure(Reason::WritesRefused, format!("{names} serve reads but reject writes: {}", state.read_only));
        }
    }
}
