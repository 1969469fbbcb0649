//! Records the recent terms of groups, and why each has ended. It only follows their events, and decides nothing.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Machine;
use super::context::ApplyContext;
use super::footprint::{Footprint, Overhead};
use crate::chunks::ChunkedMap;
use crate::command::{Absence, Command, EventKind, GroupEvent, GroupOp, LeaveReason, TermEnd, TermRecord};
use crate::ids::{GroupName, Revision};
use crate::limits::{TERM_HISTORIES_KEPT, TERMS_KEPT};
use crate::{heap, version};

/// The recent terms of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TermHistory {
    /// The revision of the last election.
    elected_at: Revision,
    /// The oldest first.
    terms: Vec<TermRecord>,
}

/// The histories of a partition's groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TermHistories {
    by_group: ChunkedMap<GroupName, TermHistory>,
    /// Not in a snapshot.
    by_last_election: BTreeSet<(Revision, GroupName)>,
}

impl TermHistories {
    /// Restores the next history of a snapshot. Returns `None` if it is out of order.
    pub(super) fn restore(&mut self, group: GroupName, history: TermHistory) -> Option<()> {
        self.by_last_election.insert((history.elected_at, group.clone()));
        self.by_group.push(group, history).then_some(())
    }

    pub(super) fn all(&self) -> &ChunkedMap<GroupName, TermHistory> {
        &self.by_group
    }

    pub(super) fn measure(&self, total: &mut Footprint) {
        for (group, TermHistory { elected_at: _, terms }) in self.by_group.iter() {
            let texts: usize = terms.iter().map(|term| term.sidecar.as_str().len() + term.reason.len()).sum();
            let slots = heap::slot::<(GroupName, TermHistory)>() + heap::tree_slot::<(Revision, GroupName)>();
            let heap_bytes = slots + size_of_val(&terms[..]) + 2 * heap::text(group.as_str()) + texts;
            total.add(Overhead::BOOKKEEPING, terms.len(), 0, heap_bytes);
        }
    }

    fn begin(&mut self, group: GroupName, revision: Revision, record: TermRecord) {
        let mut terms = self.remove(&group).unwrap_or_default().terms;
        terms.drain(..terms.len().saturating_sub(TERMS_KEPT - 1));
        terms.reserve_exact(1);
        terms.push(record);

        if self.by_group.len() >= TERM_HISTORIES_KEPT
            && let Some((_, oldest)) = self.by_last_election.pop_first()
        {
            self.by_group.remove(&oldest);
        }
        self.by_last_election.insert((revision, group.clone()));
        self.by_group.insert(group, TermHistory { elected_at: revision, terms });
    }

    fn remove(&mut self, group: &GroupName) -> Option<TermHistory> {
        let history = self.by_group.remove(group)?;
        self.by_last_election.remove(&(history.elected_at, group.clone()));
        Some(history)
    }

    /// Returns a group's latest term, if `applies` holds for it. A shared chunk is copied only then.
    fn latest_if(&mut self, group: &GroupName, applies: impl FnOnce(&TermRecord) -> bool) -> Option<&mut TermRecord> {
        applies(self.by_group.get(group)?.terms.last()?).then_some(())?;
        self.by_group.get_mut(group)?.terms.last_mut()
    }
}

impl Machine {
    /// Returns the recent terms of a group, the oldest first.
    pub fn recent_terms(&self, group: &GroupName) -> &[TermRecord] {
        self.term_histories.by_group.get(group).map_or(&[], |history| &history.terms)
    }

    /// Follows the events of a command. `cause` ends each term that the command ends, unless an event says more.
    pub(super) fn record_terms(&mut self, context: &ApplyContext, cause: TermEnd) {
        if context.version < version::TERM_HISTORY {
            return;
        }

        let histories = &mut self.term_histories;
        for event in &context.events {
            let EventKind::Group(change) = &event.kind else { continue };
            let group = || GroupName::from(&*event.primitive.name);
            match change {
                &GroupEvent::Elected { term, leader } => {
                    let member = self.groups.get(&group()).and_then(|group| group.members.get(&leader));
                    let Some(sidecar) = member.map(|member| member.view.sidecar.clone()) else { continue };
                    let (elected_ms, reason) = (context.proposed_ms, String::new());
                    let record = TermRecord { term, leader, sidecar, elected_ms, end: None, reason };
                    histories.begin(group(), context.revision, record);
                }
                GroupEvent::Releasing { term, reason, .. } => {
                    if let Some(record) = histories.latest_if(&group(), |record| record.term == *term) {
                        record.reason.clone_from(reason);
                    }
                }
                GroupEvent::Vacated { term, leader: _ } => {
                    if let Some(record) = histories.latest_if(&group(), |record| record.term == *term) {
                        record.end = Some((context.proposed_ms, cause));
                    }
                }
                // An evicted leader leaves in the command that ends its term, and before the next election.
                GroupEvent::Left { member, reason: LeaveReason::Evicted(reason) } if cause != TermEnd::Left => {
                    if let Some(record) = histories.latest_if(&group(), |record| record.leader == *member) {
                        (record.end, record.reason) = (Some((context.proposed_ms, TermEnd::Evicted)), reason.clone());
                    }
                }
                GroupEvent::Deleted => _ = histories.remove(&group()),
                GroupEvent::Joined(_)
                | GroupEvent::Left { .. }
                | GroupEvent::Updated(_)
                | GroupEvent::Term(_)
                | GroupEvent::Promoted { .. }
                | GroupEvent::Config { .. } => {}
            }
        }
    }
}

/// Returns why a term ends that this command ends.
pub(super) fn cause_of(command: &Command) -> TermEnd {
    match command {
        Command::ExpireSessions(_) => TermEnd::SessionExpired,
        Command::CloseSession(_) => TermEnd::SessionClosed,
        Command::Recover(_) => TermEnd::Recovered,
        Command::Group { name: _, op: GroupOp::Release(_) } => TermEnd::SteppedDown,
        Command::Group { name: _, op: GroupOp::ReleaseTimedOut(_) } => TermEnd::ReleaseTimedOut,
        Command::Group { name: _, op: GroupOp::LeaveAbsent { member: _, cause } } => TermEnd::Absent(*cause),
        Command::Group { name: _, op: GroupOp::Suspend { working_term: None, .. } } => {
            TermEnd::Absent(Absence::LeaseExpired)
        }
        Command::Group { name: _, op: GroupOp::Suspend { .. } } => TermEnd::SteppedDown,
        _ => TermEnd::Left,
    }
}
