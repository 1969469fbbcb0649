//! What goes into a partition's log, and what comes out of applying it.
//!
//! A command is encoded once, at the edge, by [`Envelope::encode`]; the same bytes are forwarded, replicated, logged and
//! applied. Queries never enter the log.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::code::Rejection;
use crate::ids::{
    ConsumerId, EventId, GroupName, LockName, MapName, MemberId, MemberName, PartitionGroupName, Primitive, QueueId,
    RequestId, Revision, Run, SessionId, TaskId,
};
use crate::listing::{ListPage, ListQuery};
use crate::machine::{TERM_BITS, version};
use crate::primary_backup::Configuration;

mod directory;
mod group;
mod lock;
mod map;
mod queue;

pub use directory::{
    AGE, DirectoryOp, MemberKind, MemberRecord, Move, PartitionGroupRecord, PartitionRecord, PrimitiveAddress,
    PrimitiveRecord, Protocol, Replication, Set, Wanted, is_successor,
};
pub use group::{GroupConfig, GroupEvent, GroupOp, GroupView, LeaveReason, MemberView, Presence};
pub use lock::{Holder, LeaveReason as LockLeaveReason, LockEvent, LockOp, LockView, Placed, Standing};
pub use map::{Condition, Entry, MapEvent, MapOp, MapView, Page};
pub use queue::{
    Addressee, Awaits, DeadLetter, DeadLetters, DeadPage, Delivery, MemberResult, QueueEvent, QueueOp, QueueStatus,
    QueueView, Settlement, Submission, TaskResult, TaskStatus, Times, WaitingPage, WaitingTask,
};

/// A command with the identity of the request that it serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// Deduplicates (D11). `None` only for commands that are idempotent by themselves.
    pub request: Option<RequestId>,
    /// What to do.
    pub command: Command,
}

/// A change of a partition's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// A sidecar opens its session on this partition.
    OpenSession {
        /// The sidecar.
        member: MemberName,
        /// Its run: a random number for each start of the process. A new run's session ends those of earlier runs.
        incarnation: u64,
        /// The time-out in milliseconds, 1,000 to 3,600,000.
        ttl_ms: u64,
    },
    /// A sidecar ends its session; what it holds is released.
    CloseSession(SessionId),
    /// The leader declares sessions expired. Unconditional: the leader decided before it proposed.
    ExpireSessions(Vec<SessionId>),
    /// A change of one group.
    Group {
        /// Which.
        name: GroupName,
        /// What.
        op: GroupOp,
    },
    /// A change of the directory. Only in the management group.
    Directory(DirectoryOp),
    /// A change of one map.
    Map {
        /// Which.
        name: MapName,
        /// What.
        op: MapOp,
    },
    /// A change of one lock.
    Lock {
        /// Which.
        name: LockName,
        /// What.
        op: LockOp,
    },
    /// The partition acts by this machine version from now on. Only upward; see [`crate::machine::version`].
    RaiseVersion(u32),
    /// A change of one task queue.
    Queue {
        /// Which.
        id: QueueId,
        /// What.
        op: QueueOp,
    },
    /// A change of one map by somebody who shows that he leads, or holds a lock or a task: refused (`stale_term`) once the map
    /// has seen a newer token of the same source (S39); of a task, once the entry has.
    FencedMap {
        /// Which.
        name: MapName,
        /// What he shows.
        fence: Fence,
        /// What.
        op: MapOp,
    },
    /// The partition goes on, for the so-manyth time, without a majority of its replicas; see `machine/recovery.rs`.
    Recover(u64),
}

/// A fencing token, and whose it is (D19).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The group that is led, the lock or the task that is held.
    pub source: Source,
    /// The term, the lock's token, or that of the attempt ([`attempt_token`]): a later holder's is larger.
    pub token: u64,
}

/// The token of an attempt at a task. Tasks and their attempts are counted anew in each life of a partition, tokens are not (D4).
pub fn attempt_token(generation: u64, attempt: u32) -> u64 {
    (generation << TERM_BITS) | u64::from(attempt)
}

/// The attempt of such a token.
pub(crate) fn attempt_of(token: u64) -> u64 {
    token & ((1 << TERM_BITS) - 1)
}

/// What gives out fencing tokens, wherever it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Source {
    /// The partition group.
    pub partition_group: PartitionGroupName,
    /// The group or lock.
    pub of: Primitive,
    /// The task, if it is one of that group.
    pub task: Option<TaskId>,
}

