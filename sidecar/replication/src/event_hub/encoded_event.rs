//! An event that all its watchers share, with its encodings.

use std::ops::Deref;
use std::sync::OnceLock;

use bytes::Bytes;
use coterie_core::command::Event;
use coterie_env::{Budget, Charge};

/// The forms in which applications are sent an event.
#[derive(Clone, Copy, Debug)]
pub enum Encoding {
    /// A message of gRPC.
    Protobuf,
    /// A server-sent event.
    Json,
}

/// An event with its encodings, each of which is computed once for all watchers.
#[derive(Debug)]
pub struct EncodedEvent {
    event: Event,
    encodings: OnceLock<Box<[OnceLock<Bytes>; 2]>>,
    /// [`Event::memory_bytes`].
    pub(super) bytes: usize,
    /// The same with its encoding, if it has watchers.
    pub(super) retained_bytes: usize,
    /// Set once only watchers keep it.
    charge: OnceLock<Charge>,
}

impl EncodedEvent {
    /// Wraps an event that is not encoded yet.
    pub fn new(event: Event) -> Self {
        Self::with_weight(event, true)
    }

    pub(super) fn with_weight(event: Event, is_watched: bool) -> Self {
        let bytes = event.memory_bytes();
        let retained_bytes = if is_watched { 2 * bytes } else { bytes };
        Self { event, encodings: OnceLock::new(), bytes, retained_bytes, charge: OnceLock::new() }
    }

    /// Counts the event against a budget until its last watcher has let go of it.
    pub fn charge(&self, budget: &Budget) {
        self.charge.get_or_init(|| budget.charge(self.retained_bytes));
    }

    /// Returns an encoding, and computes it with `encode` on the first call. All callers must pass equivalent encoders.
    pub fn encoded(&self, encoding: Encoding, encode: impl FnOnce(&Event) -> Bytes) -> Bytes {
        self.encodings.get_or_init(Box::default)[encoding as usize].get_or_init(|| encode(&self.event)).clone()
    }

    /// Returns the approximate memory of the event.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }
}

impl Deref for EncodedEvent {
    type Target = Event;

    fn deref(&self) -> &Event {
        &self.event
    }
}

impl PartialEq for EncodedEvent {
    fn eq(&self, other: &Self) -> bool {
        self.event == other.event
    }
}

impl Eq for EncodedEvent {}
