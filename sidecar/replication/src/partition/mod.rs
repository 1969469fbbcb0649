//! One replica of one partition, as the rest of the sidecar uses it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use coterie_core::machine::Machine;
use coterie_core::primary_backup::Configuration;
use coterie_core::{EventId, MemberName, NodeId, PartitionId, Primitive, Run};
use coterie_env::Env;
use coterie_store::log::Log;
use coterie_store::snapshots::Snapshots;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::sync::{Mutex, watch};

use crate::admission::Admission;
use crate::capacity::Capacity;
use crate::key::storage_key;
use crate::lease::{Lease, Restarted};
use crate::log_storage::LogStorage;
use crate::lost::Lost;
use crate::memory::{self, Memory, Registry};
use crate::network::Network;
use crate::proposer::Proposer;
use crate::replica::{self, Progress, Replica, SnapshotPolicy, State};
use crate::room::Rooms;
use crate::runtime::seeded;
use crate::snapshots::{LoadError, SnapshotFile};
use crate::state_machine::StateMachine;
use crate::ticker::Ticker;
use crate::timing::{self, Timing};
use crate::transport::{Target, Transport};
use crate::types::{Raft, StoredMembership, TypeConfig};
use crate::watch::Watcher;
use engine::Durable;

mod engine;
mod form;
#[cfg(feature = "sim")]
mod inspect;
mod leadership;
mod maintain;
mod membership;
mod messages;
mod propose;
mod read;
mod reconfigure;
mod recover;

pub(crate) use engine::Engine;
#[cfg(feature = "sim")]
pub use inspect::LogEntry;
pub use leadership::Leadership;
pub use membership::{Membership, ReplicaStatus};
pub use propose::ProposeError;
pub(crate) use propose::unknown;
pub use read::{Read, ReadKind};
pub use recover::{Held, held};

/// Applied commands after which a snapshot is taken, by default: replaying as many takes well under a second.
pub const SNAPSHOT_ENTRIES: u64 = 100_000;
/// Bytes of applied bodies after which a snapshot is taken whatever their number: bounds the log on disk.
const SNAPSHOT_BYTES: u64 = 32 * 1024 * 1024;

/// What a replica is made of.
pub struct Options {
    /// The world.
    pub env: Env,
    /// The partition.
    pub id: PartitionId,
    /// This member's identity (D14).
    pub node: NodeId,
    /// This member's name.
    pub member: MemberName,
    /// The partition group's generation ([`coterie_core::command::PartitionGroupRecord::generation`]); 0 for the
    /// management group. Replicas of different generations do not understand each other.
    pub generation: u64,
    /// The process's log.
    pub log: Log,
    /// The process's snapshots.
    pub snapshots: Arc<Snapshots>,
    /// The way to the other replicas.
    pub transport: Arc<dyn Transport>,
    /// The process's timer; of the same [`Timing`] on all replicas.
    pub ticker: Ticker,
    /// The process's memory and volume.
    pub capacity: Capacity,
    /// Applied commands after which a snapshot is taken; [`SNAPSHOT_ENTRIES`] unless there is a reason.
    pub snapshot_entries: u64,
    /// The newest version of the machine that this program knows; [`coterie_core::machine::MACHINE_VERSION`] but in
    /// simulations.
    pub machine_version: u32,
}

/// What a replica of a primary-backup partition is made of.
pub struct InMemory {
    /// The world.
    pub env: Env,
    /// The partition.
    pub id: PartitionId,
    /// This member's identity (D14).
    pub node: NodeId,
    /// This member's name.
    pub member: MemberName,
    /// This process: what it has in memory is its own.
    pub run: Run,
    /// Which life of the partition this is: [`coterie_core::primary_backup::Configuration::generation`].
    pub generation: u64,
    /// What it begins with.
    pub beginning: Beginning,
    /// How many replicas have to be in sync for a write, this one included.
    pub min_in_sync: usize,
    /// Whether the primary acknowledges what its backups do not have yet. The same on all replicas.
    pub is_asynchronous: bool,
    /// The way to the other replicas.
    pub transport: Arc<dyn Transport>,
    /// The management group.
    pub registry: Arc<dyn Registry>,
    /// The process's timer; of the same [`Timing`] on all replicas.
    pub ticker: Ticker,
    /// The process's memory and volume.
    pub capacity: Capacity,
    /// The newest version of the machine that this program knows.
    pub machine_version: u32,
}

