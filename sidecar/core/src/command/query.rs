//! Queries and their results. Queries never enter the log.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::entries::Entry;
use super::fence::Fence;
use super::group::{GroupPart, GroupView, MembersPage, MembersQuery};
use super::listing::{ListPage, ListQuery};
use super::lock::LockView;
use super::map::{EntryPage, ViewPage, ViewQuery};
use super::queue::{DeadLetterPage, Delivery, DeliveryDetails, DueTime, QueueStatus, TaskStatus, WaitingTaskPage};
use super::schedule::SchedulePage;
use super::shards::{ShardSelection, ShardsView};
use super::terms::TermRecord;
use super::transaction::Lifetime;
use crate::ids::{
    ConsumerId, GroupName, LockName, MapName, MemberId, MemberName, Primitive, PrimitiveKind, QueueId, Revision, Run,
    TaskId,
};
use crate::registry::{ClusterRegistry, PrimitiveAddress, PrimitiveRecord};

/// A read of a partition's applied state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// One group; `group_unknown` if there is none.
    Group(GroupName),
    /// All groups, ordered by name.
    Groups,
    /// The registry. Valid only in the management group.
    Registry,
    /// The registry's record of a primitive. Valid only in the management group.
    Primitive(PrimitiveAddress),
    /// One entry of a map.
    Entry {
        /// The map. A map that does not exist has no entries.
        map: MapName,
        /// The key.
        key: Arc<str>,
    },
    /// A page of a map's entries, in key order.
    Entries {
        /// The map. A map that does not exist has no entries.
        map: MapName,
        /// Selects keys with this prefix.
        prefix: String,
        /// Selects keys after this one; empty selects all.
        after: String,
        /// The page size, 1 to [`crate::limits::PAGE_ENTRIES_MAX`].
        limit: u32,
    },
    /// A lock. A lock that was never acquired is free.
    Lock(LockName),
    /// The partition's current revision.
    Revision,
    /// The status of a task queue. A queue that was never used is empty.
    Queue(QueueId),
    /// The status of a task.
    Task {
        /// The queue.
        queue: QueueId,
        /// The task.
        task: TaskId,
    },
    /// A page of a queue's dead letters, in submission order.
    DeadLetters {
        /// The queue.
        queue: QueueId,
        /// Selects tasks after this one; 0 selects all.
        after: TaskId,
        /// The page size, 1 to [`crate::limits::PAGE_ENTRIES_MAX`].
        limit: u32,
    },
    /// The tasks that a consumer holds: those with the lowest IDs, up to about [`crate::limits::PAGE_BYTES_MAX`], in
    /// delivery order.
    HeldTasks {
        /// The queue.
        queue: QueueId,
        /// The consumer.
        consumer: ConsumerId,
        /// Selects tasks after this one; 0 selects all.
        after: TaskId,
    },
    /// The sidecar of a group member; `group_unknown` if there is no such group.
    Member {
        /// The group.
        group: GroupName,
        /// The group member; `None` selects the leader.
        member: Option<MemberId>,
    },
    /// The recorded run of a sidecar. Valid only in the management group.
    Run(MemberName),
    /// A page of a queue's ready and delayed tasks, in submission order.
    WaitingTasks {
        /// The queue.
        queue: QueueId,
        /// Selects tasks after this one; 0 selects all.
        after: TaskId,
        /// The page size, 1 to [`crate::limits::PAGE_ENTRIES_MAX`].
        limit: u32,
    },
    /// Like [`Query::Revision`] if every lock of the partition is free, else `not_empty`. Needs machine version 2.
    LocksFree,
    /// A page of groups, maps, locks or queues. Needs a binary that supports machine version 3.
    List(Box<ListQuery>),
    /// A page of a queue's schedules, ordered by name. Needs machine version 7.
    Schedules {
        /// The queue.
        queue: QueueId,
        /// Selects names after this one; empty selects all.
        after: String,
        /// The page size, 1 to [`crate::limits::PAGE_ENTRIES_MAX`].
        limit: u32,
    },
    /// What the partition holds under each of these names. Needs machine version 8.
    Usage(Vec<Primitive>),
    /// Up to a page of the locks and queues whose names break the rule for new names. Needs machine version 8.
    NonCanonicalNames,
    /// The recent terms of a group; `group_unknown` if there is none. Needs machine version 10.
    Terms(GroupName),
    /// Shards of a group; `group_unknown` if there is no such group. Needs machine version 12.
    Shards {
        /// The group.
        group: GroupName,
        /// The shards to read.
        selection: ShardSelection,
    },
    /// Like [`Query::Entry`] if the map's highest token of the fence's source is the fence's, else
    /// [`QueryResult::FenceUnrecorded`]. Needs machine version 14.
    FencedEntry {
        /// The map.
        map: MapName,
        /// The key.
        key: Arc<str>,
        /// The reader's fence.
        fence: Box<Fence>,
    },
    /// A page of a map's entries, as they were at the first page of the listing. Needs machine version 14.
    ViewPage(Box<ViewQuery>),
    /// A page of a group's members, as they were at the first page; `group_unknown` if there is no group for a first page.
    /// Needs machine version 14.
    Members(Box<MembersQuery>),
    /// Like [`Query::Group`], with only a part of the members. Needs machine version 14.
    GroupPart(GroupName, GroupPart),
}

