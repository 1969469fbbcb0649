//! The kinds of faults.

use crate::cluster::StorageMode;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultKind {
    /// A host loses power and all unflushed data.
    Crash,
    /// A host loses power in the middle of writes.
    TornCrash,
    /// All hosts lose power at once.
    Outage,
    /// The link between two hosts drops all messages.
    Cut,
    /// The link between two hosts drops the messages of one direction.
    OneWay,
    /// A host is cut off from all others.
    Isolation,
    /// Messages between two hosts are held, then delivered at once.
    Hold,
    /// Messages between two hosts are delayed.
    Delay,
    /// A host's wall clock jumps.
    ClockStep,
    /// A volume reports no free space.
    FullDisk,
    /// A volume accepts a little more data and is then full.
    TightDisk,
    /// A host transfers its leaderships, and may be cut off during the transfer.
    HandOver,
    /// Two hosts are partitioned and the third briefly loses power. A leader among the two may be deposed without
    /// knowing it.
    Squeeze,
    /// A host loses its volume, at most once a run. It must rejoin as a new member and never under its old identity.
    LostVolume,
    /// A sidecar stops gracefully and is restarted.
    Stop,
    /// All sidecars restart in turn, each once the previous one is ready or has timed out.
    RollingRestart,
    /// A sidecar's process is paused while its applications keep running.
    Pause,
    /// Each disk step of a sidecar is slow.
    SlowDisk,
    /// Messages have random latencies, so connections overtake each other.
    Jitter,
    /// Connections between a host and the others are reset.
    Reset,
    /// The link between two hosts drops messages for a few milliseconds.
    Blink,
    /// The hosts' clocks run at different rates and their wall clocks differ, for the whole run.
    Drift,
    /// A leading replica is shut down without its process noticing, at most once a run.
    DeadReplica,
    /// A host's replicas are removed from the voters and added back.
    Members,
    /// In every second run, hosts run two releases. Each stops gracefully and restarts with the newer one. Some roll
    /// back while the upgrade is incomplete.
    Upgrade,
    /// A client sidecar loses its rights, or gets them back.
    Rules,
    /// A client sidecar and its applications die, and start again later.
    ClientCrash,
    /// A client sidecar stops gracefully and is restarted.
    ClientStop,
    /// A client sidecar is paused while its applications keep running.
    ClientPause,
    /// Connections of a client sidecar are reset.
    ClientReset,
    /// A client sidecar is cut off from all members.
    ClientIsolation,
    /// A client sidecar reaches the members, and receives nothing from them.
    ClientDeaf,
    /// A client sidecar receives from the members, and does not reach them.
    ClientMute,
    /// The link between a client sidecar and one member drops, holds or delays messages.
    ClientLink,
}

impl FaultKind {
    /// All kinds.
    pub const ALL: [Self; 34] = [
        Self::Crash,
        Self::TornCrash,
        Self::Outage,
        Self::Cut,
        Self::OneWay,
        Self::Isolation,
        Self::Hold,
        Self::Delay,
        Self::ClockStep,
        Self::FullDisk,
        Self::TightDisk,
        Self::HandOver,
        Self::Squeeze,
        Self::LostVolume,
        Self::Stop,
        Self::RollingRestart,
        Self::Pause,
        Self::SlowDisk,
        Self::Jitter,
        Self::Reset,
        Self::Blink,
        Self::Drift,
        Self::DeadReplica,
        Self::Members,
        Self::Upgrade,
        Self::Rules,
        Self::ClientCrash,
        Self::ClientStop,
        Self::ClientPause,
        Self::ClientReset,
        Self::ClientIsolation,
        Self::ClientDeaf,
        Self::ClientMute,
        Self::ClientLink,
    ];

    /// How many kinds are drawn at random. Upgrades, rules and client sidecars have their own schedules.
    const DRAWN: usize = Self::Upgrade as usize;

    /// The kinds that destroy no in-memory data, or only data that other replicas hold.
    const IN_MEMORY: [Self; 16] = [
        Self::Crash,
        Self::TornCrash,
        Self::Cut,
        Self::OneWay,
        Self::Isolation,
        Self::Hold,
        Self::Delay,
        Self::ClockStep,
        Self::HandOver,
        Self::Stop,
        Self::Pause,
        Self::SlowDisk,
        Self::Jitter,
        Self::Reset,
        Self::Blink,
        Self::Members,
    ];

    /// Returns the kinds that affect client sidecars.
    pub fn of_clients() -> &'static [Self] {
        &Self::ALL[Self::ClientCrash as usize..]
    }

    /// Returns the kinds that are drawn at random.
    pub fn drawn(storage: StorageMode) -> &'static [Self] {
        match storage {
            StorageMode::OnDisk => &Self::ALL[..Self::DRAWN],
            StorageMode::InMemory | StorageMode::DataGrid => &Self::IN_MEMORY,
        }
    }
}