/// What a replica in memory begins with.
pub enum Beginning {
    /// Nothing; it is given what the others have.
    Nothing,
    /// The same of the management group.
    Management,
    /// A state that the others are to be given.
    State(Box<Machine>),
}

/// Why a replica cannot be opened or formed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The log's mark cannot be read or was written by a newer program.
    #[error("read the log of {0}")]
    ReadLog(PartitionId, #[source] std::io::Error),
    /// The snapshot cannot be read or was written by a newer program.
    #[error("read the snapshot of {0}")]
    ReadSnapshot(PartitionId, #[source] std::io::Error),
    /// The snapshot holds a state that this program does not understand.
    #[error("restore the snapshot of {0}")]
    RestoreSnapshot(PartitionId, #[source] coterie_core::command::Error),
    /// A newer program wrote what the store holds.
    #[error("{0}")]
    Unreadable(String),
    /// The timers contradict each other.
    #[error("check the timers")]
    Timing(#[source] openraft::ConfigError),
    /// Raft cannot start on what the store holds.
    #[error("start raft for {0}")]
    Start(PartitionId, #[source] Fatal<TypeConfig>),
    /// The list of seats lacks this member's identity.
    #[error("form {0}: this member is not among the seats")]
    NotASeat(PartitionId),
    /// Raft refused the first membership.
    #[error("form {0}: {1}")]
    Form(PartitionId, String),
}

/// A replica. Clones are the same replica.
#[derive(Clone)]
pub struct Partition {
    inner: Arc<Inner>,
}

struct Inner {
    env: Env,
    id: PartitionId,
    node: NodeId,
    member: MemberName,
    generation: u64,
    timing: Timing,
    replica: Arc<Replica>,
    engine: Engine,
    admission: Arc<Admission>,
    proposer: Arc<Proposer>,
    leadership: watch::Receiver<Leadership>,
    closing: watch::Sender<bool>,
    /// See [`Partition::is_filled`].
    filled: AtomicBool,
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Partition").field("id", &self.inner.id).field("node", &self.inner.node).finish_non_exhaustive()
    }
}

impl Partition {
    /// Opens the replica with what the store holds of it: the snapshot, then the committed part of the log. A replica
    /// that was never formed waits for [`Partition::form`], or for a leader that was formed with it.
    pub async fn open(options: Options) -> Result<Self, Error> {
        let Options {
            env,
            id,
            node,
            member,
            generation,
            log,
            snapshots,
            transport,
            ticker,
            capacity,
            snapshot_entries,
            machine_version,
        } = options;
        let timing = ticker.timing();
        let key = storage_key(&id, generation);
        let log = LogStorage::open(log.partition(&key)).map_err(|source| Error::ReadLog(id.clone(), source))?;
        let file = SnapshotFile::new(env.clone(), snapshots, &key, machine_version);
        let mut state = restore(&id, generation, &file).await?;
        state.machine = state.machine.knowing(machine_version);
        let state_is_pristine = state.last.is_none();
        let policy = SnapshotPolicy { entries: snapshot_entries, bytes: SNAPSHOT_BYTES };
        let replica = Replica::new(env.clone(), node.0, state, policy, capacity.meter(true));
        if file.current().is_some() {
            replica.note_snapshot(file.bytes());
        }
        let config = timing::config(format!("{id} on {member}"), &timing).map_err(Error::Timing)?;
        let rooms: Arc<Rooms> = Arc::default();
        let lease = Arc::new(Lease::new(timing.lease(), &*env.clock));
        let is_new = log.is_pristine() && state_is_pristine;
        let restarted = if is_new { Restarted::never() } else { Restarted::now() };
        let hands_over = leadership::HandsOver { own: node.0, rooms: rooms.clone() };
        let lost = Lost::default();
        let network = Network {
            transport,
            partition: id.clone(),
            generation,
            append_timeout: timing.append_timeout(),
            rooms: rooms.clone(),
            lease: lease.clone(),
            file: file.clone(),
            lost: lost.clone(),
            env: env.clone(),
        };
        let machine = StateMachine::new(replica.clone(), file.clone());
        let start = Raft::new(node.0, Arc::new(config), network, log.clone(), machine);
        let raft = seeded(&env, Box::pin(start)).await.map_err(|source| match replica.unreadable() {
            Some(why) => Error::Unreadable(unreadable(&id, why)),
            None => Error::Start(id.clone(), source),
        })?;

        let (closing, closed) = watch::channel(false);
        let times =
            leadership::Times { lease: lease.clone(), timing, ticker, restarted, log: log.clone(), lost: lost.clone() };
        let leadership = leadership::spawn(&env, raft.clone(), replica.clone(), times, hands_over, closed.clone());
        maintain::follow_capacity(replica.clone(), closed.clone());
        maintain::spawn(&env, raft.clone(), replica.clone(), file.clone(), log.clone(), closed);
        let admission = Arc::default();
        let reconfiguring = Mutex::default();
        let durable = Durable { node, raft, log, file, rooms, lease, restarted, lost, reconfiguring };
        let engine = Engine::Raft(Arc::new(durable));
        let proposer = Proposer::start(replica.clone(), engine.clone(), timing.lease(), closing.subscribe());
        let inner = Inner {
            env,
            id,
            node,
            member,
            generation,
            timing,
            replica,
            engine,
            admission,
            proposer,
            leadership,
            closing,
            filled: AtomicBool::default(),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// A replica of a primary-backup partition, which has nothing and waits for [`Partition::configure`].
    pub fn in_memory(options: InMemory) -> Self {
        let InMemory {
            env,
            id,
            node,
            member,
            run,
            generation,
            beginning,
            min_in_sync,
            is_asynchronous,
            transport,
            registry,
            ticker,
            capacity,
            machine_version,
        } = options;
        let timing = ticker.timing();
        let has_state = matches!(beginning, Beginning::State(_));
        let state = match beginning {
            Beginning::Nothing => State::before_all(generation, machine_version),
            Beginning::Management => State::of(Machine::management().knowing(machine_version), 0),
            Beginning::State(machine) => State::of(*machine, 1),
        };
        let never = SnapshotPolicy { entries: u64::MAX, bytes: u64::MAX };
        let replica = Replica::new(env.clone(), node.0, state, never, capacity.meter(false));
        if is_asynchronous {
            replica.with_state_and_hub(|_, hub| hub.may_undo());
        }
        let (closing, closed) = watch::channel(false);
        maintain::follow_capacity(replica.clone(), closed.clone());
        let parts = memory::Parts {
            rooms: Rooms::default(),
            env: env.clone(),
            id: id.clone(),
            node,
            member: member.clone(),
            run,
            generation,
            has_state,
            min_in_sync,
            is_asynchronous,
            timing,
            machine_version,
            replica: replica.clone(),
            transport,
            registry,
            closed,
        };
        let memory = Memory::start(parts, ticker);
        let leadership = memory.leadership();
        let engine = Engine::Memory(memory);
        let proposer = Proposer::start(replica.clone(), engine.clone(), timing.lease(), closing.subscribe());
        let admission = Arc::default();
        let inner = Inner {
            env,
            id,
            node,
            member,
            generation,
            timing,
            replica,
            engine,
            admission,
            proposer,
            leadership,
            closing,
            filled: AtomicBool::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Takes what is recorded of a primary-backup partition, and the replicas that there are; no effect on one of Raft.
    pub fn configure(&self, recorded: &Configuration, replicas: &BTreeMap<Run, Target>) {
        match &self.inner.engine {
            Engine::Memory(memory) => memory.configure(recorded, replicas),
            Engine::Raft(_) => {}
        }
    }

    /// Whether this replica counts, whoever goes next: one of Raft votes, and no vote of an earlier membership is needed any
    /// more; one in memory has all that was acknowledged.
    pub fn is_in_sync(&self) -> bool {
        match &self.inner.engine {
            Engine::Memory(memory) => memory.is_in_sync(),
            Engine::Raft(durable) => {
                let now = self.membership();
                let has_all_again = durable.log.owes().is_ok_and(|held| held.is_none());
                now.is_voter(self.inner.node) && !now.is_joint() && now.is_committed && has_all_again
            }
        }
    }

    /// Whether this replica may be asked for what it has, however old that is: it has had everything once. One that was just placed
    /// here has nothing.
    pub fn is_filled(&self) -> bool {
        let durable = match &self.inner.engine {
            Engine::Memory(memory) => return memory.is_filled(),
            Engine::Raft(durable) => durable,
        };
        // It became a voter when it had caught up, but for a founder, which may come later than the others. If that was before it
        // forgot its log, it owes what it had.
        let has_all = || {
            let now = self.membership();
            let has_caught_up = now.is_committed || now.index > Some(0);
            now.is_voter(self.inner.node) && has_caught_up && durable.log.owes().is_ok_and(|held| held.is_none())
        };
        let is_filled = self.inner.filled.load(Ordering::Relaxed) || has_all();
        if is_filled {
            self.inner.filled.store(true, Ordering::Relaxed);
        }
        is_filled
    }

    /// Up to where a replica in memory has what the primary has written; 0: it has nothing, or is one of Raft.
    pub fn held(&self) -> u64 {
        match &self.inner.engine {
            Engine::Memory(memory) => memory.held(),
            Engine::Raft(_) => 0,
        }
    }

    /// The state with all that this replica holds, to begin another partition with. One in memory takes nothing more after that.
    pub fn conclude(&self) -> Machine {
        if let Engine::Memory(memory) = &self.inner.engine {
            memory.conclude();
        }
        self.with_machine(Machine::clone)
    }

    /// The partition.
    pub fn id(&self) -> &PartitionId {
        &self.inner.id
    }

    /// Raft's timers.
    pub fn timing(&self) -> Timing {
        self.inner.timing
    }

    /// The generation that this is a replica of.
    pub fn generation(&self) -> u64 {
        self.inner.generation
    }

    /// Runs `f` on the applied state, while nothing is applied: keep it short, and do not call back into the partition.
    pub fn with_machine<R>(&self, f: impl FnOnce(&Machine) -> R) -> R {
        f(&self.inner.replica.state().machine)
    }

    /// What time it is in the partition, in milliseconds; see [`Machine::set_time`].
    pub fn time_ms(&self) -> u64 {
        self.inner.replica.time_ms()
    }

    /// Watches a primitive from after an event, or from now on. The first item says where it starts: see
    /// [`crate::WatchItem`]. An event to resume after that this replica has not applied yet is waited for.
    pub fn watch(&self, of: &Primitive, after: Option<EventId>) -> Watcher {
        Watcher::new(self.inner.replica.clone(), of, after)
    }

    /// How far it has come, as it goes on.
    pub fn applied(&self) -> watch::Receiver<Progress> {
        self.inner.replica.applied()
    }

    /// While this replica leads: up to which index the replica of `node` has said that it holds the log, durably. `None`
    /// if it does not lead, or `node` has not said anything yet.
    pub fn held_by(&self, node: NodeId) -> Option<u64> {
        let Engine::Raft(durable) = &self.inner.engine else { return None };
        let metrics = durable.raft.metrics();
        let metrics = metrics.borrow_watched();
        let held = metrics.replication.as_ref()?.get(&node.0)?.as_ref()?;
        Some(held.index())
    }

    /// By which version the machine acts.
    pub fn machine_version(&self) -> u32 {
        self.inner.replica.version()
    }

    /// Why this replica takes no further part, and its process may not either: a newer program wrote what it has to read.
    pub fn unreadable(&self) -> Option<String> {
        self.inner.replica.unreadable().map(|why| unreadable(&self.inner.id, why))
    }

    /// Why this replica works no more (a failed disk, a panic): it must be reported, and the process restarted or the
    /// member replaced. `None` while it works, after [`Partition::shutdown`], and where [`Partition::unreadable`] says why.
    pub fn failed(&self) -> Option<String> {
        if *self.inner.closing.borrow() || self.inner.replica.unreadable().is_some() {
            return None;
        }
        let durable = match &self.inner.engine {
            Engine::Raft(durable) => durable,
            Engine::Memory(memory) => return memory.failed(),
        };
        let metrics = durable.raft.metrics();
        let running = &metrics.borrow_watched().running_state;
        running.as_ref().err().map(ToString::to_string)
    }

    /// Has this replica give the lead away and be taken out of sync, as soon as that can be: it is to be elsewhere. Only in memory;
    /// one of Raft goes by [`Partition::reconfigure`].
    pub fn withdraw(&self) {
        match &self.inner.engine {
            Engine::Raft(_) => {}
            Engine::Memory(memory) => memory.withdraw(),
        }
    }

    /// Whether this replica can be shut, given what is recorded of a partition that is to be elsewhere. Not if it has heard of
    /// something later.
    pub fn end(&self, recorded: Option<&Configuration>) -> bool {
        match (&self.inner.engine, recorded) {
            (Engine::Memory(memory), Some(recorded)) => memory.end(recorded),
            (Engine::Memory(_), None) | (Engine::Raft(_), _) => true,
        }
    }

    /// Says that this process is about to end, where others would wait for it: gives the lead away, and, in memory, has itself taken
    /// out of sync.
    pub async fn leave(&self) {
        match &self.inner.engine {
            Engine::Raft(durable) => _ = !durable.raft.is_leader() || self.transfer_away().await,
            Engine::Memory(memory) => memory.leave().await,
        }
    }

    /// Stops the replica; proposals and reads that wait get an error, watchers the end. Nothing that was acknowledged is
    /// lost. Call [`Partition::transfer_away`] before, unless it is urgent.
    pub async fn shutdown(&self) {
        self.inner.closing.send_replace(true);
        if let Engine::Raft(durable) = &self.inner.engine {
            if let Err(error) = durable.raft.shutdown().await {
                tracing::error!(partition = %self.inner.id, %error, "stop raft");
            }
            durable.file.close().await;
        }
        self.inner.replica.with_state_and_hub(|_, hub| hub.close());
    }

    fn shutting_down(&self) -> bool {
        *self.inner.closing.borrow()
    }
}

async fn restore(id: &PartitionId, generation: u64, file: &SnapshotFile) -> Result<State, Error> {
    let loaded = file.load().await.map_err(|error| match error {
        LoadError::Read(source) => Error::ReadSnapshot(id.clone(), source),
        LoadError::Restore(error) if error.is_of_unknown_version() => {
            Error::Unreadable(unreadable(id, &replica::unreadable(&error)))
        }
        LoadError::Restore(source) => Error::RestoreSnapshot(id.clone(), source),
    })?;
    match loaded {
        Some((meta, machine)) => Ok(State { machine, last: meta.last_log_id, membership: meta.last_membership }),
        None => Ok(State { machine: pristine(id, generation), last: None, membership: StoredMembership::default() }),
    }
}

fn unreadable(id: &PartitionId, why: &str) -> String {
    format!("partition {id} {why}: run a newer version")
}

fn pristine(id: &PartitionId, generation: u64) -> Machine {
    if id.group.is_system() { Machine::management() } else { Machine::new(generation) }
}

/// What is left of a time-out that began at `since`.
fn left(since: tokio::time::Instant, timeout: Duration) -> Duration {
    timeout.saturating_sub(since.elapsed())
}
