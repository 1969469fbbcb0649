//! A copy of the watched entries of a map, from which later watchers get their snapshots.

use std::sync::Arc;

use coterie_core::Revision;
use coterie_core::command::{Event, EventKind, MapEvent, MapView};
use coterie_env::{Budget, Charge};

pub(super) struct MapCopy {
    view: MapView,
    bytes: usize,
    charge: Option<Charge>,
}

impl MapCopy {
    pub(super) fn new(view: MapView) -> Self {
        let bytes = view.entries.iter().map(|(key, entry)| entry.memory_bytes(key)).sum();
        Self { view, bytes, charge: None }
    }

    /// Returns another copy, which shares the entries.
    pub(super) fn share(&self) -> Self {
        Self { view: self.view.clone(), bytes: self.bytes, charge: None }
    }

    /// Returns the view of a copy that has every event up to `revision`, and no later one.
    pub(super) fn view_at(&self, revision: Revision) -> MapView {
        MapView { revision, ..self.view.clone() }
    }

    pub(super) fn apply(&mut self, event: &Event) {
        let EventKind::Map(change) = &event.kind else { return };
        self.view.last_event = event.id;
        if *change == MapEvent::Dropped {
            (self.view.entries, self.bytes) = Default::default();
        }

        for (key, entry) in change.changes() {
            let before = match entry {
                Some(entry) => self.view.entries.insert(Arc::clone(key), entry.clone()),
                None => self.view.entries.remove(key),
            };
            self.bytes += entry.map_or(0, |entry| entry.memory_bytes(key));
            self.bytes -= before.map_or(0, |entry| entry.memory_bytes(key));
        }
    }

    /// Counts the copy's current size. Returns whether the sidecar has room to keep it.
    pub(super) fn charge(&mut self, copies: &Budget) -> bool {
        self.charge.get_or_insert_with(|| copies.charge(0)).resize(self.bytes);
        copies.has_room()
    }
}
