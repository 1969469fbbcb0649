//! Computes the status and events of a PartitionGroup. [`coterie_crds::conditions`] lists its conditions and their
//! reasons.

use std::collections::BTreeSet;

use coterie_core::config::PARTITIONS_DEFAULT;
use coterie_core::placement::zone;
use coterie_crds::conditions::{ConditionStatus, ConditionType};
use coterie_crds::partition_group::{Partition, PartitionGroup, PartitionGroupStatus};
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::decide::Decision;
use super::rules::{self, RulesObstacle};
use super::tenant_status;
use crate::condition::{self, ConditionUpdate, Event};
use crate::members::{self, AdminOutcome, MembersView};

/// The phase of a group whose pods are being replaced or scaled.
pub const UPDATING: &str = "Updating";

/// A planned change of the pods that hold the group's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollout {
    /// The members that are behind because of it.
    pub restarting: BTreeSet<String>,
    /// Whether the group's dedicated pods differ from the spec.
    pub is_pending: bool,
    /// Whether the Cluster is resuming from hibernation, without a failure.
    pub is_resuming: bool,
    /// The condition Degraded, if they cannot be brought to the spec.
    pub failure: Option<ConditionUpdate>,
}

/// Returns the status of `group`.
pub fn status(
    group: &PartitionGroup,
    decision: &Decision,
    outcome: &AdminOutcome,
    view: &MembersView,
    rollout: &Rollout,
    now: Timestamp,
) -> PartitionGroupStatus {
    let previous = group.status.clone().unwrap_or_default();
    let generation = group.metadata.generation;
    let known = match decision {
        Decision::Apply(_)
        | Decision::Settled(_)
        | Decision::WaitForPods(_)
        | Decision::WaitForRules(_)
        | Decision::Delete { .. }
        | Decision::Invalid(_) => view.group(group.group_name()),
        Decision::NameConflict(_)
        | Decision::ClusterNotFound(_)
        | Decision::ClusterNotReady(_)
        | Decision::Hibernated(_)
        | Decision::DeleteLater(_)
        | Decision::RemoveFinalizer => None,
    };
    let mut service = service(decision, outcome, known, group).with_rollout(rollout, known);
    let held = super::moves::describe_waiting(view, |held| held.next_partition_group == group.group_name());
    if let Some(message) =
        held.filter(|_| service.ready.status == ConditionStatus::True && group.spec.clients.is_some())
    {
        service = service.not_ready("Pending", Reason::DefaultHeld, &message);
    }
    let updates = vec![
        service.ready,
        service.available,
        service.degraded,
        data_at_risk(known),
        name_conflict(decision),
        deletion_blocked(decision, outcome, known),
    ];
    let partitions = match (known, decision) {
        (Some(known), _) => known.states.iter().map(|(index, state)| partition(*index, state, view)).collect(),
        (None, Decision::ClusterNotReady(_) | Decision::Hibernated(_) | Decision::DeleteLater(_)) => {
            without_leaders(&previous.partitions)
        }
        (None, _) => Vec::new(),
    };
    let total = known
        .map_or(group.spec.partitions.map_or(PARTITIONS_DEFAULT, i32::unsigned_abs), members::Group::all_partitions);
    let healthy = partitions.iter().filter(|partition| partition.ready).count();
    let mut leaders: Vec<&str> = partitions.iter().filter_map(|partition| partition.leader.as_deref()).collect();
    leaders.sort_unstable();
    leaders.dedup();
    PartitionGroupStatus {
        observed_generation: generation,
        phase: service.phase.to_owned(),
        ready: format!("{healthy}/{total}"),
        leaders: leaders.join(","),
        // The count keeps its last value while no member responds.
        data_losses: partitions.iter().map(|partition| partition.data_losses).sum::<i64>().max(previous.data_losses),
        primitives: known.map_or(previous.primitives, |known| i64::try_from(known.primitives).unwrap_or(i64::MAX)),
        partitions,
        default_for: match known.filter(|_| view.knows_members()) {
            Some(known) => tenant_status::default_for(known, view),
            None => previous.default_for.clone(),
        },
        usage: tenant_status::usage(known, previous.usage.as_ref(), now).filter(|_| rules::are_declared(group)),
        conditions: condition::conditions(updates, &previous.conditions, generation, now),
    }
}

