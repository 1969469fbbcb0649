//! All task queues of a partition: their queries and their shared limits.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use super::{ANYONE, ConsumerMode, Queue, QueueUsage, Task, TaskRank, TaskState, unknown};
use crate::chunks::ChunkedMap;
use crate::code::{Rejection, limit_reached};
use crate::command::listing::page;
use crate::command::{
    AwaitMode, DeadLetter, DeadLetterPage, DeadLetterSelection, Delivery, DeliveryDetails, QueueOp, QueueSettings,
    QueueStatus, QueueView, Settlement, TaskStatus,
};
use crate::ids::{ConsumerId, EventId, GroupName, MemberId, QueueId, QueueName, Revision, TaskId};
use crate::limits::{PAGE_BYTES_MAX, SMALL_REPLY_BYTES_MAX, TASKS_BYTES_MAX, TASKS_MAX};

/// The task queues of one partition, with totals that a snapshot omits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::machine) struct Queues {
    pub(super) by_id: ChunkedMap<QueueId, Arc<Queue>>,
    pub(super) usage: QueueUsage,
}

impl Queue {
    fn status(&self) -> QueueStatus {
        // Visit the first task of each priority of each addressee.
        let first = |member, priority| {
            self.ready.iter_from(&(member, priority, Revision(0), TaskId(0))).next().map(|(rank, ())| *rank)
        };
        let after = |(member, priority, ..): &TaskRank| match priority.checked_add(1) {
            Some(next) => first(*member, next),
            None => first(MemberId(member.0.checked_add(1)?), 0),
        };
        let oldest = std::iter::successors(first(ANYONE, 0), after).map(|(.., turn, id)| (turn, id)).min();

        let count = |count: usize| count as u64;
        QueueStatus {
            ready: count(self.ready.len()),
            delayed: count(self.delayed),
            blocked: count(self.blocked),
            halted_sequences: count(self.sequences.halted_count()),
            settings: self.settings,
            held: count(self.tasks.len() - self.ready.len() - self.dead.len() - self.delayed - self.blocked),
            dead: count(self.dead.len()),
            consumers: count(self.consumers.len()),
            oldest_ms: oldest.and_then(|(_, id)| self.tasks.get(&id)).map_or(0, |task| task.submitted_ms),
        }
    }
}

impl Queues {
    /// Restores the next complete queue of a snapshot. Returns `None` if it is out of order.
    pub(in crate::machine) fn restore(&mut self, id: QueueId, queue: Queue) -> Option<()> {
        self.update_usage(QueueUsage::default(), queue.usage());
        self.by_id.push(id, Arc::new(queue)).then_some(())
    }

    /// Jumps all attempt counters, because attempts that were delivered may be lost.
    pub(in crate::machine) fn jump_attempts(&mut self, era: u64, wall_ms: u64) {
        self.by_id.values_mut().for_each(|queue| Arc::make_mut(queue).jump_attempts(era, wall_ms));
    }

    /// Like [`Queues::jump_attempts`], below machine version 14.
    pub(in crate::machine) fn jump_counted_attempts(&mut self, jumps: u32) {
        self.by_id.values_mut().for_each(|queue| Arc::make_mut(queue).jump_counted_attempts(jumps));
    }

    /// Carries held tasks over to machine version 2.
    pub(in crate::machine) fn adopt_deliveries(&mut self) {
        self.by_id.values_mut().map(Arc::make_mut).for_each(Queue::adopt_deliveries);
    }

    pub(super) fn usage(&self, id: &QueueId) -> QueueUsage {
        self.by_id.get(id).map(|queue| queue.usage()).unwrap_or_default()
    }

    /// Updates the totals after a queue's usage has changed.
    pub(super) fn update_usage(&mut self, before: QueueUsage, after: QueueUsage) {
        let QueueUsage { tasks, bytes, key_bytes, result_sizes } = &mut self.usage;
        *tasks = *tasks + after.tasks - before.tasks;
        *bytes = *bytes + after.bytes - before.bytes;
        *key_bytes = *key_bytes + after.key_bytes - before.key_bytes;
        for (class, size) in result_sizes.iter_mut().enumerate() {
            *size = *size + after.result_sizes[class] - before.result_sizes[class];
        }
    }

