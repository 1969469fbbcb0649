//! Commands, views and events of groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::terms::Absence;
use crate::ids::{EventId, GroupName, MemberId, MemberName, Revision, SessionId, Term, Token};
use crate::version;

/// A change of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupOp {
    /// Creates the group if it does not exist. `exists_differently` if it has another configuration.
    Create {
        /// `None` accepts the existing configuration, or else uses the defaults.
        config: Option<GroupConfig>,
    },
    /// Replaces the configuration (S20).
    Configure {
        /// The new configuration.
        config: GroupConfig,
        /// Requires that the configuration was last changed at this revision.
        if_config_revision: Option<Revision>,
        /// Requires that the group's term is not newer than this one (S39); else `stale_term`.
        if_term: Option<Term>,
    },
    /// Deletes the group. Its members leave, and its terms are never reused (D4).
    Delete,
    /// Adds a member. Creates the group if it does not exist.
    Join {
        /// The session that owns the membership.
        session: SessionId,
        /// Application-defined metadata.
        metadata: BTreeMap<String, String>,
        /// Failure domain; empty if unknown.
        zone: String,
        /// How the sidecar detects that the application is alive.
        presence: Presence,
        /// Whether the member may be elected.
        candidate: bool,
    },
    /// Removes a member at its own request.
    Leave(MemberId),
    /// Replaces a member's metadata.
    SetMetadata {
        /// The group member.
        member: MemberId,
        /// The new metadata.
        metadata: BTreeMap<String, String>,
        /// See [`GroupOp::Configure`].
        if_term: Option<Term>,
    },
    /// Asks the leader to release its leadership (D16). It then goes to the end of the candidate queue (D3). No effect
    /// if it is already releasing.
    StepDown {
        /// Requires that this is the current term; else `stale_term`.
        if_term: Option<Term>,
        /// Reported in the event: `requested`, `drain`, or the caller's text.
        reason: String,
    },
    /// Reports that the leader of this term has stopped acting, and elects the next one. No effect in another term.
    Release(Term),
    /// Reports that the release timeout of this term has passed; the partition's leader sends it. Acts like
    /// [`GroupOp::Release`].
    ReleaseTimedOut(Term),
    /// Moves a member to the front of the candidate queue. No effect if it is the leader.
    Promote {
        /// The group member, which must be a candidate.
        member: MemberId,
        /// Reported in the event.
        reason: String,
    },
    /// Removes a member. A leader or an owner of shards is asked to release first (D16), and is removed when it has.
    Evict {
        /// The group member.
        member: MemberId,
        /// Reported in the event.
        reason: String,
    },
    /// Sets whether a member may be elected. A leader that withdraws is asked to release.
    SetCandidate {
        /// The group member.
        member: MemberId,
        /// Whether it may be elected.
        candidate: bool,
    },
    /// [`GroupOp::Join`] whose reply lists only the new member, so its cost does not depend on the size of the group.
    JoinBrief {
        /// The session that owns the membership.
        session: SessionId,
        /// Application-defined metadata.
        metadata: BTreeMap<String, String>,
        /// Failure domain; empty if unknown.
        zone: String,
        /// How the sidecar detects that the application is alive.
        presence: Presence,
        /// Whether the member may be elected.
        candidate: bool,
    },
    /// [`GroupOp::Leave`] by the decision of the member's sidecar.
    LeaveAbsent {
        /// The group member.
        member: MemberId,
        /// Recorded if the member leads.
        cause: Absence,
    },
    /// A [`GroupOp::StepDown`] without a term, from a sidecar that may depose only its own leader.
    StepDownOwn {
        /// The term in which the serving member has checked that. In any other the command has no effect.
        term: Term,
        /// The reason in the event.
        reason: String,
    },
    /// Changes the group's shards.
    Shards(ShardOp),
    /// Keeps a member from being elected, because its application cannot work. The reply lists no members.
    Suspend {
        /// The group member.
        member: MemberId,
        /// The cause, for people.
        reason: String,
        /// If the member leads in this term, it is asked to release. Its leadership of any other term ends at once.
        working_term: Option<Term>,
    },
    /// Ends a member's suspension. A candidate goes to the end of the queue.
    Resume(MemberId),
}

impl GroupOp {
    /// Returns the machine version that introduced this operation.
    pub(super) fn version(&self) -> u32 {
        match self {
            Self::Shards(ShardOp::Take { .. } | ShardOp::Release { .. } | ShardOp::Rebalance) => version::SHARDS,
            Self::Shards(ShardOp::GiveUp { .. }) => version::FAILING_SHARDS,
            Self::Suspend { .. } | Self::Resume(_) => version::SUSPENSIONS,
            Self::StepDownOwn { .. } => version::TENANTS,
            Self::LeaveAbsent { .. } => version::TERM_HISTORY,
            Self::JoinBrief { .. } => version::BRIEF_JOINS,
            Self::Create { .. }
            | Self::Configure { .. }
            | Self::Delete
            | Self::Join { .. }
            | Self::Leave(_)
            | Self::SetMetadata { .. }
            | Self::StepDown { .. }
            | Self::Release(_)
            | Self::ReleaseTimedOut(_)
            | Self::Promote { .. }
            | Self::Evict { .. }
            | Self::SetCandidate { .. } => version::FIRST,
        }
    }
}

