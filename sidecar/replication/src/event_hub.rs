//! Distributes the events of one partition to its watchers, in order.
//!
//! ```text
//! apply ──▶ ring of the last EVENTS_KEPT events ──▶ (resume)  ┐
//!      └──▶ queue of each watcher that it concerns ──────────▶ Watcher::next
//! ```
//!
//! Watchers register under the state's read lock, and events are published under its write lock. So a watcher's first
//! items (a view, or the events after the one that it names) and its later events have no gap and no overlap. An event
//! is stored once for all its watchers. Once it has left the ring, it counts against the process's budget for events. When
//! that is used up, the watchers that are furthest behind lose their queues and resync.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use coterie_core::command::{Event, PrimitiveView, WatchScope};
use coterie_core::limits::{AGED_EVENTS_KEPT, EVENTS_BYTES_MAX, EVENTS_KEPT, RESUME_CHECKED_ENTRIES_MAX};
use coterie_core::machine::Machine;
use coterie_core::{EventId, PartitionId, Primitive, Revision};
use coterie_env::Budget;
use coterie_mutants::{Mutant, is_on};
use tokio::sync::Notify;

use self::audience::Audience;
pub use self::backlog::Backlog;
pub use self::encoded_event::{EncodedEvent, Encoding};
use self::removals::Removals;
use self::ring_index::RingIndex;

mod audience;
mod backlog;
mod encoded_event;
mod removals;
mod ring_index;
mod shard_audience;

/// The most events that a resuming watch scans without a [`RingIndex`].
const SCANNED_EVENTS_MAX: usize = 64;
/// The most events that the index may lack. Each resuming watch scans them.
const UNINDEXED_EVENTS_MAX: usize = EVENTS_KEPT / 8;

/// An item of a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchItem {
    /// The current state of the primitive, followed by the events after its last event ID. This is the first item of a
    /// watch that does not resume.
    Snapshot(PrimitiveView),
    /// Events were missed, because the resume point is too old, the watcher is too slow, or a snapshot was installed.
    /// The watcher must replace its state with this view, and events follow. `None` means that the primitive does not
    /// exist.
    Resync(Option<PrimitiveView>),
    /// The next event.
    Event(Arc<EncodedEvent>),
}

/// The recent events of a partition, and its watchers.
#[derive(Debug, Default)]
pub(crate) struct EventHub {
    /// The recent events, oldest first.
    ring: VecDeque<Arc<EncodedEvent>>,
    /// The memory that the ring occupies.
    bytes: usize,
    bytes_max: usize,
    /// Every event of the partition after this one is in the ring.
    floor: EventId,
    budget: Budget,
    /// What events have charged to the budget since the last call of [`EventHub::shed`].
    charged_bytes: usize,
    /// It lasts until the next call of [`EventHub::tidy`].
    index: RingIndex,
    removals: Removals,
    /// The newest event at the last call of [`EventHub::drop_aged`].
    aged: EventId,
    watchers: BTreeMap<Primitive, Audience>,
    /// The groups whose broadcasts of elections are paused.
    paused: BTreeSet<Primitive>,
    next_watcher: u64,
    closed: bool,
    /// Whether published events may be rolled back. A watcher that resumes from before the ring must then resync.
    may_roll_back: bool,
    /// The ID of the partition, while this replica logs its elections.
    pub(crate) logs_elections_of: Option<PartitionId>,
}

/// The queues of several watchers, by their IDs.
type Queues = BTreeMap<u64, Arc<Queue>>;

/// The pending items of one watcher.
#[derive(Debug)]
pub(crate) struct Queue {
    inner: Mutex<QueueInner>,
    budget: Budget,
    pub(crate) wake: Notify,
}

#[derive(Debug, Default)]
struct QueueInner {
    /// The item that precedes the events.
    view: Option<Box<WatchItem>>,
    backlog: Backlog,
    /// The watcher skips the events up to and including this one.
    after: EventId,
    /// Whether events were dropped, so that the next item must be a [`WatchItem::Resync`].
    lost: bool,
    closed: bool,
}

/// What a watcher finds at the front of its queue.
pub(crate) enum WatchQueueItem {
    Item(WatchItem),
    /// Events were dropped, so the watcher must resync.
    Lost,
    Closed,
    Empty,
}

