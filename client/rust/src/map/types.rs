//! The entries and events of a map.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use coterie_proto::v1;
use serde::{Deserialize, Serialize};

use crate::types::{Revision, SessionState};

/// One key and its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// The key.
    pub key: String,
    /// The value.
    pub value: Bytes,
    /// The revision of the entry's last change. [`crate::Map::put_if`] compares it.
    pub revision: Revision,
}

/// The result of a successful write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The revision of the write. After a put, it is the entry's revision.
    pub revision: Revision,
    /// The entry's previous revision; `None` if the key did not exist.
    pub previous: Option<Revision>,
}

/// The result of [`crate::Map::read`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Found {
    /// The entry; `None` if the key does not exist.
    pub entry: Option<Entry>,
    /// The partition's revision at the time of the read.
    pub revision: Revision,
    /// For a stale read, the time since the replica last heard from its leader. Otherwise zero.
    pub stale_for: Duration,
}

/// An event of a [`crate::MapWatch`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MapEvent {
    /// The event's position, for [`crate::Map::watch_after`]. Empty for [`MapEventKind::Connection`], and for all parts
    /// of a snapshot and all changes of a transaction but the last.
    pub id: String,
    /// The revision of the change; 0 for [`MapEventKind::Connection`].
    pub revision: Revision,
    /// What changed.
    pub kind: MapEventKind,
}

/// Events that belong together, from [`crate::MapWatch::next_batch`]: the changes of a transaction, or a single event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MapBatch {
    /// The events, at least one. They have the same revision.
    pub events: Vec<MapEvent>,
    /// The keys that these events delete because a time to live or a session ended.
    pub expired: BTreeSet<String>,
}

/// What changed in a map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum MapEventKind {
    /// A part of the entries that exist when the watch starts.
    Snapshot(Part),
    /// A part of the current entries. They replace your copy, because the watch may have skipped changes.
    Resync(Part),
    /// A key was set.
    Put(Entry),
    /// This key was deleted.
    Deleted(String),
    /// The map was dropped; the watch ends.
    Dropped,
    /// The state of the watch's connection changed. Your copy may be stale unless the state is live.
    Connection(SessionState),
}

/// One part of a snapshot of a map, in key order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Part {
    /// The entries.
    pub entries: Vec<Entry>,
    /// Whether this is the first part. If so, clear your copy before you apply it.
    pub first: bool,
    /// Whether this is the last part.
    pub last: bool,
}

impl Changed {
    pub(super) fn new(revision: u64, previous: u64) -> Self {
        Self { revision: Revision(revision), previous: (previous != 0).then_some(Revision(previous)) }
    }
}

impl From<v1::Entry> for Entry {
    fn from(v1::Entry { key, value, revision }: v1::Entry) -> Self {
        Self { key, value, revision: Revision(revision) }
    }
}

impl From<v1::GetEntryResponse> for Found {
    fn from(v1::GetEntryResponse { entry, revision, stale_ms, .. }: v1::GetEntryResponse) -> Self {
        let entry = entry.map(Into::into);
        Self { entry, revision: Revision(revision), stale_for: Duration::from_millis(stale_ms) }
    }
}
