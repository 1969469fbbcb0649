//! Deduplication (D11). A retried request returns its stored result and is never applied twice.
//!
//! ```text
//!  a client's requests, by ID (which rises with the client's clock)
//!      dropped results      │        stored results, at most RESULTS_PER_CLIENT_MAX
//!  ─────────────────────── floor ───────────────────────────────────────────────────►
//!         expired                 stored: returned again      not stored: new, applied
//! ```
//! Each client has a *floor*, which remains when its results age out. The partition has one *horizon*: the newest issue
//! time among the clients that were evicted entirely because there were too many. A request without a stored result
//! must be above both. Otherwise it may have been applied and forgotten, and it is `expired`.
//!
//! Floor and horizon rise only with what is dropped, never with a clock, and the client with the oldest last request is
//! evicted first. So a leader's or client's clock that is briefly ahead may drop results early, but expires no request
//! of another client. A request that is older than the retention, by the clock of the leader that proposed it, is
//! always `expired`.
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

use self::packed::PackedOutcome;
use super::context::ApplyContext;
use crate::chunks::ChunkedMap;
use crate::code::{ErrorCode, Rejection};
use crate::command::{GroupView, Outcome, Reply, may_change_on_retry};
use crate::ids::RequestId;
use crate::limits::{
    ACTIVE_CLIENTS_MAX, CLIENT_CLOCK_AHEAD_MS_MAX, CLIENTS_MAX, DEADLINE_MS_MAX, EXPIRIES_PER_COMMAND_MAX,
    RESULT_AGE_MS_MAX, RESULTS_MAX, RESULTS_PER_CLIENT_MAX,
};
use crate::{validate, version};

mod memory;
mod packed;
mod refresh;

/// The most clients whose old results are dropped in one sweep. A sweep runs for each new client and every
/// [`SWEEP_INTERVAL`] revisions, which is faster than clients arrive and never takes long.
const CLIENTS_PER_SWEEP: usize = 2;
const SWEEP_INTERVAL: u64 = 16;

/// The newest floors outlast [`Dedup::expire`]. So the IDs that a few sidecars minted under a clock that was far ahead do
/// not raise the horizon into the future, where it would expire everybody's requests.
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
}

/// Clients ordered by their newest request, separately for those with results and those with only a floor.
///
/// A client with results may be indexed under an older request. It is reindexed when it reaches the front, not on every
/// request.
#[derive(Clone, Debug, Default)]
struct ClientIndex {
    with_results: BTreeSet<(u128, u128)>,
    floor_only: BTreeSet<(u128, u128)>,
    /// The request under which each client is indexed.
    indexed_at: BTreeMap<u128, u128>,
}

impl ClientIndex {
    /// Indexes or reindexes a client. Returns whether it is new.
    fn insert(&mut self, id: u128, client: &Client) -> bool {
        let newest = client.newest();
        let before = self.indexed_at.insert(id, newest);
        self.remove_entry(id, before);
        let set = if client.results.0.is_empty() { &mut self.floor_only } else { &mut self.with_results };
        set.insert((newest, id));
        before.is_none()
    }

    fn remove(&mut self, id: u128) {
        let before = self.indexed_at.remove(&id);
        self.remove_entry(id, before);
    }

    fn remove_entry(&mut self, id: u128, indexed_at: Option<u128>) {
        if let Some(newest) = indexed_at {
            self.with_results.remove(&(newest, id));
            self.floor_only.remove(&(newest, id));
        }
    }
}

fn issued_ms(request: u128) -> u64 {
    RequestId { client: 0, request }.issued_ms()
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
    /// 0 if no client was evicted.
    horizon_ms: u64,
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
        let Self { horizon_ms, clients, index: _, results: _, results_bytes: _ } = self;
        *horizon_ms == other.horizon_ms && *clients == other.clients
    }
}

impl Eq for Dedup {}

impl Dedup {
    /// Returns the state of a snapshot, before its clients are restored.
    pub(super) fn with_horizon(horizon_ms: u64) -> Self {
        Self { horizon_ms, ..Self::default() }
    }

