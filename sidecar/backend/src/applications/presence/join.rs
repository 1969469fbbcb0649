//! Joins a group, as a [claim](crate::applications::sessions::claim) on the session.
//!
//! | outcome that the caller did not get | cleanup |
//! |---|---|
//! | a member joined | a lease is kept until it expires, because the application may resend the join; any other member leaves |
//! | `expired` | the group is read, and every member on this session that has no local membership leaves |
//!
//! An expired request may have created a member, which would otherwise last, and could lead, as long as the session.

use coterie_core::command::{Command, GroupOp, GroupView, Reply};
use coterie_core::registry::ReplicationOptions;
use coterie_core::{ErrorCode, MemberId, PartitionId, Rejection, RequestId, Revision, SessionId};
use tokio::sync::oneshot;

use super::{JoinParams, MembershipGuard, Presences, is_already_gone, shutting_down};
use crate::applications::sessions::Session;
use crate::applications::sessions::claim::{Claim, ClaimAttempt, ClaimOutcome};
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::base::retry::Backoff;
use crate::routing::location::GroupAddress;
use crate::routing::router::group_reads::{GroupRead, MemberSelection};

/// A join as a claim on the session.
struct JoinClaim {
    presences: Presences,
    join: JoinParams,
}

impl Claim for JoinClaim {
    type Guard = (MembershipGuard, GroupView);

    fn partition(&self) -> &PartitionId {
        &self.join.location.partition
    }

    async fn propose(&self, attempt: &ClaimAttempt, deadline: Deadline) -> ClaimOutcome {
        let (router, join) = (&self.presences.0.router, &self.join);
        let zone = if join.zone.is_empty() { router.zone() } else { join.zone.clone() };
        let (session, metadata) = (attempt.session.id(), join.metadata.clone());
        let (presence, candidate) = (join.kind.presence(), join.candidate);
        let op = match join.is_brief {
            true => GroupOp::JoinBrief { session, metadata, zone, presence, candidate },
            false => GroupOp::Join { session, metadata, zone, presence, candidate },
        };

        let command = Command::Group { name: join.location.group_name(), op };
        router.write(attempt.request, self.partition(), command, deadline).await
    }

    fn accept(
        &self,
        attempt: ClaimAttempt,
        revision: Revision,
        reply: Reply,
    ) -> Result<Option<Self::Guard>, Rejection> {
        let Reply::Joined(joined) = reply else {
            return Err(unexpected_reply("joining a group"));
        };
        let (id, mut view) = *joined;
        if !is_on_session(&view, id, &attempt.session) {
            attempt.check_resent()?;
            self.presences.remove_unowned_member(&self.join, id, attempt.request.undo_id(), attempt.session);
            return Ok(None);
        }
        let guard = self.presences.add_membership(&self.join, attempt.session, revision, id, &view)?;
        if self.join.is_brief {
            view.members.retain(|member| member.id == id);
        }
        Ok(Some((guard, view)))
    }

    fn abandon(self, attempt: ClaimAttempt, outcome: ClaimOutcome) {
        let Self { presences, join } = self;
        match outcome {
            Ok((revision, Reply::Joined(joined))) if is_on_session(&joined.1, joined.0, &attempt.session) => {
                drop(presences.add_membership(&join, attempt.session, revision, joined.0, &joined.1));
            }
            Err(rejection) if rejection.code == ErrorCode::Expired => {
                presences.remove_orphans(join.location.group_address(), attempt.session);
            }
            Ok(_) | Err(_) => {}
        }
    }
}

impl Presences {
    /// Joins a group, creating it if needed. Also returns the group as of the join. If the caller is cancelled, the
    /// join completes and is then undone.
    ///
    /// A resent join returns the same member. If that member is on another sidecar's session or on a lost one, it
    /// leaves and a new member joins: at most one per session, however often the join is sent.
    ///
    /// # Errors
    /// `shutting_down` while draining; any rejection from the partition.
    pub async fn join(&self, join: JoinParams) -> Result<(MembershipGuard, GroupView), Rejection> {
        let turn = match join.is_brief {
            true => None,
            false => Some(self.0.router.group_turn(join.location.group_address(), join.deadline).await?),
        };

        let (sender, receiver) = oneshot::channel();
        let this = self.clone();
        self.spawn("presence-join", async move {
            let joined = this.join_uncancellable(join).await;
            if let (Some(turn), Ok((_, view))) = (turn, &joined) {
                turn.finish(view);
            }
            // If the caller is gone, the result is dropped, and the guard in it.
            let _ = sender.send(joined);
        });
        receiver.await.unwrap_or_else(|_| Err(shutting_down()))
    }

