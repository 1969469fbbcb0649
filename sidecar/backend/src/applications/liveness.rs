//! The rule for signs of life: a claim passes on when its application stops confirming it.
//!
//! The kernel keeps the connections of a frozen process open, so an open stream shows only that the process exists.
//!
//! | claim | is confirmed by | tolerance | afterwards |
//! |---|---|---|---|
//! | a lock, or a member with a lease | a renewal | its time to live | it ends |
//! | a leadership | `Self` | the session timeout | the member is suspended |
//! | a member's shards | `SelfShards` | [`worker_tolerance_ms`] | the member leaves |
//! | a consumer's tasks | a start, a heartbeat, an extension or a settlement | [`worker_tolerance_ms`] | the consumer ends |

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_env::Clock;
use coterie_mutants::{Mutant, is_on};

/// SDKs confirm at least once a second. This outlasts a long garbage collection, or a spike of load.
const WORKER_TOLERANCE_MS_MIN: u64 = 15_000;
/// A longer session timeout says that longer pauses are expected.
const WORKER_SESSION_TIMEOUTS: u64 = 3;
/// A timer that is later than this shows a pause of the sidecar itself, during which it could read no confirmation.
const OWN_PAUSE_MS_MIN: u64 = 250;

/// Returns the default tolerance for shards and tasks, which cost more to move than a leadership.
pub(super) fn worker_tolerance_ms(session_timeout_ms: u64) -> u64 {
    WORKER_TOLERANCE_MS_MIN.max(WORKER_SESSION_TIMEOUTS * session_timeout_ms)
}

/// The confirmations of one claim.
pub(super) struct Liveness {
    clock: Arc<dyn Clock>,
    tolerance_ms: u64,
    state: Mutex<LivenessState>,
}

struct LivenessState {
    until_ms: u64,
    has_lapsed: bool,
    /// Whether a pause of the sidecar has extended this silence.
    is_extended: bool,
}

impl Liveness {
    /// Begins with a confirmation.
    pub(super) fn new(clock: &Arc<dyn Clock>, tolerance_ms: u64) -> Self {
        let state =
            LivenessState { until_ms: clock.monotonic_ms() + tolerance_ms, has_lapsed: false, is_extended: false };
        Self { clock: Arc::clone(clock), tolerance_ms, state: Mutex::new(state) }
    }

    pub(super) fn tolerance_ms(&self) -> u64 {
        self.tolerance_ms
    }

    /// Returns the monotonic time before which the claim does not lapse.
    pub(super) fn until_ms(&self) -> u64 {
        self.state().until_ms
    }

    pub(super) fn has_lapsed(&self) -> bool {
        self.state().has_lapsed
    }

    /// Records a sign of life. Returns false if it comes too late.
    pub(super) fn confirm(&self) -> bool {
        self.confirm_for(0)
    }

    /// Like [`Liveness::confirm`], and tolerates at least this much silence afterwards.
    pub(super) fn confirm_for(&self, tolerance_ms: u64) -> bool {
        let mut state = self.state();
        if !state.has_lapsed {
            let until_ms = self.clock.monotonic_ms().saturating_add(tolerance_ms.max(self.tolerance_ms));
            (state.until_ms, state.is_extended) = (state.until_ms.max(until_ms), false);
        }
        !state.has_lapsed
    }

    /// Takes back what [`Liveness::confirm_for`] has granted beyond this tolerance, and beyond `promised_until_ms`.
    pub(super) fn shorten(&self, tolerance_ms: u64, promised_until_ms: u64) {
        let until_ms = self.clock.monotonic_ms().saturating_add(tolerance_ms.max(self.tolerance_ms));
        let mut state = self.state();
        state.until_ms = state.until_ms.min(until_ms.max(promised_until_ms));
    }

    /// Begins anew, after a time in which the application had nothing to confirm.
    pub(super) fn restart(&self) {
        let mut state = self.state();
        *state = LivenessState {
            until_ms: self.clock.monotonic_ms() + self.tolerance_ms,
            has_lapsed: false,
            is_extended: false,
        };
    }

    /// Waits for too long a silence. A claim lapses only in this call.
    pub(super) async fn wait_for_lapse(&self) {
        if is_on(Mutant::IgnoreSilence) {
            return std::future::pending().await;
        }
        while let Some(left_ms) = self.check() {
            tokio::time::sleep(Duration::from_millis(left_ms.min(self.tolerance_ms))).await;
        }
    }

    /// Returns the time that is left, or lets the claim lapse.
    fn check(&self) -> Option<u64> {
        let mut state = self.state();
        let now_ms = self.clock.monotonic_ms();

        let late_ms = now_ms.saturating_sub(state.until_ms);
        if late_ms >= OWN_PAUSE_MS_MIN && !state.is_extended && !state.has_lapsed {
            (state.until_ms, state.is_extended) = (now_ms + late_ms.min(self.tolerance_ms), true);
        }

        state.has_lapsed |= state.until_ms <= now_ms;
        (!state.has_lapsed).then(|| state.until_ms - now_ms)
    }

    fn state(&self) -> MutexGuard<'_, LivenessState> {
        self.state.lock().expect("no panic while the lock is held")
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::{Instant, advance, timeout};

    use super::*;

    const TOLERANCE: Duration = Duration::from_secs(15);
    const SECOND: Duration = Duration::from_secs(1);
    const HOUR: Duration = Duration::from_secs(3_600);

    struct PausedClock(Instant);

    impl Clock for PausedClock {
        fn monotonic_ms(&self) -> u64 {
            self.0.elapsed().as_millis() as u64
        }

        fn wall_ms(&self) -> u64 {
            self.monotonic_ms()
        }
    }

    fn liveness() -> Liveness {
        Liveness::new(&(Arc::new(PausedClock(Instant::now())) as Arc<dyn Clock>), TOLERANCE.as_millis() as u64)
    }

    #[test]
    fn workers_may_be_silent_for_three_session_timeouts_and_at_least_15_seconds() {
        assert_eq!([1_000, 5_000, 20_000].map(worker_tolerance_ms), [15_000, 15_000, 60_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_last_confirmation_and_a_lapse_lasts_until_a_restart() {
        let liveness = liveness();
        let mut lapse = pin!(liveness.wait_for_lapse());
        for _ in 0..3 {
            assert!(liveness.confirm());
            timeout(TOLERANCE - SECOND / 2, &mut lapse).await.expect_err("it is not yet due");
        }
        timeout(SECOND, lapse).await.expect("it is due");

        assert!(!liveness.confirm());
        liveness.restart();
        assert!(liveness.confirm());
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_sidecar_is_no_silence_of_the_application_but_extends_it_only_once() {
        let liveness = liveness();
        let mut lapse = pin!(liveness.wait_for_lapse());
        timeout(SECOND, &mut lapse).await.expect_err("it has just confirmed");

        advance(HOUR).await;
        timeout(10 * SECOND, &mut lapse).await.expect_err("it has time to confirm again");
        advance(HOUR).await;
        timeout(SECOND, lapse).await.expect("it has had that time");
    }
}
