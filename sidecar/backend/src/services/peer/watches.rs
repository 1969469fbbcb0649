//! Serves the watches of other sidecars from a local replica.
//!
//! A stream starts with a view or the replayed events, and the replica's staleness. After that it carries only changes.

use std::collections::VecDeque;

use bytes::Bytes;
use coterie_core::command::{self, Event, EventKind, WatchScope};
use coterie_core::{ErrorCode, EventId, MemberId, MemberName, Primitive, PrimitiveKind, Revision, Token};
use coterie_env::{Budget, Charge};
use coterie_proto::peer;
use coterie_replication::{Partition, WatchItem};
use futures_util::stream::{self, Stream, StreamExt as _};
use tonic::Status;

use crate::base::grpc_streams;
use crate::base::limits::{ASSURED_WATCHES, OPEN_EIGHTHS_OF_WATCHES, SERVED_WATCH_BYTES};
use crate::base::metering::{Meter, charged};
use crate::base::rejections::no_room_to_open;
use crate::cluster::parts::{LocalSidecar, PeerNetwork};
use crate::routing::router::Router;
use crate::routing::watch::PeerWatchFrame;
use crate::routing::watch_sources::frames::ItemFrames;
use crate::routing::watch_sources::replica::{ReplicaUpdate, ReplicaWatch, check_exists};
use crate::transport::connection::Caller;
use crate::transport::fork::Fork;

pub(super) fn serve(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    router: &Router,
    caller: &Caller,
    meter: Meter,
    local: Partition,
    request: peer::WatchRequest,
) -> Result<impl Stream<Item = Bytes> + Send + use<>, Status> {
    if request.generation.is_some_and(|generation| generation != local.generation()) {
        return Err(Status::unavailable("the replica of this partition is of another generation"));
    }
    if !local.has_caught_up() {
        return Err(Status::unavailable("the replica of this partition has not caught up yet"));
    }
    let fork = network.peers.fork().clone();
    if !fork.accepts(request.fork_id) {
        return Err(Status::unavailable("this member belongs to another fork of the management group"));
    }

    let primitive = Primitive::parse(&request.key)
        .ok_or_else(|| Status::invalid_argument("the key is not a primitive's kind and name"))?;
    // The watches of other primitives may be those of claims, which would be lost without them.
    let open = &sidecar.env.budgets.open;
    if primitive.kind == PrimitiveKind::Map
        && !caller.watches.has_room()
        && !open.is_below_eighths(OPEN_EIGHTHS_OF_WATCHES)
    {
        let no_room = no_room_to_open(ErrorCode::LimitReached, open);
        let message = format!("each sidecar is limited to {ASSURED_WATCHES} watches, because {no_room}");
        return Err(Status::resource_exhausted(message));
    }
    let after = if request.after.is_empty() {
        check_exists(&local, &primitive).map_err(|rejection| Status::not_found(rejection.message))?;
        None
    } else {
        let after = command::decode::<EventId>("event ID", &request.after);
        Some(after.map_err(|error| Status::invalid_argument(error.to_string()))?)
    };

    let scope = scope_of(&request, primitive.kind);
    let mut watch = router.replica_watches().open(&local, &primitive, scope.clone(), after);
    let (items, revision) = watch.drain();
    let served = Box::new(ServedWatch {
        local,
        watch,
        scope,
        first: items.into(),
        caught_up: request.wants_caught_up.then_some(revision),
        sending: None,
        sidecar: MemberName(request.watcher),
        reads_view_start: request.reads_view_start,
        fork,
        callers_fork: request.fork_id,
        answers: caller.answers.clone(),
        views: caller.views.clone(),
        unsent_chunk: None,
        meter,
        _charge: caller.watches.charge(SERVED_WATCH_BYTES),
    });

    let frames = stream::unfold(served, |mut served| async move { Some((served.next().await?, served)) });
    Ok(frames.take_until(sidecar.stopping().cancelled_owned()))
}

