//! The feed of a map's events.
//!
//! An event is taken from its backlog, and a chunk of a view is built, only when the reader is ready and the budget for answers
//! has room. So a feed that waits holds nothing that is not counted.

use std::sync::Arc;

use bytes::Bytes;
use coterie_core::command::{Entry, Event, EventKind, MapEvent, MapView};
use coterie_core::limits::{PAGE_BYTES_MAX, PAGE_ENTRIES_MAX};
use coterie_core::{EventId, Revision};
use coterie_env::budget::SMALL_BYTES;
use coterie_env::{Budget, Charge};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::v1;
use coterie_proto::v1::map_event::Kind;
use coterie_replication::{EncodedEvent, Encoding};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use prost::Message as _;

use super::convert;
use crate::base::lineage::Lineage;
use crate::base::session_state::SessionState;
use crate::routing::watch::{ViewRest, Watch, WatchUpdate};
use crate::services::api::watch_permit::WatchPermit;

/// A map's events as API messages.
pub struct MapFeed {
    /// A stream, and not a future per update, so that a cancelled poll loses nothing.
    items: BoxStream<'static, (WatchUpdate<MapView>, Option<ViewRest>)>,
    answers: Budget,
    lineage: Lineage,
    prefix: String,
    /// Every event up to this position was sent.
    at: Option<EventId>,
    /// A view with chunks still to send.
    sending: Option<ViewInProgress>,
    /// The remaining messages of a transaction, or of entries that ended together.
    parts: std::vec::IntoIter<v1::MapEvent>,
    /// Counts them as answers.
    parts_charge: Charge,
    /// A connection state to report after the view.
    state: Option<SessionState>,
    is_finished: bool,
}

/// A view that is being sent in chunks.
struct ViewInProgress {
    view: MapView,
    rest: Option<ViewRest>,
    /// The last key that was sent.
    after: String,
    kind: fn(v1::Entries) -> Kind,
}

impl MapFeed {
    /// Creates a feed of the keys that start with `prefix`, for a reader that has seen every event up to `at`.
    pub fn new(watch: Watch, prefix: String, at: Option<EventId>, answers: Budget) -> Self {
        let lineage = watch.lineage();
        let items = stream::unfold(watch.pacing_events(), |mut watch| async move {
            let update = watch.next().await?.entries()?;
            let rest = if matches!(update, WatchUpdate::Event(_)) { None } else { watch.take_view_rest() };
            Some(((update, rest), watch))
        });
        Self {
            items: items.boxed(),
            parts_charge: answers.charge(0),
            answers,
            lineage,
            prefix,
            at,
            sending: None,
            parts: Default::default(),
            state: None,
            is_finished: false,
        }
    }

    /// Starts the feed with a view and a connection state that were already read from the watch.
    pub fn starting_with(
        mut self,
        (view, rest): (MapView, Option<ViewRest>),
        kind: fn(v1::Entries) -> Kind,
        state: Option<SessionState>,
    ) -> Self {
        self.start_view(view, rest, kind);
        self.state = state;
        self
    }