    /// Restores the next client of a snapshot, with its results. Returns `None` if it is out of order or has no
    /// request.
    pub(super) fn restore(&mut self, id: u128, client: Client) -> Option<()> {
        self.results += client.results.0.len();
        self.results_bytes += client.results.heap_bytes();
        let is_known = client.newest() > 0 && self.index.insert(id, &client);
        (is_known && self.clients.push(id, Arc::new(client))).then_some(())
    }

    pub(super) fn horizon_ms(&self) -> u64 {
        self.horizon_ms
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
        let verdict = match is_on(Mutant::ForgetDeduplication) {
            true => Verdict::New,
            false => self.classify(request, fingerprint, context),
        };
        if context.revision.0.is_multiple_of(SWEEP_INTERVAL) {
            self.drop_old_results(context.proposed_ms, CLIENTS_PER_SWEEP);
        }
        verdict
    }

    fn classify(&self, request: RequestId, fingerprint: u64, context: &ApplyContext) -> Verdict {
        let now_ms = context.now_ms;
        let client = self.clients.get(&request.client);
        if let Some(stored) = client.and_then(|client| client.results.get(request.request)) {
            return Verdict::Applied(if stored.fingerprint == fingerprint {
                stored.outcome.unpack().into_owned()
            } else {
                Err(validate::invalid("request_id", "belongs to another request; mint one for each request"))
            });
        }
        let issued_ms = request.issued_ms();
        if issued_ms > now_ms.saturating_add(CLIENT_CLOCK_AHEAD_MS_MAX) {
            let ahead_ms = issued_ms - now_ms;
            return Verdict::Rejected(validate::invalid(
                "request_id",
                format_args!(
                    "was made {ahead_ms} ms ahead of the partition's time; set the client's clock, at most \
                     {CLIENT_CLOCK_AHEAD_MS_MAX} ms are allowed"
                ),
            ));
        }
        let dropped_of_client = client.is_some_and(|client| request.request <= client.floor);
        let dropped_with_client = self.horizon_ms > 0 && issued_ms <= self.horizon_ms;
        // If such a request was ever applied, its result may have been dropped.
        let is_too_old = is_old(request.request, context.proposed_ms);
        if dropped_of_client || dropped_with_client || is_too_old {
            return Verdict::Rejected(expired(request, now_ms));
        }
        Verdict::New
    }

    /// Stores the outcome of a new request, and drops results beyond the limits.
    pub(super) fn store(&mut self, request: RequestId, fingerprint: u64, context: &ApplyContext, outcome: &Outcome) {
        if may_change_on_retry(outcome) {
            return;
        }
        let client = match self.clients.get_mut(&request.client) {
            Some(client) => client,
            None => {
                self.drop_old_results(context.proposed_ms, CLIENTS_PER_SWEEP);
                self.evict_if_full(context);
                self.clients.get_or_insert_with(&request.client, Arc::default)
            }
        };
        let client = Arc::make_mut(client);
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
            && let Some(oldest) = self.oldest_with_results()
        {
            self.evict(oldest);
        }
    }

    /// Returns whether [`Dedup::expire`] may find work. It reindexes a client that only seems old.
    pub(super) fn is_due(&self, wall_ms: u64) -> bool {
        let oldest = self.index.with_results.first().copied().into_iter().chain(self.surplus_floor());
        oldest.min().is_some_and(|(request, _)| is_old(request, wall_ms.saturating_sub(EXPIRY_DELAY_MS)))
    }

