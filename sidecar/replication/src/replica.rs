//! The applied state of a replica, which the engine's tasks and the partition's callers share.

mod snapshot_schedule;

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};

use coterie_core::command::{self, Command, Envelope, Outcome};
use coterie_core::machine::{Footprint, Machine, PinnedViews};
use coterie_core::{ErrorCode, PartitionGroupName, Rejection, Revision, version};
use coterie_env::Env;
use coterie_mutants::{Mutant, is_on};
use tokio::sync::{Notify, watch};

pub(crate) use self::snapshot_schedule::{LogGrowth, SnapshotSource};
use crate::capacity::FootprintMeter;
use crate::closing::unless_closed;
use crate::event_hub::EventHub;
use crate::freshness::Freshness;
use crate::types::{LogId, Proposal, Stamp, StoredMembership, log_id};

/// The applied state.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) machine: Machine,
    pub(crate) last: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

impl State {
    /// Returns the state of a partition in memory before its first entry.
    pub(crate) fn empty(generation: u64, machine_version: u32) -> Self {
        // Its entries are numbered from 1.
        Self::at_index(Machine::new(generation).with_supported_version(machine_version), 0)
    }

    /// Returns the state of a partition in memory that has applied the log up to `index`.
    pub(crate) fn at_index(machine: Machine, index: u64) -> Self {
        Self { machine, last: Some(log_id(0, 0, index)), membership: StoredMembership::default() }
    }

    /// Returns the last applied index and revision.
    pub(crate) fn applied(&self) -> Progress {
        Progress { index: self.last.map_or(0, |id| id.index), revision: self.machine.revision() }
    }
}

/// How much of the log a replica has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The index of the last applied entry. Index 0 is the first membership, which precedes all commands.
    pub index: u64,
    /// The revision of the last applied command. An entry may have many commands, or none.
    pub revision: Revision,
}

/// A log entry that was decoded outside the state's lock.
pub(crate) enum Change {
    Blank,
    /// Skips this many revisions, and makes watchers resync.
    SkipRevisions(u64),
    Membership(StoredMembership),
    Commands {
        stamp: Stamp,
        envelopes: Vec<Result<Envelope, Rejection>>,
    },
}

impl Change {
    /// Decodes the commands of an entry. A malformed command is skipped, as it is by every release. A command of an unknown
    /// version is an error, because a newer release applies it.
    pub(crate) fn decode(id: LogId, proposal: &Proposal) -> Result<Self, command::Error> {
        let decode = |body| match command::decode::<Envelope>("command", body) {
            Ok(envelope) => Ok(Ok(envelope)),
            Err(error) if error.is_unknown_version() => Err(error),
            Err(error) => {
                tracing::error!(index = id.index, %error, "undecodable command in the log skipped");
                Ok(Err(undecodable()))
            }
        };
        let mut envelopes = proposal.commands().map(decode).collect::<Result<Vec<_>, _>>()?;
        if is_on(Mutant::ApplyOutOfOrder) {
            envelopes.reverse();
        }
        Ok(Self::Commands { stamp: proposal.stamp, envelopes })
    }

    /// Returns the number of commands in the entry.
    pub(crate) fn commands(&self) -> usize {
        match self {
            Self::Commands { stamp: _, envelopes } => envelopes.len(),
            Self::Blank | Self::SkipRevisions(_) | Self::Membership(_) => 0,
        }
    }
}

/// Applying releases the lock at the first entry boundary after this many commands. That amortizes the lock, and
/// readers wait only a millisecond or two.
pub(crate) const COMMANDS_PER_LOCK: usize = 256;

/// The outcomes of the commands of one entry, in order.
type Outcomes = Vec<(Revision, Outcome)>;

