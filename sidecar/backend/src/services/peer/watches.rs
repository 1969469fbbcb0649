//! Serves the watches of other sidecars from a local replica.
//!
//! A stream starts with a view or the replayed events, and the replica's staleness. After that it carries only changes.

use coterie_core::command::{self, Event, EventKind, QueueEvent, WatchScope};
use coterie_core::{EventId, MemberId, MemberName, Primitive, PrimitiveKind, Token};
use coterie_proto::peer;
use coterie_replication::{Partition, WatchItem};
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tonic::Status;

use crate::cluster::context::ClusterContext;
use crate::routing::watch::PeerWatchFrame;
use crate::routing::watch_sources::replica::{ReplicaUpdate, ReplicaWatch, check_exists};
use crate::transport::fork::Fork;

pub(super) type WatchFrames = BoxStream<'static, Result<peer::WatchFrame, Status>>;

pub(super) fn serve(
    context: &ClusterContext,
    local: Partition,
    request: peer::WatchRequest,
) -> Result<WatchFrames, Status> {
    if request.generation.is_some_and(|generation| generation != local.generation()) {
        return Err(Status::unavailable("the replica of this partition is of another generation"));
    }
    if !local.has_caught_up() {
        return Err(Status::unavailable("the replica of this partition has not caught up yet"));
    }
    let fork = context.peers().fork().clone();
    if !fork.accepts(request.side) {
        return Err(Status::unavailable("this member belongs to another fork of the management group"));
    }

    let primitive = Primitive::parse(&request.key)
        .ok_or_else(|| Status::invalid_argument("the key is not a primitive's kind and name"))?;
    let after = if request.after.is_empty() {
        check_exists(&local, &primitive).map_err(|rejection| Status::not_found(rejection.message))?;
        None
    } else {
        let after = command::decode::<EventId>("event ID", &request.after);
        Some(after.map_err(|error| Status::invalid_argument(error.to_string()))?)
    };

    let scope = scope_of(&request, primitive.kind);
    let mut watch = context.router().replica_watches().open(&local, &primitive, scope.clone(), after);
    let (items, revision) = watch.drain();
    let sidecar = Some(MemberName(request.watcher)).filter(|name| !name.0.is_empty());
    let (reads_details, callers_fork) = (request.reads_details, request.side);
    let served = Box::new(ServedWatch { local, watch, scope, sidecar, reads_details, fork, callers_fork });
    let caught_up = request.wants_caught_up.then_some(PeerWatchFrame::CaughtUp(revision));
    let first: Vec<_> = items.into_iter().flat_map(|item| served.frames(item)).chain(caught_up).collect();

    let later = stream::unfold(served, |mut served| async move { Some((served.next().await?, served)) });
    let frames = stream::iter([first]).chain(later).flat_map(stream::iter);
    let encoded = frames.map(|frame| Ok(frame.encode()));
    Ok(encoded.take_until(context.stopping().cancelled_owned()).boxed())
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
    /// The caller. The first release does not name itself.
    sidecar: Option<MemberName>,
    reads_details: bool,
    fork: Fork,
    callers_fork: u64,
}

impl ServedWatch {
    async fn next(&mut self) -> Option<Vec<PeerWatchFrame>> {
        let frames = match self.watch.next().await? {
            ReplicaUpdate::Item(item) => self.frames(item),
            ReplicaUpdate::Staleness(stale_ms) => vec![PeerWatchFrame::Staleness(stale_ms)],
        };
        self.fork.accepts(self.callers_fork).then_some(frames)
    }

    /// Returns the frames of an item; none for a task that is delivered on another sidecar.
    fn frames(&self, item: WatchItem) -> Vec<PeerWatchFrame> {
        match &item {
            WatchItem::Event(event) if self.is_delivered_elsewhere(event) => Vec::new(),
            _ => PeerWatchFrame::from_item(item, &self.scope),
        }
    }

    fn is_delivered_elsewhere(&self, event: &Event) -> bool {
        let EventKind::Queue(change) = &event.kind else { return false };
        // An older sidecar may share its name with the one that has asked for details.
        let is_unreadable = !self.reads_details && matches!(change, QueueEvent::DeliveredWithDetails(..));
        let is_elsewhere = |sidecar| self.local.with_machine(|machine| machine.is_delivered_elsewhere(event, sidecar));
        is_unreadable || self.sidecar.as_ref().is_some_and(is_elsewhere)
    }
}
