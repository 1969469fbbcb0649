//! One timer for all partitions of a process.
//!
//! With the ticker, all leaders send their heartbeats at the same moment, so the heartbeats to one peer share a
//! message. openraft's election timer runs only while no leader is heard from (see `raft::leadership`).
//!
//! An idle process spends its CPU on waking up. So other periodic work waits with [`Ticker::next_multiple`], and shares
//! the wake-ups of the ticks.

use std::time::Duration;

use coterie_env::Env;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::timing::Timing;

/// Ticks once per heartbeat interval, until all clones are dropped. Clones share the timer.
#[derive(Clone, Debug)]
pub struct Ticker {
    timing: Timing,
    started: Instant,
    ticks: watch::Receiver<u64>,
}

impl Ticker {
    /// Starts the timer.
    pub fn start(env: &Env, timing: Timing) -> Self {
        let (sender, ticks) = watch::channel(0);
        let (period, started) = (timing.heartbeat(), Instant::now());
        let task = async move {
            while !sender.is_closed() {
                // Ticks that are missed during a process pause are skipped.
                sleep_until(next_multiple(started, period)).await;
                sender.send_modify(|ticks| *ticks += 1);
            }
        };
        env.spawn.spawn("ticker", Box::pin(task));
        Self { timing, started, ticks }
    }

    /// Returns a timer that never ticks, for a process without replicas.
    pub fn without_ticks(timing: Timing) -> Self {
        Self { timing, started: Instant::now(), ticks: watch::channel(0).1 }
    }

    /// Waits until the time since the start is the next multiple of `period`, which takes at most one period.
    pub fn next_multiple(&self, period: Duration) -> Sleep {
        sleep_until(next_multiple(self.started, period))
    }

    /// Returns the timers, which are the same on all replicas.
    pub(crate) fn timing(&self) -> Timing {
        self.timing
    }

    /// Waits for the next tick.
    pub(crate) async fn tick(&mut self) {
        if self.ticks.changed().await.is_err() {
            // The timer stops only when the process does.
            std::future::pending::<()>().await;
        }
    }
}

fn next_multiple(started: Instant, period: Duration) -> Instant {
    let now = Instant::now();
    let passed = Duration::from_nanos_u128((now - started).as_nanos() % period.as_nanos());
    now + (period - passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn periods_end_together_whenever_their_waits_begin() {
        let (started, ms) = (Instant::now(), Duration::from_millis);
        assert_eq!(next_multiple(started, ms(100)), started + ms(100));
        tokio::time::advance(ms(437)).await;
        assert_eq!([50, 100, 500].map(|period| next_multiple(started, ms(period)) - started), [450, 500, 500].map(ms));
    }
}
