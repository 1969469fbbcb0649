//! Tasks that nobody has done.

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;

use super::Queue;
use super::listing::Listing;
use crate::error::Error;
use crate::operations::Class;
use crate::types::MemberId;

/// A task that failed, or was given to a consumer as often as it may be (S61). It stays until somebody says [`Queue::redrive`] or
/// [`Queue::purge`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Names the task within its queue.
    pub id: u64,
    /// What was to be done.
    pub value: Bytes,
    /// How often it was given to a consumer.
    pub attempts: u32,
    /// Why it failed.
    pub reason: String,
    /// Whom it was for; `None`: any consumer.
    pub member: Option<MemberId>,
}

impl From<v1::DeadLetter> for DeadLetter {
    fn from(letter: v1::DeadLetter) -> Self {
        let v1::DeadLetter { task, value, attempts, reason, member } = letter;
        Self { id: task, value, attempts, reason, member: (member != 0).then_some(MemberId(member)) }
    }
}

impl Queue {
    /// The dead letters, in the order of their submission. They are read page by page: what changes meanwhile may show.
    pub fn dead_letters(&self) -> DeadLetters {
        DeadLetters { queue: self.clone(), listing: Listing::new() }
    }

    /// Makes a dead letter a task again, with as many attempts as before; `None`: all, at most 10,000 at a time. Gives how many there
    /// were. Their producers are told nothing more.
    pub async fn redrive(&self, task: Option<u64>) -> Result<u64, Error> {
        match self.change_dead(task, Request::Redrive).await? {
            Response::Redrive(done) => Ok(done.count),
            _ => Err(Error::Protocol { missing: "count" }),
        }
    }

    /// Removes a dead letter; `None`: all, at most 10,000 at a time. Gives how many there were.
    pub async fn purge(&self, task: Option<u64>) -> Result<u64, Error> {
        match self.change_dead(task, Request::Purge).await? {
            Response::Purge(done) => Ok(done.count),
            _ => Err(Error::Protocol { missing: "count" }),
        }
    }

    async fn dead_page(&self, after: u64) -> Result<(Vec<DeadLetter>, bool), Error> {
        let (group, partition_group, queue) = self.address();
        let request = v1::ListDeadRequest { group, partition_group, queue, after, limit: 0 };
        match self.group.client().operations().read(Request::ListDead(request)).await? {
            Response::ListDead(page) => Ok((page.letters.into_iter().map(Into::into).collect(), page.more)),
            _ => Err(Error::Protocol { missing: "page" }),
        }
    }

    async fn change_dead(&self, task: Option<u64>, how: fn(v1::DeadRequest) -> Request) -> Result<Response, Error> {
        if task == Some(0) {
            return Err(Error::refused("invalid_argument", "task: is 0, which is none".to_owned()));
        }
        let (group, partition_group, queue) = self.address();
        let request = how(v1::DeadRequest { group, partition_group, queue, task: task.unwrap_or_default() });
        self.group.client().operations().write(request, self.group.own_request(), Class::Call(0)).await
    }
}

/// Dead letters of a queue, one by one.
#[derive(Debug)]
pub struct DeadLetters {
    queue: Queue,
    listing: Listing<DeadLetter>,
}

impl DeadLetters {
    /// The next one; `None` at the end. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<DeadLetter, Error>> {
        self.listing.next(|after| self.queue.dead_page(after), |letter| letter.id).await
    }
}
