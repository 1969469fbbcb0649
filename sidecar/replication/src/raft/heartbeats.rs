//! Keeps the heartbeats to one follower in flight for longer than openraft waits for them.
//!
//! openraft sends one heartbeat at a time, and gives it up within a heartbeat interval. An idle partition would then lose its
//! quorum whenever round trips take longer, though a busy one keeps it through its appends. So a late response stands in for the
//! response to a later heartbeat. openraft dates it too late, so leases and the quorum count from `acks.rs`.

use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use futures_util::stream::{FuturesUnordered, StreamExt as _};

use crate::types::LogId;

/// The heartbeats in flight to one follower. `R` is a response, and `E` a failure to get one.
pub(super) struct Heartbeats<R, E> {
    /// The mutex is never locked: openraft requires a client to be `Sync`.
    in_flight: Mutex<FuturesUnordered<BoxFuture<'static, Finished<R, E>>>>,
    sent: u64,
}

struct Finished<R, E> {
    number: u64,
    /// The log ID that the heartbeat expected the follower to have. The response says nothing about any other.
    matched: Option<LogId>,
    response: Result<R, E>,
}

impl<R: 'static, E: 'static> Heartbeats<R, E> {
    pub(super) fn new() -> Self {
        Self { in_flight: Mutex::default(), sent: 0 }
    }

    /// Starts a heartbeat, and returns its result if that arrives within `wait`. Otherwise returns the response to an earlier
    /// heartbeat that has arrived meanwhile, if any. `exchange` must have a timeout of its own.
    pub(super) async fn send(
        &mut self,
        matched: Option<LogId>,
        exchange: impl Future<Output = Result<R, E>> + Send + 'static,
        wait: Duration,
    ) -> Option<Result<R, E>> {
        self.sent += 1;
        let number = self.sent;
        let in_flight = self.in_flight.get_mut().expect("the lock is not poisoned");
        in_flight.push(exchange.map(move |response| Finished { number, matched, response }).boxed());

        let mut late = None;
        let own = async {
            loop {
                let finished = in_flight.next().await.expect("this heartbeat is in flight");
                if finished.number == number {
                    return finished.response;
                }
                if finished.matched == matched && finished.response.is_ok() {
                    late = Some(finished.response);
                }
            }
        };
        tokio::time::timeout(wait, own).await.ok().or(late)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_millis(75);

    async fn after(ms: u64, response: Result<&'static str, ()>) -> Result<&'static str, ()> {
        tokio::time::sleep(Duration::from_millis(ms)).await;
        response
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_response_stands_in_once_and_only_for_a_heartbeat_that_is_late_too() {
        let mut heartbeats = Heartbeats::new();
        assert_eq!(heartbeats.send(None, after(100, Ok("first")), WAIT).await, None);
        assert_eq!(heartbeats.send(None, after(100, Ok("second")), WAIT).await, Some(Ok("first")));
        assert_eq!(heartbeats.send(None, after(50, Ok("third")), WAIT).await, Some(Ok("third")));
        assert_eq!(heartbeats.send(None, after(100, Err(())), WAIT).await, None);
        assert_eq!(heartbeats.send(None, after(100, Err(())), WAIT).await, None, "a failure stands in for nothing");
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_response_about_another_log_id_is_dropped() {
        let mut heartbeats = Heartbeats::new();
        assert_eq!(heartbeats.send(None, after(100, Ok("first")), WAIT).await, None);
        let later = openraft::testing::log_id::<crate::types::TypeConfig>(1, 1, 1);
        assert_eq!(heartbeats.send(Some(later), after(100, Ok("second")), WAIT).await, None);
    }
}
