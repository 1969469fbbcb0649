//! Watches a primitive on a local replica or on another member's.
//!
//! A watch starts with a snapshot, so a late watcher knows the leader and the term at once (D2). Every event follows,
//! in order. When the replica lags or is unreachable, the watcher is notified that its view may be stale (S18), and the
//! watch resumes after the last event. If that event is too old, it resumes with a resync (D17). It also resyncs when
//! the partition has a new lineage, in which earlier positions mean nothing.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{GroupView, MapView, PrimitiveView, ShardsView, WatchScope};
use coterie_core::{
    ErrorCode, EventId, MemberName, PartitionId, Primitive, PrimitiveKind, QueueId, Rejection, routing,
};
use coterie_replication::{EncodedEvent, Partition, WatchItem};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::base::deadline::Deadline;
use crate::base::limits::{BACKOFF_MS_MIN, STALE_MS, WATCH_BACKOFF_MS_MAX, WATCH_RECONNECT_MS};
use crate::base::lineage::Lineage;
use crate::base::retry::random_between;
use crate::base::session_state::SessionState;
use crate::routing::router::Router;
pub use crate::routing::watch_sources::frames::PeerWatchFrame;
use crate::routing::watch_sources::inbox::{SourceEnd, SourceUpdate, ViewTurn};
use crate::routing::watch_sources::remote::{Subscription, WatchSubject};
use crate::routing::watch_sources::replica::{ReplicaUpdate, ReplicaWatch, ReplicaWatches, check_exists};
pub use crate::routing::watch_sources::view_rest::ViewRest;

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
            PrimitiveView::Map(_) | PrimitiveView::Lock(_) | PrimitiveView::Queue(_) | PrimitiveView::Shards(_) => None,
        })
    }

    /// Narrows this to an update of a group's shards. Returns `None` for any other view.
    pub fn shards(self) -> Option<WatchUpdate<ShardsView>> {
        self.map(|view| match view {
            PrimitiveView::Shards(view) => Some(view),
            PrimitiveView::Group(_) | PrimitiveView::Map(_) | PrimitiveView::Lock(_) | PrimitiveView::Queue(_) => None,
        })
    }

    /// Narrows this to an update of a map. Returns `None` for the view of another primitive.
    pub fn entries(self) -> Option<WatchUpdate<MapView>> {
        self.map(|view| match view {
            PrimitiveView::Map(view) => Some(view),
            PrimitiveView::Group(_) | PrimitiveView::Lock(_) | PrimitiveView::Queue(_) | PrimitiveView::Shards(_) => {
                None
            }
        })
    }
}

enum WatchSource {
    Local(ReplicaWatch),
    Remote(Subscription),
    /// The watch connects at this time, or at once.
    None(Option<Instant>),
}

/// A watch of one primitive.
pub struct Watch {
    router: Router,
    partition: PartitionId,
    primitive: Primitive,
    scope: WatchScope,
    /// The generation of the partition that `after` belongs to.
    generation: Option<u64>,
    /// The partition group's number of partitions when the watch first connected.
    partitions_per_set: Option<u32>,
    /// The last position that was reported.
    after: Option<EventId>,
    /// Whether the watcher was notified that its view is stale.
    is_stale: bool,
    gap: GapReport,
    source: WatchSource,
    connected_at: Instant,
    backoff_ms: u64,
    /// When the view counts as stale, unless a replica has accepted the watch by then.
    stale_at: Option<Instant>,
    /// What the next view must wait for.
    view_turn: Option<ViewTurn>,
    outlasts_denials: bool,
    paces_events: bool,
    /// The denial that has ended the watch.
    denial: Option<Box<Rejection>>,
}

/// What a watcher must still be sent after its position became void.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GapReport {
    Nothing,
    /// The new lineage, and then a resync.
    Lineage,
    Resync,
}

