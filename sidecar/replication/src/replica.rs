//! What this replica has applied, and what its Raft tasks and its users share.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock, RwLockReadGuard, RwLockWriteGuard};

use coterie_core::Revision;
use coterie_core::command::{self, Command, Envelope, Outcome};
use coterie_core::machine::snapshot::Image;
use coterie_core::machine::{Footprint, Machine, version};
use coterie_core::{ErrorCode, Rejection};
use coterie_env::Env;
use tokio::sync::{Notify, watch};

use crate::capacity::Meter;
use crate::codec;
use crate::freshness::Freshness;
use crate::types::{LogId, SnapshotMeta, Stamp, StoredMembership};
use crate::watch::Hub;

/// The applied state.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) machine: Machine,
    pub(crate) last: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

impl State {
    /// That of a partition in memory before its first entry.
    pub(crate) fn before_all(generation: u64, machine_version: u32) -> Self {
        // Entries are counted from 1.
        Self::of(Machine::new(generation).knowing(machine_version), 0)
    }

    /// That of a partition in memory whose next entry comes after this one.
    pub(crate) fn of(machine: Machine, index: u64) -> Self {
        Self { machine, last: Some(codec::log_id(0, 0, index)), membership: StoredMembership::default() }
    }

    /// How far it has come.
    pub(crate) fn applied(&self) -> Progress {
        Progress { index: self.last.map_or(0, |id| id.index), revision: self.machine.revision() }
    }
}

/// How far a replica has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The last entry of the log. Index 0 is the first membership, which is there before anything is asked.
    pub index: u64,
    /// The last command: an entry has as many as went in one round, or none.
    pub revision: Revision,
}

/// One entry, made ready outside of the lock.
pub(crate) enum Change {
    Blank,
    /// So many revisions are given to nothing, and watchers cannot be told what came before.
    PassOver(u64),
    Membership(StoredMembership),
    Round {
        stamp: Stamp,
        envelopes: Vec<Result<Envelope, Rejection>>,
    },
}

impl Change {
    /// How many commands it has.
    pub(crate) fn commands(&self) -> usize {
        match self {
            Self::Round { stamp: _, envelopes } => envelopes.len(),
            Self::Blank | Self::PassOver(_) | Self::Membership(_) => 0,
        }
    }
}

/// Commands after which those who wait for the lock get their turn, passed by the last entry: long enough to be cheap, short
/// enough that readers wait for a millisecond or two.
pub(crate) const LOCKED_COMMANDS: usize = 256;

/// What the commands of one entry gave, in their order.
type Outcomes = Vec<(Revision, Outcome)>;

/// Progress commands and bytes of them after which a snapshot is due.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotPolicy {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// What a command takes in the log beside itself, about: an entry has one or many.
const COMMAND_BYTES: u64 = 16;

/// A state to make a snapshot of.
pub(crate) struct Shot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) image: Image,
    /// What was counted towards it.
    entries: u64,
    bytes: u64,
}

impl Shot {
    /// Entries and bytes that were counted towards it.
    pub(crate) fn counted(&self) -> (u64, u64) {
        (self.entries, self.bytes)
    }
}

/// One replica's shared part.
pub(crate) struct Replica {
    pub(crate) env: Env,
    pub(crate) meter: Meter,
    node: u64,
    state: RwLock<State>,
    /// Locked inside the state's lock only.
    hub: Mutex<Hub>,
    applied: watch::Sender<Progress>,
    policy: SnapshotPolicy,
    commands_since_snapshot: AtomicU64,
    bytes_since_snapshot: AtomicU64,
    /// Bytes of the last snapshot's file.
    snapshot_bytes: AtomicU64,
    /// Wakes the maintenance task when a snapshot is due.
    pub(crate) snapshot_due: Notify,
    has_snapshot: AtomicBool,
    /// By how much the partition's time is ahead of the clock of this process that never steps.
    ahead_ms: AtomicI64,
    /// Monotonic milliseconds of the last sign of life from a leader.
    heard_ms: AtomicU64,
    freshness: Mutex<Freshness>,
    /// By which version the machine acts.
    version: AtomicU32,
    /// What there is for this replica to read that a newer program wrote, once there is.
    unreadable: OnceLock<String>,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("applied", &*self.applied.borrow()).finish_non_exhaustive()
    }
}