/// Returns the events for the changes between two statuses.
pub fn events(previous: &PartitionGroupStatus, next: &PartitionGroupStatus) -> Vec<Event> {
    let is_published = |condition: &&Condition| match ConditionType::parse(&condition.type_) {
        Some(ConditionType::Ready) => [Reason::Forming, Reason::RollingOut, Reason::Hibernated, Reason::Resuming]
            .into_iter()
            .all(|planned| condition.reason != planned),
        Some(ConditionType::NameConflict | ConditionType::DeletionBlocked | ConditionType::Warning) => {
            condition.status == "True"
        }
        // False is worth an event only after True.
        Some(ConditionType::DataAtRisk) => {
            condition.status == "True" || condition::is_true(&previous.conditions, ConditionType::DataAtRisk)
        }
        _ => false,
    };
    let published: Vec<_> = next.conditions.iter().filter(is_published).cloned().collect();
    let mut events = condition::changes(&previous.conditions, &published);
    let (mut changed, mut lost) = (Vec::new(), Vec::new());
    for Partition { partition, leader, term, data_losses, .. } in &next.partitions {
        let before = previous.partitions.iter().find(|before| before.partition == *partition);
        let is_changed = before.is_none_or(|before| before.leader != *leader || before.term != *term);
        if let Some(leader) = leader.as_ref().filter(|_| is_changed) {
            changed.push(format!("partition {partition}: {leader} in term {term}"));
        }
        if *data_losses > before.map_or(0, |before| before.data_losses) {
            lost.push(partition.to_string());
        }
    }
    if !changed.is_empty() {
        events.push(Event::normal(Reason::LeaderChanged, changed.join("; ")));
    }
    if next.data_losses > previous.data_losses {
        let note = format!(
            "partitions {} lost some or all acknowledged writes: no complete replica was left",
            lost.join(", ")
        );
        events.push(Event::warning(Reason::DataLost, note));
    }
    events
}

struct ServiceStatus {
    phase: &'static str,
    ready: ConditionUpdate,
    available: ConditionUpdate,
    degraded: ConditionUpdate,
}

impl ServiceStatus {
    /// Accounts for a planned change: the group is not ready, but is degraded only if the change fails.
    fn with_rollout(self, rollout: &Rollout, known: Option<&members::Group>) -> Self {
        if let Some(degraded) = rollout.failure.clone().filter(|_| self.degraded.status != ConditionStatus::True) {
            let phase = if self.available.status == ConditionStatus::True { "Degraded" } else { self.phase };
            return Self { phase, degraded, ..self };
        }
        if rollout.is_resuming && ["Pending", "Forming", "Unavailable", "Degraded"].contains(&self.phase) {
            return self.planned("Resuming", Reason::Resuming, "the Cluster is resuming from hibernation");
        }
        let mut lagging = known.into_iter().flat_map(|known| known.states.values()).flat_map(|state| &state.lagging);
        let is_explained =
            self.ready.reason == Reason::ReplicasLag && lagging.all(|member| rollout.restarting.contains(member));
        let is_pending = rollout.is_pending && self.ready.status == ConditionStatus::True;
        if !is_explained && !is_pending {
            return self;
        }
        self.planned(UPDATING, Reason::RollingOut, "the group's pods are being updated")
    }

    /// Makes Ready false for a reason that is no failure.
    fn planned(self, phase: &'static str, reason: Reason, message: &str) -> Self {
        let degraded = ConditionUpdate::new(ConditionType::Degraded, false, Reason::AsWanted, message);
        Self { degraded, ..self }.not_ready(phase, reason, message)
    }

    /// Returns a status in which the group serves, but is degraded and not ready for the same reason.
    fn degraded(reason: Reason, message: &str) -> Self {
        Self {
            phase: "Degraded",
            ready: ConditionUpdate::new(ConditionType::Ready, false, reason, message),
            available: ConditionUpdate::available(),
            degraded: ConditionUpdate::new(ConditionType::Degraded, true, reason, message),
        }
    }

    /// Replaces the phase, and makes Ready false for this reason.
    fn not_ready(self, phase: &'static str, reason: Reason, message: &str) -> Self {
        Self { phase, ready: ConditionUpdate::new(ConditionType::Ready, false, reason, message), ..self }
    }

    /// Returns a status in which the group is not ready, and Available and Degraded are unknown for the same reason.
    fn not_serving(phase: &'static str, reason: Reason, message: &str) -> Self {
        Self {
            phase,
            ready: ConditionUpdate::new(ConditionType::Ready, false, reason, message),
            available: ConditionUpdate::new(ConditionType::Available, ConditionStatus::Unknown, reason, message),
            degraded: ConditionUpdate::new(ConditionType::Degraded, ConditionStatus::Unknown, reason, message),
        }
    }
}

