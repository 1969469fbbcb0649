//! Watches a primitive on a local replica or on another member's.
//!
//! A watch starts with a snapshot, so a late watcher knows the leader and the term at once (D2). Every event follows,
//! in order. When the replica lags or is unreachable, the watcher is notified that its view may be stale (S18), and the
//! watch resumes after the last event. If that event is too old, it resumes with a resync (D17). It also resyncs when
//! the partition has a new lineage, in which earlier positions mean nothing.
//!
//! Between sidecars, the view of a map is sent in chunks, one per message. The last message is the view itself.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{self, Entries, EntryPage, Event, GroupView, MapView, PrimitiveView};
use coterie_core::limits::PAGE_BYTES_MAX;
use coterie_core::machine::Machine;
use coterie_core::{ErrorCode, EventId, MemberName, PartitionId, Primitive, PrimitiveKind, Rejection};
use coterie_proto::peer;
use coterie_replication::{EncodedEvent, Partition, WatchItem, Watcher};
use futures_util::stream::{self, Stream};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, Sleep};

use crate::base::deadline::Deadline;
use crate::base::limits;
use crate::base::lineage::Lineage;
use crate::base::session_state::SessionState;
use crate::routing::router::Router;
use crate::transport::client::to_wire;

/// One update of a watch.
#[derive(Clone, Debug)]
pub enum WatchUpdate<V = PrimitiveView> {
    /// The primitive's current state. Sent once, first.
    Snapshot(V),
    /// Events may have been skipped. Holds the primitive's current state, or `None` if it is gone.
    Resync(Option<V>),
    /// A change.
    Event(Arc<EncodedEvent>),
    /// Whether the view is up to date.
    Connection(SessionState),
    /// The partition has a new lineage: all earlier positions are void, and a resync follows.
    NewLineage(Lineage),
}

impl<V> WatchUpdate<V> {
    /// Converts the view. Returns `None` if the conversion does.
    fn map<U>(self, convert: impl FnOnce(V) -> Option<U>) -> Option<WatchUpdate<U>> {
        Some(match self {
            Self::Snapshot(view) => WatchUpdate::Snapshot(convert(view)?),
            Self::Resync(Some(view)) => WatchUpdate::Resync(Some(convert(view)?)),
            Self::Resync(None) => WatchUpdate::Resync(None),
            Self::Event(event) => WatchUpdate::Event(event),
            Self::Connection(state) => WatchUpdate::Connection(state),
            Self::NewLineage(lineage) => WatchUpdate::NewLineage(lineage),
        })
    }
}

impl WatchUpdate {
    /// Narrows this to an update of a group. Returns `None` for the view of another primitive.
    pub fn group(self) -> Option<WatchUpdate<GroupView>> {
        self.map(|view| match view {
            PrimitiveView::Group(view) => Some(view),
            PrimitiveView::Map(_) | PrimitiveView::Lock(_) | PrimitiveView::Queue(_) => None,
        })
    }

    /// Narrows this to an update of a map. Returns `None` for the view of another primitive.
    pub fn entries(self) -> Option<WatchUpdate<MapView>> {
        self.map(|view| match view {
            PrimitiveView::Map(view) => Some(view),
            PrimitiveView::Group(_) | PrimitiveView::Lock(_) | PrimitiveView::Queue(_) => None,
        })
    }
}

/// One frame of a watch between sidecars.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PeerWatchFrame {
    /// See [`WatchUpdate::Snapshot`].
    Snapshot(PrimitiveView),
    /// See [`WatchUpdate::Resync`].
    Resync(Option<PrimitiveView>),
    /// See [`WatchUpdate::Event`].
    Event(Event),
    /// Milliseconds since the replica last had all that its leader had committed.
    Staleness(u64),
    /// A chunk of entries of the map whose view follows.
    Chunk(EntryPage),
}

impl PeerWatchFrame {
    /// Returns the frames that carry an item to another sidecar.
    pub fn from_item(item: WatchItem) -> Vec<Self> {
        let mut frames = Vec::new();
        let last = match item {
            WatchItem::Snapshot(view) => Self::Snapshot(split_view(view, &mut frames)),
            WatchItem::Resync(view) => Self::Resync(view.map(|view| split_view(view, &mut frames))),
            WatchItem::Event(event) => Self::Event(Event::clone(&event)),
        };
        frames.push(last);
        frames
    }
}

