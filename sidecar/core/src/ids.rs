//! Typed names and identifiers.

use std::sync::Arc;

use derive_more::Display;
use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
        pub struct $name(pub u64);
    };
}

number!(
    /// The position of a command among all that a partition has applied, from 1. It only rises, and is the same on all
    /// replicas.
    Revision
);
number!(
    /// The number of a group's leadership. It only rises, also across deletions of the group (D4). 0 before the first
    /// leader.
    Term
);
number!(
    /// The ID of a group member: the revision of its join. IDs follow the join order and are never reused.
    MemberId
);
number!(
    /// The ID of a session on one partition: the revision that opened it.
    SessionId
);
number!(
    /// The fencing token of a lock, larger than that of every earlier holder. It follows from the partition's
    /// [generation](crate::generation) and the revision of the request. Requests are granted in order, so tokens rise.
    Token
);
number!(
    /// The ID of a task: the revision of its submission. The low [`COPY_BITS`] bits number the copies of a broadcast
    /// task.
    TaskId
);
number!(
    /// The ID of a queue's consumer: the revision that added it.
    ConsumerId
);
number!(
    /// A Raft identity. It is generated randomly with a data directory and never reused (D14).
    NodeId
);

number!(
    /// One process lifetime of a sidecar: a random number. In-memory state belongs to a run, not to a member.
    Run
);

/// The low bits of a term or token, which count within one counted generation of a partition. The high bits hold the
/// [generation](crate::generation) (D4).
pub const TERM_BITS: u32 = 40;

/// The exclusive upper bound of counted generations: they take the bits above [`TERM_BITS`].
pub const GENERATIONS_MAX: u64 = 1 << (64 - TERM_BITS);

/// The bits of a [`TaskId`] that number its copies: enough for every member of the largest group.
const COPY_BITS: u32 = 14;

const _: () = assert!(crate::limits::GROUP_MEMBERS_MAX < 1 << COPY_BITS);

impl Revision {
    /// The largest revision that fits into the IDs derived from it.
    pub const MAX: Self = Self(u64::MAX >> COPY_BITS);
}

impl TaskId {
    /// Returns the ID of the task that this revision submits.
    pub const fn from_revision(revision: Revision) -> Self {
        Self(revision.0 << COPY_BITS)
    }

    /// Returns the revision that submitted the task.
    pub const fn revision(self) -> Revision {
        Revision(self.0 >> COPY_BITS)
    }

    /// Iterates over the IDs for the copies of a broadcast task.
    pub fn copies(self) -> impl Iterator<Item = Self> {
        (1..1_u64 << COPY_BITS).map(move |copy| Self(self.0 | copy))
    }

    /// Returns whether this is a copy of a broadcast task.
    pub const fn is_copy(self) -> bool {
        self.0 != Self::from_revision(self.revision()).0
    }

    /// Returns the broadcast task of a copy, or else the ID itself.
    pub const fn original(self) -> Self {
        Self::from_revision(self.revision())
    }
}

macro_rules! name {
    ($(#[$meta:meta])* $name:ident) => {
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
        pub struct $name(pub String);
        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(text.to_owned())
            }
        }
        impl $name {
            /// Returns the name as a string slice.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }
    };
}

name!(
    /// The name of a cluster member (a sidecar).
    MemberName
);
name!(
    /// The name of a partition group. The management group is `system`.
    PartitionGroupName
);
name!(
    /// The name of an application's group.
    GroupName
);
name!(
    /// The name of a map.
    MapName
);
name!(
    /// The name of a lock.
    LockName
);
name!(
    /// The name of a task queue within its group.
    QueueName
);

/// The full name of a task queue. A queue lives in its group's partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{group}/{queue}")]
pub struct QueueId {
    /// The group.
    pub group: GroupName,
    /// The queue within it.
    pub queue: QueueName,
}

impl QueueId {
    /// Parses the output of [`std::fmt::Display`]. Names contain no `/`.
    pub fn parse(text: &str) -> Option<Self> {
        let (group, queue) = text.split_once('/')?;
        Some(Self { group: group.into(), queue: queue.into() })
    }
}

/// The kinds of primitives (D15).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PrimitiveKind {
    /// Membership and leader election.
    Group,
    /// Keys and values.
    Map,
    /// Mutual exclusion.
    Lock,
    /// A task queue of a group.
    Queue,
}

impl PrimitiveKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Group, Self::Map, Self::Lock, Self::Queue];

    /// Returns the kind's label in a primitive's address. Routing hashes it with the name, so it must never change.
    pub fn label(self) -> &'static str {
        match self {
            Self::Group => "group",
            Self::Map => "map",
            Self::Lock => "lock",
            Self::Queue => "queue",
        }
    }
}

