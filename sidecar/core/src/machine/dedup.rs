//! Deduplication (D11). A retried request returns its stored result and is never applied twice.
//!
//! ```text
//!  a client's requests, by ID
//!      dropped results      │        stored results, at most RESULTS_PER_CLIENT_MAX
//!  ─────────────────────── floor ───────────────────────────────────────────────────►
//!         expired                 stored: returned again      not stored: new, applied
//! ```
//! Each client has a *floor*, which remains when its results age out. The [horizons](horizons) stand for the clients that
//! were evicted entirely. A request without a stored result must be above both. Otherwise it may have been applied and
//! forgotten, and it is `expired`.
//!
//! Results age by partition time, so no wall clock drops one early. Below [`version::NUMBERED_REQUESTS`] they age by the
//! time in their ID and the leader's wall clock.
//!
//! Reusing an ID for a different request is rejected, because the caller would otherwise be told that it succeeded.
//! Each result is stored with its [request's fingerprint](super::request_fingerprint).
//!
//! | stored | not stored |
//! |---|---|
//! | replies, and permanent rejections (`Retry::Never`) with their text | retryable rejections (`Retry::Later`): nothing was applied |
//! | a group's view without its members | the members: 128 views of a large group per client would not fit in memory |
//! | a schedule without its payload | the payload, which the retry carries |

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use coterie_mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

pub(super) use self::horizons::Horizons;
use self::packed::PackedOutcome;
use super::context::ApplyContext;
use crate::chunks::ChunkedMap;
use crate::code::Rejection;
use crate::command::{GroupView, Outcome, Reply, may_change_on_retry};
use crate::ids::RequestId;
use crate::limits::{
    ACTIVE_CLIENTS_MAX, CLIENTS_MAX, DEADLINE_MS_MAX, EXPIRIES_PER_COMMAND_MAX, RESULT_AGE_MS_MAX, RESULTS_MAX,
    RESULTS_PER_CLIENT_MAX,
};
use crate::{validate, version};

mod horizons;
mod memory;
mod packed;
mod refresh;

/// The most clients whose old results are dropped in one sweep. A sweep runs for each new client and every
/// [`SWEEP_INTERVAL`] revisions, which is faster than clients arrive and never takes long.
const CLIENTS_PER_SWEEP: usize = 2;
const SWEEP_INTERVAL: u64 = 16;

/// The newest floors outlast [`Dedup::expire`], so the horizons of a partition with few clients never rise.
pub(super) const FLOORS_KEPT: usize = 1_024;
/// Results are overdue by this much before the leader spends a command on them, so that one command drops many.
const EXPIRY_DELAY_MS: u64 = 5_000;

/// The deduplication state of one client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Client {
    /// The highest request whose result was dropped; 0 if none was.
    floor: u128,
    /// A snapshot stores them as separate parts.
    #[serde(skip)]
    results: Results,
    /// The partition time from which it counts as idle; 0 below [`version::NUMBERED_REQUESTS`]. A separate part too.
    #[serde(skip)]
    pub(super) active_ms: u64,
}

/// The stored result of one request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredOutcome {
    /// The fingerprint of the request.
    fingerprint: u64,
    outcome: PackedOutcome,
}

/// Results in request order. IDs rise with the client's clock, so a new one belongs at or near the end. There are few
/// enough to shift when it does not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Results(VecDeque<(u128, StoredOutcome)>);

impl Results {
    fn search(&self, request: u128) -> Result<usize, usize> {
        match self.0.back() {
            Some((last, _)) if *last < request => Err(self.0.len()),
            _ => self.0.binary_search_by_key(&request, |(request, _)| *request),
        }
    }

    fn get(&self, request: u128) -> Option<&StoredOutcome> {
        self.search(request).ok().map(|at| &self.0[at].1)
    }

