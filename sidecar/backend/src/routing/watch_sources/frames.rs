//! The frames of a watch between sidecars. The view of a map is sent in chunks, one per message, and the last message
//! is the view itself.

use coterie_core::Revision;
use coterie_core::command::{
    self, AddedFields as _, Entries, EntryPage, Event, FieldSet, MapView, PrimitiveView, WatchScope,
};
use coterie_core::limits::PAGE_BYTES_MAX;
use coterie_proto::peer;
use coterie_replication::WatchItem;
use serde::{Deserialize, Serialize};

/// One frame of a watch between sidecars.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerWatchFrame {
    /// See [`WatchItem::Snapshot`].
    Snapshot(PrimitiveView),
    /// See [`WatchItem::Resync`].
    Resync(Option<PrimitiveView>),
    /// See [`WatchItem::Event`].
    Event(Event),
    /// Milliseconds since the replica last had all that its leader had committed, at least. Sent at the
    /// start, and when it passes a limit.
    Staleness(u64),
    /// A chunk of entries of the map whose view follows.
    Chunk(EntryPage),
    /// The frames so far bring the caller to this revision. Sent once, and only to a caller that asks for it.
    CaughtUp(Revision),
}

impl PeerWatchFrame {
    /// Encodes the frame.
    pub fn encode(mut self) -> peer::WatchFrame {
        let sequences = if let Self::Event(event) = &mut self {
            event.encode_added_fields(FieldSet::Version12)
        } else {
            Vec::new()
        };
        peer::WatchFrame { frame: command::encode(&self).into(), sequences: sequences.into() }
    }

    /// Decodes the output of [`PeerWatchFrame::encode`].
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(message: &peer::WatchFrame) -> Result<Self, command::Error> {
        let mut frame = command::decode("watch frame", &message.frame)?;
        if let Self::Event(event) = &mut frame {
            event.decode_added_fields(FieldSet::Version12, &message.sequences)?;
        }
        Ok(frame)
    }

    /// Returns the frames that carry an item to another sidecar.
    pub fn from_item(item: WatchItem, scope: &WatchScope) -> Vec<Self> {
        let mut frames = Vec::new();
        let last = match item {
            WatchItem::Snapshot(view) => Self::Snapshot(split_view(view, scope, &mut frames)),
            WatchItem::Resync(view) => Self::Resync(view.map(|view| split_view(view, scope, &mut frames))),
            WatchItem::Event(event) => Self::Event(scope.narrow_event(Event::clone(&event))),
        };
        frames.push(last);
        frames
    }
}

/// Moves the entries in `scope` into chunks until the rest fits one message.
fn split_view(view: PrimitiveView, scope: &WatchScope, chunks: &mut Vec<PeerWatchFrame>) -> PrimitiveView {
    let PrimitiveView::Map(view) = view else { return view };
    let MapView { entries, revision, last_event } = view;
    let (mut page, mut bytes) = (EntryPage::default(), 0);
    for (key, entry) in entries.range(scope.prefix(), "") {
        bytes += key.len() + entry.value.len();
        if bytes > PAGE_BYTES_MAX && !page.entries.is_empty() {
            chunks.push(PeerWatchFrame::Chunk(std::mem::take(&mut page)));
            bytes = key.len() + entry.value.len();
        }
        page.entries.push((key.clone(), entry.clone()));
    }
    PrimitiveView::Map(MapView { entries: page.entries.into_iter().collect(), revision, last_event })
}

/// Adds the chunks that preceded a view to it.
pub(super) fn join_view(view: PrimitiveView, scope: &WatchScope, chunks: &mut Entries) -> PrimitiveView {
    let PrimitiveView::Map(mut view) = view else { return view };
    let mut entries = std::mem::take(chunks);
    entries.extend(view.entries.range(scope.prefix(), "").map(|(key, entry)| (key.clone(), entry.clone())));
    view.entries = entries;
    PrimitiveView::Map(view)
}

#[cfg(test)]
mod tests {
    use coterie_core::EventId;
    use coterie_core::command::Entry;

    use super::*;

    #[test]
    fn a_view_of_a_large_map_is_sent_in_chunks_and_reassembled() {
        let entry = |number: u8| {
            (
                format!("{number:03}").into(),
                Entry { value: vec![number; PAGE_BYTES_MAX / 3].into(), revision: Revision(number.into()), task: None },
            )
        };
        let entries: Entries = (0..8).map(entry).collect();
        let view = PrimitiveView::Map(MapView { entries, revision: Revision(9), last_event: EventId::default() });
        let mut frames = PeerWatchFrame::from_item(WatchItem::Snapshot(view.clone()), &WatchScope::Whole);
        assert_eq!(frames.len(), 4);
        let Some(PeerWatchFrame::Snapshot(last)) = frames.pop() else { panic!("the view is last") };
        let mut chunks = Entries::default();
        for frame in frames {
            let PeerWatchFrame::Chunk(page) = frame else { panic!("{frame:?} is not a chunk") };
            chunks.extend(page.entries);
        }
        assert_eq!(join_view(last, &WatchScope::Whole, &mut chunks), view);
        assert!(chunks.is_empty());
    }
}
