//! A handle of one task queue of a group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::consume_response::Kind as Told;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use tonic::Streaming;

use crate::clock::Deadline;
use crate::error::{Error, Kind, Retry};
use crate::group::Group;
use crate::operations::Class;
use crate::pauses::Pauses;
use crate::reopened::Reopened;
use crate::types::MemberId;
pub use dead::{DeadLetter, DeadLetters};
pub use waiting::{WaitingTask, WaitingTasks};

mod dead;
mod listing;
mod waiting;

/// How many tasks a consumer can hold at once.
const CREDIT_MAX: u32 = 256;
/// How long what came of a task is repeated, in time-outs of the client: longer than an election takes.
const SETTLE_TIMEOUTS: u32 = 4;

/// What a producer may say of its tasks (S44).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubmitOptions {
    /// How often consumers may begin a task, 1 to 1,000; then it is a dead letter. `None`: 5.
    pub max_attempts: Option<u32>,
    /// Higher ones are given first; among equals, the one that came first.
    pub priority: u8,
    /// What [`Submitted::end`] waits for.
    pub complete_when: CompleteWhen,
    /// A task is not given to a consumer before so much has passed. This and the next two: in whole milliseconds, to a tenth of
    /// a second; up to 366 days.
    pub delay: Duration,
    /// Then it waits for a consumer so long at most, and is a dead letter after that. `None`: as long as it takes.
    pub retention: Option<Duration>,
    /// A consumer may work on it so long, a second or more, unless it says [`Task::extend`]; then another is given it. `None`: as
    /// long as that consumer is there.
    pub hold: Option<Duration>,
    /// Who is given it.
    pub to: To,
}

/// Who is given a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum To {
    /// Whichever consumer holds the fewest.
    #[default]
    Anyone,
    /// Consumers of this member of the group alone ([`Queue::consume_as`]). The task waits for them, and fails when the member
    /// leaves.
    Member(MemberId),
    /// Each member that the group has when the task is submitted: a copy for each. [`Submitted::ends`] tells what came of them.
    Everyone,
}

/// What came of a member's copy of a task for everyone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberEnd {
    /// It was done, perhaps with a reply.
    Done(Option<Bytes>),
    /// It failed, and why.
    Failed(String),
    /// The member left the group before.
    Left,
}

/// When a task counts as processed (S48).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompleteWhen {
    /// As soon as it is taken. Nothing is kept of its end: [`Submitted::end`] fails with `task_unknown` once it is done.
    Accepted,
    /// When a consumer has settled it.
    #[default]
    Acknowledged,
    /// The same, and no consumer can acknowledge it without a reply.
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

/// A handle of one task queue: each task is given to one consumer at a time, until one says that it is done. Cheap to clone;
/// holds nothing by itself. The group must exist; the queue is made by whoever uses it first.
///
/// ```no_run
/// # async fn example(client: coterie_client::Client) -> Result<(), coterie_client::Error> {
/// let mail = client.group("workers").queue("mail");
/// let sent = mail.submit("to: somebody").await?; // it is on the disks of a majority
///
/// let mut consumer = mail.consume(10); // mostly in another process; at most ten at once
/// while let Some(task) = consumer.next().await {
///     let task = task?;
///     println!("{:?}", task.value());
///     task.reply("delivered").await?;
/// #   break;
/// }
/// let reply = sent.end().await?; // waits until a consumer has settled it
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Queue {
    group: Group,
    name: Arc<str>,
    options: SubmitOptions,
}

impl Queue {
    pub(crate) fn new(group: Group, name: String) -> Self {
        Self { group, name: name.into(), options: SubmitOptions::default() }
    }

    /// The same queue for a producer that says this of its tasks.
    #[must_use]
    pub fn with_options(&self, options: SubmitOptions) -> Self {
        Self { options, ..self.clone() }
    }

    /// The queue's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Adds a task; returns once it is on the disks of a majority. What comes of it is [`Submitted::end`]'s to tell.
    pub async fn submit(&self, value: impl Into<Bytes>) -> Result<Submitted, Error> {
        self.submit_once("", value).await
    }

