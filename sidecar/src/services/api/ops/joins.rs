//! Joins groups, with a lease or with a stream.

use coterie_core::command::{GroupView, WatchScope};
use coterie_core::limits::SESSION_TTL_MS_DEFAULT;
use coterie_core::{ErrorCode, Rejection, validate};
use coterie_proto::v1;
use coterie_replication::ReadKind;
use futures_util::stream::{BoxStream, StreamExt as _};

use super::groups::member_gone;
use super::{Caller, OperationClass, Ops, Result};
use crate::applications::presence::state::position_of;
use crate::applications::presence::{JoinParams, MemberOptions, MembershipGuard, PresenceKind, ShardClaim};
use crate::base::deadline::Deadline;
use crate::base::rejections::invalid;
use crate::base::retry::is_transient;
use crate::routing::router::group_reads::MemberSelection;
use crate::services::api::call::ParsedMetadata;
use crate::services::api::feed::{self, EventOrder, GroupFeed, JoinFeed};

impl Ops {
    /// Joins with a lease.
    pub async fn join(&self, call: ParsedMetadata, request: v1::JoinRequest) -> Result<v1::JoinResponse> {
        self.run("join", call, join_class(&request), async |caller| {
            let ttl_ms = if request.ttl_ms == 0 { SESSION_TTL_MS_DEFAULT } else { request.ttl_ms };
            validate::ttl_ms(ttl_ms)?;
            let claim = self.shard_claim_of_join(&request)?;
            let join = self.join_params(caller, request, PresenceKind::Lease { ttl_ms })?;
            let (membership, view) = self.join_in_turn(join, claim).await?;
            Ok(feed::joined(self.backend(), &membership, &view))
        })
        .await
    }

    /// Joins with a stream. The membership lasts until the returned stream is dropped.
    pub async fn join_stream(
        &self,
        call: ParsedMetadata,
        request: v1::JoinRequest,
    ) -> Result<BoxStream<'static, v1::JoinStreamResponse>> {
        self.run("join_stream", call, join_class(&request), async |caller| {
            if request.ttl_ms != 0 {
                return Err(invalid("ttl_ms", "applies only to leases; leave it out when joining with a stream"));
            }
            let permit = self.claim_permit()?;
            let claim = self.shard_claim_of_join(&request)?;
            let join = self.join_params(caller, request, PresenceKind::Stream)?;
            let is_brief = join.is_brief;
            let (membership, view) = self.join_in_turn(join, claim).await?;
            let events = (!is_brief).then(|| {
                let (partition, after) = (membership.partition(), Some(position_of(&view)));
                let watch = self.backend().router.lazy_watch(partition, &(&view.name).into(), WatchScope::Whole, after);
                // The end of the stream would leave the group, while a leadership may still be promised.
                let watch = watch.outlasting_denials();
                let (group, order) = (view.name.clone(), EventOrder::after(after, view.leader));
                let (backend, member) = (self.backend().clone(), Some(membership.state()));
                GroupFeed::new(backend, partition.clone(), group, watch, order, member, &self.inner.fan_out)
            });
            Ok(JoinFeed::new(self.backend().clone(), membership, &view, events).into_stream(permit).boxed())
        })
        .await
    }

    async fn join_in_turn(&self, join: JoinParams, claim: Option<ShardClaim>) -> Result<(MembershipGuard, GroupView)> {
        let wait_limit = self.half_deadline(join.deadline).remaining(&self.backend().env);
        // Lagging streams must not fail a join; they resync instead.
        let _ = tokio::time::timeout(wait_limit, self.inner.fan_out.admit_join()).await;

        let deadline = join.deadline;
        let mut joined = self.backend().presences.join(join).await?;
        if (joined.1.omits_members || claim.is_some())
            && let Err(rejection) = Box::pin(self.complete_join(&mut joined, claim, deadline)).await
        {
            return Err(Box::pin(self.abandon_join(&joined, rejection, deadline)).await);
        }
        Ok(joined)
    }

    /// Takes the steps that follow the join itself.
    async fn complete_join(
        &self,
        joined: &mut (MembershipGuard, GroupView),
        claim: Option<ShardClaim>,
        deadline: Deadline,
    ) -> Result<()> {
        if joined.1.omits_members {
            joined.1 = self.read_after_join(joined, deadline).await?;
        }

        let Some(claim) = claim else { return Ok(()) };
        let (presences, router) = (&self.backend().presences, &self.backend().router);
        let address = (joined.0.partition().clone(), joined.1.name.clone());
        // The join has used the caller's request ID. A resent join repeats the same claim, which changes nothing.
        presences.take_shards(&address, joined.0.id(), claim, router.mint(), deadline).await.map(drop)
    }

    /// Makes a member leave whose join could not be completed. Returns the error for the caller.
    async fn abandon_join(
        &self,
        (membership, view): &(MembershipGuard, GroupView),
        rejection: Rejection,
        deadline: Deadline,
    ) -> Rejection {
        let (address, member) = ((membership.partition().clone(), view.name.clone()), membership.id());
        // A lease stays until it expires, because the application may resend the join.
        if membership.ttl_ms() != 0 && is_transient(rejection.code) {
            let message = format!(
                "member {member} has joined, but the join is not complete; retry with the same request ID, or its lease \
                 expires. The cause is {rejection}"
            );
            return Rejection::new(ErrorCode::Unknown, message);
        }

        let request = self.backend().router.mint();
        if let Err(rejection) = self.backend().presences.leave(&address, member, request, deadline).await {
            tracing::debug!(group = %view.name, member = member.0, %rejection, "leaving after an incomplete join failed");
        }
        rejection
    }

    /// Reads the members that the reply to a join has left out.
    async fn read_after_join(
        &self,
        (membership, reply): &(MembershipGuard, GroupView),
        deadline: Deadline,
    ) -> Result<GroupView> {
        let (router, partition) = (&self.backend().router, membership.partition());
        let read = router.read_group(partition, &reply.name, MemberSelection::All, ReadKind::Linearizable, deadline);
        let view = read.await?.view;
        if view.members.iter().all(|member| member.id != membership.id()) {
            return Err(member_gone(membership.id().0, reply.name.as_str()));
        }
        Ok(view)
    }

    fn join_params(&self, caller: Caller, request: v1::JoinRequest, kind: PresenceKind) -> Result<JoinParams> {
        let v1::JoinRequest {
            group,
            partition_group,
            metadata,
            zone,
            ttl_ms: _,
            candidate,
            brief: is_brief,
            shards: _,
            max_shards: _,
            rebalance_delay_ms: _,
            confirm_timeout_ms,
            outlasts_drain,
        } = request;
        let candidate = candidate.unwrap_or(true);
        let metadata = metadata.into_iter().collect();
        validate::metadata(&metadata)?;
        validate::label("zone", &zone)?;
        validate::confirm_timeout_ms(confirm_timeout_ms)?;

        let confirm_timeout_ms =
            confirm_timeout_ms.map(|ms| if ms == 0 { self.backend().session_timeout_ms } else { ms });
        let options = MemberOptions { confirm_timeout_ms, outlasts_drain };
        let location = self.known_group_location(&group, &partition_group)?;
        let Caller { request, minted, deadline } = caller;
        Ok(JoinParams { location, metadata, zone, candidate, kind, options, is_brief, request, minted, deadline })
    }
}

fn join_class(request: &v1::JoinRequest) -> OperationClass {
    if request.outlasts_drain && request.shards == 0 { OperationClass::Ordinary } else { OperationClass::NewClaim }
}
