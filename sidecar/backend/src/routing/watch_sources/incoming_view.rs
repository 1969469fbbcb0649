//! Receives the view of a map from another sidecar.
//!
//! | the view | goes to its watchers |
//! |---|---|
//! | fits half of the budget for views | whole, and they share it |
//! | is larger | not at all: each asks for its own, in [parts](ViewTurn::Parts) |
//! | finds the budget used up | not at all: they ask again once they have [room](ViewTurn::Whole) |

use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{Entries, EntryPage, MapView, PrimitiveView};
use coterie_env::budget::SMALL_BYTES;
use coterie_env::{Budget, Charge};
use tokio::sync::mpsc;

use super::frames::join_view;
use super::inbox::{SourceEnd, ViewTurn};
use super::upstream::UpstreamInput;
use super::view_rest::ViewRest;
use crate::base::limits::{PACED_VIEW_BYTES, PACED_VIEW_IDLE_MS_MAX};

/// The memory for views.
#[derive(Clone)]
pub(super) struct ViewBudgets {
    all: Budget,
    /// The half that views in parts may take. Their readers may be slow, and other views must get past them.
    paced: Budget,
}

impl ViewBudgets {
    pub(super) fn new(views: &Budget) -> Self {
        Self { all: views.clone(), paced: views.part(views.size() / 2) }
    }
}

/// The view that one stream is receiving.
pub(super) struct IncomingView {
    budget: Budget,
    /// The view without its entries. A member of the previous release names it only at the end.
    start: Option<MapView>,
    must_be_whole: bool,
    entries: Entries,
    /// For `entries`.
    charge: Charge,
    turn: Option<ViewTurn>,
    /// The room that `turn` has reserved.
    _room: Option<Charge>,
    parts: Option<mpsc::Sender<EntryPage>>,
}

impl IncomingView {
    pub(super) fn new(budgets: &ViewBudgets) -> Box<Self> {
        let (budget, entries, charge) = (budgets.all.clone(), Entries::default(), budgets.all.charge(0));
        Box::new(Self {
            budget,
            start: None,
            must_be_whole: false,
            entries,
            charge,
            turn: None,
            _room: None,
            parts: None,
        })
    }

    /// Waits for the room of a turn, and reserves it.
    pub(super) async fn in_turn(budgets: &ViewBudgets, turn: ViewTurn) -> Box<Self> {
        let budget = if turn == ViewTurn::Parts { &budgets.paced } else { &budgets.all };
        budget.room().await;
        Box::new(Self { turn: Some(turn), _room: Some(budget.charge(PACED_VIEW_BYTES)), ..*Self::new(budgets) })
    }

    pub(super) fn start(&mut self, view: MapView) {
        self.start = Some(view);
    }

    /// Takes a chunk. Returns the first part of the view once that must go on in parts.
    pub(super) async fn add(&mut self, page: EntryPage) -> Result<Option<UpstreamInput>, SourceEnd> {
        if self.parts.is_some() {
            return self.send(EntryPage { more: true, ..page }).await.map(|()| None);
        }

        // Without a start there can be no parts, and one download for all watchers takes the least memory.
        self.must_be_whole = self.start.is_none();
        self.grow(page.memory_bytes())?;
        self.entries.extend(page.entries);
        let Some(start) = self.start.take_if(|_| self.turn == Some(ViewTurn::Parts)) else {
            let is_large = !self.must_be_whole && self.charge.bytes() > self.budget.size() / 2;
            return if is_large { Err(SourceEnd::ViewMustWait(ViewTurn::Parts)) } else { Ok(None) };
        };

        let (sender, parts) = mpsc::channel(1);
        self.parts = Some(sender);
        let charge = Some(Arc::new(std::mem::replace(&mut self.charge, self.budget.charge(0))));
        let first = MapView { entries: std::mem::take(&mut self.entries), ..start };
        Ok(Some(UpstreamInput::FirstPart(first, ViewRest { charge, parts: Some(parts) })))
    }

    /// Takes the last frame of a view.
    pub(super) async fn finish(mut self: Box<Self>, last: PrimitiveView) -> Result<UpstreamInput, SourceEnd> {
        let PrimitiveView::Map(view) = &last else { return Ok(UpstreamInput::View(Some(last), None)) };
        if self.parts.is_some() {
            let entries = view.entries.iter().map(|(key, entry)| (Arc::clone(key), entry.clone())).collect();
            return self.send(EntryPage { entries, more: false }).await.map(|()| UpstreamInput::LastPartSent);
        }

        self.grow(last.memory_bytes())?;
        let view = join_view(last, &mut self.entries);
        Ok(UpstreamInput::View(Some(view), Some(ViewRest { charge: Some(Arc::new(self.charge)), parts: None })))
    }

    fn grow(&mut self, bytes: usize) -> Result<(), SourceEnd> {
        let bytes = self.charge.bytes() + bytes;
        if !self.must_be_whole && !self.budget.has_room() {
            match self.turn {
                None if bytes > SMALL_BYTES => return Err(SourceEnd::ViewMustWait(ViewTurn::Whole)),
                Some(ViewTurn::Whole) if bytes > PACED_VIEW_BYTES => {
                    return Err(SourceEnd::ViewMustWait(ViewTurn::Parts));
                }
                None | Some(ViewTurn::Whole | ViewTurn::Parts) => {}
            }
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
