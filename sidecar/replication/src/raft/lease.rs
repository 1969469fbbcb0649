//! The leader's lease: when a leader may serve reads without contacting its followers.
//!
//! A voter that has acknowledged a leader neither votes nor campaigns for one lease. So a leader with acknowledgements
//! from a majority knows that no other leader exists until one lease after it *sent* the acknowledged appends. It uses
//! slightly less than that, because clocks run at different rates. Three events break this rule:
//!
//! | event | problem | remedy |
//! |---|---|---|
//! | a voter restarts | it has forgotten which leader it acknowledged | it neither votes nor campaigns for the longest lease ([`VoteHoldoff`]) |
//! | leadership is transferred | voters stop waiting on the leader's request, which may arrive late | no read uses the lease for the rest of that term |
//! | the machine is suspended | Raft's clock stops meanwhile | acknowledgements from before the suspension are ignored |
//!
//! All replicas must use the same lease length, so the sidecar's identity check rejects members with different timers.
//! A voter that restarts with different timers has acknowledged leaders under the old ones. Its holdoff is therefore
//! the longest lease of any timing.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_env::Clock;
use coterie_mutants::{Mutant, Point, is_on, rarely};
use tokio::sync::watch;
use tokio::time::Instant;

use super::acks::Acks;
use crate::timing::{LEASE_MAX, SUSPENDED_MS, usable_lease};

/// The state of a leader's lease.
#[derive(Debug)]
pub(crate) struct Lease {
    /// Set while the leader lets its followers' leases expire. See [`crate::Timing::pauses_heartbeats`].
    pub(crate) are_heartbeats_paused: watch::Sender<bool>,
    /// The highest commit index that was sent to a follower, which may have applied it before this leader has.
    pub(crate) announced_commit: AtomicU64,
    pub(super) acks: watch::Sender<Acks>,
    length: Duration,
    created: Instant,
    /// The last term in which a leadership transfer was attempted.
    revoked_term: AtomicU64,
    awake: Mutex<AwakePeriod>,
}

/// The time since which the machine has not been suspended.
#[derive(Clone, Copy, Debug)]
struct AwakePeriod {
    since: Instant,
    /// How far the clock that runs through suspensions is ahead of Raft's clock.
    ahead_ms: u64,
}

impl Lease {
    pub(crate) fn new(length: Duration, clock: &dyn Clock) -> Self {
        let created = Instant::now();
        let awake = Mutex::new(AwakePeriod { since: created, ahead_ms: clock.monotonic_ms() });
        Self {
            are_heartbeats_paused: watch::Sender::default(),
            announced_commit: AtomicU64::new(0),
            acks: watch::Sender::default(),
            length,
            created,
            revoked_term: AtomicU64::new(0),
            awake,
        }
    }

    /// Revokes the lease for the rest of `term`, before a leadership transfer. Terms start at 1.
    pub(crate) fn revoke(&self, term: u64) {
        if !is_on(Mutant::KeepLeaseOnTransfer) {
            self.revoked_term.fetch_max(term, Ordering::SeqCst);
        }
    }

    /// Returns whether the leader of `term` is the only leader, given that the newest append that a majority
    /// acknowledged was sent `age` ago.
    pub(crate) fn holds(&self, term: u64, age: Duration, clock: &dyn Clock) -> bool {
        !rarely(Point::ReadConfirmed)
            && age < usable_lease(self.length)
            && age < self.awake_for(clock)
            && self.revoked_term.load(Ordering::SeqCst) < term
    }

    fn awake_for(&self, clock: &dyn Clock) -> Duration {
        let now = Instant::now();
        let passed = u64::try_from(now.saturating_duration_since(self.created).as_millis()).unwrap_or(u64::MAX);
        let ahead_ms = clock.monotonic_ms().saturating_sub(passed);
        let mut awake = self.awake.lock().expect("the lock is not poisoned");
        if ahead_ms > awake.ahead_ms + SUSPENDED_MS {
            *awake = AwakePeriod { since: now, ahead_ms };
        }
        now.saturating_duration_since(awake.since)
    }
}

/// Keeps a restarted voter from voting and campaigning, because it may have acknowledged a leader before the restart.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VoteHoldoff {
    until: Instant,
}

impl VoteHoldoff {
    pub(crate) fn now() -> Self {
        Self { until: Instant::now() + LEASE_MAX }
    }

    /// Returns an expired holdoff, for a replica that has never acknowledged a leader.
    pub(crate) fn never() -> Self {
        Self { until: Instant::now() }
    }

    /// Returns whether the replica must still refrain from voting and campaigning.
    pub(crate) fn is_active(&self) -> bool {
        Instant::now() < self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(400);

    /// A clock that can advance while the runtime's clock is stopped.
    #[derive(Default)]
    struct ManualClock(AtomicU64);

    impl Clock for ManualClock {
        fn monotonic_ms(&self) -> u64 {
            self.0.load(Ordering::SeqCst)
        }

        fn wall_ms(&self) -> u64 {
            0
        }
    }

    async fn advance(clock: &ManualClock, ms: u64) {
        tokio::time::advance(Duration::from_millis(ms)).await;
        clock.0.fetch_add(ms, Ordering::SeqCst);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_holds_for_less_than_voters_wait() {
        let clock = ManualClock::default();
        let lease = Lease::new(LEASE, &clock);
        advance(&clock, 1).await;
        let acked = Instant::now();
        advance(&clock, 339).await;
        assert!(lease.holds(1, acked.elapsed(), &clock));
        advance(&clock, 1).await;
        assert!(!lease.holds(1, acked.elapsed(), &clock));
    }

    #[tokio::test(start_paused = true)]
    async fn a_leadership_transfer_revokes_the_lease_for_its_term() {
        let clock = ManualClock::default();
        let lease = Lease::new(LEASE, &clock);
        advance(&clock, 1).await;
        lease.revoke(3);
        assert!(!lease.holds(3, Duration::ZERO, &clock), "voters may have received the transfer request");
        assert!(lease.holds(4, Duration::ZERO, &clock));
    }

    #[tokio::test(start_paused = true)]
    async fn acknowledgements_from_before_a_suspension_are_ignored() {
        let clock = ManualClock::default();
        let lease = Lease::new(LEASE, &clock);
        advance(&clock, 50).await;
        let acked = Instant::now();
        assert!(lease.holds(1, acked.elapsed(), &clock));
        clock.0.fetch_add(5_000, Ordering::SeqCst);
        assert!(!lease.holds(1, acked.elapsed(), &clock));
        advance(&clock, 10).await;
        assert!(!lease.holds(1, acked.elapsed(), &clock), "nor later");
        let acked = Instant::now();
        advance(&clock, 10).await;
        assert!(lease.holds(1, acked.elapsed(), &clock));
    }

    #[tokio::test(start_paused = true)]
    async fn a_restarted_voter_does_not_vote_for_the_longest_lease() {
        let holdoff = VoteHoldoff::now();
        tokio::time::advance(LEASE_MAX - Duration::from_millis(1)).await;
        assert!(holdoff.is_active());
        tokio::time::advance(Duration::from_millis(1)).await;
        assert!(!holdoff.is_active());
        assert!(!VoteHoldoff::never().is_active());
    }
}
