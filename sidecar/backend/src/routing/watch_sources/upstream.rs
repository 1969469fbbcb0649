//! Shares the streams from other members among the local watchers of one scope. It does no I/O.
//!
//! | a new watcher needs | it gets |
//! |---|---|
//! | events that an upstream has yet to receive, or the snapshot that one awaits | that upstream |
//! | a snapshot of a map of which an upstream has a copy | a new upstream that resumes from the copy |
//! | a view in parts, or anything else | a new upstream |
//!
//! A new upstream hands its watchers to an older one, and ends, as soon as it has come as far. A copy is never a
//! snapshot by itself, because a silent stream does not tell up to which revision it is complete.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_core::command::{Event, MapView, PrimitiveView};
use coterie_core::{EventId, MemberName, Revision};
use coterie_env::Budget;
use coterie_replication::{EncodedEvent, WatchItem};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::inbox::{Inbox, SourceEnd, ViewTurn};
use super::map_copy::MapCopy;
use super::view_rest::ViewRest;

/// The upstreams of one scope, each under the ID of the watcher that it was opened for.
#[derive(Default)]
pub(super) struct Upstreams(BTreeMap<u64, Box<Upstream>>);

/// A stream that must be opened.
pub(super) struct UpstreamRequest {
    pub(super) member: MemberName,
    pub(super) after: Option<EventId>,
    /// Cancelled when the stream has no watchers left.
    pub(super) unused: CancellationToken,
}

/// What a stream has received.
pub(super) enum UpstreamInput {
    Opened,
    View(Option<PrimitiveView>, Option<ViewRest>),
    FirstPart(MapView, ViewRest),
    LastPartSent,
    Event(Event),
    CaughtUp(Revision),
    Stale(bool),
    Ended(SourceEnd),
}

struct Upstream {
    member: MemberName,
    watchers: BTreeMap<u64, LocalWatcher>,
    /// Every event after this position is still to come.
    position: Option<EventId>,
    /// The map at `position`.
    copy: Option<MapCopy>,
    awaits_snapshot: bool,
    is_open: bool,
    is_stale: Option<bool>,
    /// Whether it moves at the pace of its only watcher, who reads a view in parts.
    is_paced: bool,
    _unused: DropGuard,
}

/// What the upstreams of a sidecar count against.
#[derive(Default)]
pub(super) struct UpstreamBudgets {
    pub(super) events: Budget,
    pub(super) copies: Budget,
}

struct LocalWatcher {
    inbox: Arc<Inbox>,
    /// It skips the events up to this position. `None` until it has its snapshot.
    after: Option<EventId>,
}

impl Upstreams {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a watcher. Returns the stream to open if none can serve it. `member` is the best replica for one.
    pub(super) fn add(
        &mut self,
        id: u64,
        inbox: Arc<Inbox>,
        after: Option<EventId>,
        member: MemberName,
        is_paced: bool,
    ) -> Option<UpstreamRequest> {
        let watcher = LocalWatcher { inbox, after };
        let is_usable =
            |upstream: &Upstream| !is_paced && (upstream.is_stale != Some(true) || upstream.member == member);
        if let Some(upstream) = self.0.values_mut().find(|upstream| is_usable(upstream) && upstream.covers(after)) {
            upstream.add(id, watcher);
            return None;
        }

        let origin = self.0.values().find(|upstream| is_usable(upstream) && upstream.copy.is_some());
        let (member, position, copy) = match origin.filter(|_| after.is_none()) {
            Some(origin) => (origin.member.clone(), origin.position, origin.copy.as_ref().map(MapCopy::share)),
            None => (member, after, None),
        };
        let unused = CancellationToken::new();
        let upstream = Upstream {
            member: member.clone(),
            watchers: BTreeMap::from([(id, watcher)]),
            position,
            copy,
            awaits_snapshot: after.is_none(),
            is_open: false,
            is_stale: None,
            is_paced,
            _unused: unused.clone().drop_guard(),
        };
        self.0.insert(id, Box::new(upstream));
        Some(UpstreamRequest { member, after: position, unused })
    }

    pub(super) fn remove(&mut self, watcher: u64) {
        self.0.retain(|_, upstream| {
            upstream.watchers.remove(&watcher);
            !upstream.watchers.is_empty()
        });
    }

    pub(super) fn inboxes(&self) -> impl Iterator<Item = &Arc<Inbox>> {
        self.0.values().flat_map(|upstream| upstream.watchers.values()).map(|watcher| &watcher.inbox)
    }

    /// Passes on what the upstream `id` has received.
    pub(super) fn receive(&mut self, id: u64, input: UpstreamInput, budgets: &UpstreamBudgets) {
        let Some(mut upstream) = self.0.remove(&id) else { return };
        match input {
            UpstreamInput::Opened => upstream.report_state(None),
            UpstreamInput::View(view, rest) => upstream.receive_view(view, rest.as_ref()),
            UpstreamInput::FirstPart(view, rest) => upstream.receive_first_part(view, rest),
            UpstreamInput::LastPartSent => upstream.is_paced = false,
            UpstreamInput::Event(event) => upstream.receive_event(event, &budgets.events),
            UpstreamInput::CaughtUp(revision) => upstream.catch_up(revision),
            // The member has restarted since the copy was made, and lags behind it.
            UpstreamInput::Stale(_) if upstream.awaits_snapshot => upstream.end(&SourceEnd::Disconnected),
            UpstreamInput::Stale(is_stale) => upstream.report_state(Some(is_stale)),
            UpstreamInput::Ended(end) => upstream.end(&end),
        }

        if !upstream.awaits_snapshot && !upstream.is_paced {
            self.hand_over(id, &mut upstream);
            upstream.copy.take_if(|copy| !copy.charge(&budgets.copies));
        }
        if !upstream.watchers.is_empty() {
            self.0.insert(id, upstream);
        }
    }

