//! Task queues. Each task is delivered to one consumer at a time, until a consumer settles it.
//!
//! ```text
//!   submit ─(delay)─► ready ──delivered to the least loaded consumer──► held ──done──► settled: result published
//!                       ▲                                               │  │
//!                       └──── requeued, or the consumer stopped ────────┘  └─failed, or out of attempts──► dead letter
//!                                                                                                  redrive ─► ready
//! ```
//! The command that makes a delivery possible also makes it: a submission, a settlement, more credit, or a consumer
//! that stops. So nothing polls for work, and every replica knows which consumer holds which task. A consumer belongs
//! to its sidecar's session, like a lock request.
//!
//! One command delivers no more tasks than fit a watcher's queue. The rest follow with the next command, which is sure
//! to come because a consumer then holds a task.
//!
//! A task may be addressed to one group member, or broadcast to all. Each member then gets a copy, which is an ordinary
//! task, and the results are published together ([`addressed`]).
//!
//! A task may belong to a sequence, and then waits for the earlier tasks of that ([`sequences`]).
//!
//! Only a task that its consumer has begun ([`deliveries`]) uses up hold time and [`attempts`]. Its result is published
//! in an event and kept for its producer ([`results`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use coterie_mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use crate::chunks::ChunkedMap;
use crate::code::{ErrorCode, Rejection};
use crate::command::{
    AwaitMode, Delivery, DeliveryDetails, DueTime, EventKind, MemberResult, QueueEvent, QueueSettings, Settlement,
    TaskResult, TaskStatus, TaskTimes,
};
use crate::ids::{ConsumerId, EventId, MemberId, QueueId, Revision, TaskId};
use crate::limits::{DELIVERIES_PER_COMMAND_MAX, HELD_BYTES_MAX};
use crate::{validate, version};

mod addressed;
mod attempt_jumps;
mod attempts;
mod available;
mod commands;
mod consumer;
mod deliveries;
mod errors;
mod keys;
mod memory;
pub(super) mod partition;
mod progress;
mod results;
mod sequences;
mod timers;
mod waiting;

pub use attempt_jumps::is_attempt_before;
use available::AvailableConsumers;
pub(super) use consumer::{Consumer, ConsumerMode};
pub(super) use deliveries::Deliveries;
use keys::Keys;
pub(super) use results::Unread;
use results::{ResultSizes, Results};
pub(super) use sequences::SequencePosition;
use sequences::Sequences;

/// A task that is not complete, or a dead letter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Task {
    value: Bytes,
    priority: u8,
    attempts: u32,
    /// The task becomes a dead letter once `attempts` reaches this.
    attempts_until: u32,
    /// The attempts that it gets at submission and at each redrive.
    attempts_max: u32,
    awaits: AwaitMode,
    submitted_ms: u64,
    times: TaskTimes,
    /// When its retention ends, in partition time; 0 for never.
    expires_ms: u64,
    /// The consumer that last requeued it. Another one is preferred.
    requeued_by: Option<ConsumerId>,
    /// The group member that it is addressed to.
    member: Option<MemberId>,
    state: TaskState,
    /// A snapshot stores this as a separate part.
    #[serde(skip)]
    losses: ConsumerLosses,
    /// What jumps have added to the low bits of `attempts`. A snapshot stores this as a separate part.
    #[serde(skip)]
    skipped_attempts: u32,
}

/// A task's history of consumers that stopped while they held it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ConsumerLosses {
    /// Doubtful attempts that have not been counted.
    doubtful: u8,
    /// Consumers that stopped in the middle of this task or of another one that they held. After the first, every stop
    /// counts.
    crashes: u8,
}

/// The partial results of an awaited broadcast task. The counters are derived from them and from the copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Broadcast {
    results: BTreeMap<MemberId, MemberResult>,
    /// The number of copies that are not complete.
    #[serde(skip)]
    open: usize,
    #[serde(skip)]
    bytes: usize,
}

