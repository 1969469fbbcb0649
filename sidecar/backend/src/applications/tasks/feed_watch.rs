//! Keeps a queue's feed up to date from its one watch, until the feed has no users.

use std::time::Duration;

use coterie_core::command::{DeliveryDetails, EventKind, Query, QueryResult, QueueEvent, WatchScope};
use coterie_core::{ConsumerId, ErrorCode, EventId, Rejection, Revision, TaskId};
use coterie_replication::ReadKind;

use super::feed::QueueFeed;
use super::{DeliveredTask, QueueAddress, Tasks};
use crate::base::deadline::Deadline;
use crate::base::limits::FEED_LINGER_MS;
use crate::base::retry::Backoff;
use crate::routing::watch::{Watch, WatchUpdate};

/// The state of a feed after an update of its watch.
enum FeedProgress {
    Continuous,
    /// The feed has missed events.
    Gap,
    /// The feed has been removed.
    Removed,
}

impl Tasks {
    /// Runs `change` on a queue's feed. If there is none, starts one at `revision`.
    pub(super) fn with_feed<T>(
        &self,
        address: &QueueAddress,
        revision: Revision,
        change: impl FnOnce(&mut QueueFeed) -> T,
    ) -> T {
        let mut feeds = self.feeds();
        if let Some(feed) = feeds.get_mut(address) {
            feed.used = true;
            return change(feed);
        }
        let feed = QueueFeed::after(revision, &self.0.env.budgets.task_copies);
        let changed = change(feeds.entry(address.clone()).or_insert(feed));
        drop(feeds);
        let (tasks, address) = (self.clone(), address.clone());
        self.spawn("queue-feed", async move { tasks.run_feed(address, revision).await });
        changed
    }

    /// Runs a queue's feed until it has no users.
    async fn run_feed(&self, address: QueueAddress, revision: Revision) {
        // Include `revision` itself: the command that created a task may also have delivered or settled it.
        let mut after = EventId { revision: Revision(revision.0.saturating_sub(1)), ordinal: u32::MAX };
        let mut backoff = Backoff::default();
        while !self.0.stopping.is_cancelled() {
            match self
                .0
                .router
                .watch(&address.partition, &(&address.queue).into(), WatchScope::Whole, Some(after))
                .await
            {
                Ok(watch) => {
                    if self.follow(&address, watch, &mut after).await {
                        return;
                    }
                }
                Err(rejection) if rejection.code == ErrorCode::Forbidden => {
                    // The waiting producers read the status, and so learn of the denial. Consumers last with their session.
                    if let Some(feed) = self.feeds().get_mut(&address) {
                        feed.waiting.clear();
                    }
                }
                Err(rejection) => tracing::debug!(queue = %address.queue, %rejection, "queue watch failed"),
            }
            if self.remove_if_idle(&address) {
                return;
            }
            backoff.wait(&self.0.stopping).await;
        }
        self.feeds().remove(&address);
    }

    /// Follows a watch until it ends (`false`) or the feed is removed (`true`).
    async fn follow(&self, address: &QueueAddress, mut watch: Watch, after: &mut EventId) -> bool {
        let mut idle_check = tokio::time::interval(Duration::from_millis(FEED_LINGER_MS));
        idle_check.tick().await;
        let mut stopped = std::pin::pin!(self.0.stopping.cancelled());
        loop {
            let item = tokio::select! {
                item = watch.next() => item,
                _ = idle_check.tick() => if self.remove_if_idle(address) { return true } else { continue },
                () = &mut stopped => return false,
            };
            let Some(item) = item else { return false };
            match self.apply_update(address, item, after) {
                FeedProgress::Continuous => {}
                FeedProgress::Gap => self.catch_up(address).await,
                FeedProgress::Removed => return true,
            }
        }
    }

