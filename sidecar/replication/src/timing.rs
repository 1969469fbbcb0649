//! The timers and limits of replication, and openraft's configuration.

use std::time::Duration;

use coterie_core::config;
use openraft::{Config, ConfigError, SnapshotPolicy};

/// Raft's timers in milliseconds. They must be the same on all replicas, because leases depend on them
/// (`raft/lease.rs`).
///
/// Followers do not vote until `election_max_ms` after a leader's crash. The next leader is elected within another
/// `election_max_ms`, unless the vote is split. By default a failover takes about 650 ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The interval between heartbeats.
    pub heartbeat_ms: u64,
    /// The shortest election timeout, counted from the end of the leader's lease. Must exceed `heartbeat_ms`.
    pub election_min_ms: u64,
    /// The longest election timeout, and the length of the leader's lease. Must exceed `election_min_ms`.
    pub election_max_ms: u64,
}

impl Timing {
    /// For pods with a core of their own, or most of one.
    pub const NORMAL: Self = Self { heartbeat_ms: 100, election_min_ms: 250, election_max_ms: 400 };
    /// For otherwise idle cores, and disks that flush within a few milliseconds. A leader that pauses for 100 ms loses
    /// its followers.
    pub const FAST: Self = Self { heartbeat_ms: 25, election_min_ms: 60, election_max_ms: 100 };
    /// For pods that are throttled to a fifth of a core or less, where a throttled leader must not lose its followers.
    pub const SLOW: Self = Self { heartbeat_ms: 150, election_min_ms: 500, election_max_ms: 800 };

    pub(crate) fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms)
    }

    /// Returns the shortest election timeout.
    pub(crate) fn election_min(&self) -> Duration {
        Duration::from_millis(self.election_min_ms)
    }

    /// Returns the length of the leader's lease. A leader that has not heard from a majority for this long rejects
    /// proposals.
    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.election_max_ms)
    }

    /// Returns the longest failover with a reachable majority: the lease, an election timeout and one split vote.
    pub(crate) fn failover_max(&self) -> Duration {
        Duration::from_millis(self.election_max_ms * 4)
    }

    /// Returns whether a leader pauses its heartbeats after this long without a quorum. Without pauses, the followers
    /// that it still reaches would never vote for another candidate. A pause covers their lease, an election timeout
    /// and one split vote.
    ///
    /// The leader sends first and pauses afterwards. openraft's `quorum_loss_probe_interval` pauses first, which turns
    /// every lapse of the lease on a busy machine into an election.
    pub(crate) fn pauses_heartbeats(&self, without_quorum: Duration) -> bool {
        without_quorum.as_millis() / u128::from(self.election_max_ms * 3) % 2 == 1
    }

    /// Returns the backoff for an unreachable follower: one heartbeat interval, then two, rising to five.
    fn backoff(&self) -> String {
        let Self { heartbeat_ms, .. } = self;
        format!("{heartbeat_ms}ms {}ms ..{}ms", heartbeat_ms * 2, heartbeat_ms * 5)
    }
}

impl From<config::Timing> for Timing {
    fn from(timing: config::Timing) -> Self {
        match timing {
            config::Timing::Normal => Self::NORMAL,
            config::Timing::Fast => Self::FAST,
            config::Timing::Slow => Self::SLOW,
        }
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self::NORMAL
    }
}

/// The number of missed heartbeats after which a follower starts its election timer.
pub(crate) const SILENT_HEARTBEATS: u64 = 2;
/// The longest lease that a voter may have granted. A restarted voter does not know its previous timers.
pub(crate) const LEASE_MAX: Duration = Duration::from_millis(Timing::SLOW.election_max_ms);
/// How long an exchange may make no progress. The transport notices a dead peer or connection much sooner, so this only ends
/// the wait for a replica that is stuck.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// An append that crosses its link more slowly than this many bytes a second counts as stalled.
const APPEND_RATE_MIN: usize = 16 * 1024;
/// The longest round trip that extends a timer. A longer one shows an outage rather than a slow link.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(3);
/// The least time between two leadership transfers for a full volume. The new leader may soon be full too, so this
/// bounds how often leadership moves in a nearly full cluster.
pub(crate) const FULL_VOLUME_TRANSFER_INTERVAL: Duration = Duration::from_secs(5);
/// The number of log entries that are kept behind a snapshot, so that a slightly lagging follower needs no snapshot.
const ENTRIES_KEPT: u64 = 64;
/// Bytes of commands in one append request. This bounds the wait of other partitions on the same connection.
pub(crate) const APPEND_BYTES_MAX: usize = 256 * 1024;
/// The most append requests in flight to one follower.
pub(crate) const PIPELINE_MAX: usize = 64;
/// Bytes of append requests in flight to one follower at which sending pauses. This keeps the follower's queues short.
pub(crate) const PIPELINE_BYTES_MAX: usize = 1024 * 1024;
/// How long a commit notice waits for entries that would carry the commit index too.
pub(crate) const COMMIT_NOTICE_DELAY_MAX: Duration = Duration::from_millis(1);
/// How long a linearizable read waits for a follower to apply what the leader has committed. The leader serves it then.
pub(crate) const FOLLOWER_READ_WAIT_MAX: Duration = Duration::from_millis(5);
/// The most entries in one append request.
const APPEND_ENTRIES_MAX: u64 = 1024;
/// The length of the queue of openraft's core. Flow control bounds proposals earlier, so this only has to be ample.
const API_QUEUE: u64 = 8 * 1024;
/// The length of the queue of notifications to openraft's core. The core sends some itself, so the queue must never
/// fill.
const NOTIFICATION_QUEUE: u64 = 16 * 1024;
/// How long either side of a snapshot transfer waits for progress, whatever the snapshot's size. A slow network takes
/// seconds for one chunk.
pub(crate) const SNAPSHOT_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The most chunks that are sent but not yet written by the receiver. This allows 50 MB/s at a round-trip time of 20
/// ms.
pub(crate) const SNAPSHOT_CHUNKS_IN_FLIGHT: u64 = 4;
/// The most responses of a snapshot transfer that are queued for the sender.
pub(crate) const SNAPSHOT_RESPONSES_MAX: usize = 8;
/// How long a snapshot counts as being sent after the receiver's last response. The receiver may reconnect and resume.
pub(crate) const SNAPSHOT_LINGER: Duration = Duration::from_secs(20);
/// How long the received part of a snapshot is kept after an interrupted transfer.
pub(crate) const PARTIAL_SNAPSHOT_TTL: Duration = Duration::from_secs(600);