/// How many ready tasks are scanned for one that the only available consumer has not requeued.
const REQUEUE_SCAN_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum TaskState {
    Ready,
    Held {
        by: ConsumerId,
        /// 0 if no timer runs.
        until_ms: u64,
    },
    Dead(String),
    Delayed {
        until_ms: u64,
    },
}

impl Task {
    fn rank(&self, id: TaskId, turn: Revision) -> TaskRank {
        (self.member.unwrap_or(ANYONE), u8::MAX - self.priority, turn, id)
    }

    fn status(&self) -> TaskStatus {
        match &self.state {
            TaskState::Ready => TaskStatus::Ready,
            TaskState::Held { .. } => TaskStatus::Held,
            TaskState::Delayed { .. } => TaskStatus::Delayed,
            TaskState::Dead(reason) => TaskStatus::Settled(TaskResult::Failed(reason.clone())),
        }
    }

    /// Returns when the task's timer fires, if it has one.
    fn time(&self) -> Option<u64> {
        let time = match self.state {
            TaskState::Ready => self.expires_ms,
            TaskState::Held { until_ms, .. } | TaskState::Delayed { until_ms } => until_ms,
            TaskState::Dead(_) => 0,
        };
        Some(time).filter(|time| *time > 0)
    }
}

/// Returns the time `ms` after `now_ms`, or 0 (never) if `ms` is 0.
fn after(now_ms: u64, ms: u64) -> u64 {
    if ms == 0 { 0 } else { now_ms.saturating_add(ms) }
}

/// A task queue. The fields that serde skips are separate parts of a snapshot, or are derived from those.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Queue {
    pub(super) consumers: BTreeMap<ConsumerId, Consumer>,
    last_event: EventId,
    /// Members that have left the group and may still have tasks here.
    departed: BTreeSet<MemberId>,
    /// The awaited broadcast tasks.
    #[serde(skip)]
    pub(super) broadcasts: ChunkedMap<TaskId, Arc<Broadcast>>,
    #[serde(skip)]
    pub(super) tasks: ChunkedMap<TaskId, Task>,
    #[serde(skip)]
    pub(super) results: Results,
    /// The tasks that wait for a consumer: first those for anyone, then each member's.
    #[serde(skip)]
    ready: ChunkedMap<TaskRank, ()>,
    #[serde(skip)]
    available: AvailableConsumers,
    /// Members that have both a ready task and an available consumer.
    #[serde(skip)]
    matched: BTreeSet<MemberId>,
    /// Each member's tasks, without dead letters.
    #[serde(skip)]
    of_members: ChunkedMap<(MemberId, TaskId), ()>,
    #[serde(skip)]
    dead: ChunkedMap<TaskId, ()>,
    #[serde(skip)]
    delayed: usize,
    /// Delayed tasks that wait for a consumer to start.
    #[serde(skip)]
    parked: BTreeSet<TaskId>,
    /// The timers of tasks, earliest first.
    #[serde(skip)]
    timers: ChunkedMap<(u64, TaskId), ()>,
    /// The size of the task values, sequence names, last errors, dead-letter reasons and partial broadcast results.
    #[serde(skip)]
    bytes: usize,
    /// The part of `bytes` that takes no memory, because the copies of a broadcast task share their value.
    #[serde(skip)]
    shared_bytes: usize,
    /// The slots reserved for the results of broadcast copies. Each counts as one task.
    #[serde(skip)]
    reserved: usize,
    /// Consumers that hold a suspect task alone, by the time at which that ends.
    #[serde(skip)]
    isolated: BTreeSet<(u64, ConsumerId)>,
    #[serde(skip)]
    pub(super) keys: Keys,
    /// The origins of the tasks that schedules have submitted.
    #[serde(skip)]
    pub(super) due_times: ChunkedMap<TaskId, DueTime>,
    /// The reason of the last failed attempt, of each task that is retried.
    #[serde(skip)]
    pub(super) last_errors: ChunkedMap<TaskId, String>,
    #[serde(skip)]
    pub(super) sequences: Sequences,
    /// The tasks that are not in `ready` only because of their sequences.
    #[serde(skip)]
    blocked: usize,
    #[serde(skip)]
    pub(super) settings: QueueSettings,
}

