//! What is said to a task queue of a group, and what it says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{ConsumerId, EventId, MemberId, Revision, SessionId, TaskId};
use crate::machine::version;

/// A change of one task queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueOp {
    /// Adds a task; makes the queue if there is none.
    Submit(Submission),
    /// A consumer comes. It is given nothing before it says how much it can take.
    Consume {
        /// On which it hangs.
        session: SessionId,
        /// It is also given what is for this member alone.
        member: Option<MemberId>,
    },
    /// So many tasks a consumer holds at once at most, from now on.
    Credit {
        /// Whose.
        consumer: ConsumerId,
        /// 0: it is given no more; what it holds stays with it.
        credit: u32,
    },
    /// Consumers go: others are given what they hold. Those that go at one moment belong in one command: else each would be
    /// given what the one before has left, and every time would count as an attempt.
    Leave(BTreeSet<ConsumerId>),
    /// The holder of a task says what came of it.
    Settle {
        /// Which.
        task: TaskId,
        /// The attempt that it was given: a later one is another's.
        attempt: u32,
        /// What came of it.
        how: Settlement,
    },
    /// Dead letters become tasks again, with as many attempts as they had; at most [`crate::limits::DEAD_AT_ONCE`] of them.
    Redrive(DeadLetters),
    /// Dead letters are removed; as many at most.
    Purge(DeadLetters),
    /// The holder of a task needs it for so many more milliseconds from now on.
    Extend {
        /// Which.
        task: TaskId,
        /// The attempt that it was given.
        attempt: u32,
        /// 0: as many as it had at first.
        hold_ms: u64,
    },
    /// The partition's leader says that the time of some tasks has come, by the time of this entry.
    PassTime,
    /// As [`QueueOp::Leave`], with the last revision whose deliveries may have reached each consumer.
    Disconnect(BTreeMap<ConsumerId, Revision>),
    /// Removes a waiting task; `None`: all, up to [`crate::limits::CANCELLED_AT_ONCE`].
    Cancel(Option<TaskId>),
    /// Producers have read the results of these tasks.
    MarkRead(BTreeSet<TaskId>),
}

impl QueueOp {
    /// See [`super::Command::version`].
    pub(super) fn version(&self) -> u32 {
        match self {
            Self::Settle { how: Settlement::Delayed { .. }, .. }
            | Self::Disconnect(_)
            | Self::Cancel(_)
            | Self::MarkRead(_) => version::SECOND,
            Self::Submit(_)
            | Self::Consume { .. }
            | Self::Credit { .. }
            | Self::Leave(_)
            | Self::Settle { .. }
            | Self::Redrive(_)
            | Self::Purge(_)
            | Self::Extend { .. }
            | Self::PassTime => version::FIRST,
        }
    }
}

/// Who is given a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Addressee {
    /// Whichever consumer holds the fewest.
    #[default]
    Anyone,
    /// Consumers of this member alone.
    Member(MemberId),
    /// Each member that the group has now: a copy for each.
    Everyone,
}

/// A task as its producer gives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submission {
    /// Who is given it.
    pub to: Addressee,
    /// What is to be done.
    pub value: Bytes,
    /// Higher ones are given first; among equals, the one that came first.
    pub priority: u8,
    /// How often consumers may begin it.
    pub attempts_max: u32,
    /// What its producer waits for.
    pub awaits: Awaits,
    /// Its times.
    pub times: Times,
    /// Names it for its producer: while the queue remembers that, another submission under it is the same task. Empty: none.
    pub key: Arc<str>,
}

/// The times of a task, in milliseconds of the partition's time ([`crate::Machine::set_time`]). 0: there is no such time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    /// After its submission it waits so long before it is given to a consumer.
    pub delay_ms: u64,
    /// Then it waits for one so long at most.
    pub retention_ms: u64,
    /// A consumer holds it so long at most, unless it asks for more; then another is given it.
    pub hold_ms: u64,
}

/// What the producer of a task wants to know of it. That is told, and kept for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Awaits {
    /// Nothing more than that it was taken.
    Nothing,
    /// Its end.
    End,
    /// An answer: no consumer can settle it as done without one.
    Answer,
}