/// A change of a group's shards.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardOp {
    /// Lets a member take shards, or changes its maximum.
    Take {
        /// The group member.
        member: MemberId,
        /// The number of the group's shards. The first command fixes it; another is `exists_differently`.
        count: u32,
        /// The most shards that the member accepts. It is asked to release those beyond.
        max: Option<u32>,
        /// Replaces the group's rebalance delay.
        rebalance_delay_ms: Option<u64>,
    },
    /// Reports that a member has stopped acting on shards, and grants them anew. Ignores those that it does not own.
    Release {
        /// The group member.
        member: MemberId,
        /// The shards, each with the token of its grant.
        shards: Vec<(u32, Token)>,
    },
    /// Ends the rebalance delays, backoffs and probations that have passed. The partition's leader proposes it.
    Rebalance,
    /// Like [`ShardOp::Release`], for shards whose work keeps failing. They go to other members after a backoff.
    GiveUp {
        /// The group member.
        member: MemberId,
        /// The shards.
        shards: Vec<FailedShard>,
    },
}

/// A shard that its owner gives up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedShard {
    /// Its index.
    pub shard: u32,
    /// The token of its grant.
    pub token: Token,
    /// The last error of its work.
    pub error: String,
    /// The time from the first failure to the last. Work that is slow to fail needs a longer trial.
    pub failing_ms: u64,
}

/// How a sidecar detects that a group member's application is alive (D20).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    /// The application keeps a stream open.
    Stream,
    /// The application renews a lease.
    Lease,
    /// The sidecar probes the application.
    Probe,
}

/// A group's replicated configuration (S20).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupConfig {
    /// The time that a leader has to release after it is asked to. Default 5,000.
    pub release_timeout_ms: u64,
    /// The maximum number of members. Default [`crate::limits::GROUP_MEMBERS_DEFAULT`].
    pub max_members: u32,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self { release_timeout_ms: 5_000, max_members: crate::limits::GROUP_MEMBERS_DEFAULT }
    }
}

/// The state of a group at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupView {
    /// Its name.
    pub name: GroupName,
    /// The term; 0 before the first leader.
    pub term: Term,
    /// The leader, if there is one.
    pub leader: Option<MemberId>,
    /// Whether the leader was asked to release.
    pub releasing: bool,
    /// The members, in join order.
    pub members: Vec<MemberView>,
    /// The configuration.
    pub config: GroupConfig,
    /// The revision of the last configuration change.
    pub config_revision: Revision,
    /// The partition's revision at the time of the read.
    pub revision: Revision,
    /// The group's last event; a watch resumes after it.
    pub last_event: EventId,
    /// Why members are suspended; set only in the result of a query. It is one of the [`super::AddedFields`].
    #[serde(skip)]
    pub suspensions: BTreeMap<MemberId, String>,
    /// Whether members are left out because the group exceeds a page. It travels beside the encoding.
    #[serde(skip)]
    pub omits_members: bool,
}

/// Selects a page of a group's members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersQuery {
    /// The group.
    pub group: GroupName,
    /// The [`GroupView::last_event`] of the first page; `None` asks for the first page.
    pub as_of: Option<EventId>,
    /// Selects members after this one; 0 selects all.
    pub after: MemberId,
}

/// The result of a [`MembersQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersPage {
    /// The group with the members of this page.
    pub view: GroupView,
    /// Why members of this page are suspended.
    pub suspensions: BTreeMap<MemberId, String>,
    /// Whether another page follows.
    pub more: bool,
}

/// What a reader needs of a group's members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupPart {
    /// Only the leader.
    Leader,
    /// All members, without metadata.
    Outline,
}

impl GroupView {
    /// Drops all but a part.
    pub fn narrow_to(&mut self, part: GroupPart) {
        let empty = Arc::default();
        match part {
            GroupPart::Leader => self.members.retain(|member| Some(member.id) == self.leader),
            GroupPart::Outline => self.members.iter_mut().for_each(|member| member.metadata = Arc::clone(&empty)),
        }
    }
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// Its ID.
    pub id: MemberId,
    /// The session that owns the membership.
    pub session: SessionId,
    /// The sidecar that holds the session.
    pub sidecar: MemberName,
    /// Application-defined metadata, which all views share.
    pub metadata: Arc<BTreeMap<String, String>>,
    /// Failure domain; empty if unknown.
    pub zone: String,
    /// How its sidecar detects that the application is alive.
    pub presence: Presence,
    /// Whether it may be elected.
    pub candidate: bool,
    /// When it joined, by the leader's clock, in Unix milliseconds.
    pub joined_ms: u64,
}

/// A change of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupEvent {
    /// A member joined.
    Joined(MemberView),
    /// A member left or was removed.
    Left {
        /// The group member.
        member: MemberId,
        /// The cause.
        reason: LeaveReason,
    },
    /// A member's metadata or candidacy changed.
    Updated(MemberView),
    /// A term started. The next event names its leader (S31).
    Term(Term),
    /// A leader was elected.
    Elected {
        /// Its term.
        term: Term,
        /// The new leader.
        leader: MemberId,
    },
    /// The leadership of this term ended.
    Vacated {
        /// The term.
        term: Term,
        /// The former leader.
        leader: MemberId,
    },
    /// The leader was asked to release.
    Releasing {
        /// Its term.
        term: Term,
        /// The leader.
        leader: MemberId,
        /// The time that it has to release.
        timeout_ms: u64,
        /// The reason that the caller gave.
        reason: String,
    },
    /// The configuration changed.
    Config {
        /// The new configuration.
        config: GroupConfig,
        /// The revision of the change.
        config_revision: Revision,
    },
    /// The group was deleted.
    Deleted,
    /// A member was promoted and leads next.
    Promoted {
        /// The group member.
        member: MemberId,
        /// The reason that the caller gave.
        reason: String,
    },
}

/// Why a member left its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaveReason {
    /// It asked to leave.
    Left,
    /// Its session expired.
    SessionExpired,
    /// Its sidecar closed the session.
    SessionClosed,
    /// The group was deleted.
    GroupDeleted,
    /// It was evicted, for this reason.
    Evicted(String),
}
