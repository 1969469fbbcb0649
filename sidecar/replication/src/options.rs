//! The options with which a replica is opened.

use std::sync::Arc;

use coterie_core::machine::Machine;
use coterie_core::{MemberName, NodeId, PartitionId, Run};
use coterie_env::Env;
use coterie_store::log::Log;
use coterie_store::snapshots::Snapshots;

use crate::capacity::Capacity;
use crate::configuration_manager::ConfigurationManager;
use crate::ticker::Ticker;
use crate::transport::Transport;

/// The default number of applied commands between snapshots. Replaying that many takes well under a second.
pub const SNAPSHOT_ENTRIES: u64 = 100_000;

/// The settings and dependencies of a Raft replica.
pub struct Options {
    /// The environment.
    pub env: Env,
    /// The partition.
    pub id: PartitionId,
    /// This member's identity (D14).
    pub node: NodeId,
    /// This member's name.
    pub member: MemberName,
    /// The partition group's generation ([`coterie_core::registry::PartitionGroupRecord::generation`]), or 0 for the
    /// management group. Replicas of different generations reject each other's messages.
    pub generation: u64,
    /// The process's log.
    pub log: Log,
    /// The process's snapshots.
    pub snapshots: Arc<Snapshots>,
    /// The transport to the other replicas.
    pub transport: Arc<dyn Transport>,
    /// The process's timer. All replicas must use the same [`Timing`](crate::Timing).
    pub ticker: Ticker,
    /// The process's memory and volume.
    pub capacity: Capacity,
    /// The number of applied commands between snapshots, normally [`SNAPSHOT_ENTRIES`].
    pub snapshot_entries: u64,
    /// The newest machine version that this release supports: [`coterie_core::version::MACHINE_VERSION`], except under
    /// a cap and in simulations.
    pub machine_version: u32,
}

/// The settings and dependencies of a primary-backup replica.
pub struct MemoryOptions {
    /// The environment.
    pub env: Env,
    /// The partition.
    pub id: PartitionId,
    /// This member's identity (D14).
    pub node: NodeId,
    /// This member's name.
    pub member: MemberName,
    /// This run of the process, which identifies the replica.
    pub run: Run,
    /// The lineage of the partition: [`coterie_core::primary_backup::Configuration::generation`].
    pub generation: u64,
    /// The state that the replica starts with.
    pub initial_state: InitialState,
    /// The number of in-sync replicas that a write needs, including this one.
    pub min_in_sync: usize,
    /// Whether the primary acknowledges writes before its backups have them. Must be the same on all replicas.
    pub is_asynchronous: bool,
    /// The transport to the other replicas.
    pub transport: Arc<dyn Transport>,
    /// The management group.
    pub configuration_manager: Arc<dyn ConfigurationManager>,
    /// The process's timer. All replicas must use the same [`Timing`](crate::Timing).
    pub ticker: Ticker,
    /// The process's memory and volume.
    pub capacity: Capacity,
    /// The newest machine version that this release supports.
    pub machine_version: u32,
}

/// The state that an in-memory replica starts with.
pub enum InitialState {
    /// An empty state. The primary sends its own state if it has one.
    Empty,
    /// The empty state of the management group.
    EmptyManagement,
    /// An existing state, which is then sent to the other replicas.
    State(Box<Machine>),
}