/// The number of applied commands, or of their bytes, after which a snapshot is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotPolicy {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// The applied state of one replica, with its watchers, clock and snapshot counters.
pub(crate) struct Replica {
    pub(crate) env: Env,
    pub(crate) meter: FootprintMeter,
    group: PartitionGroupName,
    node: u64,
    state: RwLock<State>,
    /// Locked only while the state's lock is held.
    hub: Mutex<EventHub>,
    /// Locked only while the state's lock is held.
    views: Mutex<PinnedViews>,
    applied: watch::Sender<Progress>,
    policy: SnapshotPolicy,
    /// Whether [`Replica::age`] has run since the last snapshot.
    is_log_aged: AtomicBool,
    /// Whether the replicas take turns to write their snapshots.
    pub(crate) staggers_snapshots: AtomicBool,
    commands_since_snapshot: AtomicU64,
    raises_since_snapshot: AtomicU64,
    bytes_since_snapshot: AtomicU64,
    /// The size of the last snapshot file.
    snapshot_bytes: AtomicU64,
    /// Wakes the maintenance task when a snapshot is due.
    pub(crate) snapshot_due: Notify,
    has_snapshot: AtomicBool,
    /// How far the partition's time is ahead of this process's monotonic clock.
    ahead_ms: AtomicI64,
    /// When a leader was last heard from, in monotonic milliseconds.
    leader_contact_ms: AtomicU64,
    freshness: Mutex<Freshness>,
    /// The active machine version.
    version: AtomicU32,
    /// Set once this replica meets data that only a newer release can read.
    unreadable: OnceLock<String>,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("applied", &*self.applied.borrow()).finish_non_exhaustive()
    }
}

impl Replica {
    /// Creates a replica. If `state.last` is set, the state counts as restored from a snapshot.
    pub(crate) fn new(
        env: Env,
        group: PartitionGroupName,
        node: u64,
        state: State,
        policy: SnapshotPolicy,
        meter: FootprintMeter,
    ) -> Arc<Self> {
        meter.changed(&state.machine);
        let from_snapshot = state.last.map(|_| state.machine.revision());
        Arc::new(Self {
            ahead_ms: AtomicI64::new(ahead_ms(&env, state.machine.time_ms())),
            leader_contact_ms: AtomicU64::new(env.clock.monotonic_ms()),
            freshness: Mutex::default(),
            version: AtomicU32::new(state.machine.version()),
            unreadable: OnceLock::new(),
            meter,
            group,
            node,
            hub: Mutex::new(EventHub::new(from_snapshot, env.budgets.events.clone())),
            env,
            views: Mutex::default(),
            applied: watch::Sender::new(state.applied()),
            state: RwLock::new(state),
            policy,
            is_log_aged: AtomicBool::new(false),
            staggers_snapshots: AtomicBool::new(false),
            commands_since_snapshot: AtomicU64::new(0),
            raises_since_snapshot: AtomicU64::new(0),
            bytes_since_snapshot: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            snapshot_due: Notify::new(),
            has_snapshot: AtomicBool::new(from_snapshot.is_some()),
        })
    }

