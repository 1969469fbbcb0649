//! Operations on the shards of a group.

use coterie_core::command::{ShardSelection, WatchScope};
use coterie_core::limits::SHARDS_MAX;
use coterie_core::{MemberId, Token, validate};
use coterie_proto::v1;
use coterie_proto::v1::shards_event::Kind;
use coterie_replication::ReadKind;
use futures_util::stream::{BoxStream, StreamExt as _};

use super::{
    OperationClass, Ops, Result, is_unanswered, one_short_line, read_kind, unconfirmed_absence, validate_shard,
};
use crate::applications::presence::ShardClaim;
use crate::base::deadline::Deadline;
use crate::base::rejections::invalid;
use crate::routing::location::{GroupAddress, PrimitiveLocation};
use crate::services::api::call::ParsedMetadata;
use crate::services::api::shard_feed::{self, ShardFeed};

impl Ops {
    /// Lets a local member own shards, or changes its maximum.
    pub async fn take_shards(
        &self,
        call: ParsedMetadata,
        request: v1::TakeShardsRequest,
    ) -> Result<v1::TakeShardsResponse> {
        let v1::TakeShardsRequest { group, partition_group, member, shards, max_shards, rebalance_delay_ms } = request;
        let class = if max_shards == Some(0) { OperationClass::Upkeep } else { OperationClass::NewClaim };
        self.run("take_shards", call, class, async |caller| {
            let claim = self.shard_claim(shards, max_shards, rebalance_delay_ms)?;
            let (address, member) = self.locate_member(&group, &partition_group, member, caller.deadline).await?;
            self.backend().presences.take_shards(&address, member, claim, caller.request, caller.deadline).await?;
            Ok(v1::TakeShardsResponse {})
        })
        .await
    }

    /// Returns the claim of a join that takes shards.
    pub(super) fn shard_claim_of_join(&self, request: &v1::JoinRequest) -> Result<Option<ShardClaim>> {
        match (request.shards, request.max_shards, request.rebalance_delay_ms) {
            (0, None, None) => Ok(None),
            (count, max, rebalance_delay_ms) => self.shard_claim(count, max, rebalance_delay_ms).map(Some),
        }
    }

    fn shard_claim(&self, count: u32, max: Option<u32>, rebalance_delay_ms: Option<u64>) -> Result<ShardClaim> {
        validate::shards(count, max, rebalance_delay_ms)?;
        Ok(ShardClaim { count, max, rebalance_delay_ms })
    }

    /// Returns the shards that this sidecar promises to a local member.
    pub async fn self_shards(&self, call: ParsedMetadata, request: v1::SelfShardsRequest) -> Result<v1::OwnedShards> {
        self.run_without_id("self_shards", call, OperationClass::Renewal, async |_, deadline| {
            let v1::SelfShardsRequest { group, partition_group, member, after, started } = request;
            let (address, member) = self.locate_member(&group, &partition_group, member, deadline).await?;
            self.backend().presences.own_shards(&address, member, after, started).map(shard_feed::owned_shards)
        })
        .await
    }

    /// Reports that a local member has stopped working on shards.
    pub async fn release_shards(
        &self,
        call: ParsedMetadata,
        request: v1::ReleaseShardsRequest,
    ) -> Result<v1::ReleaseShardsResponse> {
        self.run_without_id("release_shards", call, OperationClass::Upkeep, async |_, deadline| {
            let v1::ReleaseShardsRequest { group, partition_group, member, shards } = request;
            let shards = released_shards(&shards)?;
            let (address, member) = self.locate_member(&group, &partition_group, member, deadline).await?;

            let permit = self.inner.waiting_shard_releases.try_acquire();
            self.backend().presences.release_shards(&address, member, &shards, permit.is_ok(), deadline).await?;
            Ok(v1::ReleaseShardsResponse {})
        })
        .await
    }

    /// Reports that a local member's work on a shard has failed.
    pub async fn fail_shard(
        &self,
        call: ParsedMetadata,
        request: v1::FailShardRequest,
    ) -> Result<v1::FailShardResponse> {
        self.run_without_id("fail_shard", call, OperationClass::Upkeep, async |_, deadline| {
            let v1::FailShardRequest { group, partition_group, member, shard, token, error } = request;
            validate_shard("shard", shard)?;
            if token == 0 {
                return Err(invalid("token", "is missing; give the one of the shard's grant"));
            }

            let (address, member) = self.locate_member(&group, &partition_group, member, deadline).await?;
            let retry_ms = self.backend().presences.fail_shard(
                &address,
                member,
                (shard, Token(token)),
                &one_short_line(&error),
            )?;
            Ok(v1::FailShardResponse { retry_ms: retry_ms.unwrap_or(0) })
        })
        .await
    }

