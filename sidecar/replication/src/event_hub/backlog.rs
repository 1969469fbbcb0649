//! The events that wait for one watcher, at a replica or in a client sidecar.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::Arc;

use coterie_core::EventId;
use coterie_core::limits::WATCHER_QUEUE_BYTES_MAX;
use coterie_env::{Budget, Charge};
use coterie_mutants::{Point, rarely};

use super::EncodedEvent;

/// A backlog of up to this many events counts as a part of its watch. A longer one is charged for its slots.
const FREE_SLOTS: usize = 64;
/// Dropping a backlog below this size frees too little to be worth a resync.
const SHED_BYTES_MIN: usize = 1024;

/// The events that wait for one watcher, oldest first.
#[derive(Debug, Default)]
pub struct Backlog {
    events: VecDeque<Arc<EncodedEvent>>,
    bytes: usize,
    slots: Option<Charge>,
}

impl Backlog {
    /// Adds an event. Returns false, and drops all events, if the watcher is too far behind.
    pub fn push(&mut self, event: &Arc<EncodedEvent>, budget: &Budget) -> bool {
        let must_grow = self.events.len() >= FREE_SLOTS && self.events.len() == self.events.capacity();
        let is_full = self.bytes + event.bytes > WATCHER_QUEUE_BYTES_MAX || must_grow && budget.is_flooded();
        if is_full || rarely(Point::WatchFull) {
            *self = Self::default();
            return false;
        }

        self.bytes += event.bytes;
        self.events.push_back(Arc::clone(event));
        if must_grow {
            self.slots = Some(budget.charge(self.events.capacity() * size_of::<Arc<EncodedEvent>>()));
        }
        true
    }

    /// Takes the oldest event.
    pub fn pop(&mut self) -> Option<Arc<EncodedEvent>> {
        let event = self.events.pop_front()?;
        self.bytes -= event.bytes;
        if self.events.is_empty() && self.slots.is_some() {
            *self = Self::default();
        }
        Some(event)
    }

    /// Returns the size of the events.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the size of the oldest event.
    pub fn next_bytes(&self) -> Option<usize> {
        self.events.front().map(|event| event.bytes)
    }

    pub(super) fn oldest(&self) -> Option<EventId> {
        self.events.front().map(|event| event.id)
    }

    /// Calls `drop_backlog` for the watchers that are furthest behind, until an eighth of the budget is free. Each watcher
    /// comes with the size of its backlog.
    pub fn shed<W>(budget: &Budget, watchers: impl Iterator<Item = (usize, W)>, mut drop_backlog: impl FnMut(W)) {
        let mut watchers: Vec<_> = watchers.filter(|(bytes, _)| *bytes >= SHED_BYTES_MIN).collect();
        watchers.sort_by_key(|(bytes, _)| Reverse(*bytes));
        for (_, watcher) in watchers {
            if budget.used() <= budget.size() / 8 * 7 {
                return;
            }
            drop_backlog(watcher);
        }
    }
}