    pub(crate) fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().expect("a replica whose state machine panicked must stop")
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().expect("a replica whose state machine panicked must stop")
    }

    pub(crate) fn views(&self) -> MutexGuard<'_, PinnedViews> {
        self.views.lock().expect("the lock is not poisoned")
    }

    pub(crate) fn applied(&self) -> watch::Receiver<Progress> {
        self.applied.subscribe()
    }

    /// Runs `f` while nothing is applied or published.
    pub(crate) fn with_state_and_hub<R>(&self, f: impl FnOnce(&State, &mut EventHub) -> R) -> R {
        let state = self.state();
        let mut hub = self.hub.lock().expect("the lock is not poisoned");
        f(&state, &mut hub)
    }

    /// Applies entries that follow the last applied one, and returns the outcomes of each entry's commands.
    ///
    /// A gap is an error, and so is a machine version that this release does not support. Continuing would make this
    /// replica diverge.
    pub(crate) fn apply(&self, changes: Vec<(LogId, Change)>) -> Result<Vec<Outcomes>, ApplyError> {
        let mut outcomes = Vec::with_capacity(changes.len());
        let mut changes = changes.into_iter().peekable();
        while changes.peek().is_some() {
            self.apply_under_one_lock(&mut changes, &mut outcomes)?;
        }
        self.meter.changed(&self.state().machine);
        Ok(outcomes)
    }

    /// Returns the partition's time. It continues from the last time that a leader wrote, at the rate of this process's
    /// monotonic clock. So wall clocks do not matter, and a new leader continues where its predecessor stopped. Time
    /// does not advance while all members are down.
    pub(crate) fn time_ms(&self) -> u64 {
        let ahead_ms = self.ahead_ms.load(Ordering::Relaxed);
        self.env.clock.monotonic_ms().saturating_add_signed(ahead_ms)
    }

    /// Adopts the partition's time from an entry. Another leader's time is adopted even if it is behind, or time would
    /// jump when this replica becomes leader. This replica's own entries arrive with a delay, so they never set the
    /// time back.
    fn adopt_time(&self, leader: u64, time_ms: u64) {
        let offset_ms = ahead_ms(&self.env, time_ms);
        match leader == self.node {
            true => _ = self.ahead_ms.fetch_max(offset_ms, Ordering::Relaxed),
            false => self.ahead_ms.store(offset_ms, Ordering::Relaxed),
        }
    }

    /// Applies as many entries as [`COMMANDS_PER_LOCK`] allows under one lock.
    fn apply_under_one_lock(
        &self,
        changes: &mut impl Iterator<Item = (LogId, Change)>,
        outcomes: &mut Vec<Outcomes>,
    ) -> Result<(), ApplyError> {
        let mut commands = 0;
        let mut state = self.state_mut();
        let mut hub = self.hub.lock().expect("the lock is not poisoned");
        while commands < COMMANDS_PER_LOCK {
            let Some((id, change)) = changes.next() else { break };
            let expected = state.last.map_or(0, |last| last.index + 1);
            if id.index != expected {
                return Err(ApplyError::Gap { expected, found: id.index });
            }
            commands += change.commands();
            outcomes.push(match change {
                Change::Blank => Vec::new(),
                Change::SkipRevisions(revisions) => {
                    hub.reset(Some(state.machine.skip_revisions(revisions)));
                    Vec::new()
                }
                Change::Membership(membership) => {
                    state.membership = membership;
                    Vec::new()
                }
                Change::Commands { stamp: Stamp { wall_ms, time_ms }, envelopes } => {
                    self.adopt_time(id.leader_id.node_id, time_ms);
                    // An entry is applied entirely or not at all. A replica that stopped midway would hold a state that
                    // matches no log index.
                    let before = envelopes.iter().any(raises_version).then(|| state.machine.clone());
                    let machine = &mut state.machine;
                    machine.set_time(time_ms);
                    let one = |envelope| apply_one(self, machine, &mut hub, wall_ms, envelope);
                    let applied: Result<Outcomes, version::UnknownMachineVersion> =
                        envelopes.into_iter().map(one).collect();
                    match (applied, before) {
                        (Ok(applied), _) => applied,
                        (Err(unknown), before) => {
                            state.machine = before.expect("only an entry that raises the version can fail");
                            return Err(unknown.into());
                        }
                    }
                }
            });
            state.last = Some(id);
        }
        let applied = state.applied();
        if self.version.swap(state.machine.version(), Ordering::Release) < state.machine.version() {
            self.raises_since_snapshot.fetch_add(1, Ordering::Relaxed);
            self.snapshot_due.notify_one();
        }
        drop(hub);
        drop(state);
        self.applied.send_replace(applied);
        Ok(())
    }

    /// Starts the task that keeps the replica's share of the process's capacity up to date and wakes compaction, until the
    /// replica is closed.
    pub(crate) fn spawn_capacity_monitor(self: &Arc<Self>, mut closed: watch::Receiver<bool>) {
        let replica = self.clone();
        let task = async move {
            let capacity = &replica.meter.capacity;
            let mut refreshed = capacity.refreshed();
            let mut aged_at = tokio::time::Instant::now();
            let mut pinned_bytes = 0;
            loop {
                replica.with_state_and_hub(|state, hub| {
                    replica.meter.measure(&state.machine);
                    hub.tidy(capacity.history_bytes());
                    let (now_ms, room) = (replica.env.clock.monotonic_ms(), capacity.room_for_views(pinned_bytes));
                    let bytes = replica.views().trim(&state.machine, now_ms, room);
                    capacity.count_views(std::mem::replace(&mut pinned_bytes, bytes), bytes);
                });
                if aged_at.elapsed().as_millis() >= coterie_core::limits::EVENT_AGE_MS.into() {
                    replica.age();
                    aged_at = tokio::time::Instant::now();
                }
                if capacity.needs_compaction() {
                    replica.snapshot_due.notify_one();
                }
                if unless_closed(&mut closed, refreshed.changed()).await.is_none() {
                    break;
                }
            }
            capacity.count_views(pinned_bytes, 0);
            replica.meter.close();
        };
        self.env.spawn.spawn("footprint", Box::pin(task));
    }

    /// Lets go of the events and log entries that a burst of changes has left.
    pub(crate) fn age(&self) {
        self.with_state_and_hub(|_, hub| hub.drop_aged());
        self.is_log_aged.store(true, Ordering::Relaxed);
        self.wake_snapshot_task_if_due();
    }

    /// Returns the estimated size of the applied state.
    pub(crate) fn footprint(&self) -> Footprint {
        self.meter.measure(&self.state().machine)
    }

    /// Replaces the state with a placeholder until the primary's state is installed, and ends all watches. Returns the
    /// old state.
    pub(crate) fn discard_state(&self, new: State) -> State {
        *self.freshness.lock().expect("the lock is not poisoned") = Freshness::default();
        self.replace(new, |hub, _| hub.disconnect_all())
    }

    /// Replaces the state with the leader's, and makes watchers resync. Returns the old state, which may take long to
    /// drop.
    pub(crate) fn install(&self, new: State) -> State {
        self.replace(new, |hub, revision| hub.reset(Some(revision)))
    }

    fn replace(&self, new: State, notify_hub: impl FnOnce(&mut EventHub, Revision)) -> State {
        let mut state = self.state_mut();
        let mut hub = self.hub.lock().expect("the lock is not poisoned");
        self.ahead_ms.store(ahead_ms(&self.env, new.machine.time_ms()), Ordering::Relaxed);
        let old = std::mem::replace(&mut *state, new);
        // They share nothing with the new state, and would keep the old one alive.
        *self.views() = PinnedViews::default();
        self.meter.changed(&state.machine);
        let applied = state.applied();
        notify_hub(&mut hub, applied.revision);
        self.version.store(state.machine.version(), Ordering::Release);
        drop(hub);
        drop(state);
        self.commands_since_snapshot.store(0, Ordering::Relaxed);
        self.bytes_since_snapshot.store(0, Ordering::Relaxed);
        self.applied.send_replace(applied);
        old
    }

    /// Records that the disk holds a snapshot of this size.
    pub(crate) fn note_snapshot(&self, bytes: u64) {
        self.snapshot_bytes.store(bytes, Ordering::Relaxed);
        self.has_snapshot.store(true, Ordering::Release);
    }

    pub(crate) fn has_snapshot(&self) -> bool {
        self.has_snapshot.load(Ordering::Acquire)
    }

    /// Returns the active machine version.
    pub(crate) fn version(&self) -> u32 {
        self.version.load(Ordering::Acquire)
    }

    /// Records that this replica has met data that only a newer release can read. It takes no further part in the
    /// partition.
    pub(crate) fn note_unreadable(&self, error: &command::Error) {
        let _ = self.unreadable.set(describe_unreadable(error));
    }

    /// Returns the description of that data, if there is any.
    pub(crate) fn unreadable(&self) -> Option<&str> {
        self.unreadable.get().map(String::as_str)
    }

    /// Records that the leader of this partition was just heard from.
    pub(crate) fn note_leader_contact(&self) {
        self.leader_contact_ms.fetch_max(self.env.clock.monotonic_ms(), Ordering::Relaxed);
    }

    /// Records that the leader reports `index` as committed.
    pub(crate) fn note_committed(&self, index: u64) {
        let applied = self.applied.borrow().index;
        self.freshness.lock().expect("the lock is not poisoned").record(index, applied, self.env.clock.monotonic_ms());
    }

    /// Returns the milliseconds since this replica was last known to be current. After a restart only wall clocks can
    /// tell, and the state counts as being as old as its last command.
    pub(crate) fn age_ms(&self) -> u64 {
        let applied = self.applied.borrow().index;
        let current_ms = self.freshness.lock().expect("the lock is not poisoned").current_ms(applied);
        match current_ms {
            Some(current_ms) => self.env.clock.monotonic_ms().saturating_sub(current_ms),
            None => self.env.majority_wall_ms().saturating_sub(self.state().machine.logical_ms()),
        }
    }

    /// Returns the milliseconds since a leader was last heard from, or since the replica was opened.
    pub(crate) fn leader_silence_ms(&self) -> u64 {
        self.env.clock.monotonic_ms().saturating_sub(self.leader_contact_ms.load(Ordering::Relaxed))
    }
}