    /// The same unless a task was submitted under this key before, by whoever: then it is that one. A key has up to 253 bytes,
    /// and a queue remembers the last 10,000, with up to 1 MiB.
    pub async fn submit_once(&self, key: &str, value: impl Into<Bytes>) -> Result<Submitted, Error> {
        let SubmitOptions { max_attempts, priority, complete_when, delay, retention, hold, to } = self.options;
        let (group, partition_group, queue) = self.address();
        let (value, client) = (value.into(), self.group.client());
        let class = Class::Call(value.len());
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
            retention_ms: limit(retention),
            hold_ms: limit(hold),
            key: key.to_owned(),
            member: if let To::Member(MemberId(member)) = to { member } else { 0 },
            everyone: to == To::Everyone,
        });
        match client.operations().write(request, self.group.own_request(), class).await? {
            Response::Submit(state) => {
                Ok(Submitted { queue: self.clone(), task: state.task, end: Some(state).filter(has_ended) })
            }
            _ => Err(Error::Protocol { missing: "task" }),
        }
    }

    /// A task that was submitted before, perhaps by another process.
    pub fn submitted(&self, task: u64) -> Submitted {
        Submitted { queue: self.clone(), task, end: None }
    }

    /// Becomes a consumer that is given at most `credit` tasks at once, 1 to 256, when it is first asked for one.
    pub fn consume(&self, credit: u32) -> Consumer {
        Consumer { queue: self.clone(), member: None, credit, tasks: Reopened::default() }
    }

    /// The same for a member of the group: this consumer is also given what is for that one alone, or its copy of what is for
    /// everyone. It ends with `member_unknown` once the member has left and it has to consume again.
    pub fn consume_as(&self, member: MemberId, credit: u32) -> Consumer {
        Consumer { queue: self.clone(), member: Some(member), credit, tasks: Reopened::default() }
    }

    /// How it stands.
    pub async fn get(&self) -> Result<QueueInfo, Error> {
        let (group, partition_group, queue) = self.address();
        let message = v1::GetQueueRequest { group, partition_group, queue, ..v1::GetQueueRequest::default() };
        let mut wire = self.group.client().tasks();
        let found = self.group.client().read(|request| async move { wire.get(request).await }, message).await?;
        Ok(QueueInfo::from(&found))
    }

    async fn open(self, member: Option<MemberId>, credit: u32) -> Result<Streaming<v1::ConsumeResponse>, Error> {
        if !(1..=CREDIT_MAX).contains(&credit) {
            let message = format!("credit: is {credit}; choose 1 to {CREDIT_MAX}");
            return Err(Error::refused("invalid_argument", message));
        }
        let (group, partition_group, queue) = self.address();
        let member = member.map_or(0, |member| member.0);
        let message = v1::ConsumeRequest { group, partition_group, queue, credit, member };
        let client = self.group.client();
        let mut wire = client.tasks();
        client.open(wire.consume(client.open_request(message, None))).await
    }

    fn address(&self) -> (String, String, String) {
        let (group, partition_group) = self.group.address();
        (group, partition_group, self.name.to_string())
    }
}

/// 0 would say that there is no limit.
fn limit(time: Option<Duration>) -> u64 {
    time.map_or(0, |time| milliseconds(time).max(1))
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
}

/// How a queue stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueInfo {
    /// Tasks that wait for a consumer.
    pub ready: u64,
    /// Tasks whose delay has not passed.
    pub delayed: u64,
    /// Tasks that a consumer has.
    pub held: u64,
    /// Tasks that failed, or were tried as often as they may be.
    pub dead: u64,
    /// Consumers.
    pub consumers: u64,
    /// When the oldest of those that wait for a consumer was submitted. `None`: none waits.
    pub oldest: Option<SystemTime>,
}

impl From<&v1::Queue> for QueueInfo {
    fn from(&v1::Queue { ready, delayed, held, dead, consumers, oldest_ms, .. }: &v1::Queue) -> Self {
        let oldest = (oldest_ms != 0).then(|| SystemTime::UNIX_EPOCH + Duration::from_millis(oldest_ms));
        Self { ready, delayed, held, dead, consumers, oldest }
    }
}

