//! The engine of partitions in memory. It drives the pure protocol in [`coterie_core::primary_backup`].
//!
//! ```text
//!  proposer ─▶ write ─▶ protocol ◀─ configure ◀─ the configuration that the management group records
//!                        │      ▲                        ▲
//!      one feed per backup      └ responses              └─ configuration changes that the protocol requests
//!                        ▼ committed entries
//!               Replica::apply ─▶ results to proposers, events to watchers
//! ```
//!
//! The protocol decides under one lock and without I/O. Any input may commit entries, and the caller that supplied the
//! input applies them ([`MemoryEngine::apply_committed`]). The process's [`Ticker`] advances the protocol's time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use coterie_core::machine::Machine;
use coterie_core::primary_backup::{
    self, Append, AppendResponse, Configuration, Entry, LogPosition, OutgoingMessage, ProposalRejection,
};
use coterie_core::{ErrorCode, MemberName, NodeId, PartitionId, Run};
use coterie_env::Env;
use tokio::sync::{Notify, watch};

use crate::closing::unless_closed;
use crate::codec::{self, Kind};
use crate::configuration_manager::ConfigurationManager;
use crate::error::{ProposeError, unknown};
use crate::free_space::FollowerSpace;
use crate::options::{InitialState, MemoryOptions};
use crate::proposer::InFlightBatch;
use crate::replica::{ApplyError, Change, Replica, SnapshotPolicy, State};
use crate::status::{Leadership, while_in_quorum};
use crate::ticker::Ticker;
use crate::timing::{APPEND_BYTES_MAX, STALL_TIMEOUT, Timing, usable_lease, with_round_trips};
use crate::transport::{Target, Transport};
use crate::types::{LogId, Proposal, log_id};

mod asynchronous;
mod engine;
mod feed;
mod leave;
mod message;
mod receive;

use asynchronous::AHEAD_MS;

/// The most entries that are applied at once.
const APPLY_CHUNK: usize = 16;
/// Bytes of applied entries that are kept for backups that lag slightly.
const LOG_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The same limit during a state transfer, which is useless without the entries that follow the state.
const LOG_BYTES_SENDING: usize = 256 * 1024 * 1024;

/// The settings and dependencies of a [`MemoryEngine`].
struct Dependencies {
    env: Env,
    id: PartitionId,
    node: NodeId,
    member: MemberName,
    run: Run,
    generation: u64,
    min_in_sync: usize,
    /// Whether the primary acknowledges entries before its backups have them.
    is_asynchronous: bool,
    timing: Timing,
    machine_version: u32,
    replica: Arc<Replica>,
    follower_space: FollowerSpace,
    transport: Arc<dyn Transport>,
    configuration_manager: Arc<dyn ConfigurationManager>,
}

/// Replicates one partition in memory, by primary-backup.
pub(crate) struct MemoryEngine {
    deps: Dependencies,
    /// Held while entries are applied. Locked before the other locks.
    applying: Mutex<()>,
    state: Mutex<ProtocolState>,
    /// The batches in flight, in log order. Locked after the other locks.
    in_flight: Mutex<VecDeque<(LogPosition, InFlightBatch)>>,
    /// `None` once the partition is closed.
    leadership: Mutex<Option<watch::Sender<Leadership>>>,
    leadership_receiver: watch::Receiver<Leadership>,
    /// Wakes tasks that wait for a lease or a commit.
    changed: watch::Sender<()>,
    /// Wakes the task that requests configuration changes.
    change_requested: Notify,
    /// Why this replica has stopped, once it has.
    failed: OnceLock<String>,
    /// Whether this replica has been in sync at least once since it started or discarded its state.
    caught_up_once: AtomicBool,
}

/// The protocol and the other replicas, under one lock.
struct ProtocolState {
    protocol: primary_backup::Replica,
    peers: BTreeMap<Run, PeerReplica>,
    /// The last epoch in which a primary's append arrived, and that primary.
    last_primary: Option<(u64, Run)>,
    /// Whether this replica has stopped accepting appends.
    is_retired: bool,
}