const _: () = assert!(SNAPSHOT_LINGER.as_secs() > SNAPSHOT_IDLE_TIMEOUT.as_secs());

/// The share of a lease that a leader uses. The members' clock rates may differ by a tenth.
const USED_PERCENT: u32 = 90;
/// A jump of the boot-time clock against Raft's clock by more than this counts as a suspension of the machine.
pub(crate) const SUSPENDED_MS: u64 = 20;

/// Returns the part of a lease that is safe to use, given clock drift and suspensions that are too short to detect.
pub(crate) fn usable_lease(length: Duration) -> Duration {
    (length * USED_PERCENT / 100).saturating_sub(Duration::from_millis(SUSPENDED_MS))
}

/// Returns how long the response to an append of this size may take, once the previous append is answered.
pub(crate) fn append_timeout(bytes: usize) -> Duration {
    STALL_TIMEOUT + Duration::from_secs((bytes / APPEND_RATE_MIN) as u64)
}

/// Extends a timer that is meant for a fast network by two measured round trips.
pub(crate) fn with_round_trips(timer: Duration, round_trip: Duration) -> Duration {
    timer + 2 * round_trip.min(ROUND_TRIP_MAX)
}

/// Returns what remains of a timeout that started at `since`.
pub(crate) fn remaining(since: tokio::time::Instant, timeout: Duration) -> Duration {
    timeout.saturating_sub(since.elapsed())
}

/// Returns openraft's configuration for one partition.
pub(crate) fn config(name: String, timing: &Timing) -> Result<Config, ConfigError> {
    Config {
        cluster_name: name,
        heartbeat_interval: timing.heartbeat_ms,
        election_timeout_min: timing.election_min_ms,
        election_timeout_max: timing.election_max_ms,
        max_payload_entries: APPEND_ENTRIES_MAX,
        max_append_entries: Some(APPEND_ENTRIES_MAX),
        // `Replica::count_applied` triggers snapshots, by commands and bytes.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: ENTRIES_KEPT,
        purge_batch_size: ENTRIES_KEPT,
        // `raft/leadership.rs` triggers the heartbeats, and decides when a replica may campaign.
        enable_tick: false,
        enable_elect: false,
        api_channel_size: Some(API_QUEUE),
        api_batch_capacity: Some(APPEND_ENTRIES_MAX),
        notification_channel_size: Some(NOTIFICATION_QUEUE),
        state_machine_channel_size: Some(64),
        // These statistics are unused, and would take 150 kB per partition.
        log_stage_capacity: Some(1),
        // Followers flush while the leader flushes.
        broadcast_submitted_on_append: Some(true),
        enable_pre_vote: Some(true),
        // A restarted leader might serve an older state than it served before the restart.
        enable_leader_restore: Some(false),
        backoff: Some(timing.backoff()),
        ..Config::default()
    }
    .validate()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [Timing; 3] = [Timing::NORMAL, Timing::FAST, Timing::SLOW];

    #[test]
    fn openraft_accepts_all_timings() {
        for timing in ALL {
            let config = config("p".to_owned(), &timing).unwrap_or_else(|error| panic!("{timing:?}: {error}"));
            assert_eq!(config.election_timeout_max, timing.election_max_ms);
        }
    }

    #[test]
    fn every_timing_of_the_configuration_has_its_timers() {
        assert_eq!(config::Timing::ALL.map(Timing::from), ALL);
        assert_eq!(Timing::from(config::Timing::default()), Timing::default());
    }

    #[test]
    fn a_lost_heartbeat_costs_neither_leadership_nor_the_read_lease() {
        for timing in ALL {
            assert!(timing.lease() > timing.heartbeat() * 3, "{timing:?}");
            assert!(usable_lease(timing.lease()) > timing.heartbeat() * 2, "{timing:?}");
        }
    }

    #[test]
    fn elections_are_timed_before_the_lease_of_a_silent_leader_ends() {
        for timing in ALL {
            // The ticker's next tick detects the silence, and starts openraft's timer.
            let silence = timing.heartbeat() * (u32::try_from(SILENT_HEARTBEATS).expect("it is small") + 1);
            assert!(silence <= timing.lease(), "{timing:?}");
        }
    }

    #[test]
    fn a_failover_takes_as_long_as_the_documentation_says() {
        let longest = |timing: Timing| (timing.lease() * 2).as_millis();
        assert_eq!(ALL.map(longest), [800, 200, 1_600]);
        for timing in ALL {
            assert!(timing.failover_max() > timing.lease() * 3, "{timing:?}: there is time for a split vote");
            assert!(timing.lease() <= LEASE_MAX, "{timing:?}: the holdoff of a restarted voter covers every lease");
        }
    }
}
