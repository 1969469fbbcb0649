//! Operations on whole maps. Single entries are in [`super::entries`].

use std::time::Duration;

use coterie_core::command::{MapOp, MapView, Query, QueryResult, WatchScope};
use coterie_core::{ErrorCode, PartitionId, Primitive, PrimitiveKind, Rejection, Revision, validate};
use coterie_proto::v1;
use coterie_proto::v1::map_event::Kind;
use coterie_replication::ReadKind;
use futures_util::stream::{BoxStream, StreamExt as _};

use super::fences::{check_fence, is_recorded_by_map, map_command};
use super::{Caller, OperationClass, Ops, Result, is_unanswered, unexpected_reply};
use crate::base::limits::BACKOFF_MS_MIN;
use crate::base::rejections::no_room;
use crate::base::session_state::SessionState;
use crate::routing::location::PrimitiveLocation;
use crate::routing::watch::{Watch, WatchUpdate};
use crate::services::api::call::ParsedMetadata;
use crate::services::api::map_feed::{MapFeed, MapMessage};
use crate::services::api::watch_permit::WatchPermit;

impl Ops {
    /// Creates a map.
    pub async fn create_map(
        &self,
        call: ParsedMetadata,
        request: v1::CreateMapRequest,
    ) -> Result<v1::CreateMapResponse> {
        self.run("create_map", call, OperationClass::Ordinary, async |caller| {
            let v1::CreateMapRequest { map, partition_group, replication } = request;
            let location = self.locate(PrimitiveKind::Map, &map, &partition_group)?;
            let (partition_group, replication) = self.create_as(&caller, &location, replication).await?;
            Ok(v1::CreateMapResponse { partition_group, replication: Some(replication) })
        })
        .await
    }

    /// Deletes a map with all its entries.
    pub async fn drop_map(&self, call: ParsedMetadata, request: v1::DropMapRequest) -> Result<v1::DropMapResponse> {
        self.run("drop_map", call, OperationClass::Ordinary, async |caller| {
            let location = self.locate(PrimitiveKind::Map, &request.map, &request.partition_group)?;
            let mut request = request;
            self.resolve_fence(&mut request.fence, caller.deadline).await?;
            let is_forgotten = request.fence.is_none();
            let router = &self.backend().router;
            let location = match is_recorded_by_map(request.fence.as_ref()) {
                true => router.record_for_fence(location, caller.deadline).await?,
                false => router.confirm_location(location, caller.deadline).await?,
            };
            let command = check_fence(&location, map_command(&location, request.fence, MapOp::Drop))?;
            let (revision, _) = router.write(caller.request, &location.partition, command, caller.deadline).await?;
            if is_forgotten && let Err(rejection) = router.forget(&location, caller.deadline).await {
                tracing::debug!(map = %location.primitive.name, %rejection, "removing a dropped map from the registry failed");
            }
            Ok(v1::DropMapResponse { revision: revision.0 })
        })
        .await
    }

