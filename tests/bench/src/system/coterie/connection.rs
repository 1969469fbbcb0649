//! One connection to a Coterie member, and its operation streams.
//!
//! [`Stream::drive`] is a closed loop without a task for each slot: one batch of responses triggers one batch of
//! requests. Everything else goes through [`Stream::call`], which sends all queued operations in one batch.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow};
use async_trait::async_trait;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use coterie_proto::v1::{
    AcquireRequest, Consistency, GetEntryRequest, MapEvent, Operation, OperationBatch, PutRequest, ReleaseLockRequest,
    WatchMapRequest, map_event,
};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use super::operations::open_stream;
use super::worker::{self, Worker};
use crate::fanout::Fanout;
use crate::load::{KEYS, LoadShare, Rng, Samples, TIMEOUT, Workload};
use crate::system::{Connection, SHARDS};

/// The map of the watched keys.
const WATCHED: &str = "watched";
/// The maximum number of operations in a batch.
const BATCH: usize = 1024;
const RETRY: Duration = Duration::from_millis(5);

pub(super) struct Stream {
    channel: Channel,
    open: Arc<Mutex<HashMap<u64, Waiting>>>,
    next: AtomicU64,
    send: mpsc::UnboundedSender<Operation>,
    tasks: [JoinHandle<()>; 2],
    worker: Mutex<Option<Worker>>,
}

enum Waiting {
    Call(oneshot::Sender<Result<(), String>>),
    /// A watcher, and the caller that waits for its snapshot.
    Events(Arc<Fanout>, Option<oneshot::Sender<Result<(), String>>>),
}

type Open = Mutex<HashMap<u64, Waiting>>;

impl Stream {
    pub(super) async fn open(channel: Channel) -> Result<Self> {
        let (batches, mut responses) = open_stream(&channel).await?;
        let (send, mut queue) = mpsc::unbounded_channel();
        let open: Arc<Open> = Arc::default();
        let pending = open.clone();
        let sender = tokio::spawn(async move {
            let mut operations = Vec::new();
            while queue.recv_many(&mut operations, BATCH).await > 0 {
                if batches.send(OperationBatch { operations: std::mem::take(&mut operations) }).await.is_err() {
                    return;
                }
            }
        });
        let receiver = tokio::spawn(async move {
            while let Ok(Some(batch)) = responses.message().await {
                for result in batch.results {
                    dispatch(&pending, result.id, result.response);
                }
            }
            // Dropping the senders notifies the waiting callers.
            locked(&pending).clear();
        });
        Ok(Self { channel, open, next: AtomicU64::new(1), send, tasks: [sender, receiver], worker: Mutex::default() })
    }

    async fn call(&self, request: Request, timeout: Duration) -> Result<(), String> {
        let (sender, result) = oneshot::channel();
        self.send(request, timeout, Waiting::Call(sender));
        match tokio::time::timeout(timeout, result).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err("the stream ended".to_owned()),
            Err(_) => Err("the request timed out".to_owned()),
        }
    }

    fn send(&self, request: Request, timeout: Duration, waiting: Waiting) {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        locked(&self.open).insert(id, waiting);
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        let operation = Operation { id, timeout_ms, request: Some(request), ..Operation::default() };
        if self.send.send(operation).is_err() {
            locked(&self.open).remove(&id);
        }
    }
}

fn dispatch(open: &Open, id: u64, response: Option<Response>) {
    let mut open = locked(open);
    let outcome = match &response {
        Some(Response::Failure(failure)) => Err(format!("{}: {}", failure.code, failure.message)),
        Some(Response::Ended(_)) => Err("the watch ended".to_owned()),
        Some(Response::Begun(_)) => return,
        Some(_) => Ok(()),
        None => Err("an empty response".to_owned()),
    };
    if let Some(Response::Event(event)) = response {
        let Some(Waiting::Events(fanout, waiting)) = open.get_mut(&id) else { return };
        let complete = record_event(fanout, event);
        if let Some(waiting) = waiting.take_if(|_| complete) {
            // The caller may have timed out.
            let _ = waiting.send(outcome);
        }
        return;
    }
    match open.remove(&id) {
        Some(Waiting::Call(waiting) | Waiting::Events(_, Some(waiting))) => _ = waiting.send(outcome),
        Some(Waiting::Events(_, None)) | None => {}
    }
}