/// Moves entries from a large view into chunks until the rest fits one message.
fn split_view(view: PrimitiveView, chunks: &mut Vec<PeerWatchFrame>) -> PrimitiveView {
    let PrimitiveView::Map(view) = view else { return view };
    let MapView { entries, revision, last_event } = view;
    let (mut page, mut bytes) = (EntryPage::default(), 0);
    for (key, entry) in entries.iter() {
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
fn join_view(view: PrimitiveView, chunks: &mut Entries) -> PrimitiveView {
    let PrimitiveView::Map(mut view) = view else { return view };
    let mut entries = std::mem::take(chunks);
    entries.extend(view.entries.iter().map(|(key, entry)| (key.clone(), entry.clone())));
    view.entries = entries;
    PrimitiveView::Map(view)
}

/// Returns the next item of a watch that concerns `sidecar`. Without this filter, each of a queue's sidecars would be
/// sent the tasks of all of them. Cancel-safe.
pub async fn next_item_for(
    sidecar: Option<&MemberName>,
    watcher: &mut Watcher,
    local: &Partition,
) -> Option<WatchItem> {
    loop {
        match (watcher.next().await?, sidecar) {
            (WatchItem::Event(event), Some(sidecar))
                if event.primitive.kind == PrimitiveKind::Queue
                    && local.with_machine(|machine| machine.is_delivered_elsewhere(&event, sidecar)) => {}
            (item, _) => return Some(item),
        }
    }
}

/// Checks that a watch can start with a snapshot of the primitive.
pub fn check_exists(machine: &Machine, primitive: &Primitive) -> Result<(), Rejection> {
    match machine.view(primitive) {
        Some(_) => Ok(()),
        None => Err(Rejection::new(ErrorCode::GroupUnknown, format!("there is no group `{}`", primitive.name))),
    }
}

enum WatchConnection {
    Local(Partition, Watcher),
    Remote(Box<tonic::Streaming<peer::WatchFrame>>, Entries),
    None,
}

/// How far a watch has come. Another watch can [resume](Router::resume_watch) from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchCursor {
    /// The generation of the partition that `after` belongs to; `None` until a replica is found.
    pub generation: Option<u64>,
    /// The last position that was reported.
    pub after: Option<EventId>,
    /// Whether the watcher was notified that its view is stale.
    pub is_stale: bool,
}

/// A watch of one primitive.
pub struct Watch {
    router: Router,
    partition: PartitionId,
    primitive: Primitive,
    cursor: WatchCursor,
    /// What the watcher must still be sent after a change of lineage.
    lineage_change: LineageChange,
    /// The time of the next staleness check.
    staleness_check: Pin<Box<Sleep>>,
    round: usize,
    source: WatchConnection,
}

/// The progress of reporting a new lineage to the watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LineageChange {
    Unchanged,
    /// The notification comes next.
    NotifyNext,
    /// The resync comes next.
    ResyncNext,
}

impl Router {
    /// Watches a primitive. Fails with `group_unknown` if there is no such group and `after` is `None`.
    pub async fn watch(
        &self,
        partition: &PartitionId,
        primitive: &Primitive,
        after: Option<EventId>,
    ) -> Result<Watch, Rejection> {
        let cursor = WatchCursor { generation: None, after, is_stale: false };
        let mut watch = Watch::new(self, partition.clone(), primitive.clone(), cursor);
        let deadline = Deadline::for_request(&self.0.env);
        while let Err(rejection) = watch.connect().await {
            if rejection.code != ErrorCode::NoQuorum || deadline.passed(&self.0.env) {
                return Err(rejection);
            }
            tokio::time::sleep(Duration::from_millis(limits::BACKOFF_MS_MAX)).await;
        }
        Ok(watch)
    }

    /// Continues where another watch stopped, as that watch would have after losing its replica.
    pub async fn resume_watch(&self, partition: PartitionId, primitive: Primitive, cursor: WatchCursor) -> Watch {
        let mut watch = Watch::new(self, partition, primitive, cursor);
        // After a failure, `next` reports a stale view and reconnects.
        let _ = watch.connect().await;
        watch
    }

    /// Returns the cursor of a watch that starts after `after` in the partition's current generation.
    pub fn watch_cursor(&self, partition: &PartitionId, after: EventId) -> WatchCursor {
        WatchCursor { generation: self.0.cluster_view.generation(partition), after: Some(after), is_stale: false }
    }

