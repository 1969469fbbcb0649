//! The session client: opens this sidecar's sessions and keeps them alive.

mod hedges;
mod keep_alives;
mod listed_claims;
mod releases;
mod report;
mod schedule;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::command::{Command, Reply};
use coterie_core::registry::Protocol;
use coterie_core::{ErrorCode, MemberName, PartitionId, Primitive, Rejection, SessionId};
use coterie_env::Env;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use self::report::SessionReport;
use self::schedule::ScheduleRequest;

pub use self::listed_claims::ListedClaims;
pub use self::releases::Releases;
pub use self::report::HeldClaim;
use super::deadlines::RATE_MARGIN;
use super::in_flight::InFlightClaims;
use crate::applications::sessions::tracker::SessionTrackers;
use crate::base::deadline::Deadline;
use crate::base::partitions::Partitions;
use crate::base::rejections::unexpected_reply;
use crate::base::session_state::SessionState;
use crate::routing::cluster_view::ClusterView;
use crate::routing::router::Router;
use crate::transport::client::Peers;

/// A session's state and deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionStatus {
    /// The state.
    pub state: SessionState,
    /// Until when the session's claims are granted to no other session, in monotonic milliseconds.
    pub valid_until_ms: u64,
}

impl SessionStatus {
    /// The status of a session that may carry no new claim before its [gate](super::claim_gate) has confirmed it.
    const UNCONFIRMED: Self = Self { state: SessionState::Suspended, valid_until_ms: 0 };

    /// Returns the state at `now_ms`. A session past its deadline is suspended, even if the keep-alive task was paused
    /// and has not noticed.
    pub fn at(&self, now_ms: u64) -> SessionState {
        match self.state {
            SessionState::Live if self.valid_until_ms <= now_ms => SessionState::Suspended,
            state => state,
        }
    }
}

/// One session. Cheap to clone.
#[derive(Clone)]
pub struct Session {
    partition: PartitionId,
    id: SessionId,
    status: watch::Receiver<SessionStatus>,
    disruptions: watch::Receiver<SessionStatus>,
    releases: Arc<Releases>,
    claims: Arc<ListedClaims>,
    report: Arc<SessionReport>,
    schedule: mpsc::UnboundedSender<ScheduleRequest>,
}

impl Session {
    /// Returns the session's ID on its partition.
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// Subscribes to the status.
    pub fn status(&self) -> watch::Receiver<SessionStatus> {
        self.status.clone()
    }

    /// Like [`Session::status`], without the keep-alives that only extend a live session: thousands may wait on one
    /// session.
    pub fn disruptions(&self) -> watch::Receiver<SessionStatus> {
        self.disruptions.clone()
    }

    /// Returns whether this sidecar knows that the session is lost.
    pub fn is_lost(&self) -> bool {
        self.status.borrow().state == SessionState::Lost
    }

    /// Waits until the session is known to be lost. Returns false if the process stops first.
    pub async fn lost(&self) -> bool {
        self.disruptions().wait_for(|status| status.state == SessionState::Lost).await.is_ok()
    }

    /// Waits until the session is confirmed or has ended.
    pub(super) async fn confirmed(&self) {
        let _ = self.disruptions().wait_for(|status| *status != SessionStatus::UNCONFIRMED).await;
    }

    /// Waits until the session's confirmations are void, because this sidecar follows a fork without a majority.
    pub(super) async fn unconfirmed(&self) {
        if self.disruptions().wait_for(|status| *status == SessionStatus::UNCONFIRMED).await.is_err() {
            std::future::pending().await
        }
    }

    /// Like [`Session::lost`], for at most `time`. For callers that the partition has already told of the loss.
    pub async fn lost_within(&self, time: Duration) -> bool {
        tokio::time::timeout(time, self.lost()).await == Ok(true)
    }

    /// Returns the pending releases of group leaders on this session.
    pub fn releases(&self) -> &Releases {
        &self.releases
    }

    /// Returns the claims that the partition's leader has last listed. The list is at least as new as the status.
    pub fn listed_claims(&self) -> &ListedClaims {
        &self.claims
    }

    /// Names a primitive in the session's log lines, for as long as the result is kept.
    pub fn hold(&self, primitive: Primitive) -> HeldClaim {
        self.report.hold(primitive)
    }

    /// Sends a keep-alive at once, because the tracker waits for the ack of a release.
    pub fn send_keep_alive_now(&self) {
        // This fails only when the process stops.
        let _ = self.schedule.send(ScheduleRequest { partition: self.partition.clone(), id: self.id, age: None });
    }
}

/// The sessions of this sidecar. Cheap to clone.
#[derive(Clone)]
pub struct Sessions {
    pub(super) parts: Arc<SessionsParts>,
    pub(super) in_flight: InFlightClaims,
    table: Arc<Mutex<SessionTable>>,
    /// To the keep-alive task, which drains it at once, so it holds about one entry per session.
    schedule: mpsc::UnboundedSender<ScheduleRequest>,
}

