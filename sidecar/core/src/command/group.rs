//! What is said to a group, and what it says.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{EventId, GroupName, MemberId, MemberName, Revision, SessionId, Term};

/// A change of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupOp {
    /// Makes the group if there is none; with another configuration than the present one: `exists_differently`.
    Create {
        /// `None`: the defaults, or whatever it has.
        config: Option<GroupConfig>,
    },
    /// Replaces the configuration (S20).
    Configure {
        /// The new one.
        config: GroupConfig,
        /// Only if the configuration was last changed at this revision.
        if_config_revision: Option<Revision>,
        /// Only if the term is not newer than this one (S39); else `stale_term`.
        if_term: Option<Term>,
    },
    /// Removes the group. Its members leave, its terms are never used again (D4).
    Delete,
    /// A new member joins; makes the group if there is none.
    Join {
        /// Whose session carries the membership.
        session: SessionId,
        /// Free for the application.
        metadata: BTreeMap<String, String>,
        /// Failure domain; empty if unknown.
        zone: String,
        /// How the application's presence is known.
        presence: Presence,
        /// Whether it may be elected.
        candidate: bool,
    },
    /// A member leaves.
    Leave(MemberId),
    /// Replaces a member's metadata.
    SetMetadata {
        /// Whose.
        member: MemberId,
        /// The new ones.
        metadata: BTreeMap<String, String>,
        /// See [`GroupOp::Configure`].
        if_term: Option<Term>,
    },
    /// Asks the leader to release (D16). It then goes to the end of the queue (D3). No effect while it is already asked.
    StepDown {
        /// Only if this term is the present one; else `stale_term`.
        if_term: Option<Term>,
        /// For the event: `requested`, `drain`, or what somebody gave.
        reason: String,
    },
    /// The leader of this term has stopped acting; the next is elected. No effect if the term is not the present one.
    Release(Term),
    /// The partition's leader saw the release time-out of this term pass. Same effect as [`GroupOp::Release`].
    ReleaseTimedOut(Term),
    /// The member leads next, before those who stand for longer. No effect if it leads.
    Promote {
        /// Who; it must be a candidate.
        member: MemberId,
        /// For the event.
        reason: String,
    },
    /// Removes a member. One that leads is asked to release first (D16), and goes when it has.
    Evict {
        /// Who.
        member: MemberId,
        /// For the event.
        reason: String,
    },
    /// Whether a member may be elected. A leader that may not any more is asked to release.
    SetCandidate {
        /// Who.
        member: MemberId,
        /// Whether it may.
        candidate: bool,
    },
    /// [`GroupOp::Join`] whose reply lists only the new member, so its cost does not depend on the size of the group.
    JoinBrief {
        /// The session that carries the membership.
        session: SessionId,
        /// Free for the application.
        metadata: BTreeMap<String, String>,
        /// Failure domain; empty if unknown.
        zone: String,
        /// How the application's presence is known.
        presence: Presence,
        /// Whether it may be elected.
        candidate: bool,
    },
}

/// How an application's presence in a group is known (D20).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    /// A stream that holds the membership.
    Stream,
    /// A time to live that is renewed.
    Lease,
    /// The sidecar probes the application.
    Probe,
}

/// A group's replicated configuration (S20).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupConfig {
    /// How long a leader that was asked to release may take. Default 5,000.
    pub release_timeout_ms: u64,
    /// Default [`crate::limits::GROUP_MEMBERS_MAX`].
    pub max_members: u32,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self { release_timeout_ms: 5_000, max_members: crate::limits::GROUP_MEMBERS_MAX }
    }
}

/// A group as it is at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupView {
    /// Its name.
    pub name: GroupName,
    /// The term; 0 before the first leader.
    pub term: Term,
    /// Who leads; `None` while nobody does.
    pub leader: Option<MemberId>,
    /// Whether the leader was asked to release.
    pub releasing: bool,
    /// In the order of joining.
    pub members: Vec<MemberView>,
    /// The configuration.
    pub config: GroupConfig,
    /// When the configuration was last changed.
    pub config_revision: Revision,
    /// Of the partition, when this was read.
    pub revision: Revision,
    /// The group's last event; a watch resumes after it.
    pub last_event: EventId,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// Its id.
    pub id: MemberId,
    /// The session that carries it.
    pub session: SessionId,
    /// The sidecar that holds the session.
    pub sidecar: MemberName,
    /// Free for the application.
    pub metadata: BTreeMap<String, String>,
    /// Failure domain; empty if unknown.
    pub zone: String,
    /// How its presence is known.
    pub presence: Presence,
    /// Whether it may be elected.
    pub candidate: bool,
    /// When it joined, by the leader's clock, in Unix milliseconds.
    pub joined_ms: u64,
}

/// What changed in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupEvent {
    /// A member joined.
    Joined(MemberView),
    /// A member is gone.
    Left {
        /// Who.
        member: MemberId,
        /// Why.
        reason: LeaveReason,
    },
    /// A member's metadata changed, or whether it may be elected.
    Updated(MemberView),
    /// A term began; its leader comes next (S31).
    Term(Term),
    /// A leader was elected.
    Elected {
        /// Its term.
        term: Term,
        /// Who.
        leader: MemberId,
    },
    /// The leader of this term leads no more.
    Vacated {
        /// Its term.
        term: Term,
        /// Who led.
        leader: MemberId,
    },
    /// The leader was asked to release.
    Releasing {
        /// Its term.
        term: Term,
        /// Who leads.
        leader: MemberId,
        /// How long it may take.
        timeout_ms: u64,
        /// Why.
        reason: String,
    },
    /// The configuration changed.
    Config {
        /// The new one.
        config: GroupConfig,
        /// When.
        config_revision: Revision,
    },
    /// The group was deleted.
    Deleted,
    /// A member was promoted: it leads next.
    Promoted {
        /// Who.
        member: MemberId,
        /// Why.
        reason: String,
    },
}

/// Why a member is gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaveReason {
    /// It left.
    Left,
    /// Its session expired.
    SessionExpired,
    /// Its sidecar closed the session, or opened a new one after a restart.
    SessionClosed,
    /// The group was deleted.
    GroupDeleted,
    /// Somebody removed it, and said why.
    Evicted(String),
}
