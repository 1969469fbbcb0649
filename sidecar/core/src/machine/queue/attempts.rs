//! Decides which deliveries count against a task's `attempts_max`, and when the task is retried.
//!
//! `Task::attempts` is a fencing token and rises with every delivery. A delivery that does not count raises
//! `attempts_until` too.
//!
//! A consumer that stops after an ack looks like one that crashes on its next task, and a lost session does not say
//! what reached the consumer. Such an attempt is *doubtful*: it counts only once the task keeps losing consumers. But
//! when many workers stop, each one's last ack triggers the delivery of the same first task. So such a task is *parked*
//! until a new consumer starts, which certainly begins it.
//!
//! A parallel consumer may crash on any task that it holds, while the first one is charged. So tasks that were present
//! at several crashes are *suspect*: an idle consumer gets one of them alone for [`ISOLATION_MS`].

use coterie_mutants::{Mutant, is_on};

use super::deliveries::Verdict;
use super::{ConsumerLosses, Queue, Task, TaskState, after};
use crate::ids::{ConsumerId, QueueId, Revision, SessionId, TaskId};
use crate::limits::{
    CRASHES_UNTIL_SUSPECT, DOUBTFUL_ATTEMPTS_MAX, ISOLATION_LAST_MS, ISOLATION_MS, PARKED_MS, PARKINGS_MAX,
    REQUEUE_BACKOFF_MS_FIRST, REQUEUE_BACKOFF_MS_MAX,
};
use crate::machine::context::ApplyContext;
use crate::version;

impl Task {
    fn attempts_left(&self) -> u32 {
        self.attempts_until.saturating_sub(self.attempts)
    }

    /// Refunds the current delivery, so that it does not count.
    pub(super) fn refund_attempt(&mut self) {
        self.attempts_until = self.attempts_until.saturating_add(1);
    }

    pub(super) fn attempts_used(&self) -> u32 {
        self.attempts_max.saturating_sub(self.attempts_left())
    }

    /// Returns how long the current delivery should be isolated, if at all. Before a last attempt, one crash is enough.
    pub(super) fn isolation_ms(&self) -> Option<u64> {
        let is_last = self.attempts_left() <= u32::from(self.losses.doubtful.min(DOUBTFUL_ATTEMPTS_MAX));
        match (self.losses.crashes, is_last) {
            (CRASHES_UNTIL_SUSPECT.., true) => Some(ISOLATION_LAST_MS),
            (CRASHES_UNTIL_SUSPECT.., false) | (1.., true) => Some(ISOLATION_MS),
            _ => None,
        }
    }

    /// Returns the backoff after a requeue without a delay. It doubles with each attempt that counted.
    pub(super) fn backoff_ms(&self) -> u64 {
        REQUEUE_BACKOFF_MS_FIRST
            .saturating_mul(2_u64.saturating_pow(self.attempts_used().saturating_sub(1)))
            .min(REQUEUE_BACKOFF_MS_MAX)
    }

    /// Returns the backoff after the task's consumer has stopped. The first failover is immediate.
    fn crash_backoff_ms(&self) -> u64 {
        if self.losses.crashes >= CRASHES_UNTIL_SUSPECT && self.attempts_used() > 1 { self.backoff_ms() / 2 } else { 0 }
    }

    /// Returns whether the task is parked, so that its delay ends when a consumer starts.
    pub(super) fn awaits_new_consumer(&self) -> bool {
        self.losses.doubtful > DOUBTFUL_ATTEMPTS_MAX
    }

    fn forget_parkings(&mut self) {
        self.losses.doubtful = self.losses.doubtful.min(DOUBTFUL_ATTEMPTS_MAX);
    }

    fn count_loss(&mut self, verdict: Verdict, may_park: bool) {
        if verdict == Verdict::Begun || !may_park {
            self.forget_parkings();
        }
        let spared = DOUBTFUL_ATTEMPTS_MAX + if may_park { PARKINGS_MAX } else { 0 };
        match verdict {
            Verdict::Doubtful if self.losses.doubtful < spared => {
                self.losses.doubtful += 1;
                self.refund_attempt();
            }
            Verdict::Doubtful | Verdict::Begun => {
                let doubtful = std::mem::take(&mut self.losses.doubtful);
                self.attempts_until = self.attempts_until.saturating_sub(doubtful.into());
            }
            Verdict::Untouched | Verdict::Waiting => self.refund_attempt(),
        }
    }
}

impl Queue {
    /// Returns the session of the consumer that holds an attempt.
    pub(in crate::machine) fn session_of(&self, task: TaskId, attempt: u32) -> Option<SessionId> {
        let (_, holder) = self.held(task, attempt).ok()?;
        Some(self.consumers.get(&holder)?.session)
    }

    /// Returns whether a later delivery of a task may have this attempt.
    pub(in crate::machine) fn may_deliver(&self, task: TaskId, attempt: u32) -> bool {
        self.tasks.get(&task).is_some_and(|task| attempt > task.attempts)
    }

