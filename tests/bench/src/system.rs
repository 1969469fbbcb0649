//! One interface to all systems.

pub mod coterie;
pub mod etcd;
pub mod go_binary;
pub mod nats;
mod process;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use clap::ValueEnum;
use coterie_core::config::builder::Timing;

use crate::fanout::Fanout;
use crate::load::{LoadShare, Samples, Workload};

/// How long a member may take until it serves.
pub const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of shards of the key space. Each has one probe key, which tests that the shard is writable. In Coterie a
/// shard is a map, and the maps cover all partitions.
pub const SHARDS: usize = 12;

/// A measured system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum System {
    /// An unmodified release of etcd.
    Etcd,
    /// An unmodified release of NATS, with JetStream.
    Nats,
    /// This project.
    Coterie,
}

impl System {
    /// Every system, in the order of the tables.
    pub const ALL: [Self; 3] = [Self::Coterie, Self::Etcd, Self::Nats];

    /// Returns the name in result files.
    pub fn label(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::Nats => "nats",
            Self::Coterie => "coterie",
        }
    }
}

/// Where partitions are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Storage {
    /// On the disks of three members, by Raft.
    Disks,
    /// In the memory of two members, by primary-backup.
    Memory,
}

/// How to start a system.
#[derive(Clone, Debug)]
pub struct Setup {
    /// A new, empty directory for data and logs.
    pub directory: PathBuf,
    /// Whether peers use mTLS. Clients never do.
    pub peer_tls: bool,
    /// The timers of Coterie's members.
    pub timing: Timing,
    /// Where Coterie keeps its partitions.
    pub kept: Storage,
    /// The number of Coterie's partitions, unless it is the default.
    pub partitions: Option<u32>,
    /// The binary of a member.
    pub binary: PathBuf,
}

/// Three members of a system: real processes, with their data on disk.
#[async_trait]
pub trait Cluster: Send + Sync {
    /// Returns the process IDs of the members, by index.
    fn processes(&self) -> Result<Vec<u32>>;
    /// Returns the member that leads the most partitions.
    async fn leader(&self) -> Result<usize>;
    /// Kills a member with SIGKILL.
    async fn kill(&self, index: usize) -> Result<()>;
    /// Stops a member with SIGTERM, and waits until it has exited.
    async fn stop(&self, index: usize) -> Result<()>;
    /// Restarts a member, and waits until all members serve.
    async fn restart(&self, index: usize) -> Result<()>;
    /// Ends all members. By default they are killed.
    async fn shut_down(self: Box<Self>) -> Result<()> {
        Ok(())
    }
    /// Makes one pod hold so many watches of different prefixes, and open them elsewhere when their member stops.
    async fn hold_quiet_watches(&self, _count: usize, _setup: &Setup) -> Result<()> {
        Ok(())
    }
    /// Opens a new connection to a member.
    async fn connect(&self, index: usize) -> Result<Arc<dyn Connection>>;
}

/// One connection to one member.
#[async_trait]
pub trait Connection: Send + Sync {
    /// Keeps all slots of a part busy until its window is over.
    async fn drive(&self, part: LoadShare) -> Result<Samples>;
    /// Writes the key of the loads that has this number.
    async fn write_key(&self, number: u64, value: Bytes) -> Result<()>;
    /// Writes a probe key once, within `timeout`.
    async fn write_probe(&self, shard: usize, timeout: Duration) -> Result<(), String>;
    /// Writes a key that watchers watch.
    async fn write_watched(&self, fanout: &Fanout, slot: usize, round: u64) -> Result<(), String>;
    /// Starts this many watchers of all watched keys, and returns when they are established. They report to `fanout`
    /// until the connection is dropped.
    async fn watch(&self, watchers: usize, fanout: Arc<Fanout>) -> Result<()>;
    /// Runs a task consumer or a message receiver for the member at `index`, until the connection is dropped.
    async fn work(&self, work: Workload, index: usize) -> Result<()>;
}

/// Converts a path to a command-line argument.
fn argument(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
