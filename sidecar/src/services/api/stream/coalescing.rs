//! Delays results briefly, so that they share a message with later ones.
//!
//! A message costs as much as several operations, for both sender and reader. So results wait while more of the
//! stream's reads and writes are in flight than are completed, for at most [`COALESCE_DELAY_MAX`]. A lone operation never
//! waits. Any other result, such as an event or a lock, ends the wait. A wait that gains nothing shows that operations
//! are slow, so the next messages are sent at once.
//!
//! A receiver that sends several replies at once is busy, and more messages for it are likely. The results of those
//! replies wait in the same way.

use std::pin::Pin;
use std::task::Context;

use tokio::time::Sleep;

use crate::base::limits::COALESCE_DELAY_MAX;

/// How many messages are sent without delay after a wait that gained nothing.
const UNDELAYED_MESSAGES: usize = 64;

/// Counts the reads and writes that are in flight, and those that are completed and unsent.
#[derive(Default)]
pub(super) struct ResultCoalescer {
    in_flight: usize,
    completed: usize,
    /// The unsent results of replies.
    replies: usize,
    /// The end of the current wait, and the number of results when it started.
    until: Option<(Pin<Box<Sleep>>, usize)>,
    /// How many more messages are sent without delay.
    undelayed: usize,
}

impl ResultCoalescer {
    /// Counts reads and writes that are sent to their partitions.
    pub(super) fn started(&mut self, count: usize) {
        self.in_flight += count;
    }

    /// Counts reads and writes that have completed.
    pub(super) fn completed(&mut self, count: usize) {
        self.in_flight -= count;
        self.completed += count;
    }

    /// Counts writes that are done and whose results come later, such as submissions that wait for a consumer.
    pub(super) fn left(&mut self, count: usize) {
        self.in_flight -= count;
    }

    /// Counts the result of a reply.
    pub(super) fn replied(&mut self) {
        self.replies += 1;
    }

    /// Records that the completed results were sent.
    pub(super) fn sent(&mut self) {
        (self.completed, self.replies) = (0, 0);
        self.until = None;
        self.undelayed = self.undelayed.saturating_sub(1);
    }

    /// Returns whether the `ready` results should wait. If so, the task is woken when the wait ends.
    pub(super) fn waits(&mut self, cx: &mut Context<'_>, ready: usize) -> bool {
        let expects_more = (1..self.in_flight).contains(&self.completed) || self.replies > 1;
        if !expects_more || ready > self.completed + self.replies || self.undelayed > 0 {
            return false;
        }
        let begin = || (Box::pin(tokio::time::sleep(COALESCE_DELAY_MAX)), self.completed);
        let (until, completed) = self.until.get_or_insert_with(begin);
        let waits = until.as_mut().poll(cx).is_pending();
        if !waits && *completed == self.completed {
            self.undelayed = UNDELAYED_MESSAGES;
        }
        waits
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use super::*;

    async fn waits(coalescer: &mut ResultCoalescer, ready: usize) -> bool {
        poll_fn(|cx| Poll::Ready(coalescer.waits(cx, ready))).await
    }

    #[tokio::test(start_paused = true)]
    async fn the_results_of_several_replies_wait_briefly_for_the_next_message() {
        let mut coalescer = ResultCoalescer::default();
        coalescer.replied();
        assert!(!waits(&mut coalescer, 1).await, "a lone reply never waits");
        coalescer.replied();
        assert!(waits(&mut coalescer, 2).await);
        assert!(!waits(&mut coalescer, 3).await, "a message is ready too");
        tokio::time::advance(COALESCE_DELAY_MAX).await;
        assert!(!waits(&mut coalescer, 2).await, "they have waited long enough");
    }

    #[tokio::test(start_paused = true)]
    async fn results_wait_briefly_while_more_operations_are_in_flight() {
        let mut coalescer = ResultCoalescer::default();
        assert!(!waits(&mut coalescer, 0).await, "no result is ready");
        coalescer.started(1);
        coalescer.completed(1);
        assert!(!waits(&mut coalescer, 1).await, "nothing else is in flight");
        coalescer.sent();
        coalescer.started(8);
        coalescer.completed(3);
        assert!(waits(&mut coalescer, 3).await, "five are in flight");
        assert!(!waits(&mut coalescer, 4).await, "an event is ready too");
        coalescer.completed(2);
        assert!(!waits(&mut coalescer, 5).await, "three are in flight");
        coalescer.sent();
        coalescer.completed(1);
        assert!(waits(&mut coalescer, 1).await);
        tokio::time::advance(COALESCE_DELAY_MAX).await;
        assert!(!waits(&mut coalescer, 1).await, "it has waited long enough");
        coalescer.sent();
        for _ in 1..UNDELAYED_MESSAGES {
            coalescer.started(4);
            coalescer.completed(1);
            assert!(!waits(&mut coalescer, 1).await, "the last wait gained nothing");
            coalescer.sent();
        }
        coalescer.started(4);
        coalescer.completed(1);
        assert!(waits(&mut coalescer, 1).await);
        coalescer.completed(1);
        tokio::time::advance(COALESCE_DELAY_MAX).await;
        assert!(!waits(&mut coalescer, 2).await);
        coalescer.sent();
        coalescer.started(4);
        coalescer.completed(1);
        assert!(waits(&mut coalescer, 1).await, "the last wait gained a result");
    }
}
