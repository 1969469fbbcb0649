//! The frames of a watch between sidecars. The view of a map is sent in chunks, one per message, and the last message
//! is the view itself.

use std::sync::Arc;

use coterie_core::Revision;
use coterie_core::command::{
    self, AddedFields as _, Entries, EntryPage, Event, FieldSet, GroupView, MapView, PrimitiveView, WatchScope,
};
use coterie_proto::peer;
use coterie_replication::WatchItem;
use serde::{Deserialize, Serialize};

use crate::base::limits::VIEW_CHUNK_BYTES_MAX;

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
    /// The view whose chunks follow, without its entries. Sent only to a caller that asks for it.
    ViewStart(MapView),
}

impl PeerWatchFrame {
    /// Encodes the frame.
    pub fn encode(mut self) -> peer::WatchFrame {
        let sequences = if let Self::Event(event) = &mut self {
            event.encode_added_fields(FieldSet::Version12)
        } else {
            Vec::new()
        };
        let omits_members = self.group().is_some_and(|view| view.omits_members);
        peer::WatchFrame { frame: command::encode(&self).into(), sequences: sequences.into(), omits_members }
    }

    /// Decodes the output of [`PeerWatchFrame::encode`].
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn decode(message: &peer::WatchFrame) -> Result<Self, command::Error> {
        let mut frame: Self = command::decode("watch frame", &message.frame)?;
        if let Self::Event(event) = &mut frame {
            event.decode_added_fields(FieldSet::Version12, &message.sequences)?;
        }
        if let Some(view) = frame.group() {
            view.omits_members = message.omits_members;
        }
        Ok(frame)
    }

    fn group(&mut self) -> Option<&mut GroupView> {
        let (Self::Snapshot(view) | Self::Resync(Some(view))) = self else { return None };
        let PrimitiveView::Group(view) = view else { return None };
        Some(view)
    }

    /// Returns the approximate memory of what the frame carries.
    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::Snapshot(view) | Self::Resync(Some(view)) => view.memory_bytes(),
            Self::Event(event) => event.memory_bytes(),
            Self::Chunk(page) => page.memory_bytes(),
            Self::Resync(None) | Self::Staleness(_) | Self::CaughtUp(_) | Self::ViewStart(_) => 0,
        }
    }
}

/// The frames that carry an item to another sidecar. Each is built when it is due.
pub(crate) struct ItemFrames {
    item: Option<WatchItem>,
    /// The last key that was sent.
    after: Arc<str>,
    owes_view_start: bool,
}

impl ItemFrames {
    pub(crate) fn new(item: WatchItem, reads_view_start: bool) -> Self {
        Self { item: Some(item), after: Arc::default(), owes_view_start: reads_view_start }
    }

    pub(crate) fn next(&mut self, scope: &WatchScope) -> Option<PeerWatchFrame> {
        if let WatchItem::Snapshot(PrimitiveView::Map(view)) | WatchItem::Resync(Some(PrimitiveView::Map(view))) =
            self.item.as_mut()?
        {
            let page = chunk(view, scope.prefix(), &self.after);
            if page.more && std::mem::take(&mut self.owes_view_start) {
                return Some(PeerWatchFrame::ViewStart(MapView { entries: Entries::default(), ..*view }));
            }
            if let Some((last, _)) = page.entries.last().filter(|_| page.more) {
                self.after = Arc::clone(last);
                view.entries.release_before(&*self.after);
                return Some(PeerWatchFrame::Chunk(page));
            }
            view.entries = page.entries.into_iter().collect();
        }

        Some(match self.item.take()? {
            WatchItem::Snapshot(view) => PeerWatchFrame::Snapshot(view),
            WatchItem::Resync(view) => PeerWatchFrame::Resync(view),
            WatchItem::Event(event) => PeerWatchFrame::Event(scope.narrow_event(Event::clone(&event))),
        })
    }
}

fn chunk(view: &MapView, prefix: &str, after: &str) -> EntryPage {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for (key, entry) in view.entries.range(prefix, after) {
        bytes += entry.memory_bytes(key);
        if bytes > VIEW_CHUNK_BYTES_MAX && !entries.is_empty() {
            return EntryPage { entries, more: true };
        }
        entries.push((Arc::clone(key), entry.clone()));
    }
    EntryPage { entries, more: false }
}

/// Adds the chunks that preceded a view to it.
pub(super) fn join_view(view: PrimitiveView, chunks: &mut Entries) -> PrimitiveView {
    let PrimitiveView::Map(mut view) = view else { return view };
    let mut entries = std::mem::take(chunks);
    entries.extend(view.entries.iter().map(|(key, entry)| (key.clone(), entry.clone())));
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
                Entry {
                    value: vec![number; VIEW_CHUNK_BYTES_MAX / 3].into(),
                    revision: Revision(number.into()),
                    task: None,
                },
            )
        };
        let entries: Entries = (0..8).map(entry).collect();
        let view = PrimitiveView::Map(MapView { entries, revision: Revision(9), last_event: EventId::default() });
        let mut item = ItemFrames::new(WatchItem::Snapshot(view.clone()), false);
        let mut frames: Vec<_> = std::iter::from_fn(|| item.next(&WatchScope::Whole)).collect();
        assert_eq!(frames.len(), 4);
        let Some(PeerWatchFrame::Snapshot(last)) = frames.pop() else { panic!("the view is last") };
        let mut chunks = Entries::default();
        for frame in frames {
            let PeerWatchFrame::Chunk(page) = frame else { panic!("{frame:?} is not a chunk") };
            chunks.extend(page.entries);
        }
        assert_eq!(join_view(last, &mut chunks), view);
        assert!(chunks.is_empty());
    }
}
