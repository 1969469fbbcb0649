//! The release of a leadership.
//!
//! A released term is never promised again, so nobody acts as leader until the partition has applied the release. The
//! sidecar therefore completes a release whose call fails or is cancelled.

use std::sync::Arc;

use coterie_core::command::{Command, GroupOp, GroupView, Reply};
use coterie_core::{ErrorCode, GroupName, Rejection, RequestId, Revision, Term};

use super::membership::Membership;
use super::{Presences, is_already_gone};
use crate::base::deadline::Deadline;
use crate::routing::location::GroupAddress;
use crate::routing::router::group_reads::MemberSelection;

/// When dropped, completes the release of a member that is still elected.
struct ReleaseCompletion<'a> {
    presences: &'a Presences,
    members: &'a [Arc<Membership>],
}

impl Drop for ReleaseCompletion<'_> {
    fn drop(&mut self) {
        for membership in self.members {
            let Some(term) = membership.take_unfinished_release() else { continue };
            let (presences, membership) = (self.presences.clone(), Arc::clone(membership));
            self.presences
                .spawn("presence-release", async move { presences.release_until_done(&membership, term).await });
        }
    }
}

impl Presences {
    /// Releases the leadership of `term`. No local membership is promised that term afterwards. The release of a
    /// future term has no effect.
    ///
    /// # Errors
    /// `member_unknown` if the leader is on another sidecar and so may still act. Any rejection from the partition; the
    /// local release holds even then, and is completed in the background.
    pub async fn release(
        &self,
        address @ (partition, group): &GroupAddress,
        term: Term,
        request: RequestId,
        deadline: Deadline,
    ) -> Result<(Revision, Reply), Rejection> {
        let members = self.members(address);
        let _completion = ReleaseCompletion { presences: self, members: &members };

        // The reflector may lag, but a term has only one leader.
        if !members.iter().any(|membership| membership.elected() == (true, term)) {
            let read = self.0.router.find_group(partition, group, MemberSelection::Page(None)).await?;
            match read.map(|page| GroupView { omits_members: page.next.is_some(), ..page.view }) {
                Some(view) if view.term < term => return Ok((view.revision, Reply::Group(Box::new(view)))),
                Some(view) if view.term == term => {
                    check_leads_here(group, &view, &members)?;
                    // Only the release of a known election is completed.
                    members.iter().for_each(|membership| membership.reflector.learn_election(&view));
                }
                Some(_) | None => {}
            }
        }
        for membership in &members {
            membership.mark_released(term);
        }

        let command = Command::Group { name: group.clone(), op: GroupOp::Release(term) };
        let answer = self.0.router.write(request, partition, command, deadline).await;
        if let Ok((_, Reply::Group(view))) = &answer {
            members.iter().for_each(|membership| membership.reflector.learn_election(view));
        }
        answer
    }

    /// Proposes the release until it is committed or the membership has ended.
    async fn release_until_done(&self, membership: &Membership, term: Term) {
        let command = Command::Group { name: membership.group.clone(), op: GroupOp::Release(term) };
        let released = tokio::select! {
            biased;
            () = membership.wait_end() => return,
            released = self.0.router.write_until_done(&membership.partition, &command, &self.0.stopping) => released,
        };

        if let Some(rejection) = released.and_then(Result::err).filter(|rejection| !is_already_gone(rejection.code)) {
            tracing::warn!(group = %membership.group, term = term.0, %rejection, "background release failed");
        }
    }
}

/// Rejects the release of a leader on another sidecar.
fn check_leads_here(group: &GroupName, view: &GroupView, members: &[Arc<Membership>]) -> Result<(), Rejection> {
    if view.leader.is_none_or(|leader| members.iter().any(|membership| membership.id == leader)) {
        return Ok(());
    }
    let message = format!(
        "no application on this sidecar leads `{group}` in term {}: a leader must release through its own \
         sidecar; ask it to step down",
        view.term
    );
    Err(Rejection::new(ErrorCode::MemberUnknown, message))
}