    /// Forgets the clients that have been silent for the retention of results, also if no request arrives.
    pub(super) fn expire(&mut self, proposed_ms: u64) {
        self.drop_old_results(proposed_ms, EXPIRIES_PER_COMMAND_MAX);

        for _ in 0..EXPIRIES_PER_COMMAND_MAX {
            let Some(oldest) = self.surplus_floor().filter(|(floor, _)| is_old(*floor, proposed_ms)) else { break };
            self.evict(oldest);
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

    /// Returns the oldest floor beyond [`FLOORS_KEPT`], and its client.
    fn surplus_floor(&self) -> Option<(u128, u128)> {
        self.index.floor_only.first().copied().filter(|_| self.index.floor_only.len() > FLOORS_KEPT)
    }

    /// Drops the results of clients whose newest request is older than the retention. Their floors remain.
    fn drop_old_results(&mut self, proposed_ms: u64, clients_max: usize) {
        for _ in 0..clients_max {
            let Some((newest, id)) = self.oldest_with_results() else { return };
            let Some(client) = self.clients.get_mut(&id).filter(|_| is_old(newest, proposed_ms)) else { return };
            self.results -= client.results.0.len();
            self.results_bytes -= client.results.heap_bytes();
            *client = Arc::new(Client { floor: newest, results: Results::default() });
            self.index.insert(id, client);
        }
    }

    /// Returns the oldest last request among the clients that have results, and its client.
    fn oldest_with_results(&mut self) -> Option<(u128, u128)> {
        loop {
            let (indexed_at, id) = *self.index.with_results.first()?;
            let client = self.clients.get(&id)?;
            if client.newest() == indexed_at {
                return Some((indexed_at, id));
            }
            self.index.insert(id, client);
        }
    }

    /// Returns the oldest last request, and its client.
    fn oldest(&mut self) -> Option<(u128, u128)> {
        let firsts = [self.oldest_with_results(), self.index.floor_only.first().copied()];
        firsts.into_iter().flatten().min()
    }

    /// Makes space for one more client. A large fleet has more than [`CLIENTS_MAX`] active ones, and evicting those would
    /// raise the horizon past requests that are still in flight.
    fn evict_if_full(&mut self, context: &ApplyContext) {
        let active_max = if context.version >= version::RESULT_EXPIRY { ACTIVE_CLIENTS_MAX } else { CLIENTS_MAX };
        let is_idle = |request| issued_ms(request).saturating_add(DEADLINE_MS_MAX) < context.proposed_ms;
        for _ in 0..CLIENTS_PER_SWEEP {
            if self.clients.len() >= CLIENTS_MAX
                && let Some(oldest) = self.oldest()
                && (self.clients.len() >= active_max || is_idle(oldest.0))
            {
                self.evict(oldest);
            }
        }
    }

    /// Forgets a client, and raises the horizon past its requests.
    fn evict(&mut self, (newest, id): (u128, u128)) {
        self.index.remove(id);
        if let Some(client) = self.clients.remove(&id) {
            self.results -= client.results.0.len();
            self.results_bytes -= client.results.heap_bytes();
        }
        self.horizon_ms = self.horizon_ms.max(issued_ms(newest)).max(1);
    }
}

/// Returns whether a request is older than the retention of results, by the clock of the leader that proposed the
/// current command.
fn is_old(request: u128, proposed_ms: u64) -> bool {
    issued_ms(request).saturating_add(RESULT_AGE_MS_MAX) <= proposed_ms
}

fn expired(request: RequestId, now_ms: u64) -> Rejection {
    let age_ms = now_ms.saturating_sub(request.issued_ms());
    Rejection::new(
        ErrorCode::Expired,
        format!(
            "request_id: was made {age_ms} ms ago, if the clock that it is from is right; whether it was applied then is no \
             longer known, and it was not applied now: read the state, then send a new request ({RESULTS_PER_CLIENT_MAX} results per client are kept, for \
             {RESULT_AGE_MS_MAX} ms)"
        ),
    )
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
                member.metadata.clear();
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
    let GroupView {
        name,
        term,
        leader,
        releasing,
        members: _,
        config,
        config_revision,
        revision,
        last_event,
        suspensions,
    } = view;
    GroupView {
        name: name.clone(),
        term: *term,
        leader: *leader,
        releasing: *releasing,
        suspensions: suspensions.clone(),
        members: Vec::new(),
        config: *config,
        config_revision: *config_revision,
        revision: *revision,
        last_event: *last_event,
    }
}
