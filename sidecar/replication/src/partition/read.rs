//! Reads.

use std::time::Duration;

use coterie_core::command::{Answer, Query};
use coterie_core::{ErrorCode, Rejection, Revision};
use coterie_mutants::{Mutant, is_on};
use openraft::async_runtime::{Instant as _, WatchReceiver as _};
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy};
use tokio::time::Instant;

use super::engine::{Durable, forward as forward_to};
use super::propose::no_quorum;
use super::{Engine, Partition, ProposeError, left};
use crate::acks::{Acks, SendStamp};
use crate::types::Raft;

/// What a read rests on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    /// On the leader, which asks a majority whether it still leads, once for all reads that wait (ReadIndex; Ongaro's
    /// thesis, section 6.4). Includes everything that was acknowledged before the call, whatever the clocks say.
    Linearizable,
    /// On the leader, which asks nobody while its lease holds: the same, as long as the clocks of members run at rates
    /// that differ by less than a tenth. Without a lease it is read as linearizable.
    Leased,
    /// Anywhere, at any time, from what is applied there.
    Stale,
}

/// Answers, and what they are worth.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read<A = Answer> {
    /// The answer.
    pub answer: A,
    /// The last revision that it includes.
    pub revision: Revision,
    /// How old it may be: 0 unless it is a stale read, else [`Partition::stale_ms`].
    pub stale_ms: u64,
}

impl Partition {
    /// Answers a query.
    pub async fn read(&self, query: &Query, kind: ReadKind, timeout: Duration) -> Result<Read, ProposeError> {
        let Read { mut answer, revision, stale_ms } = self.read_all(std::slice::from_ref(query), kind, timeout).await?;
        let answer = answer.pop().expect("as many answers as questions")?;
        Ok(Read { answer, revision, stale_ms })
    }

    /// Answers queries, all of them at one revision, in their order.
    pub async fn read_all(
        &self,
        queries: &[Query],
        kind: ReadKind,
        timeout: Duration,
    ) -> Result<Read<Vec<Result<Answer, Rejection>>>, ProposeError> {
        match kind {
            ReadKind::Stale => return Ok(self.answers(queries, self.stale_ms())),
            ReadKind::Leased => {
                let led = self.led_term();
                let read = self.answers(queries, 0);
                // After reading, so that a pause of the process before it counts, and one after it does no harm.
                if led.is_some_and(|term| self.holds_lease(term)) {
                    return Ok(read);
                }
            }
            ReadKind::Linearizable => {}
        }
        self.confirm_leadership(timeout).await?;
        Ok(self.answers(queries, 0))
    }

    /// How long ago this replica last had all that its leader had committed, in milliseconds; 0 on a leader with a quorum.
    pub fn stale_ms(&self) -> u64 {
        match self.silent_ms() {
            0 if self.inner.leadership.borrow().leading => 0,
            silent_ms => silent_ms.max(self.inner.replica.age_ms()),
        }
    }

    fn answers(&self, queries: &[Query], stale_ms: u64) -> Read<Vec<Result<Answer, Rejection>>> {
        let state = self.inner.replica.state();
        let answer = queries.iter().map(|query| state.machine.query(query)).collect();
        Read { answer, revision: state.machine.revision(), stale_ms }
    }

    /// The term that this replica leads in, once all that was acknowledged before that term is applied here. What is
    /// acknowledged in it is applied before that.
    fn led_term(&self) -> Option<u64> {
        let leadership = self.inner.leadership.borrow();
        (leadership.leading && !self.shutting_down()).then_some(leadership.term)
    }

