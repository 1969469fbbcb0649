//! Ends all memberships gracefully (D16).
//!
//! Leaving needs a quorum. Without one, a drain waits only until the session's deadline: all promises have ended by
//! then, and the partition expires the session.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::Term;
use coterie_core::command::{Absence, Command, GroupOp, Reply};
use futures_util::future::join_all;

use super::Presences;
use super::membership::Membership;
use super::shards::ShardClaim;
use crate::base::deadline::Deadline;
use crate::base::retry::{Backoff, is_transient};

impl Presences {
    /// Rejects new joins, asks every local leader and owner of shards to release, and ends all memberships. Those leave
    /// once they have released or their release timeout has passed. Others leave first, so that none of them is elected.
    /// A leave that is not committed by the session's deadline is left to the session's expiry.
    pub async fn drain(&self) {
        self.table().is_closed = true;
        self.0.probing.cancel();
        let has_work = |membership: &Arc<Membership>| membership.elected().0 || membership.shards.initialized();
        let stays =
            |membership: &Arc<Membership>| membership.options.outlasts_drain && !membership.shards.initialized();
        let (staying, leaving): (Vec<_>, Vec<_>) = self.all_memberships().into_iter().partition(stays);
        let (working, others): (Vec<_>, Vec<_>) = leaving.into_iter().partition(has_work);

        staying.iter().for_each(|membership| self.end_candidacy(membership));
        join_all(others.iter().map(|membership| self.leave_gracefully(membership))).await;
        join_all(working.iter().map(|membership| self.step_down(membership))).await;
    }

    /// Stops promising, and waits until all promises have ended. This takes at most one session timeout. A
    /// stop needs it because it closes the sessions, and a drain may end before a leader has released.
    pub async fn wait_out(&self) {
        join_all(self.all_memberships().iter().map(|membership| membership.withdraw_and_wait())).await;
    }

    /// Keeps a member that stays from being elected. A leader is asked to release.
    fn end_candidacy(&self, membership: &Membership) {
        let (this, partition) = (self.clone(), membership.partition.clone());
        let op = GroupOp::SetCandidate { member: membership.id, candidate: false };
        let command = Command::Group { name: membership.group.clone(), op };
        // After a rejection, the member is gone or leaves with its application.
        self.spawn("presence-decline", async move {
            _ = this.0.router.write_until_done(&partition, &command, &this.0.stopping).await
        });
    }

    async fn leave_gracefully(&self, membership: &Arc<Membership>) {
        membership.withdraw_and_wait().await;
        let limit = Deadline::for_request(&self.0.env).remaining(&self.0.env);
        let left = tokio::select! {
            left = tokio::time::timeout(limit, self.leave_until_done(membership, Some(Absence::Drained))) => left.is_ok(),
            () = membership.wait_session_deadline() => false,
        };
        if !left && !membership.has_ended() {
            tracing::warn!(group = %membership.group, member = membership.id.0, "leave during drain was not committed in time");
            self.leave_in_background(membership, Some(Absence::Drained));
        }
    }

    async fn step_down(&self, membership: &Arc<Membership>) {
        // Shards go first: a member that has stopped leading, and stays for them, could be elected again.
        tokio::select! {
            biased;
            () = self.hand_over_shards(membership) => {}
            () = membership.wait_end() => {}
            () = membership.wait_session_deadline() => {}
        }

        let (leads, term) = membership.elected();
        membership.set_last_term(term);
        if leads {
            tokio::select! {
                () = self.await_release(membership, term) => {}
                () = membership.wait_session_deadline() => {}
            }
        }
        if membership.elected() == (true, term) {
            membership.withdraw();
        }
        self.leave_gracefully(membership).await;
    }

    /// Asks an owner to release all its shards, and waits until each is released or has timed out.
    async fn hand_over_shards(&self, membership: &Membership) {
        let Some(shards) = membership.shards.get() else { return };
        let Some(&count) = shards.count.get() else { return };

        let address = (membership.partition.clone(), membership.group.clone());
        let claim = ShardClaim { count, max: Some(0), rebalance_delay_ms: None };
        let (request, until) = (self.0.router.mint(), Deadline::for_request(&self.0.env));
        let mut backoff = Backoff::default();
        while let Err(rejection) = self.take_shards(&address, membership.id, claim, request, until).await {
            if !is_transient(rejection.code) || until.passed(&self.0.env) || self.0.stopping.is_cancelled() {
                tracing::debug!(group = %membership.group, member = membership.id.0, %rejection, "giving up shards during drain failed");
                return;
            }
            backoff.wait(&self.0.stopping).await;
        }

        let _ = shards.ledger.subscribe().wait_for(|ledger| ledger.next_timeout_ms().is_none()).await;
    }

    /// Asks the leader to release, and waits until its term ends or the release timeout passes.
    async fn await_release(&self, membership: &Membership, term: Term) {
        if let Some(timeout_ms) = self.request_release(membership, term).await {
            // The partition enforces the timeout too, but only with a quorum.
            let _ = tokio::time::timeout(Duration::from_millis(timeout_ms), membership.wait_term_over(term)).await;
        }
    }

    /// Proposes a step-down and returns the release timeout in milliseconds. Returns `None` if the member has stopped
    /// leading or the proposal failed.
    async fn request_release(&self, membership: &Membership, term: Term) -> Option<u64> {
        let request = self.0.router.mint();
        let until = Deadline::for_request(&self.0.env);
        let mut backoff = Backoff::default();
        loop {
            let op = GroupOp::StepDown { if_term: Some(term), reason: "drain".to_owned() };
            let command = Command::Group { name: membership.group.clone(), op };
            match self.0.router.write(request, &membership.partition, command, until).await {
                Ok((_, Reply::Group(view))) => {
                    membership.reflector.learn_election(&view);
                    return Some(view.config.release_timeout_ms);
                }
                Ok(_) => return None,
                Err(rejection) if is_transient(rejection.code) && !until.passed(&self.0.env) => {}
                Err(rejection) => {
                    tracing::debug!(group = %membership.group, member = membership.id.0, %rejection, "step-down during drain failed");
                    return None;
                }
            }
            backoff.wait(&self.0.stopping).await;
        }
    }
}
