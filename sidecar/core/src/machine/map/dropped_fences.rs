//! The fences of dropped maps, which keep former holders out.
//!
//! A partition keeps one token for each group, lock and shard, however many maps it has fenced. So a map for each job
//! leaves nothing behind. That token guards all maps of the partition: a writer with a lower one is a former holder
//! wherever it writes. The tokens of readers for which a map has no room are kept in the same way.

use serde::{Deserialize, Serialize};

use super::{Maps, ShardTokens, too_many_fences};
use crate::chunks::ChunkedMap;
use crate::code::Rejection;
use crate::command::{Fence, FenceSource};
use crate::heap;
use crate::ids::MapName;
use crate::limits::{DROPPED_FENCE_KEPT_MS, DROPPED_FENCES_KEPT, EXPIRIES_PER_COMMAND_MAX, FENCES_MAX};
use crate::machine::context::ApplyContext;
use crate::machine::footprint::{Footprint, Overhead};

/// The highest tokens of one group or lock that dropped maps have seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct DroppedFence {
    pub(super) token: u64,
    pub(super) shards: ShardTokens,
    /// The partition time of the last drop.
    dropped_ms: u64,
}

/// The fences of a partition's dropped maps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DroppedFences {
    by_source: ChunkedMap<FenceSource, DroppedFence>,
    /// By [`DroppedFence::dropped_ms`]. A snapshot omits it and the totals.
    by_age: ChunkedMap<(u64, FenceSource), ()>,
    shards: usize,
    /// The sum of [`heap_bytes`].
    heap_bytes: usize,
}

impl DroppedFences {
    pub(super) fn get(&self, source: &FenceSource) -> Option<&DroppedFence> {
        self.by_source.get(source)
    }

    /// The caller may change the tokens, and nothing else.
    pub(super) fn get_mut(&mut self, source: &FenceSource) -> Option<&mut DroppedFence> {
        self.by_source.get_mut(source)
    }

    /// Returns the number of groups and locks, and that of shards.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.by_source.len(), self.shards)
    }

    /// Returns the oldest source, if it is beyond both its time and the tokens that stay at any age.
    pub(super) fn expired(&self, time_ms: u64) -> Option<&FenceSource> {
        let (dropped_ms, source) = self.by_age.keys().next()?;
        let has_surplus = self.by_source.len() + self.shards > DROPPED_FENCES_KEPT;
        (has_surplus && time_ms.saturating_sub(*dropped_ms) >= DROPPED_FENCE_KEPT_MS).then_some(source)
    }

    /// Forgets expired sources, up to the limit of one command.
    pub(super) fn expire(&mut self, time_ms: u64) {
        for _ in 0..EXPIRIES_PER_COMMAND_MAX {
            let Some(source) = self.expired(time_ms).cloned() else { return };
            self.remove(&source);
        }
    }

    /// No application can delete these tokens, so they are bookkeeping.
    pub(super) fn measure(&self, total: &mut Footprint) {
        let heap_bytes = self.by_source.heap_bytes() + self.by_age.heap_bytes() + self.heap_bytes;
        total.add(Overhead::BOOKKEEPING, self.by_source.len() + self.shards, 0, heap_bytes);
    }

    fn insert(&mut self, source: FenceSource, fence: DroppedFence) {
        self.shards += fence.shards.len();
        self.heap_bytes += heap_bytes(&source, &fence);
        self.by_age.insert((fence.dropped_ms, source.clone()), ());
        self.by_source.insert(source, fence);
    }

    fn remove(&mut self, source: &FenceSource) -> Option<DroppedFence> {
        let fence = self.by_source.remove(source)?;
        self.shards -= fence.shards.len();
        self.heap_bytes -= heap_bytes(source, &fence);
        self.by_age.remove(&(fence.dropped_ms, source.clone()));
        Some(fence)
    }
}

/// Returns the memory of a source's names in both indexes, and of its shards.
fn heap_bytes(FenceSource { partition_group, primitive, task: _ }: &FenceSource, fence: &DroppedFence) -> usize {
    2 * heap::text(partition_group.as_str()) + heap::ARC_BYTES + primitive.name.len() + fence.shards.heap_bytes()
}

impl Maps {
    /// Removes a map that has no entries, and keeps its fences.
    pub(super) fn retire(&mut self, name: &MapName, time_ms: u64) {
        let Some(mut map) = self.remove(name) else { return };
        for (source, token) in map.fences {
            let mut kept = self.dropped.remove(&source).unwrap_or_default();
            kept.token = kept.token.max(token);
            for (shard, token) in map.shard_fences.remove(&source).unwrap_or_default().iter() {
                let highest = kept.shards.get_or_insert_with(shard, || 0);
                *highest = (*highest).max(*token);
            }
            self.dropped.insert(source, DroppedFence { dropped_ms: time_ms, ..kept });
        }
    }

    /// Keeps a token that is not stale, like that of a map that is dropped now.
    pub(super) fn record_for_partition(&mut self, context: &ApplyContext, fence: &Fence) -> Result<(), Rejection> {
        let kept = match self.dropped.remove(&fence.source) {
            Some(kept) => kept,
            None if self.recorded_fences().0 >= FENCES_MAX => return Err(too_many_fences(context)),
            None => DroppedFence::default(),
        };
        let kept = DroppedFence { token: fence.token, dropped_ms: context.time_ms, ..kept };
        self.dropped.insert(fence.source.clone(), kept);
        Ok(())
    }

    pub(in crate::machine) fn dropped_fences(&self) -> &ChunkedMap<FenceSource, DroppedFence> {
        &self.dropped.by_source
    }

    /// Restores a source of a snapshot. Returns `None` if it is repeated.
    pub(in crate::machine) fn restore_dropped_fence(&mut self, source: FenceSource, fence: DroppedFence) -> Option<()> {
        self.dropped.get(&source).is_none().then(|| self.dropped.insert(source, fence))
    }
}