    fn insert(&mut self, request: u128, stored: StoredOutcome) {
        match self.search(request) {
            Ok(at) => self.0[at].1 = stored,
            Err(at) => {
                if self.0.len() == self.0.capacity() && self.0.len() >= RESULTS_PER_CLIENT_MAX / 2 {
                    // Do not double the capacity: the maximum is one more than are kept.
                    self.0.reserve_exact(RESULTS_PER_CLIENT_MAX + 1 - self.0.len().min(RESULTS_PER_CLIENT_MAX));
                }
                self.0.insert(at, (request, stored));
            }
        }
    }
}

impl Client {
    pub(super) fn results(&self) -> impl ExactSizeIterator<Item = &(u128, StoredOutcome)> {
        self.results.0.iter()
    }

    /// Restores the next result of a snapshot. Returns `None` if it is out of order.
    pub(super) fn restore(&mut self, request: u128, stored: StoredOutcome) -> Option<()> {
        let follows = self.results.search(request) == Err(self.results.0.len());
        self.results.insert(request, stored);
        follows.then_some(())
    }

    /// Drops the result of the oldest request. Returns the memory that its outcome had.
    fn drop_first(&mut self) -> usize {
        let Some((request, stored)) = self.results.0.pop_front() else { return 0 };
        self.floor = self.floor.max(request);
        stored.heap_bytes()
    }

    /// Returns the highest request that was applied.
    fn newest(&self) -> u128 {
        self.results.0.back().map_or(self.floor, |(request, _)| self.floor.max(*request))
    }

    /// Returns its place in the order of eviction. It never falls, and starts with a time as a request ID does.
    fn rank(&self) -> u128 {
        if self.active_ms == 0 { self.newest() } else { u128::from(self.active_ms) << 80 }
    }
}

/// Clients ordered by their [rank](Client::rank), separately for those with results and those with only a floor.
///
/// A client with results may be indexed under a lower rank. It is reindexed when it reaches the front, not on every
/// request.
#[derive(Clone, Debug, Default)]
struct ClientIndex {
    with_results: BTreeSet<(u128, u128)>,
    floor_only: BTreeSet<(u128, u128)>,
    /// The rank under which each client is indexed.
    indexed_at: BTreeMap<u128, u128>,
}

impl ClientIndex {
    /// Indexes or reindexes a client. Returns whether it is new.
    fn insert(&mut self, id: u128, client: &Client) -> bool {
        let rank = client.rank();
        let before = self.indexed_at.insert(id, rank);
        self.remove_entry(id, before);
        let set = if client.results.0.is_empty() { &mut self.floor_only } else { &mut self.with_results };
        set.insert((rank, id));
        before.is_none()
    }

    fn remove(&mut self, id: u128) {
        let before = self.indexed_at.remove(&id);
        self.remove_entry(id, before);
    }

    fn remove_entry(&mut self, id: u128, indexed_at: Option<u128>) {
        if let Some(rank) = indexed_at {
            self.with_results.remove(&(rank, id));
            self.floor_only.remove(&(rank, id));
        }
    }
}

/// Returns the time of a rank.
fn idle_since_ms(rank: u128) -> u64 {
    RequestId { client: 0, request: rank }.issued_ms()
}

/// Returns the present by the clock that ages results.
pub(super) fn aging_ms(machine_version: u32, time_ms: u64, wall_ms: u64) -> u64 {
    if machine_version >= version::NUMBERED_REQUESTS { time_ms } else { wall_ms }
}

impl ApplyContext {
    fn aging_ms(&self) -> u64 {
        aging_ms(self.version, self.time_ms, self.proposed_ms)
    }
}

/// What to do with a request.
#[derive(Debug)]
pub(super) enum Verdict {
    /// Apply it, then call [`Dedup::store`] with its outcome.
    New,
    /// Its ID was applied before. Holds the stored outcome, or a rejection if the ID belonged to another request.
    Applied(Outcome),
    /// It must not be applied.
    Rejected(Rejection),
}

/// The deduplication state of one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Dedup {
    pub(super) horizons: Horizons,
    clients: ChunkedMap<u128, Arc<Client>>,
    /// Derived from the clients; not in a snapshot.
    index: ClientIndex,
    /// The number of results of all clients; not in a snapshot.
    results: usize,
    /// The memory of those results; not in a snapshot.
    results_bytes: usize,
}