impl Router {
    /// Watches a primitive, once a replica has accepted that. Fails with `group_unknown` if there is no such group and
    /// `after` is `None`, with `forbidden`, and with `limit_reached`.
    pub async fn watch(
        &self,
        partition: &PartitionId,
        primitive: &Primitive,
        scope: WatchScope,
        after: Option<EventId>,
    ) -> Result<Watch, Rejection> {
        let mut watch = self.lazy_watch(partition, primitive, scope, after);
        let deadline = Deadline::for_request(&self.0.env);
        while !deadline.passed(&self.0.env) {
            match watch.read_source().await {
                SourceUpdate::Ended(
                    SourceEnd::GroupUnknown(rejection) | SourceEnd::Denied(rejection) | SourceEnd::Refused(rejection),
                ) => {
                    return Err(rejection);
                }
                SourceUpdate::Ended(_) => watch.disconnect(),
                _ => return Ok(Watch { stale_at: None, ..watch }),
            }
        }
        Err(Rejection::new(ErrorCode::NoQuorum, format!("no replica of partition {partition} responds")))
    }

    /// Returns a watch that connects when it is read, and keeps trying. `after` is of the current generation.
    pub fn lazy_watch(
        &self,
        partition: &PartitionId,
        primitive: &Primitive,
        scope: WatchScope,
        after: Option<EventId>,
    ) -> Watch {
        Watch {
            router: self.clone(),
            partition: partition.clone(),
            primitive: primitive.clone(),
            scope,
            generation: self.0.cluster_view.generation(partition),
            partitions_per_set: None,
            after,
            is_stale: false,
            gap: GapReport::Nothing,
            source: WatchSource::None(None),
            connected_at: Instant::now(),
            backoff_ms: BACKOFF_MS_MIN,
            stale_at: None,
            view_turn: None,
            outlasts_denials: false,
            paces_events: false,
            denial: None,
        }
    }

    /// Returns the name of this sidecar.
    pub fn sidecar(&self) -> &MemberName {
        &self.0.own
    }

    /// Returns the watches of the local replicas, which also serve other sidecars.
    pub(crate) fn replica_watches(&self) -> &ReplicaWatches {
        &self.0.replica_watches
    }
}

impl Watch {
    /// Makes the watch keep trying while it is denied. The watch of a claim must last as long as the claim's session.
    pub fn outlasting_denials(self) -> Self {
        Self { outlasts_denials: true, ..self }
    }

    /// Makes each event wait until the budget for answers has room for it. It waits in its backlog, which can be shed.
    pub fn pacing_events(self) -> Self {
        Self { paces_events: true, ..self }
    }

    /// Returns the denial that has ended the watch, if one has.
    pub fn into_denial(self) -> Option<Rejection> {
        self.denial.map(|denial| *denial)
    }

    /// Returns the watched part of the primitive.
    pub fn scope(&self) -> &WatchScope {
        &self.scope
    }

    /// Returns the lineage of the watched partition.
    pub fn lineage(&self) -> Lineage {
        self.router.0.cluster_view.lineage(&self.partition, self.generation.unwrap_or_default())
    }

