//! Permanent rejections that are stored as a code with fields.
//!
//! Deduplication stores the outcome of a request, so the text of a [`Rejection`] from the state machine is replicated
//! state. A [`Refusal`] gets its words each time that it is returned, and any release may improve them. Every new
//! permanent rejection of the state machine is a variant here.

use serde::{Deserialize, Serialize};

use crate::code::{ErrorCode, Rejection};
use crate::ids::{GroupName, MemberName, PartitionGroupName, Primitive};

/// Why the state machine has rejected a command for good.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// A write with the fence of a task would delete an entry.
    DeletionWithTaskFence {
        /// The entry's key; `None` if the whole map would be dropped.
        key: Option<String>,
    },
    /// Rules would give a namespace a second default partition group.
    SecondDefault {
        /// The namespace.
        namespace: String,
        /// The default that it has.
        partition_group: PartitionGroupName,
    },
    /// A member names another number of shards than its group has.
    OtherShardCount {
        /// The group.
        group: GroupName,
        /// The member's number.
        requested: u32,
        /// The group's number.
        fixed: u32,
    },
    /// A map has seen a newer token of the writer's shard.
    StaleShard {
        /// The group.
        group: GroupName,
        /// The shard.
        shard: u32,
        /// The writer's token.
        token: u64,
        /// The newer one.
        seen: u64,
    },
    /// A broadcast task names a sequence.
    BroadcastInSequence,
    /// A later delivery in the fence's sequence has written the entry.
    StaleSequenceToken {
        /// The entry's key.
        key: String,
        /// The token of the fence.
        token: u64,
        /// The token in the entry.
        seen: u64,
    },
    /// A namespace would move to a partition group that is not meant to be its default.
    NotNextDefault {
        /// The namespace.
        namespace: String,
        /// The partition group.
        to: PartitionGroupName,
    },
    /// A namespace would move while it has client sidecars.
    NamespaceRunning {
        /// The namespace.
        namespace: String,
        /// One of the sidecars.
        sidecar: MemberName,
    },
    /// A map that was dropped has seen a newer token of the writer's group or lock.
    StaleAfterDrop {
        /// The group or lock.
        source: Primitive,
        /// The writer's token.
        token: u64,
        /// The newer one.
        seen: u64,
    },
    /// The partition has seen a later attempt of the fence's task.
    StaleAttempt {
        /// The attempt of the fence.
        attempt: u64,
        /// The later one.
        seen: u64,
    },
    /// The partition has seen a later delivery in the fence's sequence.
    StaleDelivery {
        /// The token of the fence.
        token: u64,
        /// The newer one.
        seen: u64,
    },
    /// A fence has a token above all that its group or lock has issued.
    UnissuedToken {
        /// The group or lock.
        source: Primitive,
        /// The token of the fence.
        token: u64,
    },
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::OtherShardCount { group, requested, fixed } => {
                let message = format!(
                    "shards: is {requested}, and group `{group}` has {fixed}, which is fixed because it decides each key's \
                     shard; use {fixed}, or stop all members and use a new group"
                );
                Self::new(ErrorCode::ExistsDifferently, message)
            }
            Refusal::StaleShard { group, shard, token, seen } => {
                let message = format!(
                    "fence: carries {token} of shard {shard} of group `{group}`, and the map has seen {seen}: the shard \
                     has a later owner; stop working on it"
                );
                Self::new(ErrorCode::StaleTerm, message)
            }
            Refusal::StaleAfterDrop { source, token, seen } => {
                let message = format!(
                    "fence: carries {token} of {source}, and a map that was dropped has seen {seen}: another leads, or \
                     holds the lock"
                );
                Self::new(ErrorCode::StaleTerm, message)
            }
            Refusal::UnissuedToken { source, token } => {
                let message = format!(
                    "fence: carries {token}, which {source} has not issued; give the term or token that Coterie gave you"
                );
                Self::new(ErrorCode::InvalidArgument, message)
            }
            Refusal::SecondDefault { namespace, partition_group } => {
                let message = format!(
                    "clients: the namespace `{namespace}` has the default partition group `{partition_group}` already; \
                     remove `default` from its rule there first"
                );
                Self::new(ErrorCode::ExistsDifferently, message)
            }
            Refusal::NotNextDefault { namespace, to } => {
                let message = format!(
                    "partition_group: `{to}` is not the next default of the namespace {namespace:?}; give it a rule with \
                     `default` for that namespace first"
                );
                Self::new(ErrorCode::InvalidArgument, message)
            }
            Refusal::NamespaceRunning { namespace, sidecar } => {
                let message = format!(
                    "namespace: `{namespace}` has client sidecars, such as `{sidecar}`, so one name could have two leaders; \
                     stop them all for the move"
                );
                Self::new(ErrorCode::NotEmpty, message)
            }
            Refusal::BroadcastInSequence => Self::new(
                ErrorCode::InvalidArgument,
                "sequence: is given together with `everyone`, whose copies run side by side; submit a task for each `member`",
            ),
            Refusal::StaleSequenceToken { key, token, seen } => {
                let message = format!(
                    "fence: carries {token}, and `{key}` was written with {seen} of the same sequence: a later attempt or \
                     task has started; stop working on this one"
                );
                Self::new(ErrorCode::StaleTerm, message)
            }
            Refusal::StaleAttempt { attempt, seen } => {
                let message = format!(
                    "fence: carries attempt {attempt} of a task, and a map has seen attempt {seen}: another holds the \
                     task; stop working on it"
                );
                Self::new(ErrorCode::StaleTerm, message)
            }
            Refusal::StaleDelivery { token, seen } => {
                let message = format!(
                    "fence: carries {token}, and a map has seen {seen} of the same sequence: a later attempt or task has \
                     started; stop working on this one"
                );
                Self::new(ErrorCode::StaleTerm, message)
            }
            Refusal::DeletionWithTaskFence { key } => {
                let what = key.map_or("a map".to_owned(), |key| format!("`{key}`"));
                let message = format!(
                    "fence: is of a task, and cannot delete {what}: an entry keeps the attempt that wrote it, to reject \
                     earlier ones; write an empty value instead, or delete without the fence"
                );
                Self::new(ErrorCode::InvalidArgument, message)
            }
        }
    }
}