impl PartialEq for Dedup {
    fn eq(&self, other: &Self) -> bool {
        let Self { horizons, clients, index: _, results: _, results_bytes: _ } = self;
        *horizons == other.horizons && *clients == other.clients
    }
}

impl Eq for Dedup {}

impl Dedup {
    /// Returns the state of a snapshot, before its clients are restored.
    pub(super) fn with_horizon(horizon_ms: u64) -> Self {
        Self { horizons: Horizons { dated_ms: horizon_ms, ..Horizons::default() }, ..Self::default() }
    }

    /// Restores the next client of a snapshot, with its results. Returns `None` if it is out of order or has no
    /// request.
    pub(super) fn restore(&mut self, id: u128, client: Client) -> Option<()> {
        self.results += client.results.0.len();
        self.results_bytes += client.results.heap_bytes();
        let is_known = client.newest() > 0 && self.index.insert(id, &client);
        (is_known && self.clients.push(id, Arc::new(client))).then_some(())
    }

    /// Activates [`version::NUMBERED_REQUESTS`]. All clients count as active at `time_ms`.
    pub(super) fn age_by_partition_time(&mut self, time_ms: u64) {
        self.horizons.separate();
        let active = |client: &Client| Arc::new(Client { active_ms: time_ms.max(1), ..client.clone() });
        self.clients = self.clients.iter().map(|(id, client)| (*id, active(client))).collect();
        for (id, client) in self.clients.iter() {
            self.horizons.observe(RequestId { client: *id, request: client.newest() });
            self.index.insert(*id, client);
        }
    }

    pub(super) fn clients(&self) -> &ChunkedMap<u128, Arc<Client>> {
        &self.clients
    }

    /// Returns the number of clients and stored results together.
    pub(super) fn records(&self) -> usize {
        self.clients.len() + self.results
    }

    /// Returns the stored reply to a request, unless it is packed.
    pub(super) fn reply_to(&self, request: RequestId) -> Option<&Reply> {
        match &self.clients.get(&request.client)?.results.get(request.request)?.outcome {
            PackedOutcome::Plain(outcome) => outcome.as_ref().ok(),
            PackedOutcome::Transaction(_) => None,
        }
    }

    /// Decides whether a request with this fingerprint is new.
    pub(super) fn admit(&mut self, request: RequestId, fingerprint: u64, context: &ApplyContext) -> Verdict {
        self.horizons.follow_clock(context);
        let verdict = match is_on(Mutant::ForgetDeduplication) {
            true => Verdict::New,
            false => self.classify(request, fingerprint, context),
        };
        if context.revision.0.is_multiple_of(SWEEP_INTERVAL) {
            self.drop_old_results(context.aging_ms(), CLIENTS_PER_SWEEP);
        }
        verdict
    }

    fn classify(&self, request: RequestId, fingerprint: u64, context: &ApplyContext) -> Verdict {
        let client = self.clients.get(&request.client);
        if let Some(stored) = client.and_then(|client| client.results.get(request.request)) {
            return Verdict::Applied(if stored.fingerprint == fingerprint {
                stored.outcome.unpack().into_owned()
            } else {
                Err(validate::invalid("request_id", "belongs to another request; mint one for each request"))
            });
        }
        let is_below_floor = client.is_some_and(|client| request.request <= client.floor);
        self.horizons.check(request, is_below_floor, context).map_or_else(Verdict::Rejected, |()| Verdict::New)
    }