    /// Makes the sequences of all queues halt at their dead letters.
    pub(in crate::machine) fn halt_by_default(&mut self) {
        self.by_id.values_mut().for_each(|queue| Arc::make_mut(queue).settings.halts_on_dead_letter = true);
    }

    /// Counts the time since a backup against the delays and retentions of all tasks.
    pub(in crate::machine) fn shorten_times(&mut self, by_ms: u64) {
        self.by_id.values_mut().for_each(|queue| Arc::make_mut(queue).shorten_times(by_ms));
    }

    /// Removes a queue and returns it.
    pub(super) fn take(&mut self, id: &QueueId) -> Option<Arc<Queue>> {
        let queue = self.by_id.remove(id)?;
        self.update_usage(queue.usage(), QueueUsage::default());
        Some(queue)
    }

    pub(in crate::machine) fn all(&self) -> &ChunkedMap<QueueId, Arc<Queue>> {
        &self.by_id
    }

    pub(in crate::machine) fn of_group(&self, name: &GroupName) -> impl Iterator<Item = (&QueueId, &Arc<Queue>)> {
        let first = QueueId { group: name.clone(), queue: QueueName::default() };
        self.by_id.iter_from(&first).take_while(move |(id, _)| id.group == *name)
    }

    pub(in crate::machine) fn last_event(&self, id: &QueueId) -> Option<EventId> {
        self.by_id.get(id).map(|queue| queue.last_event)
    }

    pub(in crate::machine) fn view(&self, id: &QueueId, revision: Revision) -> QueueView {
        QueueView { revision, last_event: self.last_event(id).unwrap_or_default() }
    }

    pub(in crate::machine) fn status(&self, id: &QueueId, machine_version: u32) -> QueueStatus {
        let unused = || QueueStatus { settings: QueueSettings::initial(machine_version), ..QueueStatus::default() };
        self.by_id.get(id).map_or_else(unused, |queue| queue.status())
    }

    /// Checks that a consumer holds this attempt of a task.
    pub(in crate::machine) fn check_held(&self, id: &QueueId, task: TaskId, attempt: u32) -> Result<(), Rejection> {
        let held = self.by_id.get(id).map(|queue| queue.held(task, attempt).map(|_| ()));
        held.unwrap_or_else(|| Err(unknown(task, attempt)))
    }

    pub(in crate::machine) fn task(&self, id: &QueueId, task: TaskId) -> TaskStatus {
        let Some(queue) = self.by_id.get(id) else { return TaskStatus::Unknown };
        match (queue.results.get(task), queue.tasks.get(&task)) {
            (Some(result), _) => TaskStatus::Settled(result.clone()),
            (None, Some(task)) => task.status(),
            (None, None) => queue.broadcast_status(task),
        }
    }

    /// Returns whether a command removes something from a queue: a consumer, a task, a dead letter or an unread result.
    pub(in crate::machine) fn frees_space(&self, id: &QueueId, op: &QueueOp) -> bool {
        self.by_id.get(id).is_some_and(|queue| match op {
            QueueOp::Leave(leaving) => leaving.iter().any(|consumer| queue.consumers.contains_key(consumer)),
            QueueOp::Disconnect(leaving) => leaving.keys().any(|consumer| queue.consumers.contains_key(consumer)),
            QueueOp::Cancel(which) => queue.waiting(*which).next().is_some(),
            QueueOp::MarkRead(tasks) => tasks.iter().any(|task| queue.results.is_unread(*task)),
            QueueOp::Purge(DeadLetterSelection::All) => !queue.dead.is_empty(),
            QueueOp::Purge(DeadLetterSelection::One(task)) => queue.dead.contains_key(task),
            QueueOp::Settle { task: task_id, attempt: _, settlement } => queue.tasks.get(task_id).is_some_and(|task| {
                let freed = queue.room_for_reply(*task_id, task.value.len());
                let is_larger = |bytes: usize| bytes > freed.max(SMALL_REPLY_BYTES_MAX);
                let grows = task.awaits != AwaitMode::Nothing
                    && matches!(settlement, Settlement::Done(Some(reply)) if is_larger(reply.len()));
                matches!(task.state, TaskState::Held { .. }) && !grows
            }),
            // Timers pause while the volume is full, because holders cannot extend their tasks either.
            QueueOp::AdvanceTime
            | QueueOp::Submit(_)
            | QueueOp::SubmitInSequence(..)
            | QueueOp::Consume { .. }
            | QueueOp::ConsumeWithDetails { .. }
            | QueueOp::Working { .. }
            | QueueOp::Credit { .. }
            | QueueOp::Configure(_)
            | QueueOp::Await(_)
            | QueueOp::Redrive(_)
            | QueueOp::Extend { .. } => false,
        })
    }

