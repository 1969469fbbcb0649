//! Finds the recent events under a prefix of a map, without a scan of the ring for each watch.
//!
//! Writes do not maintain an index. The first watch that resumes builds it, and the thousands that follow a failover use it.

use std::sync::Arc;

use coterie_core::EventId;
use coterie_core::command::{EventKind, MapEvent};

use super::EncodedEvent;

/// The events of one map up to a position, by key.
#[derive(Debug)]
pub(super) struct KeyIndex {
    pub(super) up_to: EventId,
    /// Sorted.
    changes: Vec<(Arc<str>, EventId)>,
    drops: Vec<EventId>,
}

impl KeyIndex {
    pub(super) fn new<'a>(events: impl Iterator<Item = &'a Arc<EncodedEvent>>, up_to: EventId) -> Self {
        let (mut changes, mut drops) = (Vec::new(), Vec::new());
        for event in events {
            match &event.kind {
                EventKind::Map(MapEvent::Dropped) => drops.push(event.id),
                EventKind::Map(change) => changes.extend(change.changes().map(|(key, _)| (Arc::clone(key), event.id))),
                EventKind::Group(_) | EventKind::Lock(_) | EventKind::Queue(_) | EventKind::Shards(_) => {}
            }
        }
        changes.sort_unstable();
        Self { up_to, changes, drops }
    }

    /// Returns the IDs of the events that concern a prefix, in order.
    pub(super) fn find(&self, prefix: &str) -> Vec<EventId> {
        let from = self.changes.partition_point(|(key, _)| **key < *prefix);
        let changes = self.changes[from..].iter().take_while(|(key, _)| key.starts_with(prefix));

        let mut ids: Vec<_> = changes.map(|(_, id)| *id).chain(self.drops.iter().copied()).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}
