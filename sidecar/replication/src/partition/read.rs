//! Reads.

use std::time::Duration;

use coterie_core::command::{Query, QueryResult};
use coterie_core::limits::SMALL_ANSWER_BYTES;
use coterie_core::machine::Machine;
use coterie_core::{Rejection, Revision};
use coterie_mutants::{Mutant, is_on};

use super::Partition;
use crate::engine::Engine;
use crate::error::ProposeError;

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    /// Served by the leader after a majority has confirmed its leadership, once for all waiting reads (ReadIndex;
    /// Ongaro's thesis, section 6.4). Includes every write that was acknowledged before the call, regardless of clocks.
    /// A Raft follower can serve it too: [`Partition::read_as_follower`].
    Linearizable,
    /// Served by the leader without contacting followers while its lease holds. Equivalent to a linearizable read as
    /// long as the members' clock rates differ by less than a tenth. Falls back to a linearizable read without a lease.
    Leased,
    /// Served at any time by any replica, from its applied state.
    Stale,
}

/// The result of a read, with its revision and its age.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read<A = QueryResult> {
    /// The result of the query.
    pub answer: A,
    /// The last revision that the result includes.
    pub revision: Revision,
    /// The maximum age of the result: [`Partition::stale_ms`] for a stale read, otherwise 0.
    pub stale_ms: u64,
}

impl Partition {
    /// Runs a query.
    pub async fn read(&self, query: &Query, kind: ReadKind, timeout: Duration) -> Result<Read, ProposeError> {
        let Read { mut answer, revision, stale_ms } =
            self.read_all(std::slice::from_ref(query), kind, timeout, usize::MAX).await?;
        let answer = answer.pop().expect("every query has a result")?;
        Ok(Read { answer, revision, stale_ms })
    }

    /// Runs several queries at one revision, and returns their results in order. The answers that are not small share
    /// `bytes_max`, and those that do not fit are [withheld](QueryResult::Withheld).
    pub async fn read_all(
        &self,
        queries: &[Query],
        kind: ReadKind,
        timeout: Duration,
        bytes_max: usize,
    ) -> Result<Read<Vec<Result<QueryResult, Rejection>>>, ProposeError> {
        match kind {
            ReadKind::Stale => return Ok(self.query_all(queries, bytes_max, self.stale_ms())),
            ReadKind::Leased => {
                let term_before = self.leading_term();
                let read = self.query_all(queries, bytes_max, 0);
                // Check the lease after reading. A process pause before the read is then detected, and one after the
                // check is harmless.
                if term_before.is_some_and(|term| with_engine!(self, |engine| engine.holds_lease(term))) {
                    return Ok(read);
                }
            }
            ReadKind::Linearizable => {}
        }
        self.confirm_leadership(timeout).await?;
        Ok(self.query_all(queries, bytes_max, 0))
    }

    /// Runs linearizable queries on a Raft follower, at an index that the leader names. Returns `None` if this replica is
    /// no such follower, or lags: the caller must then ask the leader.
    pub async fn read_as_follower(
        &self,
        queries: &[Query],
        timeout: Duration,
        bytes_max: usize,
    ) -> Option<Read<Vec<Result<QueryResult, Rejection>>>> {
        self.raft()?.catch_up_with_leader(timeout).await.then(|| self.query_all(queries, bytes_max, 0))
    }

    /// Runs a query on the applied state, as a [`ReadKind::Stale`] read.
    pub fn read_stale(&self, query: &Query) -> Result<Read, Rejection> {
        let stale_ms = self.stale_ms();
        let state = self.inner.replica.state();
        Ok(Read { answer: self.answer(&state.machine, query)?, revision: state.machine.revision(), stale_ms })
    }

    /// Returns the milliseconds since this replica last had everything that its leader had committed. Returns 0 on a
    /// leader that holds its lease.
    pub fn stale_ms(&self) -> u64 {
        match self.silent_ms() {
            silent_ms if self.inner.leadership.borrow().leading => silent_ms,
            silent_ms => silent_ms.max(self.inner.replica.age_ms()),
        }
    }

    fn query_all(
        &self,
        queries: &[Query],
        mut bytes_left: usize,
        stale_ms: u64,
    ) -> Read<Vec<Result<QueryResult, Rejection>>> {
        let mut fit = |answer: QueryResult| match answer.memory_bytes() {
            ..=SMALL_ANSWER_BYTES => answer,
            bytes if bytes > bytes_left => QueryResult::Withheld(bytes),
            bytes => {
                bytes_left -= bytes;
                answer
            }
        };

        let state = self.inner.replica.state();
        let answer = queries.iter().map(|query| self.answer(&state.machine, query).map(&mut fit)).collect();
        Read { answer, revision: state.machine.revision(), stale_ms }
    }

    fn answer(&self, machine: &Machine, query: &Query) -> Result<QueryResult, Rejection> {
        let replica = &self.inner.replica;
        if let Query::ViewPage(view) = query {
            let mut found = replica.views().page(machine, view, replica.env.clock.monotonic_ms())?;
            for (_, lifetime) in found.iter_mut().flat_map(|found| &mut found.lifetimes) {
                lifetime.correct_end(replica.time_ms(), replica.env.majority_wall_ms());
            }
            return Ok(QueryResult::ViewPage(found.map(Box::new)));
        }
        if let Query::Members(members) = query {
            let found = replica.views().members_page(machine, members, replica.env.clock.monotonic_ms())?;
            return Ok(QueryResult::Members(found.map(Box::new)));
        }

        let mut answer = machine.query(query)?;
        if let QueryResult::EndingEntry(found) = &mut answer {
            found.1.correct_end(replica.time_ms(), replica.env.majority_wall_ms());
        }
        Ok(answer)
    }

    /// Returns the term in which this replica leads, once it has applied everything that was acknowledged in earlier
    /// terms. Writes of this term are applied before they are acknowledged.
    fn leading_term(&self) -> Option<u64> {
        let leadership = self.inner.leadership.borrow();
        (leadership.leading && !self.shutting_down()).then_some(leadership.term)
    }

    /// Returns whether this replica holds the leader's lease and has applied everything that earlier leaders decided.
    /// This is the condition of a leased read, and it sends no message.
    pub fn leads_by_lease(&self) -> bool {
        self.leading_term().is_some_and(|term| with_engine!(self, |engine| engine.holds_lease(term)))
    }

    /// Waits until a majority has confirmed this replica's leadership after the call, and every write acknowledged
    /// before the call is applied here. Fails with `no_quorum` if no majority responds.
    pub async fn confirm_leadership(&self, timeout: Duration) -> Result<(), ProposeError> {
        if is_on(Mutant::ReadWithoutLease) && self.leading_term().is_some() {
            return Ok(());
        }
        with_engine!(self, |engine| engine.confirm_leadership(timeout).await)
    }
}
