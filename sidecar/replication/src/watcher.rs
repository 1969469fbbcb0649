//! The consumer's end of a watch.

use std::sync::Arc;

use coterie_core::command::WatchScope;
use coterie_core::machine::Machine;
use coterie_core::{EventId, Primitive, Revision};
use coterie_env::Budget;

use crate::event_hub::{EventHub, Queue, WatchItem, WatchQueueItem};
use crate::replica::Replica;

/// A watch of one primitive. Dropping it ends the watch.
#[derive(Debug)]
pub struct Watcher {
    replica: Arc<Replica>,
    of: Primitive,
    scope: WatchScope,
    id: u64,
    queue: Arc<Queue>,
}

impl Watcher {
    pub(crate) fn new(replica: Arc<Replica>, of: &Primitive, scope: WatchScope, after: Option<EventId>) -> Self {
        let (id, queue) = replica.with_state_and_hub(|state, hub| hub.register(of, &scope, after, &state.machine));
        Self { replica, of: of.clone(), scope, id, queue }
    }

    /// Waits for the next item. Items arrive in order, without gaps or duplicates. Returns `None` once the replica has
    /// stopped or failed. Cancel-safe.
    pub async fn next(&mut self) -> Option<WatchItem> {
        self.next_within(None).await
    }

    /// Like [`Watcher::next`], but takes an event only once `budget` has room for it. Until then it can be shed.
    pub async fn next_within(&mut self, budget: Option<&Budget>) -> Option<WatchItem> {
        loop {
            if let Some(budget) = budget
                && let Some(bytes) = self.queue.next_event_bytes()
            {
                budget.room_for(bytes).await;
            }
            if let Some(item) = self.try_next() {
                return item;
            }
            self.queue.wake.notified().await;
        }
    }

    /// Returns what [`Watcher::next`] would return at once, or `None` if it would wait.
    pub fn try_next(&mut self) -> Option<Option<WatchItem>> {
        match self.queue.pop() {
            WatchQueueItem::Item(item) => Some(Some(item)),
            WatchQueueItem::Lost => {
                Some(Some(self.replica.with_state_and_hub(|state, hub| self.resync(&state.machine, hub))))
            }
            WatchQueueItem::Closed => Some(None),
            WatchQueueItem::Empty => None,
        }
    }

    /// Takes all pending items. Returns also the revision up to which they bring the watcher.
    pub fn drain(&mut self) -> (Vec<WatchItem>, Revision) {
        self.replica.with_state_and_hub(|state, hub| {
            let items = std::iter::from_fn(|| match self.queue.pop() {
                WatchQueueItem::Item(item) => Some(item),
                WatchQueueItem::Lost => Some(self.resync(&state.machine, hub)),
                WatchQueueItem::Closed | WatchQueueItem::Empty => None,
            });
            (items.collect(), state.machine.revision())
        })
    }

    /// Nothing is published while the state is locked, so the view and the later events have no gap and no overlap.
    fn resync(&self, machine: &Machine, hub: &mut EventHub) -> WatchItem {
        self.queue.restart();
        WatchItem::Resync(hub.view(&self.of, &self.scope, machine))
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.replica.with_state_and_hub(|_, hub| hub.unregister(&self.of, &self.scope, self.id));
    }
}
