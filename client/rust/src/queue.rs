//! The handle to a task queue, with its producers and consumers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::consume_response::Kind as ConsumeEvent;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use uuid::Uuid;

use crate::backoff::Backoff;
use crate::clock::{Deadline, limit_ms, milliseconds, time_from_ms};
use crate::error::{CallKind, Error, Retry};
use crate::group::Group;
use crate::operations::OperationClass;
use crate::reconnect::ReconnectingStream;
use crate::retry::RetryPolicy;
use crate::types::MemberId;

pub(crate) mod dead;
mod listing;
pub(crate) mod schedule;
pub(crate) mod typed;
pub(crate) mod waiting;

/// The most tasks that a consumer can hold at once.
const CREDIT_MAX: u32 = 256;
/// How long a settlement is retried, as a multiple of the client's timeout. It outlasts an election.
const SETTLE_TIMEOUTS: u32 = 4;
/// How much of the reason for a requeue is sent. It keeps the request small, and exceeds what the sidecar stores.
const REASON_SENT_BYTES_MAX: usize = 1_024;

/// Options for submitted tasks. Apply them with [`Queue::with_options`].
///
/// Durations are rounded up to whole milliseconds, take effect to within a tenth of a second, and are limited to 366
/// days.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubmitOptions {
    /// How many times a task may be delivered before it becomes a dead letter, 1 to 1,000. `None`: 5.
    pub max_attempts: Option<u32>,
    /// Tasks with a higher priority are delivered first. Tasks of equal priority are delivered in submission order.
    pub priority: u8,
    /// What [`Submitted::end`] waits for.
    pub complete_when: CompleteWhen,
    /// How long a task waits before its first delivery.
    pub delay: Duration,
    /// How long a task may wait for a consumer, after its delay, before it becomes a dead letter. `None`: no limit.
    pub retention: Option<Duration>,
    /// How long a consumer may hold a task before it is redelivered, at least 1 s. [`Task::extend`] extends it. `None`:
    /// as long as the consumer exists.
    pub hold: Option<Duration>,
    /// Which consumers receive the task.
    pub to: To,
}

/// The recipients of a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum To {
    /// The consumer that holds the fewest tasks.
    #[default]
    Anyone,
    /// Only the consumers of this group member; see [`Queue::consume_as`]. The task waits for such a consumer, and
    /// fails if the member leaves.
    Member(MemberId),
    /// Every member that is in the group at submission gets a copy. [`Submitted::ends`] returns the outcomes.
    Everyone,
}

/// The outcome of one member's copy of a task for [`To::Everyone`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberEnd {
    /// The member completed the task, with an optional reply.
    Done(Option<Bytes>),
    /// The task failed for this reason.
    Failed(String),
    /// The member left the group before it settled the task.
    Left,
}

/// When a task counts as complete for its producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompleteWhen {
    /// When the queue accepts it. The outcome is not stored, so [`Submitted::end`] fails with `task_unknown` once the
    /// task is done.
    Accepted,
    /// When a consumer acknowledges it, with or without a reply.
    #[default]
    Acknowledged,
    /// When a consumer replies. An acknowledgement without a reply is rejected.
    Replied,
}

impl From<CompleteWhen> for v1::CompleteWhen {
    fn from(when: CompleteWhen) -> Self {
        match when {
            CompleteWhen::Accepted => Self::Accepted,
            CompleteWhen::Acknowledged => Self::Acknowledged,
            CompleteWhen::Replied => Self::Replied,
        }
    }
}

/// A handle to a task queue, returned by [`Group::queue`]. It is cheap to clone.
///
/// The queue delivers each task to one consumer at a time, until a consumer settles it. The group must exist. The queue
/// is created on first use.
///
/// ```no_run
/// # async fn example(client: coterie_client::Client) -> Result<(), coterie_client::Error> {
/// let mail = client.group("workers").queue("mail");
/// let sent = mail.submit("to: somebody").await?; // returns once the task is replicated
///
/// let mut consumer = mail.consume(10); // usually in another process; holds at most ten tasks
/// while let Some(task) = consumer.next().await {
///     let task = task?;
///     println!("{:?}", task.value());
///     task.reply("delivered").await?;
/// #   break;
/// }
/// let reply = sent.end().await?; // waits until a consumer has settled the task
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Queue {
    group: Group,
    name: Arc<str>,
    options: SubmitOptions,
}

