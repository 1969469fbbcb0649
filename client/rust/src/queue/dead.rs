//! Lists, redrives and purges dead letters, and sets whether they halt their sequences.

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use serde::Serialize;

use super::Queue;
use super::listing::Listing;
use crate::error::Error;
use crate::types::MemberId;

/// A task that failed, or ran out of attempts or retention time. It stays until you call [`Queue::redrive`] or
/// [`Queue::purge`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The task's ID within its queue.
    pub id: u64,
    /// The task's payload.
    pub value: Bytes,
    /// How many times the task was delivered.
    pub attempts: u32,
    /// Why the task failed.
    pub reason: String,
    /// The member that the task was for; `None`: any consumer.
    pub member: Option<MemberId>,
    /// The name of its sequence, if it has one.
    pub sequence: Option<String>,
    /// Whether the later tasks of its sequence wait for it.
    pub halts_sequence: bool,
}

impl From<v1::DeadLetter> for DeadLetter {
    fn from(letter: v1::DeadLetter) -> Self {
        let v1::DeadLetter { task, value, attempts, reason, member, sequence, halts_sequence } = letter;
        let sequence = Some(sequence).filter(|name| !name.is_empty());
        Self { id: task, value, attempts, reason, member: MemberId::from_wire(member), sequence, halts_sequence }
    }
}

/// The settings that [`Queue::configure`] changes. The default changes none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueConfig {
    halt_on_dead_letter: Option<bool>,
}

impl QueueConfig {
    /// Sets whether a task that becomes a dead letter halts its sequence, until it is redriven in its place or purged.
    /// Turning it off lets all sequences continue. A new queue has it on.
    #[must_use]
    pub fn halt_on_dead_letter(self, halts: bool) -> Self {
        Self { halt_on_dead_letter: Some(halts) }
    }
}

impl Queue {
    /// Changes the settings that `config` names, so every process may call it when it starts.
    pub async fn configure(&self, config: QueueConfig) -> Result<(), Error> {
        let ((group, partition_group, queue), QueueConfig { halt_on_dead_letter }) = (self.address(), config);
        let request = v1::ConfigureQueueRequest { group, partition_group, queue, halt_on_dead_letter };
        self.write(Request::ConfigureQueue(request), 0).await.map(drop)
    }

    /// Lists the dead letters in submission order. The list is read page by page, so it may reflect concurrent changes.
    pub fn dead_letters(&self) -> DeadLetters {
        DeadLetters { queue: self.clone(), listing: Listing::new() }
    }

    /// Returns a dead letter to the queue, with its full number of attempts, and returns how many were redriven. Its
    /// producer is not notified again.
    ///
    /// # Errors
    /// `invalid_argument` for `None` and 0.
    pub async fn redrive(&self, task: impl Into<Option<u64>>) -> Result<u64, Error> {
        self.change_dead(Some(task_id(task.into(), "redrive_all")?), Request::Redrive).await
    }

    /// Redrives all dead letters like [`Queue::redrive`].
    pub async fn redrive_all(&self) -> Result<u64, Error> {
        self.change_dead(None, Request::Redrive).await
    }

    /// Deletes a dead letter, and returns how many were deleted.
    ///
    /// # Errors
    /// `invalid_argument` for `None` and 0.
    pub async fn purge(&self, task: impl Into<Option<u64>>) -> Result<u64, Error> {
        self.change_dead(Some(task_id(task.into(), "purge_all")?), Request::Purge).await
    }

    /// Deletes all dead letters. Returns how many were deleted.
    pub async fn purge_all(&self) -> Result<u64, Error> {
        self.change_dead(None, Request::Purge).await
    }

    async fn dead_page(&self, after: u64) -> Result<(Vec<v1::DeadLetter>, bool), Error> {
        let (group, partition_group, queue) = self.address();
        let request = v1::ListDeadRequest { group, partition_group, queue, after, limit: 0 };
        match self.group.client().operations().read(Request::ListDead(request)).await? {
            Response::ListDead(page) => Ok((page.letters, page.more)),
            _ => Err(Error::Protocol { missing: "page" }),
        }
    }

    async fn change_dead(&self, task: Option<u64>, to_request: fn(v1::DeadRequest) -> Request) -> Result<u64, Error> {
        let (group, partition_group, queue) = self.address();
        let (task, all) = (task.unwrap_or_default(), task.is_none());
        let request = to_request(v1::DeadRequest { group, partition_group, queue, task, all });
        match self.write(request, 0).await? {
            Response::Redrive(done) | Response::Purge(done) => Ok(done.count),
            _ => Err(Error::Protocol { missing: "count" }),
        }
    }
}

fn task_id(task: Option<u64>, for_all: &str) -> Result<u64, Error> {
    task.filter(|task| *task != 0).ok_or_else(|| {
        Error::invalid("task", format_args!("{task:?} is not a task ID; use `{for_all}` for all dead letters"))
    })
}

/// An iterator over dead letters, returned by [`Queue::dead_letters`].
#[derive(Debug)]
pub struct DeadLetters {
    queue: Queue,
    listing: Listing<v1::DeadLetter>,
}

impl DeadLetters {
    /// Returns the next dead letter, or `None` after the last. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<DeadLetter, Error>> {
        let letter = self.listing.next(|after| self.queue.dead_page(after), |letter| letter.task).await?;
        Some(letter.map(Into::into))
    }
}
