//! Shards over HTTP.

use coterie_proto::v1;
use reqwest::Method;
use serde_json::{Value, json};

use super::{Http, map, query, segment, unless_default};
use crate::wire::json::number;
use crate::wire::json::shards::{event, from_params, owned_shards, owners};
use crate::wire::response::{CallResult, Events};
use crate::wire::shards::{ShardParams, Sharding, ShardsEvent};

fn member_path(group: &str, member: u64) -> String {
    format!("groups/{}/members/{member}/shards", segment(group))
}

impl Sharding for Http {
    async fn take_shards(&self, group: &str, member: u64, params: ShardParams) -> CallResult<()> {
        self.call(self.request(Method::PUT, &member_path(group, member)).json(&from_params(params))).await.map(|_| ())
    }

    async fn self_shards(&self, group: &str, member: u64, after: u64) -> CallResult<v1::OwnedShards> {
        let path = member_path(group, member) + &query(&[unless_default("after", after)]);
        Ok(owned_shards(&self.call(self.request(Method::GET, &path)).await?))
    }

    async fn release_shards(&self, group: &str, member: u64, shards: &[v1::OwnedShard]) -> CallResult<()> {
        let shards = shards.iter().map(|owned| json!({ "shard": owned.shard, "token": owned.token.to_string() }));
        let request = self.request(Method::POST, &(member_path(group, member) + "/release"));
        self.call(request.json(&json!({ "shards": shards.collect::<Value>() }))).await.map(|_| ())
    }

    async fn fail_shard(&self, group: &str, member: u64, shard: &v1::OwnedShard, error: &str) -> CallResult<u64> {
        let body = json!({ "shard": shard.shard, "token": shard.token.to_string(), "error": error });
        let request = self.request(Method::POST, &(member_path(group, member) + "/fail"));
        Ok(number(&self.call(request.json(&body)).await?, "retry_ms"))
    }

    async fn shards(&self, group: &str, key: Option<&str>) -> CallResult<v1::Shards> {
        let path = format!("groups/{}/shards{}", segment(group), query(&[("key", key.map(Into::into))]));
        Ok(owners(&self.call(self.request(Method::GET, &path)).await?))
    }

    async fn watch_shards(&self, group: &str, member: u64) -> CallResult<Events<ShardsEvent>> {
        let path = format!("groups/{}/shards/watch{}", segment(group), query(&[unless_default("member", member)]));
        Ok(map(self.stream(self.request(Method::GET, &path)).await?, event))
    }
}
