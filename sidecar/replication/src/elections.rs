//! Logs and counts the elections in applications' groups, and logs their evictions.

use coterie_core::command::{Event, EventKind, GroupEvent, LeaveReason, Query, QueryResult, TermEnd};
use coterie_core::machine::Machine;
use coterie_core::{GroupName, PartitionId, Term};
use coterie_env::Env;

/// The cause of an election in a group that had no leader.
const JOINED: &str = "joined";
/// The cause of an election after a term of which the partition has no record.
const UNKNOWN: &str = "unknown";

/// Iterates over the causes by which elections are counted.
pub fn election_causes() -> impl Iterator<Item = &'static str> {
    TermEnd::ALL.map(TermEnd::label).into_iter().chain([JOINED, UNKNOWN])
}

/// Reports the events of the command that `machine` has just applied.
pub(crate) fn report(env: &Env, partition: &PartitionId, machine: &Machine, events: &[Event]) {
    let partition_group = partition.group.as_str();
    // An election follows the end of its group's previous term, with no other group's in between.
    let mut vacated = None;
    for event in events {
        let (EventKind::Group(change), group) = (&event.kind, &*event.primitive.name) else { continue };
        let leader = || machine.query(&Query::Member { group: group.into(), member: None });
        match change {
            GroupEvent::Vacated { term, leader: _ } => {
                let cause = cause_of_end(machine, &group.into(), *term);
                vacated = Some((group, cause));
                // A successor gets its own line, and a deleted group needs none.
                if let Ok(QueryResult::Member(None)) = leader() {
                    tracing::info!(group, partition_group, term = term.0, cause, "group has no leader");
                }
            }
            GroupEvent::Elected { term, leader: _ } => {
                let cause = vacated.filter(|(of, _)| *of == group).map_or(JOINED, |(_, cause)| cause);
                env.causes.elections.count(cause);
                if let Ok(QueryResult::Member(Some((member, sidecar)))) = leader() {
                    let (leader, member, term) = (sidecar.as_str(), member.0, term.0);
                    tracing::info!(group, partition_group, leader, member, term, cause, "group leader elected");
                }
            }
            GroupEvent::Left { member, reason: LeaveReason::Evicted(reason) } => {
                tracing::info!(group, partition_group, member = member.0, reason, "group member evicted");
            }
            _ => {}
        }
    }
}

fn cause_of_end(machine: &Machine, group: &GroupName, term: Term) -> &'static str {
    let end = machine.recent_terms(group).iter().find(|record| record.term == term).and_then(|record| record.end);
    end.map_or(UNKNOWN, |(_, cause)| cause.label())
}
