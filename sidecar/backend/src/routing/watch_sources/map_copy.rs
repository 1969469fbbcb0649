//! A copy of the watched entries of a map, from which later watchers get their snapshots.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use coterie_core::Revision;
use coterie_core::command::{Entry, Event, EventKind, MapEvent, MapView};

use crate::base::limits::WATCHED_ENTRIES_BYTES_MAX;

/// What an entry occupies besides its key and its value.
const ENTRY_OVERHEAD_BYTES: usize = 128;

pub(super) struct MapCopy {
    view: MapView,
    bytes: usize,
    /// This copy's part of `total_bytes`, which counts all copies of the sidecar.
    charged_bytes: usize,
    total_bytes: Arc<AtomicUsize>,
}

fn entry_bytes(key: &str, entry: &Entry) -> usize {
    key.len() + entry.value.len() + ENTRY_OVERHEAD_BYTES
}

impl MapCopy {
    pub(super) fn new(view: MapView, total_bytes: &Arc<AtomicUsize>) -> Self {
        let bytes = view.entries.iter().map(|(key, entry)| entry_bytes(key, entry)).sum();
        Self { view, bytes, charged_bytes: 0, total_bytes: Arc::clone(total_bytes) }
    }

    /// Returns another copy, which shares the entries.
    pub(super) fn share(&self) -> Self {
        Self {
            view: self.view.clone(),
            bytes: self.bytes,
            charged_bytes: 0,
            total_bytes: Arc::clone(&self.total_bytes),
        }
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
            self.bytes += entry.map_or(0, |entry| entry_bytes(key, entry));
            self.bytes -= before.map_or(0, |entry| entry_bytes(key, &entry));
        }
    }

    /// Counts the copy's current size. Returns whether the sidecar has room to keep it.
    pub(super) fn charge(&mut self) -> bool {
        self.total_bytes.fetch_sub(std::mem::replace(&mut self.charged_bytes, self.bytes), Ordering::Relaxed);
        self.total_bytes.fetch_add(self.bytes, Ordering::Relaxed) + self.bytes <= WATCHED_ENTRIES_BYTES_MAX
    }
}

impl Drop for MapCopy {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(self.charged_bytes, Ordering::Relaxed);
    }
}