    /// Stores the outcome of a new request, and drops results beyond the limits.
    pub(super) fn store(&mut self, request: RequestId, fingerprint: u64, context: &ApplyContext, outcome: &Outcome) {
        if may_change_on_retry(outcome) {
            return;
        }
        let client = match self.clients.get_mut(&request.client) {
            Some(client) => client,
            None => {
                self.drop_old_results(context.aging_ms(), CLIENTS_PER_SWEEP);
                self.evict_if_full(context);
                self.clients.get_or_insert_with(&request.client, Arc::default)
            }
        };
        let client = Arc::make_mut(client);
        if context.version >= version::NUMBERED_REQUESTS {
            // A date that is ahead must have passed before it enters the horizon.
            let lead_ms = if request.is_numbered() { 0 } else { request.issued_ms().saturating_sub(context.now_ms) };
            client.active_ms = client.active_ms.max(context.time_ms.saturating_add(lead_ms)).max(1);
            self.horizons.observe(request);
        }
        let before = client.results.0.len();
        let stored = StoredOutcome { fingerprint, outcome: stored_form(outcome, context.version).into() };
        self.results_bytes = self.results_bytes + stored.heap_bytes() - client.results.slots_bytes();
        client.results.insert(request.request, stored);
        while client.results.0.len() > RESULTS_PER_CLIENT_MAX {
            self.results_bytes -= client.drop_first();
        }
        self.results_bytes += client.results.slots_bytes();
        self.results = self.results + client.results.0.len() - before;
        if before == 0 {
            self.index.insert(request.client, client);
        }
        if self.results > RESULTS_MAX
            && let Some((_, oldest)) = self.oldest_with_results()
        {
            self.evict(oldest, context.version);
        }
    }

    /// Returns whether [`Dedup::expire`] may find work. It reindexes a client that only seems old.
    pub(super) fn is_due(&self, aging_ms: u64) -> bool {
        let oldest = self.index.with_results.first().copied().into_iter().chain(self.surplus_floor());
        oldest.min().is_some_and(|(rank, _)| is_old(rank, aging_ms.saturating_sub(EXPIRY_DELAY_MS)))
    }

    /// Forgets the clients that have been silent for the retention of results, also if no request arrives.
    pub(super) fn expire(&mut self, context: &ApplyContext) {
        let aging_ms = context.aging_ms();
        self.drop_old_results(aging_ms, EXPIRIES_PER_COMMAND_MAX);

        for _ in 0..EXPIRIES_PER_COMMAND_MAX {
            let Some((_, oldest)) = self.surplus_floor().filter(|(rank, _)| is_old(*rank, aging_ms)) else { break };
            self.evict(oldest, context.version);
        }

        if self.records() <= 2 * FLOORS_KEPT {
            self.reallocate();
        }
    }

    /// Applies [`crate::command::Command::ForgetOutcomes`].
    pub(super) fn forget(&mut self, clients: u32) -> Reply {
        self.drop_old_results(u64::MAX, EXPIRIES_PER_COMMAND_MAX.min(clients as usize));
        Reply::Done
    }

    /// Moves the clients to new allocations. Those that outlast a fleet lie scattered over the allocator's pages, and would
    /// keep ten times their size resident.
    fn reallocate(&mut self) {
        self.clients = self.clients.iter().map(|(id, client)| (*id, Arc::new(Client::clone(client)))).collect();
        let ClientIndex { with_results, floor_only, indexed_at } = &self.index;
        self.index = ClientIndex {
            with_results: with_results.iter().copied().collect(),
            floor_only: floor_only.iter().copied().collect(),
            indexed_at: indexed_at.iter().map(|(id, request)| (*id, *request)).collect(),
        };
    }

    /// Returns the lowest rank of the floors beyond [`FLOORS_KEPT`], and its client.
    fn surplus_floor(&self) -> Option<(u128, u128)> {
        self.index.floor_only.first().copied().filter(|_| self.index.floor_only.len() > FLOORS_KEPT)
    }

    /// Drops the results of clients that have been idle for the retention. Their floors remain.
    fn drop_old_results(&mut self, aging_ms: u64, clients_max: usize) {
        for _ in 0..clients_max {
            let Some((rank, id)) = self.oldest_with_results() else { return };
            let Some(client) = self.clients.get_mut(&id).filter(|_| is_old(rank, aging_ms)) else { return };
            self.results -= client.results.0.len();
            self.results_bytes -= client.results.heap_bytes();
            *client = Arc::new(Client { floor: client.newest(), results: Results::default(), ..**client });
            self.index.insert(id, client);
        }
    }