impl Queue {
    pub(crate) fn pop(&self) -> WatchQueueItem {
        let mut inner = self.lock();
        if inner.lost {
            return WatchQueueItem::Lost;
        }
        match inner.view.take().map(|view| *view).or_else(|| inner.backlog.pop().map(WatchItem::Event)) {
            Some(item) => WatchQueueItem::Item(item),
            None if inner.closed => WatchQueueItem::Closed,
            None => WatchQueueItem::Empty,
        }
    }

    /// Returns the size of the next item, if that is an event.
    pub(crate) fn next_event_bytes(&self) -> Option<usize> {
        let inner = self.lock();
        inner.backlog.next_bytes().filter(|_| inner.view.is_none())
    }

    /// Empties the queue for a resync. Call it under the state's lock.
    pub(crate) fn restart(&self) {
        let mut inner = self.lock();
        *inner = QueueInner { closed: inner.closed, ..QueueInner::default() };
    }

    fn lock(&self) -> MutexGuard<'_, QueueInner> {
        self.inner.lock().expect("the lock is not poisoned")
    }

    fn push(&self, event: &Arc<EncodedEvent>) {
        let mut inner = self.lock();
        if inner.lost || event.id <= inner.after {
            return;
        }
        // An event may concern a watcher for several reasons.
        inner.after = event.id;
        if !inner.backlog.push(event, &self.budget) {
            (inner.view, inner.lost) = (None, true);
        }
        drop(inner);
        self.wake.notify_one();
    }

    /// Returns the size of the backlog if it has an event up to `id`, and otherwise 0.
    fn backlog_bytes_behind(&self, id: EventId) -> usize {
        let backlog = &self.lock().backlog;
        if backlog.oldest().is_some_and(|oldest| oldest <= id) { backlog.bytes() } else { 0 }
    }

    fn mark_lost(&self) {
        let mut inner = self.lock();
        (inner.view, inner.backlog) = Default::default();
        inner.lost = true;
        drop(inner);
        self.wake.notify_one();
    }

    fn close(&self) {
        self.lock().closed = true;
        self.wake.notify_one();
    }

    /// Ends the watch at once, without its pending items and without a resync.
    fn disconnect(&self) {
        let mut inner = self.lock();
        (inner.view, inner.backlog) = Default::default();
        (inner.lost, inner.closed) = (false, true);
        drop(inner);
        self.wake.notify_one();
    }
}

impl EventHub {
    /// Creates a hub whose ring will hold every event after `revision`.
    pub(crate) fn new(revision: Option<Revision>, budget: Budget) -> Self {
        let floor = floor_at(revision);
        Self { bytes_max: EVENTS_BYTES_MAX, floor, budget, removals: Removals::after(floor), ..Self::default() }
    }

    /// Bounds the ring by the replica's share of memory, from the next event on, and frees what other watchers need.
    pub(crate) fn tidy(&mut self, share_bytes: usize) {
        self.bytes_max = share_bytes.min(EVENTS_BYTES_MAX);
        self.index = RingIndex::default();
        self.shed();
    }

    /// Declares that published events may be rolled back, as with asynchronous replication.
    pub(crate) fn allow_rollback(&mut self) {
        self.may_roll_back = true;
    }

    /// Ends all watches because the state was discarded. Watchers must resume on another replica.
    pub(crate) fn disconnect_all(&mut self) {
        self.reset(None);
        let all = std::mem::take(&mut self.watchers);
        all.values().flat_map(Audience::queues).for_each(|queue| queue.disconnect());
    }

    /// Stores the events of one revision, and queues them for their watchers. Call it under the state's write lock.
    pub(crate) fn publish(&mut self, events: Vec<Event>) {
        for event in events {
            assert!(self.ring.back().is_none_or(|last| last.id < event.id), "events are published in order");
            self.removals.record(&event);
            let watchers = self.watchers.get_mut(&event.primitive);
            let event = Arc::new(EncodedEvent::with_weight(event, watchers.is_some()));
            let is_lost = is_on(Mutant::LoseEvent) && event.id.revision.0.is_multiple_of(16);
            if let Some(watchers) = watchers.filter(|_| !is_lost) {
                watchers.publish(&event);
                if watchers.is_paused() {
                    self.paused.insert(event.primitive.clone());
                }
            }
            self.bytes += event.retained_bytes;
            self.ring.push_back(event);
            self.drop_oldest_while(|hub, _| hub.ring.len() > EVENTS_KEPT || hub.bytes > hub.bytes_max);
        }
    }

