//! The pure part of the Recovery controller: keeps a [`RecoveryPlan`] in the status, and carries it out once confirmed.
//!
//! ```text
//!  NotNeeded ◀── every partition has a majority
//!  Waiting ◀──── the Cluster is hibernated, no member responds, or a running member does not respond
//!  Planned ───── spec.confirm names the plan ──▶ Recovering ── no partition needs a lost member ──▶ Recovered
//! ```
//!
//! A partition resumes only as the written status says, from the same replica and with the same recovery number,
//! whatever happens in between. A plan that lapses, for example because a lost member returns, is never reused: a
//! second loss would also discard the writes that were acknowledged in between.

pub use coterie_core::recovery_plan::ResumePartition;
use coterie_core::recovery_plan::{NoPlan, PlannedPartition, RecoveryPlan, RecoveryProgress, list};
/// The types of a survey.
pub use coterie_core::{
    MemberName, NodeId, PartitionGroupName, PartitionId,
    recovery::{MemberSurvey, ReplicaSurvey},
};
use coterie_crds::Recovery;
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use coterie_crds::recovery::{LeftReplica, LostMember, LostPartition, RecoveryStatus};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::cluster::configuration;
use crate::cluster::observed::ObservedState;
use crate::condition::{self, ConditionUpdate, Event};

/// The actions to take before the status is written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryActions {
    /// The members whose pods and claims are deleted.
    pub discard: Vec<String>,
    /// The node IDs of the lost data directories. Every surviving member is notified of them.
    pub lost: Vec<u64>,
    /// The partitions to resume.
    pub resume: Vec<ResumePartition>,
}

/// The inputs of a decision.
#[derive(Clone, Copy)]
pub struct RecoveryInput<'a> {
    /// The replicas of the members that responded.
    pub surveys: &'a [MemberSurvey],
    /// The members' pods and reports.
    pub observed: &'a ObservedState,
    /// The Cluster's other Recoveries. A recovery number that one of them assigned to a partition is not reused.
    pub others: &'a [RecoveryStatus],
    /// Whether the Cluster should have no pods. Its stopped members look lost, but are not.
    pub is_hibernated: bool,
}

const HIBERNATED: &str = "the Cluster is hibernated, and its volumes are kept: set its spec.hibernated to false";

/// Returns the actions to take, and the status to write afterwards.
pub fn decide(recovery: &Recovery, input: RecoveryInput<'_>, now: Timestamp) -> (RecoveryActions, RecoveryStatus) {
    let previous = recovery.status.clone().unwrap_or_default();
    let since = planned_since(&previous, now);
    let others: Vec<RecoveryPlan> = input.others.iter().map(stored_plan).collect();
    let (actions, next) = match Reason::parse(&previous.phase) {
        Some(Reason::Recovered) => {
            (RecoveryActions::default(), StatusDraft::from_previous(&previous, Reason::Recovered))
        }
        Some(Reason::Recovering) if input.is_hibernated => {
            let draft = StatusDraft::from_previous(&previous, Reason::Recovering);
            (RecoveryActions::default(), StatusDraft { message: HIBERNATED.to_owned(), ..draft })
        }
        _ if input.is_hibernated => no_plan(Reason::Waiting, HIBERNATED),
        Some(Reason::Recovering) => continue_recovery(&previous, &others, input),
        _ => plan(recovery, &others, input, since),
    };
    let StatusDraft { phase, plan, lost, partitions, message } = next;
    let is_complete = [Reason::NotNeeded, Reason::Recovered].contains(&phase);
    let updates = vec![ConditionUpdate::new(ConditionType::Complete, is_complete, phase, message)];
    let generation = recovery.metadata.generation;
    let status = RecoveryStatus {
        observed_generation: generation,
        phase: phase.as_str().to_owned(),
        planned_since: plan.is_some().then_some(Time(since)),
        plan,
        lost,
        partitions,
        conditions: condition::conditions(updates, &previous.conditions, generation, now),
    };
    (actions, status)
}