fn scope_of(request: &peer::WatchRequest, kind: PrimitiveKind) -> WatchScope {
    match kind {
        PrimitiveKind::Map => WatchScope::of_prefix(&request.prefix),
        PrimitiveKind::Lock => request.token.map_or(WatchScope::Whole, |token| WatchScope::Token(Token(token))),
        PrimitiveKind::Group if request.shards => WatchScope::Shards,
        PrimitiveKind::Group if request.election => WatchScope::Election,
        PrimitiveKind::Group if request.own_members => WatchScope::Sidecar(MemberName(request.watcher.clone())),
        PrimitiveKind::Group => request.shards_of.map_or(WatchScope::Whole, |id| WatchScope::ShardsOf(MemberId(id))),
        PrimitiveKind::Queue => WatchScope::Whole,
    }
}

struct ServedWatch {
    local: Partition,
    watch: ReplicaWatch,
    scope: WatchScope,
    /// The view or the replayed events, which reach the revision `caught_up`.
    first: VecDeque<WatchItem>,
    caught_up: Option<Revision>,
    sending: Option<Box<ItemFrames>>,
    /// The caller.
    sidecar: MemberName,
    reads_view_start: bool,
    fork: Fork,
    callers_fork: u64,
    answers: Budget,
    views: Budget,
    /// Counts the chunk that is on its way, while a view is sent in chunks.
    unsent_chunk: Option<Budget>,
    meter: Meter,
    _charge: Charge,
}

impl ServedWatch {
    /// Returns the next frame. It is encoded only once the caller's budget has room for it.
    async fn next(&mut self) -> Option<Bytes> {
        let frame = Box::new(self.next_frame().await?);
        let is_chunk = matches!(*frame, PeerWatchFrame::Chunk(_));
        let bytes = match self.unsent_chunk.take().or_else(|| is_chunk.then(|| Budget::new(1))) {
            Some(unsent) => {
                let bytes = Box::pin(self.encode_chunk(*frame, &unsent)).await;
                self.unsent_chunk = is_chunk.then_some(unsent);
                bytes
            }
            None => {
                // An event has waited in its backlog.
                if !matches!(*frame, PeerWatchFrame::Event(_)) {
                    self.answers.room_for(frame.memory_bytes()).await;
                }
                grpc_streams::frame(&frame.encode())
            }
        };
        self.fork.accepts(self.callers_fork).then_some(bytes)
    }

    /// A view may wait long for its watcher. So it has one chunk on its way, and that holds up no answer or event.
    async fn encode_chunk(&self, chunk: PeerWatchFrame, unsent: &Budget) -> Bytes {
        unsent.room().await;
        self.views.room().await;
        self.meter.charge_elsewhere(charged(grpc_streams::frame(&chunk.encode()), unsent), &self.views)
    }

    async fn next_frame(&mut self) -> Option<PeerWatchFrame> {
        loop {
            if let Some(frame) = self.sending.as_mut().and_then(|frames| frames.next(&self.scope)) {
                return Some(frame);
            }
            self.sending = None;

            if let Some(WatchItem::Event(event)) = self.first.front() {
                self.answers.room_for(event.memory_bytes()).await;
            }
            let item = match self.first.pop_front() {
                Some(item) => item,
                None => {
                    self.first = VecDeque::new();
                    if let Some(revision) = self.caught_up.take() {
                        return Some(PeerWatchFrame::CaughtUp(revision));
                    }
                    match self.watch.next(Some(&self.answers)).await? {
                        ReplicaUpdate::Item(item) => item,
                        ReplicaUpdate::Staleness(stale_ms) => return Some(PeerWatchFrame::Staleness(stale_ms)),
                    }
                }
            };
            if !matches!(&item, WatchItem::Event(event) if self.is_delivered_elsewhere(event)) {
                self.sending = Some(Box::new(ItemFrames::new(item, self.reads_view_start)));
            }
        }
    }

    fn is_delivered_elsewhere(&self, event: &Event) -> bool {
        matches!(event.kind, EventKind::Queue(_))
            && self.local.with_machine(|machine| machine.is_delivered_elsewhere(event, &self.sidecar))
    }
}
