//! The local state of one queue: its consumers with their tasks, and recent results.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use coterie_core::command::{Delivery, DeliveryDetails, TaskResult};
use coterie_core::{ConsumerId, Revision, TaskId};
use coterie_env::budget::SMALL_BYTES;
use coterie_env::{Budget, Charge};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use uuid::Uuid;

use super::started_attempts::{Attempt, StartedAttempts};
use crate::applications::liveness::Liveness;
use crate::applications::sessions::SessionStatus;
use crate::base::buffers::trim_drained;
use crate::base::limits::{DELIVERIES_KEPT, FEED_OUTCOME_AGE_MS_MAX, FEED_OUTCOMES_BYTES_MAX, FEED_OUTCOMES_KEPT};

/// A delivery with its details.
pub type DeliveredTask = (Delivery, DeliveryDetails);

/// What a feed stores for a result, besides its reply.
const RESULT_OVERHEAD_BYTES: usize = 96;

/// A delivery that waits for its consumer's stream.
#[derive(Debug)]
pub struct QueuedTask {
    pub(super) task: DeliveredTask,
    pub(super) value_bytes: usize,
    /// `None` if there was no room for the value, which must then be read again.
    pub(super) copy: Option<Charge>,
}

impl QueuedTask {
    fn new(mut delivery: Delivery, details: DeliveryDetails, copies: &Budget) -> Self {
        let value = std::mem::take(&mut delivery.value);
        let mut queued = Self { task: (delivery, details), value_bytes: value.len(), copy: None };
        queued.keep_if_room(value, copies);
        queued
    }

    /// Stores the task's value, unless the budget is used up.
    pub(super) fn keep_if_room(&mut self, value: Bytes, copies: &Budget) {
        let fits = if value.len() > SMALL_BYTES { copies.has_room() } else { value.is_empty() || !copies.is_flooded() };
        if fits {
            self.keep(value, copies);
        }
    }

    pub(super) fn keep(&mut self, value: Bytes, copies: &Budget) {
        (self.copy, self.task.0.value) = (Some(copies.charge(value.len())), value);
    }

    pub(super) fn attempt(&self) -> Attempt {
        (self.task.0.task, self.task.0.attempt)
    }
}

/// The users of one queue's watch.
pub(super) struct QueueFeed {
    pub(super) consumers: BTreeMap<ConsumerId, LocalConsumer>,
    pub(super) waiting: BTreeMap<TaskId, Vec<oneshot::Sender<TaskResult>>>,
    /// Recently settled tasks with their monotonic milliseconds, oldest first. A task may be settled before its producer
    /// learns its ID.
    ended: VecDeque<(TaskId, u64)>,
    results: BTreeMap<TaskId, TaskResult>,
    /// The size of `results`.
    result_bytes: usize,
    /// Counts `results` against `copies`.
    results_charge: Charge,
    /// What all feeds of the sidecar share for values and results.
    copies: Budget,
    /// For tasks after this one, `results` has every result so far.
    pub(super) complete_after: TaskId,
    /// No delivery of a later revision was passed to a consumer.
    pub(super) delivered_through: Revision,
    /// Whether the feed was used since the last idle check.
    pub(super) used: bool,
}

/// A consumer on this sidecar.
pub(super) struct LocalConsumer {
    sender: mpsc::UnboundedSender<QueuedTask>,
    pub(super) session: watch::Receiver<SessionStatus>,
    pub(super) tag: Option<Uuid>,
    /// The tasks that it holds or settled recently, so that none is delivered twice after a gap.
    pub(super) delivered: BTreeMap<TaskId, DeliveredAttempt>,
    /// The settled ones among them.
    settled: BTreeSet<TaskId>,
    pub(super) started: StartedAttempts,
    /// Set if the application has promised to confirm its tasks.
    pub(super) liveness: Option<Arc<Liveness>>,
    /// Until when such an application has extended its open tasks, in monotonic milliseconds.
    extensions: BTreeMap<TaskId, u64>,
}

