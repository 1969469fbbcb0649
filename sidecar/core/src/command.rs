//! The messages of a partition: commands and their replies, queries and their results, views and events.
//!
//! [`Envelope::encode`] encodes a command once, at the edge. The same bytes are forwarded, replicated, logged and
//! applied. Queries never enter the log.
//!
//! The encoding is postcard, so the order of fields and variants is part of the format. New variants go last.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::code::Rejection;
use crate::ids::{
    ConsumerId, GroupName, LockName, MapName, MemberId, MemberName, Primitive, QueueId, RequestId, Revision, SessionId,
    TaskId,
};
use crate::primary_backup::Configuration;
use crate::registry::{PartitionGroupRecord, PrimitiveRecord};
use crate::version;

mod added_fields;
mod codec;
mod entries;
mod event;
mod fence;
mod group;
pub mod listing;
mod lock;
mod map;
mod query;
mod queue;
mod refusal;
mod registry;
mod restore;
mod schedule;
mod scope;
mod shards;
mod sizes;
mod terms;
mod transaction;

pub use added_fields::{AddedField, AddedFields, FieldSet};
pub use codec::{CODEC_VERSION, Error, Malformed, decode, encode};
pub use entries::{Condition, Entries, Entry};
pub use event::{Event, EventKind, PrimitiveView};
pub(crate) use fence::attempt_of;
pub use fence::{Fence, FenceSource, attempt_token};
pub use group::{
    FailedShard, GroupConfig, GroupEvent, GroupOp, GroupPart, GroupView, LeaveReason, MemberView, MembersPage,
    MembersQuery, Presence, ShardOp,
};
pub use lock::{
    LeaveReason as LockLeaveReason, LockEvent, LockHolder, LockHolders, LockOp, LockRequestState, LockRequestView,
    LockView, Share,
};
pub use map::{EntryPage, MapEvent, MapOp, MapView, ViewPage, ViewQuery};
pub use query::{NameUsage, Query, QueryResult};
pub use queue::{
    Addressee, AttemptError, AwaitMode, DeadLetter, DeadLetterPage, DeadLetterSelection, Delivery, DeliveryDetails,
    DueTime, MemberResult, QueueEvent, QueueOp, QueueSettings, QueueStatus, QueueView, RetryPolicy, Settlement,
    Submission, TaskResult, TaskSequence, TaskStatus, TaskTimes, WaitingTask, WaitingTaskPage,
};
pub use refusal::Refusal;
pub use registry::{RegistryOp, ReplicaMove};
pub use restore::{RestoreOp, RestorePlan, RestoredTenants};
pub use schedule::{MissedPolicy, Recurrence, Schedule, ScheduleOp, SchedulePage, ScheduleSpec, ScheduleStep};
pub use scope::WatchScope;
pub use shards::{
    ShardChange, ShardEvent, ShardFailure, ShardRelease, ShardSelection, ShardView, ShardsView, shard_of,
};
pub use terms::{Absence, TermEnd, TermRecord};
pub use transaction::{ChangeResult, EntryChange, Expectation, Lifetime, Transaction, TransactionResult, number_in};

/// A command with the ID of its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The key for deduplication (D11). `None` only for idempotent commands.
    pub request: Option<RequestId>,
    /// The command.
    pub command: Command,
}

/// A change of a partition's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Opens a sidecar's session on this partition.
    OpenSession {
        /// The sidecar.
        member: MemberName,
        /// The sidecar's run: a random number for each start of the process. Sessions of earlier runs stay until they
        /// expire.
        incarnation: u64,
        /// The timeout in milliseconds, 1,000 to 3,600,000.
        ttl_ms: u64,
    },
    /// Closes a session and releases its resources.
    CloseSession(SessionId),
    /// Expires sessions. The command is unconditional, because the leader decided before it proposed.
    ExpireSessions(Vec<SessionId>),
    /// Changes a group.
    Group {
        /// The group.
        name: GroupName,
        /// The change.
        op: GroupOp,
    },
    /// Changes the registry. Valid only in the management group.
    Registry(RegistryOp),
    /// Changes a map.
    Map {
        /// The map.
        name: MapName,
        /// The change.
        op: MapOp,
    },
    /// Changes a lock.
    Lock {
        /// The lock.
        name: LockName,
        /// The change.
        op: LockOp,
    },
    /// Raises the partition's active machine version; see [`crate::version`].
    RaiseVersion(u32),
    /// Changes a task queue.
    Queue {
        /// The queue.
        id: QueueId,
        /// The change.
        op: QueueOp,
    },
    /// Changes a map on behalf of a leader, a lock holder or a task holder. Rejected with `stale_term` once the map has
    /// seen a newer token from the same source (S39). For a task, the entry keeps the token instead of the map.
    FencedMap {
        /// The map.
        name: MapName,
        /// The writer's fencing token.
        fence: Fence,
        /// The change.
        op: MapOp,
    },
    /// Resumes the partition after the permanent loss of its quorum. Carries the number of this recovery; see
    /// `machine/recovery.rs`.
    Recover(u64),
    /// Deletes the entries whose time to live has ended at the time of this log entry. The partition's leader proposes it.
    ExpireEntries,
    /// Changes a schedule of a task queue.
    Schedule {
        /// The queue.
        queue: QueueId,
        /// The name of the schedule.
        name: Arc<str>,
        /// The change.
        op: ScheduleOp,
    },
    /// Drops the deduplication state that is older than the retry window. The partition's leader proposes it.
    ExpireResults,
    /// Drops what a partition retains beyond its share of a quota. The partition's leader proposes it.
    Trim(Trim),
    /// Drops remembered outcomes early, so that their retries are `expired`. The partition's leader proposes it beyond
    /// [`crate::quota::Allowance::outcomes_bytes_max`].
    ForgetOutcomes {
        /// So many of the longest idle clients lose theirs.
        clients: u32,
    },
    /// Continues the partition's terms and tokens in a generation from [`RegistryOp::ReserveGeneration`]. No claim ends.
    /// Idempotent.
    RaiseTerms(u64),
    /// Opens a subsession, which owns only ephemeral entries and needs no keep-alive. It ends with its parent, or with
    /// [`Command::CloseSession`]. Idempotent.
    OpenSubsession {
        /// The sidecar's session.
        parent: SessionId,
        /// Tells the subsessions of a parent apart.
        key: u64,
    },
    /// Lets all sessions expire, and continues in `generation`, unless the partition's numbers are above those of a former cluster
    /// already. Idempotent.
    Succeed {
        /// The last generation that the former cluster is known to have reached.
        known: u64,
        /// The reply to [`RegistryOp::Succeed`].
        generation: u64,
    },
}

