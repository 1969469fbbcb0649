//! The waiters of rate limiters. Those of all sidecars wait in one queue, in the memory of the partition's leader.
//!
//! ```text
//!   waiters of any sidecar ──► queue at the leader ──one addition for all that fit──► the limiter's entry
//! ```
//! The entry alone enforces the limit, so the queue needs no replication. After a failover each waiter comes to the new
//! leader with its age, and so keeps its place. A waiter that is cancelled or whose sidecar dies just leaves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::command::{
    self, Command, Condition, EntryChange, Envelope, Fence, MapOp, Query, QueryResult, Transaction, number_in,
};
use coterie_core::limits::{DEADLINE_MS_DEFAULT, ENTRY_TTL_MS_MAX, ENTRY_TTL_MS_MIN};
use coterie_core::{ErrorCode, MapName, MemberName, PartitionId, Rejection, validate};
use coterie_env::{Env, OpaqueArc};
use coterie_proto::peer;
use coterie_proto::peer::take_permits_response::Result as PeerResult;
use coterie_replication::{Partition, ProposeError};
use tokio::sync::{Notify, oneshot};

use crate::base::limits::BACKOFF_MS_MAX;
use crate::base::rejections::invalid;
use crate::routing::router::Router;
use crate::transport::client::{Peers, leader_of, rejection_of, to_wire};

mod capacity;
mod queue;

use capacity::WaiterCapacity;
use queue::{AdditionOptions, Grant, Ticket, WaiterQueue};

/// The rate limiters that this sidecar's applications wait for, and those whose partitions it leads. Cheap to clone.
#[derive(Clone)]
pub struct RateLimiters(OpaqueArc<Inner>);

struct Inner {
    env: Env,
    router: Router,
    peers: Peers,
    /// Each has a task that serves it, and only that task removes it.
    queues: Mutex<BTreeMap<LimiterAddress, ServedQueue>>,
    arrivals: AtomicU64,
    capacity: WaiterCapacity,
}

struct ServedQueue {
    waiters: WaiterQueue<oneshot::Sender<Result<(), ProposeError>>>,
    signals: Arc<QueueSignals>,
}

#[derive(Default)]
struct QueueSignals {
    /// Wakes the task that serves the queue.
    changed: Notify,
    /// Fires whenever that task finds that the first waiter does not fit the window.
    blocked: Notify,
}

/// The entry that counts the permits of a rate limiter.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LimiterAddress {
    /// The partition of the map.
    pub partition: PartitionId,
    /// The name of the map.
    pub map: MapName,
    /// The key of the entry.
    pub key: Arc<str>,
}

impl LimiterAddress {
    fn query(&self) -> Query {
        Query::Entry { map: self.map.clone(), key: self.key.clone() }
    }
}

/// A valid request for permits.
#[derive(Clone, Debug)]
pub struct PermitRequest {
    permits: i64,
    options: AdditionOptions,
    /// 0: no limit.
    wait_ms: u64,
}

impl PermitRequest {
    /// Validates a request.
    ///
    /// # Errors
    /// `invalid_argument`, naming the field.
    pub fn new(permits: u64, limit: u64, period_ms: u64) -> Result<Self, Rejection> {
        if limit == 0 {
            return Err(invalid("limit", "is 0 or missing; give the permits of one window"));
        }
        validate::in_range("limit", limit, 1..=i64::MAX.cast_unsigned(), " permits")?;
        validate::in_range("permits", permits, 1..=limit, ", which is the limit")?;
        validate::in_range("period_ms", period_ms, ENTRY_TTL_MS_MIN..=ENTRY_TTL_MS_MAX, " milliseconds")?;
        let options = AdditionOptions { limit: limit.cast_signed(), period_ms, fence: None };
        Ok(Self { permits: permits.cast_signed(), options, wait_ms: 0 })
    }

    /// Limits the wait for a window that has the permits. 0 is no limit.
    #[must_use]
    pub fn waiting(self, wait_ms: u64) -> Self {
        Self { wait_ms, ..self }
    }

    /// Sets the fence of the addition that grants the permits.
    #[must_use]
    pub fn fenced(mut self, fence: Option<Fence>) -> Self {
        self.options.fence = fence;
        self
    }
}

/// Takes a waiter out of its queue when it is dropped.
struct QueuedWaiter<'a> {
    limiters: &'a RateLimiters,
    address: &'a LimiterAddress,
    ticket: Ticket,
}