struct PeerReplica {
    target: Target,
    /// Wakes the feed of this peer. The feed stops when this sender is dropped.
    wake: watch::Sender<()>,
    /// The last index of the state that was sent to this peer, until the peer has caught up with the log after it.
    state_sent_index: Option<u64>,
}

impl MemoryEngine {
    /// Creates a replica and starts its tasks, which run until `closed` changes.
    pub(crate) fn start(options: MemoryOptions, closed: watch::Receiver<bool>) -> Arc<Self> {
        let MemoryOptions { env, node, generation, is_asynchronous, ticker, machine_version, .. } = options;
        let timing = ticker.timing();
        let has_state = matches!(options.initial_state, InitialState::State(_));
        let state = match options.initial_state {
            InitialState::Empty => State::empty(generation, machine_version),
            InitialState::EmptyManagement => {
                State::at_index(Machine::management().with_supported_version(machine_version), 0)
            }
            InitialState::State(machine) => State::at_index(*machine, 1),
        };
        let never = SnapshotPolicy { entries: u64::MAX, bytes: u64::MAX };
        let replica =
            Replica::new(env.clone(), options.id.group.clone(), node.0, state, never, options.capacity.meter(false));
        if is_asynchronous {
            replica.with_state_and_hub(|_, hub| hub.allow_rollback());
        }
        replica.spawn_capacity_monitor(closed.clone());
        let deps = Dependencies {
            follower_space: FollowerSpace::default(),
            env,
            id: options.id,
            node,
            member: options.member,
            run: options.run,
            generation,
            min_in_sync: options.min_in_sync,
            is_asynchronous,
            timing,
            machine_version,
            replica,
            transport: options.transport,
            configuration_manager: options.configuration_manager,
        };
        Self::start_protocol(deps, has_state, ticker, closed)
    }

    /// `has_state` says that the replica starts with a state, which stands for the first entry.
    fn start_protocol(deps: Dependencies, has_state: bool, ticker: Ticker, closed: watch::Receiver<bool>) -> Arc<Self> {
        let Timing { heartbeat_ms, election_min_ms: _, election_max_ms: lease_ms } = deps.timing;
        let timing = primary_backup::Timing {
            lease_ms: u64::try_from(usable_lease(deps.timing.lease()).as_millis()).unwrap_or(lease_ms),
            grace_ms: lease_ms,
            heartbeat_ms,
            backup_silence_ms: lease_ms,
            primary_silence_ms: lease_ms,
            ahead_ms: if deps.is_asynchronous { AHEAD_MS } else { 0 },
        };
        let mut protocol = primary_backup::Replica::new(deps.run, timing, deps.min_in_sync);
        if has_state {
            protocol.install(0, LogPosition { epoch: 0, index: 1 }, deps.env.clock.monotonic_ms());
        }
        let env = deps.env.clone();
        let (leadership, leadership_receiver) = watch::channel(Leadership::default());
        let state = ProtocolState { protocol, peers: BTreeMap::new(), last_primary: None, is_retired: false };
        let memory = Arc::new(Self {
            deps,
            applying: Mutex::default(),
            state: Mutex::new(state),
            in_flight: Mutex::default(),
            leadership: Mutex::new(Some(leadership)),
            leadership_receiver,
            changed: watch::Sender::new(()),
            change_requested: Notify::new(),
            failed: OnceLock::new(),
            caught_up_once: AtomicBool::default(),
        });
        env.spawn.spawn("primary-backup-tick", Box::pin(memory.clone().run_ticks(ticker, closed.clone())));
        env.spawn.spawn("configuration-change", Box::pin(memory.clone().request_changes(closed)));
        memory
    }

