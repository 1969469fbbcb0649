//! The API of a group's shards.

use coterie_proto::v1;

use super::response::{CallResult, Events};

/// An event of a watch of shards.
pub type ShardsEvent = v1::shards_event::Kind;

/// How a member takes shards.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShardParams {
    /// The group's number of shards.
    pub count: u32,
    /// How many the member owns at most.
    pub max: Option<u32>,
    /// The group's rebalance delay.
    pub delay_ms: Option<u64>,
}

/// Shards. Requests go to the client's partition group.
#[allow(async_fn_in_trait)]
pub trait Sharding {
    /// Lets a member own shards.
    async fn take_shards(&self, group: &str, member: u64, params: ShardParams) -> CallResult<()>;
    /// Reads the changes of a member's shards since a cursor, or all of them after 0.
    async fn self_shards(&self, group: &str, member: u64, after: u64) -> CallResult<v1::OwnedShards>;
    /// Releases shards.
    async fn release_shards(&self, group: &str, member: u64, shards: &[v1::OwnedShard]) -> CallResult<()>;
    /// Reports a failure of the work on a shard. Returns `retry_ms`.
    async fn fail_shard(&self, group: &str, member: u64, shard: &v1::OwnedShard, error: &str) -> CallResult<u64>;
    /// Reads the owners of all shards, or that of one key.
    async fn shards(&self, group: &str, key: Option<&str>) -> CallResult<v1::Shards>;
    /// Watches the shards of a member, or with 0 all owners.
    async fn watch_shards(&self, group: &str, member: u64) -> CallResult<Events<ShardsEvent>>;
}

/// Returns the `fence` of a write by a shard's owner.
pub fn fence(group: &str, shard: &v1::OwnedShard) -> Option<v1::Fence> {
    Some(v1::Fence { group: group.to_owned(), shard: Some(shard.shard), token: shard.token, ..v1::Fence::default() })
}

impl Events<ShardsEvent> {
    /// Waits for the next list of owners.
    pub async fn owners(&mut self) -> v1::Shards {
        self.find("owners are listed", |event| match event {
            ShardsEvent::Shards(shards) => Some(shards.clone()),
            _ => None,
        })
        .await
    }
}