/// The sort key of a ready task: by addressee, then highest priority first, then by its [turn](Sequences::turn).
type TaskRank = (MemberId, u8, Revision, TaskId);

/// The addressee in the rank of a task for any consumer. No member has this ID.
const ANYONE: MemberId = MemberId(0);

/// A queue's share of the quantities that are limited per partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct QueueUsage {
    tasks: usize,
    bytes: usize,
    key_bytes: usize,
    result_sizes: ResultSizes,
}

impl Queue {
    /// Restores the next task of a snapshot. Returns `None` if it contradicts the earlier parts.
    pub(super) fn restore_task(&mut self, id: TaskId, mut task: Task) -> Option<()> {
        self.share_value(id, &mut task);
        if id.is_copy() && task.awaits != AwaitMode::Nothing {
            self.restore_copy(id)?;
        }
        if let TaskState::Held { by, .. } = &task.state {
            let consumer = self.consumers.get_mut(by)?;
            consumer.bytes += task.value.len();
            consumer.held.insert(id).then_some(())?;
        }
        self.bytes += task.value.len();
        self.tasks.push(id, task).then_some(())?;
        self.index_task(id);
        Some(())
    }

    /// Finishes a restore. Returns `None` if the parts contradict each other.
    pub(super) fn restored(&mut self) -> Option<()> {
        for consumer in self.consumers.values_mut() {
            consumer.bytes += consumer.overdue.values().sum::<usize>();
        }
        for id in self.consumers.keys().copied().collect::<Vec<_>>() {
            self.update_consumer(id, |_| {});
        }
        self.broadcasts.values().all(|broadcast| broadcast.open > 0).then_some(())
    }

    fn usage(&self) -> QueueUsage {
        let (tasks, result_sizes) = (self.tasks.len() + self.reserved, self.results.sizes);
        QueueUsage { tasks, bytes: self.bytes, key_bytes: self.keys.bytes(), result_sizes }
    }

    /// Adds a task to the indexes of its state.
    fn index_task(&mut self, task_id: TaskId) {
        let task = self.tasks.get(&task_id).expect("an indexed task exists");
        let (member, is_dead) = (task.member, matches!(task.state, TaskState::Dead(_)));
        match task.state {
            TaskState::Ready => match self.sequences.turn(task_id) {
                Some(turn) => _ = self.ready.insert(task.rank(task_id, turn), ()),
                None => self.blocked += 1,
            },
            TaskState::Dead(ref reason) => {
                self.bytes += reason.len();
                self.dead.insert(task_id, ());
            }
            TaskState::Delayed { .. } => {
                self.delayed += 1;
                self.parked.extend(task.awaits_new_consumer().then_some(task_id));
            }
            TaskState::Held { .. } => {}
        }
        if let Some(time) = task.time() {
            self.timers.insert((time, task_id), ());
        }
        if let Some(member) = member.filter(|_| !is_dead) {
            self.of_members.insert((member, task_id), ());
            self.update_matched(member);
        }
    }

    /// Removes a task from the indexes of its state.
    fn unindex_task(&mut self, task_id: TaskId) {
        let task = self.tasks.get(&task_id).expect("an indexed task exists");
        let member = task.member;
        match task.state {
            TaskState::Ready => match self.sequences.turn(task_id) {
                Some(turn) => _ = self.ready.remove(&task.rank(task_id, turn)),
                None => self.blocked -= 1,
            },
            TaskState::Dead(ref reason) => {
                self.bytes -= reason.len();
                self.dead.remove(&task_id);
            }
            TaskState::Delayed { .. } => {
                self.delayed -= 1;
                self.parked.remove(&task_id);
            }
            TaskState::Held { .. } => {}
        }
        if let Some(time) = task.time() {
            self.timers.remove(&(time, task_id));
        }
        if let Some(member) = member {
            self.of_members.remove(&(member, task_id));
            self.update_matched(member);
        }
    }