/// What [`Command::Trim`] drops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trim {
    /// Empty groups and maps. One that is in use again stays.
    pub names: Vec<Primitive>,
    /// The size down to which read results, and unread small ones, are dropped.
    pub result_bytes: u64,
}

impl Command {
    /// Returns the machine version that introduced this command. A partition with an earlier active version rejects it.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn version(&self) -> u32 {
        match self {
            Self::Group { name: _, op } => op.version(),
            Self::Registry(op) => op.version(),
            Self::Map { name: _, op } => op.version(),
            Self::FencedMap { name: _, fence, op } => op.version().max(fence.version()),
            Self::Lock { name: _, op } => op.version(),
            Self::Queue { id: _, op } => op.version(),
            Self::Schedule { queue: _, name: _, op } => op.version(),
            Self::RaiseTerms(generation) if !crate::generation::is_dated(*generation) => version::NAMESPACE_MOVES,
            Self::RaiseTerms(_) | Self::Succeed { .. } => version::DATED_GENERATIONS,
            Self::ExpireEntries => version::TRANSACTIONS,
            Self::OpenSubsession { .. } => version::SUBSESSIONS,
            Self::ExpireResults => version::RESULT_EXPIRY,
            Self::Trim(_) => version::TENANTS,
            Self::ForgetOutcomes { .. } => version::BOUNDED_OUTCOMES,
            Self::OpenSession { .. }
            | Self::CloseSession(_)
            | Self::ExpireSessions(_)
            | Self::RaiseVersion(_)
            | Self::Recover(_) => version::FIRST,
        }
    }

    /// Returns whether the command submits the task of a schedule.
    pub fn submits_scheduled_task(&self) -> bool {
        matches!(self, Self::Schedule { op: ScheduleOp::Advance { if_revision: _, step }, .. } if step.submits)
    }

    /// Returns whether the command maintains the cluster itself: its members, its placement and its sessions.
    ///
    /// A volume that is too full for application writes still accepts these commands. Members cause them by starting,
    /// stopping and failing, so applications cannot increase their number.
    pub fn is_maintenance(&self) -> bool {
        match self {
            Self::OpenSession { member: _, incarnation: _, ttl_ms: _ }
            | Self::CloseSession(_)
            | Self::ExpireSessions(_)
            | Self::RaiseVersion(_)
            | Self::RaiseTerms(_)
            | Self::Succeed { .. }
            | Self::Recover(_) => true,
            Self::Registry(op) => match op {
                RegistryOp::RegisterMember(_)
                | RegistryOp::DiscardFork { .. }
                | RegistryOp::ForgetMember(_)
                | RegistryOp::ReplaceDataDir { lost: _, replacement: _ }
                | RegistryOp::ConfirmVoters { partition: _, replicas: _ }
                | RegistryOp::Retire { member: _, is_retired: _ }
                | RegistryOp::MoveReplicas(_)
                | RegistryOp::SetZone { .. }
                | RegistryOp::ReserveGeneration
                | RegistryOp::Succeed { .. }
                | RegistryOp::MoveNamespace { .. }
                | RegistryOp::SetTenancy { .. }
                | RegistryOp::SetClientNamespaces(_)
                | RegistryOp::SetOpen { .. }
                | RegistryOp::RegisterClient { .. }
                | RegistryOp::SetDefaultGroup { .. }
                | RegistryOp::Reconfigure { partition: _, request: _ } => true,
                RegistryOp::CreatePartitionGroup(_)
                | RegistryOp::DeletePartitionGroup { name: _, force: _ }
                | RegistryOp::SetReplication { partition_group: _, replicas: _, members: _ }
                | RegistryOp::RecordPrimitive { .. }
                | RegistryOp::RecordLock { .. }
                | RegistryOp::Restore(_)
                | RegistryOp::EvictPrimitives { .. }
                | RegistryOp::ForgetPrimitive(_) => false,
            },
            Self::Group { name: _, op: _ }
            | Self::Map { name: _, op: _ }
            | Self::Lock { name: _, op: _ }
            | Self::Queue { id: _, op: _ }
            | Self::ExpireResults
            | Self::Trim(_)
            | Self::ForgetOutcomes { .. }
            | Self::ExpireEntries
            | Self::OpenSubsession { .. }
            | Self::Schedule { .. }
            | Self::FencedMap { name: _, fence: _, op: _ } => false,
        }
    }
}

