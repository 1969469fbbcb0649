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
use super::errors::not_leader;
use super::state_machine::Raft;
use crate::error::{ProposeError, no_quorum, shutting_down};
use crate::timing::{FOLLOWER_READ_WAIT_MAX, remaining};

impl RaftEngine {
    /// Returns whether no other replica can be leading, given that this one leads in `term`.
    pub(super) fn is_lease_valid(&self, term: u64) -> bool {
        let holds = |age| self.lease.holds(term, age, &*self.env.clock);
        self.quorum_ack_age(term).is_some_and(holds) || is_only_replica(&self.raft) && holds(Duration::ZERO)
    }

    /// Returns how long ago this leader sent the newest append of `term` that a quorum has acknowledged.
    pub(super) fn quorum_ack_age(&self, term: u64) -> Option<Duration> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.last_quorum_acked.filter(|_| metrics.vote.leader_id.term == term).map(|sent| sent.elapsed())
    }

    /// Confirms leadership with a majority, and waits until the commit index of that moment is applied.
    pub(super) async fn read_index(&self, timeout: Duration) -> Result<(), ProposeError> {
        // During a recovery, serve nothing before the counter jump, even though the override supplies a quorum.
        let recoveries = self.replica.state().machine.recoveries();
        if self.quorum_override.awaits_counter_jump(recoveries) {
            return Err(no_quorum());
        }
        let since = Instant::now();
        // A majority that stays silent for two leases is not going to respond.
        let wait = timeout.min(self.timing.lease() * 2);
        let index = match tokio::time::timeout(wait, self.index_as_leader()).await {
            Ok(Some(index)) => index,
            // Boxed, because this path is rare and its future is large.
            Ok(None) => self.index_by_heartbeats(remaining(since, wait), remaining(since, timeout)).boxed().await?,
            Err(_) => return Err(no_quorum()),
        };
        self.wait_until_applied(index, remaining(since, timeout)).await
    }

    /// Returns the index that a read must see, if a round confirms that this replica leads.
    async fn index_as_leader(&self) -> Option<u64> {
        if !self.leadership.borrow().leading {
            return None;
        }
        self.next_read_round()
            .await
            .filter(|confirmed| confirmed.leader == self.node.0)
            .map(|confirmed| confirmed.index)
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

    /// Returns the index that a read must see, once a majority has acknowledged a heartbeat within `wait`.
    async fn index_by_heartbeats(&self, wait: Duration, timeout: Duration) -> Result<u64, ProposeError> {
        let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(wait);
        match tokio::time::timeout(timeout, self.raft.get_read_linearizer(option)).await {
            Ok(Ok(linearizer)) => Ok(linearizer.read_log_id().index()),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                Err(not_leader(self.node, forward))
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)))) | Err(_) => Err(no_quorum()),
            Ok(Err(RaftError::Fatal(fatal))) => Err(self.fatal(&fatal)),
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