impl Drop for Replica {
    /// Drops the state on its own thread, because a large state would block the runtime.
    fn drop(&mut self) {
        if tokio::runtime::Handle::try_current().is_err() {
            return;
        }
        if let Ok(state) = self.state.get_mut() {
            let nothing = State { machine: Machine::new(0), last: None, membership: StoredMembership::default() };
            let state = std::mem::replace(state, nothing);
            self.env.spawn.dedicated("drop-state", Box::pin(async move { drop(state) }));
        }
    }
}

fn ahead_ms(env: &Env, time_ms: u64) -> i64 {
    let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    signed(time_ms) - signed(env.clock.monotonic_ms())
}

/// Applies one command at the next revision. Revisions count commands, not entries.
fn apply_one(
    Replica { env, group, .. }: &Replica,
    machine: &mut Machine,
    hub: &mut EventHub,
    ts_ms: u64,
    envelope: Result<Envelope, Rejection>,
) -> Result<(Revision, Outcome), version::UnknownMachineVersion> {
    match envelope {
        Ok(envelope) => {
            let revision = Revision(machine.revision().0 + 1);
            let applied = machine.apply_in(Some(group), revision, ts_ms, &envelope)?;
            if let Some(partition) = &hub.logs_elections_of {
                crate::elections::report(env, partition, machine, &applied.events);
            }
            hub.publish(applied.events);
            // After a counter jump, watchers must resync. Raised terms alone lose no event.
            if machine.revision() > revision && !matches!(envelope.command, Command::RaiseTerms(_)) {
                hub.reset(Some(machine.revision()));
            }
            Ok((revision, applied.outcome))
        }
        Err(rejection) => Ok((machine.skip(), Err(rejection))),
    }
}

/// Describes data that only a newer release can read, as a predicate that follows the partition's name.
pub(crate) fn describe_unreadable(error: &command::Error) -> String {
    match error {
        command::Error::MachineVersion(unknown) => unknown.to_string(),
        error => format!("has data that this release cannot read: {error}"),
    }
}

fn raises_version(envelope: &Result<Envelope, Rejection>) -> bool {
    matches!(envelope, Ok(Envelope { request: _, command: Command::RaiseVersion(_) }))
}

/// Why entries are not applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// Entries are missing.
    #[error("apply entry {found}: expected {expected}")]
    Gap { expected: u64, found: u64 },
    /// The entry activates a machine version that only a newer release supports.
    #[error("apply an entry: the partition {0}")]
    Version(#[from] version::UnknownMachineVersion),
    /// The entry is malformed, or has a command of a newer release.
    #[error("apply an entry")]
    Command(#[source] command::Error),
}

/// Returns the outcome of a command that has a known version but cannot be decoded. It is the same on every replica.
fn undecodable() -> Rejection {
    Rejection::new(ErrorCode::Internal, "the command in the log cannot be decoded; it changed nothing")
}
