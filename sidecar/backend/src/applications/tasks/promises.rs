//! Tells the holder of a task how long no other consumer gets it.

use std::time::Duration;

use coterie_core::TaskId;

use super::{QueueAddress, Tasks};
use crate::applications::sessions::claim::wait_out;
use crate::base::limits::BACKOFF_MS_MAX;

impl Tasks {
    /// Promises an attempt to its holder until `until_ms` (monotonic), bounded by the session's deadline. Returns the
    /// promised milliseconds; 0 if no local consumer holds the attempt.
    pub fn promise(&self, address: &QueueAddress, task: TaskId, attempt: u32, until_ms: u64) -> u64 {
        let mut feeds = self.feeds();
        let consumers = feeds.get_mut(address).into_iter().flat_map(|feed| feed.consumers.values_mut());
        for consumer in consumers {
            let session_until_ms = consumer.session.borrow().valid_until_ms;
            let promised_ms = until_ms.min(session_until_ms).min(self.0.promise_limit.get());
            if let Some(delivered) = consumer.attempt_mut(task, attempt) {
                delivered.promised_until_ms = delivered.promised_until_ms.max(promised_ms);
                let now_ms = self.0.env.clock.monotonic_ms();
                let extended_ms = if until_ms == u64::MAX { promised_ms } else { until_ms };
                let is_in_time = consumer.confirm_extension(task, extended_ms, now_ms);
                return if is_in_time { promised_ms.saturating_sub(now_ms) } else { 0 };
            }
        }
        0
    }

    /// Records that the holder has settled an attempt, which ends its promise.
    pub fn mark_settled(&self, address: &QueueAddress, task: TaskId, attempt: u32) {
        if let Some(feed) = self.feeds().get_mut(address) {
            feed.consumers.values_mut().for_each(|consumer| consumer.settle(task, attempt));
        }
    }

    /// Waits until every holder's promise has ended or its attempt is settled. No later time is promised after this
    /// call, so it takes at most one session timeout.
    pub async fn wait_out(&self) {
        wait_out(|| {
            let feeds = self.feeds();
            let consumers = feeds.values().flat_map(|feed| feed.consumers.values());
            let promises =
                consumers.flat_map(|consumer| consumer.delivered.values()).map(|delivered| delivered.promised_until_ms);
            let left_ms = self.0.promise_limit.freeze(promises, self.0.env.clock.monotonic_ms());
            // Polling keeps a notification off the path of every ack.
            (left_ms, tokio::time::sleep(Duration::from_millis(BACKOFF_MS_MAX)))
        })
        .await;
    }
}