/// What the holder of a task says of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Settlement {
    /// It is done, perhaps with an answer for its producer.
    Done(Option<Bytes>),
    /// It failed for good: it becomes a dead letter.
    Failed(String),
    /// Somebody else is to try after a backoff, unless this was the last attempt.
    Returned,
    /// The same after a delay that the consumer chooses.
    Delayed {
        /// 0: at once.
        delay_ms: u64,
    },
}

/// Which dead letters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeadLetters {
    /// All that there are.
    All,
    /// One; it is no error if it is none.
    One(TaskId),
}

/// What came of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskResult {
    /// It was done, perhaps with an answer.
    Done(Option<Bytes>),
    /// It was not, and why.
    Failed(String),
    /// It was for all members, and this came of each one's copy.
    Members(BTreeMap<MemberId, MemberResult>),
}

impl TaskResult {
    /// What it takes beside itself.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Done(answer) => answer.as_ref().map_or(0, Bytes::len),
            Self::Failed(reason) => reason.len(),
            Self::Members(results) => {
                results.values().map(|result| size_of::<(MemberId, MemberResult)>() + result.bytes()).sum()
            }
        }
    }
}

/// What came of a member's task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberResult {
    /// It was done, perhaps with an answer.
    Done(Option<Bytes>),
    /// It was not, and why.
    Failed(String),
    /// The member left the group before.
    Left,
}

impl MemberResult {
    /// What it takes beside itself.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Done(answer) => answer.as_ref().map_or(0, Bytes::len),
            Self::Failed(reason) => reason.len(),
            Self::Left => 0,
        }
    }
}

/// A task that a consumer was given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// To whom.
    pub consumer: ConsumerId,
    /// Which.
    pub task: TaskId,
    /// From 1 on, and never the same again. It names this hand-over: who settles the task says it.
    pub attempt: u32,
    /// What is to be done.
    pub value: Bytes,
}

/// What changed in a task queue. Tasks that nobody awaits come and go without a word to others than their consumer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueEvent {
    /// A consumer was given a task.
    Delivered(Delivery),
    /// An awaited task came to an end; once for each.
    Settled {
        /// Which.
        task: TaskId,
        /// What came of it.
        result: TaskResult,
    },
    /// The queue is gone, with its group.
    Deleted,
}

/// Where a watch of a queue begins. It tells nothing of the tasks: who has missed something asks for what it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueView {
    /// Of the partition, when this was read.
    pub revision: Revision,
    /// The queue's last event.
    pub last_event: EventId,
}

/// How a queue stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueStatus {
    /// Tasks whose delay has not passed.
    pub delayed: u64,
    /// Tasks that wait for a consumer.
    pub ready: u64,
    /// Tasks that a consumer holds.
    pub held: u64,
    /// Dead letters.
    pub dead: u64,
    /// Consumers.
    pub consumers: u64,
    /// When the oldest of the tasks that wait was submitted, by the leader's clock, in Unix milliseconds; 0: none waits.
    pub oldest_ms: u64,
}

/// How a task stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskStatus {
    /// Its delay has not passed.
    Delayed,
    /// It waits for a consumer.
    Ready,
    /// A consumer holds it.
    Held,
    /// It came to an end.
    Settled(TaskResult),
    /// There is none, or nothing is kept of it any more.
    Unknown,
}

/// A task that nobody is given any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// Which.
    pub task: TaskId,
    /// What was to be done.
    pub value: Bytes,
    /// How often it was tried.
    pub attempts: u32,
    /// Why it was given up.
    pub reason: String,
    /// Who alone was given it.
    pub member: Option<MemberId>,
}

/// Some of a queue's dead letters, in the order of their submission.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadPage {
    /// These.
    pub letters: Vec<DeadLetter>,
    /// Whether there are more after the last of them.
    pub more: bool,
}

/// A task that is ready or delayed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingTask {
    /// Its id.
    pub task: TaskId,
    /// What is to be done.
    pub value: Bytes,
    /// Whether it waits for a delay or a backoff to pass.
    pub is_delayed: bool,
    /// Higher ones are delivered first.
    pub priority: u8,
    /// How often it was delivered.
    pub attempts: u32,
    /// The member that it is for.
    pub member: Option<MemberId>,
    /// When it was submitted, by the leader's clock, in Unix milliseconds.
    pub submitted_ms: u64,
}

/// One page of a queue's waiting tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingPage {
    /// In the order of their submission.
    pub tasks: Vec<WaitingTask>,
    /// Whether there are more after the last of them.
    pub more: bool,
}
