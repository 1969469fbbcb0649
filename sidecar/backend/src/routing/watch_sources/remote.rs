//! Opens watches at other members, a few at a time, and reads them whatever the local watchers do: each unread stream
//! would fill its window of a megabyte. Only a view in parts waits for its watcher, and has reserved that memory.

use std::collections::BTreeMap;
use std::future::pending;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::command::{self, WatchScope};
use coterie_core::{ErrorCode, EventId, MemberName, PartitionId, Primitive, PrimitiveKind, Rejection};
use coterie_env::{Budget, Env};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use coterie_replication::Backlog;
use futures_util::stream::{self, TryStreamExt as _};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::frames::PeerWatchFrame;
use super::inbox::{Inbox, SourceEnd, SourceUpdate, ViewTurn};
use super::incoming_view::{IncomingView, ViewBudgets};
use super::upstream::{UpstreamBudgets, UpstreamInput, UpstreamRequest, Upstreams};
use super::view_rest::ViewRest;
use crate::base::grpc_streams::Messages;
use crate::base::limits::{
    FAILED_REPLICA_MS, STALE_MS, STALE_REPLICA_SWITCH_MS, WATCH_OPENS_MAX, WATCHED_ENTRIES_BYTES_MAX,
};
use crate::base::retry::random_between;
use crate::routing::cluster_view::ClusterView;
use crate::transport::WATCH_PATH;
use crate::transport::client::{Peers, to_wire};

/// Frames that an upstream reads before its watchers run, so that a burst overflows none that keeps up.
const FRAMES_AT_ONCE: usize = 64;
/// The same for their size.
const BYTES_AT_ONCE: usize = 256 * 1024;

/// What watchers must have in common to share a stream.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WatchSubject {
    pub(crate) primitive: Primitive,
    pub(crate) scope: WatchScope,
    pub(crate) partition: PartitionId,
    pub(crate) generation: Option<u64>,
    pub(crate) fork_id: u64,
}

/// This sidecar's watches at other members. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RemoteWatches(Arc<Inner>);

struct Inner {
    env: Env,
    own: MemberName,
    peers: Peers,
    cluster_view: ClusterView,
    budgets: UpstreamBudgets,
    views: ViewBudgets,
    /// The turns to open a watch. Those of maps, which may be thousands, do not hold up those that claims need.
    map_opens: Semaphore,
    other_opens: Semaphore,
    table: Mutex<UpstreamTable>,
}

#[derive(Default)]
struct UpstreamTable {
    upstreams: BTreeMap<Arc<WatchSubject>, Upstreams>,
    last_id: u64,
    /// The size of the events since slow watchers were last shed.
    received_bytes: usize,
    /// When replicas last failed a watch or were stale.
    failures: BTreeMap<(PartitionId, MemberName), Instant>,
}

/// One watcher's share of an upstream.
pub(crate) struct Subscription {
    watches: RemoteWatches,
    subject: Arc<WatchSubject>,
    id: u64,
    inbox: Arc<Inbox>,
}

impl Subscription {
    /// Waits for the next update. The first is [`SourceUpdate::Opened`] or the end. Cancel-safe.
    pub(crate) async fn next(&self, paces_events: bool) -> SourceUpdate {
        self.inbox.next(&self.watches.0.env.budgets.answers, paces_events).await
    }

    pub(crate) fn take_view_rest(&self) -> Option<ViewRest> {
        self.inbox.take_view_rest()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.watches.change(&self.subject, |upstreams| upstreams.remove(self.id));
    }
}

impl RemoteWatches {
    pub(crate) fn new(env: &Env, own: MemberName, peers: Peers, cluster_view: ClusterView) -> Self {
        let copies = Budget::new(WATCHED_ENTRIES_BYTES_MAX.min(env.budgets.views.size()));
        let budgets = UpstreamBudgets { events: env.budgets.events.clone(), copies };
        let [map_opens, other_opens] = [WATCH_OPENS_MAX; 2].map(Semaphore::new);
        let (env, views, table) = (env.clone(), ViewBudgets::new(&env.budgets.views), Mutex::default());
        Self(Arc::new(Inner { env, own, peers, cluster_view, budgets, views, map_opens, other_opens, table }))
    }

