//! Runs work only while a member leads.

use super::Member;
use super::leadership::{Leadership, release};
use super::options::JoinOptions;
use super::presence::keep_joining;
use crate::backoff;
use crate::error::Error;
use crate::group::Group;
use crate::loss::LOSS_LOG_TARGET;
use crate::supervisor::{RunOutcome, Scope};
use crate::types::Term;

impl Group {
    /// Joins the group, runs `work` while its member leads, and then leaves. Returns the result of `work`, which runs as
    /// in [`Member::lead`].
    ///
    /// It waits for a sidecar, a quorum or a partition group that is not there yet, and joins again whenever the
    /// membership ends and its work has returned. It logs each new cause of a failed join.
    ///
    /// # Errors
    /// Those of [`Group::join`] that no retry can mend.
    pub async fn lead<F: Future>(
        &self,
        options: JoinOptions,
        mut work: impl FnMut(Term) -> F,
    ) -> Result<F::Output, Error> {
        loop {
            let member = keep_joining(self, || self.join(options.clone()), drop).await?;
            if let Ok(returned) = member.lead(&mut work).await {
                // The membership ends even if the call fails.
                let _ = member.leave().await;
                return Ok(returned);
            }
        }
    }
}

impl Member {
    /// Runs `work` while this member leads, and returns its result. `work` receives the term, for use as a fencing
    /// token.
    ///
    /// If leadership is lost or the member is asked to release it, the SDK drops the work's future and then releases
    /// leadership, so that the next member can lead. When this member is elected again, `work` restarts with a higher
    /// term. Leadership is also released when the work completes or you drop this future, always after the work has
    /// stopped.
    ///
    /// [`crate::Run`] extends this to the tasks and threads of the work. While cancelled work blocks its thread, or
    /// they have not stopped, the member is suspended, and so no candidate.
    ///
    /// ```no_run
    /// # async fn example(group: coterie_client::Group) -> Result<(), coterie_client::Error> {
    /// let member = group.join(Default::default()).await?;
    /// let reports = member.lead(|term| async move {
    ///     println!("leads in term {term}"); // Pass the term with every write, and let the resource reject lower ones.
    ///     7
    /// });
    /// assert_eq!(reports.await?, 7);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `member_unknown` if the membership has ended. [`Group::lead`] joins again instead.
    pub async fn lead<F: Future>(&self, mut work: impl FnMut(Term) -> F) -> Result<F::Output, Error> {
        loop {
            let (term, run) = (self.elected().await?, Scope::root());
            let working = run.clone().supervise(|| self.guard() == Some(term), || work(term));
            self.state.last_run.send_replace(Some((term, run.clone())));
            let released = tokio::spawn(self.release_after(run, term));
            // A task that has never been polled can wait behind work that blocks this thread.
            tokio::task::yield_now().await;

            let returned = match working.await {
                RunOutcome::Returned(returned) => Some(returned),
                RunOutcome::Panicked(panic) => std::panic::resume_unwind(panic),
                RunOutcome::Dropped => None,
            };
            // The task does not panic.
            let _ = released.await;
            if let Some(returned) = returned {
                return Ok(returned);
            }
        }
    }

    /// Waits until this member may act as leader.
    async fn elected(&self) -> Result<Term, Error> {
        // The future of an earlier call may have been dropped a moment ago.
        let ended = self.state.last_run.borrow().clone().filter(|(_, run)| run.ended.is_cancelled());
        let mut spent = Term(0);
        if let Some((term, run)) = ended {
            run.idle().await;
            spent = term;
        }

        let mut leadership = self.leadership();
        loop {
            let is_releasing = leadership.borrow_and_update().releasing;
            if let Some(term) = self.guard().filter(|term| !is_releasing && *term > spent) {
                return Ok(term);
            }
            let changed = leadership.changed().await;
            changed
                .map_err(|_| Error::rejected("member_unknown", "the membership has ended: join again".to_owned()))?;
        }
    }

    /// Ends a run with its leadership, and releases the term once the run is idle. It needs a task of its own, because
    /// the work may block the caller's.
    fn release_after(&self, run: Scope, term: Term) -> impl Future<Output = ()> + use<> {
        let (group, state, membership) = (self.group.clone(), self.state.clone(), self.stop_monitor.clone());
        let mut leadership = self.leadership();
        let is_over = move |now: &Leadership| !now.leads || now.releasing || now.term != term;
        async move {
            run.ended.run_until_cancelled(leadership.wait_for(is_over)).await;
            if !run.shut_down().await {
                tracing::warn!(target: LOSS_LOG_TARGET, group = group.name(), term = term.0, "cancelled work has not returned");
                state.unfinished.send_replace(term);
                run.idle().await;
                state.unfinished.send_replace(Term(0));
            }

            // The monitor must log a lapse before the release makes it look orderly.
            let _ = leadership.wait_for(|now| is_over(now) || !now.valid_until.is_past()).await;
            drop(membership);

            // No other member can lead before the release, or the end of the membership.
            tokio::select! {
                _ = backoff::repeat(|| release(&group, &state, term)) => {}
                () = async { while leadership.changed().await.is_ok() {} } => {}
            }
        }
    }
}