/// Returns the event for a phase change. It is published on the Recovery and on its Cluster.
pub fn event(previous: &RecoveryStatus, next: &RecoveryStatus) -> Option<Event> {
    let message = message_of(next);
    match Reason::parse(&next.phase) {
        _ if next.phase == previous.phase => None,
        Some(phase @ (Reason::Recovering | Reason::Recovered)) => Some(Event::warning(phase, message)),
        Some(Reason::Planned) => Some(Event::normal(Reason::Planned, message)),
        _ => None,
    }
}

struct StatusDraft {
    phase: Reason,
    plan: Option<String>,
    lost: Vec<LostMember>,
    partitions: Vec<LostPartition>,
    message: String,
}

impl StatusDraft {
    fn from_previous(previous: &RecoveryStatus, phase: Reason) -> Self {
        let RecoveryStatus { plan, lost, partitions, .. } = previous.clone();
        Self { phase, plan, lost, partitions, message: message_of(previous) }
    }
}

fn message_of(status: &RecoveryStatus) -> String {
    status.conditions.first().map(|condition| condition.message.clone()).unwrap_or_default()
}

/// Returns since when a plan has existed without interruption.
fn planned_since(previous: &RecoveryStatus, now: Timestamp) -> Timestamp {
    let since = previous.planned_since.as_ref().filter(|_| previous.plan.is_some());
    since.map_or(now, |since| since.0)
}

/// Returns the decision while there is nothing to confirm.
fn no_plan(phase: Reason, message: impl Into<String>) -> (RecoveryActions, StatusDraft) {
    let draft = StatusDraft { phase, plan: None, lost: Vec::new(), partitions: Vec::new(), message: message.into() };
    (RecoveryActions::default(), draft)
}

fn plan(
    recovery: &Recovery,
    others: &[RecoveryPlan],
    input: RecoveryInput<'_>,
    since: Timestamp,
) -> (RecoveryActions, StatusDraft) {
    let RecoveryInput { surveys, observed, .. } = input;
    if surveys.is_empty() {
        let cause = "no member responds, so the surviving replicas are unknown: start a member with its volume, or create a new Cluster if no volume is left";
        return no_plan(Reason::Waiting, cause);
    }
    let plan = match RecoveryPlan::propose(surveys, others) {
        Ok(plan) => plan,
        Err(cause @ NoPlan::NotNeeded) => return no_plan(Reason::NotNeeded, cause.to_string()),
        Err(cause @ NoPlan::Unreported(_)) => return no_plan(Reason::Waiting, cause.to_string()),
    };

    let silent = plan.silent_members(surveys);
    let running = |member: &&&MemberName| {
        observed.members().any(|(name, pod)| *name == member.0 && pod.is_sidecar_running && !pod.is_terminating)
    };
    if let Some(member) = silent.iter().find(running) {
        let cause = format!(
            "{member} runs but does not respond to the operator, and may hold data that the plan would discard. See its logs; if its node is gone, delete the Node"
        );
        return no_plan(Reason::Waiting, cause);
    }

    let members: Vec<LostMember> = plan
        .lost
        .iter()
        .map(|(node, member)| LostMember { member: member.0.clone(), node_id: node.0.to_string() })
        .collect();
    let partitions: Vec<LostPartition> = plan.partitions.iter().map(partition_status).collect();
    // Survivors may keep writing votes, so the plan's name covers only the discarded members and each partition's
    // source replica.
    let source: Vec<_> = plan.partitions.iter().map(|it| (it.partition.to_string(), it.source())).collect();
    let name = configuration::hash(&format!("{members:?}{source:?}{}", since.as_second()));
    let names = list(plan.lost.values());
    let draft = |phase, message| StatusDraft {
        phase,
        plan: Some(name.clone()),
        lost: members.clone(),
        partitions: partitions.clone(),
        message,
    };
    if recovery.spec.confirm.as_ref() != Some(&name) {
        let changed = match &recovery.spec.confirm {
            Some(_) => "the plan has changed since it was confirmed: ",
            None => "",
        };
        let in_memory = match plan.includes_management_group() {
            true => ", and in-memory partition groups restart empty",
            false => "",
        };
        let message = format!(
            "{changed}{} partitions lost a majority; resuming them discards the data that only {names} held{in_memory}. If those members are permanently lost, set spec.confirm to {name}",
            partitions.len()
        );
        return (RecoveryActions::default(), draft(Reason::Planned, message));
    }
    let discard = silent.into_iter().map(|member| member.0.clone()).collect();
    let message = format!("{names} are discarded and restart with empty volumes");
    (RecoveryActions { discard, ..RecoveryActions::default() }, draft(Reason::Recovering, message))
}