    /// Drops the events that are older than the previous call, except the newest few. They describe pods that may be gone.
    pub(crate) fn drop_aged(&mut self) {
        self.drop_oldest_while(|hub, oldest| hub.ring.len() > AGED_EVENTS_KEPT && oldest <= hub.aged);
        self.aged = self.ring.back().map(|newest| newest.id).unwrap_or_default();
        self.ring.shrink_to(2 * self.ring.len());
    }

    fn drop_oldest_while(&mut self, is_surplus: impl Fn(&Self, EventId) -> bool) {
        while let Some(oldest) = self.ring.front().filter(|oldest| is_surplus(self, oldest.id)) {
            self.bytes -= oldest.retained_bytes;
            self.floor = oldest.id;
            if Arc::strong_count(oldest) > 1 {
                oldest.charge(&self.budget);
                self.charged_bytes += oldest.retained_bytes;
            }
            self.ring.pop_front();
        }

        // Shedding visits every watcher.
        if self.charged_bytes > self.bytes_max.min(self.budget.size()) / 8 {
            self.shed();
        }
    }

    /// Empties the longest queues that reach back beyond the ring, if the budget is used up.
    fn shed(&mut self) {
        self.charged_bytes = 0;
        if !self.budget.has_room() {
            let queues = self.watchers.values().flat_map(Audience::queues);
            let behind = queues.map(|queue| (queue.backlog_bytes_behind(self.floor), queue));
            Backlog::shed(&self.budget, behind, |queue| queue.mark_lost());
        }
    }

    /// Makes all watchers resync, because the state jumped to `revision` without events. Call it under the state's
    /// write lock.
    pub(crate) fn reset(&mut self, revision: Option<Revision>) {
        self.ring.clear();
        self.aged = EventId::default();
        self.bytes = 0;
        self.floor = floor_at(revision);
        self.index = RingIndex::default();
        self.removals = Removals::after(self.floor);
        self.watchers.values_mut().for_each(Audience::reset);
    }

    /// Closes the hub. Watchers receive their pending items and then the end of the watch.
    pub(crate) fn close(&mut self) {
        self.closed = true;
        self.watchers.values().flat_map(Audience::queues).for_each(|queue| queue.close());
    }

    /// Counts down the pauses between broadcasts of elections.
    pub(crate) fn advance(&mut self, elapsed_ms: u64) {
        self.paused.retain(|group| self.watchers.get_mut(group).is_some_and(|watchers| watchers.advance(elapsed_ms)));
    }

    /// Returns the view with which a registered watcher starts or resyncs.
    pub(crate) fn view(&mut self, of: &Primitive, scope: &WatchScope, machine: &Machine) -> Option<PrimitiveView> {
        let view = machine.scoped_view(of, scope)?;
        if let Some(watchers) = self.watchers.get_mut(of) {
            watchers.learn_members(scope, &view);
        }
        Some(view)
    }

    /// Returns the events of a primitive after `after`, or `None` if the ring may have dropped some.
    fn since(
        &mut self,
        of: &Primitive,
        scope: &WatchScope,
        after: EventId,
        machine: &Machine,
    ) -> Option<Vec<Arc<EncodedEvent>>> {
        // The ring does not say whose member has left, so a sidecar resumes with its small view, unless this replica
        // has yet to create the group.
        if matches!(scope, WatchScope::Sidecar(_)) {
            return (machine.revision() < after.revision && !machine.contains(of)).then(Vec::new);
        }

        let may_roll_back = self.may_roll_back || machine.recoveries() > 0;
        if after < self.floor && (may_roll_back || !self.is_unchanged(of, scope, after, machine)) {
            return None;
        }
        let is_new = |id: &EventId| *id > after || *id == after && is_on(Mutant::ReplayEvent);
        let mut from = self.ring.partition_point(|event| !is_new(&event.id));

        let mut events = Vec::new();
        // A quiet watch has the position of its last event, however many others have followed.
        if self.ring.len() - from > SCANNED_EVENTS_MAX {
            if self.ring.len() - self.indexed_events() > UNINDEXED_EVENTS_MAX {
                self.index = RingIndex::new(&self.ring);
            }
            events = self.index.find(&self.ring, of, scope, self.ring[from].id);
            from = from.max(self.indexed_events());
        }
        events.extend(self.ring.range(from..).filter(|event| event.primitive == *of).cloned());
        events.retain(|event| scope.may_include(event));
        Some(events)
    }

