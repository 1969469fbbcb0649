//! Runs work only while a member leads.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Member;
use super::leadership::{Leadership, ReleaseState, release};
use super::options::JoinOptions;
use crate::backoff::Backoff;
use crate::error::{Error, Retry};
use crate::group::Group;
use crate::types::Term;

pub(crate) const FAILED_JOIN_PAUSE: Duration = Duration::from_secs(1);

/// Returns whether a join has failed for want of a sidecar, a quorum or a partition group.
pub(crate) fn can_join_later(error: &Error) -> bool {
    error.retry() != Retry::Never || error.code() == "partition_group_unknown"
}

impl Group {
    /// Joins the group, runs `work` while its member leads, and then leaves. Returns the result of `work`, which runs as
    /// in [`Member::lead`].
    ///
    /// It waits for a sidecar, a quorum or a partition group that is not there yet, and joins again whenever the
    /// membership ends. It logs each failed join.
    ///
    /// # Errors
    /// Those of [`Group::join`] that no retry can mend.
    pub async fn lead<F: Future>(
        &self,
        options: JoinOptions,
        mut work: impl FnMut(Term) -> F,
    ) -> Result<F::Output, Error> {
        loop {
            match self.join(options.clone()).await {
                Ok(member) => {
                    if let Ok(returned) = member.lead(&mut work).await {
                        // The membership ends even if the call fails.
                        let _ = member.leave().await;
                        return Ok(returned);
                    }
                }
                Err(error) if can_join_later(&error) => {
                    tracing::warn!(group = self.name(), %error, "join failed, retrying");
                    tokio::time::sleep(FAILED_JOIN_PAUSE).await;
                }
                Err(error) => return Err(error),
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
            let term = self.elected().await?;
            let stopped = CancellationToken::new();
            let (group, state, membership) = (self.group.clone(), self.state.clone(), self.leadership());
            let released = tokio::spawn(release_after_stop(group, state, membership, term, stopped.clone()));
            // Drops after the work, also if the caller drops this future.
            let working = stopped.drop_guard();
            let returned = tokio::select! {
                biased;
                () = self.leadership_ended(term) => None,
                returned = work(term) => Some(returned),
            };
            drop(working);
            // The task does not panic.
            let _ = released.await;
            if let Some(returned) = returned {
                return Ok(returned);
            }
        }
    }

    /// Waits until this member may act as leader.
    async fn elected(&self) -> Result<Term, Error> {
        let mut leadership = self.leadership();
        loop {
            let is_releasing = leadership.borrow_and_update().releasing;
            if let Some(term) = self.guard().filter(|_| !is_releasing) {
                return Ok(term);
            }
            let changed = leadership.changed().await;
            changed
                .map_err(|_| Error::rejected("member_unknown", "the membership has ended: join again".to_owned()))?;
        }
    }

    async fn leadership_ended(&self, term: Term) {
        let is_over = |now: &Leadership| !now.leads || now.releasing || now.term != term;
        // An error means that the membership has ended.
        let _ = self.leadership().wait_for(is_over).await;
    }
}

/// Releases a term once its work has stopped. Retries until the release succeeds or the membership ends, because no
/// other member can lead before that.
async fn release_after_stop(
    group: Group,
    state: Arc<ReleaseState>,
    mut membership: watch::Receiver<Leadership>,
    term: Term,
    stopped: CancellationToken,
) {
    stopped.cancelled().await;
    let until_released = async {
        let mut backoff = Backoff::default();
        while let Err(error) = release(&group, &state, term).await
            && error.retry() != Retry::Never
        {
            backoff.wait().await;
        }
    };
    tokio::select! {
        () = until_released => {}
        () = async { while membership.changed().await.is_ok() {} } => {}
    }
}