    /// Moves the watchers of `from` to a better upstream that has all their events still to come.
    fn hand_over(&mut self, id: u64, from: &mut Upstream) {
        let is_better = |other_id: u64, other: &Upstream| {
            other.is_open
                && from.position.is_some()
                && other.covers(from.position)
                && other.rank(other_id) > from.rank(id)
        };
        let Some((_, to)) = self.0.iter_mut().find(|(other_id, other)| is_better(**other_id, other)) else { return };
        for (id, watcher) in std::mem::take(&mut from.watchers) {
            to.add(id, LocalWatcher { after: watcher.after.max(from.position), ..watcher });
        }
    }
}

impl Upstream {
    /// Returns whether everything that a watcher at `after` needs is still to come.
    fn covers(&self, after: Option<EventId>) -> bool {
        match after {
            _ if self.is_paced => false,
            Some(after) => self.position.is_some_and(|position| position <= after),
            None => self.awaits_snapshot,
        }
    }

    fn rank(&self, id: u64) -> (bool, bool, Reverse<u64>) {
        (self.is_stale != Some(true), self.copy.is_some(), Reverse(id))
    }

    fn add(&mut self, id: u64, watcher: LocalWatcher) {
        if self.is_open {
            watcher.inbox.report_state(self.is_stale);
        }
        self.watchers.insert(id, watcher);
    }

    fn report_state(&mut self, is_stale: Option<bool>) {
        if !self.is_open || self.is_stale != is_stale {
            (self.is_open, self.is_stale) = (true, is_stale);
            self.watchers.values().for_each(|watcher| watcher.inbox.report_state(is_stale));
        }
    }

    fn receive_view(&mut self, view: Option<PrimitiveView>, rest: Option<&ViewRest>) {
        (self.awaits_snapshot, self.is_paced) = (false, false);
        self.position = view.as_ref().map(PrimitiveView::resume_after);
        self.copy = if let Some(PrimitiveView::Map(view)) = &view { Some(MapCopy::new(view.clone())) } else { None };

        let mut items = [None, None];
        for watcher in self.watchers.values_mut() {
            let is_first = watcher.after.replace(self.position.unwrap_or_default()).is_none();
            let item = items[usize::from(is_first)].get_or_insert_with(|| view_item(view.clone(), is_first));
            watcher.inbox.push_view(Arc::clone(item), rest.map(ViewRest::share));
        }
    }

    /// Keeps the oldest watcher, because parts cannot be shared without the slowest reader setting the pace for all.
    fn receive_first_part(&mut self, view: MapView, rest: ViewRest) {
        let view = PrimitiveView::Map(view);
        (self.awaits_snapshot, self.is_paced, self.copy) = (false, true, None);
        self.position = Some(view.resume_after());
        let Some((id, watcher)) = self.watchers.pop_first() else { return };
        self.end(&SourceEnd::ViewMustWait(ViewTurn::Parts));

        watcher.inbox.push_view(view_item(Some(view), watcher.after.is_none()), Some(rest));
        self.watchers.insert(id, LocalWatcher { after: self.position, ..watcher });
    }

    fn receive_event(&mut self, event: Event, budget: &Budget) {
        self.position = Some(event.id);
        if let Some(copy) = &mut self.copy {
            copy.apply(&event);
        }

        let event = Arc::new(EncodedEvent::new(event));
        event.charge(budget);
        self.watchers.retain(|_, watcher| {
            let skips = watcher.after.is_none_or(|after| event.id <= after);
            skips || watcher.inbox.push_event(&event, budget)
        });
    }

    fn catch_up(&mut self, revision: Revision) {
        let reached = EventId { revision, ordinal: u32::MAX };
        if !self.covers(Some(reached)) {
            return;
        }

        self.position = Some(reached);
        if let Some(copy) = &self.copy {
            self.awaits_snapshot = false;
            for watcher in self.watchers.values_mut().filter(|watcher| watcher.after.is_none()) {
                watcher.after = Some(reached);
                watcher.inbox.push_view(view_item(Some(PrimitiveView::Map(copy.view_at(revision))), true), None);
            }
        }
    }

    fn end(&mut self, end: &SourceEnd) {
        std::mem::take(&mut self.watchers).values().for_each(|watcher| watcher.inbox.end(end.clone()));
    }
}

fn view_item(view: Option<PrimitiveView>, is_first: bool) -> Arc<WatchItem> {
    Arc::new(match view {
        Some(view) if is_first => WatchItem::Snapshot(view),
        view => WatchItem::Resync(view),
    })
}

#[cfg(test)]
mod tests;
