//! A delivered task, and its settlement.

use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;

use super::Queue;
use crate::backoff::Backoff;
use crate::clock::{Deadline, limit_from_ms, limit_ms, milliseconds, time_from_ms};
use crate::error::{CallKind, Error, Retry};
use crate::group::Group;
use crate::operations::OperationClass;
use crate::retry::RetryPolicy;
use crate::types::Token;

/// How long a settlement is retried, as a multiple of the client's timeout. It outlasts an election.
const SETTLE_TIMEOUTS: u32 = 4;
/// How much of the reason for a requeue is sent. It keeps the request small, and exceeds what the sidecar stores.
const REASON_SENT_BYTES_MAX: usize = 1_024;

/// A task that was delivered to this process.
///
/// Settle it with [`Task::ack`], [`Task::reply`], [`Task::fail`] or [`Task::requeue`]. Dropping it does not settle it:
/// the consumer holds the task until the consumer is dropped or [`crate::SubmitOptions::hold`] expires.
#[derive(Clone, Debug)]
pub struct Task {
    pub(super) queue: Queue,
    pub(super) task: v1::Task,
}

impl Task {
    pub(crate) fn group(&self) -> &Group {
        &self.queue.group
    }

    /// Returns the task's payload.
    pub fn value(&self) -> &Bytes {
        &self.task.value
    }

    /// Returns the task's ID within its queue.
    pub fn id(&self) -> u64 {
        self.task.task
    }

    /// Returns the number of this delivery, starting at 1. Above 1, an earlier consumer may have done part of the work.
    ///
    /// The number is a fencing token, and may jump. To count attempts, use [`Task::attempts_used`].
    pub fn attempt(&self) -> u32 {
        self.task.attempt
    }

    /// Returns how many attempts are used, including this one. A redrive starts again at 1.
    pub fn attempts_used(&self) -> u32 {
        self.task.attempts_used
    }

    /// Returns how many attempts are allowed, which a worker's retry policy can lower.
    pub fn max_attempts(&self) -> u32 {
        self.task.max_attempts
    }

    /// Returns how long a consumer may hold the task without an extension; `None` if it has no limit.
    pub fn hold(&self) -> Option<Duration> {
        limit_from_ms(self.task.hold_ms)
    }

