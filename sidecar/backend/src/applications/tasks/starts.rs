//! Takes the starts and heartbeats of consumers, and reports them to the partition when
//! [they are due](super::started_attempts). The partition alone decides whether a task counts as started.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{QueueOp, Reply};
use coterie_core::{ConsumerId, ErrorCode, QueueId, Rejection, TaskId};
use scopeguard::ScopeGuard;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use super::started_attempts::{Attempt, StartedAttempts};
use super::{QueueAddress, Tasks};
use crate::applications::liveness::Liveness;
use crate::base::deadline::Deadline;
use crate::base::limits::{HEARTBEAT_WAIT_MS_MAX, START_REPORT_DELAY_MS};
use crate::base::rejections::unexpected_reply;

/// What a heartbeat finds.
#[derive(Debug, Default)]
pub struct Heartbeat {
    /// The number of consumers with the tag.
    pub consumers: usize,
    /// The started attempts that they have lost.
    pub lost: Vec<(QueueId, TaskId, u32)>,
}

impl Tasks {
    /// Records that a local consumer begins an attempt. Only a start that comes late waits for the partition.
    ///
    /// # Errors
    /// `task_unknown` if no local consumer has it; any rejection from the partition.
    pub async fn start(&self, address: &QueueAddress, attempt: Attempt, deadline: Deadline) -> Result<(), Rejection> {
        let Some(late_consumer) = self.record_start(address, attempt)? else { return Ok(()) };

        // A consumer whose start has failed or was cancelled skips the work.
        let undo = scopeguard::guard((), |()| {
            self.with_started(address, late_consumer, |started| started.settle(attempt));
        });
        let lost = self.report_working(address, late_consumer, [attempt].into(), deadline).await?;
        ScopeGuard::into_inner(undo);

        if lost.is_empty() {
            return Ok(());
        }
        let (task, attempt) = attempt;
        let message = format!(
            "task: the hold time of attempt {attempt} of {task} ended before its start; skip the work, and requeue it to \
             free the consumer's credit"
        );
        Err(Rejection::new(ErrorCode::TaskUnknown, message))
    }

    /// Stops extending an attempt whose settlement has failed or was cancelled. Its consumer may have given up.
    pub fn abandon(&self, address: &QueueAddress, attempt: Attempt) {
        if let Some(feed) = self.feeds().get_mut(address) {
            feed.consumers.values_mut().for_each(|consumer| consumer.started.abandon(attempt));
        }
    }

    /// Returns the attempt's consumer if half the hold time has passed since the delivery, so that it may have lost the task.
    fn record_start(&self, address: &QueueAddress, (task, attempt): Attempt) -> Result<Option<ConsumerId>, Rejection> {
        let mut feeds = self.feeds();
        let mut consumers = feeds.get_mut(address).into_iter().flat_map(|feed| &mut feed.consumers);
        let holder = consumers.find_map(|(id, local)| Some((*id, local.open_attempt(task, attempt)?, local)));
        let (consumer, delivered, local) = holder.ok_or_else(|| {
            let message = format!(
                "task: no consumer of this sidecar holds attempt {attempt} of {task}: it is settled, it went to another \
                 consumer, or another sidecar delivered it"
            );
            Rejection::new(ErrorCode::TaskUnknown, message)
        })?;

        let hold_ms = delivered.hold_ms;
        local.confirm(hold_ms);
        local.started.start((task, attempt), hold_ms, self.0.env.clock.monotonic_ms());
        if !std::mem::replace(&mut local.started.has_reporter, true) {
            let (tasks, address) = (self.clone(), address.clone());
            self.spawn("task-starts", async move { tasks.report_starts(&address, consumer).await });
        }

        let is_late = hold_ms > 0 && delivered.delivered_at.elapsed() >= Duration::from_millis(hold_ms / 2);
        Ok(is_late.then_some(consumer))
    }

    /// Reports a consumer's starts as they become due, until none is left or the consumer has ended.
    async fn report_starts(&self, address: &QueueAddress, consumer: ConsumerId) {
        while !self.0.stopping.is_cancelled() {
            tokio::time::sleep(Duration::from_millis(START_REPORT_DELAY_MS)).await;
            let pending = self.with_started(address, consumer, |started| {
                let unreported = started.unreported();
                started.has_reporter = unreported.is_some();
                Some((unreported?, started.is_start_report_due(self.0.env.clock.monotonic_ms())))
            });
            let Some((attempts, is_due)) = pending.flatten() else { return };

            if is_due {
                self.try_report(address, consumer, attempts).await;
            }
        }
    }

