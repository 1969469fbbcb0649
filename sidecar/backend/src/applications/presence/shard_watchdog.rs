//! Detects an application that has stopped asking for its shards.
//!
//! The kernel keeps the stream of a frozen process open. Its member would keep shards that nobody works on, and get more.

use std::time::Duration;

use tokio::sync::Notify;

/// Silence is counted in ticks, so a pause of this sidecar counts as one tick, however long it is.
const TICK_MS: u64 = 1_000;
/// SDKs ask at least once a second. This outlasts a long garbage collection, or a spike of load.
const SILENCE_MS_MIN: u64 = 15_000;
/// A longer session timeout says that longer pauses are expected.
const SILENT_SESSION_TIMEOUTS: u64 = 3;

/// Watches the `SelfShards` calls of one member.
#[derive(Default)]
pub(super) struct ShardWatchdog {
    called: Notify,
}

impl ShardWatchdog {
    pub(super) fn record_call(&self) {
        self.called.notify_one();
    }

    /// Waits for a first call, and then for too long a silence. Returns its length in milliseconds.
    pub(super) async fn wait_for_silence(&self, session_timeout_ms: u64) -> u64 {
        let limit_ms = SILENCE_MS_MIN.max(SILENT_SESSION_TIMEOUTS * session_timeout_ms);
        self.called.notified().await;

        let mut silent_ms = 0;
        while silent_ms < limit_ms {
            let call = tokio::time::timeout(Duration::from_millis(TICK_MS), self.called.notified()).await;
            silent_ms = if call.is_ok() { 0 } else { silent_ms + TICK_MS };
        }
        silent_ms
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::{advance, timeout};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_last_call_and_not_before_the_first() {
        for (session_timeout_ms, limit_ms) in [(1_000, 15_000), (5_000, 15_000), (20_000, 60_000)] {
            let watchdog = ShardWatchdog::default();
            let mut silence = pin!(watchdog.wait_for_silence(session_timeout_ms));
            timeout(HOUR, &mut silence).await.expect_err("it has never called");

            for _ in 0..3 {
                watchdog.record_call();
                timeout(Duration::from_millis(limit_ms - 500), &mut silence).await.expect_err("it is not yet due");
            }
            assert_eq!(timeout(Duration::from_secs(1), silence).await, Ok(limit_ms));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_sidecar_is_no_silence_of_the_application() {
        let watchdog = ShardWatchdog::default();
        let mut silence = pin!(watchdog.wait_for_silence(5_000));
        watchdog.record_call();
        timeout(Duration::from_secs(1), &mut silence).await.expect_err("it has just called");

        advance(HOUR).await;
        timeout(Duration::from_secs(10), silence).await.expect_err("it has time to call again");
    }
}