    fn set_state(&mut self, task_id: TaskId, state: TaskState) {
        self.unindex_task(task_id);
        self.tasks.get_mut(&task_id).expect("the task was just unindexed").state = state;
        self.index_task(task_id);
    }

    /// Adds a task.
    fn add(&mut self, task_id: TaskId, mut task: Task) {
        self.share_value(task_id, &mut task);
        self.bytes += task.value.len();
        self.tasks.insert(task_id, task);
        self.index_task(task_id);
    }

    /// Removes a task that no consumer holds, and that has left its sequence.
    fn remove(&mut self, task_id: TaskId) -> Option<Task> {
        self.unindex_task(task_id);
        let task = self.tasks.remove(&task_id)?;
        self.bytes -= task.value.len();
        self.shared_bytes -= self.value_of_copies(task_id).map_or(0, Bytes::len);
        self.due_times.remove(&task_id);
        self.forget_sequence(task_id);
        self.forget_last_error(task_id);
        Some(task)
    }

    fn emit(&mut self, context: &mut ApplyContext, id: &QueueId, event: QueueEvent) {
        self.last_event = context.emit(id.into(), EventKind::Queue(event));
    }

    /// Changes a consumer, and updates its position among the available ones.
    fn update_consumer(&mut self, id: ConsumerId, change: impl FnOnce(&mut Consumer)) {
        let Some(consumer) = self.consumers.get_mut(&id) else { return };
        let member = consumer.member;
        self.available.remove(member, consumer.rank(id));
        if let Some(until_ms) = consumer.deliveries.isolated_until_ms {
            self.isolated.remove(&(until_ms, id));
        }
        change(consumer);
        self.isolated.extend(consumer.deliveries.isolated_until_ms.map(|until_ms| (until_ms, id)));
        if consumer.has_capacity() {
            self.available.insert(member, consumer.rank(id));
        }
        if let Some(member) = member {
            self.update_matched(member);
        }
    }

    /// Returns the next task to deliver and its consumer: addressed tasks first, then the first other task, to the
    /// least loaded consumer.
    ///
    /// A consumer gets back a task that it requeued only if it is the only consumer, or if many tasks wait behind that
    /// one.
    fn next(&self) -> Option<(TaskId, ConsumerId)> {
        if let Some(next) = self.next_addressed() {
            return Some(next);
        }
        let first = self.available.first()?;
        let is_for = |task_id: &TaskId| {
            let requeued_by = self.tasks.get(task_id).and_then(|task| task.requeued_by);
            self.available.iter().find(|consumer| Some(*consumer) != requeued_by)
        };
        let ready = || self.ready.keys().take_while(|(member, ..)| *member == ANYONE).map(|(.., task_id)| *task_id);
        let head = ready().next()?;
        let suited = ready().take(REQUEUE_SCAN_MAX).filter_map(|task_id| Some((task_id, is_for(&task_id)?))).next();
        suited
            .or_else(|| (self.consumers.len() == 1 || ready().nth(REQUEUE_SCAN_MAX).is_some()).then_some((head, first)))
    }

    /// Delivers ready tasks while consumers have capacity.
    fn deliver_ready(&mut self, context: &mut ApplyContext, id: &QueueId) {
        let mut bytes = 0;
        for _ in 0..DELIVERIES_PER_COMMAND_MAX {
            let Some((task_id, consumer)) = self.next().filter(|_| bytes < HELD_BYTES_MAX) else { return };
            bytes += self.deliver(context, id, task_id, consumer);
        }
    }

