//! Drains consumers: the graceful stop of a worker.
//!
//! The partition cannot tell a consumer that stops from one that crashes, and counts an attempt for a task that was on its
//! way. So an application announces its stop. A drained consumer has no credit, and its departure reports that no
//! delivery reached it, which refunds the attempts of all tasks that it still holds.
//!
//! The application names its consumers by a tag of its own choice, because a stop may overtake their registration.

use std::collections::VecDeque;
use std::sync::MutexGuard;
use std::time::Duration;

use coterie_core::command::QueueOp;
use coterie_core::{ErrorCode, Rejection};
use futures_util::future::join_all;
use tokio::sync::oneshot;
use uuid::Uuid;

use super::Tasks;
use crate::base::deadline::Deadline;
use crate::base::limits::DRAINED_TAGS_KEPT;

/// The tags that were drained last, oldest first.
#[derive(Default)]
pub(super) struct DrainedTags {
    tags: VecDeque<Uuid>,
    /// Whether the whole sidecar drains.
    includes_all: bool,
}

impl DrainedTags {
    fn insert(&mut self, tag: Uuid) {
        self.tags.retain(|known| *known != tag);
        if self.tags.len() == DRAINED_TAGS_KEPT {
            self.tags.pop_front();
        }
        self.tags.push_back(tag);
    }
}

impl Tasks {
    /// Drains the present and later consumers with this tag. Returns the number of the present ones, once their
    /// partitions deliver nothing more to them.
    ///
    /// # Errors
    /// `unknown` if a partition has not responded by the deadline. The drain continues.
    pub async fn drain(&self, tag: Uuid, deadline: Deadline) -> Result<usize, Rejection> {
        // Before the search, so that a consumer which registers meanwhile finds the tag.
        self.drained().insert(tag);
        let finished = tokio::time::timeout(deadline.remaining(&self.0.env), self.withdraw_credit(Some(tag))).await;
        finished.ok().and_then(Result::ok).ok_or_else(|| {
            let message =
                "the consumers are drained, but their partition has not confirmed it, so tasks may still arrive";
            Rejection::new(ErrorCode::Unknown, message)
        })
    }

    /// Drains all consumers of this sidecar. Without a quorum, that goes on in the background after a session timeout.
    pub async fn drain_all(&self) {
        self.drained().includes_all = true;
        let _ = tokio::time::timeout(Duration::from_millis(self.0.sessions.ttl_ms()), self.withdraw_credit(None)).await;
    }

    /// Stops the deliveries to the consumers with a tag, or to all. The result yields their number once that is committed.
    fn withdraw_credit(&self, tag: Option<Uuid>) -> oneshot::Receiver<usize> {
        let mut commands = Vec::new();
        for (address, feed) in self.feeds().iter() {
            for (&consumer, _) in feed.consumers.iter().filter(|(_, local)| tag.is_none() || local.tag == tag) {
                commands.push((address.partition.clone(), address.command(QueueOp::Credit { consumer, credit: 0 })));
            }
        }
        let (tasks, (finished, has_finished)) = (self.clone(), oneshot::channel());
        // A stopping application does not wait out an election.
        self.spawn("consumers-drain", async move {
            let (router, stopping) = (&tasks.0.router, &tasks.0.stopping);
            // A rejection means that the consumer is gone.
            join_all(commands.iter().map(|(partition, command)| router.write_until_done(partition, command, stopping)))
                .await;
            let _ = finished.send(commands.len());
        });
        has_finished
    }

    pub(super) fn is_drained(&self, tag: Option<Uuid>) -> bool {
        let drained = self.drained();
        drained.includes_all || tag.is_some_and(|tag| drained.tags.contains(&tag))
    }

    fn drained(&self) -> MutexGuard<'_, DrainedTags> {
        self.0.drained.lock().expect("no panic while the lock is held")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tag_that_was_drained_longest_ago_is_forgotten_first() {
        let mut tags = DrainedTags::default();
        let last = DRAINED_TAGS_KEPT as u128 + 1;
        (1..last).chain([1, last]).for_each(|tag| tags.insert(Uuid::from_u128(tag)));
        assert_eq!([1, 2, 3, last].map(|tag| tags.tags.contains(&Uuid::from_u128(tag))), [true, false, true, true]);
    }
}