    /// Returns the next update, or `None` once the group does not exist, the primitive belongs in another partition, or
    /// the watch is denied. Cancel-safe.
    pub async fn next(&mut self) -> Option<WatchUpdate> {
        loop {
            if self.gap == GapReport::Lineage {
                self.gap = GapReport::Resync;
                return Some(WatchUpdate::NewLineage(self.lineage()));
            }

            let update = match self.stale_at.filter(|_| !self.is_stale) {
                Some(at) => Box::pin(timeout_at(at, self.read_source())).await.unwrap_or(SourceUpdate::Stale(true)),
                None => self.read_source().await,
            };
            match update {
                SourceUpdate::Opened => self.stale_at = None,
                // A lagging replica's view would take the watcher back, and that replica has its events still to come.
                SourceUpdate::Item(WatchItem::Snapshot(view)) if Some(view.resume_after()) < self.after => {
                    (self.gap, self.source) = (GapReport::Nothing, WatchSource::None(None));
                }
                SourceUpdate::Item(item) => return Some(self.advance(item)),
                SourceUpdate::Stale(is_stale) if is_stale == self.is_stale => {}
                SourceUpdate::Stale(is_stale) => {
                    self.is_stale = is_stale;
                    let state = if is_stale { SessionState::Suspended } else { SessionState::Live };
                    return Some(WatchUpdate::Connection(state));
                }
                SourceUpdate::Ended(SourceEnd::Disconnected | SourceEnd::Refused(_)) => self.disconnect(),
                SourceUpdate::Ended(SourceEnd::Denied(rejection)) => {
                    self.disconnect();
                    if !self.outlasts_denials {
                        self.denial = Some(Box::new(rejection));
                        return None;
                    }
                }
                SourceUpdate::Ended(SourceEnd::LeaderMoved) => {
                    let backoff = self.next_backoff();
                    self.reconnect_after(backoff);
                }
                SourceUpdate::Ended(SourceEnd::Overflowed) => {
                    (self.gap, self.source) = (GapReport::Resync, WatchSource::None(None));
                }
                SourceUpdate::Ended(SourceEnd::ViewMustWait(turn)) => {
                    (self.view_turn, self.source) = (Some(turn), WatchSource::None(None));
                    if self.after.is_some() {
                        self.gap = GapReport::Resync;
                    }
                }
                SourceUpdate::Ended(SourceEnd::GroupUnknown(_)) => {
                    self.disconnect();
                    match self.gap {
                        GapReport::Nothing => return None,
                        GapReport::Lineage => {}
                        // This stands in for the resync until a replica has a view.
                        GapReport::Resync => return Some(WatchUpdate::Resync(None)),
                    }
                }
            }
        }
    }

    /// Takes what belongs to the view of a map that was just returned. Without its parts, a view from another sidecar may
    /// have only its first entries.
    pub fn take_view_rest(&self) -> Option<ViewRest> {
        let WatchSource::Remote(subscription) = &self.source else { return None };
        subscription.take_view_rest()
    }

    /// Returns whether the watch waits for the memory to receive its view.
    pub fn awaits_room(&self) -> bool {
        self.view_turn.is_some()
    }

    /// Moves a watch of the whole to the partition's leader, unless it reads a local replica. It loses no event.
    pub fn move_to_leader(&mut self) {
        self.scope = WatchScope::WholeFromLeader;
        if matches!(self.source, WatchSource::Remote(_)) {
            self.source = WatchSource::None(None);
        }
    }

    /// Reads the source, and connects if there is none. A new source first reports that it is open, or its end.
    async fn read_source(&mut self) -> SourceUpdate {
        loop {
            match &mut self.source {
                WatchSource::Local(watch) => {
                    let pace = self.paces_events.then_some(&self.router.0.env.budgets.answers);
                    return match watch.next(pace).await {
                        Some(ReplicaUpdate::Item(item)) => SourceUpdate::Item(item),
                        Some(ReplicaUpdate::Staleness(stale_ms)) => SourceUpdate::Stale(stale_ms > STALE_MS),
                        None => SourceUpdate::Ended(SourceEnd::Disconnected),
                    };
                }
                WatchSource::Remote(subscription) => return subscription.next(self.paces_events).await,
                WatchSource::None(Some(at)) => sleep_until(*at).await,
                WatchSource::None(None) => {}
            }

            self.source = match self.connect() {
                Ok(source) => source,
                Err(end) => return SourceUpdate::Ended(end),
            };
            if matches!(self.source, WatchSource::Local(_)) {
                return SourceUpdate::Opened;
            }
        }
    }

    /// Moves the position past an item. Turns the first view after a gap into a resync.
    fn advance(&mut self, item: WatchItem) -> WatchUpdate {
        self.view_turn = None;
        match &item {
            WatchItem::Snapshot(view) | WatchItem::Resync(Some(view)) => self.after = Some(view.resume_after()),
            WatchItem::Event(event) => self.after = Some(event.id),
            WatchItem::Resync(None) => {}
        }

        match (std::mem::replace(&mut self.gap, GapReport::Nothing), item) {
            (GapReport::Nothing, WatchItem::Snapshot(view)) => WatchUpdate::Snapshot(view),
            (_, WatchItem::Snapshot(view)) => WatchUpdate::Resync(Some(view)),
            (_, WatchItem::Resync(view)) => WatchUpdate::Resync(view),
            (_, WatchItem::Event(event)) => WatchUpdate::Event(event),
        }
    }