    /// Stops deliveries to a consumer that has stopped, and counts the attempts of the tasks that it holds. Its sidecar
    /// passed on the deliveries up to `received`; `None` if the session is lost.
    pub(super) fn end_consumer(&mut self, context: &ApplyContext, id: ConsumerId, received: Option<Revision>) {
        let (mut verdicts, mut is_crash) = (Vec::new(), false);
        self.update_consumer(id, |consumer| {
            consumer.credit = 0;
            (verdicts, is_crash) = std::mem::take(&mut consumer.deliveries).end(received, consumer.mode.reports_starts);
        });

        let may_park = context.version >= version::PARKED_TASKS && received.is_some();
        for (task_id, verdict) in verdicts {
            let task = self.tasks.get_mut(&task_id).expect("consumers hold tasks that exist");
            if verdict == Verdict::Untouched {
                task.refund_attempt();
                continue;
            }
            if is_crash || task.losses.crashes > 0 {
                task.losses.crashes = task.losses.crashes.saturating_add(1);
            }
            task.count_loss(verdict, may_park);
        }
    }

    /// Returns the delay of a task whose consumer has stopped. An idle consumer is as good as a new one.
    pub(super) fn delay_after_loss_ms(&self, task: &Task) -> u64 {
        if task.awaits_new_consumer() && !self.has_idle_consumer(task) { PARKED_MS } else { task.crash_backoff_ms() }
    }

    /// Makes the parked tasks ready that an idle consumer can take.
    pub(super) fn unpark(&mut self) {
        let is_wanted = |task_id: &TaskId| self.tasks.get(task_id).is_some_and(|task| self.has_idle_consumer(task));
        for task_id in self.parked.iter().copied().filter(is_wanted).collect::<Vec<_>>() {
            self.set_state(task_id, TaskState::Ready);
        }
    }

    fn has_idle_consumer(&self, task: &Task) -> bool {
        let least_loaded = match task.member {
            Some(member) => self.available.first_of(member),
            None => self.available.iter().find(|id| Some(*id) != task.requeued_by),
        };
        least_loaded.and_then(|id| self.consumers.get(&id)).is_some_and(|consumer| consumer.load() == 0)
    }

    /// Takes a task from its consumer. The task becomes ready after `delay_ms`, or a dead letter if it is out of
    /// attempts.
    pub(super) fn retry(&mut self, context: &mut ApplyContext, id: &QueueId, task_id: TaskId, delay_ms: u64) {
        let member = self.tasks.get(&task_id).and_then(|task| task.member);
        if let Some(member) = member.filter(|member| self.departed.contains(member)) {
            return self.fail_for_departed_member(context, id, task_id, member);
        }
        let Some(task) = self.unassign(context, task_id) else { return };
        if task.attempts_left() > 0 {
            let until_ms = context.time_ms.saturating_add(delay_ms);
            task.expires_ms = after(until_ms, task.times.retention_ms);
            self.set_state(task_id, if delay_ms == 0 { TaskState::Ready } else { TaskState::Delayed { until_ms } });
        } else {
            self.dead_letter(context, id, task_id, self.out_of_attempts_reason(task_id));
        }
    }

    pub(super) fn out_of_attempts_reason(&self, task_id: TaskId) -> String {
        let attempts = self.tasks.get(&task_id).map_or(0, Task::deliveries);
        self.with_last_error(task_id, &format!("it was given to a consumer {attempts} times, and nobody has done it"))
    }

    /// Acts like [`Queue::retry`], and prefers another consumer than `by`.
    pub(super) fn requeue(
        &mut self,
        context: &mut ApplyContext,
        id: &QueueId,
        task_id: TaskId,
        by: ConsumerId,
        delay_ms: u64,
    ) {
        if let Some(task) = self.tasks.get_mut(&task_id) {
            task.forget_parkings();
        }
        if is_on(Mutant::RequeueToEndOfSequence) {
            self.leave_sequence(context, task_id);
            self.sequences.enter(context, task_id);
        }
        self.retry(context, id, task_id, delay_ms);
        // A copy whose member has left was removed.
        if let Some(task) = self.tasks.get_mut(&task_id) {
            task.requeued_by = Some(by);
        }
    }

    /// Iterates over the loss histories that a snapshot stores.
    pub(in crate::machine) fn losses(&self) -> impl Iterator<Item = (TaskId, ConsumerLosses)> {
        let all = self.tasks.iter().map(|(id, task)| (*id, task.losses));
        all.filter(|(_, losses)| *losses != ConsumerLosses::default())
    }

    /// Restores a task's loss history. Returns `None` if there is no such task.
    pub(in crate::machine) fn restore_losses(&mut self, id: TaskId, losses: ConsumerLosses) -> Option<()> {
        self.tasks.get_mut(&id)?.losses = losses;
        self.unindex_task(id);
        self.index_task(id);
        Some(())
    }
}