/// A task that was taken (S46).
#[derive(Clone, Debug)]
pub struct Submitted {
    queue: Queue,
    task: u64,
    /// If it was known when it was submitted: the queue may keep it no more.
    end: Option<v1::TaskState>,
}

fn has_ended(state: &v1::TaskState) -> bool {
    matches!(state.status(), v1::TaskStatus::Done | v1::TaskStatus::Failed)
}

impl Submitted {
    /// Names the task within its queue; see [`Queue::submitted`].
    pub fn id(&self) -> u64 {
        self.task
    }

    /// Waits until a consumer has settled the task, however long that takes, also across a restart of the sidecar and
    /// another leader; gives the reply, if there is one (S47, S57). The result is kept until it is read, within the limits
    /// that docs/api.md states.
    ///
    /// # Errors
    /// [`Error::TaskFailed`] if it is a dead letter (S61); whatever cannot be cured by waiting.
    pub async fn end(&self) -> Result<Option<Bytes>, Error> {
        let state = self.settled().await?;
        match state.status() {
            v1::TaskStatus::Failed => Err(Error::TaskFailed { reason: state.reason }),
            _ => Ok(state.reply),
        }
    }

    /// The same of a task for everyone: waits until each member has done its copy, failed or left, and tells what came of it
    /// with each, by the member's id. That some failed is no error. Empty if the task was not for everyone.
    ///
    /// # Errors
    /// Whatever cannot be cured by waiting.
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
        let mut pauses = Pauses::default();
        loop {
            match self.wait().await {
                Ok(state) if has_ended(&state) => return Ok(state),
                Ok(_) => {}
                Err(error) if error.retry() == Retry::Never => return Err(error),
                Err(_) => pauses.wait().await,
            }
        }
    }

    async fn wait(&self) -> Result<v1::TaskState, Error> {
        let (group, partition_group, queue) = self.queue.address();
        let message = v1::WaitTaskRequest { group, partition_group, queue, task: self.task };
        let client = self.queue.group.client();
        let mut wire = client.tasks();
        client.read(|request| async move { wire.wait(request).await }, message).await
    }
}

/// A consumer of a queue (S49). Dropping it gives what it has not settled to others, at once.
#[derive(Debug)]
pub struct Consumer {
    queue: Queue,
    member: Option<MemberId>,
    credit: u32,
    tasks: Reopened<v1::ConsumeResponse>,
}

impl Consumer {
    /// The next task. Consumes again by itself after a broken connection, a restart of the sidecar or a lost session: then
    /// others are given what was not settled. `None` once the group was deleted. Cancel safe.
    ///
    /// # Errors
    /// `group_unknown` if there never was one; whatever else cannot be cured by waiting.
    pub async fn next(&mut self) -> Option<Result<Task, Error>> {
        let (queue, member, credit) = (&self.queue, self.member, self.credit);
        let task = self.tasks.next(
            || queue.clone().open(member, credit),
            &["group_unknown"],
            |said| match said.kind {
                Some(Told::Task(task)) => Some(task),
                Some(Told::Session(_)) | None => None,
            },
        );
        Some(task.await?.map(|task| Task { queue: queue.clone(), task }))
    }
}

/// A task that this process was given (S54). Who neither settles it nor drops its consumer keeps it.
#[derive(Clone, Debug)]
pub struct Task {
    queue: Queue,
    task: v1::Task,
}

impl Task {
    pub(crate) fn group(&self) -> &Group {
        &self.queue.group
    }

    /// What is to be done.
    pub fn value(&self) -> &Bytes {
        &self.task.value
    }

    /// Names the task within its queue.
    pub fn id(&self) -> u64 {
        self.task.task
    }

    /// The how many-th consumer this is, from 1 on. Above 1 somebody may have done a part of it.
    pub fn attempt(&self) -> u32 {
        self.task.attempt
    }

    /// It is done. Returns once that is on the disks of a majority (S56, S58).
    ///
    /// # Errors
    /// `task_unknown` if it is another's by now.
    pub async fn ack(self) -> Result<(), Error> {
        self.done(None).await
    }

