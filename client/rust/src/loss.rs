//! Tells why a leadership, a shard, a lock or a task was lost.

use std::time::Duration;

use crate::clock::Deadline;

/// The `tracing` target of the warnings about a lost leadership, shard, lock or task, and about work that hangs.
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

/// The last call that was to confirm a claim.
pub(crate) struct LastConfirmation {
    ended: Deadline,
    is_answered: bool,
    next_in: Duration,
}

impl LastConfirmation {
    /// Records a call that has just ended, and the longest pause before the next.
    pub(crate) fn new(is_answered: bool, next_in: Duration) -> Self {
        Self { ended: Deadline::now(), is_answered, next_in }
    }

    /// Returns why the validity has run out.
    pub(crate) fn explain_lapse(&self) -> String {
        let is_responding = self.is_answered && self.ended.elapsed() < RECENT;
        self.explain(if is_responding { NO_QUORUM } else { NO_RESPONSE })
    }

    /// Returns `cause`, unless this process has missed a call, which explains whatever followed.
    pub(crate) fn explain(&self, cause: &str) -> String {
        match self.ended.elapsed().saturating_sub(self.next_in) {
            late if late > CALL_TIME_MAX => {
                format!("the process or its runtime was blocked for {} ms", late.as_millis())
            }
            _ => cause.to_owned(),
        }
    }
}