fn service(
    decision: &Decision,
    outcome: &AdminOutcome,
    known: Option<&members::Group>,
    group: &PartitionGroup,
) -> ServiceStatus {
    match (decision, outcome) {
        (Decision::Invalid(cause), _) if known.is_some() => {
            // The existing group keeps running unchanged.
            from_partitions(known, group).not_ready("Invalid", Reason::InvalidSpec, cause)
        }
        (Decision::Invalid(cause), _) => ServiceStatus::not_serving("Invalid", Reason::InvalidSpec, cause),
        (Decision::NameConflict(cause), _) => ServiceStatus::not_serving("Conflict", Reason::NameConflict, cause),
        (Decision::ClusterNotFound(cause), _) => ServiceStatus::not_serving("Pending", Reason::ClusterNotFound, cause),
        (Decision::Hibernated(cause), _) => ServiceStatus {
            phase: "Hibernated",
            ready: ConditionUpdate::new(ConditionType::Ready, false, Reason::Hibernated, cause),
            available: ConditionUpdate::new(ConditionType::Available, false, Reason::Hibernated, cause),
            degraded: ConditionUpdate::new(ConditionType::Degraded, false, Reason::AsWanted, cause),
        },
        (Decision::WaitForRules(RulesObstacle { reason, message }), _) => {
            let service = waiting(known, group, *reason, message);
            match reason {
                Reason::InvalidSpec => ServiceStatus { phase: "Invalid", ..service },
                Reason::Refused => ServiceStatus { phase: "Refused", ..service },
                _ => service,
            }
        }
        (Decision::WaitForPods(cause), _) => waiting(known, group, Reason::PodsNotReady, cause),
        (Decision::Apply(_), AdminOutcome::RetryLater(cause)) if known.is_some() => {
            waiting(known, group, Reason::ChangeWaits, &format!("the change of the spec is not applied yet: {cause}"))
        }
        // A group that has served does not wait to be created.
        (Decision::ClusterNotReady(cause), _) if group.status.as_ref().is_some_and(|it| !it.partitions.is_empty()) => {
            ServiceStatus::not_serving("Unavailable", Reason::ClusterNotReady, cause)
        }
        (Decision::ClusterNotReady(cause), _) | (Decision::Apply(_), AdminOutcome::RetryLater(cause)) => {
            ServiceStatus::not_serving("Pending", Reason::ClusterNotReady, cause)
        }
        (Decision::Apply(_), AdminOutcome::Rejected(cause)) => ServiceStatus::not_serving(
            "Refused",
            Reason::Refused,
            &format!("the Cluster's members rejected the group: {cause}"),
        ),
        (Decision::Delete { .. } | Decision::DeleteLater(_) | Decision::RemoveFinalizer, _) => {
            from_partitions(known, group).not_ready("Deleting", Reason::Deleting, "the group is being deleted")
        }
        (Decision::Apply(_) | Decision::Settled(_), _) => from_partitions(known, group),
    }
}

/// Returns the status while a change waits. An existing group keeps running unchanged.
fn waiting(known: Option<&members::Group>, group: &PartitionGroup, reason: Reason, cause: &str) -> ServiceStatus {
    if known.is_none() {
        return ServiceStatus::not_serving("Pending", reason, cause);
    }
    let service = from_partitions(known, group);
    let phase = if service.phase == "Running" { "Pending" } else { service.phase };
    service.not_ready(phase, reason, cause)
}

fn from_partitions(known: Option<&members::Group>, group: &PartitionGroup) -> ServiceStatus {
    let forming = || ServiceStatus::not_serving("Forming", Reason::Forming, "the partitions are being formed");
    let Some(known) = known.filter(|known| known.is_complete()) else { return forming() };
    if let Some(down) = known.list_partitions(|state| !state.is_available()) {
        if known.state == "forming" && !known.states.values().any(members::Partition::is_available) {
            return forming();
        }
        let (reason, cluster) = (Reason::PartitionsWithoutQuorum, &group.spec.cluster_ref.name);
        let message = format!(
            "partitions {down} have no leader with a quorum; see `kubectl describe cluster.coterie.dev {cluster}`"
        );
        let available = ConditionUpdate::new(ConditionType::Available, false, reason, &message);
        return ServiceStatus { phase: "Unavailable", available, ..ServiceStatus::degraded(reason, &message) };
    }
    if let Some(first) = known.states.values().find(|state| state.is_read_only()) {
        let read_only = known.list_partitions(members::Partition::is_read_only).unwrap_or_default();
        let message = format!("partitions {read_only} serve reads but reject writes: {}", first.read_only);
        return ServiceStatus::degraded(Reason::WritesRefused, &message);
    }
    if let Some(lagging) = known.list_partitions(|state| !state.lagging.is_empty()) {
        let message = format!("replicas of partitions {lagging} are behind or unreachable");
        return ServiceStatus::degraded(Reason::ReplicasLag, &message);
    }
    ServiceStatus {
        phase: "Running",
        ready: ConditionUpdate::new(ConditionType::Ready, true, Reason::Ready, "every partition is healthy"),
        available: ConditionUpdate::available(),
        degraded: ConditionUpdate::new(ConditionType::Degraded, false, Reason::AsWanted, "every replica is in sync"),
    }
}