    /// Whether nobody else can lead, if this replica leads in that term.
    fn holds_lease(&self, term: u64) -> bool {
        let (durable, env) = match &self.inner.engine {
            Engine::Raft(durable) => (durable, &self.inner.env),
            Engine::Memory(memory) => return memory.is_leased() && self.inner.leadership.borrow().term == term,
        };
        let Durable { raft, lease, .. } = &**durable;
        // openraft's time may be too late, but it knows of a new membership first: the older one counts.
        let by_raft = raft.data_metrics().borrow_watched().last_quorum_acked.map(|at| at.elapsed());
        let by_acks = quorum_time(raft, &lease.acks.borrow(), term).map(|at| at.elapsed());
        let age = by_raft.zip(by_acks).map(|(by_raft, by_acks)| by_raft.max(by_acks));
        let holds = |age| lease.holds(term, age, &*env.clock);
        age.is_some_and(holds) || is_only_replica(raft) && holds(Duration::ZERO)
    }

    /// Whether this replica surely leads now, as a leased read has it: nobody else can, and all that earlier leaders decided
    /// is applied here. Asks nobody.
    pub fn leads_by_lease(&self) -> bool {
        self.led_term().is_some_and(|term| self.holds_lease(term))
    }

    /// Waits until a majority has confirmed, after the call, that this replica leads, and everything that was
    /// acknowledged before the call is applied here. [`ErrorCode::NoQuorum`] when no majority answers.
    pub async fn confirm_leadership(&self, timeout: Duration) -> Result<(), ProposeError> {
        if is_on(Mutant::ReadWithoutLease) && self.led_term().is_some() {
            return Ok(());
        }
        let durable = match &self.inner.engine {
            Engine::Raft(durable) => durable,
            Engine::Memory(memory) => return memory.confirm(timeout).await,
        };
        // Nobody is served before it has gone on, whatever the lost ones would answer.
        if durable.lost.is_awaited(self.with_machine(|machine| machine.recoveries())) {
            return Err(no_quorum());
        }
        let since = Instant::now();
        // A majority that says nothing for two leases is not going to.
        let wait = timeout.min(self.inner.timing.lease() * 2);
        let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(wait);
        let confirm = durable.raft.get_read_linearizer(option);
        let (term, index) = match tokio::time::timeout(timeout, confirm).await {
            Ok(Ok(linearizer)) => {
                (linearizer.read_log_id().committed_leader_id().term, linearizer.read_log_id().index())
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                return Err(forward_to(durable.node, forward));
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) | Err(_) => return Err(no_quorum()),
            Ok(Err(RaftError::Fatal(fatal))) => return Err(self.fatal(&fatal)),
        };
        // openraft may have taken a late answer for the confirmation (`acks.rs`).
        let mut acks = durable.lease.acks.subscribe();
        let confirmed = acks.wait_for(|acks| quorum_time(&durable.raft, acks, term) >= Some(since));
        if tokio::time::timeout(left(since, wait), confirmed).await.is_err() {
            return Err(no_quorum());
        }
        if self.inner.replica.state().applied().index >= index {
            return Ok(());
        }
        let mut applied = self.inner.replica.applied();
        let caught_up = applied.wait_for(|applied| applied.index >= index);
        match tokio::time::timeout(left(since, timeout), caught_up).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ProposeError::rejected(ErrorCode::ShuttingDown, "the sidecar is shutting down")),
            Err(_) => {
                Err(ProposeError::rejected(ErrorCode::DeadlineExceeded, "what was committed is not applied in time"))
            }
        }
    }
}

/// When this leader sent the last append of `term` that a quorum has answered.
fn quorum_time(raft: &Raft, acks: &Acks, term: u64) -> Option<Instant> {
    let metrics = raft.server_metrics();
    let server = metrics.borrow_watched();
    let voter_sets = server.membership_config.membership().get_joint_config();
    acks.quorum_time(server.id, SendStamp { term, at: Instant::now() }, voter_sets)
}

/// Whether there is nobody else, not even to become a voter: then nobody's answer is needed, and none ever comes.
fn is_only_replica(raft: &Raft) -> bool {
    raft.server_metrics().borrow_watched().membership_config.membership().nodes().count() == 1
}
