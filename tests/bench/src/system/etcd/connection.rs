//! One connection to an etcd member, shared by unary calls as etcd's own client does it.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::task::JoinHandle;
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;

use super::wire::kv_client::KvClient;
use super::wire::lease_client::LeaseClient;
use super::wire::watch_client::WatchClient;
use super::wire::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp,
    SortOrder, SortTarget, TxnRequest, WatchCreateRequest, WatchRequest, compare, request_op, response_op,
    watch_request,
};
use crate::fanout::Fanout;
use crate::load::{KEYS, LoadShare, Rng, Samples, Slot, Values, Workload};
use crate::system::Connection;

/// The prefix of all watched keys, and the end of its range.
const WATCHED: &str = "watched/";
const WATCHED_END: &str = "watched0";
const LEASE_SECONDS: i64 = 60;

pub(super) struct Unary {
    channel: Channel,
    kv: KvClient<Channel>,
    watches: Mutex<Vec<JoinHandle<()>>>,
}

impl Unary {
    pub(super) fn new(channel: Channel) -> Self {
        Self { kv: KvClient::new(channel.clone()), channel, watches: Mutex::default() }
    }

    /// Grants one lease for all locks of a connection, like a session of etcd's own client.
    async fn lease(&self) -> Result<i64> {
        let grant = LeaseGrantRequest { ttl: LEASE_SECONDS };
        let granted = LeaseClient::new(self.channel.clone()).lease_grant(grant).await.context("grant a lease")?;
        Ok(granted.into_inner().id)
    }
}

#[async_trait]
impl Connection for Unary {
    async fn drive(&self, part: LoadShare) -> Result<Samples> {
        let lease = if part.work == Workload::Lock { self.lease().await? } else { 0 };
        let slot = |slot| EtcdSlot { kv: self.kv.clone(), lock: format!("lock/{slot}/").into(), lease };
        part.run(part.slots.clone().map(slot).collect()).await
    }

    async fn write_key(&self, number: u64, value: Bytes) -> Result<()> {
        self.kv.clone().put(PutRequest { key: key(number), value, lease: 0 }).await?;
        Ok(())
    }

    async fn write_probe(&self, shard: usize, timeout: Duration) -> Result<(), String> {
        let put = PutRequest { key: format!("probe/{shard}").into(), value: Fanout::value(shard, 0), lease: 0 };
        let mut kv = self.kv.clone();
        match tokio::time::timeout(timeout, kv.put(put)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) => Err(status.to_string()),
            Err(_) => Err("the request timed out".to_owned()),
        }
    }

    async fn write_watched(&self, _: &Fanout, slot: usize, round: u64) -> Result<(), String> {
        let put = PutRequest { key: format!("{WATCHED}{slot}").into(), value: Fanout::value(slot, round), lease: 0 };
        self.kv.clone().put(put).await.map(|_| ()).map_err(|status| status.to_string())
    }

    async fn work(&self, _: Workload, _: usize) -> Result<()> {
        bail!("etcd has neither tasks nor messages")
    }

    async fn watch(&self, watchers: usize, fanout: Arc<Fanout>) -> Result<()> {
        let create = || {
            let create = WatchCreateRequest { key: WATCHED.into(), range_end: WATCHED_END.into() };
            WatchRequest { request: Some(watch_request::Request::Create(create)) }
        };
        let requests: Vec<WatchRequest> = (0..watchers).map(|_| create()).collect();
        // The request stream stays open, because closing it ends the watches.
        let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
        let mut responses = WatchClient::new(self.channel.clone()).watch(requests).await.context("watch")?.into_inner();
        let mut created = 0;
        while created < watchers {
            let response =
                responses.message().await.context("create a watch")?.context("the stream of watches ended")?;
            if response.canceled {
                bail!("etcd rejected a watch");
            }
            created += usize::from(response.created);
        }
        let task = tokio::spawn(async move {
            while let Ok(Some(response)) = responses.message().await {
                for event in response.events {
                    if let Some(entry) = event.kv {
                        fanout.record_delivery(&entry.value);
                    }
                }
            }
        });
        self.watches.lock().unwrap_or_else(PoisonError::into_inner).push(task);
        Ok(())
    }
}

impl Drop for Unary {
    fn drop(&mut self) {
        self.watches.get_mut().unwrap_or_else(PoisonError::into_inner).iter().for_each(JoinHandle::abort);
    }
}

fn key(number: u64) -> Bytes {
    format!("key/{number:05}").into()
}

struct EtcdSlot {
    kv: KvClient<Channel>,
    lock: Bytes,
    lease: i64,
}

impl Slot for EtcdSlot {
    async fn operate(&mut self, work: Workload, values: &Values, rng: &mut Rng) -> Result<()> {
        let key = key(rng.below(KEYS));
        match work {
            Workload::Write => _ = self.kv.put(PutRequest { key, value: values.choose(rng), lease: 0 }).await?,
            Workload::Read => _ = self.kv.range(RangeRequest { key, ..Default::default() }).await?,
            Workload::Lock => lock_cycle(&mut self.kv, &self.lock, self.lease).await?,
            Workload::LeasedRead | Workload::Task | Workload::Message => bail!("etcd has no such operation"),
        }
        Ok(())
    }
}

/// Acquires and releases a lock like `concurrency.Mutex` of etcd's own client: one transaction that creates the
/// waiter's key and reads the oldest key, then a delete. The lock is uncontended, so there is no wait.
async fn lock_cycle(kv: &mut KvClient<Channel>, lock: &Bytes, lease: i64) -> Result<(), tonic::Status> {
    let mine = Bytes::from([&lock[..], format!("{lease:x}").as_bytes()].concat());
    let mut end = lock.to_vec();
    end.pop();
    end.push(b'/' + 1);
    let op = |request| RequestOp { request: Some(request) };
    let owner = || {
        op(request_op::Request::Range(RangeRequest {
            key: lock.clone(),
            range_end: end.clone().into(),
            limit: 1,
            sort_order: SortOrder::Ascend.into(),
            sort_target: SortTarget::Create.into(),
        }))
    };
    let put = PutRequest { key: mine.clone(), value: Bytes::new(), lease };
    let get = RangeRequest { key: mine.clone(), ..Default::default() };
    let acquire = TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::CompareCreate.into(),
            key: mine.clone(),
            union: Some(compare::Union::CreateRevision(0)),
        }],
        success: vec![op(request_op::Request::Put(put)), owner()],
        failure: vec![op(request_op::Request::Range(get)), owner()],
    };
    let response = kv.txn(acquire).await?.into_inner();
    let first = response.responses.into_iter().nth(1).and_then(|response| response.response);
    let held = match first {
        Some(response_op::Response::Range(range)) => range.kvs.first().is_some_and(|entry| entry.key == mine),
        Some(response_op::Response::Put(_)) | None => false,
    };
    if !response.succeeded || !held {
        return Err(tonic::Status::aborted("someone else holds the lock"));
    }
    kv.delete_range(DeleteRangeRequest { key: mine }).await.map(|_| ())
}