impl Command {
    /// The machine version that introduced this command. A partition that acts by an earlier one refuses it.
    pub fn version(&self) -> u32 {
        match self {
            Self::Queue { id: _, op } => op.version(),
            Self::Group { name: _, op: GroupOp::JoinBrief { .. } }
            | Self::Directory(DirectoryOp::RecordLock { .. })
            | Self::Lock {
                name: _,
                op: LockOp::Reserve | LockOp::ReserveAll | LockOp::Unreserve | LockOp::RaiseTokens(_),
            } => version::SECOND,
            Self::Directory(DirectoryOp::SetDefaultGroup { .. }) => version::THIRD,
            Self::OpenSession { .. }
            | Self::CloseSession(_)
            | Self::ExpireSessions(_)
            | Self::Group { .. }
            | Self::Directory(_)
            | Self::Map { .. }
            | Self::Lock { .. }
            | Self::RaiseVersion(_)
            | Self::FencedMap { .. }
            | Self::Recover(_) => version::FIRST,
        }
    }

    /// Whether this keeps the cluster itself in order: who its members are, and which of their sessions live. It is taken
    /// also by a volume that is too full for what applications write. Members make as much of it as they start, stop and
    /// die; applications cannot make more of it.
    ///
    /// Opening a session is part of it: it ends those of the member's earlier runs, which would otherwise hold their locks
    /// and memberships until they expire.
    pub fn is_upkeep(&self) -> bool {
        match self {
            Self::OpenSession { member: _, incarnation: _, ttl_ms: _ }
            | Self::CloseSession(_)
            | Self::ExpireSessions(_)
            | Self::RaiseVersion(_)
            | Self::Recover(_) => true,
            Self::Directory(op) => match op {
                DirectoryOp::RegisterMember(_)
                | DirectoryOp::DropSide { .. }
                | DirectoryOp::ForgetMember(_)
                | DirectoryOp::ReplaceDirectory { lost: _, by: _ }
                | DirectoryOp::Settle { partition: _, replicas: _ }
                | DirectoryOp::Retire { member: _, is_retired: _ }
                | DirectoryOp::Place(_)
                | DirectoryOp::Locate { .. }
                | DirectoryOp::SetDefaultGroup { .. }
                | DirectoryOp::Reconfigure { partition: _, asked: _ } => true,
                DirectoryOp::CreatePartitionGroup(_)
                | DirectoryOp::DeletePartitionGroup { name: _, force: _ }
                | DirectoryOp::Spread { partition_group: _, replicas: _, members: _ }
                | DirectoryOp::RecordPrimitive { .. }
                | DirectoryOp::RecordLock { .. }
                | DirectoryOp::ForgetPrimitive(_) => false,
            },
            Self::Group { name: _, op: _ }
            | Self::Map { name: _, op: _ }
            | Self::Lock { name: _, op: _ }
            | Self::Queue { id: _, op: _ }
            | Self::FencedMap { name: _, fence: _, op: _ } => false,
        }
    }
}

/// What a command answers.
pub type Outcome = Result<Reply, Rejection>;

/// The answer of a command that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Nothing more to say.
    Done,
    /// The session that was opened.
    Session(SessionId),
    /// The member that joined and the group with it.
    Joined(Box<(MemberId, GroupView)>),
    /// The group after the change.
    Group(Box<GroupView>),
    /// The partition group, as recorded.
    PartitionGroup(Box<PartitionGroupRecord>),
    /// The primitive, as recorded.
    Primitive(PrimitiveRecord),
    /// An entry of a map was written or removed.
    Written {
        /// When.
        revision: Revision,
        /// When the entry had been changed before; 0: there was none.
        previous: Revision,
    },
    /// A place in a lock's queue.
    Placed(Placed),
    /// The task that was submitted.
    Task(TaskId),
    /// The task that was submitted under the same key before.
    KnownTask(TaskId),
    /// Whoever was to settle a task has held it for too long. It is refused, and has room for others from now on.
    TooLate(Rejection),
    /// A consumer of a task queue.
    Consumer {
        /// Which.
        consumer: ConsumerId,
        /// The session that carries it.
        session: SessionId,
    },
    /// How many there were.
    Count(u64),
    /// A task may be held for longer.
    Held {
        /// Until when, by the partition's time; 0: as long as its consumer is there.
        until_ms: u64,
        /// How long that is from now on, in milliseconds.
        left_ms: u64,
    },
    /// Which replicas of a partition count.
    Configuration(Box<Configuration>),
}

