//! Views and events of a group's shards.

use serde::{Deserialize, Serialize};

use super::group::MemberView;
use crate::ids::{MemberId, MemberName, Revision, Token};

/// Returns the shard of a key: its CRC-32 (IEEE) modulo `count`. SDKs compute it too, so it must never change.
pub fn shard_of(key: &str, count: u32) -> u32 {
    crc32fast::hash(key.as_bytes()) % count.max(1)
}

/// The shards that a query reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardSelection {
    /// All of them.
    All,
    /// The shard of this key.
    Key(String),
    /// The shard of this key, without its owner's metadata.
    Route(String),
    /// Those that this member owns.
    Member(MemberId),
}

/// The state of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardView {
    /// Its index, from 0.
    pub shard: u32,
    /// `None` while no member has room, and during a backoff.
    pub owner: Option<MemberId>,
    /// The fencing token of its last grant; 0 before the first.
    pub token: Token,
    /// Set once the owner is asked to release it. The request is never withdrawn.
    pub release: Option<ShardRelease>,
}

/// A request to release a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardRelease {
    /// The time that the owner has. Its sidecar keeps that time.
    pub timeout_ms: u64,
}

/// Shards of a group at one revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardsView {
    /// The number of the group's shards; 0 until a member takes some.
    pub count: u32,
    /// The time after which a new member gets shards from other owners.
    pub rebalance_delay_ms: u64,
    /// The selected shards, ordered by index.
    pub shards: Vec<ShardView>,
    /// Their owners, ordered by ID.
    pub members: Vec<MemberView>,
    /// The partition's revision at the time of the read.
    pub revision: Revision,
    /// The failing ones among the shards, ordered by index. It is one of the [`super::AddedFields`].
    #[serde(skip)]
    pub failures: Vec<ShardFailure>,
}

/// The last time that an owner gave up a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardFailure {
    /// The index of the shard.
    pub shard: u32,
    /// That owner.
    pub member: MemberId,
    /// Its sidecar.
    pub sidecar: MemberName,
    /// The last error of its work.
    pub error: String,
    /// How often in a row the shard was given up.
    pub count: u32,
    /// When, in Unix milliseconds.
    pub failed_ms: u64,
}

impl ShardsView {
    /// Returns an owner.
    pub fn member(&self, id: MemberId) -> Option<&MemberView> {
        self.members.get(self.members.binary_search_by_key(&id, |member| member.id).ok()?)
    }
}

/// All that one command has changed about the shards of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardEvent {
    /// The number of the group's shards.
    pub count: u32,
    /// See [`ShardsView::rebalance_delay_ms`].
    pub rebalance_delay_ms: u64,
    /// The shards that changed, or whose owner's metadata did, ordered by index.
    pub changes: Vec<ShardChange>,
    /// Their owners, ordered by ID.
    pub members: Vec<MemberView>,
}

/// A change of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardChange {
    /// Its state after the command.
    pub shard: ShardView,
    /// Its owner before the command.
    pub former: Option<MemberId>,
}

impl ShardChange {
    /// Returns whether a member has owned the shard before or after the command.
    pub fn concerns(&self, member: MemberId) -> bool {
        self.shard.owner == Some(member) || self.former == Some(member)
    }
}
