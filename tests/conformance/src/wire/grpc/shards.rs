//! Shards over gRPC.

use coterie_proto::v1;

use super::{Grpc, failure, pump};
use crate::wire::response::{CallResult, Events};
use crate::wire::shards::{ShardParams, Sharding, ShardsEvent};

impl<const STREAMED: bool> Sharding for Grpc<STREAMED> {
    async fn take_shards(&self, group: &str, member: u64, params: ShardParams) -> CallResult<()> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let ShardParams { count: shards, max: max_shards, delay_ms: rebalance_delay_ms } = params;
        let message = v1::TakeShardsRequest { group, partition_group, member, shards, max_shards, rebalance_delay_ms };
        self.groups().take_shards(self.unary_request(message)).await.map_err(failure).map(|_| ())
    }

    async fn self_shards(&self, group: &str, member: u64, after: u64) -> CallResult<v1::OwnedShards> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::SelfShardsRequest { group, partition_group, member, after, started: None };
        Ok(self.groups().self_shards(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn release_shards(&self, group: &str, member: u64, shards: &[v1::OwnedShard]) -> CallResult<()> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let shards = shards.iter().map(|owned| v1::ShardToken { shard: owned.shard, token: owned.token }).collect();
        let message = v1::ReleaseShardsRequest { group, partition_group, member, shards };
        self.groups().release_shards(self.unary_request(message)).await.map_err(failure).map(|_| ())
    }

    async fn fail_shard(&self, group: &str, member: u64, shard: &v1::OwnedShard, error: &str) -> CallResult<u64> {
        let (group, partition_group, error) = (group.to_owned(), self.partition_group.clone(), error.to_owned());
        let message =
            v1::FailShardRequest { group, partition_group, member, shard: shard.shard, token: shard.token, error };
        Ok(self.groups().fail_shard(self.unary_request(message)).await.map_err(failure)?.into_inner().retry_ms)
    }

    async fn shards(&self, group: &str, key: Option<&str>) -> CallResult<v1::Shards> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::GetShardsRequest { group, partition_group, key: key.map(Into::into), ..Default::default() };
        Ok(self.groups().get_shards(self.unary_request(message)).await.map_err(failure)?.into_inner())
    }

    async fn watch_shards(&self, group: &str, member: u64) -> CallResult<Events<ShardsEvent>> {
        let (group, partition_group) = (group.to_owned(), self.partition_group.clone());
        let message = v1::WatchShardsRequest { group, partition_group, member };
        let stream = self.groups().watch_shards(self.stream_request(message)).await.map_err(failure)?.into_inner();
        Ok(pump(stream, |event| event.kind.expect("the event has a kind")))
    }
}
