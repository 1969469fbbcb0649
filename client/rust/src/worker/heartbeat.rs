//! The heartbeats of one consumer. They keep the holds of its started tasks, and tell which tasks are lost.

use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::loss::{self, LastConfirmation};
use crate::operations::{OperationClass, Operations};
use crate::queue::Task;

/// A quarter of the shortest hold time.
const INTERVAL: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(1);

/// The outcome of one heartbeat.
#[derive(Default)]
struct Beat {
    lost: Vec<v1::LostTask>,
    /// How long it has waited in vain; `None` if it got a response.
    unanswered: Option<Duration>,
}

/// Passes the outcome of each heartbeat to the attempts, each of which has a receiver. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Heartbeat(watch::Sender<Beat>);

impl Heartbeat {
    /// Sends heartbeats whenever an attempt is unsettled. Never returns.
    pub(super) async fn run(self, operations: Operations, tag: Uuid) {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if self.0.receiver_count() == 0 {
                continue;
            }

            let (request, sent) = (Request::Heartbeat(v1::HeartbeatRequest { tag: tag.into() }), Instant::now());
            // After a failure, the next heartbeat is the retry.
            let response = operations.send_at_most_once(request, OperationClass::Unlimited);
            self.0.send_replace(match tokio::time::timeout(TIMEOUT, response).await {
                Ok(Ok(Response::Heartbeat(v1::HeartbeatResponse { lost, .. }))) => Beat { lost, unanswered: None },
                // A pause of this process does not count.
                _ => Beat { lost: Vec::new(), unanswered: Some(sent.elapsed().min(TIMEOUT)) },
            });
        }
    }

    /// Keeps the heartbeats going until the result is dropped.
    pub(super) fn subscribe(&self) -> HeartbeatWatch {
        HeartbeatWatch(self.0.subscribe())
    }
}

/// The heartbeats as one attempt sees them.
pub(super) struct HeartbeatWatch(watch::Receiver<Beat>);

impl HeartbeatWatch {
    /// Returns the cause once the task's stream has ended, a heartbeat lists it as lost, or they are unanswered for its
    /// heartbeat timeout.
    pub(super) async fn until_lost(&mut self, task: &Task, disconnected: &CancellationToken) -> String {
        let mut unanswered = Duration::ZERO;
        let mut last = LastConfirmation::new(INTERVAL);
        self.0.mark_unchanged();
        loop {
            if !matches!(disconnected.run_until_cancelled(self.0.changed()).await, Some(Ok(()))) {
                return last.explain(loss::CONSUMER_ENDED);
            }

            let beat = self.0.borrow_and_update();
            unanswered = beat.unanswered.map_or(Duration::ZERO, |waited| unanswered + waited);
            if beat.lost.iter().any(|lost| (lost.task, lost.attempt) == (task.id(), task.attempt())) {
                return last.explain(loss::HOLD_ENDED);
            } else if unanswered > Duration::ZERO && unanswered >= task.heartbeat_timeout() {
                return last.explain(loss::NO_RESPONSE);
            }
            last.record(unanswered.is_zero(), INTERVAL);
        }
    }
}