/// The latest attempt of a task that was delivered to a consumer.
#[derive(Clone, Copy)]
pub(super) struct DeliveredAttempt {
    attempt: u32,
    /// The task's hold time; 0 for none.
    pub(super) hold_ms: u64,
    pub(super) delivered_at: Instant,
    /// Until when the attempt is promised to the consumer, in monotonic milliseconds; 0 if there is no promise.
    pub(super) promised_until_ms: u64,
}

impl LocalConsumer {
    pub(super) fn new(
        sender: mpsc::UnboundedSender<QueuedTask>,
        session: watch::Receiver<SessionStatus>,
        tag: Option<Uuid>,
    ) -> Self {
        Self {
            sender,
            session,
            tag,
            delivered: BTreeMap::new(),
            settled: BTreeSet::new(),
            started: StartedAttempts::default(),
            liveness: None,
            extensions: BTreeMap::new(),
        }
    }

    pub(super) fn open_count(&self) -> usize {
        self.delivered.len() - self.settled.len()
    }

    /// Records a sign of life, after which the application may be silent for at least `hold_ms`.
    pub(super) fn confirm(&self, hold_ms: u64) {
        if let Some(liveness) = &self.liveness {
            liveness.confirm_for(hold_ms);
        }
    }

    /// Records an extension, during which the application may be silent. Returns false if it comes too late.
    pub(super) fn confirm_extension(&mut self, task: TaskId, until_ms: u64, now_ms: u64) -> bool {
        let Some(liveness) = &self.liveness else { return true };
        self.extensions.retain(|_, until_ms| *until_ms > now_ms);
        let extension = self.extensions.entry(task).or_default();
        *extension = until_ms.max(*extension);
        liveness.confirm_for(until_ms.saturating_sub(now_ms))
    }

    pub(super) fn deliver(&mut self, delivery: Delivery, details: DeliveryDetails, copies: &Budget) {
        if let Some(liveness) = self.liveness.as_ref().filter(|_| self.open_count() == 0) {
            liveness.restart();
        }

        let hold_ms = details.hold_ms;
        let delivered =
            DeliveredAttempt { attempt: delivery.attempt, hold_ms, delivered_at: Instant::now(), promised_until_ms: 0 };
        match self.delivered.entry(delivery.task) {
            Entry::Occupied(present) if present.get().attempt == delivered.attempt => return,
            Entry::Occupied(mut present) => _ = present.insert(delivered),
            Entry::Vacant(slot) => _ = slot.insert(delivered),
        }
        self.settled.remove(&delivery.task);
        // A consumer can hold far fewer tasks than this, so a held task is never evicted.
        if self.delivered.len() > DELIVERIES_KEPT
            && let Some(task) = self.settled.pop_first().or_else(|| self.delivered.keys().next().copied())
        {
            self.delivered.remove(&task);
        }
        // If the stream has ended, its guard disconnects the consumer.
        let _ = self.sender.send(QueuedTask::new(delivery, details, copies));
    }

    /// Returns the attempt if it is the latest one delivered for the task.
    pub(super) fn attempt_mut(&mut self, task: TaskId, attempt: u32) -> Option<&mut DeliveredAttempt> {
        self.delivered.get_mut(&task).filter(|delivered| delivered.attempt == attempt)
    }

    /// Returns the attempt if it is the latest one delivered for the task, and is not settled.
    pub(super) fn open_attempt(&mut self, task: TaskId, attempt: u32) -> Option<DeliveredAttempt> {
        self.attempt_mut(task, attempt).copied().filter(|_| !self.settled.contains(&task))
    }

    /// Marks an attempt as settled, which ends its promise.
    pub(super) fn settle(&mut self, task: TaskId, attempt: u32) {
        self.started.settle((task, attempt));
        if let Some(delivered) = self.attempt_mut(task, attempt) {
            delivered.promised_until_ms = 0;
            self.settled.insert(task);
            self.extensions.remove(&task);
            if let Some(liveness) = &self.liveness {
                liveness.confirm();
                liveness.shorten(self.started.longest_hold_ms(), self.extensions.values().copied().max().unwrap_or(0));
            }
        }
    }
}

