//! The records of primitives that this sidecar has read or written, and that its cluster view does not show.
//!
//! | record | valid |
//! |---|---|
//! | ordinary or a tombstone, under a partial view | until the partition group's watermark passes it, or its [`RecordScope`] ends |
//! | any other | until the view has caught up with it |
//!
//! A name changes its partition only after its tombstone is dropped, which raises the watermark.

use std::collections::BTreeMap;

use coterie_core::Revision;
use coterie_core::registry::{PrimitiveAddress, PrimitiveRecord};

use crate::base::limits::CACHED_RECORDS_MAX;
use crate::routing::cluster_view::RegistryView;

/// What changes when records may be lost all at once: with their partition group, in a recovery, or with a fork.
#[derive(Clone, Copy, PartialEq, Eq)]
struct RecordScope {
    generation: Option<u64>,
    unknown_generations: u64,
    leader_epoch: Option<u64>,
}

impl RecordScope {
    fn of(view: &RegistryView, address: &PrimitiveAddress) -> Self {
        Self {
            generation: view.registry.partition_groups.get(&address.partition_group).map(|group| group.generation),
            unknown_generations: view.registry.unknown_generations,
            leader_epoch: view.leader_epoch.map(|epoch| epoch.id),
        }
    }
}

/// A record as the management group returned it.
#[derive(Clone, Copy)]
pub(super) struct FetchedRecord {
    pub(super) record: PrimitiveRecord,
    revision: Revision,
    scope: RecordScope,
}

impl FetchedRecord {
    /// `view` is from before the request, and `revision` is that of the response.
    pub(super) fn new(
        view: &RegistryView,
        address: &PrimitiveAddress,
        record: PrimitiveRecord,
        revision: Revision,
    ) -> Self {
        Self { record, revision, scope: RecordScope::of(view, address) }
    }

    /// Returns the tombstone that this record has become.
    pub(super) fn deleted(self) -> Self {
        Self { record: PrimitiveRecord { is_deleted: true, ..self.record }, ..self }
    }

    fn is_valid(&self, view: &RegistryView, address: &PrimitiveAddress) -> bool {
        if !view.is_partial || !self.record.is_fetched_by_clients(address) {
            return self.revision > view.revision;
        }
        let watermark = view.registry.primitives.watermark(&address.partition_group);
        self.scope == RecordScope::of(view, address) && Some(self.revision) >= watermark
    }
}

/// Keeps the recently used records: when `recent` is full, it replaces `older`.
#[derive(Default)]
pub(super) struct RecordCache {
    recent: BTreeMap<PrimitiveAddress, FetchedRecord>,
    older: BTreeMap<PrimitiveAddress, FetchedRecord>,
}

impl RecordCache {
    pub(super) fn get(&mut self, view: &RegistryView, address: &PrimitiveAddress) -> Option<PrimitiveRecord> {
        if let Some((address, fetched)) = self.older.remove_entry(address) {
            self.insert(view, address, fetched);
        }
        self.recent.get(address).filter(|fetched| fetched.is_valid(view, address)).map(|fetched| fetched.record)
    }

    pub(super) fn insert(&mut self, view: &RegistryView, address: PrimitiveAddress, fetched: FetchedRecord) {
        if !view.is_partial {
            self.recent.retain(|address, fetched| fetched.is_valid(view, address));
        }
        if self.recent.len() >= CACHED_RECORDS_MAX / 2 {
            self.older = std::mem::take(&mut self.recent);
        }

        self.older.remove(&address);
        self.recent.insert(address, fetched);
    }

    pub(super) fn remove(&mut self, address: &PrimitiveAddress) {
        self.recent.remove(address);
        self.older.remove(address);
    }
}
