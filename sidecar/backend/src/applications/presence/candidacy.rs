//! Keeps the leadership from a member whose application cannot work.
//!
//! ```text
//!   candidate ── leads and is silent, or reports unfinished work ──▶ suspended ── confirms without such work ──▶ candidate
//! ```
//! A suspended member stays in its group. Its term ends only after its earlier promises. Unfinished work of the current
//! term has the release timeout, and may still write its last results.

use coterie_core::command::{Absence, Command, GroupOp, Reply};
use coterie_core::{Rejection, Term};
use coterie_mutants::{Mutant, is_on};

use super::membership::{Confirmations, Membership};
use super::state::Suspension;
use super::{Presences, shutting_down};

impl Presences {
    /// Runs until the membership ends, if its application has promised to confirm.
    pub(super) async fn keep_candidacy(&self, membership: &Membership) {
        let Some(confirmations) = &membership.confirmations else { return };
        let keep = async {
            let rejection = loop {
                let cause = tokio::select! {
                    biased;
                    term = Self::unfinished_work(confirmations) => Suspension::UnfinishedWork(term),
                    () = silent_leadership(membership, confirmations) => Suspension::Silent,
                };
                if let Err(rejection) = Box::pin(self.suspend_until_fit(membership, confirmations, cause)).await {
                    break rejection;
                }
            };

            // As on a full volume. A leave is always accepted.
            tracing::info!(group = %membership.group, member = membership.id.0, %rejection, "suspension failed, leaving group");
            membership.withdraw_and_wait().await;
            Box::pin(self.leave_until_done(membership, Some(Absence::LeaseExpired))).await;
        };

        tokio::select! {
            biased;
            () = self.0.stopping.cancelled() => {}
            () = membership.wait_end() => {}
            () = keep => {}
        }
    }

    async fn suspend_until_fit(
        &self,
        membership: &Membership,
        confirmations: &Confirmations,
        cause: Suspension,
    ) -> Result<(), Rejection> {
        let (group, member) = (&membership.group, membership.id);
        let (mut reports, mut next) = (confirmations.unfinished_term.subscribe(), Some(cause));
        while let Some(cause) = next {
            tracing::warn!(%group, member = member.0, %cause, "application cannot lead, suspending its candidacy");
            self.suspend(membership, cause).await?;

            while next == Some(cause) {
                next = tokio::select! {
                    biased;
                    _ = reports.changed() => reports.borrow_and_update().map(Suspension::UnfinishedWork),
                    () = silent_leadership(membership, confirmations) => Some(Suspension::Silent),
                };
            }
        }

        tracing::info!(%group, member = member.0, "application can lead again, resuming its candidacy");
        membership.set_suspension(None);
        self.write_candidacy(membership, GroupOp::Resume(member)).await.map(drop)
    }

    async fn suspend(&self, membership: &Membership, cause: Suspension) -> Result<(), Rejection> {
        let working_term = match cause {
            Suspension::Silent => None,
            Suspension::UnfinishedWork(term) => Some(term),
        };
        membership.set_suspension(Some(cause));
        if working_term != Some(membership.elected().1) && !is_on(Mutant::SuspendDuringPromise) {
            membership.wait_out_leadership().await;
        }

        let op = GroupOp::Suspend { member: membership.id, reason: cause.to_string(), working_term };
        if let Reply::Group(view) = self.write_candidacy(membership, op).await? {
            // Otherwise a watch that lags would let the ended term be promised after the suspension.
            membership.reflector.learn_election(&view);
        }
        Ok(())
    }

    async fn write_candidacy(&self, membership: &Membership, op: GroupOp) -> Result<Reply, Rejection> {
        let command = Command::Group { name: membership.group.clone(), op };
        let written = self.0.router.write_until_done(&membership.partition, &command, &self.0.stopping).await;
        written.ok_or_else(shutting_down)?
    }

    /// Waits for a report of unfinished work.
    async fn unfinished_work(confirmations: &Confirmations) -> Term {
        let mut reports = confirmations.unfinished_term.subscribe();
        loop {
            let reported = *reports.borrow_and_update();
            if let Some(term) = reported {
                return term;
            }
            reports.changed().await.expect("the membership holds the sender");
        }
    }
}

/// Waits until a leader has been silent for too long. Time counts only while the sidecar could promise the leadership.
async fn silent_leadership(membership: &Membership, confirmations: &Confirmations) {
    let mut states = membership.state();
    loop {
        let term = states.wait_for(|state| state.leads).await.expect("the membership holds the sender").term;
        membership.expect_confirmations(true);
        tokio::select! {
            biased;
            () = membership.wait_term_over(term) => {}
            () = membership.wait_session_deadline() => {}
            () = confirmations.liveness.wait_for_lapse() => if !membership.has_given_up(term) { return },
        }

        membership.expect_confirmations(false);
        // The published state may be behind what has just ended the wait.
        if !membership.leads() || membership.elected().1 != term {
            states.changed().await.expect("the membership holds the sender");
        }
    }
}
