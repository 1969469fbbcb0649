//! The events of a Cluster: what changed between two statuses.

use coterie_crds::cluster::ClusterStatus;
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use super::observed::{ObservedState, VolumeClaim};
use super::{hibernation, progress, upgrade};
use crate::condition::{self, Event, Severity};

/// Returns the events for the changes between two statuses.
pub fn events(previous: &ClusterStatus, next: &ClusterStatus) -> Vec<Event> {
    // Ready repeats the other conditions, except when it becomes true. A Cluster's first formation is not a failure.
    let is_published = |condition: &&Condition| match ConditionType::parse(&condition.type_) {
        Some(ConditionType::Ready) => condition.status == "True" || condition.reason == Reason::InvalidSpec,
        Some(ConditionType::Available) => {
            !["Forming", "Resuming", "Restoring"].contains(&next.phase.as_str())
                && !hibernation::is_reported(next)
                && condition.reason != Reason::Forming
                && condition.reason != Reason::Restoring
                && condition.reason != Reason::NoMemberAnswers
        }
        Some(ConditionType::Progressing) => condition.reason == Reason::AuthorityReplaced,
        Some(ConditionType::Degraded) => {
            condition.reason != Reason::NameNotFreeYet && condition.reason != Reason::RestoreFailed
        }
        Some(ConditionType::Upgraded) => condition.status == "True",
        Some(ConditionType::Hibernated) => false,
        // Every rollout blocks evictions while it replaces a pod.
        Some(ConditionType::EvictionsBlocked) => false,
        Some(ConditionType::Restored) => condition.reason != Reason::Restoring,
        _ => true,
    };
    let published: Vec<_> = next.conditions.iter().filter(is_published).cloned().collect();
    let mut events = condition::changes(&previous.conditions, &published);
    let change = progress::planned_reason(&next.conditions).filter(|reason| *reason != Reason::Creating);
    if let Some((reason, progressing)) = change.zip(condition::find(&next.conditions, ConditionType::Progressing))
        && change != progress::planned_reason(&previous.conditions)
    {
        events.push(Event::normal(reason, &progressing.message));
    }
    if let Some(hibernated) = condition::find(&next.conditions, ConditionType::Hibernated)
        && hibernated.reason == Reason::Hibernated
        && hibernation::state(previous) != Reason::Hibernated
    {
        events.push(Event::normal(Reason::Hibernated, &hibernated.message));
    }
    // An upgrade is planned, so its steps are no warnings.
    for reason in [Reason::UpgradePending, Reason::Upgrading] {
        if let Some(upgraded) = condition::find(&next.conditions, ConditionType::Upgraded)
            && upgraded.reason == reason
            && !upgrade::has_reason(previous, reason)
        {
            events.push(Event::normal(reason, &upgraded.message));
        }
    }
    for member in &next.members {
        let name = &member.name;
        let before = previous.members.iter().find(|before| before.name == *name);
        if let Some(problem) = &member.problem
            && before.and_then(|before| before.problem.as_ref()).is_none_or(|before| before.reason != problem.reason)
        {
            let note = format!("{name}: {}", problem.message);
            if !events.iter().any(|event| event.reason == problem.reason && event.note.contains(&note)) {
                events.push(Event::new(Severity::Warning, &problem.reason, note));
            }
        }
        if let (Some(before), Some(after)) = (before.and_then(|before| before.address.as_ref()), &member.address)
            && before != after
        {
            let note = format!("{name}: the address changed from {before} to {after}; its peers reach it by its name");
            events.push(Event::normal(Reason::MemberAddressChanged, note));
        }
    }
    if let (Some(leader), Some(term)) = (&next.leader, next.term)
        && (previous.leader.as_ref() != Some(leader) || previous.term != Some(term))
    {
        let note = format!("{leader} leads the management group in term {term}");
        events.push(Event::normal(Reason::LeaderChanged, note));
    }
    if let Some(timeline) = next.timeline.filter(|_| next.timeline > previous.timeline) {
        let note = format!("restored data continues in timeline {timeline}, with higher terms, tokens and revisions");
        events.push(Event::normal(Reason::TimelineChanged, note));
    }
    if next.data_losses > previous.data_losses {
        let note = "partitions of the management group or of the profiles lost some or all acknowledged writes: no complete replica was left";
        events.push(Event::warning(Reason::DataLost, note));
    }
    events
}

/// Returns the event for a Cluster that adopted the volumes of a deleted one. It is published once, when the members
/// first report their cluster ID (D14). `created` is the Cluster's creation time.
pub fn adopted(
    previous: &ClusterStatus,
    next: &ClusterStatus,
    observed: &ObservedState,
    created: Option<&Time>,
) -> Option<Event> {
    let id = next.cluster_id.as_ref().filter(|_| previous.cluster_id.is_none())?;
    let is_older =
        |claim: &VolumeClaim| claim.created.as_ref().zip(created).is_some_and(|(claim, created)| claim < created);
    let older = observed.claims.iter().filter(|(_, claim)| is_older(claim)).map(|(name, _)| name);
    let listed = condition::list_all(older, ", ")?;
    let note = format!(
        "the claims {listed} are older than this Cluster: it continues as cluster {id}, with their data and with higher terms"
    );
    Some(Event::normal(Reason::VolumesAdopted, note))
}