/// A question to a partition; answered from applied state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// One group; `group_unknown` if there is none.
    Group(GroupName),
    /// All groups, by name; without their members when there are many.
    Groups,
    /// The directory. Only in the management group.
    Directory,
    /// What the directory has of a primitive. Only in the management group.
    Primitive(PrimitiveAddress),
    /// One entry of a map.
    Entry {
        /// Which map. One that there is not has no entries.
        map: MapName,
        /// Which entry.
        key: Arc<str>,
    },
    /// Entries of a map, in the order of their keys.
    Entries {
        /// Which map. One that there is not has no entries.
        map: MapName,
        /// Only keys that begin so.
        prefix: String,
        /// Only keys after this one; empty: from the first.
        after: String,
        /// How many at most, 1 to [`crate::limits::PAGE_ENTRIES_MAX`].
        limit: u32,
    },
    /// A lock. One that nobody asked for is free.
    Lock(LockName),
    /// Nothing but up to where the partition has come.
    Revision,
    /// How a task queue stands. One that nobody used is empty.
    Queue(QueueId),
    /// How a task stands.
    Task {
        /// Of which queue.
        queue: QueueId,
        /// Which.
        task: TaskId,
    },
    /// Dead letters of a queue, in the order of their submission.
    DeadLetters {
        /// Which queue.
        queue: QueueId,
        /// Only those after this one; 0: from the first.
        after: TaskId,
        /// How many at most, 1 to [`crate::limits::PAGE_ENTRIES_MAX`].
        limit: u32,
    },
    /// What a consumer holds: the lowest ids, up to about [`crate::limits::PAGE_BYTES_MAX`], in the order of delivery.
    Held {
        /// Of which queue.
        queue: QueueId,
        /// Who.
        consumer: ConsumerId,
        /// Only those after this one; 0: from the first.
        after: TaskId,
    },
    /// Where a member of a group is; `group_unknown` if there is no such group.
    Member {
        /// Of which group.
        group: GroupName,
        /// Who; `None`: whoever leads.
        member: Option<MemberId>,
    },
    /// Which run of a sidecar is recorded. Only in the management group.
    Run(MemberName),
    /// Ready and delayed tasks of a queue, in the order of their submission.
    WaitingTasks {
        /// Which queue.
        queue: QueueId,
        /// Only those after this one; 0: from the first.
        after: TaskId,
        /// How many at most, 1 to [`crate::limits::PAGE_ENTRIES_MAX`].
        limit: u32,
    },
    /// Answers like [`Query::Revision`] if every lock of the partition is free, else `not_empty`. From machine version 2 on.
    LocksFree,
    /// A page of groups, maps, locks or queues. Programs that know machine version 3 answer it.
    List(Box<ListQuery>),
}

/// The answer of a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// One group.
    Group(Box<GroupView>),
    /// All groups.
    Groups(Vec<GroupView>),
    /// The directory.
    Directory(Box<crate::machine::Directory>),
    /// A primitive; `None` if it was never used.
    Primitive(Option<PrimitiveRecord>),
    /// An entry; `None` if there is none.
    Entry(Option<Entry>),
    /// Entries.
    Entries(Page),
    /// A lock.
    Lock(Box<LockView>),
    /// Of the last command that was applied.
    Revision(Revision),
    /// How a task queue stands.
    Queue(QueueStatus),
    /// How a task stands.
    Task(TaskStatus),
    /// Dead letters.
    DeadLetters(DeadPage),
    /// What a consumer holds; `None` if there is no such consumer.
    Held(Option<Vec<Delivery>>),
    /// A member, and the sidecar that holds it; `None` if there is none.
    Member(Option<(MemberId, MemberName)>),
    /// The run of a sidecar; `None` if it is not known.
    Run(Option<Run>),
    /// Waiting tasks.
    WaitingTasks(WaitingPage),
    /// A page of a listing.
    List(ListPage),
}

/// A primitive as it is at one revision: what a watch begins with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum View {
    /// A group.
    Group(GroupView),
    /// A map.
    Map(MapView),
    /// A lock.
    Lock(LockView),
    /// A task queue.
    Queue(QueueView),
}

impl View {
    /// Of the partition, when this was read.
    pub fn revision(&self) -> Revision {
        match self {
            Self::Group(view) => view.revision,
            Self::Map(view) => view.revision,
            Self::Lock(view) => view.revision,
            Self::Queue(view) => view.revision,
        }
    }