    async fn join_uncancellable(&self, mut join: JoinParams) -> Result<(MembershipGuard, GroupView), Rejection> {
        let inner = &self.0;
        if self.table().is_closed {
            if !join.options.outlasts_drain {
                return Err(shutting_down());
            }
            join.candidate = false;
        }
        if !join.location.is_recorded && join.location.is_settled {
            // The partition is certain, so its session can be opened while the management group records the group.
            inner.sessions.open_in_background(&join.location.partition, join.deadline);
        }
        // Locate the group again: it may have been deleted while this join waited for its turn.
        let location = inner.router.record_as(&join.location, ReplicationOptions::default(), join.deadline).await?;
        let join = JoinParams { location, ..join };
        let (request, is_minted, deadline) = (join.request, join.minted, join.deadline);
        let claim = JoinClaim { presences: self.clone(), join };
        let joined = inner.sessions.claim(claim, Some(request), deadline).await;
        joined.map_err(|rejection| join_error(&rejection, is_minted))
    }

    /// Removes a group's orphans: members on this session without a local membership. Waits for the joins in
    /// flight, whose members have no membership yet. Stops when the session is lost.
    fn remove_orphans(&self, address: GroupAddress, session: Session) {
        let this = self.clone();
        self.spawn("presence-sweep", async move {
            let orphans = tokio::select! {
                biased;
                _ = session.lost() => return,
                () = this.0.stopping.cancelled() => return,
                orphans = this.find_orphans(&address, session.id()) => orphans,
            };

            let (partition, group) = address;
            for member in orphans {
                tracing::warn!(%group, member = member.0, "removing orphaned group member");
                let command = Command::Group { name: group.clone(), op: GroupOp::Leave(member) };
                this.0.sessions.end_unowned_claim(partition.clone(), command, this.0.router.mint(), session.clone());
            }
        });
    }

    async fn find_orphans(&self, address: &GroupAddress, session: SessionId) -> Vec<MemberId> {
        let mut backoff = Backoff::default();
        let view = loop {
            match self.0.router.find_group(&address.0, &address.1, MemberSelection::Outline).await {
                Ok(Some(GroupRead { view, .. })) => break view,
                Err(rejection) if !is_already_gone(rejection.code) => {
                    tracing::debug!(group = %address.1, %rejection, "search for orphaned group members failed");
                }
                Ok(None) | Err(_) => return Vec::new(),
            }
            backoff.wait(&self.0.stopping).await;
        };

        // A member that is local at the read is no orphan, even if it leaves during the wait.
        let is_local = |member| self.table().memberships.get(address).is_some_and(|local| local.contains_key(&member));
        let mut members = orphans(&view, session, is_local);
        self.0.sessions.wait_for_claims_in_flight(&address.0).await;
        members.retain(|&member| !is_local(member));
        members
    }

    /// Removes, in the background, a member that a join created and this sidecar will not hold.
    pub(super) fn remove_unowned_member(
        &self,
        join: &JoinParams,
        member: MemberId,
        request: RequestId,
        session: Session,
    ) {
        let (partition, name) = join.location.group_address();
        let command = Command::Group { name, op: GroupOp::Leave(member) };
        self.0.sessions.end_unowned_claim(partition, command, request, session);
    }
}

/// Returns the group's members on `session` that have no local membership.
pub(super) fn orphans(view: &GroupView, session: SessionId, is_local: impl Fn(MemberId) -> bool) -> Vec<MemberId> {
    let here = view.members.iter().filter(|member| member.session == session).map(|member| member.id);
    here.filter(|member| !is_local(*member)).collect()
}

/// Returns the error for a failed join. `expired` becomes `unknown` if the sidecar minted the request ID: no earlier
/// call used that ID, so this call itself may have been applied.
pub(super) fn join_error(rejection: &Rejection, minted: bool) -> Rejection {
    if rejection.code != ErrorCode::Expired || !minted {
        return rejection.clone();
    }
    let message = "the outcome of this join is unknown, and any member that it created is removed: join again";
    Rejection::new(ErrorCode::Unknown, message)
}

fn is_on_session(view: &GroupView, id: MemberId, session: &Session) -> bool {
    view.members.iter().any(|member| member.id == id && member.session == session.id())
}
