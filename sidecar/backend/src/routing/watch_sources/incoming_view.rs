//! Receives the view of a map from another sidecar.
//!
//! | the view | goes to its watchers |
//! |---|---|
//! | fits half of the budget for views | whole, and they share it |
//! | is larger | in parts, to one of them, and only as fast as that one reads; the others ask for their own |
//! | finds the budget used up | not at all: each asks for its own, and waits for room |

use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{Entries, EntryPage, MapView, PrimitiveView, WatchScope};
use coterie_env::budget::SMALL_BYTES;
use coterie_env::{Budget, Charge};
use tokio::sync::mpsc;

use super::frames::join_view;
use super::inbox::SourceEnd;
use super::upstream::UpstreamInput;
use super::view_rest::ViewRest;
use crate::base::limits::{PACED_VIEW_IDLE_MS_MAX, PACED_VIEWS_MAX};

/// Reserves the room for a view in parts.
pub(super) fn take_turn(views: &Budget) -> Charge {
    views.charge(views.size() / PACED_VIEWS_MAX)
}

/// The view that one stream is receiving.
pub(super) struct IncomingView {
    budget: Budget,
    /// The view without its entries. A member of an earlier release names it only at the end.
    start: Option<MapView>,
    must_be_whole: bool,
    entries: Entries,
    /// For `entries`.
    charge: Charge,
    /// The room for a view in parts.
    turn: Option<Charge>,
    parts: Option<mpsc::Sender<EntryPage>>,
}

impl IncomingView {
    pub(super) fn new(budget: &Budget, turn: Option<Charge>) -> Box<Self> {
        let (entries, charge) = (Entries::default(), budget.charge(0));
        Box::new(Self { budget: budget.clone(), start: None, must_be_whole: false, entries, charge, turn, parts: None })
    }

    pub(super) fn start(&mut self, view: MapView) {
        self.start = Some(view);
    }

    /// Takes a chunk. Returns the first part of the view once that must go on in parts.
    pub(super) async fn add(
        &mut self,
        page: EntryPage,
        scope: &WatchScope,
    ) -> Result<Option<UpstreamInput>, SourceEnd> {
        if self.parts.is_some() {
            return self.send(EntryPage { more: true, ..page }).await.map(|()| None);
        }

        // Without a start there can be no parts, and one download for all watchers takes the least memory.
        self.must_be_whole = self.start.is_none();
        self.grow(page.memory_bytes())?;
        self.entries.extend(page.entries.into_iter().filter(|(key, _)| key.starts_with(scope.prefix())));
        let is_large = self.turn.is_some() || self.charge.bytes() > self.budget.size() / 2;
        let Some(start) = self.start.take_if(|_| is_large) else { return Ok(None) };

        self.turn.get_or_insert_with(|| take_turn(&self.budget));
        let (sender, parts) = mpsc::channel(1);
        self.parts = Some(sender);
        let charge = Some(Arc::new(std::mem::replace(&mut self.charge, self.budget.charge(0))));
        let first = MapView { entries: std::mem::take(&mut self.entries), ..start };
        Ok(Some(UpstreamInput::FirstPart(first, ViewRest { charge, parts: Some(parts) })))
    }

    /// Takes the last frame of a view.
    pub(super) async fn finish(
        mut self: Box<Self>,
        last: PrimitiveView,
        scope: &WatchScope,
    ) -> Result<UpstreamInput, SourceEnd> {
        let PrimitiveView::Map(view) = &last else { return Ok(UpstreamInput::View(Some(last), None)) };
        if self.parts.is_some() {
            let entries = view.entries.iter().map(|(key, entry)| (Arc::clone(key), entry.clone())).collect();
            return self.send(EntryPage { entries, more: false }).await.map(|()| UpstreamInput::LastPartSent);
        }

        self.grow(last.memory_bytes())?;
        let view = join_view(last, scope, &mut self.entries);
        Ok(UpstreamInput::View(Some(view), Some(ViewRest { charge: Some(Arc::new(self.charge)), parts: None })))
    }

    fn grow(&mut self, bytes: usize) -> Result<(), SourceEnd> {
        let bytes = self.charge.bytes() + bytes;
        if bytes > SMALL_BYTES && self.turn.is_none() && !self.must_be_whole && !self.budget.has_room() {
            return Err(SourceEnd::LargeView);
        }
        self.charge.resize(bytes);
        Ok(())
    }

    /// Waits until the watcher has room for a part. One that needs no further parts has dropped their receiver.
    async fn send(&self, page: EntryPage) -> Result<(), SourceEnd> {
        let Some(parts) = &self.parts else { return Ok(()) };
        let sent = tokio::time::timeout(Duration::from_millis(PACED_VIEW_IDLE_MS_MAX), parts.send(page)).await;
        sent.map(drop).map_err(|_| SourceEnd::Overflowed)
    }
}