    /// Subscribes to the events after `after`, or to a snapshot and the events after it. Returns `None` if no replica is
    /// known. The snapshot of a map first waits for `turn`.
    pub(crate) fn subscribe(
        &self,
        subject: WatchSubject,
        after: Option<EventId>,
        turn: Option<ViewTurn>,
    ) -> Option<Subscription> {
        let leader = self.0.cluster_view.leader(&subject.partition).map(|leading| leading.member);
        let member =
            self.choose_replica(&subject.partition, leader.as_ref().filter(|_| subject.scope.prefers_leader()))?;
        let (subject, inbox) = (Arc::new(subject), Arc::<Inbox>::default());

        let mut table = self.table();
        table.last_id += 1;
        let id = table.last_id;
        let request = table.upstreams.entry(Arc::clone(&subject)).or_default().add(
            id,
            Arc::clone(&inbox),
            after,
            member,
            turn == Some(ViewTurn::Parts),
        );
        drop(table);

        if let Some(request) = request {
            let reader = UpstreamReader { watches: self.clone(), subject: Arc::clone(&subject), id, request, turn };
            self.0.env.spawn.spawn("watch-upstream", Box::pin(reader.run(leader)));
        }
        Some(Subscription { watches: self.clone(), subject, id, inbox })
    }

    /// Chooses among the replicas that have not failed lately, or else the one that failed longest ago. After
    /// `preferred`, each sidecar has its own order, so that it needs few connections and a fleet spreads evenly.
    fn choose_replica(&self, partition: &PartitionId, preferred: Option<&MemberName>) -> Option<MemberName> {
        let replicas = self.0.cluster_view.replicas(partition);
        let failures = &mut self.table().failures;
        failures.retain(|_, at| at.elapsed() < Duration::from_millis(FAILED_REPLICA_MS));
        replicas.into_iter().min_by_key(|member| {
            let failed_at = failures.get(&(partition.clone(), member.clone())).copied();
            let order = BuildHasherDefault::<DefaultHasher>::new().hash_one((&self.0.own.0, &member.0));
            (failed_at, Some(member) != preferred, order)
        })
    }

    fn change(&self, subject: &WatchSubject, change: impl FnOnce(&mut Upstreams)) {
        let mut table = self.table();
        let Some(upstreams) = table.upstreams.get_mut(subject) else { return };
        change(upstreams);
        if upstreams.is_empty() {
            table.upstreams.remove(subject);
        }
    }

    /// Drops the backlogs of the slowest watchers if the budget has no room for an event of this size.
    fn make_room(&self, event_bytes: usize) {
        let budget = &self.0.budgets.events;
        if budget.has_room() {
            return;
        }

        // Shedding visits every watcher.
        let mut table = self.table();
        table.received_bytes += event_bytes;
        if table.received_bytes > budget.size() / 16 {
            table.received_bytes = 0;
            let inboxes = table.upstreams.values().flat_map(Upstreams::inboxes);
            Backlog::shed(budget, inboxes.map(|inbox| (inbox.backlog_bytes(), inbox)), |inbox| inbox.overflow());
        }
    }

    fn table(&self) -> MutexGuard<'_, UpstreamTable> {
        self.0.table.lock().expect("no panic while the lock is held")
    }
}

/// The task that reads one stream.
struct UpstreamReader {
    watches: RemoteWatches,
    subject: Arc<WatchSubject>,
    id: u64,
    request: UpstreamRequest,
    turn: Option<ViewTurn>,
}

