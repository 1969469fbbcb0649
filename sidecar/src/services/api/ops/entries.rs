//! Put, get and delete. They always run in batches, each for one partition; a unary call is a batch of one.

use coterie_core::command::{Command, Condition, Entry, Lifetime, MapOp, Query, Reply};
use coterie_core::{PrimitiveKind, Revision, validate, version};
use coterie_proto::v1;
use coterie_replication::{Read, ReadKind};

use super::fences::{check_fence, checked_fence, is_recorded_by_map, map_command};
use super::{Caller, OperationClass, Ops, Result, read_kind, unexpected_reply};
use crate::base::rejections::invalid;
use crate::routing::location::PrimitiveLocation;
use crate::services::api::call::ParsedMetadata;

/// A request that writes one entry: a put or a delete.
pub(in crate::services::api) trait EntryWrite: Send + 'static {
    type Response;
    /// The operation's label in metrics.
    const OPERATION: &'static str;

    /// Returns whether the write creates its map, which must then be recorded first.
    fn creates_map(&self) -> bool;
    /// Returns the names of the map and of its partition group.
    fn map(&self) -> (&str, &str);
    fn fence_mut(&mut self) -> &mut Option<v1::Fence>;
    /// Validates the request and returns its command.
    fn into_command(self, location: &PrimitiveLocation) -> Result<Command>;
    fn response(revision: u64, previous_revision: u64) -> Self::Response;
    /// Wraps the response for the stream of operations.
    fn to_stream(response: Self::Response) -> v1::result::Response;
}

impl EntryWrite for v1::PutRequest {
    type Response = v1::PutResponse;
    const OPERATION: &'static str = "put_entry";

    fn creates_map(&self) -> bool {
        true
    }

    fn map(&self) -> (&str, &str) {
        (&self.map, &self.partition_group)
    }

    fn fence_mut(&mut self) -> &mut Option<v1::Fence> {
        &mut self.fence
    }

    fn into_command(self, location: &PrimitiveLocation) -> Result<Command> {
        let Self { map: _, partition_group: _, key, value, if_revision, if_absent, fence, ttl_ms, ephemeral } = self;
        assert!(ttl_ms.is_none() && !ephemeral, "a put with a lifetime runs as a transaction");
        let condition = condition(if_revision, if_absent)?;
        validate::key("key", &key)?;
        validate::value(value.len())?;
        Ok(map_command(location, fence, MapOp::Put { key: key.into(), value, condition }))
    }

    fn response(revision: u64, previous_revision: u64) -> Self::Response {
        v1::PutResponse { revision, previous_revision }
    }

    fn to_stream(response: Self::Response) -> v1::result::Response {
        v1::result::Response::Put(response)
    }
}

impl EntryWrite for v1::DeleteEntryRequest {
    type Response = v1::DeleteEntryResponse;
    const OPERATION: &'static str = "delete_entry";

    fn creates_map(&self) -> bool {
        is_recorded_by_map(self.fence.as_ref())
    }

    fn map(&self) -> (&str, &str) {
        (&self.map, &self.partition_group)
    }

    fn fence_mut(&mut self) -> &mut Option<v1::Fence> {
        &mut self.fence
    }

    fn into_command(self, location: &PrimitiveLocation) -> Result<Command> {
        let Self { map: _, partition_group: _, key, if_revision, if_absent, fence } = self;
        validate::key("key", &key)?;
        let condition = condition(if_revision, if_absent)?;
        Ok(map_command(location, fence, MapOp::Delete { key: key.into(), condition }))
    }

    fn response(revision: u64, previous_revision: u64) -> Self::Response {
        v1::DeleteEntryResponse { revision, previous_revision }
    }

    fn to_stream(response: Self::Response) -> v1::result::Response {
        v1::result::Response::Delete(response)
    }
}

impl Ops {
    /// Reads one key.
    pub async fn get_entry(&self, call: ParsedMetadata, request: v1::GetEntryRequest) -> Result<v1::GetEntryResponse> {
        self.run("get_entry", call, OperationClass::Ordinary, async |caller| self.read_entry(&caller, request).await)
            .await
    }

    /// Reads one key, and requires a fence that the read records.
    pub async fn get_fenced(
        &self,
        call: ParsedMetadata,
        request: v1::GetFencedRequest,
    ) -> Result<v1::GetEntryResponse> {
        self.run("get_fenced", call, OperationClass::Ordinary, async |caller| {
            let v1::GetFencedRequest { map, partition_group, key, fence } = request;
            if fence.is_none() {
                return Err(invalid("fence", "is missing; give the fence of a leader, a lock, a shard or a task"));
            }
            if !is_recorded_by_map(fence.as_ref()) {
                self.require_version("a read with the fence of a task", version::TASK_FENCES)?;
            }
            let consistency = v1::Consistency::Linearizable.into();
            self.read_entry(&caller, v1::GetEntryRequest { map, partition_group, key, consistency, fence }).await
        })
        .await
    }

