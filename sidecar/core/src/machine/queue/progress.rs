//! Passes deliveries and reports to [`super::deliveries`], and sets the hold timers that it returns.

use std::collections::BTreeSet;

use super::deliveries::{Deliveries, TimerChanges};
use super::{Consumer, ConsumerMode, Queue, TaskState, after};
use crate::ids::{ConsumerId, TaskId};
use crate::machine::context::ApplyContext;

impl Queue {
    /// Records a new delivery to a consumer.
    pub(super) fn record_delivery(&mut self, context: &ApplyContext, by: ConsumerId, task_id: TaskId) {
        let task = self.tasks.get(&task_id).expect("the task was just delivered");
        let (attempt, isolation_ms) = (task.attempts, task.isolation_ms());
        let Consumer { deliveries, mode, .. } = self.consumers.get_mut(&by).expect("it was just given a task");
        let is_alone = deliveries.is_empty();
        let timers = deliveries.push(task_id, attempt, context.revision, mode.reports_starts);

        if is_alone && let Some(isolation_ms) = isolation_ms {
            self.update_consumer(by, |consumer| {
                consumer.deliveries.isolated_until_ms = Some(after(context.time_ms, isolation_ms))
            });
        }
        self.set_hold_timers(context, by, timers);
    }

    /// Records that a consumer works on these attempts, and restarts their hold times. Returns those that it does not hold.
    pub(super) fn record_working(
        &mut self,
        context: &ApplyContext,
        by: ConsumerId,
        attempts: &BTreeSet<(TaskId, u32)>,
    ) -> Vec<(TaskId, u32)> {
        if let Some(consumer) = self.consumers.get_mut(&by).filter(|consumer| !consumer.mode.reports_starts) {
            consumer.mode.reports_starts = true;
            consumer.deliveries.forget_inferred_starts();
        }

        let mut lost = Vec::new();
        for &(task_id, attempt) in attempts {
            let is_held = self.held(task_id, attempt).is_ok_and(|(_, holder)| holder == by);
            if !is_held || self.extend(context, task_id, attempt, 0).is_err() {
                lost.push((task_id, attempt));
            }
        }
        lost
    }

    /// Records that a consumer settles or extends an attempt.
    pub(super) fn record_report(&mut self, context: &ApplyContext, by: ConsumerId, task_id: TaskId, attempt: u32) {
        let Some(Consumer { deliveries, mode, .. }) = self.consumers.get_mut(&by) else { return };
        let timers = deliveries.report(task_id, attempt, context.revision, mode.reports_starts);
        self.set_hold_timers(context, by, timers);
    }

    /// Updates the timers of a consumer's tasks after one has left it.
    pub(super) fn resume_consumer(&mut self, context: &ApplyContext, by: ConsumerId) {
        let Some(Consumer { deliveries, mode, .. }) = self.consumers.get_mut(&by) else { return };
        let timers = deliveries.resume(mode.reports_starts);
        self.set_hold_timers(context, by, timers);
    }

    fn set_hold_timers(&mut self, context: &ApplyContext, by: ConsumerId, timers: TimerChanges) {
        for (task_id, runs) in timers {
            self.set_hold_timer(context, by, task_id, runs);
        }
    }

    /// Restarts or stops the timer of a held task that has a hold time.
    pub(super) fn set_hold_timer(&mut self, context: &ApplyContext, by: ConsumerId, task_id: TaskId, runs: bool) {
        let hold_ms = self.tasks.get(&task_id).expect("consumers hold tasks that exist").times.hold_ms;
        if hold_ms > 0 {
            let until_ms = if runs { after(context.time_ms, hold_ms) } else { 0 };
            self.set_state(task_id, TaskState::Held { by, until_ms });
        }
    }

    /// Records the deliveries of machine version 1. Their timers keep running, since their consumers may rely on them.
    pub(super) fn adopt_deliveries(&mut self) {
        for consumer in self.consumers.values_mut() {
            let attempt = |task: &TaskId| Some((*task, self.tasks.get(task)?.attempts));
            consumer.deliveries.adopt(consumer.held.iter().filter_map(attempt));
        }
    }

    /// Iterates over the deliveries that a snapshot stores.
    pub(in crate::machine) fn deliveries(&self) -> impl Iterator<Item = (ConsumerId, &Deliveries)> {
        let all = self.consumers.iter().map(|(id, consumer)| (*id, &consumer.deliveries));
        all.filter(|(_, deliveries)| **deliveries != Deliveries::default())
    }

    /// Iterates over the modes that a snapshot stores.
    pub(in crate::machine) fn modes(&self) -> impl Iterator<Item = (ConsumerId, ConsumerMode)> {
        let all = self.consumers.iter().map(|(id, consumer)| (*id, consumer.mode));
        all.filter(|(_, mode)| *mode != ConsumerMode::default())
    }

    /// Restores a consumer's mode. Returns `None` if there is no such consumer.
    pub(in crate::machine) fn restore_mode(&mut self, id: ConsumerId, mode: ConsumerMode) -> Option<()> {
        self.consumers.get_mut(&id)?.mode = mode;
        Some(())
    }

    /// Restores a consumer's deliveries after the tasks. Returns `None` if they contradict what it holds.
    pub(in crate::machine) fn restore_deliveries(&mut self, id: ConsumerId, deliveries: Deliveries) -> Option<()> {
        let consumer = self.consumers.get_mut(&id)?;
        let mut held: Vec<TaskId> = deliveries.held_tasks().collect();
        held.sort_unstable();
        consumer.deliveries = deliveries;
        held.iter().eq(&consumer.held).then_some(())
    }
}
