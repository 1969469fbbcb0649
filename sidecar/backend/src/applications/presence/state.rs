//! Decides, without clock or I/O, whether a membership leads and until when that may be promised.
//!
//! | input | says |
//! |---|---|
//! | [`GroupState`] | which member leads, as far as the group's watch has come |
//! | [`SessionLimits`] | until when the session is guaranteed, the application is known to live, and a pending release allows |
//! | [`MembershipControl`] | what the application or this sidecar has given up |
//!
//! A membership leads only while all three agree, and never past the earliest of their deadlines.

use std::collections::BTreeSet;
use std::fmt;

use coterie_core::command::{Event, EventKind, GroupEvent, GroupView};
use coterie_core::{EventId, MemberId, Revision, Term};

use crate::applications::sessions::SessionStatus;
use crate::base::session_state::SessionState;

/// A group as far as a watch has come. Older inputs are ignored, so a lagging view or replica never turns it back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupState {
    /// The election is known up to this position. The reply to a join moves it ahead of the watch.
    pub at: EventId,
    /// Whether the group exists.
    pub exists: bool,
    /// The current term.
    pub term: Term,
    /// The current leader.
    pub leader: Option<MemberId>,
    /// The position at which the current leader became known.
    pub elected_at: EventId,
    /// Until when a leader that was asked to release may continue, in monotonic milliseconds.
    pub release_until_ms: Option<u64>,
    /// The members that a view listed or that joined after it, and have not left.
    pub members: BTreeSet<MemberId>,
    /// Joins and departures are known up to this position; the watch resumes after it.
    pub members_at: EventId,
}

/// Returns the position after all events that a view includes.
pub fn position_of(view: &GroupView) -> EventId {
    EventId { revision: view.revision, ordinal: u32::MAX }.max(view.last_event)
}

/// Returns whether a join was resent after its member had left. The reply then holds the view of the original join.
pub(super) fn has_left(view: &GroupView, reply_revision: Revision) -> bool {
    view.revision < reply_revision
}

fn member_ids(view: &GroupView) -> BTreeSet<MemberId> {
    view.members.iter().map(|member| member.id).collect()
}

impl GroupState {
    /// Creates the state from a view that was read at `now_ms`.
    pub fn from_view(view: &GroupView, now_ms: u64) -> Self {
        Self { members: member_ids(view), ..Self::without_members(view, now_ms) }
    }

    fn without_members(view: &GroupView, now_ms: u64) -> Self {
        Self {
            at: position_of(view),
            exists: true,
            term: view.term,
            leader: view.leader,
            elected_at: view.last_event,
            release_until_ms: view.releasing.then(|| now_ms.saturating_add(view.config.release_timeout_ms)),
            members: BTreeSet::new(),
            members_at: position_of(view),
        }
    }

    /// Applies a view. Returns whether it was newer than the state.
    pub fn apply_view(&mut self, view: &GroupView, now_ms: u64) -> bool {
        if position_of(view) <= self.members_at {
            return false;
        }
        (self.members, self.members_at) = (member_ids(view), position_of(view));
        self.learn_election(view, now_ms);
        true
    }

    /// Takes the election from a view, which need not list all members.
    pub fn learn_election(&mut self, view: &GroupView, now_ms: u64) {
        if position_of(view) <= self.at {
            return;
        }
        let mut next = Self::without_members(view, now_ms);
        if self.exists && next.term == self.term && next.leader == self.leader {
            next.elected_at = self.elected_at;
            // The release timeout counts from the first notice.
            next.release_until_ms = next.release_until_ms.map(|until_ms| self.release_until_ms.unwrap_or(until_ms));
        }
        *self = Self { members: std::mem::take(&mut self.members), members_at: self.members_at, ..next };
    }

    /// Applies an event. Returns whether it was newer than the state.
    pub fn apply_event(&mut self, event: &Event, now_ms: u64) -> bool {
        let EventKind::Group(kind) = &event.kind else { return false };
        if event.id <= self.members_at {
            return false;
        }
        self.members_at = event.id;
        if let GroupEvent::Joined(member) = kind {
            self.members.insert(member.id);
        } else if let GroupEvent::Left { member, reason: _ } = kind {
            self.members.remove(member);
        }
        if event.id <= self.at {
            return true;
        }
        self.at = event.id;
        match kind {
            GroupEvent::Left { member, reason: _ } => {
                if self.leader == Some(*member) {
                    self.vacate();
                }
            }
            GroupEvent::Term(term) => {
                self.term = *term;
                self.vacate();
            }
            GroupEvent::Elected { term, leader } => {
                self.term = *term;
                self.leader = Some(*leader);
                self.elected_at = event.id;
                self.release_until_ms = None;
            }
            GroupEvent::Vacated { term: _, leader: _ } => self.vacate(),
            GroupEvent::Releasing { term: _, leader: _, timeout_ms, reason: _ } => {
                self.release_until_ms = Some(now_ms.saturating_add(*timeout_ms));
            }
            GroupEvent::Joined(_)
            | GroupEvent::Updated(_)
            | GroupEvent::Promoted { member: _, reason: _ }
            | GroupEvent::Config { config: _, config_revision: _ } => {}
            GroupEvent::Deleted => self.mark_deleted(),
        }
        true
    }

    /// Resets the state for a new lineage: no leader is known, and every later input is newer.
    pub fn reset_for_new_lineage(&mut self) {
        (self.at, self.members_at) = Default::default();
        self.vacate();
    }

