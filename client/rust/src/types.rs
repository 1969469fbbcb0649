//! The public data types of groups, and their conversions from the wire format.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime};

use coterie_proto::v1;
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The number of a leadership period in a group. Use it as a fencing token for external resources.
///
/// Each new leader gets a higher term, even if the group was deleted and created again. Term 0 means that the group has
/// had no leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Term(pub u64);

/// The ID of a group member. IDs increase in join order and are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MemberId(pub u64);

/// A position in the sequence of a partition's changes. Revisions of one partition only increase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Revision(pub u64);

/// The fencing token of a lock holder. It is greater than the tokens of all earlier holders, even if the lock was free
/// in between. The owners of a shard and the deliveries in a sequence have such tokens too.
///
/// Pass it to the resource that the lock protects, and let the resource reject any token lower than the highest it has
/// seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Token(pub u64);

/// The replication settings of a map, lock or group in an in-memory partition group. A field that is `None` takes the
/// partition group's value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Replication {
    /// The number of replicas in addition to the primary.
    pub backups: Option<u32>,
    /// Whether the primary acknowledges a write before its backups have it. If the primary then fails, the writes of
    /// its last 100 ms may be lost. Only maps support this.
    pub asynchronous: Option<bool>,
}

impl From<Replication> for v1::Replication {
    fn from(Replication { backups, asynchronous }: Replication) -> Self {
        let mode = match asynchronous {
            None => v1::ReplicationMode::Unspecified,
            Some(false) => v1::ReplicationMode::Synchronous,
            Some(true) => v1::ReplicationMode::Asynchronous,
        };
        Self { backups, mode: mode.into() }
    }
}

impl From<v1::Replication> for Replication {
    fn from(replication: v1::Replication) -> Self {
        let asynchronous = match replication.mode() {
            v1::ReplicationMode::Unspecified => None,
            v1::ReplicationMode::Synchronous => Some(false),
            v1::ReplicationMode::Asynchronous => Some(true),
        };
        Self { backups: replication.backups, asynchronous }
    }
}

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl MemberId {
    /// Decodes an optional ID. On the wire, 0 means no member.
    pub(crate) fn from_wire(id: u64) -> Option<Self> {
        (id != 0).then_some(Self(id))
    }
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub enum Consistency {
    /// The result includes every write that was acknowledged before the read started. Needs a quorum, and does not
    /// depend on clocks.
    #[default]
    Linearizable,
    /// The partition's leader responds from its own state while it holds a lease from a majority, without a round trip
    /// to the others. This is linearizable as long as clock rates differ by less than a tenth.
    Leased,
    /// The sidecar or a nearby replica responds from its own state. Needs no quorum. See [`GroupInfo::stale_for`].
    Stale,
}

/// How the sidecar detects that a group member is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Presence {
    /// The application keeps a stream open.
    Stream,
    /// The application renews a lease.
    Lease,
    /// The sidecar probes the application.
    Probe,
}

/// The state of a session or a watch, which says whether its data is current.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum SessionState {
    /// The data is current.
    Live,
    /// Contact is interrupted, and the data may be stale. The state becomes live again, or lost.
    Suspended,
    /// The session has ended, and the membership with it.
    Lost,
}

/// Why a member left its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum LeaveReason {
    /// The member left.
    Left,
    /// The session of the member's sidecar expired, or the member's lease did.
    SessionExpired,
    /// The member's sidecar closed its session or restarted.
    SessionClosed,
    /// The group was deleted.
    GroupDeleted,
    /// The member was evicted for this reason.
    Evicted(String),
    /// A reason that this version of the SDK does not know.
    Other(String),
}

/// A group's configuration, which all its clients share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GroupConfig {
    /// How long a leader may take to release after it was asked to: at most 1 h, in whole milliseconds. `None`: 5 s.
    pub release_timeout: Option<Duration>,
    /// The maximum number of members, 1 to 10,000. `None`: 10,000.
    pub max_members: Option<u32>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MemberInfo {
    /// The member's ID.
    pub id: MemberId,
    /// Application data, at most 16 KiB.
    pub metadata: BTreeMap<String, String>,
    /// The member's failure domain; empty if unknown.
    pub zone: String,
    /// How the sidecar detects that the member is alive; `None` for a method that this version of the SDK does not
    /// know.
    pub presence: Option<Presence>,
    /// The name of the sidecar through which the member joined.
    pub sidecar: String,
    /// The revision at which the member joined.
    pub joined_revision: u64,
    /// When the member joined, by the clock of the partition's leader.
    pub joined: SystemTime,
    /// Whether the member can be elected.
    pub candidate: bool,
    /// In the result of [`crate::Group::get`], why the member is suspended, and so no candidate. Otherwise `None`.
    pub suspension: Option<String>,
}

