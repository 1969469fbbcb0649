//! The engine of durable partitions: openraft on the process's shared log, with snapshots on disk.
//!
//! | subject | module |
//! |---|---|
//! | openraft's storage, state machine and network | `log_storage`, `state_machine`, `network`, `pipeline` |
//! | messages from other replicas | `messages` |
//! | heartbeats, elections and leadership transfer | `leadership`, `campaign` |
//! | reads and leases | `read`, `read_rounds`, `lease`, `acks` |
//! | membership changes | `reconfigure`, `reconfiguration_plan` |
//! | snapshots and purging the log | `snapshots`, `compaction` |
//! | the first state of a restored or copied replica | `seed`, `copied` |
//! | recovery after the loss of a majority | `quorum_override` |

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use coterie_core::machine::Machine;
use coterie_core::{MemberName, NodeId, PartitionId};
use coterie_env::Env;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{InitializeError, RaftError};
use tokio::sync::{Mutex, watch};

use crate::error::{Error, unreadable_message};
use crate::free_space::FollowerSpace;
use crate::key::storage_key;
use crate::options::Options;
use crate::replica::{self, Replica, SnapshotPolicy, State};
use crate::runtime::seeded;
use crate::status::Leadership;
use crate::timing::{self, Timing};
use crate::transport::Target;
use crate::types::{RaftNode, StoredMembership};

mod acks;
mod campaign;
mod compaction;
pub(crate) mod copied;
mod engine;
mod errors;
#[cfg(feature = "sim")]
mod inspect;
mod leadership;
mod lease;
pub(crate) mod log_storage;
mod messages;
mod network;
mod pipeline;
mod quorum_override;
mod read;
mod read_rounds;
mod reconfiguration_plan;
mod reconfigure;
mod response_observer;
pub(crate) mod seed;
pub(crate) mod snapshots;
mod state_machine;

#[cfg(feature = "sim")]
pub use inspect::LogEntry;
use lease::{Lease, VoteHoldoff};
use log_storage::LogStorage;
use network::Network;
use quorum_override::QuorumOverride;
use read_rounds::ReadRounds;
use snapshots::{LoadError, SnapshotFile};
use state_machine::{Raft, StateMachine};

/// Bytes of applied commands after which a snapshot is taken regardless of their number. This bounds the log on disk.
const SNAPSHOT_BYTES: u64 = 32 * 1024 * 1024;

/// Replicates one partition with Raft, and stores it on disk.
pub(crate) struct RaftEngine {
    env: Env,
    id: PartitionId,
    node: NodeId,
    member: MemberName,
    generation: u64,
    timing: Timing,
    replica: Arc<Replica>,
    pub(crate) raft: Raft,
    log: LogStorage,
    file: SnapshotFile,
    follower_space: Arc<FollowerSpace>,
    lease: Arc<Lease>,
    holdoff: VoteHoldoff,
    read_rounds: ReadRounds,
    pub(crate) quorum_override: QuorumOverride,
    /// Held by the one call that changes the membership.
    reconfiguring: Mutex<()>,
    leadership: watch::Receiver<Leadership>,
    closed: watch::Receiver<bool>,
    caught_up_once: AtomicBool,
}