    fn state(&self) -> MutexGuard<'_, ProtocolState> {
        self.state.lock().expect("the lock is not poisoned")
    }

    fn in_flight(&self) -> MutexGuard<'_, VecDeque<(LogPosition, InFlightBatch)>> {
        self.in_flight.lock().expect("the lock is not poisoned")
    }

    fn leadership_sender(&self) -> MutexGuard<'_, Option<watch::Sender<Leadership>>> {
        self.leadership.lock().expect("the lock is not poisoned")
    }

    fn now_ms(&self) -> u64 {
        self.deps.env.clock.monotonic_ms()
    }

    /// Advances the protocol's time on every tick, until the partition is closed.
    async fn run_ticks(self: Arc<Self>, mut ticker: Ticker, mut closed: watch::Receiver<bool>) {
        // While this primary is alone: its last entry at each tick that the management group has not confirmed yet.
        let mut unconfirmed = VecDeque::<(u64, LogPosition)>::new();
        while unless_closed(&mut closed, ticker.tick()).await.is_some() {
            let now_ms = self.now_ms();
            let delay = with_round_trips(Duration::ZERO, self.deps.transport.round_trip());
            {
                let protocol = &mut self.state().protocol;
                protocol.set_delay(u64::try_from(delay.as_millis()).expect("the delay is bounded"));
                if protocol.is_alone()
                    && let Some(confirmed_ms) = self.deps.configuration_manager.run_confirmed_ms()
                {
                    protocol.renew_registry_lease(confirmed_ms);
                    while let Some((_, last)) = unconfirmed.pop_front_if(|(tick_ms, _)| *tick_ms < confirmed_ms) {
                        protocol.confirm_entries(last);
                    }
                    if unconfirmed.back().is_none_or(|(_, last)| *last != protocol.last()) {
                        unconfirmed.push_back((now_ms, protocol.last()));
                    }
                }
                protocol.tick(now_ms);
            }
            self.on_protocol_event();
            self.change_requested.notify_one();
        }
        let term = self.leadership_receiver.borrow().term;
        if let Some(leadership) = self.leadership_sender().take() {
            leadership.send_replace(Leadership { term, ..Leadership::default() });
        }
        self.state().peers.clear();
        self.in_flight().clear();
    }

    /// Sends the configuration changes that the protocol requests to the management group.
    async fn request_changes(self: Arc<Self>, mut closed: watch::Receiver<bool>) {
        while unless_closed(&mut closed, self.change_requested.notified()).await.is_some() {
            let Some(request) = self.state().protocol.change_request(self.now_ms()) else { continue };
            let change = self.deps.configuration_manager.change(&self.deps.id, request);
            let Some(response) = unless_closed(&mut closed, change).await else { return };
            match response {
                Some(recorded) if recorded.version > request.version => {
                    if self.deps.is_asynchronous && matches!(request.change, primary_backup::Change::TakeOver(_)) {
                        tracing::warn!(partition = %self.deps.id, "asynchronous primary replaced, writes of its last {AHEAD_MS} ms may be lost");
                    }
                    tracing::info!(partition = %self.deps.id, change = ?request.change, ?recorded, "primary-backup configuration changed");
                    self.apply_configuration(&recorded);
                    self.broadcast_configuration(&recorded);
                }
                Some(_) => self.state().protocol.handle_rejection(request),
                None => {}
            }
        }
    }

    /// Sends the recorded configuration to the other replicas, which would otherwise learn it later from the management
    /// group. A lost message only delays them.
    fn broadcast_configuration(&self, recorded: &Configuration) {
        let Dependencies { env, id, generation, transport, .. } = &self.deps;
        let payload = codec::encode_message(*generation, recorded);
        for peer in self.state().peers.values() {
            let (transport, id, target) = (transport.clone(), id.clone(), peer.target.clone());
            let payload = payload.clone();
            let task = async move {
                let _ = transport.send(&target, &id, Kind::Configuration as u32, payload, STALL_TIMEOUT).await;
            };
            env.spawn.spawn("configuration-broadcast", Box::pin(task));
        }
    }

    fn apply_configuration(&self, recorded: &Configuration) {
        if recorded.generation == self.deps.generation {
            let now_ms = self.now_ms();
            let state = &mut *self.state();
            state.protocol.configure(recorded, state.peers.keys().copied().collect(), now_ms);
        }
        self.on_protocol_event();
    }

    /// Applies the recorded configuration and the current set of replicas, which may or may not include this one.
    pub(crate) fn configure(self: &Arc<Self>, recorded: &Configuration, replicas: &BTreeMap<Run, Target>) {
        {
            let state = &mut *self.state();
            state.peers.retain(|run, peer| replicas.get(run) == Some(&peer.target));
            for (run, target) in replicas.iter().filter(|(run, _)| **run != self.deps.run) {
                state.peers.entry(*run).or_insert_with(|| {
                    let wake = watch::Sender::new(());
                    let task = feed::run(self.clone(), *run, target.clone(), wake.subscribe());
                    self.deps.env.spawn.spawn("feed", Box::pin(task));
                    PeerReplica { target: target.clone(), wake, state_sent_index: None }
                });
            }
        }
        let known_epoch = self.state().protocol.epoch();
        self.apply_configuration(recorded);
        if recorded.epoch > known_epoch {
            // The old primary may be the last to learn of the new epoch, while its backups already ignore it.
            self.broadcast_configuration(recorded);
        }
    }

    /// Proposes a batch, only in `epoch` if one is given. Completes the batch at once or when it is applied.
    fn propose(&self, epoch: Option<u64>, proposal: &Proposal, batch: InFlightBatch) {
        let mut state = self.state();
        let own_epoch = state.protocol.epoch_barrier().map(|barrier| barrier.epoch);
        let proposed = match epoch {
            Some(epoch) if own_epoch != Some(epoch) => Err(ProposalRejection::NotPrimary),
            _ => state.protocol.propose(proposal.to_body(), self.now_ms()),
        };
        match proposed {
            Ok(position) => {
                let replaced = {
                    let mut in_flight = self.in_flight();
                    let at = in_flight.partition_point(|(at, _)| at.index < position.index);
                    let replaced = in_flight.split_off(at);
                    // Queued under the protocol's lock, before another task can see the entry.
                    in_flight.push_back((position, batch));
                    replaced
                };
                drop(state);
                complete_as_unknown(replaced);
                self.wake_feeds();
                self.apply_committed();
            }
            Err(rejection) => {
                drop(state);
                batch.complete(Err(self.propose_error(&rejection)));
            }
        }
    }

    fn propose_error(&self, rejection: &ProposalRejection) -> ProposeError {
        match rejection {
            ProposalRejection::NotPrimary => self.not_primary(),
            ProposalRejection::TooFewInSync { .. } => {
                ProposeError::rejected(ErrorCode::NoQuorum, format!("the partition is read-only, as {rejection}"))
            }
        }
    }

    fn not_primary(&self) -> ProposeError {
        let leader = self.leadership_receiver.borrow().leader.clone();
        ProposeError::NotLeader(leader.filter(|leader| *leader != self.deps.member))
    }

    fn wake_feeds(&self) {
        self.state().peers.values().for_each(|peer| peer.wake.send_replace(()));
    }

    /// Runs after every input to the protocol: applies committed entries, and wakes feeds and waiting tasks.
    fn on_protocol_event(&self) {
        self.apply_committed();
        let replaced = {
            let state = self.state();
            // The next primary decides the fate of these entries.
            if state.protocol.epoch_barrier().is_none() {
                std::mem::take(&mut *self.in_flight())
            } else {
                VecDeque::new()
            }
        };
        complete_as_unknown(replaced);
        self.wake_feeds();
        self.changed.send_replace(());
        self.publish();
    }

    /// Applies the committed entries, and completes their batches.
    fn apply_committed(&self) {
        let Dependencies { replica, node, .. } = &self.deps;
        let _applying = self.applying.lock().expect("a replica whose state machine panicked must stop");
        let share_bytes = replica.meter.capacity.history_bytes();
        let (kept_bytes, sending_bytes) =
            (LOG_BYTES_MAX.min(share_bytes), LOG_BYTES_SENDING.min(share_bytes.saturating_mul(2)));
        loop {
            let applied = replica.state().applied().index;
            let entries: Vec<(LogPosition, Entry, bool)> = {
                let state = &mut *self.state();
                let after = |(run, peer): (&Run, &PeerReplica)| {
                    Some(peer.state_sent_index?.max(state.protocol.match_index(*run).unwrap_or(0)))
                };
                let sent = state.peers.iter().filter_map(after).min();
                match sent.filter(|_| state.protocol.log_bytes() < sending_bytes) {
                    Some(sent) => state.protocol.compact(applied.min(sent), kept_bytes),
                    None => state.protocol.compact(applied, kept_bytes),
                }
                let own_epoch = state.protocol.epoch_barrier().map(|barrier| barrier.epoch);
                let committed = state.protocol.ready_after(applied).take(APPLY_CHUNK);
                committed.map(|(position, entry)| (position, entry.clone(), own_epoch == Some(entry.epoch))).collect()
            };
            if entries.is_empty() {
                return;
            }
            let positions: Vec<LogPosition> = entries.iter().map(|(position, ..)| *position).collect();
            let prepared = entries.into_iter().map(|(position, entry, is_own)| {
                // The node in the log ID only says whether the entry was stamped with this replica's clock.
                let id = log_id(position.epoch, if is_own { node.0 } else { 0 }, position.index);
                replica.meter.count(entry.body.len() as u64);
                Ok((id, self.prepare(id, &entry)?))
            });
            let applied = prepared.collect::<Result<Vec<(LogId, Change)>, ApplyError>>();
            let outcomes = match applied.and_then(|changes| replica.apply(changes)) {
                Ok(outcomes) => outcomes,
                Err(error) => return self.fail(&error),
            };
            for (position, outcomes) in positions.into_iter().zip(outcomes) {
                let mut outcomes = Some(outcomes);
                loop {
                    let ended = self.in_flight().pop_front_if(|(at, _)| at.index <= position.index);
                    let Some((at, batch)) = ended else { break };
                    match outcomes.take().filter(|_| at == position) {
                        Some(outcomes) => batch.complete(Ok(outcomes)),
                        None => complete_as_unknown([(at, batch)]),
                    }
                }
            }
        }
    }

    fn fail(&self, error: &ApplyError) {
        match error {
            ApplyError::Version(unknown) => self.deps.replica.note_unreadable(&(*unknown).into()),
            ApplyError::Command(error) if error.is_unknown_version() => self.deps.replica.note_unreadable(error),
            ApplyError::Command(_) | ApplyError::Gap { .. } => _ = self.failed.set(error.to_string()),
        }
    }

    /// Returns the index of the last entry, or 0 if this replica has none.
    pub(crate) fn last_index(&self) -> u64 {
        self.state().protocol.last().index
    }

    fn publish(&self) {
        let now = self.observe();
        if let Some(leadership) = &*self.leadership_sender() {
            now.publish(leadership);
        }
    }

    fn observe(&self) -> Leadership {
        let Dependencies { replica, run, member, timing, .. } = &self.deps;
        let state = self.state();
        let protocol = &state.protocol;
        let epoch = protocol.epoch();
        let recorded = protocol.configuration().filter(|recorded| recorded.epoch == epoch).map(|it| it.primary);
        let primary =
            recorded.or_else(|| state.last_primary.filter(|(heard_in, _)| *heard_in == epoch).map(|(_, run)| run));
        let leader = primary.and_then(|primary| match primary == *run {
            true => Some(member.clone()),
            false => state.peers.get(&primary).map(|peer| peer.target.member.clone()),
        });
        let leading = self.serves(&state);
        let has_quorum = match protocol.epoch_barrier() {
            Some(_) => leading && protocol.is_in_contact(self.now_ms()),
            None => leader.is_some() && Duration::from_millis(replica.leader_silence_ms()) < timing.lease(),
        };
        Leadership { leader, term: epoch, leading, has_quorum }
    }

    /// Returns whether this replica is the primary and has applied everything that earlier primaries acknowledged.
    fn serves(&self, state: &ProtocolState) -> bool {
        let barrier = state.protocol.epoch_barrier().filter(|_| state.protocol.is_established_primary());
        barrier.is_some_and(|barrier| self.deps.replica.state().applied().index >= barrier.index)
    }

    /// Returns whether this replica is the primary, even if it does not serve yet.
    fn is_primary(&self) -> bool {
        self.state().protocol.epoch_barrier().is_some()
    }

    /// Returns whether no other replica can be serving, and every acknowledged write is applied here.
    fn is_leased(&self) -> bool {
        let state = self.state();
        self.serves(&state) && state.protocol.leased_until_ms(self.now_ms()).is_some()
    }

    /// Returns the latest time at which no other replica can have been serving, if every acknowledged write is applied here.
    fn confirmed_ms(&self) -> Option<u64> {
        let state = self.state();
        state.protocol.confirmed_ms().filter(|_| self.serves(&state))
    }

    /// Waits until this primary holds its lease, or is confirmed as of a time after the call.
    async fn wait_for_confirmation(&self, timeout: Duration) -> Result<(), ProposeError> {
        let (since_ms, mut changed) = (self.now_ms(), self.changed.subscribe());
        let confirmed = async {
            while !self.is_leased() && self.confirmed_ms() <= Some(since_ms) {
                if !self.is_primary() {
                    return Err(self.not_primary());
                }
                changed.changed().await.expect("`self` has the sender");
            }
            Ok(())
        };

        let message = "the primary does not hear from all replicas that are in sync";
        let result = while_in_quorum(&self.leadership_receiver, self.deps.timing.lease(), timeout, confirmed).await;
        result.unwrap_or_else(|| Err(ProposeError::rejected(ErrorCode::NoQuorum, message)))
    }

    /// Returns what the feed of `to` sends next.
    fn next_message(&self, to: Run) -> Option<OutgoingMessage> {
        self.state().protocol.next_message(to, APPEND_BYTES_MAX, self.now_ms())
    }

    fn on_response(&self, from: Run, response: &AppendResponse) {
        {
            let state = &mut *self.state();
            state.protocol.handle_response(from, response, self.now_ms());
            let has_all = state.protocol.match_index(from).is_some_and(|matched| matched >= state.protocol.committed());
            if let Some(peer) = state.peers.get_mut(&from).filter(|_| has_all) {
                peer.state_sent_index = None;
            }
        }
        self.on_protocol_event();
    }

    /// Handles an append from the primary. Returns `None` if this replica has stopped accepting appends.
    fn append(&self, from: Run, append: Append) -> Option<AppendResponse> {
        let Append { epoch, committed, .. } = append;
        let response = {
            let state = &mut *self.state();
            if state.is_retired {
                return None;
            }
            let response = state.protocol.append(append, self.now_ms());
            if response.epoch == epoch {
                state.last_primary = Some((epoch, from));
                self.deps.replica.note_leader_contact();
                self.deps.replica.note_committed(committed);
            }
            response
        };
        if response.is_behind && response.epoch == epoch {
            self.discard_diverged_state();
        }
        self.on_protocol_event();
        Some(response)
    }
}

/// Completes batches whose outcome this replica cannot know.
fn complete_as_unknown(batches: impl IntoIterator<Item = (LogPosition, InFlightBatch)>) {
    for (_, batch) in batches {
        batch.complete(Err(unknown("another replica became the primary while the command was in flight")));
    }
}
