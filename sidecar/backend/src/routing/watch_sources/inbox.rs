//! What an upstream watch has received for one local watcher. Adding to it never waits.

use std::sync::{Arc, Mutex, MutexGuard};

use coterie_core::Rejection;
use coterie_core::command::PrimitiveView;
use coterie_env::Budget;
use coterie_replication::{Backlog, EncodedEvent, WatchItem};
use tokio::sync::Notify;

use super::view_rest::ViewRest;

/// What a watch reads from its source.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SourceUpdate {
    /// A replica has accepted the watch.
    Opened,
    Item(WatchItem),
    /// Whether the replica lags.
    Stale(bool),
    Ended(SourceEnd),
}

/// Why a watch needs another source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SourceEnd {
    /// The watch can resume elsewhere.
    Disconnected,
    /// The watch follows its partition's leader to another member, and has waited for its slot.
    LeaderMoved,
    /// The watcher was too slow, and needs a resync.
    Overflowed,
    /// The view does not fit this sidecar's memory. The watcher must ask for it again, in this turn.
    ViewMustWait(ViewTurn),
    /// The member has no memory for another watch of this sidecar.
    Refused(Rejection),
    /// The replica has no view to start with.
    GroupUnknown(Rejection),
    /// This sidecar may not watch the partition.
    Denied(Rejection),
}

/// What a watch waits for before it asks for its view again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ViewTurn {
    /// Room for a whole view of a moderate size.
    Whole,
    /// Room for a view of any size, which comes only as fast as its one watcher reads.
    Parts,
}

#[derive(Default)]
pub(super) struct Inbox {
    pending: Mutex<PendingUpdates>,
    wake: Notify,
}

#[derive(Default)]
struct PendingUpdates {
    is_opened: bool,
    /// The watchers of one upstream share it until they read it.
    view: Option<Arc<WatchItem>>,
    view_rest: Option<ViewRest>,
    /// That of the update that was taken last.
    taken_rest: Option<ViewRest>,
    backlog: Backlog,
    is_stale: Option<bool>,
    end: Option<SourceEnd>,
}

impl PendingUpdates {
    fn overflow(&mut self) {
        (self.view, self.view_rest) = (None, None);
        (self.backlog, self.end) = (Backlog::default(), Some(SourceEnd::Overflowed));
    }
}

impl Inbox {
    /// Reports that the watch is open, and its staleness if that is known.
    pub(super) fn report_state(&self, is_stale: Option<bool>) {
        self.change(|pending| (pending.is_opened, pending.is_stale) = (true, is_stale));
    }

    /// Replaces the pending items with a view.
    pub(super) fn push_view(&self, view: Arc<WatchItem>, rest: Option<ViewRest>) {
        self.change(|pending| {
            (pending.view, pending.view_rest, pending.backlog) = (Some(view), rest, Backlog::default())
        });
    }

    /// Adds an event. Returns false if that ends the inbox.
    pub(super) fn push_event(&self, event: &Arc<EncodedEvent>, budget: &Budget) -> bool {
        self.change(|pending| {
            if pending.end.is_none() && !pending.backlog.push(event, budget) {
                pending.overflow();
            }
            pending.end.is_none()
        })
    }

    pub(super) fn backlog_bytes(&self) -> usize {
        self.lock().backlog.bytes()
    }

    /// Drops the pending items, and ends the inbox.
    pub(super) fn overflow(&self) {
        self.change(PendingUpdates::overflow);
    }

    /// Takes what remains of the view that was just returned.
    pub(super) fn take_view_rest(&self) -> Option<ViewRest> {
        self.lock().taken_rest.take()
    }

    pub(super) fn end(&self, end: SourceEnd) {
        self.change(|pending| pending.end = Some(end));
    }

    /// Waits for the next update. With `paces_events`, an event waits for room among the answers. Cancel-safe.
    pub(super) async fn next(&self, answers: &Budget, paces_events: bool) -> SourceUpdate {
        loop {
            if let Some(bytes) = self.bytes_to_await(paces_events) {
                answers.room_for(bytes).await;
            }
            if let Some(update) = self.pop() {
                return update;
            }
            self.wake.notified().await;
        }
    }

    /// Returns the size of the next update, if that must wait for room.
    fn bytes_to_await(&self, paces_events: bool) -> Option<usize> {
        let pending = self.lock();
        match pending.view.as_deref() {
            // Each watcher of a group makes its own copy of the view.
            Some(
                WatchItem::Snapshot(PrimitiveView::Group(view)) | WatchItem::Resync(Some(PrimitiveView::Group(view))),
            ) => Some(view.memory_bytes()),
            Some(_) => None,
            None => pending.backlog.next_bytes().filter(|_| paces_events && !pending.is_opened),
        }
    }

    pub(super) fn pop(&self) -> Option<SourceUpdate> {
        let mut pending = self.lock();
        if std::mem::take(&mut pending.is_opened) {
            return Some(SourceUpdate::Opened);
        }

        pending.taken_rest = pending.view_rest.take();
        if let Some(view) = pending.view.take() {
            return Some(SourceUpdate::Item(Arc::unwrap_or_clone(view)));
        }
        if let Some(event) = pending.backlog.pop() {
            return Some(SourceUpdate::Item(WatchItem::Event(event)));
        }
        pending.is_stale.take().map(SourceUpdate::Stale).or_else(|| pending.end.take().map(SourceUpdate::Ended))
    }

    fn change<T>(&self, change: impl FnOnce(&mut PendingUpdates) -> T) -> T {
        let changed = change(&mut self.lock());
        self.wake.notify_one();
        changed
    }

    fn lock(&self) -> MutexGuard<'_, PendingUpdates> {
        self.pending.lock().expect("no panic while the lock is held")
    }
}