impl RaftEngine {
    /// Restores the snapshot, replays the committed log, and starts Raft. Its tasks run until `closed` changes.
    pub(crate) async fn open(options: Options, closed: watch::Receiver<bool>) -> Result<Arc<Self>, Error> {
        let Options { env, id, node, member, generation, machine_version, ticker, .. } = options;
        let timing = ticker.timing();
        let key = storage_key(&id, generation);
        let log = LogStorage::open(options.log.partition(&key)).map_err(|source| Error::ReadLog(id.clone(), source))?;
        let file = SnapshotFile::new(env.clone(), options.snapshots, &key, machine_version);
        let mut state = restore(&id, generation, &file).await?;
        state.machine = state.machine.with_supported_version(machine_version);
        let state_is_pristine = state.last.is_none();
        let policy = SnapshotPolicy { entries: options.snapshot_entries, bytes: SNAPSHOT_BYTES };
        let replica = Replica::new(env.clone(), id.group.clone(), node.0, state, policy, options.capacity.meter(true));
        if file.current().is_some() {
            replica.note_snapshot(file.bytes());
        }
        let config = timing::config(format!("{id} on {member}"), &timing).map_err(Error::Timing)?;
        let follower_space: Arc<FollowerSpace> = Arc::default();
        let lease = Arc::new(Lease::new(timing.lease(), &*env.clock));
        let is_new = log.is_pristine() && state_is_pristine;
        let holdoff = if is_new { VoteHoldoff::never() } else { VoteHoldoff::now() };
        let quorum_override = QuorumOverride::default();
        let network = Network {
            transport: options.transport.clone(),
            partition: id.clone(),
            generation,
            timing,
            log: log.clone(),
            follower_space: follower_space.clone(),
            lease: lease.clone(),
            file: file.clone(),
            quorum_override: quorum_override.clone(),
            env: env.clone(),
        };
        let machine = StateMachine::new(replica.clone(), file.clone());
        let start = Raft::new(node.0, Arc::new(config), network, log.clone(), machine);
        let raft = seeded(&env, Box::pin(start)).await.map_err(|source| match replica.unreadable() {
            Some(why) => Error::Unreadable(unreadable_message(&id, why)),
            None => Error::Start(id.clone(), source),
        })?;
        // The metrics list no voters until openraft's task has started. They also report it if that start has failed.
        let _ = raft.with_raft_state(|_| ()).await;

        let (leadership_sender, leadership) = watch::channel(Leadership::default());
        let engine = Arc::new(Self {
            env,
            id,
            node,
            member,
            generation,
            timing,
            replica,
            raft,
            log,
            file,
            follower_space,
            lease,
            holdoff,
            read_rounds: ReadRounds::default(),
            quorum_override,
            reconfiguring: Mutex::default(),
            leadership,
            closed,
            caught_up_once: AtomicBool::default(),
        });
        engine.env.spawn.spawn("leadership", Box::pin(engine.clone().monitor_leadership(ticker, leadership_sender)));
        engine.replica.spawn_capacity_monitor(engine.closed.clone());
        engine.env.spawn.spawn("snapshots", Box::pin(engine.clone().run_compaction()));
        engine.env.spawn.spawn("read-rounds", Box::pin(engine.clone().run_read_rounds(options.transport)));
        Ok(engine)
    }

    /// Writes the first membership, unless this replica already has a log or a vote.
    pub(crate) async fn form(&self, voters: Vec<Target>) -> Result<(), Error> {
        let id = &self.id;
        if !voters.iter().any(|voter| voter.node == self.node) {
            return Err(Error::NotAVoter(id.clone()));
        }
        let voters: BTreeMap<u64, RaftNode> =
            voters.into_iter().map(|voter| (voter.node.0, RaftNode { member: voter.member.0 })).collect();
        match seeded(&self.env, self.raft.initialize(voters)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(InitializeError::NotInMembers(_))) => Err(Error::NotAVoter(id.clone())),
            Err(error @ (RaftError::APIError(InitializeError::InvalidMembership(_)) | RaftError::Fatal(_))) => {
                Err(Error::Form(id.clone(), error.to_string()))
            }
        }
    }

    /// Returns the index up to which `node` has acknowledged the log, if this replica leads.
    pub(crate) fn matched_index(&self, node: NodeId) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        Some(metrics.replication.as_ref()?.get(&node.0)?.as_ref()?.index())
    }
}

async fn restore(id: &PartitionId, generation: u64, file: &SnapshotFile) -> Result<State, Error> {
    let loaded = file.load().await.map_err(|error| match error {
        LoadError::Read(source) => Error::ReadSnapshot(id.clone(), source),
        LoadError::Restore(error) if error.is_unknown_version() => {
            Error::Unreadable(unreadable_message(id, &replica::describe_unreadable(&error)))
        }
        LoadError::Restore(source) => Error::RestoreSnapshot(id.clone(), source),
    })?;
    match loaded {
        Some((meta, machine)) => Ok(State { machine, last: meta.last_log_id, membership: meta.last_membership }),
        None => Ok(State { machine: pristine(id, generation), last: None, membership: StoredMembership::default() }),
    }
}

fn pristine(id: &PartitionId, generation: u64) -> Machine {
    if id.group.is_system() { Machine::management() } else { Machine::new(generation) }
}
