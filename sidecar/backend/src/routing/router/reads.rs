//! Reads within the budget for answers.
//!
//! Nobody knows the size of an answer before the read. So a read reserves a share of what the budget has free, and the
//! replica withholds what does not fit and names its size. The reader then waits for room, and asks again. The reservation
//! ends when the answer is returned, and the API charges its encoding from there on.

use coterie_core::command::{Query, QueryResult};
use coterie_core::limits::{SMALL_ANSWER_BYTES, VALUE_BYTES_MAX};
use coterie_core::routing::primitive_of_query;
use coterie_core::{ErrorCode, PartitionId, Rejection};
use coterie_env::{Budget, Charge};
use coterie_replication::{Partition, Read, ReadKind};

use super::Router;
use super::generations::RouteGeneration;
use super::route::{AttemptTarget, ReadTerms};
use crate::base::deadline::Deadline;
use crate::base::rejections::{check_answer_size, no_room};

/// A first attempt reserves this fraction of the free budget.
const SHARE_DIVISOR: usize = 8;
/// The most that it reserves.
const SHARE_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;

tokio::task_local! {
    /// The part of the budget for answers that the current task's reads may reserve.
    static ANSWERS_PART: Budget;
}

/// Polls reads within a part of the budget for answers. A stream that nobody reads is not polled, and keeps what its reads
/// have reserved.
pub fn within_part<T>(part: Budget, poll: impl FnOnce() -> T) -> T {
    ANSWERS_PART.sync_scope(part, poll)
}

impl Router {
    /// Reads from a partition.
    pub async fn read(
        &self,
        partition: &PartitionId,
        query: Query,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<Read, Rejection> {
        let fits =
            |read: &Read| read.answer.memory_bytes() <= SMALL_ANSWER_BYTES.max(self.0.env.budgets.answers.free());
        if kind == ReadKind::Stale
            && let Some(read) = self.read_locally(partition, &query).filter(|read| read.as_ref().map_or(true, fits))
        {
            return read;
        }
        Box::pin(self.read_withheld(partition, query, kind, None, deadline)).await
    }

    /// Like [`Router::read`]. `bytes` is the size of the answer, if [`Router::read_all`] has withheld it.
    pub async fn read_withheld(
        &self,
        partition: &PartitionId,
        query: Query,
        kind: ReadKind,
        bytes: Option<usize>,
        deadline: Deadline,
    ) -> Result<Read, Rejection> {
        let queries = std::slice::from_ref(&query);
        let attempt = |bytes_max| async move {
            let mut answers = self.read_within(partition, queries, ReadTerms { kind, bytes_max }, deadline).await;
            answers.pop().expect("one result for each query")
        };
        self.until_it_fits(bytes, deadline, attempt).await
    }

    /// Repeats a read until its answer fits the room that `attempt` is given.
    pub(super) async fn until_it_fits<F: Future<Output = Result<Read, Rejection>>>(
        &self,
        mut withheld_bytes: Option<usize>,
        deadline: Deadline,
        attempt: impl Fn(usize) -> F,
    ) -> Result<Read, Rejection> {
        let answers = &self.0.env.budgets.answers;
        loop {
            let reserved = match withheld_bytes {
                None => self.reserve_share(),
                Some(bytes) => {
                    check_answer_size(bytes, answers)?;
                    let part = self.answers_part();
                    let room = Box::pin(tokio::time::timeout(deadline.remaining(&self.0.env), part.room()));
                    room.await.map_err(|_| no_room("answers", answers))?;
                    // It may have grown meanwhile.
                    part.charge(bytes + bytes / 8)
                }
            };

            match attempt(reserved.bytes()).await {
                Ok(Read { answer: QueryResult::Withheld(bytes), .. }) => withheld_bytes = Some(bytes),
                // The leader has just answered, and the wait for room has used up the time.
                Err(late) if withheld_bytes.is_some() && late.code == ErrorCode::NoQuorum => {
                    return Err(no_room("answers", answers));
                }
                read => return read,
            }
        }
    }

    /// Runs a stale read on the local replica. Returns `None` without one that has caught up.
    pub fn read_locally(&self, partition: &PartitionId, query: &Query) -> Option<Result<Read, Rejection>> {
        self.0.partitions.get(partition).filter(Partition::has_caught_up).map(|local| local.read_stale(query))
    }

    /// Reads a batch from a partition. Returns one result for each query, in order. Large ones may be
    /// [withheld](QueryResult::Withheld).
    pub async fn read_all(
        &self,
        partition: &PartitionId,
        queries: &[Query],
        kind: ReadKind,
        deadline: Deadline,
    ) -> Vec<Result<Read, Rejection>> {
        let reserved = self.reserve_share();
        self.read_within(partition, queries, ReadTerms { kind, bytes_max: reserved.bytes() }, deadline).await
    }

    fn reserve_share(&self) -> Charge {
        let part = self.answers_part();
        part.charge(SHARE_BYTES_MAX.min(part.free() / 2).min(self.0.env.budgets.answers.free() / SHARE_DIVISOR))
    }

    fn answers_part(&self) -> Budget {
        ANSWERS_PART.try_get().unwrap_or_else(|_| self.0.env.budgets.answers.clone())
    }

    async fn read_within(
        &self,
        partition: &PartitionId,
        queries: &[Query],
        terms: ReadTerms,
        deadline: Deadline,
    ) -> Vec<Result<Read, Rejection>> {
        let route = RouteGeneration::default();
        self.route_all(partition, deadline, queries.len(), |member, budget, pending| {
            let queries: Vec<_> = pending.iter().map(|index| queries[*index].clone()).collect();
            let generation = self.name_generation(&route, partition, queries.iter().filter_map(primitive_of_query))?;
            Ok(self.try_reads(AttemptTarget { partition, generation, member }, queries, terms, budget, deadline.span()))
        })
        .await
    }
}
