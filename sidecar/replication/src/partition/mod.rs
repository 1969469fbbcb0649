//! One replica of one partition, as the rest of the sidecar uses it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::WatchScope;
use coterie_core::machine::Machine;
use coterie_core::{EventId, MemberName, PartitionId, Primitive};
use coterie_env::OpaqueArc;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::sync::{mpsc, watch};

use crate::engine::{Engine, ResponseStream};
use crate::error::{Error, unreadable_message};
use crate::flow_control::FlowControl;
use crate::memory::MemoryEngine;
use crate::options::{MemoryOptions, Options};
use crate::proposer::Proposer;
use crate::raft::RaftEngine;
use crate::replica::{Progress, Replica};
use crate::status::{Leadership, Membership, while_in_quorum};
use crate::timing::Timing;
use crate::watcher::Watcher;

/// The engine of a partition. [`Engine`] has async methods, so a trait object would box their futures.
enum AnyEngine {
    Raft(Arc<RaftEngine>),
    Memory(Arc<MemoryEngine>),
}

/// Evaluates an expression with the partition's [`Engine`], whichever type it has.
macro_rules! with_engine {
    ($partition:expr, |$engine:ident| $call:expr) => {
        match &$partition.inner.engine {
            $crate::partition::AnyEngine::Raft($engine) => $call,
            $crate::partition::AnyEngine::Memory($engine) => $call,
        }
    };
}

mod memory_only;
mod propose;
mod quota;
mod raft_only;
mod read;

pub use quota::MemoryQuota;
pub use read::{Read, ReadKind};

/// One replica of a partition. Clones are handles to the same replica.
#[derive(Clone)]
pub struct Partition {
    inner: OpaqueArc<Inner>,
}

struct Inner {
    id: PartitionId,
    member: MemberName,
    generation: u64,
    timing: Timing,
    replica: Arc<Replica>,
    engine: AnyEngine,
    flow_control: Arc<FlowControl>,
    quota: Mutex<Option<Arc<MemoryQuota>>>,
    proposer: Arc<Proposer>,
    leadership: watch::Receiver<Leadership>,
    closing: watch::Sender<bool>,
}

/// The options that a partition keeps, whichever engine it has.
struct Settings {
    id: PartitionId,
    member: MemberName,
    generation: u64,
    timing: Timing,
}

impl std::fmt::Debug for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Inner { id, member, .. } = &*self.inner;
        f.debug_struct("Partition").field("id", id).field("member", member).finish_non_exhaustive()
    }
}