impl UpstreamReader {
    /// `leader` is the partition's leader as known when the replica was chosen.
    async fn run(self, leader: Option<MemberName>) {
        let end = tokio::select! {
            biased;
            () = self.request.unused.cancelled() => return,
            end = self.read() => {
                if end == SourceEnd::Disconnected {
                    self.watches.0.peers.spread().expect_busy();
                    self.record_failure();
                }
                end
            }
            () = self.leader_moved(leader) => SourceEnd::LeaderMoved,
        };
        self.pass_on(UpstreamInput::Ended(end));
    }

    /// The watch of a claim follows the session's keep-alives to a new leader, which may end the claim while the former
    /// one is cut off.
    async fn leader_moved(&self, known: Option<MemberName>) {
        if !self.subject.scope.prefers_leader() {
            return pending().await;
        }

        let (cluster_view, partition) = (&self.watches.0.cluster_view, &self.subject.partition);
        cluster_view
            .wait_for_leader(partition, |leader| Some(leader) != known.as_ref() || *leader == self.request.member)
            .await;
        let is_elsewhere = |leader: &MemberName| *leader != self.request.member;
        cluster_view.wait_for_leader(partition, is_elsewhere).await;
        // A whole fleet moves, and the former leader's replica serves it meanwhile.
        sleep(self.watches.0.peers.spread().slot_after(Duration::ZERO)).await;
        let leader = cluster_view.wait_for_leader(partition, is_elsewhere).await;
        self.watches.table().failures.remove(&(partition.clone(), leader));
    }

    async fn read(&self) -> SourceEnd {
        let mut view = match self.turn {
            Some(turn) => Some(IncomingView::in_turn(&self.watches.0.views, turn).await),
            None => None,
        };

        let mut frames = match Box::pin(self.open_in_turn()).await {
            Ok(frames) => frames,
            Err(end) => return end,
        };
        let _listening = self.watches.0.peers.listen_to(&self.request.member);
        self.pass_on(UpstreamInput::Opened);

        let mut leave_at = None;
        loop {
            let mut bytes = 0;
            for _ in 0..FRAMES_AT_ONCE {
                let Some(frame) = next_frame(&mut frames, leave_at).await else { return SourceEnd::Disconnected };
                bytes += frame.memory_bytes();
                let input = match Box::pin(self.to_input(frame, &mut view)).await {
                    Ok(Some(input)) => input,
                    Ok(None) => continue,
                    Err(end) => return end,
                };
                match input {
                    UpstreamInput::Stale(true) if leave_at.is_none() => {
                        self.record_failure();
                        let stay = Duration::from_millis(STALE_REPLICA_SWITCH_MS - STALE_MS);
                        leave_at = Some(Instant::now() + random_between(&self.watches.0.env, stay / 2, stay));
                    }
                    UpstreamInput::Stale(false) => leave_at = None,
                    _ => {}
                }
                self.pass_on(input);
                if bytes > BYTES_AT_ONCE {
                    break;
                }
            }
            tokio::task::yield_now().await;
        }
    }

    /// Collects the chunks of a view. The sender has narrowed every frame to the scope.
    async fn to_input(
        &self,
        frame: PeerWatchFrame,
        view: &mut Option<Box<IncomingView>>,
    ) -> Result<Option<UpstreamInput>, SourceEnd> {
        let new_view = || IncomingView::new(&self.watches.0.views);
        Ok(match frame {
            PeerWatchFrame::ViewStart(start) => {
                view.get_or_insert_with(new_view).start(start);
                None
            }
            PeerWatchFrame::Chunk(page) => view.get_or_insert_with(new_view).add(page).await?,
            PeerWatchFrame::Snapshot(last) | PeerWatchFrame::Resync(Some(last)) => {
                Some(view.take().unwrap_or_else(new_view).finish(last).await?)
            }
            PeerWatchFrame::Resync(None) => Some(UpstreamInput::View(None, None)),
            PeerWatchFrame::Event(event) => {
                self.watches.make_room(event.memory_bytes());
                Some(UpstreamInput::Event(event))
            }
            PeerWatchFrame::CaughtUp(revision) => Some(UpstreamInput::CaughtUp(revision)),
            PeerWatchFrame::Staleness(stale_ms) => Some(UpstreamInput::Stale(stale_ms > STALE_MS)),
        })
    }

