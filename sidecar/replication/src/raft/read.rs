//! Confirms a Raft leader's leadership for reads, by its lease, by a round of `read_rounds` or by Raft's ReadIndex.

use std::time::Duration;

use coterie_core::ErrorCode;
use coterie_mutants::{Mutant, is_on};
use futures_util::FutureExt as _;
use openraft::async_runtime::{Instant as _, WatchReceiver as _};
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy};
use tokio::time::Instant;

use super::RaftEngine;
use super::acks::{Acks, Electorate};
use super::errors::not_leader;
use super::state_machine::Raft;
use crate::error::{ProposeError, no_quorum, shutting_down};
use crate::status::{Leadership, while_in_quorum};
use crate::timing::{FOLLOWER_READ_WAIT_MAX, remaining};

impl RaftEngine {
    /// Returns whether no other replica can be leading, given that this one leads in `term`.
    pub(super) fn is_lease_valid(&self, term: u64) -> bool {
        let holds = |age| self.lease.holds(term, age, &*self.env.clock);
        self.quorum_ack_age(term).is_some_and(holds) || is_only_replica(&self.raft) && holds(Duration::ZERO)
    }

    /// Returns how long ago this leader sent the newest append of `term` that a quorum has acknowledged.
    pub(super) fn quorum_ack_age(&self, term: u64) -> Option<Duration> {
        let sent = self.with_acks(term, |acks, voters| acks.quorum_sent(voters, Instant::now()))?;

        // The leader is part of that quorum, and refuses its own vote to others only once Raft's core has the acks.
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let known_to_core = metrics.last_quorum_acked.filter(|_| metrics.vote.leader_id.term == term)?;
        Some(sent.elapsed().max(known_to_core.elapsed()))
    }

    /// Returns whether the responses of a quorum keep arriving at the leader of `term`.
    pub(super) fn is_in_contact(&self, term: u64) -> bool {
        let (lease, now) = (self.timing.lease(), Instant::now());
        self.with_acks(term, |acks, voters| acks.has_quorum(voters, |follower| follower.is_in_contact(lease, now)))
    }

    /// Waits up to a lease if Raft has only just begun to reject writes. When round trips grow, the acks are still under way,
    /// and a rejection would send the caller around all replicas.
    pub(crate) async fn wait_out_lapse(&self, timeout: Duration) {
        let (lease, mut metrics, since) = (self.timing.lease(), self.raft.metrics(), Instant::now());
        loop {
            let age = metrics.borrow_and_update().last_quorum_acked.map(|sent| sent.elapsed());
            let Some(age) = age.filter(|age| (lease..2 * lease).contains(age) && self.measure_silence_ms() > 0) else {
                return;
            };
            let wait = (2 * lease - age).min(remaining(since, timeout));
            let Ok(Ok(())) = tokio::time::timeout(wait, metrics.changed()).await else { return };
        }
    }

    fn with_acks<T>(&self, term: u64, read: impl FnOnce(&Acks, Electorate<'_>) -> T) -> T {
        let membership = self.stored_membership();
        let voters = Electorate { term, leader: self.node.0, voter_sets: membership.membership().get_joint_config() };
        read(&self.lease.acks.borrow(), voters)
    }

    /// Confirms leadership with a majority, and waits until the commit index of that moment is applied.
    pub(super) async fn read_index(&self, timeout: Duration) -> Result<(), ProposeError> {
        // During a recovery, serve nothing before the counter jump, even though the override supplies a quorum.
        let recoveries = self.replica.state().machine.recoveries();
        if self.quorum_override.awaits_counter_jump(recoveries) {
            return Err(no_quorum());
        }
        let since = Instant::now();
        let confirmed = async {
            match self.index_as_leader().await {
                Some(index) => Ok(index),
                // Boxed, because this path is rare and its future is large.
                None => self.index_by_heartbeats(remaining(since, timeout)).boxed().await,
            }
        };
        let index = while_in_quorum(&self.leadership, self.timing.lease(), timeout, confirmed)
            .await
            .ok_or_else(no_quorum)??;
        self.wait_until_applied(index, remaining(since, timeout)).await
    }

    /// Returns the index that a read must see, if a majority confirms that this replica leads.
    async fn index_as_leader(&self) -> Option<u64> {
        let Leadership { leading: true, term, .. } = *self.leadership.borrow() else { return None };
        let by_round = async { self.next_read_round().await.filter(|it| it.leader == self.node.0).map(|it| it.index) };
        if self.quorum_ack_age(term).is_none_or(|age| age < self.timing.lease() / 2) {
            return by_round.await;
        }

        // A round first waits for the one in flight. With distant followers, the acks of the next heartbeat arrive sooner.
        let (since, vote) = (Instant::now(), self.log.stored_vote()?);
        let index = self.leader_index(&vote)?;
        tokio::select! {
            biased;
            index = by_round => index,
            () = self.wait_for_quorum_ack(vote.leader_id.term, since) => Some(index),
        }
    }

    /// Waits until a majority has acknowledged requests of `term` that were sent after `since`.
    async fn wait_for_quorum_ack(&self, term: u64, since: Instant) {
        let mut acks = self.lease.acks.subscribe();
        while !self.with_acks(term, |acks, voters| acks.has_quorum(voters, |follower| follower.sent > Some(since))) {
            _ = acks.changed().await;
        }
    }

    /// Returns whether this follower has, within `timeout`, applied every write that was acknowledged before the call.
    pub(crate) async fn catch_up_with_leader(&self, timeout: Duration) -> bool {
        let catch_up = async {
            let index = self.next_read_round().await?.index;
            if is_on(Mutant::ReadBeforeApply) {
                return Some(());
            }
            self.wait_until_applied(index, FOLLOWER_READ_WAIT_MAX).await.ok()
        };
        tokio::time::timeout(timeout, catch_up).await.is_ok_and(|done| done.is_some())
    }

    /// Returns the index that a read must see, once a majority has acknowledged a heartbeat that was sent after the call.
    async fn index_by_heartbeats(&self, timeout: Duration) -> Result<u64, ProposeError> {
        let since = Instant::now();
        let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(timeout);
        let linearizer = self.raft.get_read_linearizer(option).await.map_err(|error| match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => not_leader(self.node, forward),
            RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => no_quorum(),
            RaftError::Fatal(fatal) => self.fatal(&fatal),
        })?;

        // Raft may have counted heartbeats that are still in flight (`network/heartbeat.rs`). The log ID to read at is never
        // below the first of the leader's term.
        let read_at = *linearizer.read_log_id().log_id();
        let (term, mut leadership) = (read_at.leader_id.term, self.leadership.clone());
        tokio::select! {
            biased;
            () = self.wait_for_quorum_ack(term, since) => Ok(read_at.index),
            _ = leadership.wait_for(|now| now.term > term) => Err(ProposeError::NotLeader(None)),
        }
    }

    async fn wait_until_applied(&self, index: u64, timeout: Duration) -> Result<(), ProposeError> {
        if self.replica.state().applied().index >= index {
            return Ok(());
        }
        let mut applied = self.replica.applied();
        let caught_up = applied.wait_for(|applied| applied.index >= index);
        match tokio::time::timeout(timeout, caught_up).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(shutting_down()),
            Err(_) => Err(ProposeError::rejected(
                ErrorCode::DeadlineExceeded,
                "the committed entries were not applied in time",
            )),
        }
    }
}

/// Returns whether the partition has no other replica, not even a learner. No acknowledgement is needed then, and none
/// arrives.
fn is_only_replica(raft: &Raft) -> bool {
    raft.server_metrics().borrow_watched().membership_config.membership().nodes().count() == 1
}