    /// Delivers a ready task to an available consumer. Returns the size of its value.
    fn deliver(&mut self, context: &mut ApplyContext, id: &QueueId, task_id: TaskId, consumer: ConsumerId) -> usize {
        let task = self.tasks.get_mut(&task_id).expect("a ready task exists");
        task.attempts += 1;
        let bytes = task.value.len();
        let sequence = self.sequences.issue_token(context, task_id);
        let delivery =
            Delivery { consumer, task: task_id, attempt: task.attempts, value: task.value.clone(), sequence };
        self.set_state(task_id, TaskState::Held { by: consumer, until_ms: 0 });
        self.update_consumer(consumer, |consumer| {
            consumer.held.insert(task_id);
            consumer.bytes += bytes;
            consumer.last_delivery = context.revision;
        });
        if context.version >= version::BEGUN_TASKS {
            self.record_delivery(context, consumer, task_id);
        } else {
            self.set_hold_timer(context, consumer, task_id, true);
        }
        let reads_details = self.consumers.get(&consumer).is_some_and(|consumer| consumer.mode.reads_details);
        let event = match self.due_times.get(&task_id) {
            _ if reads_details => QueueEvent::DeliveredWithDetails(delivery, Box::new(self.details(task_id))),
            None => QueueEvent::Delivered(delivery),
            Some(due) => QueueEvent::DeliveredOnSchedule(delivery, Box::new(due.clone())),
        };
        self.emit(context, id, event);
        bytes
    }

    fn details(&self, task_id: TaskId) -> DeliveryDetails {
        let task = self.tasks.get(&task_id).expect("a delivered task exists");
        DeliveryDetails {
            attempts_used: task.attempts_used(),
            attempts_max: task.attempts_max,
            hold_ms: task.times.hold_ms,
            due: self.due_times.get(&task_id).cloned(),
        }
    }

    /// Takes a task from the consumer that holds it, if one does. The caller must change the task's state.
    fn unassign(&mut self, context: &ApplyContext, task_id: TaskId) -> Option<&mut Task> {
        let Some(Task { state: TaskState::Held { by, .. }, value, .. }) = self.tasks.get(&task_id) else { return None };
        let (consumer, bytes) = (*by, value.len());
        self.update_consumer(consumer, |consumer| {
            consumer.held.remove(&task_id);
            consumer.bytes -= bytes;
            consumer.deliveries.remove(task_id);
        });
        self.resume_consumer(context, consumer);
        self.tasks.get_mut(&task_id)
    }

    /// Turns a task that no consumer holds into a dead letter.
    fn dead_letter(&mut self, context: &mut ApplyContext, id: &QueueId, task_id: TaskId, reason: String) {
        self.forget_last_error(task_id);
        self.set_state(task_id, TaskState::Dead(reason.clone()));
        // The runs of a schedule are a sequence only so that they do not overlap.
        let is_run = context.version >= version::HALTING_BY_DEFAULT && self.due_times.contains_key(&task_id);
        if self.settings.halts_on_dead_letter && !is_run {
            self.sequences.halt_at(task_id);
        } else {
            self.leave_sequence(context, task_id);
        }

        let task = self.tasks.get_mut(&task_id).expect("a dead letter is kept");
        let (awaits, member) = (task.awaits, task.member);
        if task_id.is_copy() {
            // The broadcast task gets its result without waiting for a redrive. Any other redriven task is still
            // awaited.
            task.awaits = AwaitMode::Nothing;
        }
        if awaits != AwaitMode::Nothing {
            self.complete(context, id, task_id, member, awaits, MemberResult::Failed(reason));
        }
    }

    /// Records the result of an awaited task, or of a member's copy of one.
    fn complete(
        &mut self,
        context: &mut ApplyContext,
        id: &QueueId,
        task_id: TaskId,
        member: Option<MemberId>,
        awaits: AwaitMode,
        result: MemberResult,
    ) {
        let result = match (member, result) {
            (Some(member), result) if task_id.is_copy() => {
                return self.complete_copy(context, id, task_id, member, awaits, result);
            }
            (_, MemberResult::Done(reply)) => TaskResult::Done(reply),
            (_, MemberResult::Failed(reason)) => TaskResult::Failed(reason),
            (_, MemberResult::Left) => TaskResult::Failed(MEMBER_LEFT_REASON.to_owned()),
        };
        self.publish_result(context, id, task_id, awaits, result);
    }

