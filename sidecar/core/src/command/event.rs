//! What a watch receives: a view of its primitive, then events.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::entries::Entry;
use super::group::{GroupEvent, GroupView};
use super::lock::{LockEvent, LockView};
use super::map::{MapEvent, MapView};
use super::queue::{QueueEvent, QueueView};
use super::shards::{ShardEvent, ShardsView};
use crate::ids::{EventId, Primitive, Revision};

/// The state of a primitive at one revision. A watch starts with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PrimitiveView {
    /// A group.
    Group(GroupView),
    /// A map.
    Map(MapView),
    /// A lock.
    Lock(LockView),
    /// A task queue.
    Queue(QueueView),
    /// Shards of a group.
    Shards(ShardsView),
}

impl PrimitiveView {
    /// Returns the partition's revision at the time of the read.
    pub fn revision(&self) -> Revision {
        match self {
            Self::Group(view) => view.revision,
            Self::Map(view) => view.revision,
            Self::Lock(view) => view.revision,
            Self::Queue(view) => view.revision,
            Self::Shards(view) => view.revision,
        }
    }

    /// Returns the last event ID that the view covers. A watch continues after it.
    pub fn resume_after(&self) -> EventId {
        let at = EventId { revision: self.revision(), ordinal: u32::MAX };
        match self {
            Self::Group(view) => view.last_event.max(at),
            Self::Map(_) | Self::Lock(_) | Self::Queue(_) | Self::Shards(_) => at,
        }
    }
}

/// A change of a primitive, for its watchers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The position in the partition's event order.
    pub id: EventId,
    /// The primitive that changed.
    pub primitive: Primitive,
    /// The change.
    pub kind: EventKind,
}

impl Event {
    /// Returns the approximate memory that the event retains.
    pub fn memory_bytes(&self) -> usize {
        let content = match &self.kind {
            EventKind::Map(MapEvent::Put { key, entry }) => key.len() + entry.value.len(),
            EventKind::Map(MapEvent::Deleted { key }) => key.len(),
            EventKind::Map(MapEvent::Changed(changes)) => {
                let bytes = |(key, entry): &(Arc<str>, Option<Entry>)| {
                    key.len() + entry.as_ref().map_or(0, |it| it.value.len())
                };
                size_of_val(&changes[..]) + changes.iter().map(bytes).sum::<usize>()
            }
            EventKind::Map(MapEvent::Expired(keys)) => {
                size_of_val(&keys[..]) + keys.iter().map(|key| key.len()).sum::<usize>()
            }
            EventKind::Group(GroupEvent::Joined(member) | GroupEvent::Updated(member)) => member.metadata_bytes(),
            EventKind::Queue(
                QueueEvent::Delivered(delivery)
                | QueueEvent::DeliveredOnSchedule(delivery, _)
                | QueueEvent::DeliveredWithDetails(delivery, _),
            ) => delivery.value.len(),
            EventKind::Shards(event) => {
                let metadata_bytes: usize = event.members.iter().map(super::MemberView::metadata_bytes).sum();
                size_of_val(&event.changes[..]) + size_of_val(&event.members[..]) + metadata_bytes
            }
            EventKind::Queue(QueueEvent::Settled { task: _, result }) => result.bytes(),
            EventKind::Group(_) | EventKind::Map(MapEvent::Dropped) | EventKind::Lock(_) | EventKind::Queue(_) => 0,
        };
        content + size_of::<Self>()
    }
}

/// The change that an event reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    /// In a group.
    Group(GroupEvent),
    /// In a map.
    Map(MapEvent),
    /// In a lock.
    Lock(LockEvent),
    /// In a task queue.
    Queue(QueueEvent),
    /// In the shards of a group. Only their own scopes include it, so no earlier release receives it.
    Shards(Box<ShardEvent>),
}