impl Group {
    /// Returns a handle to the named task queue of this group. Sends no request. All handles with the same name refer
    /// to the same queue.
    pub fn queue(&self, name: impl Into<String>) -> Queue {
        Queue { group: self.clone(), name: name.into().into(), options: SubmitOptions::default() }
    }
}

impl Queue {
    /// Returns a handle to the same queue that submits tasks with these options.
    #[must_use]
    pub fn with_options(&self, options: SubmitOptions) -> Self {
        Self { options, ..self.clone() }
    }

    /// Returns the queue's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Submits a task, and returns once the cluster has committed it. [`Submitted::end`] waits for the outcome.
    pub async fn submit(&self, value: impl Into<Bytes>) -> Result<Submitted, Error> {
        self.submit_once("", value).await
    }

    /// Submits a task unless any producer has already submitted one with this `key`. In that case, returns the earlier
    /// task.
    ///
    /// A key has at most 253 bytes. A queue remembers its last 10,000 keys, up to 1 MiB in total.
    pub async fn submit_once(&self, key: &str, value: impl Into<Bytes>) -> Result<Submitted, Error> {
        let SubmitOptions { max_attempts, priority, complete_when, delay, retention, hold, to } = self.options;
        let (group, partition_group, queue) = self.address();
        let value = value.into();
        let bytes = value.len();
        let request = Request::Submit(v1::SubmitRequest {
            group,
            partition_group,
            queue,
            value,
            complete_when: v1::CompleteWhen::from(complete_when).into(),
            max_attempts: max_attempts.unwrap_or_default(),
            priority: priority.into(),
            detached: true,
            delay_ms: milliseconds(delay),
            retention_ms: limit_ms(retention),
            hold_ms: limit_ms(hold),
            key: key.to_owned(),
            member: if let To::Member(MemberId(member)) = to { member } else { 0 },
            everyone: to == To::Everyone,
        });
        match self.write(request, bytes).await? {
            Response::Submit(state) => {
                Ok(Submitted { queue: self.clone(), task: state.task, end: Some(state).filter(has_ended) })
            }
            _ => Err(Error::Protocol { missing: "task" }),
        }
    }

    /// Returns a handle to the task with this ID, which another process may have submitted. Sends no request.
    pub fn submitted(&self, task: u64) -> Submitted {
        Submitted { queue: self.clone(), task, end: None }
    }

    /// Returns a consumer that holds at most `credit` unsettled tasks, 1 to 256. The first [`Consumer::next`] registers
    /// it.
    pub fn consume(&self, credit: u32) -> Consumer {
        Consumer { queue: self.clone(), member: None, credit, tag: None, tasks: ReconnectingStream::default() }
    }

    /// Returns a consumer for a group member, like [`Queue::consume`]. It also receives tasks for [`To::Member`] and
    /// [`To::Everyone`].
    ///
    /// If the consumer has to reconnect after the member has left, it fails with `member_unknown`.
    pub fn consume_as(&self, member: MemberId, credit: u32) -> Consumer {
        Consumer { queue: self.clone(), member: Some(member), credit, tag: None, tasks: ReconnectingStream::default() }
    }

    /// Reads the queue's task and consumer counts.
    pub async fn get(&self) -> Result<QueueInfo, Error> {
        let (group, partition_group, queue) = self.address();
        let request = v1::GetQueueRequest { group, partition_group, queue, ..v1::GetQueueRequest::default() };
        match self.group.client().operations().read(Request::GetQueue(request)).await? {
            Response::GetQueue(found) => Ok(QueueInfo::from(&found)),
            _ => Err(Error::Protocol { missing: "queue" }),
        }
    }

    async fn open(
        self,
        member: Option<MemberId>,
        credit: u32,
        tag: Option<Uuid>,
    ) -> Result<Streaming<v1::ConsumeResponse>, Error> {
        if !(1..=CREDIT_MAX).contains(&credit) {
            let message = format!("credit: is {credit}; choose 1 to {CREDIT_MAX}");
            return Err(Error::rejected("invalid_argument", message));
        }
        let (group, partition_group, queue) = self.address();
        let member = member.map_or(0, |member| member.0);
        let tag = tag.map(String::from).unwrap_or_default();
        let message = v1::ConsumeRequest { group, partition_group, queue, credit, member, tag };
        let client = self.group.client();
        client.response(client.tasks_api().consume(message), CallKind::Read).await
    }

