//! A bounded summary of when keys were removed from maps, which outlasts the ring of events.
//!
//! The position of a quiet prefix watch falls behind the ring. It has missed nothing if no entry under its prefix is newer
//! and none was removed. The summary errs only towards a removal, which costs a resync.

use std::collections::BTreeMap;

use coterie_core::command::{Event, EventKind, MapEvent};
use coterie_core::limits::{REMOVAL_MAPS_KEPT, REMOVAL_PREFIX_BYTES_MAX, REMOVAL_PREFIXES_KEPT};
use coterie_core::{EventId, Primitive};

/// The removals from the maps of one partition. They take less than half a megabyte.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// Any key may have been removed up to this event.
    floor: EventId,
    maps: BTreeMap<Primitive, MapRemovals>,
}

#[derive(Debug)]
struct MapRemovals {
    /// Any key may have been removed up to this event.
    floor: EventId,
    newest: EventId,
    /// Shrinks until the prefixes fit their bound.
    prefix_bytes: usize,
    /// The last removal under each prefix.
    prefixes: BTreeMap<Vec<u8>, EventId>,
}

impl Removals {
    /// Creates a summary of the events after `floor`.
    pub(super) fn after(floor: EventId) -> Self {
        Self { floor, maps: BTreeMap::new() }
    }

    pub(super) fn record(&mut self, event: &Event) {
        let EventKind::Map(change) = &event.kind else { return };
        if *change == MapEvent::Dropped {
            *self.map_mut(&event.primitive) = MapRemovals::after(event.id);
        }
        for (key, _) in change.changes().filter(|(_, entry)| entry.is_none()) {
            self.map_mut(&event.primitive).record(key.as_bytes(), event.id);
        }
    }

    /// Returns whether a key that starts with `prefix` may have been removed after `after`.
    pub(super) fn may_include(&self, map: &Primitive, prefix: &str, after: EventId) -> bool {
        self.maps.get(map).map_or(self.floor > after, |map| map.may_include(prefix.as_bytes(), after))
    }

    /// Returns a map's removals. Forgets those of the quietest map to make room.
    fn map_mut(&mut self, map: &Primitive) -> &mut MapRemovals {
        if self.maps.len() >= REMOVAL_MAPS_KEPT
            && !self.maps.contains_key(map)
            && let Some((newest, quietest)) = self.maps.iter().map(|(name, map)| (map.newest, name)).min()
        {
            self.floor = self.floor.max(newest);
            self.maps.remove(&quietest.clone());
        }
        self.maps.entry(map.clone()).or_insert_with(|| MapRemovals::after(self.floor))
    }
}

impl MapRemovals {
    fn after(floor: EventId) -> Self {
        Self { floor, newest: floor, prefix_bytes: REMOVAL_PREFIX_BYTES_MAX, prefixes: BTreeMap::new() }
    }

    fn record(&mut self, key: &[u8], id: EventId) {
        self.newest = id;
        self.insert(key, id);
        while self.prefixes.len() > REMOVAL_PREFIXES_KEPT {
            self.prefix_bytes -= 1;
            std::mem::take(&mut self.prefixes).iter().for_each(|(prefix, id)| self.insert(prefix, *id));
        }
    }

    fn insert(&mut self, key: &[u8], id: EventId) {
        let last = self.prefixes.entry(self.truncate(key).to_vec()).or_default();
        *last = id.max(*last);
    }

    fn may_include(&self, prefix: &[u8], after: EventId) -> bool {
        let prefix = self.truncate(prefix);
        self.floor > after || self.prefixes.iter().any(|(removed, id)| *id > after && removed.starts_with(prefix))
    }

    fn truncate<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        &key[..key.len().min(self.prefix_bytes)]
    }
}

#[cfg(test)]
mod tests {
    use coterie_core::{MapName, Revision};

    use super::*;

    fn at(revision: u64) -> EventId {
        EventId { revision: Revision(revision), ordinal: 0 }
    }

    fn map(name: &str) -> Primitive {
        (&MapName::from(name)).into()
    }

    fn record(removals: &mut Removals, revision: u64, name: &str, change: MapEvent) {
        removals.record(&Event { id: at(revision), primitive: map(name), kind: EventKind::Map(change) });
    }

    #[test]
    fn a_removal_is_remembered_beyond_every_bound_and_blames_no_distant_prefix() {
        let removals = &mut Removals::default();
        for revision in 1..=1_000 {
            record(removals, revision, "m", MapEvent::Deleted { key: format!("busy/{revision}").into() });
        }
        assert!(!removals.may_include(&map("m"), "quiet/", at(0)));
        assert!((1..=1_000).all(|key| removals.may_include(&map("m"), &format!("busy/{key}"), at(key - 1))));

        record(removals, 1_001, "m", MapEvent::Dropped);
        assert!(removals.may_include(&map("m"), "quiet/", at(1_000)));

        for revision in 1_002..1_100 {
            record(removals, revision, &revision.to_string(), MapEvent::Deleted { key: "k".into() });
        }
        assert_eq!(removals.maps.len(), REMOVAL_MAPS_KEPT);
        assert!(removals.may_include(&map("m"), "quiet/", at(1_000)));
    }
}