#[derive(Default)]
struct SessionTable {
    sessions: BTreeMap<PartitionId, SessionSlot>,
    /// Serializes the opening of each partition's session.
    opening: BTreeMap<PartitionId, Arc<tokio::sync::Mutex<()>>>,
    /// The members that may have received a keep-alive, and have answered none since.
    unanswered: BTreeSet<MemberName>,
    /// The sidecar is stopping and opens no more sessions.
    closed: bool,
}

struct SessionSlot {
    session: Session,
    /// The generation of the partition group that has issued the session's ID.
    group_generation: Option<u64>,
    status: watch::Sender<SessionStatus>,
    disruptions: watch::Sender<SessionStatus>,
}

impl SessionSlot {
    fn publish(&self, status: SessionStatus, now_ms: u64) {
        let before = self.status.send_replace(status);
        if before.at(now_ms) != SessionState::Live || status.at(now_ms) != SessionState::Live {
            self.disruptions.send_replace(status);
        }
    }

    /// Marks the session as lost, and ends its guarantee.
    fn lose(&self, now_ms: u64) {
        self.publish(SessionStatus { state: SessionState::Lost, valid_until_ms: now_ms }, now_ms);
    }
}

/// The dependencies of [`Sessions`].
pub struct SessionsParts {
    /// Clock, randomness and task spawning.
    pub env: Env,
    /// This member's name.
    pub own: MemberName,
    /// Identifies this run of the process.
    pub incarnation: u64,
    /// The session timeout, in milliseconds.
    pub ttl_ms: u64,
    /// Opens and closes sessions.
    pub router: Router,
    /// Knows the leaders of partitions.
    pub cluster_view: ClusterView,
    /// The local replicas.
    pub partitions: Partitions,
    /// The session trackers of the local replicas.
    pub trackers: SessionTrackers,
    /// Connections to other sidecars.
    pub peers: Peers,
    /// Cancelled when the process stops.
    pub stopping: CancellationToken,
}

impl Sessions {
    /// Creates an empty table and starts the keep-alive task.
    pub fn new(parts: SessionsParts) -> Self {
        let (schedule, receiver) = mpsc::unbounded_channel();
        let sessions =
            Self { parts: Arc::new(parts), in_flight: InFlightClaims::default(), table: Arc::default(), schedule };
        // A fork without a majority grants what the others know nothing of. No promise may cover such a grant.
        let (table, clock) = (Arc::downgrade(&sessions.table), sessions.parts.env.clock.clone());
        sessions.parts.peers.fork().before_minority(move || {
            let Some(table) = table.upgrade() else { return };
            for slot in table.lock().expect("no panic while the lock is held").sessions.values() {
                slot.session.report.note_failure(Some(true));
                slot.session.report.suspended();
                slot.publish(SessionStatus::UNCONFIRMED, clock.monotonic_ms());
            }
        });

        let this = sessions.clone();
        let keeping = async move {
            this.send_keep_alives(receiver).await;
            // Dropping the senders tells every subscriber that the session has ended.
            let mut table = this.lock();
            table.closed = true;
            table.sessions.clear();
        };
        sessions.parts.env.spawn.spawn("sessions", Box::pin(keeping));
        sessions
    }