impl QueueFeed {
    /// Creates a feed that sees every event from `revision` on.
    pub(super) fn after(revision: Revision, copies: &Budget) -> Self {
        Self {
            consumers: BTreeMap::new(),
            waiting: BTreeMap::new(),
            ended: VecDeque::new(),
            results: BTreeMap::new(),
            result_bytes: 0,
            results_charge: copies.charge(0),
            copies: copies.clone(),
            complete_after: TaskId(TaskId::from_revision(revision).0.saturating_sub(1)),
            delivered_through: Revision::default(),
            used: true,
        }
    }

    pub(super) fn deliver(&mut self, revision: Revision, delivery: &Delivery, details: DeliveryDetails) {
        self.delivered_through = self.delivered_through.max(revision);
        // Other sidecars deliver to their own consumers.
        if let Some(consumer) = self.consumers.get_mut(&delivery.consumer) {
            consumer.deliver(delivery.clone(), details, &self.copies);
        }
    }

    pub(super) fn record_result(&mut self, task: TaskId, result: TaskResult, now_ms: u64) {
        for waiting in self.waiting.remove(&task).unwrap_or_default() {
            // The producer's deadline may have passed.
            let _ = waiting.send(result.clone());
        }
        self.result_bytes += result.bytes();
        match self.results.insert(task, result) {
            // The task was redriven after its first result.
            Some(before) => self.result_bytes -= before.bytes(),
            None => self.ended.push_back((task, now_ms)),
        }
        self.charge_results();

        // Results leave half of the budget to the values of tasks.
        while self.ended.len() > FEED_OUTCOMES_KEPT
            || (self.result_bytes > FEED_OUTCOMES_BYTES_MAX && self.ended.len() > 1)
            || (!self.copies.is_below_eighths(4) && self.results_charge.bytes() > SMALL_BYTES)
        {
            self.drop_oldest_result();
        }
    }

    fn charge_results(&mut self) {
        self.results_charge.resize(self.result_bytes + self.ended.len() * RESULT_OVERHEAD_BYTES);
    }

    /// Drops the results that only the partition needs to know. Small allocations that live long would keep the memory
    /// of every burst from the system.
    pub(super) fn drop_aged_results(&mut self, now_ms: u64) {
        while self.ended.front().is_some_and(|(_, ended_ms)| ended_ms + FEED_OUTCOME_AGE_MS_MAX < now_ms) {
            self.drop_oldest_result();
        }
        trim_drained(&mut self.ended, 0);
    }

    fn drop_oldest_result(&mut self) {
        let Some((task, _)) = self.ended.pop_front() else { return };
        self.result_bytes -= self.results.remove(&task).as_ref().map_or(0, TaskResult::bytes);
        self.complete_after = self.complete_after.max(task);
        self.charge_results();
    }

    /// Returns a task's result if it is recent. A failed task may have been redriven since.
    pub(super) fn result_of(&self, task: TaskId) -> Option<TaskResult> {
        self.results.get(&task).cloned()
    }

    /// Records that events up to `revision` may have been missed.
    pub(super) fn record_gap(&mut self, revision: Revision) {
        self.complete_after = self.complete_after.max(TaskId::from_revision(revision));
        // Waiting producers wake up and read the status.
        self.waiting.clear();
    }

