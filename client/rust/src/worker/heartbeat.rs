//! The heartbeats of one consumer. They keep the holds of its started tasks, and tell which tasks are lost.

use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use tokio::sync::watch;
use uuid::Uuid;

use crate::operations::{OperationClass, Operations};
use crate::queue::Task;

/// A quarter of the shortest hold time.
const INTERVAL: Duration = Duration::from_millis(250);

/// Passes the lost tasks of each heartbeat to the running handlers, each of which has a receiver. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Heartbeat(watch::Sender<Vec<v1::LostTask>>);

impl Heartbeat {
    /// Sends heartbeats whenever a handler runs. Never returns.
    pub(super) async fn run(self, operations: Operations, tag: Uuid) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            if self.0.receiver_count() == 0 {
                continue;
            }

            let request = Request::Heartbeat(v1::HeartbeatRequest { tag: tag.into() });
            // After a failure, the next heartbeat is the retry.
            let response = operations.send_at_most_once(request, OperationClass::Unlimited).await;
            if let Ok(Response::Heartbeat(v1::HeartbeatResponse { lost, .. })) = response
                && !lost.is_empty()
            {
                self.0.send_replace(lost);
            }
        }
    }

    /// Keeps the heartbeats going until one lists the task as lost.
    pub(super) async fn until_lost(&self, task: &Task) {
        let mut lost = self.0.subscribe();
        while lost.changed().await.is_ok() {
            if lost.borrow().iter().any(|lost| (lost.task, lost.attempt) == (task.id(), task.attempt())) {
                return;
            }
        }
    }
}
