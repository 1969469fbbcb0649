//! The API of task queues.

use bytes::Bytes;
use coterie_proto::v1;

use super::response::{CallResult, Events};

/// An event of a consume stream.
pub type ConsumeEvent = v1::consume_response::Kind;

/// Task queues. The client's partition group overrides the one in a request.
#[allow(async_fn_in_trait)]
pub trait Queues {
    /// Submits a task.
    async fn submit(&self, request: v1::SubmitRequest) -> CallResult<v1::TaskState>;
    /// Waits for the result of a task.
    async fn wait_task(&self, target: &Queue, task: u64) -> CallResult<v1::TaskState>;
    /// Opens a consumer that holds at most `credit` tasks.
    async fn consume(&self, target: &Queue, credit: u32) -> CallResult<Events<ConsumeEvent>> {
        self.consume_as(target, 0, credit).await
    }
    /// Opens a consumer for a group member.
    async fn consume_as(&self, target: &Queue, member: u64, credit: u32) -> CallResult<Events<ConsumeEvent>> {
        self.consume_tagged(target, member, credit, "").await
    }
    /// Opens a consumer with a tag, unless that is empty.
    async fn consume_tagged(
        &self,
        target: &Queue,
        member: u64,
        credit: u32,
        tag: &str,
    ) -> CallResult<Events<ConsumeEvent>> {
        self.consume_with(target, v1::ConsumeRequest { member, credit, tag: tag.to_owned(), ..Default::default() })
            .await
    }
    /// Opens a consumer. The names in `options` are ignored.
    async fn consume_with(&self, target: &Queue, options: v1::ConsumeRequest) -> CallResult<Events<ConsumeEvent>>;
    /// Drains the consumers with a tag. Returns their number.
    async fn drain(&self, tag: &str) -> CallResult<u32>;
    /// Reports the start of a task.
    async fn start(&self, target: &Queue, task: &v1::Task) -> CallResult<()>;
    /// Sends a heartbeat for the consumers with a tag.
    async fn heartbeat(&self, tag: &str) -> CallResult<v1::HeartbeatResponse>;
    /// Requeues a task with a reason and a retry policy.
    async fn retry(&self, target: &Queue, task: &v1::Task, reason: &str, policy: v1::RetryPolicy) -> CallResult<()>;
    /// Acks a task, with an optional reply.
    async fn ack(&self, target: &Queue, task: &v1::Task, reply: Option<&'static str>) -> CallResult<()>;
    /// Fails a task.
    async fn fail(&self, target: &Queue, task: &v1::Task, reason: &str) -> CallResult<()>;
    /// Requeues a task with the default backoff.
    async fn requeue(&self, target: &Queue, task: &v1::Task) -> CallResult<()> {
        self.requeue_after(target, task, None).await
    }
    /// Requeues a task with an optional delay.
    async fn requeue_after(&self, target: &Queue, task: &v1::Task, delay_ms: Option<u64>) -> CallResult<()>;
    /// Lists a page of waiting tasks.
    async fn waiting(&self, target: &Queue, after: u64, limit: u32) -> CallResult<v1::ListWaitingResponse>;
    /// Cancels a waiting task.
    async fn cancel_task(&self, target: &Queue, task: u64) -> CallResult<u64>;
    /// Cancels all waiting tasks.
    async fn purge_waiting(&self, target: &Queue) -> CallResult<u64>;
    /// Extends the hold on a task. Returns for how many milliseconds no other consumer receives it.
    async fn extend(&self, target: &Queue, task: &v1::Task, hold_ms: u64) -> CallResult<u64>;
    /// Reads the counters of a queue.
    async fn queue(&self, target: &Queue) -> CallResult<v1::Queue>;
    /// Sets whether a dead letter halts its sequence.
    async fn halt_on_dead_letter(&self, target: &Queue, halts: bool) -> CallResult<v1::Queue>;
    /// Lists dead letters.
    async fn dead(&self, target: &Queue) -> CallResult<v1::ListDeadResponse>;
    /// Turns a dead letter back into a task, or all of them if `task` is 0.
    async fn redrive(&self, target: &Queue, task: u64) -> CallResult<u64>;
    /// Deletes a dead letter, or all of them if `task` is 0.
    async fn purge(&self, target: &Queue, task: u64) -> CallResult<u64>;
    /// Creates or replaces a schedule.
    async fn set_schedule(&self, request: v1::SetScheduleRequest) -> CallResult<v1::Schedule>;
    /// Lists a page of schedules. A `limit` of 0 takes the default.
    async fn schedules(&self, target: &Queue, after: &str, limit: u32) -> CallResult<v1::ListSchedulesResponse>;
    /// Deletes a schedule. Returns whether it existed.
    async fn delete_schedule(&self, target: &Queue, schedule: &str) -> CallResult<bool>;
}

/// A queue of a group.
#[derive(Clone, Debug)]
pub struct Queue {
    /// The group.
    pub group: String,
    /// The queue.
    pub name: String,
}

impl Queue {
    /// Builds a request that submits this value to the queue.
    pub fn task(&self, value: &'static str) -> v1::SubmitRequest {
        let (group, queue) = (self.group.clone(), self.name.clone());
        v1::SubmitRequest { group, queue, value: Bytes::from_static(value.as_bytes()), ..v1::SubmitRequest::default() }
    }

    /// Builds a request that submits this value in a sequence, and returns once it is accepted.
    pub fn task_in(&self, sequence: &str, value: &'static str) -> v1::SubmitRequest {
        v1::SubmitRequest { sequence: sequence.to_owned(), detached: true, ..self.task(value) }
    }

    /// Builds the fence of a task in a sequence.
    pub fn sequence_fence(&self, task: &v1::Task) -> Option<v1::Fence> {
        let (group, queue, sequence) = (self.group.clone(), self.name.clone(), task.sequence.clone());
        Some(v1::Fence { group, queue, sequence, token: task.sequence_token, ..v1::Fence::default() })
    }

    /// Builds a request that sets a schedule with a cron expression.
    pub fn cron(&self, schedule: &str, cron: &str) -> v1::SetScheduleRequest {
        let (group, queue, schedule) = (self.group.clone(), self.name.clone(), schedule.to_owned());
        v1::SetScheduleRequest { group, queue, schedule, cron: cron.to_owned(), ..v1::SetScheduleRequest::default() }
    }

    /// Builds a request that sets a schedule with an interval.
    pub fn every(&self, schedule: &str, interval_ms: u64) -> v1::SetScheduleRequest {
        v1::SetScheduleRequest { interval_ms, ..self.cron(schedule, "") }
    }
}

impl Events<ConsumeEvent> {
    /// Waits for the next task.
    ///
    /// # Panics
    /// If the next event is not a task.
    pub async fn task(&mut self) -> v1::Task {
        match self.next().await {
            Some(ConsumeEvent::Task(task)) => task,
            other => panic!("expected a task, got {other:?}"),
        }
    }
}