    fn apply_update(&self, address: &QueueAddress, item: WatchUpdate, after: &mut EventId) -> FeedProgress {
        let mut feeds = self.feeds();
        let Some(feed) = feeds.get_mut(address) else { return FeedProgress::Removed };
        match item {
            WatchUpdate::Event(event) => {
                *after = event.id;
                match &event.kind {
                    EventKind::Queue(QueueEvent::Settled { task, result }) => {
                        feed.record_result(*task, result.clone(), self.0.env.clock.monotonic_ms());
                    }
                    // Dropping the feed wakes the waiting producers, which then read the status.
                    EventKind::Queue(QueueEvent::Deleted) => {
                        feeds.remove(address);
                        return FeedProgress::Removed;
                    }
                    EventKind::Queue(change) => {
                        if let Some((delivery, details)) = change.delivery() {
                            feed.deliver(event.id.revision, delivery, details);
                        }
                    }
                    EventKind::Group(_) | EventKind::Map(_) | EventKind::Lock(_) | EventKind::Shards(_) => {}
                }
                FeedProgress::Continuous
            }
            WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)) => {
                *after = view.resume_after();
                feed.record_gap(view.revision());
                FeedProgress::Gap
            }
            // The queue is gone, or the partition has a new lineage.
            WatchUpdate::Resync(None) | WatchUpdate::NewLineage(_) => {
                feeds.remove(address);
                FeedProgress::Removed
            }
            WatchUpdate::Connection(_) => FeedProgress::Continuous,
        }
    }

    /// Sends consumers the tasks that they hold and have not seen, after a gap in the feed.
    async fn catch_up(&self, address: &QueueAddress) {
        let consumers = self.feeds().get(address).map(|feed| feed.consumers.keys().copied().collect::<Vec<_>>());
        for consumer in consumers.unwrap_or_default() {
            let is_known = self.redeliver(address, consumer).await;
            if is_known.as_ref().is_ok_and(|is_known| *is_known) {
                continue;
            }
            // End the consumer, so that its tasks go to others and do not stay with it unseen.
            tracing::debug!(queue = %address.queue, %consumer, ?is_known, "redelivery after a gap failed, ending consumer");
            if let Some(feed) = self.feeds().get_mut(address) {
                feed.consumers.remove(&consumer);
            }
        }
    }

    /// Redelivers the tasks that a consumer holds. Returns whether the partition knows the consumer.
    async fn redeliver(&self, address: &QueueAddress, consumer: ConsumerId) -> Result<bool, Rejection> {
        let deadline = Deadline::for_request(&self.0.env);
        let mut after = TaskId(0);
        loop {
            let Some((revision, held)) = self.read_held(address, consumer, after, deadline).await? else {
                return Ok(false);
            };
            let Some(last) = held.iter().map(|(delivery, _)| delivery.task).max() else { return Ok(true) };
            after = last;
            if let Some(feed) = self.feeds().get_mut(address) {
                held.into_iter().for_each(|(delivery, details)| feed.deliver(revision, &delivery, details));
            }
        }
    }

    /// Reads a page of the tasks that a consumer holds. Returns `None` if the partition does not know the consumer.
    pub(super) async fn read_held(
        &self,
        address: &QueueAddress,
        consumer: ConsumerId,
        after: TaskId,
        deadline: Deadline,
    ) -> Result<Option<(Revision, Vec<DeliveredTask>)>, Rejection> {
        let query = Query::HeldTasks { queue: address.queue.clone(), consumer, after };
        let read = self.0.router.read(&address.partition, query, ReadKind::Linearizable, deadline).await?;
        let with_due = |(delivery, due)| (delivery, DeliveryDetails { due, ..DeliveryDetails::default() });
        let held = match read.answer {
            QueryResult::HeldTasks(Some(held)) => held.into_iter().map(|it| with_due((it, None))).collect(),
            QueryResult::HeldScheduledTasks(held) => held.into_iter().map(with_due).collect(),
            QueryResult::HeldTasksWithDetails(held) => held,
            _ => return Ok(None),
        };
        Ok(Some((read.revision, held)))
    }

    /// Prunes a feed, and removes it if it was unused since the last check. Returns whether the feed is gone.
    fn remove_if_idle(&self, address: &QueueAddress) -> bool {
        let mut feeds = self.feeds();
        let Some(feed) = feeds.get_mut(address) else { return true };
        feed.waiting.retain(|_, waiting| {
            waiting.retain(|waiting| !waiting.is_closed());
            !waiting.is_empty()
        });
        feed.drop_aged_results(self.0.env.clock.monotonic_ms());
        let is_idle = !std::mem::take(&mut feed.used) && !feed.is_needed();
        if is_idle {
            feeds.remove(address);
        }
        is_idle
    }
}