    /// Returns the lineage that a cursor belongs to.
    pub fn cursor_lineage(&self, partition: &PartitionId, cursor: WatchCursor) -> Lineage {
        self.0.cluster_view.lineage(partition, cursor.generation.unwrap_or_default())
    }
}

impl Watch {
    fn new(router: &Router, partition: PartitionId, primitive: Primitive, cursor: WatchCursor) -> Self {
        let staleness_check = Box::pin(tokio::time::sleep_until(Instant::now()));
        let (lineage_change, source) = (LineageChange::Unchanged, WatchConnection::None);
        Self { router: router.clone(), partition, primitive, cursor, lineage_change, staleness_check, round: 0, source }
    }

    /// Returns how far this watch has come.
    pub fn cursor(&self) -> WatchCursor {
        self.cursor
    }

    /// Returns the lineage of the watched partition.
    pub fn lineage(&self) -> Lineage {
        self.router.cursor_lineage(&self.partition, self.cursor)
    }

    /// Returns the next update, or `None` once the group does not exist.
    pub async fn next(&mut self) -> Option<WatchUpdate> {
        loop {
            if self.lineage_change == LineageChange::NotifyNext {
                self.lineage_change = LineageChange::ResyncNext;
                return Some(WatchUpdate::NewLineage(self.lineage()));
            }
            // Check on a timer and not for each event, because it queries Raft.
            if Instant::now() >= self.staleness_check.deadline() {
                let next = Instant::now() + Duration::from_millis(limits::STALENESS_TICK_MS);
                self.staleness_check.as_mut().reset(next);
                let silent_ms = match &self.source {
                    WatchConnection::Local(partition, _) => Some(partition.stale_ms()),
                    WatchConnection::None => Some(u64::MAX),
                    WatchConnection::Remote(..) => None,
                };
                if let Some(item) = silent_ms.and_then(|silent_ms| self.staleness(silent_ms)) {
                    return Some(item);
                }
            }
            let item = match &mut self.source {
                WatchConnection::Local(_, watcher) => match watcher.try_next() {
                    Some(item) => item.map(item_of),
                    None => tokio::select! {
                        item = watcher.next() => item.map(item_of),
                        () = &mut self.staleness_check => continue,
                    },
                },
                WatchConnection::Remote(frames, chunks) => match frames.message().await {
                    Ok(Some(frame)) => match command::decode::<PeerWatchFrame>("watch frame", &frame.frame) {
                        Ok(PeerWatchFrame::Staleness(silent_ms)) => {
                            if silent_ms > limits::STALE_REPLICA_SWITCH_MS {
                                self.source = WatchConnection::None;
                            }
                            match self.staleness(silent_ms) {
                                Some(item) => return Some(item),
                                None => continue,
                            }
                        }
                        Ok(PeerWatchFrame::Chunk(page)) => {
                            chunks.extend(page.entries);
                            continue;
                        }
                        Ok(PeerWatchFrame::Snapshot(view)) => Some(WatchUpdate::Snapshot(join_view(view, chunks))),
                        Ok(PeerWatchFrame::Resync(view)) => {
                            Some(WatchUpdate::Resync(view.map(|view| join_view(view, chunks))))
                        }
                        Ok(PeerWatchFrame::Event(event)) => {
                            Some(WatchUpdate::Event(Arc::new(EncodedEvent::new(event))))
                        }
                        Err(error) => {
                            tracing::warn!(%error, "watch frame could not be decoded, reconnecting");
                            None
                        }
                    },
                    Ok(None) | Err(_) => None,
                },
                WatchConnection::None => {
                    self.staleness_check.as_mut().await;
                    if self.connect().await.is_err_and(|rejection| rejection.code == ErrorCode::GroupUnknown) {
                        match self.lineage_change {
                            LineageChange::Unchanged => return None,
                            LineageChange::NotifyNext => {}
                            // This stands in for the resync until a replica has a view.
                            LineageChange::ResyncNext => return Some(WatchUpdate::Resync(None)),
                        }
                    }
                    continue;
                }
            };
            match item {
                Some(item) => return Some(self.advance(item)),
                None => self.source = WatchConnection::None,
            }
        }
    }

    /// Turns the watch of a group into a stream of its items.
    pub fn into_group_stream(self) -> impl Stream<Item = WatchUpdate<GroupView>> {
        stream::unfold(self, |mut watch| async move { Some((watch.next().await?.group()?, watch)) })
    }