impl Drop for QueuedWaiter<'_> {
    fn drop(&mut self) {
        if let Some(queue) = self.limiters.queues().get_mut(self.address)
            && queue.waiters.remove(&self.ticket).is_some()
        {
            queue.signals.changed.notify_one();
        }
    }
}

/// The state of a limiter's entry at the leader.
struct Window {
    /// 0 once the window is over.
    taken: i64,
    /// How long until it is over; `None` if the entry is missing or has no time to live.
    left_ms: Option<u64>,
}

impl Window {
    fn read(local: &Partition, address: &LimiterAddress) -> Self {
        let found = local.with_machine(|machine| machine.query(&address.query()));
        let (entry, lifetime) = found.ok().and_then(QueryResult::into_entry).unwrap_or_default();
        // An entry expires in the millisecond after its deadline.
        let left_ms = (lifetime.ttl_ms > 0).then(|| (lifetime.deadline_ms + 1).saturating_sub(local.time_ms()));
        // The addition reports an entry that holds no number.
        let taken = if left_ms == Some(0) { 0 } else { number_in(&address.key, entry.as_ref()).unwrap_or(0) };
        Self { taken, left_ms }
    }
}

impl RateLimiters {
    /// Creates an instance without waiters.
    pub fn new(env: &Env, router: Router, peers: Peers) -> Self {
        let (queues, arrivals, capacity) = (Mutex::default(), AtomicU64::default(), WaiterCapacity::default());
        Self(OpaqueArc::new(Inner { env: env.clone(), router, peers, queues, arrivals, capacity }))
    }

    /// Takes permits. Returns `false` if the wait ends first. Cancelling the call leaves the queue.
    ///
    /// # Errors
    /// `no_quorum` if the partition has no leader for `patience`; `overloaded`; any rejection of the addition.
    pub async fn take(
        &self,
        address: &LimiterAddress,
        request: &PermitRequest,
        patience: Duration,
    ) -> Result<bool, Rejection> {
        let Inner { env, router, .. } = &*self.0;
        let arrived_ms = env.clock.monotonic_ms();
        let wait_at = |member: MemberName, generation| async move {
            let waited_ms = env.clock.monotonic_ms().saturating_sub(arrived_ms);
            match member == *router.sidecar() {
                true => self.take_here(address, generation, request, waited_ms).await,
                false => Box::pin(self.take_at(&member, address, generation, request, waited_ms)).await,
            }
        };
        router.wait_at_leader(&address.partition, patience, address.query(), wait_at).await
    }

    async fn take_at(
        &self,
        member: &MemberName,
        address: &LimiterAddress,
        generation: Option<u64>,
        PermitRequest { permits, options, wait_ms }: &PermitRequest,
        waited_ms: u64,
    ) -> Result<bool, ProposeError> {
        let request = peer::TakePermitsRequest {
            partition: Some(to_wire(&address.partition)),
            map: address.map.to_string(),
            key: address.key.to_string(),
            permits: permits.cast_unsigned(),
            limit: options.limit.cast_unsigned(),
            period_ms: options.period_ms,
            waited_ms,
            wait_ms: *wait_ms,
            fence: command::encode(&options.fence).into(),
            fork_id: self.0.peers.fork().wire_id(),
            generation,
        };
        let _listening = self.0.peers.listen_to(member);
        let response = self.0.peers.client(member)?.take_permits(request).await;
        match response.ok().and_then(|response| response.into_inner().result) {
            Some(PeerResult::Taken(is_taken)) => Ok(is_taken),
            Some(PeerResult::Failure(failure)) => Err(rejection_of(failure).into()),
            Some(PeerResult::NotLeader(elsewhere)) => Err(ProposeError::NotLeader(leader_of(elsewhere))),
            None => Err(ProposeError::NotLeader(None)),
        }
    }