    /// Sends a write that carries a value of `bytes`, with the group's request ID or a new one.
    async fn write(&self, request: Request, bytes: usize) -> Result<Response, Error> {
        self.group.client().operations().write(request, self.group.own_request(), OperationClass::Call(bytes)).await
    }

    fn address(&self) -> (String, String, String) {
        let (group, partition_group) = self.group.address();
        (group, partition_group, self.name.to_string())
    }
}

/// The task and consumer counts of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueInfo {
    /// The number of tasks that wait for a consumer.
    pub ready: u64,
    /// The number of tasks whose delay has not passed.
    pub delayed: u64,
    /// The number of tasks that consumers hold.
    pub held: u64,
    /// The number of dead letters.
    pub dead: u64,
    /// The number of consumers.
    pub consumers: u64,
    /// When the oldest ready task was submitted; `None` if no task is ready.
    pub oldest: Option<SystemTime>,
}

impl From<&v1::Queue> for QueueInfo {
    fn from(&v1::Queue { ready, delayed, held, dead, consumers, oldest_ms, .. }: &v1::Queue) -> Self {
        Self { ready, delayed, held, dead, consumers, oldest: time_from_ms(oldest_ms) }
    }
}

/// A handle to a submitted task, with which a producer waits for the outcome.
#[derive(Clone, Debug)]
pub struct Submitted {
    queue: Queue,
    task: u64,
    /// The outcome, if the response to the submission included it. The queue may not store it any more.
    end: Option<v1::TaskState>,
}

fn has_ended(state: &v1::TaskState) -> bool {
    matches!(state.status(), v1::TaskStatus::Done | v1::TaskStatus::Failed)
}

impl Submitted {
    /// Returns the task's ID within its queue. See [`Queue::submitted`].
    pub fn id(&self) -> u64 {
        self.task
    }

    /// Waits until a consumer has settled the task, and returns the reply, if any.
    ///
    /// The wait has no time limit, and survives sidecar restarts and leader changes. The cluster keeps the result until
    /// it is read, within the limits in `docs/reference/limits.md`.
    ///
    /// # Errors
    /// [`Error::TaskFailed`] if the task became a dead letter. Other permanent errors are also returned.
    pub async fn end(&self) -> Result<Option<Bytes>, Error> {
        let state = self.settled().await?;
        match state.status() {
            v1::TaskStatus::Failed => Err(Error::TaskFailed { reason: state.reason }),
            _ => Ok(state.reply),
        }
    }

    /// Waits until every recipient of a task for [`To::Everyone`] has completed it, failed it or left. Returns the
    /// outcome per member. The result is empty for other tasks.
    ///
    /// # Errors
    /// Only permanent errors. A member's failure is an outcome, not an error.
    pub async fn ends(&self) -> Result<BTreeMap<MemberId, MemberEnd>, Error> {
        let end = |state: v1::MemberState| match state.status() {
            v1::TaskStatus::Failed => MemberEnd::Failed(state.reason),
            v1::TaskStatus::Left => MemberEnd::Left,
            _ => MemberEnd::Done(state.reply),
        };
        Ok(self.settled().await?.members.into_iter().map(|state| (MemberId(state.member), end(state))).collect())
    }

    async fn settled(&self) -> Result<v1::TaskState, Error> {
        if let Some(end) = &self.end {
            return Ok(end.clone());
        }
        let mut backoff = Backoff::default();
        loop {
            match self.wait().await {
                Ok(state) if has_ended(&state) => return Ok(state),
                Ok(_) => {}
                Err(error) if error.retry() == Retry::Never => return Err(error),
                Err(_) => backoff.wait().await,
            }
        }
    }

    async fn wait(&self) -> Result<v1::TaskState, Error> {
        let (group, partition_group, queue) = self.queue.address();
        let message = v1::WaitTaskRequest { group, partition_group, queue, task: self.task };
        let client = self.queue.group.client();
        let mut api = client.tasks_api();
        client.read_once(|request| api.wait(request), message).await
    }
}

