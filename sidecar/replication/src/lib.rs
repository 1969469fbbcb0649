//! One handle for a replicated partition: propose, read, watch and transfer leadership.
//!
//! ```text
//!  propose ──▶ flow control ──▶ proposer ──▶ Engine ──▶ Transport ──▶ other replicas
//!                                              │  RaftEngine:   openraft, the shared log, snapshots
//!                                              │  MemoryEngine: primary-backup
//!                                              ▼ committed
//!  result  ◀── Replica: Machine::apply (coterie-core) ──▶ event hub ──▶ watchers
//!  read    ◀── the engine confirms leadership (ReadIndex or lease), then the machine is queried
//! ```
//!
//! For a write, the leader merges the queued commands into one log entry, stamps it with its clock, and sends it to the
//! followers while its own log flushes. It responds once a majority has flushed the entry and the entry is applied. For
//! a linearizable read, the leader confirms its leadership with a majority, waits until the commit index of that moment
//! is applied, and queries the machine. With Raft, only election timers and `leased` reads depend on clocks.
//!
//! Only this crate uses openraft. It runs with pre-vote and check-quorum: a leader that has lost its majority rejects
//! proposals once its lease has expired. Only [`Partition::form`] and [`Partition::reconfigure`] change the membership.
//!
//! | subject | module |
//! |---|---|
//! | the public API | [`partition`](Partition) |
//! | what both protocols implement | `engine` |
//! | Raft: leases, reconfiguration, snapshots | `raft` |
//! | partitions in memory | `memory`, [`coterie_core::primary_backup`] |
//! | bytes on disk and on the wire | `codec`, `layout` |
//! | full memory or a full volume | `capacity`, `free_space`, [`coterie_core::capacity`] |
//! | watches | `event_hub`, `watcher` |
//! | timers and limits | `timing` |
//!
//! docs/design/replication.md gives the reasons.

mod capacity;
mod closing;
mod codec;
mod configuration_manager;
mod elections;
mod engine;
mod error;
mod event_hub;
mod flow_control;
mod free_space;
mod freshness;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod key;
mod layout;
mod memory;
mod options;
mod partition;
mod proposer;
mod quota_ledger;
mod raft;
mod replica;
mod runtime;
mod status;
mod ticker;
mod timing;
pub mod transport;
mod types;
mod watcher;

pub use capacity::Capacity;
pub use configuration_manager::ConfigurationManager;
pub use elections::election_causes;
pub use error::{Error, ProposeError};
pub use event_hub::{Backlog, EncodedEvent, Encoding, WatchItem};
pub use key::{generation_of, storage_key};
pub use options::{InitialState, MemoryOptions, Options, SNAPSHOT_ENTRIES};
pub use partition::{MemoryQuota, Partition, Read, ReadKind};
pub use proposer::large_command;
#[cfg(feature = "sim")]
pub use raft::LogEntry;
pub use raft::copied::{continue_replica, discard_replica, voted_timeline};
pub use raft::log_storage::{
    RaftLogPosition, drop_log, highest_log_index, last_log_position, load_generation, save_generation,
};
pub use raft::seed::seed_replica;
pub use replica::Progress;
pub use status::{Leadership, Membership, ReplicaStatus};
pub use ticker::Ticker;
pub use timing::Timing;
pub use transport::{AppendStream, SnapshotStream, Target, Transport};
pub use watcher::Watcher;
