//! The timers of tasks, in partition time: delays, retentions and hold times.

use super::{Consumer, Queue, TaskState, after};
use crate::code::Rejection;
use crate::ids::{ConsumerId, QueueId, TaskId};
use crate::limits::{STRANDED_HOLDS_UNTIL_MOVED, STRANDED_HOLDS_UNTIL_REPEATED, TIMERS_PER_COMMAND_MAX};
use crate::machine::context::ApplyContext;

impl Queue {
    /// Extends the hold of a task. Returns the new deadline, or 0 if there is none. The deadline never moves earlier,
    /// because the holder may rely on it.
    pub(super) fn extend(
        &mut self,
        context: &ApplyContext,
        task_id: TaskId,
        attempt: u32,
        hold_ms: u64,
    ) -> Result<u64, Rejection> {
        let (_, by) = self.held(task_id, attempt)?;
        self.record_report(context, by, task_id, attempt);
        let task = self.tasks.get(&task_id).expect("the task is held");
        let hold_ms = if hold_ms == 0 { task.times.hold_ms } else { hold_ms };
        let requested_ms = after(context.time_ms, hold_ms);
        let until_ms = if requested_ms == 0 { 0 } else { task.time().map_or(0, |until_ms| until_ms.max(requested_ms)) };
        self.set_state(task_id, TaskState::Held { by, until_ms });
        Ok(until_ms)
    }

    /// Frees the credit of an overdue attempt that its consumer settles late. Returns whether there was such an
    /// attempt.
    pub(super) fn release_overdue(
        &mut self,
        context: &mut ApplyContext,
        id: &QueueId,
        task_id: TaskId,
        attempt: u32,
    ) -> bool {
        let overdue = (task_id, attempt);
        let holder = self.consumers.iter().find(|(_, consumer)| consumer.overdue.contains_key(&overdue));
        let Some(holder) = holder.map(|(holder, _)| *holder) else { return false };
        self.update_consumer(holder, |consumer| {
            consumer.bytes -= consumer.overdue.remove(&overdue).unwrap_or_default()
        });
        self.record_report(context, holder, task_id, attempt);
        self.deliver_ready(context, id);
        true
    }

    /// Fires the timers that are due, and fails tasks of members that have left. The batch is bounded, so that its
    /// events and the deliveries fit a watcher's queue.
    pub(super) fn advance_time(&mut self, context: &mut ApplyContext, id: &QueueId) {
        for _ in self.fail_departed_tasks(context, id, TIMERS_PER_COMMAND_MAX / 2)..TIMERS_PER_COMMAND_MAX {
            let next = self.timers.keys().next().copied();
            let Some((_, task_id)) = next.filter(|(time, _)| *time <= context.time_ms) else { break };
            let task = self.tasks.get(&task_id).expect("a timer belongs to a task");
            match task.state {
                TaskState::Delayed { .. } => self.set_state(task_id, TaskState::Ready),
                TaskState::Held { by, .. } => self.expire_hold(context, id, task_id, by),
                TaskState::Ready | TaskState::Dead(_) => {
                    let reason = self.with_last_error(task_id, "its retention ended before a consumer had done it");
                    self.dead_letter(context, id, task_id, reason);
                }
            }
        }
        self.results.drop_expired(context.time_ms);
        self.keys.drop_surplus(context.time_ms);
        while let Some(&(_, consumer)) = self.isolated.first().filter(|(until_ms, _)| *until_ms <= context.time_ms) {
            self.update_consumer(consumer, |consumer| consumer.deliveries.isolated_until_ms = None);
        }
        self.deliver_ready(context, id);
    }

    /// Returns whether [`Queue::advance_time`] has work at this time.
    pub(super) fn is_due(&self, time_ms: u64) -> bool {
        !self.departed.is_empty()
            || self.results.has_expired(time_ms)
            || self.keys.is_due(time_ms)
            || self.has_due_task(time_ms)
            || self.isolated.first().is_some_and(|(due_ms, _)| *due_ms <= time_ms)
    }

    /// Returns whether the timer of a task is due at this time.
    pub(in crate::machine) fn has_due_task(&self, time_ms: u64) -> bool {
        self.timers.keys().next().is_some_and(|(due_ms, _)| *due_ms <= time_ms)
    }

    /// Moves the ends of all delays and retentions earlier.
    pub(super) fn shorten_times(&mut self, by_ms: u64) {
        let earlier = |time_ms: u64| if time_ms == 0 { 0 } else { time_ms.saturating_sub(by_ms).max(1) };
        let timed =
            self.tasks.iter().filter(|(_, it)| it.expires_ms > 0 || matches!(it.state, TaskState::Delayed { .. }));
        for task_id in timed.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.unindex_task(task_id);
            let task = self.tasks.get_mut(&task_id).expect("the task was just unindexed");
            task.expires_ms = earlier(task.expires_ms);
            if let TaskState::Delayed { until_ms } = &mut task.state {
                *until_ms = earlier(*until_ms);
            }
            self.index_task(task_id);
        }
    }

    /// Handles the expired timer of a held task. A stranded task first waits for several hold times: its consumer may
    /// only be slow, and would then do the work in vain.
    fn expire_hold(&mut self, context: &mut ApplyContext, id: &QueueId, task_id: TaskId, by: ConsumerId) {
        let task = self.tasks.get_mut(&task_id).expect("a timer belongs to a task");
        let (attempt, bytes, member) = (task.attempts, task.value.len(), task.member);
        let Consumer { deliveries, mode, .. } = self.consumers.get_mut(&by).expect("consumers that hold tasks exist");
        let is_unstarted = deliveries.is_unstarted(task_id, mode.reports_starts);
        if let Some(holds) = deliveries.count_stranded_hold(task_id) {
            let could_take = |other: &Consumer| match other.deliveries.is_stalled() {
                _ if member.is_some() && other.member != member => false,
                false => holds >= STRANDED_HOLDS_UNTIL_MOVED && other.credit > 0,
                true => holds >= STRANDED_HOLDS_UNTIL_REPEATED && other.has_capacity(),
            };
            if !self.consumers.values().any(could_take) {
                return self.set_hold_timer(context, by, task_id, true);
            }
            task.refund_attempt();
        } else if is_unstarted {
            task.refund_attempt();
        }
        self.update_consumer(by, |consumer| {
            consumer.deliveries.mark_overdue(task_id, attempt);
            consumer.overdue.insert((task_id, attempt), bytes);
            consumer.bytes += bytes;
        });
        self.requeue(context, id, task_id, by, 0);
    }
}
