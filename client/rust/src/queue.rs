//! The handle to a task queue, with its producers and consumers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::consume_response::Kind as ConsumeEvent;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use serde::Serialize;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use uuid::Uuid;

use crate::backoff::Backoff;
use crate::clock::{limit_ms, milliseconds, time_from_ms};
use crate::error::{CallKind, Error, Retry};
use crate::group::Group;
use crate::operations::OperationClass;
use crate::reconnect::ReconnectingStream;
use crate::types::MemberId;
pub use task::Task;

pub(crate) mod dead;
mod listing;
pub(crate) mod schedule;
mod task;
pub(crate) mod typed;
pub(crate) mod waiting;

/// The most tasks that a consumer can hold at once.
const CREDIT_MAX: u32 = 256;

/// Options for submitted tasks. Apply them with [`Queue::with_options`].
///
/// Durations are rounded up to whole milliseconds, take effect to within a tenth of a second, and are limited to 366
/// days.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum MemberEnd {
    /// The member completed the task, with an optional reply.
    Done(Option<Bytes>),
    /// The task failed for this reason.
    Failed(String),
    /// The member left the group before it settled the task.
    Left,
}

/// When a task counts as complete for its producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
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
    sequence: Option<Arc<str>>,
}

impl Group {
    /// Returns a handle to the named task queue of this group. Sends no request. All handles with the same name refer
    /// to the same queue.
    pub fn queue(&self, name: impl Into<String>) -> Queue {
        Queue { group: self.clone(), name: name.into().into(), options: SubmitOptions::default(), sequence: None }
    }
}

impl Queue {
    /// Returns a handle to the same queue that submits tasks with these options.
    #[must_use]
    pub fn with_options(&self, options: SubmitOptions) -> Self {
        Self { options, ..self.clone() }
    }

    /// Returns a handle to the same queue that submits tasks to a sequence, such as a customer's ID. The name has 1 to
    /// 253 bytes.
    ///
    /// The tasks of a sequence start one at a time, in the order in which the queue accepted them, so await each
    /// submission before the next. An overdue attempt may overlap its successor; see [`Task::fence`].
    #[must_use]
    pub fn in_sequence(&self, sequence: &str) -> Self {
        Self { sequence: Some(sequence.into()), ..self.clone() }
    }

    /// Returns the queue's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Submits a task, and returns once the cluster has committed it. [`Submitted::end`] waits for the outcome.
    pub async fn submit(&self, value: impl Into<Bytes>) -> Result<Submitted, Error> {
        self.submit_with(None, value.into()).await
    }

    /// Submits a task unless any producer has already submitted one with this `key`. In that case, returns the earlier
    /// task.
    ///
    /// A key has 1 to 253 bytes. It counts until at least five minutes after its task is done.
    pub async fn submit_once(&self, key: &str, value: impl Into<Bytes>) -> Result<Submitted, Error> {
        self.submit_with(Some(key), value.into()).await
    }

    async fn submit_with(&self, key: Option<&str>, value: Bytes) -> Result<Submitted, Error> {
        // On the wire, an empty name means none.
        for (field, name) in [("key", key), ("sequence", self.sequence.as_deref())] {
            if name == Some("") {
                return Err(Error::invalid(field, "is empty; give a name, or submit without one"));
            }
        }

        let SubmitOptions { max_attempts, priority, complete_when, delay, retention, hold, to } = self.options;
        let (group, partition_group, queue) = self.address();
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
            key: key.unwrap_or_default().to_owned(),
            member: if let To::Member(MemberId(member)) = to { Some(member) } else { None },
            everyone: to == To::Everyone,
            sequence: self.sequence.as_deref().unwrap_or_default().to_owned(),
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

    /// Reads the queue's task and consumer counts. [`Queue::summary`] also counts the blocked tasks.
    pub async fn get(&self) -> Result<QueueInfo, Error> {
        Ok(QueueInfo::from(&self.read().await?))
    }

    pub(crate) async fn read(&self) -> Result<v1::Queue, Error> {
        let (group, partition_group, queue) = self.address();
        let request = v1::GetQueueRequest { group, partition_group, queue, ..v1::GetQueueRequest::default() };
        match self.group.client().operations().read(Request::GetQueue(request)).await? {
            Response::GetQueue(found) => Ok(found),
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
            return Err(Error::invalid("credit", format_args!("is {credit}; choose 1 to {CREDIT_MAX}")));
        }
        let (group, partition_group, queue) = self.address();
        let member = member.map_or(0, |member| member.0);
        // Only a worker has a tag, and sends heartbeats.
        let confirm_timeout_ms = tag.map(|_| limit_ms(self.group.confirm_timeout));
        let tag = tag.map(String::from).unwrap_or_default();
        let message = v1::ConsumeRequest { group, partition_group, queue, credit, member, tag, confirm_timeout_ms };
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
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