    pub(super) fn is_needed(&self) -> bool {
        !self.waiting.is_empty() || !self.consumers.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::session_state::SessionState;

    #[test]
    fn a_feed_keeps_recent_results_and_knows_which_it_missed() {
        let (mut feed, task) =
            (QueueFeed::after(Revision(5), &Budget::default()), |revision| TaskId::from_revision(Revision(revision)));
        assert!(feed.complete_after < task(5), "the feed sees the result of the task that started it");
        for revision in 6..=6 + FEED_OUTCOMES_KEPT as u64 {
            feed.record_result(task(revision), TaskResult::Done(None), 0);
        }
        assert_eq!((feed.ended.len(), feed.complete_after), (FEED_OUTCOMES_KEPT, task(6)));
        let ((notify, mut waiting), (sender, mut tasks)) = (oneshot::channel(), mpsc::unbounded_channel());
        feed.waiting.insert(task(9_999), vec![notify]);
        let live = SessionStatus { state: SessionState::Live, valid_until_ms: 9 };
        feed.consumers.insert(ConsumerId(7), LocalConsumer::new(sender, watch::channel(live).1, None));
        feed.record_gap(Revision(20_000));
        assert!(waiting.try_recv() == Err(oneshot::error::TryRecvError::Closed) && feed.complete_after == task(20_000));
        let delivery =
            |attempt| Delivery { consumer: ConsumerId(7), task: task(5), attempt, value: "a".into(), sequence: None };
        for attempt in [1, 1, 2] {
            feed.deliver(Revision(20_001), &delivery(attempt), DeliveryDetails::default());
        }
        assert_eq!(
            (tasks.try_recv().map(|it| it.task), tasks.try_recv().map(|it| it.task)),
            (Ok((delivery(1), DeliveryDetails::default())), Ok((delivery(2), DeliveryDetails::default()))),
            "each attempt once"
        );
        assert!(tasks.is_empty());
    }

    #[test]
    fn a_feed_drops_a_result_after_the_longest_deadline_and_knows_that_it_lacks_it() {
        let (old, recent) = (TaskId::from_revision(Revision(6)), TaskId::from_revision(Revision(7)));
        let mut feed = QueueFeed::after(Revision(5), &Budget::default());
        feed.record_result(old, TaskResult::Done(None), 0);
        feed.record_result(recent, TaskResult::Done(None), 1);

        feed.drop_aged_results(1 + FEED_OUTCOME_AGE_MS_MAX);

        assert_eq!((feed.result_of(old), feed.result_of(recent)), (None, Some(TaskResult::Done(None))));
        assert_eq!(feed.complete_after, old);
    }

    #[test]
    fn the_large_results_of_many_feeds_stay_within_one_budget() {
        let (copies, task) = (Budget::new(4 << 20), TaskId::from_revision(Revision(6)));
        let feeds = [(); 20].map(|()| {
            let mut feed = QueueFeed::after(Revision(5), &copies);
            feed.record_result(task, TaskResult::Done(Some(vec![0; 1_000_000].into())), 0);
            feed
        });

        assert_eq!(feeds.iter().filter(|feed| feed.result_of(task).is_some()).count(), 2);
        assert_eq!(feeds[19].complete_after, task, "its producer reads the partition");
        drop(feeds);
        assert_eq!(copies.used(), 0);
    }

    #[test]
    fn a_task_that_is_held_is_known_however_many_others_were_done_meanwhile() {
        let ((sender, mut tasks), live) =
            (mpsc::unbounded_channel(), SessionStatus { state: SessionState::Live, valid_until_ms: 9 });
        let mut consumer = LocalConsumer::new(sender, watch::channel(live).1, None);
        let delivery = |task| Delivery {
            consumer: ConsumerId(7),
            task: TaskId(task),
            attempt: 1,
            value: "a".into(),
            sequence: None,
        };
        consumer.deliver(delivery(1), DeliveryDetails::default(), &Budget::default());
        for task in 2..DELIVERIES_KEPT as u64 * 2 {
            consumer.deliver(delivery(task), DeliveryDetails::default(), &Budget::default());
            consumer.settle(TaskId(task), 1);
        }
        assert!(consumer.delivered.len() <= DELIVERIES_KEPT && consumer.attempt_mut(TaskId(1), 1).is_some());
        while tasks.try_recv().is_ok() {}
        consumer.deliver(delivery(1), DeliveryDetails::default(), &Budget::default());
        assert!(tasks.try_recv().is_err(), "a held task is not delivered twice");
        consumer.deliver(Delivery { attempt: 2, ..delivery(1) }, DeliveryDetails::default(), &Budget::default());
        consumer.settle(TaskId(1), 1);
        assert!(tasks.try_recv().is_ok() && !consumer.settled.contains(&TaskId(1)), "the second attempt stays open");
    }
}