    /// Returns how many of the ring's oldest events the index has.
    fn indexed_events(&self) -> usize {
        self.ring.partition_point(|event| event.id <= self.index.up_to)
    }

    /// Returns whether a scope is known to have had no event after `after`, whatever the ring has dropped.
    fn is_unchanged(&self, of: &Primitive, scope: &WatchScope, after: EventId, machine: &Machine) -> bool {
        // A group's last event does not tell when its shards changed.
        if matches!(scope, WatchScope::Shards | WatchScope::ShardsOf(_)) {
            return false;
        }
        if machine.last_event(of).is_some_and(|last| last <= after) {
            return true;
        }

        let WatchScope::Prefix(prefix) = scope else { return false };
        let Some(PrimitiveView::Map(view)) = machine.view(of) else { return false };
        // The state is locked meanwhile.
        let mut entries = view.entries.range(prefix, "");
        !self.removals.may_include(of, prefix, after)
            && entries.by_ref().take(RESUME_CHECKED_ENTRIES_MAX).all(|(_, entry)| entry.revision <= after.revision)
            && entries.next().is_none()
    }

    pub(crate) fn register(
        &mut self,
        of: &Primitive,
        scope: &WatchScope,
        after: Option<EventId>,
        machine: &Machine,
    ) -> (u64, Arc<Queue>) {
        self.watchers.entry(of.clone()).or_default();
        let resumed = after.and_then(|after| Some((after, self.since(of, scope, after, machine)?)));
        let mut inner = QueueInner { closed: self.closed, ..QueueInner::default() };
        match (resumed, after) {
            (Some((after, events)), _) => {
                inner.after = after;
                inner.lost = !events.iter().all(|event| inner.backlog.push(event, &self.budget));
            }
            (None, None) => {
                let first = self.view(of, scope, machine).map_or(WatchItem::Resync(None), WatchItem::Snapshot);
                inner.view = Some(Box::new(first));
            }
            (None, Some(_)) => inner.view = Some(Box::new(WatchItem::Resync(self.view(of, scope, machine)))),
        }

        let queue = Arc::new(Queue { inner: Mutex::new(inner), budget: self.budget.clone(), wake: Notify::new() });
        let id = self.next_watcher;
        self.next_watcher += 1;
        self.watchers.entry(of.clone()).or_default().add(scope, id, queue.clone());
        (id, queue)
    }

    pub(crate) fn unregister(&mut self, of: &Primitive, scope: &WatchScope, id: u64) {
        if let Some(watchers) = self.watchers.get_mut(of) {
            watchers.remove(scope, id);
            if watchers.is_empty() {
                self.watchers.remove(of);
                self.paused.remove(of);
            }
        }
    }
}

/// Returns the event ID after which a state that starts at `revision` knows every event.
fn floor_at(revision: Option<Revision>) -> EventId {
    revision.map_or(EventId::default(), |revision| EventId { revision, ordinal: u32::MAX })
}

#[cfg(test)]
mod tests {
    use coterie_core::command::{EventKind, GroupEvent, MapEvent};
    use coterie_core::{GroupName, MapName};

    use super::*;

    fn deletion(revision: u64, map: &Primitive, key: &Arc<str>) -> Event {
        let id = EventId { revision: Revision(revision), ..EventId::default() };
        Event { id, primitive: map.clone(), kind: EventKind::Map(MapEvent::Deleted { key: key.clone() }) }
    }