    /// Turns the feed into a stream, which holds `permit` until it is dropped.
    pub fn into_stream(self, permit: WatchPermit) -> BoxStream<'static, MapMessage> {
        stream::unfold((Box::new(self), permit), |(mut feed, permit)| async move {
            Some((feed.next().await?, (feed, permit)))
        })
        .boxed()
    }

    /// Returns the next message, or `None` after the map was dropped or a view has broken off. The reader then resumes.
    async fn next(&mut self) -> Option<MapMessage> {
        while !self.is_finished {
            if let Some(ViewInProgress { view, rest: Some(rest), after, .. }) = &mut self.sending
                && rest.has_more()
                && view.entries.range(&self.prefix, after).next().is_none()
            {
                view.entries = Default::default();
                view.entries = rest.next().await?;
            }
            if let Some(part) = self.parts.next() {
                self.parts_charge.resize(self.parts_charge.bytes() - part.encoded_len());
                return Some(MapMessage::Private(part));
            }
            if self.sending.is_some() {
                self.answers.room_for(self.least_chunk_bytes()).await;
                return self.next_chunk().map(MapMessage::Private);
            }
            if let Some(state) = self.state.take() {
                return Some(MapMessage::Private(connection(state)));
            }
            let (item, rest) = self.items.next().await?;
            if let Some(event) = self.apply(item, rest) {
                return Some(event);
            }
        }
        None
    }

    /// Applies an update, and returns the message to send at once, if any.
    fn apply(&mut self, item: WatchUpdate<MapView>, rest: Option<ViewRest>) -> Option<MapMessage> {
        match item {
            WatchUpdate::Connection(state) => return Some(MapMessage::Private(connection(state))),
            WatchUpdate::Event(event) => {
                let EventKind::Map(kind) = &event.kind else { return None };
                // After a switch to a lagging replica, events repeat.
                if self.at.is_some_and(|at| event.id <= at) && !is_on(Mutant::ReplayEvent) {
                    return None;
                }
                self.at = Some(event.id);
                self.is_finished = *kind == MapEvent::Dropped;
                let is_watched = match kind {
                    MapEvent::Put { key, entry: _ } | MapEvent::Deleted { key } => key.starts_with(&self.prefix),
                    MapEvent::Dropped => true,
                    MapEvent::Changed(changes) => {
                        self.start_parts(event.id, changes.iter().map(|(key, entry)| (key, entry.as_ref())), false);
                        false
                    }
                    MapEvent::Expired(keys) => {
                        self.start_parts(event.id, keys.iter().map(|key| (key, None)), true);
                        false
                    }
                };
                return is_watched.then(|| MapMessage::Shared(event, self.lineage));
            }
            WatchUpdate::Snapshot(view) => self.start_view(view, rest, Kind::Snapshot),
            WatchUpdate::Resync(Some(view)) => self.start_view(view, rest, Kind::Resync),
            WatchUpdate::NewLineage(lineage) => {
                self.lineage = lineage;
                self.at = None;
                self.sending = None;
            }
            WatchUpdate::Resync(None) => {}
        }
        None
    }

    /// Starts to send an event that changes several keys. Only its last message has the ID, so a reader that stops
    /// earlier gets all of them again.
    fn start_parts<'a>(
        &mut self,
        id: EventId,
        changes: impl Iterator<Item = (&'a Arc<str>, Option<&'a Entry>)>,
        expired: bool,
    ) {
        let watched = changes.filter(|(key, _)| key.starts_with(&self.prefix)).map(|(key, entry)| {
            let kind =
                entry.map_or_else(|| Kind::Deleted(key.to_string()), |entry| Kind::Put(convert::entry(key, entry)));
            v1::MapEvent { id: String::new(), revision: id.revision.0, kind: Some(kind), more: true, expired }
        });
        let mut parts: Vec<_> = watched.collect();
        if let Some(last) = parts.last_mut() {
            (last.id, last.more) = (self.lineage.id(id), false);
        }
        self.parts_charge.resize(parts.iter().map(v1::MapEvent::encoded_len).sum());
        self.parts = parts.into_iter();
    }

    /// Starts to send a view, unless it comes from a lagging replica and the reader already has later events.
    fn start_view(&mut self, view: MapView, rest: Option<ViewRest>, kind: fn(v1::Entries) -> Kind) {
        let position = position_of(view.revision);
        if self.at.is_none_or(|at| position > at) {
            self.at = Some(position);
            self.sending = Some(ViewInProgress { view, rest, after: String::new(), kind });
        }
    }

    /// Returns the size of the next chunk, counted only until it is known to be large.
    fn least_chunk_bytes(&self) -> usize {
        let mut bytes = 0;
        for (key, entry) in self.sending.iter().flat_map(|it| it.view.entries.range(&self.prefix, &it.after)) {
            bytes += key.len() + entry.value.len();
            if bytes > SMALL_BYTES {
                break;
            }
        }
        bytes
    }

    /// Returns the view's next chunk. Only the last has the view's event ID, so a reader that stops earlier starts over.
    fn next_chunk(&mut self) -> Option<v1::MapEvent> {
        let ViewInProgress { view, rest, after, kind } = self.sending.as_mut()?;
        let (mut entries, mut bytes, mut last) = (Vec::new(), 0, !rest.as_ref().is_some_and(ViewRest::has_more));
        for (key, entry) in view.entries.range(&self.prefix, after) {
            bytes += key.len() + entry.value.len();
            let full = entries.len() >= PAGE_ENTRIES_MAX as usize || bytes > PAGE_BYTES_MAX;
            if full && !entries.is_empty() {
                last = false;
                break;
            }
            entries.push(convert::entry(key, entry));
        }
        let position = position_of(view.revision);
        *after = entries.last().map(|entry| entry.key.clone()).unwrap_or_default();
        view.entries.release_before(after.as_str());
        let kind = Some(kind(v1::Entries { entries, last }));
        let id = match kind {
            _ if last => self.lineage.id(position),
            // The reader has begun to replace its copy, so it must not resume after its previous event.
            Some(Kind::Resync(_)) => self.lineage.void_id(),
            _ => String::new(),
        };
        if last {
            self.sending = None;
        }
        Some(v1::MapEvent { id, revision: position.revision.0, kind, ..v1::MapEvent::default() })
    }
}

/// A message of a [`MapFeed`].
pub enum MapMessage {
    /// An event that all feeds of the map share, and its lineage.
    Shared(Arc<EncodedEvent>, Lineage),
    /// A message for this feed alone.
    Private(v1::MapEvent),
}

impl MapMessage {
    /// Encodes the API message. An event is encoded once for all feeds, since a replica has only one lineage.
    pub fn encode(self, encoding: Encoding, encode: fn(&v1::MapEvent) -> Bytes) -> Bytes {
        match self {
            Self::Shared(event, lineage) => event.encoded(encoding, |event| encode(&event_message(event, lineage))),
            Self::Private(event) => encode(&event),
        }
    }
}

fn event_message(event: &Event, lineage: Lineage) -> v1::MapEvent {
    let kind = match &event.kind {
        EventKind::Map(MapEvent::Put { key, entry }) => Some(Kind::Put(convert::entry(key, entry))),
        EventKind::Map(MapEvent::Deleted { key }) => Some(Kind::Deleted(key.to_string())),
        EventKind::Map(MapEvent::Dropped) => Some(Kind::Dropped(v1::Deleted {})),
        // Feeds do not share the events of several keys, because each has its own prefix.
        EventKind::Map(MapEvent::Changed(_) | MapEvent::Expired(_))
        | EventKind::Group(_)
        | EventKind::Lock(_)
        | EventKind::Queue(_)
        | EventKind::Shards(_) => None,
    };
    v1::MapEvent { id: lineage.id(event.id), revision: event.id.revision.0, kind, ..v1::MapEvent::default() }
}

/// Returns the position after all events that a view at `revision` includes.
pub(super) fn position_of(revision: Revision) -> EventId {
    EventId { revision, ordinal: u32::MAX }
}

fn connection(state: SessionState) -> v1::MapEvent {
    let state = convert::session_state(state);
    v1::MapEvent { kind: Some(Kind::Connection(v1::Connection { state })), ..v1::MapEvent::default() }
}