fn continue_recovery(
    previous: &RecoveryStatus,
    others: &[RecoveryPlan],
    input: RecoveryInput<'_>,
) -> (RecoveryActions, StatusDraft) {
    let RecoveryInput { surveys, observed, .. } = input;
    let mut plan = stored_plan(previous);
    let lost = plan.lost.keys().map(|node| node.0).collect();
    let actions = RecoveryActions { discard: Vec::new(), lost, resume: plan.resumptions(surveys) };

    let names = list(plan.lost.values());
    let (phase, message) = match plan.progress(surveys, registered_partitions(observed)) {
        RecoveryProgress::SourceSilent(ResumePartition { partition_group, partition, source, .. }) => {
            let cause = format!(
                "{source} does not respond, and partition {partition} of {partition_group} must resume from its replica. If that member is lost too, create another Recovery"
            );
            (Reason::Recovering, cause)
        }
        RecoveryProgress::AwaitsReplacements => {
            (Reason::Recovering, format!("{names} are discarded and restart with empty volumes"))
        }
        RecoveryProgress::Recovered => {
            (Reason::Recovered, format!("the Cluster has resumed without the data of {names}"))
        }
        RecoveryProgress::WithoutReplica(partitions) => {
            let of = list(partitions);
            let fix = "If all of its members were lost, delete its PartitionGroup";
            (Reason::Recovering, format!("no member has a replica of {of} yet. {fix}"))
        }
    };

    plan.extend(surveys, others);
    let partitions = plan.partitions.iter().map(partition_status).collect();
    (actions, StatusDraft { message, partitions, ..StatusDraft::from_previous(previous, phase) })
}

/// Returns the partitions that need a surviving replica, or `None` while the management group has no quorum.
fn registered_partitions(observed: &ObservedState) -> Option<Vec<PartitionId>> {
    // In-memory partitions restart empty.
    let durable = observed.view.partitions().filter(|(_, _, state)| state.in_sync.is_empty());
    let partitions = durable.map(|(group, index, _)| PartitionId { group: group.into(), index });
    observed.view.has_management_quorum().then(|| partitions.collect())
}

fn stored_plan(status: &RecoveryStatus) -> RecoveryPlan {
    let number = |number: i64| u64::try_from(number).unwrap_or_default();
    let member = |lost: &LostMember| Some((NodeId(lost.node_id.parse().ok()?), MemberName(lost.member.clone())));
    let survivor = |left: &LeftReplica| (MemberName(left.member.clone()), (number(left.term), number(left.index)));
    let partition = |stored: &LostPartition| {
        let index = u32::try_from(stored.partition).ok()?;
        Some(PlannedPartition {
            partition: PartitionId { group: stored.partition_group.as_str().into(), index },
            survivors: stored.left.iter().map(survivor).collect(),
            lost: stored.lost.iter().cloned().map(MemberName).collect(),
            recovery: (stored.recovery > 0).then(|| number(stored.recovery)),
        })
    };
    RecoveryPlan {
        lost: status.lost.iter().filter_map(member).collect(),
        partitions: status.partitions.iter().filter_map(partition).collect(),
    }
}

fn partition_status(planned: &PlannedPartition) -> LostPartition {
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let left = planned.survivors.iter().map(|(member, (term, index))| LeftReplica {
        member: member.0.clone(),
        term: number(*term),
        index: number(*index),
    });
    LostPartition {
        partition_group: planned.partition.group.0.clone(),
        partition: i32::try_from(planned.partition.index).unwrap_or(i32::MAX),
        left: left.collect(),
        lost: planned.lost.iter().map(|member| member.0.clone()).collect(),
        recovery: planned.recovery.map_or(0, number),
    }
}