/// The state of a group at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GroupInfo {
    /// The group's name.
    pub name: String,
    /// The partition group that stores the group.
    pub partition_group: String,
    /// The current term; 0 before the first election.
    pub term: Term,
    /// The leader; `None` while the group has none.
    pub leader: Option<MemberId>,
    /// Whether the leader was asked to release.
    pub releasing: bool,
    /// The members, in join order.
    pub members: Vec<MemberInfo>,
    /// The configuration, with defaults filled in.
    pub config: GroupConfig,
    /// The revision of the last configuration change.
    pub config_revision: u64,
    /// The partition's revision at the time of the read.
    pub revision: u64,
    /// The consistency of the read.
    pub consistency: Consistency,
    /// For a stale read, the time since the replica last heard from its leader. Otherwise zero.
    pub stale_for: Duration,
}

impl GroupInfo {
    /// Returns the member with this ID.
    pub fn member(&self, id: MemberId) -> Option<&MemberInfo> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Returns the leader's details.
    pub fn leading(&self) -> Option<&MemberInfo> {
        self.leader.and_then(|id| self.member(id))
    }
}

/// An event of a [`crate::Watch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Event {
    /// The event's position, for [`crate::Group::watch_after`]. Empty for [`EventKind::Connection`].
    pub id: String,
    /// The revision of the change; 0 for [`EventKind::Connection`].
    pub revision: u64,
    /// What changed.
    pub kind: EventKind,
}

/// What changed in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum EventKind {
    /// The state of the group when the watch starts.
    Snapshot(Box<GroupInfo>),
    /// The current state of the group. It replaces your copy, because the watch may have skipped changes.
    Resync(Box<GroupInfo>),
    /// A member joined.
    Joined(MemberInfo),
    /// A member's metadata or candidacy changed.
    Updated(MemberInfo),
    /// A member left or failed.
    Left {
        /// The member that left.
        member: MemberId,
        /// Why it left.
        reason: LeaveReason,
    },
    /// A new term started. [`EventKind::Elected`] follows.
    Term(Term),
    /// A leader was elected.
    Elected {
        /// The leader's term.
        term: Term,
        /// The new leader.
        leader: MemberId,
    },
    /// A leadership ended.
    Vacated {
        /// The term that ended.
        term: Term,
        /// The former leader.
        leader: MemberId,
    },
    /// A member was promoted and leads next.
    Promoted {
        /// The promoted member.
        member: MemberId,
        /// The reason that the caller gave.
        reason: String,
    },
    /// The leader was asked to release leadership.
    Releasing {
        /// The leader's term.
        term: Term,
        /// The leader.
        leader: MemberId,
        /// How long the leader may take to release.
        timeout: Duration,
        /// `requested`, `drain`, `declined`, or the reason that the caller gave.
        reason: String,
    },
    /// The configuration changed.
    Config {
        /// The new configuration.
        config: GroupConfig,
        /// The revision of the change.
        revision: u64,
    },
    /// The group was deleted; the watch ends.
    Deleted,
    /// The state of the watch's connection changed. Your copy may be stale unless the state is live.
    Connection(SessionState),
}

impl From<Consistency> for v1::Consistency {
    fn from(consistency: Consistency) -> Self {
        match consistency {
            Consistency::Linearizable => Self::Linearizable,
            Consistency::Leased => Self::Leased,
            Consistency::Stale => Self::Stale,
        }
    }
}

impl From<GroupConfig> for v1::GroupConfig {
    fn from(GroupConfig { release_timeout, max_members }: GroupConfig) -> Self {
        Self {
            release_timeout_ms: release_timeout.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
            max_members,
        }
    }
}

impl From<v1::GroupConfig> for GroupConfig {
    fn from(v1::GroupConfig { release_timeout_ms, max_members }: v1::GroupConfig) -> Self {
        Self { release_timeout: release_timeout_ms.map(Duration::from_millis), max_members }
    }
}