    /// Moves the cursor past an update. Turns the first view of a new lineage into a resync.
    fn advance(&mut self, item: WatchUpdate) -> WatchUpdate {
        match &item {
            WatchUpdate::Snapshot(view) | WatchUpdate::Resync(Some(view)) => {
                self.cursor.after = Some(view.resume_after())
            }
            WatchUpdate::Event(event) => self.cursor.after = Some(event.id),
            WatchUpdate::Resync(None) | WatchUpdate::Connection(_) | WatchUpdate::NewLineage(_) => {}
        }
        let view = match (self.lineage_change, item) {
            (LineageChange::ResyncNext, WatchUpdate::Snapshot(view)) => Some(view),
            (LineageChange::ResyncNext, WatchUpdate::Resync(view)) => view,
            (_, item) => return item,
        };
        self.lineage_change = LineageChange::Unchanged;
        WatchUpdate::Resync(view)
    }

    /// Returns an update if the view has just become stale, or fresh again.
    fn staleness(&mut self, silent_ms: u64) -> Option<WatchUpdate> {
        let stale = silent_ms > limits::STALE_MS;
        if stale == self.cursor.is_stale {
            return None;
        }
        self.cursor.is_stale = stale;
        Some(WatchUpdate::Connection(if stale { SessionState::Suspended } else { SessionState::Live }))
    }

    /// Switches to `generation`, and drops the position if it belongs to another one.
    fn follow_generation(&mut self, generation: u64) {
        if self.cursor.generation.replace(generation).is_some_and(|before| before != generation) {
            tracing::info!(partition = %self.partition, generation, "watched partition has a new lineage");
            self.cursor.after = None;
            self.lineage_change = LineageChange::NotifyNext;
        }
    }

    async fn connect(&mut self) -> Result<(), Rejection> {
        let present = self.router.0.cluster_view.generation(&self.partition);
        let local = self.router.0.partitions.get(&self.partition);
        // Skip a replica of an old generation, which is about to be removed.
        let local = local.filter(|local| present.is_none_or(|present| present == local.generation()));
        let local = local.filter(Partition::has_caught_up);
        if let Some(local) = local {
            self.follow_generation(local.generation());
            if self.cursor.after.is_none() && self.lineage_change == LineageChange::Unchanged {
                local.with_machine(|machine| check_exists(machine, &self.primitive))?;
            }
            let watcher = local.watch(&self.primitive, self.cursor.after);
            self.source = WatchConnection::Local(local, watcher);
            return Ok(());
        }
        if let Some(present) = present {
            self.follow_generation(present);
        }
        let replicas = self.router.0.cluster_view.replicas(&self.partition);
        let unreachable =
            || Rejection::new(ErrorCode::NoQuorum, format!("no replica of partition {} responds", self.partition));
        let member = replicas.get(self.round % replicas.len().max(1)).ok_or_else(unreachable)?;
        self.round += 1;
        let mut client = self.router.0.peers.client(member)?;
        let request = peer::WatchRequest {
            generation: self.cursor.generation,
            partition: Some(to_wire(&self.partition)),
            key: self.primitive.to_string(),
            after: self.cursor.after.map(|after| command::encode(&after).into()).unwrap_or_default(),
            side: self.router.0.peers.fork().epoch_id(),
            watcher: self.router.0.own.0.clone(),
        };
        let limit = Duration::from_millis(limits::ATTEMPT_MS_MAX);
        match tokio::time::timeout(limit, client.watch(request)).await {
            Ok(Ok(frames)) => {
                self.source = WatchConnection::Remote(Box::new(frames.into_inner()), Entries::default());
                Ok(())
            }
            Ok(Err(status)) if status.code() == tonic::Code::NotFound => {
                Err(Rejection::new(ErrorCode::GroupUnknown, status.message()))
            }
            Ok(Err(_)) | Err(_) => Err(unreachable()),
        }
    }
}

fn item_of(item: WatchItem) -> WatchUpdate {
    match item {
        WatchItem::Snapshot(view) => WatchUpdate::Snapshot(view),
        WatchItem::Resync(view) => WatchUpdate::Resync(view),
        WatchItem::Event(event) => WatchUpdate::Event(event),
    }
}

#[cfg(test)]
mod tests {
    use coterie_core::Revision;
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
        let mut frames = PeerWatchFrame::from_item(WatchItem::Snapshot(view.clone()));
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
