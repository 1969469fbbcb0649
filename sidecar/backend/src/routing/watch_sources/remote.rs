//! Opens watches at other members, and reads them whatever the local watchers do. An unread stream would use up the
//! window of the connection that also carries this sidecar's keep-alives.

use std::collections::BTreeMap;
use std::future::pending;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::command::{self, Entries, WatchScope};
use coterie_core::{ErrorCode, EventId, MemberName, PartitionId, Primitive, Rejection};
use coterie_env::Env;
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Streaming;

use super::frames::{PeerWatchFrame, join_view};
use super::inbox::{Inbox, SourceEnd, SourceUpdate};
use super::upstream::{UpstreamInput, UpstreamRequest, Upstreams};
use crate::base::limits::{FAILED_REPLICA_MS, STALE_MS, STALE_REPLICA_SWITCH_MS};
use crate::base::retry::random_between;
use crate::routing::cluster_view::ClusterView;
use crate::transport::client::{Peers, to_wire};

/// Frames that an upstream reads before its watchers run, so that a burst overflows none that keeps up.
const FRAMES_AT_ONCE: usize = 64;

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
    copied_bytes: Arc<AtomicUsize>,
    table: Mutex<UpstreamTable>,
}

#[derive(Default)]
struct UpstreamTable {
    upstreams: BTreeMap<Arc<WatchSubject>, Upstreams>,
    last_id: u64,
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
    pub(crate) async fn next(&self) -> SourceUpdate {
        self.inbox.next().await
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.watches.change(&self.subject, |upstreams| upstreams.remove(self.id));
    }
}

impl RemoteWatches {
    pub(crate) fn new(env: &Env, own: MemberName, peers: Peers, cluster_view: ClusterView) -> Self {
        let (env, copied_bytes, table) = (env.clone(), Arc::default(), Mutex::default());
        Self(Arc::new(Inner { env, own, peers, cluster_view, copied_bytes, table }))
    }

    /// Subscribes to the events after `after`, or to a snapshot and the events after it. Returns `None` if no replica is
    /// known.
    pub(crate) fn subscribe(&self, subject: WatchSubject, after: Option<EventId>) -> Option<Subscription> {
        let leader = self.0.cluster_view.leader(&subject.partition).map(|leading| leading.member);
        let member =
            self.choose_replica(&subject.partition, leader.as_ref().filter(|_| subject.scope.prefers_leader()))?;
        let (subject, inbox) = (Arc::new(subject), Arc::<Inbox>::default());

        let mut table = self.table();
        table.last_id += 1;
        let id = table.last_id;
        let request =
            table.upstreams.entry(Arc::clone(&subject)).or_default().add(id, Arc::clone(&inbox), after, member);
        drop(table);

        if let Some(request) = request {
            let reader = UpstreamReader { watches: self.clone(), subject: Arc::clone(&subject), id, request };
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
        let mut frames = match Box::pin(self.open()).await {
            Ok(frames) => frames,
            Err(end) => return end,
        };
        let _listening = self.watches.0.peers.listen_to(&self.request.member);
        self.pass_on(UpstreamInput::Opened);

        let (mut chunks, mut leave_at) = (Entries::default(), None);
        loop {
            for _ in 0..FRAMES_AT_ONCE {
                let Some(frame) = next_frame(&mut frames, leave_at).await else { return SourceEnd::Disconnected };
                let Some(input) = to_input(frame, &self.subject.scope, &mut chunks) else { continue };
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
            }
            tokio::task::yield_now().await;
        }
    }

    async fn open(&self) -> Result<Streaming<peer::WatchFrame>, SourceEnd> {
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
            side: *fork_id,
            watcher: self.watches.0.own.0.clone(),
            prefix: scope.prefix().to_owned(),
            own_members: matches!(scope, WatchScope::Sidecar(_)),
            token: if let WatchScope::Token(token) = scope { Some(token.0) } else { None },
            election: *scope == WatchScope::Election,
            wants_caught_up: true,
            reads_details: true,
            shards: *scope == WatchScope::Shards,
            shards_of: if let WatchScope::ShardsOf(member) = scope { Some(member.0) } else { None },
        };

        let (peers, member) = (&self.watches.0.peers, &self.request.member);
        let mut client = peers.client(member).map_err(|_| SourceEnd::Disconnected)?;
        match peers.unless_silent(member, client.watch(request)).await {
            Ok(frames) => Ok(frames.into_inner()),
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
        self.watches.change(&self.subject, |upstreams| upstreams.receive(self.id, input, &self.watches.0.copied_bytes));
    }

    fn record_failure(&self) {
        let replica = (self.subject.partition.clone(), self.request.member.clone());
        self.watches.table().failures.insert(replica, Instant::now());
    }
}

/// Returns `None` if the stream breaks, or at `until`.
async fn next_frame(frames: &mut Streaming<peer::WatchFrame>, until: Option<Instant>) -> Option<PeerWatchFrame> {
    let message = match until {
        Some(until) => timeout_at(until, frames.message()).await.ok()?,
        None => frames.message().await,
    };
    let frame = PeerWatchFrame::decode(&message.ok()??);
    frame.inspect_err(|error| tracing::warn!(%error, "watch frame could not be decoded, reconnecting")).ok()
}

/// Collects the chunks of a view, and drops what a member of an earlier release sends outside the scope.
fn to_input(frame: PeerWatchFrame, scope: &WatchScope, chunks: &mut Entries) -> Option<UpstreamInput> {
    match frame {
        PeerWatchFrame::Chunk(page) => {
            chunks.extend(page.entries.into_iter().filter(|(key, _)| key.starts_with(scope.prefix())));
            None
        }
        PeerWatchFrame::Snapshot(view) => Some(UpstreamInput::View(Some(join_view(view, scope, chunks)))),
        PeerWatchFrame::Resync(view) => Some(UpstreamInput::View(view.map(|view| join_view(view, scope, chunks)))),
        PeerWatchFrame::Event(event) => {
            scope.may_include(&event).then(|| UpstreamInput::Event(scope.narrow_event(event)))
        }
        PeerWatchFrame::CaughtUp(revision) => Some(UpstreamInput::CaughtUp(revision)),
        PeerWatchFrame::Staleness(stale_ms) => Some(UpstreamInput::Stale(stale_ms > STALE_MS)),
    }
}