    /// Returns the session on a partition. Opens one if there is none or the last one is lost.
    pub async fn get_or_open(&self, partition: &PartitionId, deadline: Deadline) -> Result<Session, Rejection> {
        self.lose_if_outdated(partition);
        if let Some(session) = self.current(partition) {
            return Ok(session);
        }
        let opening = self.lock().opening.entry(partition.clone()).or_default().clone();
        let waiting = tokio::time::timeout(deadline.remaining(&self.parts.env), opening.lock()).await;
        let _one_at_a_time = waiting.map_err(|_| {
            Rejection::new(ErrorCode::NoQuorum, format!("no session on partition {partition} could be opened in time"))
        })?;
        if let Some(session) = self.current(partition) {
            return Ok(session);
        }
        let parts = &self.parts;
        if self.lock().closed {
            return Err(shutting_down());
        }
        let sent_ms = parts.env.clock.monotonic_ms();
        let group_generation = parts.cluster_view.group_generation(&partition.group);
        let command =
            Command::OpenSession { member: parts.own.clone(), incarnation: parts.incarnation, ttl_ms: parts.ttl_ms };
        let (revision, reply) = parts.router.write(parts.router.mint(), partition, command, deadline).await?;
        let Reply::Session(id) = reply else {
            return Err(unexpected_reply("opening a session"));
        };
        // An attempt with an unknown outcome may have opened the session long ago, with no keep-alive since.
        let is_gated = self.is_in_memory(partition);
        let is_confirmed = revision.0 == id.0 && !is_gated;
        let (sender, status) = watch::channel(match self.status_after_keep_alive(sent_ms) {
            confirmed if is_confirmed => confirmed,
            _ if is_gated => SessionStatus::UNCONFIRMED,
            confirmed => SessionStatus { valid_until_ms: sent_ms, ..confirmed },
        });
        let (disrupted, disruptions) = watch::channel(*status.borrow());
        let (releases, claims, schedule) = (Arc::default(), Arc::default(), self.schedule.clone());
        let report = SessionReport::new(&parts.env, partition, id, parts.ttl_ms, sent_ms);
        let session =
            Session { partition: partition.clone(), id, status, disruptions, releases, claims, report, schedule };
        let mut table = self.lock();
        if table.closed {
            // The tracker expires the new session.
            return Err(shutting_down());
        }
        let slot = SessionSlot { session: session.clone(), group_generation, status: sender, disruptions: disrupted };
        table.sessions.insert(partition.clone(), slot);
        drop(table);

        let age = is_confirmed.then(|| Duration::from_millis(parts.env.clock.monotonic_ms().saturating_sub(sent_ms)));
        // This fails only when the process stops.
        let _ = self.schedule.send(ScheduleRequest { partition: partition.clone(), id, age });
        Ok(session)
    }

    /// Starts to open a partition's session, unless it is open. [`Sessions::get_or_open`] waits for that opening.
    pub(crate) fn open_in_background(&self, partition: &PartitionId, deadline: Deadline) {
        if self.current(partition).is_none() {
            let (this, partition) = (self.clone(), partition.clone());
            // The caller that needs the session retries, and reports the failure.
            let open = async move { _ = this.get_or_open(&partition, deadline).await };
            self.parts.env.spawn.spawn("session-open", Box::pin(open));
        }
    }

    /// Closes all sessions, as the last step of a graceful stop.
    pub async fn close(&self, deadline: Deadline) {
        let slots = {
            let mut table = self.lock();
            table.closed = true;
            std::mem::take(&mut table.sessions)
        };
        // End the guarantees first: once a session is closed, its claims may be granted to others.
        let now_ms = self.parts.env.clock.monotonic_ms();
        slots.values().for_each(|slot| slot.lose(now_ms));
        let closing = slots.iter().map(|(partition, slot)| async move {
            let command = Command::CloseSession(slot.session.id);
            let router = &self.parts.router;
            if let Err(rejection) = router.write(router.mint(), partition, command, deadline).await {
                tracing::warn!(%partition, %rejection, "closing a session failed, leaving it to expire");
            }
        });
        futures_util::future::join_all(closing).await;
    }

    /// Returns the session timeout in milliseconds.
    pub(crate) fn ttl_ms(&self) -> u64 {
        self.parts.ttl_ms
    }

    /// Returns the number of sessions.
    pub fn count(&self) -> usize {
        self.lock().sessions.len()
    }

    /// Ends a session whose partition group was deleted. A successor gives the session's ID to another sidecar.
    fn lose_if_outdated(&self, partition: &PartitionId) {
        let present = self.parts.cluster_view.group_generation(&partition.group);
        let mut table = self.lock();
        let Some(slot) = table.sessions.get(partition) else { return };
        if slot.group_generation.is_none() || slot.group_generation == present {
            return;
        }

        let now_ms = self.parts.env.clock.monotonic_ms();
        slot.session.report.lost(now_ms < slot.status.borrow().valid_until_ms);
        slot.lose(now_ms);
        table.sessions.remove(partition);
    }

    fn is_in_memory(&self, partition: &PartitionId) -> bool {
        let Ok(view) = self.parts.cluster_view.view() else { return false };
        let group = view.registry.partition_groups.get(&partition.group);
        group.is_some_and(|group| group.protocol == Protocol::PrimaryBackup)
    }

    fn current(&self, partition: &PartitionId) -> Option<Session> {
        let table = self.lock();
        let session = table.sessions.get(partition).map(|slot| &slot.session);
        session.filter(|session| !session.is_lost()).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, SessionTable> {
        self.table.lock().expect("no panic while the lock is held")
    }

    fn status_after_keep_alive(&self, sent_ms: u64) -> SessionStatus {
        let ttl_ms = self.parts.ttl_ms;
        SessionStatus { state: SessionState::Live, valid_until_ms: sent_ms + ttl_ms - ttl_ms.div_ceil(RATE_MARGIN) }
    }
}

/// Returns the error for a claim that comes after the sessions were closed.
pub fn shutting_down() -> Rejection {
    Rejection::new(ErrorCode::ShuttingDown, "the sidecar is shutting down")
}
