//! The heartbeats of one consumer. They keep the holds of its started tasks, and tell which tasks are lost.

use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};
use uuid::Uuid;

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

/// Passes the outcome of each heartbeat to the running handlers, each of which has a receiver. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Heartbeat(watch::Sender<Beat>);

impl Heartbeat {
    /// Sends heartbeats whenever a handler runs. Never returns.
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

    /// Keeps the heartbeats going until one lists the task as lost, or they are unanswered for its heartbeat timeout.
    pub(super) async fn until_lost(&self, task: &Task) {
        let (mut beats, mut unanswered) = (self.0.subscribe(), Duration::ZERO);
        while beats.changed().await.is_ok() {
            let beat = beats.borrow_and_update();
            unanswered = beat.unanswered.map_or(Duration::ZERO, |waited| unanswered + waited);
            let is_listed = beat.lost.iter().any(|lost| (lost.task, lost.attempt) == (task.id(), task.attempt()));
            if is_listed || unanswered > Duration::ZERO && unanswered >= task.heartbeat_timeout() {
                return;
            }
        }
    }
}