/// A primitive within its partition group. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{}/{name}", kind.label())]
pub struct Primitive {
    /// Its kind.
    pub kind: PrimitiveKind,
    /// Its name.
    pub name: Arc<str>,
}

impl Primitive {
    /// Parses the output of [`std::fmt::Display`].
    pub fn parse(text: &str) -> Option<Self> {
        let (label, name) = text.split_once('/')?;
        let kind = PrimitiveKind::ALL.into_iter().find(|kind| kind.label() == label)?;
        Some(Self { kind, name: name.into() })
    }
}

impl From<&GroupName> for Primitive {
    fn from(name: &GroupName) -> Self {
        Self { kind: PrimitiveKind::Group, name: name.as_str().into() }
    }
}

impl From<&MapName> for Primitive {
    fn from(name: &MapName) -> Self {
        Self { kind: PrimitiveKind::Map, name: name.as_str().into() }
    }
}

impl From<&QueueId> for Primitive {
    fn from(id: &QueueId) -> Self {
        Self { kind: PrimitiveKind::Queue, name: [id.group.as_str(), id.queue.as_str()].join("/").into() }
    }
}

impl From<&LockName> for Primitive {
    fn from(name: &LockName) -> Self {
        Self { kind: PrimitiveKind::Lock, name: name.as_str().into() }
    }
}

impl PartitionGroupName {
    /// The management group's name (D15).
    pub const SYSTEM: &'static str = "system";

    /// Returns whether this is the management group.
    pub fn is_system(&self) -> bool {
        self.0 == Self::SYSTEM
    }
}

/// One partition of a partition group. Partitions are counted from 1.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{group}/{index}")]
pub struct PartitionId {
    /// The partition group.
    pub group: PartitionGroupName,
    /// From 1 to the group's number of partitions.
    pub index: u32,
}

impl PartitionId {
    /// Returns the management group's only partition.
    pub fn system() -> Self {
        Self { group: PartitionGroupName::from(PartitionGroupName::SYSTEM), index: 1 }
    }
}

/// Identifies a write and its client (D11). A retry carries the same ID and is applied once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The client instance's UUID.
    pub client: u128,
    /// A version 7 UUID, rising per client.
    pub request: u128,
}

impl RequestId {
    /// The bits of a client ID after its mark.
    const UNMARKED_BITS: u32 = 108;
    /// The first five hexadecimal digits of the client ID of numbered requests.
    const NUMBERED_MARK: u128 = 0xC07E5;

    /// Returns a client ID for numbered requests, whose other bits are those of `random`.
    pub const fn numbered_client(random: u128) -> u128 {
        (Self::NUMBERED_MARK << Self::UNMARKED_BITS) | (random % (1 << Self::UNMARKED_BITS))
    }

    /// Returns whether the request's time is only a rising number, as in the IDs of sidecars and SDKs. Otherwise it is a date.
    pub const fn is_numbered(&self) -> bool {
        self.client >> Self::UNMARKED_BITS == Self::NUMBERED_MARK
    }

    /// Returns the same ID with another time.
    #[must_use]
    pub fn issued_at(self, issued_ms: u64) -> Self {
        Self { request: (u128::from(issued_ms) << 80) | (self.request % (1 << 80)), ..self }
    }

    /// Returns when the client created the request, by its own clock: the first 48 bits of a version 7 UUID.
    pub fn issued_ms(&self) -> u64 {
        u64::try_from(self.request >> 80).unwrap_or(u64::MAX)
    }

    /// Returns the ID under which a sidecar ends the claim that this request has made. Each is the undo ID of the other.
    #[must_use]
    pub fn undo_id(self) -> Self {
        /// An arbitrary pattern within the UUID's last 62 bits, which are random. Sidecars and members must agree on it.
        const FLIPPED_BITS: u128 = 0x2B5D_91C7_64E3_A8F1;
        Self { request: self.request ^ FLIPPED_BITS, ..self }
    }

    /// Returns the ID of one step of a request that takes several commands, so that a retry repeats none. Step 0 has the
    /// request's own ID. Each other has a client ID of its own, and so displaces no result of the caller.
    #[must_use]
    pub fn of_step(self, step: u32) -> Self {
        /// An arbitrary pattern. All sidecars must agree on it. The first 8,192 steps keep the mark of a numbered request.
        const FLIPPED_BITS: u128 = 0x5C3A_E9D1_7B42_86F5_1D97_A4C3;
        Self { client: self.client ^ (FLIPPED_BITS * u128::from(step)), ..self }
    }
}

/// A position in the event order of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[display("{revision}.{ordinal}")]
pub struct EventId {
    /// The revision that produced the event.
    pub revision: Revision,
    /// The event's index within that revision, from 0.
    pub ordinal: u32,
}
