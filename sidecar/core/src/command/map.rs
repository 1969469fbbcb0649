//! Commands, views and events of maps.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};

use super::entries::{Condition, Entries, Entry};
use super::transaction::Transaction;
use crate::ids::{EventId, Revision};
use crate::version;

/// A change of one map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MapOp {
    /// Sets one key. Creates the map if it does not exist.
    Put {
        /// The key.
        #[serde(deserialize_with = "deserialize_arc_str")]
        key: Arc<str>,
        /// The value.
        value: Bytes,
        /// If it does not hold, the write is rejected with `revision_mismatch`.
        condition: Condition,
    },
    /// Removes one key. A missing key is not an error.
    Delete {
        /// The key.
        key: Arc<str>,
        /// If it does not hold, the deletion is rejected with `revision_mismatch`.
        condition: Condition,
    },
    /// Deletes the map with all its entries. No effect if it does not exist.
    Drop,
    /// Changes several entries together. Creates the map if it stores a value.
    Transact(Box<Transaction>),
    /// Changes no entry, so a fenced command only records its token.
    RecordFence,
}

impl MapOp {
    /// Returns the machine version that introduced this operation.
    pub(super) fn version(&self) -> u32 {
        match self {
            Self::RecordFence => version::FENCED_READS,
            Self::Transact(_) => version::TRANSACTIONS,
            Self::Put { .. } | Self::Delete { .. } | Self::Drop => version::FIRST,
        }
    }
}

/// Deserializes a string into an `Arc` without an intermediate `String`. The format must lend its input, as postcard
/// does.
fn deserialize_arc_str<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<str>, D::Error> {
    <&str>::deserialize(from).map(Arc::from)
}

/// A change of a map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MapEvent {
    /// A key was set.
    Put {
        /// The key.
        key: Arc<str>,
        /// The new entry.
        entry: Entry,
    },
    /// A key was removed.
    Deleted {
        /// The key.
        key: Arc<str>,
    },
    /// The map was removed.
    Dropped,
    /// A transaction changed several keys. Each has its new entry, or none if it was removed.
    Changed(Vec<(Arc<str>, Option<Entry>)>),
    /// The lifetimes of these keys ended.
    Expired(Vec<Arc<str>>),
}

impl MapEvent {
    /// Iterates over the keys that the event names, each with its new entry, or none if it was removed.
    pub fn changes(&self) -> impl Iterator<Item = (&Arc<str>, Option<&Entry>)> {
        let (single, changed, expired): (_, &[_], &[_]) = match self {
            Self::Put { key, entry } => (Some((key, Some(entry))), &[], &[]),
            Self::Deleted { key } => (Some((key, None)), &[], &[]),
            Self::Dropped => (None, &[], &[]),
            Self::Changed(changes) => (None, changes, &[]),
            Self::Expired(keys) => (None, &[], keys),
        };
        let changed = changed.iter().map(|(key, entry)| (key, entry.as_ref()));
        single.into_iter().chain(changed).chain(expired.iter().map(|key| (key, None)))
    }
}

/// The state of a map at one revision. Cheap to create and clone, because it shares its entries with the map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapView {
    /// All entries. Empty if the map does not exist.
    pub entries: Entries,
    /// The partition's revision at the time of the read.
    pub revision: Revision,
    /// The map's last event.
    pub last_event: EventId,
}

/// One page of a map's entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryPage {
    /// The entries, in key order.
    pub entries: Vec<(Arc<str>, Entry)>,
    /// Whether more entries follow.
    pub more: bool,
}