    fn publish_result(
        &mut self,
        context: &mut ApplyContext,
        id: &QueueId,
        task_id: TaskId,
        awaits: AwaitMode,
        result: TaskResult,
    ) {
        self.results.add(context, task_id, awaits, result.clone());
        self.emit(context, id, QueueEvent::Settled { task: task_id, result });
    }

    fn settle(
        &mut self,
        context: &mut ApplyContext,
        id: &QueueId,
        task_id: TaskId,
        attempt: u32,
        settlement: &Settlement,
    ) -> Result<(), Rejection> {
        let (task, holder) = self.held(task_id, attempt)?;
        if task.awaits == AwaitMode::Reply && *settlement == Settlement::Done(None) {
            return Err(validate::invalid("reply", "is missing; the producer of this task waits for one"));
        }
        let backoff_ms = if context.version >= version::BEGUN_TASKS { task.backoff_ms() } else { 0 };
        self.record_report(context, holder, task_id, attempt);
        match settlement {
            Settlement::Requeued => self.requeue(context, id, task_id, holder, backoff_ms),
            Settlement::Delayed { delay_ms } => self.requeue(context, id, task_id, holder, *delay_ms),
            Settlement::Errored(error) => self.retry_after_error(context, id, task_id, holder, error),
            Settlement::Failed(reason) => {
                self.unassign(context, task_id);
                self.dead_letter(context, id, task_id, reason.clone());
            }
            Settlement::Done(_) if is_on(Mutant::RepeatTask) && context.revision.0.is_multiple_of(8) => {
                self.retry(context, id, task_id, 0);
            }
            Settlement::Done(reply) => {
                self.unassign(context, task_id);
                self.leave_sequence(context, task_id);
                if let Some(task) = self.finish(context, task_id).filter(|task| task.awaits != AwaitMode::Nothing) {
                    self.complete(context, id, task_id, task.member, task.awaits, MemberResult::Done(reply.clone()));
                }
            }
        }
        self.deliver_ready(context, id);
        Ok(())
    }

    /// Returns a task and its holder, if this attempt is the one that is held.
    fn held(&self, task_id: TaskId, attempt: u32) -> Result<(&Task, ConsumerId), Rejection> {
        match self.tasks.get(&task_id) {
            Some(task @ Task { state: TaskState::Held { by, .. }, .. }) if task.attempts == attempt => Ok((task, *by)),
            Some(_) | None => Err(unknown(task_id, attempt)),
        }
    }

    /// Returns whether a task is ready although an eligible consumer has capacity for it.
    #[cfg(test)]
    pub(super) fn has_deliverable_task(&self) -> bool {
        let is_alone = self.consumers.len() == 1;
        let could = |task: &Task| {
            let suits = |id: &ConsumerId, consumer: &Consumer| match task.member {
                Some(member) => consumer.member == Some(member),
                None => is_alone || task.requeued_by != Some(*id),
            };
            self.consumers.iter().any(|(id, consumer)| consumer.has_capacity() && suits(id, consumer))
        };
        self.ready.keys().filter_map(|(.., task_id)| self.tasks.get(task_id)).any(could)
    }
}

/// The failure reason of a task whose member has left.
const MEMBER_LEFT_REASON: &str = "the member that it was for has left the group";

/// Returns `task_unknown` for a consumer that does not hold this attempt.
fn unknown(task: TaskId, attempt: u32) -> Rejection {
    let message = format!(
        "task: {task} is not, or no longer, held by the consumer that was given attempt {attempt}: it was settled before, or \
         given to another"
    );
    Rejection::new(ErrorCode::TaskUnknown, message)
}
