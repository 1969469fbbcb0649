//! Reads with a fence. The map records the token before it is read, so that no write of a former holder follows the read.
//!
//! ```text
//!   read, if the map has this token ── it has ──▶ the result
//!                 └── it has not ──▶ record the token, or fail with `stale_term` ──▶ read again
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use coterie_core::command::{Command, Fence, FenceSource, MapOp, Query, QueryResult};
use coterie_core::{ErrorCode, MapName, PartitionId, Rejection, version};
use coterie_proto::v1;
use coterie_replication::{Read, ReadKind};
use tokio::sync::OnceCell;

use super::fences::{checked_fence, is_recorded_by_map, require_synchronous};
use super::{Ops, Result};
use crate::base::deadline::Deadline;
use crate::routing::location::PrimitiveLocation;

/// A map, and a token with its source.
type TokenAddress = (PartitionId, MapName, FenceSource, u64);

/// The tokens that this sidecar is recording. The concurrent first reads of a holder share one write.
#[derive(Default)]
pub(super) struct TokenRecordings(Mutex<BTreeMap<TokenAddress, Weak<OnceCell<()>>>>);

/// One read's share in a recording. The last that is dropped removes the recording from the table.
struct RecordingShare<'a> {
    recordings: &'a TokenRecordings,
    address: TokenAddress,
    /// Taken only by the drop, under the lock of the table.
    recording: Option<Arc<OnceCell<()>>>,
}

impl TokenRecordings {
    fn join(&self, address: TokenAddress) -> RecordingShare<'_> {
        let mut recordings = self.lock();
        let slot = recordings.entry(address.clone()).or_default();
        let recording = slot.upgrade().unwrap_or_default();
        *slot = Arc::downgrade(&recording);
        RecordingShare { recordings: self, address, recording: Some(recording) }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TokenAddress, Weak<OnceCell<()>>>> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

impl RecordingShare<'_> {
    fn recording(&self) -> &OnceCell<()> {
        self.recording.as_ref().expect("the share is not dropped")
    }
}

impl Drop for RecordingShare<'_> {
    fn drop(&mut self) {
        let mut recordings = self.recordings.lock();
        if self.recording.take().and_then(Arc::into_inner).is_some() {
            recordings.remove(&self.address);
        }
    }
}

impl Ops {
    /// Returns the fence that a read must record. A stale read must work without a quorum, and an earlier machine version
    /// records the token of a task only with a write.
    pub(super) fn fence_of_read(&self, fence: Option<v1::Fence>, kind: ReadKind) -> Option<v1::Fence> {
        let records_tasks = || self.backend().router.machine_version() >= version::TASK_FENCES;
        fence.filter(|fence| kind != ReadKind::Stale && (is_recorded_by_map(Some(fence)) || records_tasks()))
    }

    /// Returns whether every replica answers [`Query::FencedEntry`]. Until then, each fenced read writes.
    pub(super) fn can_check_fences(&self) -> bool {
        self.backend().router.machine_version() >= version::FENCE_CHECKS
    }

    /// Makes a map record the [`Ops::fence_of_read`], if there is one. Returns where to read the map.
    pub(super) async fn record_before_read(
        &self,
        location: PrimitiveLocation,
        fence: Option<v1::Fence>,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation> {
        let Some(fence) = self.fence_of_read(fence, kind) else { return Ok(location) };
        // No entry has the empty key.
        Ok(Box::pin(self.read_fenced(location, "", fence, kind, deadline)).await?.0)
    }

    /// Reads an entry once its map has recorded a token. Also returns the map's final location.
    pub(super) async fn read_fenced(
        &self,
        location: PrimitiveLocation,
        key: &str,
        fence: v1::Fence,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<(PrimitiveLocation, Read)> {
        let (router, _reading) = (&self.backend().router, self.backend().presences.begin_fenced_read());
        let creates_map = is_recorded_by_map(Some(&fence));
        let mut resolved = Some(fence);
        self.resolve_fence(&mut resolved, deadline).await?;
        let location = router.confirm_location(location, deadline).await?;
        let fence = checked_fence(&location, resolved.expect("resolving a fence keeps it"))?;
        if let Some(read) = self.read_if_recorded(&location, key, &fence, kind, deadline).await? {
            return Ok((location, read));
        }

        let location = if creates_map { router.record_for_fence(location, deadline).await? } else { location };
        require_synchronous(&location)?;
        if self.can_check_fences() {
            let address = (location.partition.clone(), location.map_name(), fence.source.clone(), fence.token);
            let share = self.inner.recordings.join(address);
            let recorded = share.recording().get_or_try_init(|| self.record_token(&location, &fence, deadline));
            let left = deadline.remaining(&self.backend().env);
            tokio::time::timeout(left, recorded).await.map_err(|_| unconfirmed(&location))??;
            if let Some(read) = self.read_if_recorded(&location, key, &fence, ReadKind::Linearizable, deadline).await? {
                return Ok((location, read));
            }
        }

        // If a newer token has arrived meanwhile, this write reports it.
        self.record_token(&location, &fence, deadline).await?;
        let query = Query::Entry { map: location.map_name(), key: key.into() };
        let read = router.read(&location.partition, query, ReadKind::Linearizable, deadline).await?;
        Ok((location, read))
    }

    /// Returns `None` unless the map is known to have recorded the token.
    async fn read_if_recorded(
        &self,
        location: &PrimitiveLocation,
        key: &str,
        fence: &Fence,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<Option<Read>> {
        if !self.can_check_fences() {
            return Ok(None);
        }
        let query = Query::FencedEntry { map: location.map_name(), key: key.into(), fence: Box::new(fence.clone()) };
        let read = self.backend().router.read(&location.partition, query, kind, deadline).await?;
        Ok(Some(read).filter(|read| !matches!(read.answer, QueryResult::FenceUnrecorded)))
    }

    async fn record_token(&self, location: &PrimitiveLocation, fence: &Fence, deadline: Deadline) -> Result<()> {
        let router = &self.backend().router;
        let command = Command::FencedMap { name: location.map_name(), fence: fence.clone(), op: MapOp::RecordFence };
        match router.write(router.mint(), &location.partition, command, deadline).await {
            // The caller has sent a read, which it can repeat without a request ID.
            Err(rejection) if rejection.code == ErrorCode::Unknown => Err(unconfirmed(location)),
            written => written.map(drop),
        }
    }
}

fn unconfirmed(location: &PrimitiveLocation) -> Rejection {
    let message = format!("partition {} did not confirm the fence's token in time; read again", location.partition);
    Rejection::new(ErrorCode::NoQuorum, message)
}

#[cfg(test)]
mod tests {
    use coterie_core::{Primitive, PrimitiveKind};

    use super::*;

    #[test]
    fn the_reads_of_one_token_share_a_recording_that_the_last_removes() {
        let primitive = Primitive { kind: PrimitiveKind::Lock, name: "nightly".into() };
        let source = FenceSource { partition_group: "raft".into(), primitive, task: None };
        let address = |token| (PartitionId::system(), MapName::from("totals"), source.clone(), token);
        let recordings = TokenRecordings::default();
        let [first, second, other] = [1, 1, 2].map(|token| recordings.join(address(token)));

        first.recording().set(()).unwrap();
        drop(first);
        assert!(second.recording().initialized() && !other.recording().initialized());
        assert!(recordings.join(address(1)).recording().initialized());

        drop((second, other));
        assert!(recordings.lock().is_empty());
    }
}