/// A consumer of a queue. Dropping it immediately returns its unsettled tasks to the queue.
#[derive(Debug)]
pub struct Consumer {
    queue: Queue,
    member: Option<MemberId>,
    credit: u32,
    tag: Option<Uuid>,
    tasks: ReconnectingStream<v1::ConsumeResponse>,
}

impl Consumer {
    /// Sets the tag that names this consumer in a worker's heartbeats and drain.
    pub(crate) fn tagged(self, tag: Uuid) -> Self {
        Self { tag: Some(tag), ..self }
    }

    /// Returns a token that is cancelled once [`Consumer::next`] has seen the end of the latest stream. The tasks of that
    /// stream are then lost.
    pub(crate) fn disconnected(&self) -> CancellationToken {
        self.tasks.ended()
    }

    /// Returns the next task, or `None` once the group is deleted. Cancel safe.
    ///
    /// The consumer registers again after a broken connection, a sidecar restart or a lost session. The tasks that it
    /// had not settled are then redelivered.
    ///
    /// # Errors
    /// `group_unknown` if the group does not exist when the consumer first registers. Other permanent errors are also
    /// returned.
    pub async fn next(&mut self) -> Option<Result<Task, Error>> {
        let (queue, member, credit, tag) = (&self.queue, self.member, self.credit, self.tag);
        let task = self.tasks.next(
            || queue.clone().open(member, credit, tag),
            &["group_unknown"],
            |response| match response.kind {
                Some(ConsumeEvent::Task(task)) => Some(task),
                Some(ConsumeEvent::Session(_)) | None => None,
            },
        );
        Some(task.await?.map(|task| Task { queue: queue.clone(), task }))
    }
}

/// A task that was delivered to this process.
///
/// Settle it with [`Task::ack`], [`Task::reply`], [`Task::fail`] or [`Task::requeue`]. Dropping it does not settle it:
/// the consumer holds the task until the consumer is dropped or [`SubmitOptions::hold`] expires.
#[derive(Clone, Debug)]
pub struct Task {
    queue: Queue,
    task: v1::Task,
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

    /// Returns how many attempts are used, including this one. A redrive starts again at 1. Returns 0 if the sidecar or
    /// the cluster is too old to tell.
    pub fn attempts_used(&self) -> u32 {
        self.task.attempts_used
    }

    /// Returns how many attempts are allowed, which a worker's retry policy can lower. Returns 0 if the sidecar or the
    /// cluster is too old to tell.
    pub fn max_attempts(&self) -> u32 {
        self.task.max_attempts
    }

    pub(crate) fn limit_attempts(&mut self, policy: RetryPolicy) {
        if let allowed @ 1.. = policy.to_wire().max_attempts {
            self.task.max_attempts = self.task.max_attempts.min(allowed);
        }
    }

    pub(crate) fn heartbeat_timeout(&self) -> Duration {
        Duration::from_millis(self.task.heartbeat_timeout_ms)
    }

    /// Returns whether the sidecar or the cluster lacks starts, heartbeats, and the reason and policy of a requeue.
    pub(crate) fn is_from_older_release(&self) -> bool {
        self.task.max_attempts == 0
    }

    /// Returns the name of the task's queue.
    pub fn queue(&self) -> &str {
        self.queue.name()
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
    /// Does nothing if the sidecar or the cluster is too old for it.
    ///
    /// # Errors
    /// The same as [`Task::ack`]. Do not begin the task after an error.
    pub async fn start(&self) -> Result<(), Error> {
        if self.is_from_older_release() {
            return Ok(());
        }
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
    /// letter, that has the first 253 bytes of the last reason. An older sidecar or cluster keeps no reason.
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
    let minted = operations.mint();
    let until = Instant::now() + client.options().timeout * SETTLE_TIMEOUTS;
    loop {
        let (kind, class, at) = (CallKind::Write(minted.request), OperationClass::Settle(bytes), Deadline::now());
        match operations.call(request.clone(), kind, class, operations.deadline()).await {
            Ok(response) => return Ok((response, at)),
            Err(error) if error.retry() == Retry::Never || Instant::now() >= until => return Err(error),
            Err(_) => backoff.wait().await,
        }
    }
}
