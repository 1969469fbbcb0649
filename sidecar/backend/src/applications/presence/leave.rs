//! The departure of a member.
//!
//! A member that may have left is promised nothing, so its leadership and its shards are idle until it has left. The
//! sidecar therefore completes a leave whose call is cancelled or has an unknown outcome. It proposes the leave repeatedly,
//! with one request ID, until it is committed, the session is lost (which also removes the member), or the process stops.

use std::sync::Arc;

use coterie_core::command::{Absence, Command, GroupOp};
use coterie_core::rights::Action;
use coterie_core::{ErrorCode, MemberId, Rejection, RequestId, Revision};
use scopeguard::ScopeGuard;

use super::membership::{Membership, MembershipEnd};
use super::{Presences, is_already_gone};
use crate::base::deadline::Deadline;
use crate::routing::location::GroupAddress;

impl Presences {
    /// Removes a member at an application's request. The member may belong to another sidecar.
    ///
    /// # Errors
    /// Any rejection from the partition.
    pub async fn leave(
        &self,
        address @ (partition, group): &GroupAddress,
        member: MemberId,
        request: RequestId,
        deadline: Deadline,
    ) -> Result<Revision, Rejection> {
        let command = Command::Group { name: group.clone(), op: GroupOp::Leave(member) };
        let Some(membership) = self.find(address, member) else {
            let (revision, _) = self.0.router.write(request, partition, command, deadline).await?;
            self.0.router.audit(Action::RemoveForeignMember, partition, &format!("group/{group}"));
            return Ok(revision);
        };

        membership.withdraw();
        let completion = scopeguard::guard((), |()| self.leave_in_background(&membership, None));
        let left = self.0.router.write(request, partition, command, deadline).await;
        match &left {
            Ok(_) => membership.end(MembershipEnd::Left),
            Err(rejection) if rejection.code == ErrorCode::Unknown => return Err(rejection.clone()),
            Err(_) => membership.reinstate(),
        }

        ScopeGuard::into_inner(completion);
        left.map(|(revision, _)| revision)
    }

    /// Withdraws a membership and leaves in the background. `absence` is `None` if the application has asked for it.
    pub(super) fn leave_in_background(&self, membership: &Arc<Membership>, absence: Option<Absence>) {
        membership.withdraw();
        let this = self.clone();
        let membership = Arc::clone(membership);
        self.spawn("presence-leave", async move { this.leave_until_done(&membership, absence).await });
    }

    /// Proposes the leave until it is committed or the membership has ended.
    pub(super) async fn leave_until_done(&self, membership: &Membership, absence: Option<Absence>) {
        let (router, member) = (&self.0.router, membership.id);
        let op = absence.map_or(GroupOp::Leave(member), |cause| GroupOp::LeaveAbsent { member, cause });
        let command = Command::Group { name: membership.group.clone(), op };
        let leave = router.write_until_done(&membership.partition, &command, &self.0.stopping);

        let left = tokio::select! {
            left = leave => left,
            () = membership.wait_end() => return,
        };
        match left {
            Some(Ok(_)) => membership.end(MembershipEnd::Left),
            Some(Err(rejection)) => {
                if !is_already_gone(rejection.code) {
                    tracing::warn!(group = %membership.group, member = membership.id.0, %rejection, "background leave failed");
                }
                membership.end(MembershipEnd::Gone);
            }
            None => {}
        }
    }
}