/// The result of a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueryResult {
    /// One group.
    Group(Box<GroupView>),
    /// All groups.
    Groups(Vec<GroupView>),
    /// The registry.
    Registry(Box<ClusterRegistry>),
    /// The record of a primitive; `None` if it has none.
    Primitive(Option<PrimitiveRecord>),
    /// An entry; `None` if there is none.
    Entry(Option<Entry>),
    /// A page of entries.
    Entries(EntryPage),
    /// A lock.
    Lock(Box<LockView>),
    /// The revision of the last applied command.
    Revision(Revision),
    /// The status of a task queue.
    Queue(QueueStatus),
    /// The status of a task.
    Task(TaskStatus),
    /// Dead letters.
    DeadLetters(DeadLetterPage),
    /// The tasks that a consumer holds; `None` if there is no such consumer.
    HeldTasks(Option<Vec<Delivery>>),
    /// A group member and its sidecar; `None` if there is no such member.
    Member(Option<(MemberId, MemberName)>),
    /// The run of a sidecar; `None` if it is not known.
    Run(Option<Run>),
    /// Waiting tasks.
    WaitingTasks(WaitingTaskPage),
    /// A page of a listing.
    List(ListPage),
    /// The result of [`Query::Entry`] for an entry that ends.
    EndingEntry(Box<(Entry, Lifetime)>),
    /// The result of [`Query::HeldTasks`] if a schedule has submitted one of the tasks.
    HeldScheduledTasks(Vec<(Delivery, Option<DueTime>)>),
    /// A page of schedules.
    Schedules(SchedulePage),
    /// The result of [`Query::Usage`]: one for each name, in order.
    Usage(Vec<NameUsage>),
    /// The result of [`Query::NonCanonicalNames`]: the kind, the group of a queue, and the name.
    NonCanonicalNames(Vec<(PrimitiveKind, String, String)>),
    /// The result of [`Query::HeldTasks`] for a consumer that reads details.
    HeldTasksWithDetails(Vec<(Delivery, DeliveryDetails)>),
    /// The recent terms of a group, the oldest first.
    Terms(Vec<TermRecord>),
    /// Shards of a group.
    Shards(Box<ShardsView>),
    /// The result of [`Query::FencedEntry`] if the map has recorded another token, or none.
    FenceUnrecorded,
    /// A page of a view; `None` if the replica does not have that view.
    ViewPage(Option<Box<ViewPage>>),
    /// Stands for an answer of about this many bytes, for which the reader had no room. It must ask again.
    Withheld(usize),
    /// A page of a group's members; `None` if the replica does not have that state of the group.
    Members(Option<Box<MembersPage>>),
}

impl QueryResult {
    /// Returns the result of [`Query::Entry`] in either of its forms; `None` for that of another query.
    pub fn into_entry(self) -> Option<(Option<Entry>, Lifetime)> {
        match self {
            Self::Entry(entry) => Some((entry, Lifetime::default())),
            Self::EndingEntry(ending) => Some((Some(ending.0), ending.1)),
            _ => None,
        }
    }
}

/// What a partition holds under a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameUsage {
    /// Nothing.
    Absent,
    /// A map without entries and fences, or a group without members, tasks, results, schedules and settings.
    Unused,
    /// Anything else.
    InUse,
}