    #[test]
    fn stalled_watchers_of_many_maps_share_one_budget() {
        const EVENT_BYTES: usize = 1 << 20;
        let budget = Budget::new(8 * EVENT_BYTES);
        let (mut hub, key) = (EventHub::new(None, budget.clone()), Arc::<str>::from("k".repeat(EVENT_BYTES)));
        let stall = |revision| {
            let map = Primitive::from(&MapName::from(format!("map-{revision}").as_str()));
            let (_, queue) = hub.register(&map, &WatchScope::Whole, None, &Machine::new(0));
            hub.publish(vec![deletion(revision, &map, &key)]);
            queue
        };
        let queues: Vec<_> = (1..=200).map(stall).collect();

        let kept = queues.iter().filter(|queue| !matches!(queue.pop(), WatchQueueItem::Lost)).count();
        assert!(2 * kept * EVENT_BYTES <= EVENTS_BYTES_MAX + budget.size(), "{kept} events are kept");
        assert!(matches!(queues[199].pop(), WatchQueueItem::Item(WatchItem::Event(_))));
        drop((queues, hub));
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_watch_resumes_with_the_events_that_a_scan_of_the_ring_finds() {
        let maps = ["m", "other"].map(|name| Primitive::from(&MapName::from(name)));
        let (mut hub, machine) = (EventHub::new(None, Budget::default()), Machine::new(0));
        for revision in 1..=3 * EVENTS_KEPT as u64 {
            let mut event =
                deletion(revision, &maps[revision as usize % 2], &(revision * 7_919 % 1_000).to_string().into());
            if revision % 1_000 == 0 {
                event.kind = EventKind::Map(MapEvent::Dropped);
            }
            hub.publish(vec![event]);

            if revision % 97 == 0 {
                let prefix = WatchScope::of_prefix(&(revision % 30).to_string());
                let scope = if revision % 4 == 0 { WatchScope::Whole } else { prefix };
                let after = hub.ring[revision as usize * 31 % hub.ring.len()].id;
                let concerns =
                    |it: &&Arc<EncodedEvent>| it.id > after && it.primitive == maps[0] && scope.may_include(it);
                let expected: Vec<_> = hub.ring.iter().filter(concerns).cloned().collect();
                assert_eq!(hub.since(&maps[0], &scope, after, &machine), Some(expected));
            }
        }
        assert!(hub.indexed_events() > 0);
    }

    #[test]
    fn after_the_first_resume_a_watch_looks_only_at_the_events_that_concern_it() {
        let [busy, quiet] = ["busy", "quiet"].map(|name| Primitive::from(&MapName::from(name)));
        let (own_key, other_key, machine) = ("own".into(), "other".into(), Machine::new(0));
        let prefix = WatchScope::of_prefix("own");

        for (map, scope) in [(&busy, &prefix), (&quiet, &prefix), (&quiet, &WatchScope::Whole)] {
            let mut hub = EventHub::new(None, Budget::default());
            hub.publish((1..=2).map(|revision| deletion(revision, map, &own_key)).collect());
            hub.publish((3..=EVENTS_KEPT as u64).map(|revision| deletion(revision, &busy, &other_key)).collect());
            let (after, missed) = (hub.ring[0].id, Some(vec![hub.ring[1].clone()]));
            hub.since(&busy, &WatchScope::of_prefix("first"), after, &machine);

            // The watch would get each of these, if it looked at it.
            for event in hub.ring.range_mut(2..) {
                *event = Arc::new(EncodedEvent::new(deletion(event.id.revision.0, map, &own_key)));
            }
            assert_eq!(hub.since(map, scope, after, &machine), missed);
        }
    }

    #[test]
    fn a_quiet_partition_keeps_only_its_newest_events_and_older_watches_resync() {
        let (mut hub, group) = (EventHub::new(None, Budget::default()), Primitive::from(&GroupName::from("workers")));
        let id = |revision| EventId { revision: Revision(revision as u64), ..EventId::default() };
        let event = |revision| Event {
            id: id(revision),
            primitive: group.clone(),
            kind: EventKind::Group(GroupEvent::Deleted),
        };
        let missed = |hub: &mut EventHub, after| {
            hub.since(&group, &WatchScope::Whole, id(after), &Machine::new(0)).map(|events| events.len())
        };
        hub.publish((1..=EVENTS_KEPT).map(event).collect());

        hub.drop_aged();
        assert_eq!(missed(&mut hub, 1), Some(EVENTS_KEPT - 1));

        hub.drop_aged();
        assert_eq!(missed(&mut hub, 1), None);
        assert_eq!(missed(&mut hub, EVENTS_KEPT - AGED_EVENTS_KEPT), Some(AGED_EVENTS_KEPT));
    }
}