    /// It is done, with a reply for its producer.
    ///
    /// # Errors
    /// As [`Task::ack`].
    pub async fn reply(self, reply: impl Into<Bytes>) -> Result<(), Error> {
        self.done(Some(reply.into())).await
    }

    async fn done(self, reply: Option<Bytes>) -> Result<(), Error> {
        let ((group, partition_group, queue), v1::Task { task, attempt, value: _ }) = (self.queue.address(), self.task);
        let bytes = reply.as_ref().map_or(0, Bytes::len);
        let request = v1::AckRequest { group, partition_group, queue, task, attempt, reply };
        settle(&self.queue, Request::Ack(request), bytes).await?;
        Ok(())
    }

    /// It failed for good, and becomes a dead letter (S60). Up to 253 bytes say why.
    ///
    /// # Errors
    /// As [`Task::ack`].
    pub async fn fail(self, reason: impl Into<String>) -> Result<(), Error> {
        let ((group, partition_group, queue), v1::Task { task, attempt, value: _ }) = (self.queue.address(), self.task);
        let reason = reason.into();
        let bytes = reason.len();
        let request = v1::FailRequest { group, partition_group, queue, task, attempt, reason };
        settle(&self.queue, Request::Fail(request), bytes).await?;
        Ok(())
    }

    /// Somebody else is to try, unless this was the last attempt. The pause before that is 250 ms and doubles with each attempt,
    /// up to a minute.
    ///
    /// # Errors
    /// As [`Task::ack`].
    pub async fn requeue(self) -> Result<(), Error> {
        self.give_back(None).await
    }

    /// As [`Task::requeue`], with a pause of this length; up to 366 days.
    ///
    /// # Errors
    /// As [`Task::ack`].
    pub async fn requeue_after(self, delay: Duration) -> Result<(), Error> {
        self.give_back(Some(milliseconds(delay))).await
    }

    async fn give_back(self, delay_ms: Option<u64>) -> Result<(), Error> {
        let ((group, partition_group, queue), v1::Task { task, attempt, value: _ }) = (self.queue.address(), self.task);
        let request = v1::RequeueRequest { group, partition_group, queue, task, attempt, delay_ms };
        settle(&self.queue, Request::Requeue(request), 0).await?;
        Ok(())
    }

    /// This consumer needs it for so much longer, from now on; `None`: for as long as it had at first. Gives until when surely nobody
    /// else is given it as long as the consumer is there that gave it: a few seconds at most, even where it may be held for longer,
    /// since that is how long this process's sidecar can vouch for anything. Ask again before.
    ///
    /// # Errors
    /// As [`Task::ack`].
    pub async fn extend(&self, hold: Option<Duration>) -> Result<Deadline, Error> {
        let ((group, partition_group, queue), v1::Task { task, attempt, value: _ }) =
            (self.queue.address(), &self.task);
        let (task, attempt, hold_ms) = (*task, *attempt, limit(hold));
        let request = v1::ExtendRequest { group, partition_group, queue, task, attempt, hold_ms };
        let (extended, at) = settle(&self.queue, Request::Extend(request), 0).await?;
        let Response::Extend(extended) = extended else { return Err(Error::Protocol { missing: "extend" }) };
        Ok(at.after(Duration::from_millis(extended.valid_ms)))
    }
}

/// Says what came of a task until that is heard, under one request id: else the task would stay with its consumer, which
/// thinks that it has given it back. Tries for a few time-outs of the client. Gives the answer, and when it was asked for.
async fn settle(queue: &Queue, request: Request, bytes: usize) -> Result<(Response, Deadline), Error> {
    let (client, mut pauses) = (queue.group.client(), Pauses::default());
    let operations = client.operations();
    let minted = operations.mint();
    let until = Instant::now() + client.options().timeout * SETTLE_TIMEOUTS;
    loop {
        let (kind, class, at) = (Kind::Write(minted.request), Class::Settle(bytes), Deadline::now());
        match operations.call(request.clone(), kind, class, operations.deadline()).await {
            Ok(answer) => return Ok((answer, at)),
            Err(error) if error.retry() == Retry::Never || Instant::now() >= until => return Err(error),
            Err(_) => pauses.wait().await,
        }
    }
}