    /// Iterates over the queues with a timer that is due.
    pub(in crate::machine) fn due(&self, now_ms: u64) -> impl Iterator<Item = &QueueId> {
        self.by_id.iter().filter(move |(_, queue)| queue.is_due(now_ms)).map(|(id, _)| id)
    }

    /// Iterates over the status of all queues.
    pub(in crate::machine) fn statuses(&self) -> impl Iterator<Item = (&QueueId, QueueStatus)> {
        self.by_id.iter().map(|(id, queue)| (id, queue.status()))
    }

    /// Returns a consumer's mode and one page of the tasks that it holds; `None` if there is no such consumer.
    pub(in crate::machine) fn held(
        &self,
        id: &QueueId,
        consumer: ConsumerId,
        after: TaskId,
    ) -> Option<(ConsumerMode, Vec<(Delivery, DeliveryDetails)>)> {
        let queue = self.by_id.get(id)?;
        let (mut held, mut bytes) = (Vec::new(), 0);
        let holder = queue.consumers.get(&consumer)?;
        for task_id in holder.held.range((Excluded(after), Unbounded)) {
            let Some(Task { value, attempts, .. }) = queue.tasks.get(task_id) else { continue };
            bytes += value.len();
            let sequence = queue.sequences.view(*task_id);
            let delivery = Delivery { consumer, task: *task_id, attempt: *attempts, value: value.clone(), sequence };
            held.push((delivery, queue.details(*task_id)));
            if bytes > PAGE_BYTES_MAX {
                break;
            }
        }
        held.sort_by_cached_key(|(delivery, _)| holder.deliveries.position(delivery.task, delivery.attempt));
        Some((holder.mode, held))
    }

    /// Returns one page of dead letters.
    pub(in crate::machine) fn dead_letters(&self, id: &QueueId, after: TaskId, limit: u32) -> DeadLetterPage {
        let Some(queue) = self.by_id.get(id) else { return DeadLetterPage::default() };
        let letters = queue.dead.iter_from(&TaskId(after.0.saturating_add(1))).filter_map(|(task_id, ())| {
            let task @ Task { value, member, state: TaskState::Dead(reason), .. } = queue.tasks.get(task_id)? else {
                return None;
            };
            let (value, reason, sequence) = (value.clone(), reason.clone(), queue.sequences.view(*task_id));
            let halts_sequence = queue.sequences.is_halted_at(*task_id);
            Some(DeadLetter {
                task: *task_id,
                value,
                attempts: task.deliveries(),
                reason,
                member: *member,
                sequence,
                halts_sequence,
            })
        });
        let (letters, more) = page(letters, limit, |letter| letter.value.len() + letter.reason.len());
        DeadLetterPage { letters, more }
    }

    pub(super) fn check_capacity(&self, tasks: usize, bytes: usize) -> Result<(), Rejection> {
        let problem = if self.usage.tasks + tasks > TASKS_MAX {
            format!("the queues of the partition hold {} tasks, of {TASKS_MAX}", self.usage.tasks)
        } else if self.usage.bytes + bytes > TASKS_BYTES_MAX {
            format!("the tasks of the partition have {} bytes, of {TASKS_BYTES_MAX}", self.usage.bytes)
        } else {
            return Ok(());
        };
        Err(limit_reached(format!("{problem}; purge dead letters, or submit it again when some are done")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::tests::assert_limit_reached;

    /// The total is set, because a million commands take too long.
    #[test]
    fn tasks_of_a_partition_are_bounded() {
        let usage = QueueUsage { tasks: TASKS_MAX - 1, ..QueueUsage::default() };
        let queues = Queues { usage, ..Queues::default() };
        queues.check_capacity(1, 0).unwrap();
        assert_limit_reached(&queues.check_capacity(2, 0).unwrap_err(), TASKS_MAX);
    }
}