    /// Waits in the queue of a partition that this member leads.
    pub(crate) async fn take_here(
        &self,
        address: &LimiterAddress,
        generation: Option<u64>,
        PermitRequest { permits, options, wait_ms }: &PermitRequest,
        waited_ms: u64,
    ) -> Result<bool, ProposeError> {
        let local = self.0.router.replica_of(&address.partition, generation).ok_or(ProposeError::NotLeader(None))?;
        if !local.is_leading() {
            return Err(not_leader(&local));
        }
        let _capacity = self.0.capacity.reserve(&address.partition.group)?;

        let arrived_ms = i128::from(self.0.env.clock.monotonic_ms()) - i128::from(waited_ms);
        let ticket = (arrived_ms, self.0.arrivals.fetch_add(1, Ordering::Relaxed));
        let (responder, result) = oneshot::channel();
        let signals = {
            let mut queues = self.queues();
            let queue = queues.entry(address.clone()).or_insert_with(|| {
                let signals = Arc::new(QueueSignals::default());
                let serving = self.clone().serve(address.clone(), local, Arc::clone(&signals));
                self.0.env.spawn.spawn("rate-limiter", Box::pin(serving));
                ServedQueue { waiters: WaiterQueue::new(), signals }
            });
            queue.waiters.insert(ticket, *permits, options.clone(), responder);
            queue.signals.changed.notify_one();
            Arc::clone(&queue.signals)
        };
        let _queued = QueuedWaiter { limiters: self, address, ticket };

        // Only a full window ends a wait, so that even the shortest one gets permits that are free.
        let time_is_over = async {
            tokio::time::sleep(Duration::from_millis(wait_ms.saturating_sub(waited_ms))).await;
            let blocked = signals.blocked.notified();
            signals.changed.notify_one();
            blocked.await;
        };
        tokio::select! {
            biased;
            result = result => result.unwrap_or(Err(ProposeError::NotLeader(None))).map(|()| true),
            () = time_is_over, if *wait_ms > 0 => Ok(false),
        }
    }

    /// Serves a queue until it is empty or this member stops leading.
    async fn serve(self, address: LimiterAddress, local: Partition, signals: Arc<QueueSignals>) {
        loop {
            let (window, is_leading) = (Window::read(&local, &address), local.is_leading());
            let grant = {
                let mut queues = self.queues();
                let Some(queue) = queues.get(&address).filter(|queue| is_leading && !queue.waiters.is_empty()) else {
                    let left = queues.remove(&address).into_iter().flat_map(|queue| queue.waiters.into_responders());
                    return left.for_each(|responder| _ = responder.send(Err(not_leader(&local))));
                };
                queue.waiters.next_grant(window.taken)
            };

            let Some(grant) = grant else {
                signals.blocked.notify_waiters();
                // An application may delete or lower the entry at any time.
                let pause_ms = window.left_ms.unwrap_or(u64::MAX).clamp(1, BACKOFF_MS_MAX);
                let _ = tokio::time::timeout(Duration::from_millis(pause_ms), signals.changed.notified()).await;
                continue;
            };
            match add_permits(&local, &address, &grant, window.left_ms == Some(0)).await {
                // A plain addition came first.
                Err(ProposeError::Rejected(rejection)) if rejection.code == ErrorCode::OutOfRange => {}
                added => self.respond(&address, &grant, &added),
            }
        }
    }

    fn respond(&self, address: &LimiterAddress, grant: &Grant, result: &Result<(), ProposeError>) {
        let mut queues = self.queues();
        let Some(queue) = queues.get_mut(address) else { return };
        for responder in grant.tickets.iter().filter_map(|ticket| queue.waiters.remove(ticket)) {
            // The waiter may be leaving.
            let _ = responder.send(result.clone());
        }
    }

    fn queues(&self) -> MutexGuard<'_, BTreeMap<LimiterAddress, ServedQueue>> {
        self.0.queues.lock().expect("no panic while the lock is held")
    }
}

/// Counts the permits of a grant. It ends a window that `is_over` in the same log entry, because the leader's timers would
/// leave a gap between two windows.
async fn add_permits(
    local: &Partition,
    address: &LimiterAddress,
    Grant { tickets: _, permits, options }: &Grant,
    is_over: bool,
) -> Result<(), ProposeError> {
    let change = EntryChange::Add { by: *permits, min: i64::MIN, max: options.limit, ttl_ms: options.period_ms };
    let op = MapOp::Transact(Box::new(Transaction::single(address.key.clone(), Condition::Always, change)));
    let addition = match options.fence.clone() {
        Some(fence) => Command::FencedMap { name: address.map.clone(), fence, op },
        None => Command::Map { name: address.map.clone(), op },
    };
    let commands = is_over.then_some(Command::ExpireEntries).into_iter().chain([addition]);

    let bodies = commands.map(|command| Envelope { request: None, command }.encode().into()).collect();
    let mut results = local.propose_all(bodies, Duration::from_millis(DEADLINE_MS_DEFAULT)).await;
    let (_, outcome) = results.pop().expect("every command has a result")?;
    Ok(outcome.map(|_| ())?)
}

fn not_leader(local: &Partition) -> ProposeError {
    ProposeError::NotLeader(local.leadership().borrow().leader.clone())
}