impl Replica {
    /// `state` came from a snapshot if `state.last` is set.
    pub(crate) fn new(env: Env, node: u64, state: State, policy: SnapshotPolicy, meter: Meter) -> Arc<Self> {
        meter.changed(&state.machine);
        let from_snapshot = state.last.map(|_| state.machine.revision());
        Arc::new(Self {
            ahead_ms: AtomicI64::new(ahead_ms(&env, state.machine.time_ms())),
            heard_ms: AtomicU64::new(env.clock.monotonic_ms()),
            freshness: Mutex::default(),
            version: AtomicU32::new(state.machine.version()),
            unreadable: OnceLock::new(),
            meter,
            node,
            env,
            hub: Mutex::new(Hub::new(from_snapshot)),
            applied: watch::Sender::new(state.applied()),
            state: RwLock::new(state),
            policy,
            commands_since_snapshot: AtomicU64::new(0),
            bytes_since_snapshot: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            snapshot_due: Notify::new(),
            has_snapshot: AtomicBool::new(from_snapshot.is_some()),
        })
    }

    pub(crate) fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().expect("a replica whose state machine panicked must not go on")
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().expect("a replica whose state machine panicked must not go on")
    }

    pub(crate) fn applied(&self) -> watch::Receiver<Progress> {
        self.applied.subscribe()
    }

    /// Runs `f` while nothing is applied or published.
    pub(crate) fn with_state_and_hub<R>(&self, f: impl FnOnce(&State, &mut Hub) -> R) -> R {
        let state = self.state();
        let mut hub = self.hub.lock().expect("no holder panics");
        f(&state, &mut hub)
    }

    /// Applies entries that follow on the last one. Gives the outcomes of the commands of each.
    ///
    /// A gap is an error, and so is a version of the machine that this program does not know: going on would make this
    /// replica another machine than the others.
    pub(crate) fn apply(&self, changes: Vec<(LogId, Change)>) -> Result<Vec<Outcomes>, ApplyError> {
        let mut outcomes = Vec::with_capacity(changes.len());
        let mut changes = changes.into_iter().peekable();
        while changes.peek().is_some() {
            self.apply_some(&mut changes, &mut outcomes)?;
        }
        self.meter.changed(&self.state().machine);
        Ok(outcomes)
    }

    /// What time it is in the partition: it goes on from the latest that a leader has written, at the pace of this process's
    /// clock that never steps. So no wall clock matters, and whoever leads next goes on where the one before was. The time that
    /// passes while no member is there is lost.
    pub(crate) fn time_ms(&self) -> u64 {
        let ahead_ms = self.ahead_ms.load(Ordering::Relaxed);
        self.env.clock.monotonic_ms().saturating_add_signed(ahead_ms)
    }

    /// A leader has written that it was so late. Another one's word counts, also if it is behind: else time would jump when this
    /// replica leads. What this one has written itself comes back later than it was written.
    fn hear(&self, leader: u64, time_ms: u64) {
        let heard_ms = ahead_ms(&self.env, time_ms);
        match leader == self.node {
            true => _ = self.ahead_ms.fetch_max(heard_ms, Ordering::Relaxed),
            false => self.ahead_ms.store(heard_ms, Ordering::Relaxed),
        }
    }

    /// As many as are applied under one lock.
    fn apply_some(
        &self,
        changes: &mut impl Iterator<Item = (LogId, Change)>,
        outcomes: &mut Vec<Outcomes>,
    ) -> Result<(), ApplyError> {
        let mut commands = 0;
        let mut state = self.state_mut();
        let mut hub = self.hub.lock().expect("no holder panics");
        while commands < LOCKED_COMMANDS {
            let Some((id, change)) = changes.next() else { break };
            let expected = state.last.map_or(0, |last| last.index + 1);
            if id.index != expected {
                return Err(ApplyError::Gap { expected, found: id.index });
            }
            commands += change.commands();
            outcomes.push(match change {
                Change::Blank => Vec::new(),
                Change::PassOver(revisions) => {
                    hub.reset(Some(state.machine.pass_over(revisions)));
                    Vec::new()
                }
                Change::Membership(membership) => {
                    state.membership = membership;
                    Vec::new()
                }
                Change::Round { stamp: Stamp { wall_ms, time_ms }, envelopes } => {
                    self.hear(id.leader_id.node_id, time_ms);
                    // All of it is applied or nothing: a replica that ends in the middle would hold what no entry gives.
                    let before = envelopes.iter().any(raises_version).then(|| state.machine.clone());
                    let machine = &mut state.machine;
                    machine.set_time(time_ms);
                    let one = |envelope| apply_one(machine, &mut hub, wall_ms, envelope);
                    let applied: Result<Outcomes, version::Unknown> = envelopes.into_iter().map(one).collect();
                    match (applied, before) {
                        (Ok(applied), _) => applied,
                        (Err(unknown), before) => {
                            state.machine = before.expect("only a round that raises the version is not applied");
                            return Err(unknown.into());
                        }
                    }
                }
            });
            state.last = Some(id);
        }
        let applied = state.applied();
        self.version.store(state.machine.version(), Ordering::Release);
        drop(hub);
        drop(state);
        self.applied.send_replace(applied);
        Ok(())
    }

    /// The estimated size of the applied state.
    pub(crate) fn footprint(&self) -> Footprint {
        self.meter.measure(&self.state().machine)
    }

    /// Counts towards the next snapshot, and asks for it when it is due.
    pub(crate) fn count(&self, entries: u64, bytes: u64) {
        self.meter.count(bytes);
        self.commands_since_snapshot.fetch_add(entries, Ordering::Relaxed);
        self.bytes_since_snapshot.fetch_add(bytes, Ordering::Relaxed);
        if self.is_snapshot_due() {
            self.snapshot_due.notify_one();
        }
    }

    /// Whether enough was applied since the last snapshot for another one. A large one is not written again before half as
    /// much as it has was applied: else a partition would write its whole state for every few megabytes of changes.
    pub(crate) fn is_snapshot_due(&self) -> bool {
        let entries = self.commands_since_snapshot.load(Ordering::Relaxed);
        let bytes = self.bytes_since_snapshot.load(Ordering::Relaxed);
        let enough = entries >= self.policy.entries || bytes >= self.policy.bytes;
        enough && self.log_bytes() >= self.snapshot_bytes.load(Ordering::Relaxed) / 2
    }

    /// Whether so much was applied since the last snapshot that the next one waits for nobody: as much as that one has.
    pub(crate) fn is_snapshot_overdue(&self) -> bool {
        self.log_bytes() >= self.snapshot_bytes.load(Ordering::Relaxed).max(self.policy.bytes)
    }

    /// What was applied since the last snapshot takes about as much in the log.
    fn log_bytes(&self) -> u64 {
        let entries = self.commands_since_snapshot.load(Ordering::Relaxed);
        self.bytes_since_snapshot.load(Ordering::Relaxed) + entries * COMMAND_BYTES
    }

    /// The state as it is now, for a snapshot.
    pub(crate) fn image(&self) -> Shot {
        let state = self.state();
        Shot {
            meta: SnapshotMeta { last_log_id: state.last, last_membership: state.membership.clone() },
            image: state.machine.image(),
            entries: self.commands_since_snapshot.load(Ordering::Relaxed),
            bytes: self.bytes_since_snapshot.load(Ordering::Relaxed),
        }
    }

    /// A snapshot was made, of `bytes` on the disk; what was counted before its image counts no more.
    pub(crate) fn note_made(&self, counted: (u64, u64), bytes: u64) {
        let (entries, applied) = counted;
        for (count, less) in [(&self.commands_since_snapshot, entries), (&self.bytes_since_snapshot, applied)] {
            let _ = count.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |count| Some(count.saturating_sub(less)));
        }
        self.note_snapshot(bytes);
    }

    /// Begins anew with a state of which nobody is to be told, until another one is installed. Gives the one before.
    pub(crate) fn begin_anew(&self, new: State) -> State {
        *self.freshness.lock().expect("no holder panics") = Freshness::default();
        self.replace(new, |hub, _| hub.part())
    }

    /// Replaces the state by one that came from the leader; watchers are told to resync. Gives the one before: dropping it
    /// may take long.
    pub(crate) fn install(&self, new: State) -> State {
        self.replace(new, |hub, revision| hub.reset(Some(revision)))
    }

    fn replace(&self, new: State, tell: impl FnOnce(&mut Hub, Revision)) -> State {
        let mut state = self.state_mut();
        let mut hub = self.hub.lock().expect("no holder panics");
        self.ahead_ms.store(ahead_ms(&self.env, new.machine.time_ms()), Ordering::Relaxed);
        let old = std::mem::replace(&mut *state, new);
        self.meter.changed(&state.machine);
        let applied = state.applied();
        tell(&mut hub, applied.revision);
        self.version.store(state.machine.version(), Ordering::Release);
        drop(hub);
        drop(state);
        self.commands_since_snapshot.store(0, Ordering::Relaxed);
        self.bytes_since_snapshot.store(0, Ordering::Relaxed);
        self.applied.send_replace(applied);
        old
    }

    /// There is a snapshot of this many bytes on the disk.
    pub(crate) fn note_snapshot(&self, bytes: u64) {
        self.snapshot_bytes.store(bytes, Ordering::Relaxed);
        self.has_snapshot.store(true, Ordering::Release);
    }

    pub(crate) fn has_snapshot(&self) -> bool {
        self.has_snapshot.load(Ordering::Acquire)
    }

    /// By which version the machine acts.
    pub(crate) fn version(&self) -> u32 {
        self.version.load(Ordering::Acquire)
    }

    /// There is something for this replica that only another program can read: it takes no further part.
    pub(crate) fn note_unreadable(&self, error: &command::Error) {
        let _ = self.unreadable.set(unreadable(error));
    }

    /// What that is, once there is.
    pub(crate) fn unreadable(&self) -> Option<&str> {
        self.unreadable.get().map(String::as_str)
    }

    /// A leader of this partition has just given a sign of life.
    pub(crate) fn heard(&self) {
        self.heard_ms.fetch_max(self.env.clock.monotonic_ms(), Ordering::Relaxed);
    }

    /// The leader reports that the log is committed up to `index`.
    pub(crate) fn note_committed(&self, index: u64) {
        let applied = self.applied.borrow().index;
        self.freshness.lock().expect("no holder panics").record(index, applied, self.env.clock.monotonic_ms());
    }

    /// Milliseconds since this replica was last known to be current. After a restart only wall clocks can tell: the state counts as
    /// old as its last command.
    pub(crate) fn age_ms(&self) -> u64 {
        let applied = self.applied.borrow().index;
        let current_ms = self.freshness.lock().expect("no holder panics").current_ms(applied);
        match current_ms {
            Some(current_ms) => self.env.clock.monotonic_ms().saturating_sub(current_ms),
            None => self.env.clock.wall_ms().saturating_sub(self.state().machine.logical_ms()),
        }
    }

    /// Milliseconds since a leader's last sign of life, or since the replica was opened.
    pub(crate) fn unheard_ms(&self) -> u64 {
        self.env.clock.monotonic_ms().saturating_sub(self.heard_ms.load(Ordering::Relaxed))
    }
}

