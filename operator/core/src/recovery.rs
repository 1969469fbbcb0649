//! The pure part of the Recovery controller: finds what is lost, builds the plan to confirm, and carries it out.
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

use std::collections::{BTreeMap, BTreeSet};

use coterie_core::recovery::{LostQuorum, lost_partitions};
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
use crate::members;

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

/// A partition that resumes without a majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResumePartition {
    /// The partition's group.
    pub partition_group: String,
    /// The partition's number.
    pub partition: u32,
    /// The member whose replica the partition resumes from.
    pub source: String,
    /// The recovery number.
    pub recovery: u64,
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
    let (found, since) = (lost_partitions(input.surveys), planned_since(&previous, now));
    let (actions, next) = match Reason::parse(&previous.phase) {
        Some(Reason::Recovered) => {
            (RecoveryActions::default(), StatusDraft::from_previous(&previous, Reason::Recovered))
        }
        Some(Reason::Recovering) if input.is_hibernated => {
            let draft = StatusDraft::from_previous(&previous, Reason::Recovering);
            (RecoveryActions::default(), StatusDraft { message: HIBERNATED.to_owned(), ..draft })
        }
        _ if input.is_hibernated => no_plan(Reason::Waiting, HIBERNATED),
        Some(Reason::Recovering) => continue_recovery(&previous, &found, input),
        _ => plan(recovery, &found, input, since),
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
    found: &[LostQuorum],
    input: RecoveryInput<'_>,
    since: Timestamp,
) -> (RecoveryActions, StatusDraft) {
    let RecoveryInput { surveys, observed, others, .. } = input;
    if surveys.is_empty() {
        let cause = "no member responds, so the surviving replicas are unknown: start a member with its volume, or create a new Cluster if no volume is left";
        return no_plan(Reason::Waiting, cause);
    }
    if found.is_empty() {
        let cause = "every partition has a majority of its members: there is nothing to recover";
        return no_plan(Reason::NotNeeded, cause);
    }
    let ready: Vec<&LostQuorum> = found.iter().filter(|partition| partition.unreported.is_empty()).collect();
    if ready.is_empty() {
        let silent: BTreeSet<&str> = found.iter().flat_map(|it| &it.unreported).map(|member| member.as_str()).collect();
        let names = silent.into_iter().collect::<Vec<_>>().join(", ");
        let cause = format!("{names} responds but has not reported its replicas yet; see its logs");
        return no_plan(Reason::Waiting, cause);
    }
    let lost: BTreeMap<NodeId, MemberName> = ready.iter().flat_map(|partition| partition.lost_voters.clone()).collect();
    let responding: BTreeSet<&MemberName> = surveys.iter().map(|survey| &survey.member).collect();
    let silent: BTreeSet<&MemberName> = lost.values().filter(|member| !responding.contains(member)).collect();
    let running = |member: &&&MemberName| {
        observed.members().any(|(name, pod)| *name == member.0 && pod.is_sidecar_running && !pod.is_terminating)
    };
    if let Some(member) = silent.iter().find(running) {
        let cause = format!(
            "{member} runs but does not respond to the operator, and may hold data that the plan would discard. See its logs; if its node is gone, delete the Node"
        );
        return no_plan(Reason::Waiting, cause);
    }
    let members: Vec<LostMember> = lost
        .iter()
        .map(|(node, member)| LostMember { member: member.0.clone(), node_id: node.0.to_string() })
        .collect();
    let partitions: Vec<LostPartition> = ready.iter().map(|found| partition(found, others)).collect();
    // Survivors may keep writing votes, so the plan's name covers only the discarded members and each partition's
    // source replica.
    let source: Vec<_> =
        ready.iter().map(|it| (it.partition.to_string(), it.survivors.first().map(|(member, _)| member))).collect();
    let name = configuration::hash(&format!("{members:?}{source:?}{}", since.as_second()));
    let names = names(&members);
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
        let in_memory = match ready.iter().any(|it| it.partition.group.is_system()) {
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
    found: &[LostQuorum],
    input: RecoveryInput<'_>,
) -> (RecoveryActions, StatusDraft) {
    let RecoveryInput { surveys, observed, others, .. } = input;
    let lost: BTreeSet<NodeId> =
        previous.lost.iter().filter_map(|lost| lost.node_id.parse().ok().map(NodeId)).collect();
    let is_open = |planned: &&LostPartition| found.iter().any(|it| is_same(planned, it));
    let actions = RecoveryActions {
        discard: Vec::new(),
        lost: lost.iter().map(|node| node.0).collect(),
        resume: previous.partitions.iter().filter(is_open).filter_map(resume_request).collect(),
    };
    let mut draft = StatusDraft::from_previous(previous, Reason::Recovering);
    for found in found.iter().filter(|found| found.unreported.is_empty()) {
        let now = partition(found, others);
        match draft.partitions.iter_mut().find(|planned| is_same(planned, found)) {
            Some(planned) if planned.recovery == 0 && now.left.first() == planned.left.first() => {
                planned.recovery = now.recovery;
            }
            Some(_) => {}
            // The partition was unknown while the management group was down, and it lost only confirmed members.
            None if found.lost_voters.keys().all(|node| lost.contains(node)) => draft.partitions.push(now),
            None => {}
        }
    }
    let names = names(&previous.lost);
    let responds = |member: &str| surveys.iter().any(|survey| survey.member.as_str() == member);
    let source = actions.resume.iter().find(|it| !responds(&it.source));
    let without_replica = without_replica(surveys, observed);
    let (phase, message) = match (source, &without_replica[..]) {
        (Some(ResumePartition { partition_group, partition, source, .. }), _) => {
            let cause = format!(
                "{source} does not respond, and partition {partition} of {partition_group} must resume from its replica. If that member is lost too, create another Recovery"
            );
            (Reason::Recovering, cause)
        }
        _ if !found.is_empty() || !observed.view.has_management_quorum() => {
            (Reason::Recovering, format!("{names} are discarded and restart with empty volumes"))
        }
        (None, []) => (Reason::Recovered, format!("the Cluster has resumed without the data of {names}")),
        (None, without_replica) => {
            let of = without_replica.join(", ");
            let fix = "If all of its members were lost, delete its PartitionGroup";
            (Reason::Recovering, format!("no member has a replica of {of} yet. {fix}"))
        }
    };
    (actions, StatusDraft { phase, message, ..draft })
}

/// Returns the partitions of which no member reports an open replica.
fn without_replica(surveys: &[MemberSurvey], observed: &ObservedState) -> Vec<String> {
    let is_reported = |group: &str, index: u32| {
        let mut replicas = surveys.iter().flat_map(|survey| &survey.replicas);
        replicas.any(|replica| (replica.partition.group.as_str(), replica.partition.index) == (group, index))
    };
    let partitions = observed.view.partitions().filter(|(group, index, state)| {
        // In-memory partitions restart empty.
        *group != members::SYSTEM && state.in_sync.is_empty() && !is_reported(group, *index)
    });
    partitions.map(|(group, index, _)| format!("{group}/{index}")).collect()
}

fn is_same(planned: &LostPartition, found: &LostQuorum) -> bool {
    planned.partition_group == found.partition.group.0 && u32::try_from(planned.partition) == Ok(found.partition.index)
}

/// Returns the request that resumes a partition, or `None` while its recovery number is unknown.
fn resume_request(partition: &LostPartition) -> Option<ResumePartition> {
    Some(ResumePartition {
        partition_group: partition.partition_group.clone(),
        partition: u32::try_from(partition.partition).ok()?,
        source: partition.left.first()?.member.clone(),
        recovery: u64::try_from(partition.recovery).ok().filter(|recovery| *recovery > 0)?,
    })
}

fn partition(found: &LostQuorum, others: &[RecoveryStatus]) -> LostPartition {
    let number = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let left = found.survivors.iter().map(|(member, (term, index))| LeftReplica {
        member: member.0.clone(),
        term: number(*term),
        index: number(*index),
    });
    let given = others.iter().flat_map(|other| &other.partitions).filter(|other| is_same(other, found));
    let given = given.map(|other| other.recovery).max().unwrap_or_default();
    LostPartition {
        partition_group: found.partition.group.0.clone(),
        partition: i32::try_from(found.partition.index).unwrap_or(i32::MAX),
        left: left.collect(),
        lost: found.lost_voters.values().map(|member| member.0.clone()).collect(),
        recovery: found.recovery.map_or(0, |recovery| number(recovery).max(given + 1)),
    }
}

fn names(lost: &[LostMember]) -> String {
    let names: Vec<&str> = lost.iter().map(|member| member.member.as_str()).collect();
    names.join(", ")
}
