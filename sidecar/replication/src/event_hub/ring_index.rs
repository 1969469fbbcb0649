//! Finds the recent events of a primitive, or those under a prefix of a map, without a scan of the ring for each watch.
//!
//! Writes do not maintain an index. The first watch that resumes builds it, and the thousands that follow a failover use it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use coterie_core::command::{EventKind, MapEvent, WatchScope};
use coterie_core::{EventId, Primitive};

use super::EncodedEvent;

type Ring = VecDeque<Arc<EncodedEvent>>;

/// The events of the ring up to a position, by primitive.
#[derive(Debug, Default)]
pub(super) struct RingIndex {
    pub(super) up_to: EventId,
    primitives: BTreeMap<Primitive, PrimitiveIndex>,
}

#[derive(Debug, Default)]
struct PrimitiveIndex {
    /// Sorted.
    ids: Vec<EventId>,
    /// Built for the first prefix watch, because a ring of transactions has many keys.
    keys: Option<KeyIndex>,
}

impl RingIndex {
    pub(super) fn new(ring: &Ring) -> Self {
        let mut index = Self::default();
        for event in ring {
            index.primitives.entry(event.primitive.clone()).or_default().ids.push(event.id);
            index.up_to = event.id;
        }
        index
    }

    /// Returns the events of the ring from `first` on that may concern a watch, in order.
    pub(super) fn find(
        &mut self,
        ring: &Ring,
        of: &Primitive,
        scope: &WatchScope,
        first: EventId,
    ) -> Vec<Arc<EncodedEvent>> {
        let Some(PrimitiveIndex { ids, keys }) = self.primitives.get_mut(of) else { return Vec::new() };
        let in_ring = |id: &EventId| ring.binary_search_by_key(id, |event| event.id).ok().map(|at| &ring[at]);

        let ids = match scope {
            WatchScope::Prefix(prefix) => {
                &keys.get_or_insert_with(|| KeyIndex::new(ids.iter().filter_map(in_ring))).find(prefix)
            }
            _ => &*ids,
        };
        ids[ids.partition_point(|id| *id < first)..].iter().filter_map(in_ring).cloned().collect()
    }
}

/// The events of one map, by key.
#[derive(Debug)]
struct KeyIndex {
    /// Sorted.
    changes: Vec<(Arc<str>, EventId)>,
    drops: Vec<EventId>,
}

impl KeyIndex {
    fn new<'a>(events: impl Iterator<Item = &'a Arc<EncodedEvent>>) -> Self {
        let (mut changes, mut drops) = (Vec::new(), Vec::new());
        for event in events {
            match &event.kind {
                EventKind::Map(MapEvent::Dropped) => drops.push(event.id),
                EventKind::Map(change) => changes.extend(change.changes().map(|(key, _)| (Arc::clone(key), event.id))),
                EventKind::Group(_) | EventKind::Lock(_) | EventKind::Queue(_) | EventKind::Shards(_) => {}
            }
        }
        changes.sort_unstable();
        Self { changes, drops }
    }

    /// Returns the IDs of the events that concern a prefix, in order.
    fn find(&self, prefix: &str) -> Vec<EventId> {
        let from = self.changes.partition_point(|(key, _)| **key < *prefix);
        let changes = self.changes[from..].iter().take_while(|(key, _)| key.starts_with(prefix));

        let mut ids: Vec<_> = changes.map(|(_, id)| *id).chain(self.drops.iter().copied()).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}