impl Drop for Replica {
    /// A large state takes long to drop: that is not for a thread on which others wait.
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

/// A command has the revision after that of the one before it, in whatever entry that was.
fn apply_one(
    machine: &mut Machine,
    hub: &mut Hub,
    ts_ms: u64,
    envelope: Result<Envelope, Rejection>,
) -> Result<(Revision, Outcome), version::Unknown> {
    match envelope {
        Ok(envelope) => {
            let revision = Revision(machine.revision().0 + 1);
            let applied = machine.apply(revision, ts_ms, &envelope)?;
            if let Some(partition) = &hub.logs_elections_of {
                crate::elections::log(partition, machine, &applied.events);
            }
            hub.publish(applied.events);
            if machine.revision() > revision {
                // It has leapt over what others may have seen: they are told to look anew.
                hub.reset(Some(machine.revision()));
            }
            Ok((revision, applied.outcome))
        }
        Err(rejection) => Ok((machine.skip(), Err(rejection))),
    }
}

/// What a partition is said to do or have that only another program can read.
pub(crate) fn unreadable(error: &command::Error) -> String {
    match error {
        command::Error::MachineVersion(unknown) => unknown.to_string(),
        error => format!("has what this program cannot read: {error}"),
    }
}

fn raises_version(envelope: &Result<Envelope, Rejection>) -> bool {
    matches!(envelope, Ok(Envelope { request: _, command: Command::RaiseVersion(_) }))
}

/// Why entries are not applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    /// Some are missing.
    #[error("apply entry {found}: expected {expected}")]
    Gap { expected: u64, found: u64 },
    /// From here on the machine acts by a version of a newer program.
    #[error("apply an entry: the partition {0}")]
    Version(#[from] version::Unknown),
    /// One is not what it says it is, or of a version of a newer program.
    #[error("apply an entry")]
    Command(#[source] command::Error),
}

/// What everybody who applies a body that is of a known version and cannot be decoded answers: the same on every replica.
pub(crate) fn undecodable() -> Rejection {
    Rejection::new(ErrorCode::Internal, "the command in the log cannot be decoded; it changed nothing")
}