/// Counts a put. Returns whether the event completes a snapshot.
fn record_event(fanout: &Fanout, event: MapEvent) -> bool {
    match event.kind {
        Some(map_event::Kind::Put(entry)) => fanout.record_delivery(&entry.value),
        // Not counted, because a resync skips the events before it.
        Some(map_event::Kind::Snapshot(entries) | map_event::Kind::Resync(entries)) => return entries.last,
        Some(map_event::Kind::Deleted(_) | map_event::Kind::Dropped(_) | map_event::Kind::Connection(_)) | None => {}
    }
    false
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

#[async_trait]
impl Connection for Stream {
    async fn drive(&self, part: LoadShare) -> Result<Samples> {
        ClosedLoop::run(&self.channel, part).await
    }

    async fn write_key(&self, number: u64, value: bytes::Bytes) -> Result<()> {
        self.call(put(map(number as usize), key(number), value), TIMEOUT).await.map_err(anyhow::Error::msg)
    }

    async fn write_probe(&self, shard: usize, timeout: Duration) -> Result<(), String> {
        self.call(put(map(shard), "probe".to_owned(), Fanout::value(shard, 0)), timeout).await
    }

    async fn write_watched(&self, _: &Fanout, slot: usize, round: u64) -> Result<(), String> {
        self.call(put(WATCHED.to_owned(), slot.to_string(), Fanout::value(slot, round)), TIMEOUT).await
    }

    async fn watch(&self, watchers: usize, fanout: Arc<Fanout>) -> Result<()> {
        for _ in 0..watchers {
            let (established, snapshot) = oneshot::channel();
            let watch = WatchMapRequest { map: WATCHED.to_owned(), ..WatchMapRequest::default() };
            self.send(Request::Watch(watch), TIMEOUT, Waiting::Events(fanout.clone(), Some(established)));
            let snapshot = tokio::time::timeout(TIMEOUT, snapshot).await.context("the watch did not start in time")?;
            snapshot.context("the stream ended")?.map_err(|why| anyhow!("a watch was rejected: {why}"))?;
        }
        Ok(())
    }

    async fn work(&self, work: Workload, index: usize) -> Result<()> {
        let worker = worker::start(&self.channel, work, index).await?;
        *self.worker.lock().unwrap_or_else(PoisonError::into_inner) = Some(worker);
        Ok(())
    }
}

/// A closed loop over all slots of one part.
struct ClosedLoop {
    part: LoadShare,
    slots: Vec<Slot>,
    samples: Samples,
}

struct Slot {
    rng: Rng,
    started: Instant,
    /// The token of the lock that the slot holds.
    token: Option<u64>,
}

impl ClosedLoop {
    async fn run(channel: &Channel, part: LoadShare) -> Result<Samples> {
        let (send, mut responses) = open_stream(channel).await?;
        let now = Instant::now();
        let slot = |slot| Slot { rng: part.rng(slot), started: now, token: None };
        let slots: Vec<Slot> = part.slots.clone().map(slot).collect();
        let mut this = Self { part, slots, samples: Samples::default() };
        let mut operations: Vec<Operation> = (0..this.slots.len()).map(|slot| this.next(slot)).collect();
        let mut open = operations.len();
        while open > 0 {
            if !operations.is_empty() {
                send.send(OperationBatch { operations }).await.context("the stream of operations ended")?;
            }
            let Ok(message) = tokio::time::timeout(TIMEOUT, responses.message()).await else {
                (0..open).for_each(|_| this.samples.fail("the request timed out"));
                break;
            };
            let batch = message.context("read the stream of operations")?.context("the stream of operations ended")?;
            let failed = this.samples.failed;
            open -= batch.results.len();
            operations =
                batch.results.into_iter().filter_map(|result| this.on_response(result.id, result.response)).collect();
            open += operations.len();
            if this.samples.failed > failed {
                // plays a client that does not retry at once
                tokio::time::sleep(RETRY).await;
            }
        }
        Ok(this.samples)
    }

    /// Records a response. Returns the slot's next operation, unless the window is over.
    fn on_response(&mut self, id: u64, response: Option<Response>) -> Option<Operation> {
        let now = Instant::now();
        let slot = usize::try_from(id).ok().filter(|slot| *slot < self.slots.len())?;
        match (self.part.work, response) {
            (Workload::Write, Some(Response::Put(_)))
            | (Workload::Read | Workload::LeasedRead, Some(Response::Get(_)))
            | (Workload::Task, Some(Response::Submit(_)))
            | (Workload::Message, Some(Response::Send(_))) => {
                self.samples.done(&self.part.window, self.slots[slot].started, now);
            }
            (Workload::Lock, Some(Response::Acquire(acquired))) => self.slots[slot].token = Some(acquired.token),
            (Workload::Lock, Some(Response::ReleaseLock(_))) => {
                self.slots[slot].token = None;
                self.samples.done(&self.part.window, self.slots[slot].started, now);
            }
            (_, Some(Response::Failure(failure))) => {
                self.slots[slot].token = None;
                self.samples.fail(format!("{}: {}", failure.code, failure.message));
            }
            (_, other) => self.samples.fail(format!("unexpected response: {other:?}")),
        }
        // A held lock is released even after the window.
        let continues = self.slots[slot].token.is_some() || !self.part.window.is_over(now);
        continues.then(|| self.next(slot))
    }

    fn next(&mut self, offset: usize) -> Operation {
        let number = self.part.slots.start + offset;
        let slot = &mut self.slots[offset];
        if slot.token.is_none() {
            slot.started = Instant::now();
        }
        let request = match (self.part.work, slot.token) {
            (Workload::Write, _) => {
                let (map, key) = random_entry(&mut slot.rng);
                put(map, key, self.part.values.choose(&mut slot.rng))
            }
            (Workload::Read, _) => get(&mut slot.rng, Consistency::Linearizable),
            (Workload::LeasedRead, _) => get(&mut slot.rng, Consistency::Leased),
            (Workload::Task, _) => worker::submit(number, self.part.values.choose(&mut slot.rng)),
            (Workload::Message, _) => worker::send(self.part.index, self.part.values.choose(&mut slot.rng)),
            (Workload::Lock, None) => {
                Request::Acquire(AcquireRequest { lock: format!("lock-{number}"), ..AcquireRequest::default() })
            }
            (Workload::Lock, Some(token)) => Request::ReleaseLock(ReleaseLockRequest {
                lock: format!("lock-{number}"),
                token,
                ..ReleaseLockRequest::default()
            }),
        };
        Operation { id: offset as u64, request: Some(request), ..Operation::default() }
    }
}

/// Returns a random map and key. The maps cover all partitions.
pub(crate) fn random_entry(rng: &mut Rng) -> (String, String) {
    let number = rng.below(KEYS);
    (map(number as usize), key(number))
}

pub(crate) fn key(number: u64) -> String {
    format!("key-{number:05}")
}

pub(crate) fn map(shard: usize) -> String {
    format!("map-{}", shard % SHARDS)
}

fn put(map: String, key: String, value: bytes::Bytes) -> Request {
    Request::Put(PutRequest { map, key, value, ..PutRequest::default() })
}

fn get(rng: &mut Rng, consistency: Consistency) -> Request {
    let (map, key) = random_entry(rng);
    Request::Get(GetEntryRequest { map, key, consistency: consistency.into(), ..GetEntryRequest::default() })
}

fn locked(open: &Open) -> MutexGuard<'_, HashMap<u64, Waiting>> {
    open.lock().unwrap_or_else(PoisonError::into_inner)
}
