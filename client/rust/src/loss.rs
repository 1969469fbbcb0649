//! Tells why a leadership, a shard, a lock or a task was lost.

use std::time::Duration;

use crate::clock::Deadline;

/// The `tracing` target of the warnings about a lost leadership, shard, lock or task, and about work that hangs or
/// waits for its group.
pub const LOSS_LOG_TARGET: &str = "coterie_client::loss";

pub(crate) const CONSUMER_ENDED: &str = "the consumer's stream has ended";
pub(crate) const HOLD_ENDED: &str = "the task's hold has ended";
pub(crate) const MEMBERSHIP_ENDED: &str = "the membership or its connection has ended";
pub(crate) const NO_QUORUM: &str = "the sidecar has no quorum";
pub(crate) const NO_RESPONSE: &str = "the sidecar did not respond";
pub(crate) const RELEASE_TIMED_OUT: &str = "the release timeout has passed";

/// The timeout of a confirmation, with room for a late timer.
const CALL_TIME_MAX: Duration = Duration::from_millis(1_250);
/// As a validity runs out, confirmations are more frequent than this.
const RECENT: Duration = Duration::from_millis(500);
/// A process that wakes may finish a call that predates its pause, and only learn of the loss from the next one.
const PAUSE_REMEMBERED: Duration = Duration::from_secs(2);

/// The last call that was to confirm a claim.
pub(crate) struct LastConfirmation {
    ended: Deadline,
    is_answered: bool,
    next_in: Duration,
    /// The length of this process's last pause, and until when it explains a loss.
    pause: Option<(Duration, Deadline)>,
}

impl LastConfirmation {
    /// Starts with a claim that was just granted, and the longest wait before the first call.
    pub(crate) fn new(next_in: Duration) -> Self {
        Self { ended: Deadline::now(), is_answered: true, next_in, pause: None }
    }

    /// Records a call that has just ended, and the longest wait before the next.
    pub(crate) fn record(&mut self, is_answered: bool, next_in: Duration) {
        *self = Self { ended: Deadline::now(), is_answered, next_in, pause: self.recent_pause() };
    }

    /// Returns why the validity has run out.
    pub(crate) fn explain_lapse(&self) -> String {
        let is_responding = self.is_answered && self.ended.elapsed() < RECENT;
        self.explain(if is_responding { NO_QUORUM } else { NO_RESPONSE })
    }

    /// Returns `cause`, unless this process has missed a call, which explains whatever followed.
    pub(crate) fn explain(&self, cause: &str) -> String {
        match self.recent_pause() {
            Some((length, _)) => format!("the process or its runtime was blocked for {} ms", length.as_millis()),
            None => cause.to_owned(),
        }
    }

    fn recent_pause(&self) -> Option<(Duration, Deadline)> {
        match self.ended.elapsed().saturating_sub(self.next_in) {
            late if late > CALL_TIME_MAX => Some((late, Deadline::now().after(PAUSE_REMEMBERED))),
            _ => self.pause.filter(|(_, until)| !until.is_past()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_explains_a_loss_that_shows_after_the_next_call() {
        let mut last = LastConfirmation::new(Duration::ZERO);
        // plays a frozen process
        std::thread::sleep(CALL_TIME_MAX + Duration::from_millis(10));

        last.record(true, Duration::MAX);
        assert!(last.explain(CONSUMER_ENDED).contains("was blocked for"));

        last.pause = last.pause.map(|(length, _)| (length, Deadline::now()));
        assert_eq!(last.explain(CONSUMER_ENDED), CONSUMER_ENDED);
    }
}