    pub(crate) fn limit_attempts(&mut self, policy: RetryPolicy) {
        if let allowed @ 1.. = policy.to_wire().max_attempts {
            self.task.max_attempts = self.task.max_attempts.min(allowed);
        }
    }

    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        Duration::from_millis(self.task.heartbeat_timeout_ms)
    }

    /// Returns the name of the task's queue.
    pub fn queue(&self) -> &str {
        self.queue.name()
    }

    /// Returns the name of the task's sequence, if it has one. See [`Queue::in_sequence`].
    pub fn sequence(&self) -> Option<&str> {
        Some(self.task.sequence.as_str()).filter(|name| !name.is_empty())
    }

    /// Returns a fencing token that rises with every delivery in the task's sequence; `None` without a sequence.
    pub fn sequence_token(&self) -> Option<Token> {
        self.sequence().map(|_| Token(self.task.sequence_token))
    }

    /// Returns the name of the schedule that submitted the task; `None` if a producer did.
    pub fn schedule(&self) -> Option<&str> {
        Some(self.task.schedule.as_str()).filter(|name| !name.is_empty())
    }

    /// Returns the due time for which a schedule submitted the task; `None` if a producer submitted it.
    pub fn due(&self) -> Option<SystemTime> {
        time_from_ms(self.task.due_ms)
    }

    /// Reports that this consumer begins the task. Await it before you begin. From a consumer's first report on, only
    /// the tasks that it starts use an attempt. A [`crate::Worker`] calls it for you.
    ///
    /// # Errors
    /// The same as [`Task::ack`]. Do not begin the task after an error.
    pub async fn start(&self) -> Result<(), Error> {
        let ((group, partition_group, queue), task, attempt) = (self.queue.address(), self.id(), self.attempt());
        let request = v1::StartRequest { group, partition_group, queue, task, attempt };
        settle(&self.queue, Request::Start(request), 0).await?;
        Ok(())
    }

    /// Completes the task, and returns once the cluster has committed that.
    ///
    /// # Errors
    /// `task_unknown` if this consumer does not hold the task any more.
    pub async fn ack(self) -> Result<(), Error> {
        self.done(None).await
    }

    /// Completes the task with a reply for its producer.
    ///
    /// # Errors
    /// The same as [`Task::ack`].
    pub async fn reply(self, reply: impl Into<Bytes>) -> Result<(), Error> {
        self.done(Some(reply.into())).await
    }

    async fn done(self, reply: Option<Bytes>) -> Result<(), Error> {
        let ((group, partition_group, queue), v1::Task { task, attempt, .. }) = (self.queue.address(), self.task);
        let bytes = reply.as_ref().map_or(0, Bytes::len);
        let request = v1::AckRequest { group, partition_group, queue, task, attempt, reply };
        settle(&self.queue, Request::Ack(request), bytes).await?;
        Ok(())
    }

    /// Fails the task permanently, so that it becomes a dead letter. The reason has at most 253 bytes.
    ///
    /// # Errors
    /// The same as [`Task::ack`].
    pub async fn fail(self, reason: impl Into<String>) -> Result<(), Error> {
        let ((group, partition_group, queue), v1::Task { task, attempt, .. }) = (self.queue.address(), self.task);
        let reason = reason.into();
        let bytes = reason.len();
        let request = v1::FailRequest { group, partition_group, queue, task, attempt, reason };
        settle(&self.queue, Request::Fail(request), bytes).await?;
        Ok(())
    }

    /// Returns the task to the queue for another attempt. After the last attempt, it becomes a dead letter. The backoff
    /// starts at 250 ms and doubles with each attempt, up to a minute.
    ///
    /// # Errors
    /// The same as [`Task::ack`].
    pub async fn requeue(self) -> Result<(), Error> {
        self.requeue_with(v1::RequeueRequest::default()).await
    }

    /// Returns the task to the queue like [`Task::requeue`], and says why the attempt failed. If the task becomes a dead
    /// letter, that has the first 253 bytes of the last reason.
    ///
    /// # Errors
    /// The same as [`Task::ack`].
    pub async fn requeue_because(self, reason: impl Into<String>) -> Result<(), Error> {
        self.requeue_under(None, reason.into()).await
    }

    /// Requeues like [`Task::requeue_because`]. The sidecar takes the pause and the last attempt from `policy`.
    pub(crate) async fn requeue_under(self, policy: Option<RetryPolicy>, mut reason: String) -> Result<(), Error> {
        reason.truncate(reason.floor_char_boundary(REASON_SENT_BYTES_MAX));
        self.requeue_with(v1::RequeueRequest { reason, retry: policy.map(RetryPolicy::to_wire), ..Default::default() })
            .await
    }

    /// Returns the task to the queue like [`Task::requeue`], with this delay instead of the backoff. At most 366 days.
    ///
    /// # Errors
    /// The same as [`Task::ack`].
    pub async fn requeue_after(self, delay: Duration) -> Result<(), Error> {
        self.requeue_with(v1::RequeueRequest { delay_ms: Some(milliseconds(delay)), ..Default::default() }).await
    }

    async fn requeue_with(self, details: v1::RequeueRequest) -> Result<(), Error> {
        let ((group, partition_group, queue), v1::Task { task, attempt, .. }) = (self.queue.address(), self.task);
        let request = v1::RequeueRequest { group, partition_group, queue, task, attempt, ..details };
        settle(&self.queue, Request::Requeue(request), 0).await?;
        Ok(())
    }

    /// Extends the time for which this consumer may hold the task to `hold` from now. `None` uses the task's original
    /// hold time.
    ///
    /// Returns the deadline until which no other consumer gets the task, provided that this consumer stays alive. The
    /// deadline is a few seconds away at most, even for a longer `hold`, because the sidecar's own lease limits it.
    /// Call this again before the deadline.
    ///
    /// # Errors
    /// The same as [`Task::ack`].
    pub async fn extend(&self, hold: Option<Duration>) -> Result<Deadline, Error> {
        let ((group, partition_group, queue), v1::Task { task, attempt, .. }) = (self.queue.address(), &self.task);
        let (task, attempt, hold_ms) = (*task, *attempt, limit_ms(hold));
        let request = v1::ExtendRequest { group, partition_group, queue, task, attempt, hold_ms };
        let (extended, at) = settle(&self.queue, Request::Extend(request), 0).await?;
        let Response::Extend(extended) = extended else { return Err(Error::Protocol { missing: "extend" }) };
        Ok(at.after(Duration::from_millis(extended.valid_ms)))
    }
}

/// Sends a settlement, and retries it with one request ID for [`SETTLE_TIMEOUTS`] timeouts. A lost settlement would
/// leave the task with a consumer that considers it settled. Returns the response and the time just before the
/// successful call.
async fn settle(queue: &Queue, request: Request, bytes: usize) -> Result<(Response, Deadline), Error> {
    let (client, mut backoff) = (queue.group.client(), Backoff::default());
    let operations = client.operations();
    let mut minted = operations.mint();
    let until = Instant::now() + client.options().timeout * SETTLE_TIMEOUTS;
    loop {
        let (kind, class, at) = (CallKind::Write(minted.request), OperationClass::Settle(bytes), Deadline::now());
        match operations.call(&request, kind, class, operations.deadline()).await {
            Ok(response) => return Ok((response, at)),
            // A settlement names its attempt, so a second one changes nothing.
            Err(error) if error.needs_higher_number() => minted = operations.mint(),
            Err(error) if error.retry() == Retry::Never || Instant::now() >= until => return Err(error),
            Err(_) => backoff.wait().await,
        }
    }
}