fn data_at_risk(known: Option<&members::Group>) -> ConditionUpdate {
    let at_risk =
        |status, reason, message: &str| ConditionUpdate::new(ConditionType::DataAtRisk, status, reason, message);
    let Some(known) = known.filter(|known| known.is_complete()) else {
        return at_risk(ConditionStatus::Unknown, Reason::Unknown, "no member reports the state of the partitions");
    };
    if known.spec.protocol != members::PRIMARY_BACKUP {
        return at_risk(ConditionStatus::False, Reason::OnDisks, "acknowledged writes are on the disks of a majority");
    }
    if let Some(lost) = known.list_partitions(|state| state.in_sync.is_empty()) {
        let message = format!("all replicas of partitions {lost} have stopped: the partitions restart empty");
        return at_risk(ConditionStatus::True, Reason::NoCopyLeft, &message);
    }
    let Some(single_copy) = known.list_partitions(|state| state.in_sync.len() < 2) else {
        return at_risk(ConditionStatus::False, Reason::EnoughCopies, "every partition has a backup that is in sync");
    };
    let cause = match known.spec.replicas {
        0 | 1 => "spec.replicas allows no backup",
        _ => "this clears once a backup's member is running and in sync",
    };
    let message = format!("partitions {single_copy} are in the memory of only one member: {cause}");
    at_risk(ConditionStatus::True, Reason::OneCopyLeft, &message)
}

fn name_conflict(decision: &Decision) -> ConditionUpdate {
    let (is_true, reason, message) = match decision {
        Decision::NameConflict(cause) => (true, Reason::NameConflict, cause.as_str()),
        _ => (false, Reason::NoConflict, "no other partition group has this name"),
    };
    ConditionUpdate::new(ConditionType::NameConflict, is_true, reason, message)
}

fn deletion_blocked(decision: &Decision, outcome: &AdminOutcome, known: Option<&members::Group>) -> ConditionUpdate {
    match (decision, outcome) {
        (Decision::Delete { .. }, AdminOutcome::Rejected(cause)) => {
            let holds = known.map_or(0, |known| known.primitives);
            let message = format!(
                "the group holds {holds} primitives and spec.deletionPolicy is Retain ({cause}): delete the primitives, or set spec.deletionPolicy to Delete to delete them with it"
            );
            ConditionUpdate::new(ConditionType::DeletionBlocked, true, Reason::HoldsData, message)
        }
        (Decision::DeleteLater(cause), _) | (Decision::Delete { .. }, AdminOutcome::RetryLater(cause)) => {
            let fix = "the deletion continues when the Cluster is back; if it never comes back, delete the Cluster too";
            let message = format!("{cause}; {fix}");
            ConditionUpdate::new(ConditionType::DeletionBlocked, true, Reason::ClusterNotReady, message)
        }
        _ => ConditionUpdate::new(ConditionType::DeletionBlocked, false, Reason::NotAsked, "nothing blocks a deletion"),
    }
}

fn partition(index: u32, state: &members::Partition, view: &MembersView) -> Partition {
    let known = state.replicas.iter().filter_map(|name| view.member(name));
    let zones: BTreeSet<&str> = known.map(|member| zone::outermost(&member.zone)).filter(|it| !it.is_empty()).collect();
    Partition {
        partition: i32::try_from(index).unwrap_or(i32::MAX),
        leader: state.leader.clone(),
        term: i64::try_from(state.term).unwrap_or(i64::MAX),
        replicas: state.replicas.clone(),
        zones: zones.into_iter().map(str::to_owned).collect(),
        in_sync: state.in_sync.clone(),
        data_losses: i64::try_from(state.data_losses).unwrap_or(i64::MAX),
        ready: state.is_healthy(),
    }
}

/// Returns partitions without their leaders and readiness, for when no member responds. Terms and loss counts stay.
fn without_leaders(partitions: &[Partition]) -> Vec<Partition> {
    let without_leaders =
        |partition: &Partition| Partition { leader: None, in_sync: Vec::new(), ready: false, ..partition.clone() };
    partitions.iter().map(without_leaders).collect()
}