/// The reply to a command, or its rejection.
pub type Outcome = Result<Reply, Rejection>;

/// The reply to a command that was applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command has no result.
    Done,
    /// The session that was opened.
    Session(SessionId),
    /// The ID of the new member, and the group after the join.
    Joined(Box<(MemberId, GroupView)>),
    /// The group after the change.
    Group(Box<GroupView>),
    /// The partition group, as recorded.
    PartitionGroup(Box<PartitionGroupRecord>),
    /// The primitive, as recorded.
    Primitive(PrimitiveRecord),
    /// A map entry was written or removed.
    ///
    /// `revision` usually equals the revision at which the command was applied, but it is not redundant: a retry is
    /// applied at a later revision and must return that of the first write. Snapshots store this variant with the
    /// deduplication results, and members of different releases exchange it, so its encoding is fixed.
    Written {
        /// The revision of the write.
        revision: Revision,
        /// The entry's previous revision; 0 if there was no entry.
        previous: Revision,
    },
    /// The request that entered a lock's queue.
    LockRequest(LockRequestView),
    /// The task that was submitted.
    Task(TaskId),
    /// The task that an earlier submission with the same key created.
    DuplicateTask(TaskId),
    /// The consumer settled a task after its hold time. The settlement is rejected, but it frees the consumer's credit.
    SettledTooLate(Rejection),
    /// The consumer that was added to a task queue.
    Consumer {
        /// Its ID.
        consumer: ConsumerId,
        /// The session that owns it.
        session: SessionId,
    },
    /// The number of affected items.
    Count(u64),
    /// The hold time of a task was extended.
    HoldExtended {
        /// The new deadline in partition time; 0 if the hold lasts as long as the consumer.
        until_ms: u64,
        /// The milliseconds until that deadline.
        left_ms: u64,
    },
    /// The recorded configuration of a primary-backup partition.
    Configuration(Box<Configuration>),
    /// A transaction was applied.
    Transacted(Box<TransactionResult>),
    /// The schedule that was set.
    Schedule(Box<Schedule>),
    /// The attempts of a [`QueueOp::Working`] that its consumer does not hold.
    LostAttempts(Vec<(TaskId, u32)>),
    /// The stored form of a rejection. [`crate::Machine::apply`] returns it as a [`Rejection`].
    Refused(Refusal),
}

/// Returns the view of a group that an outcome has.
pub fn group_in(outcome: &mut Outcome) -> Option<&mut GroupView> {
    match outcome {
        Ok(Reply::Group(view)) => Some(view),
        Ok(Reply::Joined(joined)) => Some(&mut joined.1),
        _ => None,
    }
}

/// Returns whether an outcome is a rejection that deduplication does not store, so that a retry may still be applied.
pub fn may_change_on_retry(outcome: &Outcome) -> bool {
    outcome.as_ref().is_err_and(|rejection| rejection.code.retry() == crate::code::Retry::Later)
}

impl Envelope {
    /// Reads the request ID of an encoded envelope without decoding its command.
    pub fn request_of(encoded: &[u8]) -> Option<RequestId> {
        postcard::take_from_bytes(encoded.get(1..)?).ok()?.0
    }

    /// Returns whether an encoded envelope is a put without a fence. It copies nothing.
    pub(crate) fn is_put(encoded: &[u8]) -> bool {
        /// The positions of [`Command::Map`] and [`MapOp::Put`], which are part of the format.
        const TAGS: (u32, u32) = (5, 0);
        let start = postcard::take_from_bytes::<(u8, Option<RequestId>, u32, &[u8], u32)>(encoded);
        start.is_ok_and(|((_version, _request, command, _name, op), _)| (command, op) == TAGS)
    }

    /// Encodes the command, prefixed with its [`Command::version`]. Older binaries can read the commands that they
    /// support, and any leader can reject a command that is newer than its partition (`not_in_this_version`) without
    /// decoding it.
    pub fn encode(&self) -> Vec<u8> {
        codec::encode_as(self.command.version(), self)
    }
}
