//! Spreads what all client sidecars of a cluster must do at once, such as a reconnect or a retry.
//!
//! ```text
//!            ├──── period ────┤
//! client A   ▲                ▲                ▲
//! client B        ▲                ▲                ▲
//! client C              ▲                ▲                ▲
//! ```
//!
//! Each client has one slot in a period, and recovers only in its slots. So it wakes once for all its retries, and the
//! fleet asks no more of a member than that can serve. The period grows with the fleet. On a member it is zero.
//!
//! After a change of leaders or members, a broken watch or a missed ping, the members are likely to be *busy* with the whole fleet. A
//! client then waits longer for their responses. Otherwise a fleet would add pings, tunnels and repeated calls to their
//! work, and keep them busy for good.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use crate::base::limits;

/// The slots of this sidecar. Clones share them.
#[derive(Clone)]
pub(crate) struct Spread {
    period_ms: Arc<AtomicU64>,
    period_max_ms: u64,
    /// Counted from `started`.
    busy_until_ms: Arc<AtomicU64>,
    started: Instant,
    /// A random number that places the slot in the period.
    phase: u64,
}

impl Spread {
    pub(super) fn new(phase: u64, period_max_ms: u64) -> Self {
        Self { period_ms: Arc::default(), period_max_ms, busy_until_ms: Arc::default(), started: Instant::now(), phase }
    }

    pub(crate) fn set_period_ms(&self, period_ms: u64) {
        self.period_ms.store(period_ms.min(self.period_max_ms), Ordering::Relaxed);
    }

    pub(crate) fn period(&self) -> Duration {
        Duration::from_millis(self.period_ms.load(Ordering::Relaxed))
    }

    /// Returns whether the cluster has enough client sidecars to keep its members busy.
    pub(crate) fn is_fleet(&self) -> bool {
        self.period_ms.load(Ordering::Relaxed) >= limits::FLEET_CLIENTS_MIN as u64 * limits::SPREAD_MS_PER_CLIENT
    }

    /// Returns the time until the first slot that is at least `pause` away.
    pub(crate) fn slot_after(&self, pause: Duration) -> Duration {
        self.slot_within(self.period(), pause)
    }

    /// Like [`Self::slot_after`], with a period of its own.
    pub(crate) fn slot_within(&self, period: Duration, pause: Duration) -> Duration {
        let period = period.as_nanos();
        let Some(slot) = u128::from(self.phase).checked_rem(period) else { return pause };
        let position = (self.started.elapsed() + pause).as_nanos() % period;
        pause + Duration::from_nanos_u128((slot + period - position) % period)
    }

    /// Like [`Self::slot_after`], after the loss of a member. A large fleet first leaves the others time for their election.
    pub(crate) fn slot_after_election(&self, pause: Duration) -> Duration {
        self.slot_after(pause.max(self.period().min(Duration::from_millis(limits::ELECTION_QUIET_MS_MAX))))
    }

    /// Notes that the members are likely to be busy for some periods.
    pub(crate) fn expect_busy(&self) {
        let until = self.started.elapsed() + self.period() * limits::BUSY_PERIODS;
        self.busy_until_ms.store(u64::try_from(until.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Returns how much longer than usual a member may take to respond.
    pub(crate) fn patience(&self) -> Duration {
        let is_busy = self.started.elapsed() < Duration::from_millis(self.busy_until_ms.load(Ordering::Relaxed));
        if is_busy { self.period() * limits::PATIENCE_PERIODS } else { Duration::ZERO }
    }

    /// Returns how long it may take to open a connection, or to answer a ping.
    pub(super) fn stall_timeout(&self) -> Duration {
        self.open_timeout().max(Duration::from_millis(limits::STALL_MS))
    }

    /// Returns how long a member may be silent while a stream is opened.
    pub(crate) fn open_timeout(&self) -> Duration {
        Duration::from_millis(limits::PEER_CONNECT_MS_MAX) + self.period() + self.patience()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[tokio::test(start_paused = true)]
    async fn retries_share_a_slot_and_a_member_has_none() {
        let spread = Spread::new(300_000_000, 1_000);
        assert_eq!(spread.slot_after_election(20 * MS), 20 * MS);

        spread.set_period_ms(8_000);
        assert_eq!([0, 20, 300, 301].map(|pause| spread.slot_after(pause * MS).as_millis()), [300, 300, 300, 1_300]);
        tokio::time::advance(400 * MS).await;
        assert_eq!((spread.slot_after(20 * MS), spread.slot_after_election(20 * MS)), (900 * MS, 1_900 * MS));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_is_patient_only_while_the_members_are_likely_to_be_busy() {
        let spread = Spread::new(0, 1_000);
        spread.set_period_ms(1_000);
        assert_eq!(spread.patience(), Duration::ZERO);

        spread.expect_busy();
        tokio::time::advance(7_999 * MS).await;
        assert_eq!(spread.patience(), 2_000 * MS);
        tokio::time::advance(MS).await;
        assert_eq!(spread.patience(), Duration::ZERO);
    }
}
