//! What an upstream watch has received for one local watcher. Adding to it never waits.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use coterie_core::Rejection;
use coterie_core::limits::{WATCHER_QUEUE_BYTES_MAX, WATCHER_QUEUE_MAX};
use coterie_mutants::{Point, rarely};
use coterie_replication::WatchItem;
use tokio::sync::Notify;

use crate::base::buffers::trim_drained;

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
    /// The replica has no view to start with.
    GroupUnknown(Rejection),
    /// This sidecar may not watch the partition.
    Denied(Rejection),
}

#[derive(Default)]
pub(super) struct Inbox {
    pending: Mutex<PendingUpdates>,
    wake: Notify,
}

#[derive(Default)]
struct PendingUpdates {
    is_opened: bool,
    /// Each with its size, if it counts against the limits.
    items: VecDeque<(WatchItem, Option<usize>)>,
    counted: usize,
    bytes: usize,
    is_stale: Option<bool>,
    end: Option<SourceEnd>,
}

impl PendingUpdates {
    fn clear_items(&mut self) {
        (self.items, self.counted, self.bytes) = Default::default();
    }
}

impl Inbox {
    /// Reports that the watch is open, and its staleness if that is known.
    pub(super) fn report_state(&self, is_stale: Option<bool>) {
        self.change(|pending| (pending.is_opened, pending.is_stale) = (true, is_stale));
    }

    /// Replaces the pending items with a view.
    pub(super) fn push_view(&self, view: WatchItem) {
        self.change(|pending| {
            pending.clear_items();
            pending.items.push_back((view, None));
        });
    }

    /// Adds an event, which counts against the limits if it has `bytes`. Returns false if that ends the inbox.
    pub(super) fn push_event(&self, event: WatchItem, bytes: Option<usize>) -> bool {
        self.change(|pending| {
            pending.items.push_back((event, bytes));
            pending.counted += usize::from(bytes.is_some());
            pending.bytes += bytes.unwrap_or(0);

            let is_full = pending.counted > WATCHER_QUEUE_MAX || pending.bytes > WATCHER_QUEUE_BYTES_MAX;
            if is_full || rarely(Point::WatchFull) {
                pending.clear_items();
                pending.end = Some(SourceEnd::Overflowed);
            }
            pending.end.is_none()
        })
    }

    pub(super) fn end(&self, end: SourceEnd) {
        self.change(|pending| pending.end = Some(end));
    }

    /// Waits for the next update. Cancel-safe.
    pub(super) async fn next(&self) -> SourceUpdate {
        loop {
            if let Some(update) = self.pop() {
                return update;
            }
            self.wake.notified().await;
        }
    }

    pub(super) fn pop(&self) -> Option<SourceUpdate> {
        let mut pending = self.lock();
        if std::mem::take(&mut pending.is_opened) {
            return Some(SourceUpdate::Opened);
        }
        if let Some((item, bytes)) = pending.items.pop_front() {
            pending.counted -= usize::from(bytes.is_some());
            pending.bytes -= bytes.unwrap_or(0);
            trim_drained(&mut pending.items, 1);
            return Some(SourceUpdate::Item(item));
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