    /// Reads the owners of all shards of a group, or that of one key.
    pub async fn get_shards(&self, call: ParsedMetadata, request: v1::GetShardsRequest) -> Result<v1::Shards> {
        self.run_without_id("get_shards", call, OperationClass::Ordinary, async |_, deadline| {
            let v1::GetShardsRequest { group, partition_group, key, consistency } = request;
            key.as_ref().map_or(Ok(()), |key| validate::key("key", key))?;
            let (kind, selection) = (read_kind(consistency)?, key.map_or(ShardSelection::All, ShardSelection::Key));

            let address = self.locate_group(&group, &partition_group, deadline).await?.group_address();
            shard_feed::read(&self.backend().router, &address, selection, kind, deadline).await
        })
        .await
    }

    /// Watches the owners of a group's shards, or the shards of one local member.
    pub async fn watch_shards(
        &self,
        call: ParsedMetadata,
        request: v1::WatchShardsRequest,
    ) -> Result<BoxStream<'static, v1::ShardsEvent>> {
        self.run_without_id("watch_shards", call, OperationClass::Ordinary, async |_, deadline| {
            let v1::WatchShardsRequest { group, partition_group, member } = request;
            let permit = self.watch_permit()?;

            let kinds = if member == 0 {
                self.watch_owners(&self.locate_group(&group, &partition_group, deadline).await?, deadline).await?
            } else {
                let (address, member) = self.locate_member(&group, &partition_group, member, deadline).await?;
                let updates = self.backend().presences.watch_own_shards(&address, member)?;
                updates.map(|owned| Kind::OwnedShards(shard_feed::owned_shards(owned))).boxed()
            };
            Ok(self.stream_with_permit(kinds.map(|kind| v1::ShardsEvent { kind: Some(kind) }), permit))
        })
        .await
    }

    /// Starts with a linearizable read, as the watch of a group does. Without a quorum, it starts with a stale one.
    async fn watch_owners(&self, location: &PrimitiveLocation, deadline: Deadline) -> Result<BoxStream<'static, Kind>> {
        let (router, address) = (&self.backend().router, location.group_address());
        let read = |kind, deadline| shard_feed::read(router, &address, ShardSelection::All, kind, deadline);
        let first = match read(ReadKind::Linearizable, self.half_deadline(deadline)).await {
            Err(rejection) if is_unanswered(&rejection) => {
                read(ReadKind::Stale, deadline).await.map_err(|rejection| unconfirmed_absence(rejection, location))?
            }
            read => read?,
        };

        let after = Some(shard_feed::position_of(&first));
        let watch = router.watch(&location.partition, &location.primitive, WatchScope::Shards, after).await?;
        Ok(ShardFeed::start(self.backend().clone(), address, first, watch))
    }

    /// Returns the address of a member's group. For a local member it asks nobody, so it needs no quorum.
    async fn locate_member(
        &self,
        group: &str,
        partition_group: &str,
        member: u64,
        deadline: Deadline,
    ) -> Result<(GroupAddress, MemberId)> {
        let location = self.known_group_location(group, partition_group)?;
        if member == 0 {
            return Err(invalid("member", "is missing; give the member ID that the join returned"));
        }

        let (address, member) = (location.group_address(), MemberId(member));
        if self.is_local_member(&address, member) {
            return Ok((address, member));
        }
        let confirmed = Box::pin(self.backend().router.confirm_location(location, deadline)).await?;
        Ok((confirmed.group_address(), member))
    }

    fn is_local_member(&self, address: &GroupAddress, member: MemberId) -> bool {
        self.backend().presences.session_state(address, member, false).is_some()
    }
}

/// Validates the shards of a release.
fn released_shards(shards: &[v1::ShardToken]) -> Result<Vec<(u32, Token)>> {
    if shards.len() > SHARDS_MAX as usize {
        return Err(invalid("shards", format_args!("has {} entries; release at most {SHARDS_MAX}", shards.len())));
    }

    let checked = |&v1::ShardToken { shard, token }| {
        validate_shard("shards", shard)?;
        if token == 0 {
            return Err(invalid("shards", format_args!("has no token for shard {shard}; give the one of its grant")));
        }
        Ok((shard, Token(token)))
    };
    shards.iter().map(checked).collect()
}