    /// Everything up to here is in the view; a watch goes on after it.
    pub fn place(&self) -> EventId {
        let at = EventId { revision: self.revision(), ordinal: u32::MAX };
        match self {
            Self::Group(view) => view.last_event.max(at),
            Self::Map(_) | Self::Lock(_) | Self::Queue(_) => at,
        }
    }
}

/// Something that changed, for watchers of `of`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Its place in the order.
    pub id: EventId,
    /// The primitive that changed.
    pub of: Primitive,
    /// What changed.
    pub kind: EventKind,
}

impl Event {
    /// About how many bytes of memory it keeps.
    pub fn weight(&self) -> usize {
        let content = match &self.kind {
            EventKind::Map(MapEvent::Put { key, entry }) => key.len() + entry.value.len(),
            EventKind::Map(MapEvent::Deleted { key }) => key.len(),
            EventKind::Group(GroupEvent::Joined(member) | GroupEvent::Updated(member)) => {
                member.metadata.iter().map(|(key, value)| key.len() + value.len()).sum()
            }
            EventKind::Queue(QueueEvent::Delivered(delivery)) => delivery.value.len(),
            EventKind::Queue(QueueEvent::Settled { task: _, result }) => result.bytes(),
            EventKind::Group(_) | EventKind::Map(MapEvent::Dropped) | EventKind::Lock(_) | EventKind::Queue(_) => 0,
        };
        content + size_of::<Self>()
    }
}

/// What changed in a primitive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// In a group.
    Group(GroupEvent),
    /// In a map.
    Map(MapEvent),
    /// In a lock.
    Lock(LockEvent),
    /// In a task queue.
    Queue(QueueEvent),
}

/// Why bytes are not what was expected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Written by a program of another version.
    #[error("{what} has version {version}; this program knows up to {known}")]
    Version {
        /// What was read.
        what: &'static str,
        /// Its version.
        version: u8,
        /// The newest known.
        known: u8,
    },
    /// Not what it says it is.
    #[error("decode {what}")]
    Decode {
        /// What was read.
        what: &'static str,
        /// Why.
        #[source]
        source: postcard::Error,
    },
    /// The state that was read is of a machine that acts by a version of a newer program.
    #[error(transparent)]
    MachineVersion(#[from] version::Unknown),
    /// No bytes at all.
    #[error("{what} is empty")]
    Empty {
        /// What was read.
        what: &'static str,
    },
}

impl Error {
    /// Whether it was written for a version that this program does not know. Such bytes are never passed over: another
    /// program makes something of them.
    pub fn is_of_unknown_version(&self) -> bool {
        match self {
            Self::Version { .. } | Self::MachineVersion(_) => true,
            Self::Decode { .. } | Self::Empty { .. } => false,
        }
    }
}

/// The newest version that this program reads in front of an encoded value.
pub const WIRE_VERSION: u8 = 4;

const _: () = assert!(WIRE_VERSION as u32 == crate::machine::MACHINE_VERSION);

impl Envelope {
    /// Encodes the command behind its [`Command::version`]. Older programs read the commands that they know, and a leader of any
    /// program refuses a command that is newer than its partition (`not_in_this_version`) without decoding it.
    pub fn encode(&self) -> Vec<u8> {
        encode_as(self.command.version(), self)
    }
}

/// Encodes a value behind the first version, which every program reads. The caller sends a newer variant only to programs that
/// know it; [`Envelope::encode`] has the leader check that for commands.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_as(version::FIRST, value)
}

fn encode_as<T: Serialize>(version: u32, value: &T) -> Vec<u8> {
    // Room for what most need, so that it does not grow byte by byte.
    let mut bytes = Vec::with_capacity(128);
    bytes.push(u8::try_from(version).expect("no version is above WIRE_VERSION"));
    postcard::to_extend(value, bytes).expect("values of this module have no unencodable parts")
}

/// Decodes what [`encode`] made, and refuses trailing bytes.
pub fn decode<T: for<'a> Deserialize<'a>>(what: &'static str, bytes: &[u8]) -> Result<T, Error> {
    let (version, rest) = bytes.split_first().ok_or(Error::Empty { what })?;
    if !(1..=WIRE_VERSION).contains(version) {
        return Err(Error::Version { what, version: *version, known: WIRE_VERSION });
    }
    let (value, rest) = postcard::take_from_bytes(rest).map_err(|source| Error::Decode { what, source })?;
    if rest.is_empty() {
        Ok(value)
    } else {
        Err(Error::Decode { what, source: postcard::Error::DeserializeBadEncoding })
    }
}