    async fn open_in_turn(&self) -> Result<Messages<peer::WatchFrame>, SourceEnd> {
        let Inner { map_opens, other_opens, .. } = &*self.watches.0;
        let turns = if self.subject.primitive.kind == PrimitiveKind::Map { map_opens } else { other_opens };
        let (must_wait, since) = (turns.available_permits() == 0, Instant::now());
        let _turn = turns.acquire().await.expect("the semaphore is never closed");

        // Otherwise each watch in line would wait out a dead member.
        if must_wait && self.watches.table().failures.get(&self.replica()).is_some_and(|failed| *failed >= since) {
            return Err(SourceEnd::Disconnected);
        }
        self.open().await
    }

    async fn open(&self) -> Result<Messages<peer::WatchFrame>, SourceEnd> {
        let WatchSubject { primitive, scope, partition, generation, fork_id } = &*self.subject;
        let mut after = self.request.after;
        if let Some(after) = after.as_mut().filter(|_| is_on(Mutant::SkipOnReconnect)) {
            after.revision.0 += 2;
        }
        let request = peer::WatchRequest {
            generation: *generation,
            partition: Some(to_wire(partition)),
            key: primitive.to_string(),
            after: after.map(|after| command::encode(&after).into()).unwrap_or_default(),
            fork_id: *fork_id,
            watcher: self.watches.0.own.0.clone(),
            prefix: scope.prefix().to_owned(),
            own_members: matches!(scope, WatchScope::Sidecar(_)),
            token: if let WatchScope::Token(token) = scope { Some(token.0) } else { None },
            election: *scope == WatchScope::Election,
            wants_caught_up: true,
            reads_details: true,
            reads_view_start: true,
            shards: *scope == WatchScope::Shards,
            shards_of: if let WatchScope::ShardsOf(member) = scope { Some(member.0) } else { None },
        };

        let (peers, member) = (&self.watches.0.peers, &self.request.member);
        match peers.open_stream(member, WATCH_PATH, stream::iter([request])).await {
            Ok(frames) => Ok(frames),
            Err(status) if status.code() == tonic::Code::ResourceExhausted => {
                let message = format!("on {member}, {}", status.message());
                Err(SourceEnd::Refused(Rejection::new(ErrorCode::LimitReached, message)))
            }
            Err(status) if status.code() == tonic::Code::NotFound => {
                Err(SourceEnd::GroupUnknown(Rejection::new(ErrorCode::GroupUnknown, status.message())))
            }
            Err(status) if status.code() == tonic::Code::PermissionDenied => {
                Err(SourceEnd::Denied(Rejection::new(ErrorCode::Forbidden, status.message())))
            }
            Err(_) => Err(SourceEnd::Disconnected),
        }
    }

    fn pass_on(&self, input: UpstreamInput) {
        self.watches.change(&self.subject, |upstreams| upstreams.receive(self.id, input, &self.watches.0.budgets));
    }

    fn record_failure(&self) {
        self.watches.table().failures.insert(self.replica(), Instant::now());
    }

    fn replica(&self) -> (PartitionId, MemberName) {
        (self.subject.partition.clone(), self.request.member.clone())
    }
}

/// Returns `None` if the stream breaks, or at `until`.
async fn next_frame(frames: &mut Messages<peer::WatchFrame>, until: Option<Instant>) -> Option<PeerWatchFrame> {
    let message = match until {
        Some(until) => timeout_at(until, frames.try_next()).await.ok()?,
        None => frames.try_next().await,
    };
    let frame = PeerWatchFrame::decode(&message.ok()??);
    frame.inspect_err(|error| tracing::warn!(%error, "watch frame could not be decoded, reconnecting")).ok()
}