    async fn read_entry(&self, caller: &Caller, request: v1::GetEntryRequest) -> Result<v1::GetEntryResponse> {
        let v1::GetEntryRequest { map, partition_group, key, consistency, fence } = request;
        let (location, kind) = (self.locate(PrimitiveKind::Map, &map, &partition_group)?, read_kind(consistency)?);
        validate::key("key", &key)?;
        if let Some(fence) = self.fence_of_read(fence, kind) {
            // Boxed, so that the future of a plain get does not grow.
            let (_, read) = Box::pin(self.read_fenced(location, &key, fence, kind, caller.deadline)).await?;
            return entry_response(key, Ok(read));
        }

        let query = Query::Entry { map: location.map_name(), key: key.as_str().into() };
        let location = self.locate_for_read(location, kind, caller.deadline).await?;
        entry_response(key, self.backend().router.read(&location.partition, query, kind, caller.deadline).await)
    }

    /// Returns whether a get can join a batch. If so, resolves the fence that it must record, and removes any other.
    pub(in crate::services::api) fn can_batch_get(
        &self,
        location: &PrimitiveLocation,
        request: &mut v1::GetEntryRequest,
    ) -> Result<bool> {
        request.fence = self.fence_of_read(request.fence.take(), read_kind(request.consistency)?);
        let is_supported = request.fence.is_none() || self.can_check_fences();
        Ok(location.is_settled && is_supported && self.resolve_known_fence(&mut request.fence)?)
    }

    /// Puts or deletes one key, as a batch of one. Resolving the fence and the map's location may take the management
    /// group.
    pub(in crate::services::api) async fn write_entry<W: EntryWrite>(
        &self,
        call: ParsedMetadata,
        mut request: W,
    ) -> Result<W::Response> {
        self.run(W::OPERATION, call, OperationClass::Ordinary, async |caller| {
            let (router, (map, partition_group)) = (&self.backend().router, request.map());
            let location = self.locate(PrimitiveKind::Map, map, partition_group)?;
            self.resolve_fence(request.fence_mut(), caller.deadline).await?;
            let (creates_map, command) = (request.creates_map(), request.into_command(&location)?);
            let location = match creates_map {
                true if matches!(command, Command::FencedMap { op: MapOp::Delete { .. }, .. }) => {
                    router.record_for_fence(location, caller.deadline).await?
                }
                true => router.record(location, caller.deadline).await?,
                false => router.confirm_location(location, caller.deadline).await?,
            };
            let command = check_fence(&location, command)?;
            let written = router.write(caller.request, &location.partition, command, caller.deadline).await;
            let (revision, previous_revision) = revisions(written)?;
            Ok(W::response(revision, previous_revision))
        })
        .await
    }

    /// Returns whether a write can join a batch without a request to the management group. If so, resolves its fence.
    pub(in crate::services::api) fn can_batch<W: EntryWrite>(
        &self,
        location: &PrimitiveLocation,
        request: &mut W,
    ) -> Result<bool> {
        let is_located = if request.creates_map() { location.is_recorded } else { location.is_settled };
        Ok(is_located && self.resolve_known_fence(request.fence_mut())?)
    }
}

/// Returns the revision of a write to an entry, and the revision that it replaced.
pub(in crate::services::api) fn revisions(written: Result<(Revision, Reply)>) -> Result<(u64, u64)> {
    match written? {
        (_, Reply::Written { revision, previous }) => Ok((revision.0, previous.0)),
        _ => Err(unexpected_reply()),
    }
}

/// Returns the command of a write for which [`Ops::can_batch`] holds.
pub(in crate::services::api) fn entry_command(
    location: &PrimitiveLocation,
    request: impl EntryWrite,
) -> Result<Command> {
    check_fence(location, request.into_command(location)?)
}

/// Validates a get for which [`Ops::can_batch_get`] holds, and returns its query.
pub(in crate::services::api) fn entry_query(
    location: &PrimitiveLocation,
    request: &v1::GetEntryRequest,
) -> Result<(Query, ReadKind)> {
    let v1::GetEntryRequest { map: _, partition_group: _, key, consistency, fence } = request;
    let kind = read_kind(*consistency)?;
    validate::key("key", key)?;

    let (map, key) = (location.map_name(), key.as_str().into());
    let query = match fence {
        Some(fence) => Query::FencedEntry { map, key, fence: Box::new(checked_fence(location, fence.clone())?) },
        None => Query::Entry { map, key },
    };
    Ok((query, kind))
}

/// Turns the result of an [`entry_query`] into the response.
pub(in crate::services::api) fn entry_response(key: String, read: Result<Read>) -> Result<v1::GetEntryResponse> {
    let Read { answer, revision, stale_ms } = read?;
    let (entry, Lifetime { expires_ms, session, .. }) = answer.into_entry().ok_or_else(unexpected_reply)?;
    let entry = entry.map(|Entry { value, revision, task: _ }| v1::Entry { key, value, revision: revision.0 });
    Ok(v1::GetEntryResponse { entry, revision: revision.0, stale_ms, expires_ms, ephemeral: session.is_some() })
}

pub(super) fn condition(if_revision: Option<u64>, if_absent: bool) -> Result<Condition> {
    match (if_revision, if_absent) {
        (None, false) => Ok(Condition::Always),
        (None, true) | (Some(0), _) => Ok(Condition::Absent),
        (Some(revision), false) => Ok(Condition::At(Revision(revision))),
        (Some(_), true) => Err(invalid("if_absent", "excludes if_revision; send one of them")),
    }
}
