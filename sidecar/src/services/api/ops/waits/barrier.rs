//! Decides whether a barrier is open, from a view of its group and the group's events. Pure.
//!
//! An entrant passes if the group has had enough members at any moment since its join. Others may have passed and left before
//! its wait arrives. So its watch replays the events from its join up to the view, and counts back from the view.

use coterie_core::command::{EventKind, GroupEvent, GroupView};
use coterie_core::{EventId, MemberId, Revision};

use crate::applications::presence::state::position_of;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BarrierState {
    Closed,
    Open,
    EntrantLeft,
}

#[derive(Debug)]
pub(super) struct Barrier {
    wanted: usize,
    entrant: Option<MemberId>,
    has_entrant_left: bool,
    /// The number of members as of `position`.
    count: usize,
    position: EventId,
    /// The largest number of members that is known.
    peak: usize,
    /// While events are replayed: the view's last event, and how far the count has fallen below its peak.
    replay: Option<(EventId, usize)>,
}

impl Barrier {
    pub(super) fn new(wanted: u32, entrant: Option<MemberId>, view: &GroupView) -> Self {
        let count = view.members.len();
        Self {
            wanted: usize::try_from(wanted).unwrap_or(usize::MAX),
            entrant,
            has_entrant_left: entrant.is_some_and(|entrant| view.members.iter().all(|member| member.id != entrant)),
            count,
            position: position_of(view),
            peak: count,
            replay: entrant.map(|_| (view.last_event, 0)),
        }
    }

    pub(super) fn state(&self) -> BarrierState {
        match self.has_entrant_left {
            true => BarrierState::EntrantLeft,
            false if self.peak >= self.wanted => BarrierState::Open,
            false => BarrierState::Closed,
        }
    }

    /// Returns where the watch starts. A member's ID is the revision of its join.
    pub(super) fn watch_after(&self) -> EventId {
        let before_join = |entrant: MemberId| EventId { revision: Revision(entrant.0 - 1), ordinal: u32::MAX };
        self.entrant.map_or(self.position, before_join)
    }

    /// Applies the next event. Returns false if it deletes the group.
    pub(super) fn apply(&mut self, id: EventId, event: &EventKind) -> bool {
        let (joined, left) = match event {
            EventKind::Group(GroupEvent::Joined(_)) => (1, None),
            EventKind::Group(GroupEvent::Left { member, reason: _ }) => (0, Some(*member)),
            EventKind::Group(GroupEvent::Deleted) => return false,
            EventKind::Group(_)
            | EventKind::Map(_)
            | EventKind::Lock(_)
            | EventKind::Queue(_)
            | EventKind::Shards(_) => (0, None),
        };

        if let Some((last, fallen)) = &mut self.replay {
            *fallen = (*fallen + usize::from(left.is_some())).saturating_sub(joined);
            if id >= *last {
                self.peak = self.count + *fallen;
                self.replay = None;
            }
        } else if id > self.position {
            self.count = (self.count + joined).saturating_sub(left.is_some().into());
            self.peak = self.peak.max(self.count);
            self.has_entrant_left |= left.is_some() && left == self.entrant;
        }
        true
    }

    /// Continues from a view, after events were skipped.
    pub(super) fn resync(&mut self, view: &GroupView) {
        if position_of(view) >= self.position {
            *self = Self { wanted: self.wanted, ..Self::new(0, self.entrant, view) };
        }
        self.replay = None;
    }
}