    /// Returns the lowest rank among the clients that have results, and its client.
    fn oldest_with_results(&mut self) -> Option<(u128, u128)> {
        loop {
            let (indexed_at, id) = *self.index.with_results.first()?;
            let client = self.clients.get(&id)?;
            if client.rank() == indexed_at {
                return Some((indexed_at, id));
            }
            self.index.insert(id, client);
        }
    }

    /// Returns the lowest rank, and its client.
    fn oldest(&mut self) -> Option<(u128, u128)> {
        let firsts = [self.oldest_with_results(), self.index.floor_only.first().copied()];
        firsts.into_iter().flatten().min()
    }

    /// Makes space for one more client. A large fleet has more than [`CLIENTS_MAX`] active ones, and evicting those would
    /// raise the horizon past requests that are still in flight.
    fn evict_if_full(&mut self, context: &ApplyContext) {
        let active_max = if context.version >= version::RESULT_EXPIRY { ACTIVE_CLIENTS_MAX } else { CLIENTS_MAX };
        let is_idle = |rank| idle_since_ms(rank).saturating_add(DEADLINE_MS_MAX) < context.aging_ms();
        for _ in 0..CLIENTS_PER_SWEEP {
            if self.clients.len() >= CLIENTS_MAX
                && let Some((rank, oldest)) = self.oldest()
                && (self.clients.len() >= active_max || is_idle(rank))
            {
                self.evict(oldest, context.version);
            }
        }
    }

    /// Forgets a client, and raises the horizon past its requests.
    fn evict(&mut self, id: u128, machine_version: u32) {
        self.index.remove(id);
        let Some(client) = self.clients.remove(&id) else { return };
        self.results -= client.results.0.len();
        self.results_bytes -= client.results.heap_bytes();
        self.horizons.raise(RequestId { client: id, request: client.newest() }, machine_version);
    }
}

/// Returns whether a client of this rank has been idle for the retention of results.
fn is_old(rank: u128, aging_ms: u64) -> bool {
    idle_since_ms(rank).saturating_add(RESULT_AGE_MS_MAX) <= aging_ms
}

/// Returns the outcome to store. It has no group members, except the one that joined, without its metadata.
fn stored_form(outcome: &Outcome, machine_version: u32) -> Outcome {
    match outcome {
        Ok(Reply::Schedule(schedule)) if machine_version >= version::BOUNDED_OUTCOMES => {
            let mut stored = schedule.clone();
            stored.spec.value = Bytes::new();
            Ok(Reply::Schedule(stored))
        }
        Ok(Reply::Joined(joined)) => {
            let (id, view) = joined.as_ref();
            let mut stored = view_without_members(view);
            stored.members.extend(view.members.iter().find(|member| member.id == *id).cloned().map(|mut member| {
                member.metadata = Default::default();
                member
            }));
            stored.members.shrink_to_fit();
            Ok(Reply::Joined(Box::new((*id, stored))))
        }
        Ok(Reply::Group(view)) => Ok(Reply::Group(Box::new(view_without_members(view)))),
        Ok(
            Reply::Done
            | Reply::Session(_)
            | Reply::PartitionGroup(_)
            | Reply::Primitive(_)
            | Reply::Written { .. }
            | Reply::LockRequest(_)
            | Reply::Task(_)
            | Reply::DuplicateTask(_)
            | Reply::SettledTooLate(_)
            | Reply::Consumer { .. }
            | Reply::Count(_)
            | Reply::Transacted(_)
            | Reply::Schedule(_)
            | Reply::HoldExtended { .. }
            | Reply::LostAttempts(_)
            | Reply::Refused(_)
            | Reply::Configuration(_),
        )
        | Err(_) => outcome.clone(),
    }
}

/// Returns a view without members. It copies none, because there may be thousands.
fn view_without_members(view: &GroupView) -> GroupView {
    let (name, suspensions) = (view.name.clone(), view.suspensions.clone());
    GroupView { name, suspensions, members: Vec::new(), omits_members: false, ..*view }
}