    /// Watches a map.
    pub async fn watch_map(
        &self,
        call: ParsedMetadata,
        request: v1::WatchMapRequest,
    ) -> Result<BoxStream<'static, MapMessage>> {
        let messages = self.run("watch_map", call, OperationClass::Ordinary, async |caller| {
            let permit = self.watch_permit()?;
            let location = self.locate(PrimitiveKind::Map, &request.map, &request.partition_group)?;
            self.watch_map_at(&caller, &location, request, permit).await
        });
        Ok(messages.await?.take_until(self.backend().stopping.clone().cancelled_owned()).boxed())
    }

    /// Watches a located map. The caller must end the stream when the process stops.
    pub(in crate::services::api) async fn watch_map_at(
        &self,
        caller: &Caller,
        location: &PrimitiveLocation,
        request: v1::WatchMapRequest,
        permit: WatchPermit,
    ) -> Result<BoxStream<'static, MapMessage>> {
        let v1::WatchMapRequest { map: _, partition_group: _, prefix, after, fence } = request;
        validate::prefix("prefix", &prefix)?;
        let location =
            self.record_before_read(location.clone(), fence, ReadKind::Linearizable, caller.deadline).await?;
        let router = &self.backend().router;
        let location = match router.confirm_location(location.clone(), self.half_deadline(caller.deadline)).await {
            // Without a quorum, a replica's state is better than none.
            Err(rejection) if is_unanswered(&rejection) => location,
            found => found?,
        };
        let PrimitiveLocation { partition, primitive, is_settled, .. } = &location;
        let position = match after.is_empty() {
            true => None,
            false => router.resume_position(partition, &after, caller.deadline).await?,
        };
        let (scope, answers) = (WatchScope::of_prefix(&prefix), self.backend().env.budgets.answers.clone());
        let feed = if let Some(position) = position {
            let watch = router.watch(partition, primitive, scope, Some(position)).await?;
            MapFeed::new(watch, prefix, Some(position), answers)
        } else {
            let (watch, view, state) = self.watch_with_fresh_view(caller, partition, primitive, &scope).await?;
            let kind = if after.is_empty() { Kind::Snapshot } else { Kind::Resync };
            let rest = watch.take_view_rest();
            MapFeed::new(watch, prefix, None, answers).starting_with((view, rest), kind, state)
        };
        let messages = feed.into_stream(permit);
        if *is_settled {
            return Ok(messages);
        }
        // If the map is created elsewhere, end the stream. The watcher resumes there with a resync.
        let router = router.clone();
        Ok(messages.take_until(async move { router.lives_elsewhere(location).await }).boxed())
    }

    /// Opens a watch whose view includes every change acknowledged before this call. Without a quorum, the view is a
    /// replica's state.
    async fn watch_with_fresh_view(
        &self,
        caller: &Caller,
        partition: &PartitionId,
        primitive: &Primitive,
        scope: &WatchScope,
    ) -> Result<(Watch, MapView, Option<SessionState>)> {
        let router = &self.backend().router;
        let read = router.read(partition, Query::Revision, ReadKind::Linearizable, self.half_deadline(caller.deadline));
        let min_revision = match read.await.map(|read| read.answer) {
            Ok(QueryResult::Revision(revision)) => revision,
            Ok(_) => return Err(unexpected_reply()),
            Err(rejection) if is_unanswered(&rejection) => Revision(0),
            Err(rejection) => return Err(rejection),
        };
        // The previous attempt stays open, so that the next one downloads only what it lacks.
        let mut _previous = None;
        while !caller.deadline.passed(&self.backend().env) {
            let mut watch = router.watch(partition, primitive, scope.clone(), None).await?;
            let mut state = None;
            let left = caller.deadline.remaining(&self.backend().env);
            match tokio::time::timeout(left, first_view(&mut watch, &mut state)).await {
                Ok(Some(view)) if view.revision >= min_revision => return Ok((watch, view, state)),
                // The replica lags.
                Ok(_) => tokio::time::sleep(Duration::from_millis(BACKOFF_MS_MIN)).await,
                Err(_) if watch.awaits_room() => return Err(no_room("views", &self.backend().env.budgets.views)),
                Err(_) => break,
            }
            _previous = Some(watch);
        }
        let message = format!("no replica of partition {partition} reached revision {min_revision} in time");
        Err(Rejection::new(ErrorCode::NoQuorum, message))
    }
}

/// Returns a watch's first view, and stores any connection state that precedes it.
async fn first_view(watch: &mut Watch, state: &mut Option<SessionState>) -> Option<MapView> {
    loop {
        match watch.next().await?.entries()? {
            WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)) => return Some(view),
            WatchUpdate::Connection(new_state) => *state = Some(new_state),
            WatchUpdate::NewLineage(_) => {}
            WatchUpdate::Event(_) | WatchUpdate::Resync(None) => return None,
        }
    }
}