impl From<v1::SessionState> for SessionState {
    fn from(state: v1::SessionState) -> Self {
        match state {
            v1::SessionState::Live => Self::Live,
            v1::SessionState::Suspended => Self::Suspended,
            v1::SessionState::Lost => Self::Lost,
            // Without a reported state, the data cannot be assumed current.
            v1::SessionState::Unspecified => Self::Suspended,
        }
    }
}

impl From<v1::Member> for MemberInfo {
    fn from(member: v1::Member) -> Self {
        let presence = match member.presence() {
            v1::Presence::Stream => Some(Presence::Stream),
            v1::Presence::Lease => Some(Presence::Lease),
            v1::Presence::Probe => Some(Presence::Probe),
            v1::Presence::Unspecified => None,
        };
        let v1::Member { id, metadata, zone, sidecar, joined_revision, joined_ms, candidate, suspension, .. } = member;
        Self {
            id: MemberId(id),
            metadata: metadata.into_iter().collect(),
            zone,
            presence,
            sidecar,
            joined_revision,
            joined: SystemTime::UNIX_EPOCH + Duration::from_millis(joined_ms),
            candidate,
            suspension: Some(suspension).filter(|cause| !cause.is_empty()),
        }
    }
}

impl From<v1::Group> for GroupInfo {
    fn from(group: v1::Group) -> Self {
        let consistency = match group.consistency() {
            v1::Consistency::Stale => Consistency::Stale,
            v1::Consistency::Leased => Consistency::Leased,
            v1::Consistency::Linearizable | v1::Consistency::Unspecified => Consistency::Linearizable,
        };
        let v1::Group {
            name,
            partition_group,
            term,
            leader,
            members,
            config,
            config_revision,
            revision,
            releasing,
            consistency: _,
            stale_ms,
            next_page: _,
            continues: _,
        } = group;
        Self {
            name,
            partition_group,
            term: Term(term),
            leader: MemberId::from_wire(leader),
            releasing,
            members: members.into_iter().map(Into::into).collect(),
            config: config.unwrap_or_default().into(),
            config_revision,
            revision,
            consistency,
            stale_for: Duration::from_millis(stale_ms),
        }
    }
}

fn leave_reason(v1::MemberLeft { member: _, reason: code, note }: v1::MemberLeft) -> LeaveReason {
    match code.as_str() {
        "left" => LeaveReason::Left,
        "session_expired" => LeaveReason::SessionExpired,
        "session_closed" => LeaveReason::SessionClosed,
        "group_deleted" => LeaveReason::GroupDeleted,
        "evicted" => LeaveReason::Evicted(note),
        _ => LeaveReason::Other(code),
    }
}

impl TryFrom<v1::GroupEvent> for Event {
    type Error = Error;

    fn try_from(v1::GroupEvent { id, revision, kind }: v1::GroupEvent) -> Result<Self, Error> {
        use v1::group_event::Kind;
        let kind = match kind.ok_or(Error::Protocol { missing: "event" })? {
            Kind::Snapshot(group) => EventKind::Snapshot(Box::new(group.into())),
            Kind::Resync(group) => EventKind::Resync(Box::new(group.into())),
            Kind::Joined(member) => EventKind::Joined(member.into()),
            Kind::Updated(member) => EventKind::Updated(member.into()),
            Kind::Left(left) => EventKind::Left { member: MemberId(left.member), reason: leave_reason(left) },
            Kind::Promoted(v1::Promoted { member, reason }) => EventKind::Promoted { member: MemberId(member), reason },
            Kind::Term(term) => EventKind::Term(Term(term)),
            Kind::Elected(v1::Elected { term, leader }) => {
                EventKind::Elected { term: Term(term), leader: MemberId(leader) }
            }
            Kind::Vacated(v1::Vacated { term, leader }) => {
                EventKind::Vacated { term: Term(term), leader: MemberId(leader) }
            }
            Kind::Releasing(v1::Releasing { term, leader, timeout_ms, reason }) => EventKind::Releasing {
                term: Term(term),
                leader: MemberId(leader),
                timeout: Duration::from_millis(timeout_ms),
                reason,
            },
            Kind::Config(v1::ConfigChanged { config, config_revision }) => {
                EventKind::Config { config: config.unwrap_or_default().into(), revision: config_revision }
            }
            Kind::Deleted(v1::Deleted {}) => EventKind::Deleted,
            Kind::Connection(connection) => EventKind::Connection(connection.state().into()),
            Kind::SelfState(_) => return Err(Error::Protocol { missing: "event" }),
        };
        Ok(Self { id, revision, kind })
    }
}