    /// Drops a source that has failed, perhaps for a whole fleet.
    fn disconnect(&mut self) {
        let backoff = self.next_backoff();
        self.reconnect_after(self.router.0.peers.spread().slot_after_election(backoff));
    }

    fn next_backoff(&mut self) -> Duration {
        let has_lasted =
            self.stale_at.is_none() && self.connected_at.elapsed() > Duration::from_millis(WATCH_BACKOFF_MS_MAX);
        self.backoff_ms = WATCH_BACKOFF_MS_MAX.min(2 * if has_lasted { BACKOFF_MS_MIN } else { self.backoff_ms });
        let backoff = Duration::from_millis(self.backoff_ms);
        random_between(&self.router.0.env, backoff / 2, backoff)
    }

    /// Drops the source, and sets the time of the next attempt.
    fn reconnect_after(&mut self, pause: Duration) {
        let now = Instant::now();
        self.source = WatchSource::None(Some(now + pause));
        // The wait for a slot makes the view stale only in a large fleet.
        let tolerated = self.router.0.peers.spread().period().min(Duration::from_millis(STALE_MS - WATCH_RECONNECT_MS));
        self.stale_at.get_or_insert(now + tolerated + Duration::from_millis(WATCH_RECONNECT_MS));
    }

    /// Switches to `generation`, and drops the position if it belongs to another one.
    fn follow_generation(&mut self, generation: u64) {
        if self.generation.replace(generation).is_some_and(|before| before != generation) {
            tracing::info!(partition = %self.partition, generation, "watched partition has a new lineage");
            (self.after, self.gap) = (None, GapReport::Lineage);
        }
    }

    /// Checks that the primitive still belongs in the watched partition. A watcher that resumes locates it again.
    fn check_partition(&mut self) -> Result<(), Rejection> {
        let Ok(view) = self.router.0.cluster_view.view() else { return Ok(()) };
        let Some(group) = view.registry.partition_groups.get(&self.partition.group) else { return Ok(()) };
        if *self.partitions_per_set.get_or_insert(group.partitions_per_set()) != group.partitions_per_set() {
            return Err(routing::re_created(&group.name));
        }

        // A queue lives in the partition of its group.
        let queue = QueueId::parse(&self.primitive.name).filter(|_| self.primitive.kind == PrimitiveKind::Queue);
        let located = queue.map_or_else(|| self.primitive.clone(), |queue| (&queue.group).into());
        routing::generation_of_route(&view.registry, &self.partition, std::iter::once(located)).map(drop)
    }

    fn connect(&mut self) -> Result<WatchSource, SourceEnd> {
        self.connected_at = Instant::now();
        if let Err(rejection) = self.check_partition() {
            self.gap = GapReport::Nothing;
            return Err(SourceEnd::GroupUnknown(rejection));
        }

        let present = self.router.0.cluster_view.generation(&self.partition);
        let local = self.router.0.partitions.get(&self.partition);
        // Skip a replica of an old generation, which is about to be removed.
        let local = local.filter(|local| present.is_none_or(|present| present == local.generation()));
        let local = local.filter(Partition::has_caught_up);
        if let Some(generation) = present.or(local.as_ref().map(Partition::generation)) {
            self.follow_generation(generation);
        }

        let (router, scope) = (&self.router.0, self.scope.clone());
        let after = self.after.filter(|_| self.gap == GapReport::Nothing);
        if let Some(local) = local {
            if self.after.is_none() && self.gap == GapReport::Nothing {
                check_exists(&local, &self.primitive).map_err(SourceEnd::GroupUnknown)?;
            }
            return Ok(WatchSource::Local(router.replica_watches.open(&local, &self.primitive, scope, after)));
        }

        let subject = WatchSubject {
            primitive: self.primitive.clone(),
            scope,
            partition: self.partition.clone(),
            generation: self.generation,
            fork_id: router.peers.fork().wire_id(),
        };
        let turn = self.view_turn.filter(|_| after.is_none());
        router.remote_watches.subscribe(subject, after, turn).map(WatchSource::Remote).ok_or(SourceEnd::Disconnected)
    }
}
