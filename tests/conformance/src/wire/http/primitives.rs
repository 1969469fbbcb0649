//! Maps and locks over HTTP.

use coterie_proto::v1;
use reqwest::Method;
use serde_json::json;

use super::{Http, map, segment};
use crate::wire::json::{self, primitives};
use crate::wire::primitives::Primitives;
use crate::wire::response::{CallResult, Events};

fn entry_path(map: &str, key: &str, query: &[(&str, String)]) -> String {
    let query: Vec<_> = query.iter().map(|(name, value)| format!("{name}={}", segment(value))).collect();
    let mark = if query.is_empty() { "" } else { "?" };
    format!("maps/{}/entries/{}{mark}{}", segment(map), segment(key), query.join("&"))
}

/// Builds the query parameters of a conditional write, omitting defaults.
fn condition(if_revision: u64, fence: Option<v1::Fence>) -> Vec<(&'static str, String)> {
    let revision = (if_revision != 0).then(|| ("if-revision", if_revision.to_string()));
    let fence = fence.map(|v1::Fence { group, lock, partition_group: _, token, task }| {
        let source = match (group.is_empty(), task) {
            (true, _) => format!("lock/{lock}"),
            (false, 0) => format!("group/{group}"),
            (false, task) => format!("task/{group}/{task}"),
        };
        ("fence", format!("{source}/{token}"))
    });
    revision.into_iter().chain(fence).collect()
}

impl Primitives for Http {
    async fn put(&self, request: v1::PutRequest) -> CallResult<v1::PutResponse> {
        let v1::PutRequest { map, partition_group: _, key, value, if_revision, if_absent, fence, .. } = request;
        let mut query = condition(if_revision, fence);
        if if_absent {
            query.push(("if-absent", "true".to_owned()));
        }
        let request = self.request(Method::PUT, &entry_path(&map, &key, &query)).body(value);
        let (revision, previous_revision) = primitives::written(&self.call(request).await?);
        Ok(v1::PutResponse { revision, previous_revision })
    }

    async fn entry(&self, request: v1::GetEntryRequest) -> CallResult<v1::GetEntryResponse> {
        let word = json::consistency_word(request.consistency());
        let v1::GetEntryRequest { map, partition_group: _, key, consistency: _ } = request;
        let request = self.request(Method::GET, &entry_path(&map, &key, &[("consistency", word.to_owned())]));
        let (revision, value) = match self.bytes(request).await {
            Ok(found) => found,
            Err(failure) if failure.code == "entry_unknown" => return Ok(v1::GetEntryResponse::default()),
            Err(failure) => return Err(failure),
        };
        let entry = Some(v1::Entry { key, value, revision });
        Ok(v1::GetEntryResponse { entry, ..v1::GetEntryResponse::default() })
    }

    async fn remove(&self, request: v1::DeleteEntryRequest) -> CallResult<v1::DeleteEntryResponse> {
        let v1::DeleteEntryRequest { map, partition_group: _, key, if_revision, if_absent, fence } = request;
        let mut query = condition(if_revision, fence);
        if if_absent {
            query.push(("if-revision", "0".to_owned()));
        }
        let request = self.request(Method::DELETE, &entry_path(&map, &key, &query));
        let (revision, previous_revision) = primitives::written(&self.call(request).await?);
        Ok(v1::DeleteEntryResponse { revision, previous_revision })
    }

    async fn entries(&self, request: v1::ListEntriesRequest) -> CallResult<v1::ListEntriesResponse> {
        let v1::ListEntriesRequest { map, partition_group: _, prefix, after, limit, consistency: _ } = request;
        let (map, prefix, after) = (segment(&map), segment(&prefix), segment(&after));
        let path = format!("maps/{map}/entries?prefix={prefix}&after={after}&limit={limit}");
        Ok(primitives::page(&self.call(self.request(Method::GET, &path)).await?))
    }

    async fn create_map(&self, map: &str, replication: v1::Replication) -> CallResult<v1::CreateMapResponse> {
        let request = self.request(Method::PUT, &format!("maps/{}", segment(map)));
        let response = self.call(request.json(&primitives::from_replication(&replication))).await?;
        let (partition_group, replication) = primitives::created(&response);
        Ok(v1::CreateMapResponse { partition_group, replication: Some(replication) })
    }

    async fn create_lock(&self, lock: &str, replication: v1::Replication) -> CallResult<v1::CreateLockResponse> {
        let request = self.request(Method::PUT, &format!("locks/{}", segment(lock)));
        let response = self.call(request.json(&primitives::from_replication(&replication))).await?;
        let (partition_group, replication) = primitives::created(&response);
        Ok(v1::CreateLockResponse { partition_group, replication: Some(replication) })
    }

    async fn create_group(&self, group: &str, replication: v1::Replication) -> CallResult<v1::Group> {
        let request = self.request(Method::PUT, &format!("groups/{}", segment(group)));
        Ok(json::group(&self.call(request.json(&primitives::from_replication(&replication))).await?))
    }

    async fn drop_map(&self, map: &str) -> CallResult<v1::DropMapResponse> {
        let request = self.request(Method::DELETE, &format!("maps/{}", segment(map)));
        Ok(v1::DropMapResponse { revision: primitives::revision(&self.call(request).await?) })
    }

    async fn watch_map(&self, request: v1::WatchMapRequest) -> CallResult<Events<v1::MapEvent>> {
        let v1::WatchMapRequest { map: name, partition_group: _, prefix, after } = request;
        let path = format!("maps/{}/watch?prefix={}", segment(&name), segment(&prefix));
        let mut request = self.request(Method::GET, &path);
        if !after.is_empty() {
            request = request.header("last-event-id", after);
        }
        Ok(map(self.stream(request).await?, primitives::event))
    }

    async fn acquire(&self, request: v1::AcquireRequest) -> CallResult<v1::AcquireResponse> {
        let v1::AcquireRequest { lock, partition_group: _, wait_ms, ttl_ms, .. } = request;
        let body = json!({ "wait_ms": wait_ms.to_string(), "ttl_ms": ttl_ms.to_string() });
        let request = self.request(Method::POST, &format!("locks/{}/acquire", segment(&lock))).json(&body);
        Ok(primitives::acquired(&self.call(request).await?))
    }

    async fn renew_lock(&self, lock: &str, token: u64) -> CallResult<v1::RenewLockResponse> {
        let request = self.request(Method::POST, &format!("locks/{}/renew", segment(lock)));
        let renewed = self.call(request.json(&json!({ "token": token.to_string() }))).await?;
        Ok(v1::RenewLockResponse { ttl_ms: json::number(&renewed, "ttl_ms") })
    }

    async fn release_lock(&self, lock: &str, token: u64) -> CallResult<v1::ReleaseLockResponse> {
        let request = self.request(Method::POST, &format!("locks/{}/release", segment(lock)));
        let released = self.call(request.json(&json!({ "token": token.to_string() }))).await?;
        Ok(v1::ReleaseLockResponse { revision: primitives::revision(&released) })
    }

    async fn lock(&self, lock: &str) -> CallResult<v1::Lock> {
        Ok(primitives::lock(&self.call(self.request(Method::GET, &format!("locks/{}", segment(lock)))).await?))
    }
}