impl Partition {
    /// Opens a Raft replica from the store: it restores the snapshot and replays the committed part of the log. A
    /// replica that was never formed waits for [`Partition::form`], or for a leader whose membership includes it.
    pub fn open(options: Options) -> BoxFuture<'static, Result<Self, Error>> {
        // An `async fn` is compiled in the crate that awaits it. The box keeps all of Raft in this one.
        Box::pin(Self::open_raft(options))
    }

    async fn open_raft(options: Options) -> Result<Self, Error> {
        let (closing, closed) = watch::channel(false);
        let Options { id, member, generation, ticker, .. } = &options;
        let settings =
            Settings { id: id.clone(), member: member.clone(), generation: *generation, timing: ticker.timing() };
        let engine = RaftEngine::open(options, closed).await?;
        Ok(Self::start(settings, engine, AnyEngine::Raft, closing))
    }

    /// Creates a primary-backup replica, which waits for [`Partition::configure`].
    pub fn in_memory(options: MemoryOptions) -> Self {
        let (closing, closed) = watch::channel(false);
        let MemoryOptions { id, member, generation, ticker, .. } = &options;
        let settings =
            Settings { id: id.clone(), member: member.clone(), generation: *generation, timing: ticker.timing() };
        Self::start(settings, MemoryEngine::start(options, closed), AnyEngine::Memory, closing)
    }

    fn start<E: Engine>(
        settings: Settings,
        engine: Arc<E>,
        wrap: fn(Arc<E>) -> AnyEngine,
        closing: watch::Sender<bool>,
    ) -> Self {
        let Settings { id, member, generation, timing } = settings;
        let (replica, leadership) = (engine.replica().clone(), engine.leadership());
        let proposer = propose::start_proposer(engine.clone(), timing.lease(), closing.subscribe());
        let (engine, flow_control, quota) = (wrap(engine), Arc::default(), Mutex::default());
        let inner = Inner {
            id,
            member,
            generation,
            timing,
            replica,
            engine,
            flow_control,
            quota,
            proposer,
            leadership,
            closing,
        };
        Self { inner: OpaqueArc::new(inner) }
    }

    /// Returns the ID of the partition.
    pub fn id(&self) -> &PartitionId {
        &self.inner.id
    }

    /// Returns the timers.
    pub fn timing(&self) -> Timing {
        self.inner.timing
    }

    /// Returns the generation of the partition.
    pub fn generation(&self) -> u64 {
        self.inner.generation
    }

    /// Runs `f` on the applied state. Applying is blocked meanwhile, so keep `f` short and do not call back into the
    /// partition.
    pub fn with_machine<R>(&self, f: impl FnOnce(&Machine) -> R) -> R {
        f(&self.inner.replica.state().machine)
    }

    /// Returns the partition's time in milliseconds. See [`Machine::set_time`].
    pub fn time_ms(&self) -> u64 {
        self.inner.replica.time_ms()
    }

    /// Watches a primitive from after an event, or from its current state. The first item says where the watch starts:
    /// see [`crate::WatchItem`]. If this replica has not applied the event `after` yet, the watch waits for it.
    pub fn watch(&self, of: &Primitive, after: Option<EventId>) -> Watcher {
        self.watch_scope(of, WatchScope::Whole, after)
    }

    /// Like [`Partition::watch`], for a part of the primitive. The scope must be one of the primitive's kind.
    pub fn watch_scope(&self, of: &Primitive, scope: WatchScope, after: Option<EventId>) -> Watcher {
        Watcher::new(self.inner.replica.clone(), of, scope, after)
    }

    /// Lets time pass for the watches of [`WatchScope::Sidecar`], which in a large group are sent frequent elections of
    /// others only at intervals. Call it regularly while there are any.
    pub fn advance_watches(&self, elapsed_ms: u64) {
        self.inner.replica.with_state_and_hub(|_, hub| hub.advance(elapsed_ms));
    }

    /// Returns whether both are handles to one replica.
    pub fn is_same(&self, other: &Self) -> bool {
        std::ptr::eq(&*self.inner, &*other.inner)
    }

    /// Returns a channel with the last applied index and revision.
    pub fn applied(&self) -> watch::Receiver<Progress> {
        self.inner.replica.applied()
    }

    /// Returns the active machine version.
    pub fn machine_version(&self) -> u32 {
        self.inner.replica.version()
    }

    /// Returns the reason if this replica has stopped at data from a newer release. Its process must not take part in
    /// the cluster either.
    pub fn unreadable_reason(&self) -> Option<String> {
        self.inner.replica.unreadable().map(|why| unreadable_message(&self.inner.id, why))
    }

    /// Returns a channel with the current leadership, which is updated on every heartbeat and on every change of the
    /// engine's state. Once the replica has failed or stopped, the channel shows no leader and is closed.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Waits for `work`, however slow it is, until `timeout` or until this replica has lost its quorum.
    fn while_in_quorum<T>(&self, timeout: Duration, work: impl Future<Output = T>) -> impl Future<Output = Option<T>> {
        while_in_quorum(&self.inner.leadership, self.inner.timing.lease(), timeout, work)
    }

    /// Returns whether this replica considers itself the leader. It may have lost its quorum.
    pub fn is_leading(&self) -> bool {
        self.inner.leadership.borrow().leading
    }

    /// Sets whether this replica logs the elections that it applies. If only the leader does, neither followers nor the
    /// replay of a log repeat a line.
    pub fn log_elections(&self, is_on: bool) {
        self.inner.replica.with_state_and_hub(|_, hub| hub.logs_elections_of = is_on.then(|| self.inner.id.clone()));
    }

    /// Returns the milliseconds since the leader was last heard from. Returns 0 on a leader that holds its lease.
    pub fn silent_ms(&self) -> u64 {
        with_engine!(self, |engine| engine.silent_ms())
    }

    /// Transfers leadership to the responsive follower with the longest log, and waits until another replica leads.
    /// That usually takes a few milliseconds, and is given up after four leases and two appends. Returns true if another
    /// replica is known to lead in the end, even if this one never led.
    pub async fn transfer_leadership(&self) -> bool {
        with_engine!(self, |engine| engine.transfer_leadership(None).await)
    }

    /// Like [`Partition::transfer_leadership`], but to the replica on `member`, and only if that replica keeps up and has
    /// free space. The old leader stops serving at once, and the partition serves again only when the new leader has
    /// the whole log.
    pub async fn transfer_leadership_to(&self, member: &MemberName) -> bool {
        with_engine!(self, |engine| engine.transfer_leadership(Some(member)).await)
    }

    /// Returns the membership and, on the leader, the progress of each replica.
    pub fn membership(&self) -> Membership {
        with_engine!(self, |engine| engine.membership())
    }

    /// Returns whether this replica is part of the partition: it has a log or a snapshot, or it is in memory and in
    /// sync.
    pub fn is_formed(&self) -> bool {
        with_engine!(self, |engine| engine.is_formed())
    }

    /// Returns whether the partition can rely on this replica if another one leaves. A Raft replica must be a voter of
    /// a committed membership that is not joint. An in-memory replica must have every acknowledged write.
    pub fn is_in_sync(&self) -> bool {
        with_engine!(self, |engine| engine.is_in_sync())
    }

    /// Returns whether this replica has caught up at least once, and so may serve stale reads. A newly placed replica
    /// has not.
    pub fn has_caught_up(&self) -> bool {
        with_engine!(self, |engine| engine.has_caught_up())
    }

    /// Handles a message from [`crate::Transport::send`]. The caller has checked that it is addressed to this node and
    /// this partition. An error is a message for the sender.
    pub async fn handle(&self, kind: u32, payload: Bytes) -> Result<Bytes, String> {
        with_engine!(self, |engine| engine.handle(kind, payload).await)
    }

    /// Handles the appends of a stream from [`crate::Transport::open_append_stream`], and responds in order. An error is the last
    /// response. The responses end when the messages end.
    pub async fn handle_append_stream(&self, messages: mpsc::Receiver<Bytes>) -> ResponseStream {
        with_engine!(self, |engine| engine.handle_append_stream(messages).await)
    }

    /// Receives a snapshot from [`crate::Transport::open_snapshot_stream`], and reports progress in its responses. An error is the
    /// last response. If the messages end early, a Raft replica keeps the partial snapshot for a while, and the next
    /// transfer resumes it.
    pub fn handle_snapshot(&self, messages: BoxStream<'static, Bytes>) -> ResponseStream {
        with_engine!(self, |engine| engine.handle_snapshot(messages))
    }

    /// Returns the reason if this replica has failed, for example by a disk error or a panic. The caller must report
    /// it, and the process must be restarted or the member replaced. Returns `None` after [`Partition::shutdown`], and
    /// if [`Partition::unreadable_reason`] gives the reason.
    pub fn failure(&self) -> Option<String> {
        if self.shutting_down() || self.inner.replica.unreadable().is_some() {
            return None;
        }
        with_engine!(self, |engine| engine.failure())
    }

    /// Prepares for the exit of this process, so that other replicas do not wait for it. Transfers leadership, and
    /// takes an in-memory replica out of the in-sync set.
    pub async fn leave(&self) {
        with_engine!(self, |engine| engine.leave().await);
    }

    /// Stops the replica. Waiting proposals and reads fail, and watches end. No acknowledged write is lost. Call
    /// [`Partition::transfer_leadership`] first, unless the shutdown is urgent.
    pub async fn shutdown(&self) {
        self.inner.closing.send_replace(true);
        with_engine!(self, |engine| engine.shutdown().await);
        self.inner.replica.with_state_and_hub(|_, hub| hub.close());
    }

    fn shutting_down(&self) -> bool {
        *self.inner.closing.borrow()
    }
}