    /// Records that the group does not exist.
    pub fn mark_deleted(&mut self) {
        self.exists = false;
        self.members.clear();
        self.members_at = self.at;
        self.vacate();
    }

    /// Returns whether a former member is known to have left.
    pub fn is_gone(&self, member: MemberId) -> bool {
        !self.members.contains(&member) && self.members_at.revision.0 >= member.0
    }

    /// Returns the fields that [`decide`] reads, for comparison before and after a change.
    pub fn election(&self) -> impl PartialEq + use<> {
        (self.exists, self.term, self.leader, self.elected_at, self.release_until_ms)
    }

    fn vacate(&mut self) {
        self.leader = None;
        self.release_until_ms = None;
    }
}

/// Why a member's application cannot lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suspension {
    /// It has stopped confirming its leadership.
    Silent,
    /// Its work of this term was cancelled, and has not returned.
    UnfinishedWork(Term),
}

impl fmt::Display for Suspension {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent => formatter.write_str("the application stopped confirming its leadership"),
            Self::UnfinishedWork(term) => write!(formatter, "the work of term {term} has not returned"),
        }
    }
}

/// The local limits on a membership's leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembershipControl {
    /// The number of reasons for which the member is about to leave. A rejected leave takes back only its own.
    pub withdrawals: u64,
    /// The application has released this term and all earlier ones.
    pub released: Option<Term>,
    /// The last term whose release this sidecar has taken over from a failed call.
    pub released_in_background: Option<Term>,
    /// No later term is promised, because the sidecar is draining.
    pub last_term: Option<Term>,
    /// Set while the application cannot lead.
    pub suspension: Option<Suspension>,
    /// Whether the leader's silence is being timed.
    pub expects_confirmations: bool,
    /// The latest promise to the application: a term, and until when it leads.
    pub promised: Option<(Term, u64)>,
}

impl MembershipControl {
    /// Returns whether the member is about to leave, so that nothing more is promised.
    pub fn is_withdrawn(&self) -> bool {
        self.withdrawals > 0
    }

    /// Returns whether a term must not be promised.
    pub fn has_given_up(&self, term: Term) -> bool {
        self.is_withdrawn()
            || self.suspension.is_some_and(|cause| cause != Suspension::UnfinishedWork(term))
            || self.released >= Some(term)
            || self.last_term.is_some_and(|last| term > last)
    }

    /// Returns for how many milliseconds the application may still act on its promise.
    pub fn promise_left_ms(&self, member: MemberId, group_state: &GroupState, now_ms: u64) -> u64 {
        match self.promised {
            Some((term, until_ms))
                if group_state.leader == Some(member) && group_state.term == term && self.released < Some(term) =>
            {
                until_ms.saturating_sub(now_ms)
            }
            Some(_) | None => 0,
        }
    }
}

/// Whether a membership leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfState {
    /// The member's ID.
    pub member: MemberId,
    /// Whether it leads.
    pub leads: bool,
    /// The group's term.
    pub term: Term,
    /// Until when its leadership is valid, in monotonic milliseconds; 0 if it does not lead.
    pub valid_until_ms: u64,
    /// The state of its session.
    pub session: SessionState,
    /// Whether it leads and was asked to release.
    pub releasing: bool,
    /// The event that elected it, if any. A join stream sends that event before this state.
    pub elected_at: EventId,
    /// Why it is no candidate for the moment.
    pub suspension: Option<Suspension>,
}

impl SelfState {
    /// Returns the state after the membership has ended.
    #[must_use]
    pub fn ended(&self, is_session_lost: bool) -> Self {
        let session = if is_session_lost { SessionState::Lost } else { self.session };
        let elected_at = EventId::default();
        Self { leads: false, valid_until_ms: 0, releasing: false, session, elected_at, ..self.clone() }
    }
}

/// The limits that a session puts on a membership's leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// The session's status.
    pub status: SessionStatus,
    /// Until when a leader that was asked to release may continue, according to the last keep-alive response.
    pub release_until_ms: Option<u64>,
    /// Whether that response has omitted the member.
    pub is_removed: bool,
    /// Until when the application may be silent.
    pub confirmed_until_ms: u64,
}

/// Returns a membership's state at `now_ms`.
pub fn decide(
    member: MemberId,
    group_state: &GroupState,
    session: SessionLimits,
    control: &MembershipControl,
    now_ms: u64,
) -> SelfState {
    let SessionLimits { status: session, release_until_ms, is_removed, confirmed_until_ms } = session;
    let elected = group_state.leader == Some(member) && !is_removed;
    let given_up = control.has_given_up(group_state.term);
    let until_ms = session
        .valid_until_ms
        .min(confirmed_until_ms)
        .min(group_state.release_until_ms.unwrap_or(u64::MAX))
        .min(release_until_ms.unwrap_or(u64::MAX));
    let leads = elected && !given_up && session.state != SessionState::Lost && now_ms < until_ms;
    SelfState {
        member,
        leads,
        term: group_state.term,
        valid_until_ms: if leads { until_ms } else { 0 },
        session: session.at(now_ms),
        releasing: elected && group_state.release_until_ms.is_some() && session.state != SessionState::Lost,
        elected_at: if elected { group_state.elected_at } else { EventId::default() },
        suspension: control.suspension,
    }
}