    /// Extends the holds of the attempts that the consumers with this tag have started, where that is due. It waits only
    /// briefly for that, so that an unavailable partition does not delay the next heartbeat for the others.
    pub async fn heartbeat(&self, tag: Uuid) -> Heartbeat {
        let now_ms = self.0.env.clock.monotonic_ms();
        let mut tagged = Vec::new();
        for (address, feed) in self.feeds().iter() {
            for (consumer, local) in feed.consumers.iter().filter(|(_, local)| local.tag == Some(tag)) {
                local.confirm(local.started.longest_hold_ms());
                tagged.push((address.clone(), *consumer, local.started.due_at_heartbeat(now_ms)));
            }
        }

        let reports = TaskTracker::new();
        for (address, consumer, due) in &mut tagged {
            let Some(attempts) = due.take() else { continue };
            let (tasks, address, consumer) = (self.clone(), address.clone(), *consumer);
            let report = async move { tasks.try_report(&address, consumer, attempts).await };
            self.spawn("task-heartbeat", reports.track_future(report));
        }
        reports.close();
        let _ = tokio::time::timeout(Duration::from_millis(HEARTBEAT_WAIT_MS_MAX), reports.wait()).await;

        let mut heartbeat = Heartbeat::default();
        for (address, consumer, _) in &tagged {
            self.with_started(address, *consumer, |started| {
                heartbeat.consumers += 1;
                heartbeat.lost.extend(started.lost().map(|(task, attempt)| (address.queue.clone(), task, attempt)));
            });
        }
        heartbeat
    }

    /// Ends a consumer that holds tasks and stops confirming them.
    pub(super) async fn end_after_silence(self, address: QueueAddress, consumer: ConsumerId, liveness: Arc<Liveness>) {
        let (tasks, tag) = loop {
            liveness.wait_for_lapse().await;
            let feeds = self.feeds();
            let Some(local) = feeds.get(&address).and_then(|feed| feed.consumers.get(&consumer)) else { return };
            match local.open_count() {
                0 => liveness.restart(),
                // Past the session's deadline, the application may not have received the tasks.
                _ if local.session.borrow().valid_until_ms <= self.0.env.clock.monotonic_ms() => liveness.restart(),
                tasks if liveness.has_lapsed() => break (tasks, local.tag),
                _ => {}
            }
        };

        let (queue, silent_ms) = (&address.queue, liveness.tolerance_ms());
        tracing::warn!(%queue, %consumer, tasks, silent_ms, "application stopped confirming its tasks, ending its consumer");
        self.end_consumer(&address, consumer, tag);
    }

    /// Makes a report that stays due if it fails.
    async fn try_report(&self, address: &QueueAddress, consumer: ConsumerId, attempts: BTreeSet<Attempt>) {
        let deadline = Deadline::for_request(&self.0.env);
        if let Err(rejection) = self.report_working(address, consumer, attempts, deadline).await {
            tracing::debug!(queue = %address.queue, %consumer, %rejection, "reporting started tasks failed");
        }
    }

    /// Reports started attempts to the partition, and returns the lost ones.
    async fn report_working(
        &self,
        address: &QueueAddress,
        consumer: ConsumerId,
        attempts: BTreeSet<Attempt>,
        deadline: Deadline,
    ) -> Result<Vec<Attempt>, Rejection> {
        let sent_ms = self.0.env.clock.monotonic_ms();
        let command = address.command(QueueOp::Working { consumer, attempts: attempts.clone() });
        let (_, reply) = self.0.router.write_as(None, &address.partition, command, deadline).await?;
        let Reply::LostAttempts(lost) = reply else { return Err(unexpected_reply("reporting started tasks")) };

        self.with_started(address, consumer, |started| started.record_reply(&attempts, &lost, sent_ms));
        Ok(lost)
    }

    /// Runs `change` on the started attempts of a consumer, unless it has ended.
    fn with_started<T>(
        &self,
        address: &QueueAddress,
        consumer: ConsumerId,
        change: impl FnOnce(&mut StartedAttempts) -> T,
    ) -> Option<T> {
        Some(change(&mut self.feeds().get_mut(address)?.consumers.get_mut(&consumer)?.started))
    }
}
