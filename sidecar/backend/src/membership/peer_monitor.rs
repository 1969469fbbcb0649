//! Exchanges hellos with peers: at the start, for the identity check (D14), and twice a second afterwards, to learn
//! which peers are reachable. A client sidecar takes that from the report of one member instead.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie_core::config::Timing;
use coterie_core::{ErrorCode, MemberName, NodeId, Rejection, version};
use coterie_env::Env;
use coterie_proto::peer;
use coterie_replication::storage_key;
use coterie_store::data_dir::Identity;
use tokio::sync::{Notify, watch};

use crate::base::identity::IdentityStore;
use crate::base::limits;
use crate::base::partitions::Partitions;
use crate::base::versions::{Versions, WireVersions};
use crate::membership::identity_check::{self, AckedIndex, LiveProcess};
use crate::transport::client::Peers;

mod clocks;
mod delays;
mod mixed_clusters;
mod own_hello;
mod promises;
mod records;
mod rounds;
#[cfg(test)]
mod tests;

use clocks::ClockReading;
use promises::SessionTimeouts;
use records::NewRecords;

/// What this member knows about a peer's process.
#[derive(Clone, Debug)]
pub struct PeerState {
    /// The identity in its last hello.
    pub identity: peer::Identity,
    /// When that hello arrived, by the monotonic clock.
    pub heard_ms: u64,
    /// Why its data directory is refused, if it is.
    pub refused: Option<Rejection>,
    /// Whether this run of the peer accepts this member's data directory.
    pub accepts: bool,
    /// The start counter that the peer has recorded for this data directory; 0 if it has none.
    pub known_starts: u64,
    /// Whether the connection that carried its hello is open. `None` if the peer has only answered hellos.
    open: Option<Arc<AtomicBool>>,
    /// The round trip of the last hello that this run of the peer has accepted.
    round_trip: Option<Duration>,
}

/// The members that another member reaches.
pub(crate) struct ReachabilityReport {
    pub(crate) reporter: MemberName,
    pub(crate) reachable: Vec<String>,
}

/// Tracks the identity and reachability of peers. Cheap to clone.
#[derive(Clone)]
pub struct PeerMonitor(Arc<Inner>);

struct Inner {
    env: Env,
    own: LocalMember,
    identity_store: Arc<dyn IdentityStore>,
    peers: Mutex<BTreeMap<MemberName, PeerState>>,
    report: Mutex<Option<ReachabilityReport>>,
    /// Held while records of peers are flushed, so that a stuck disk takes only one thread.
    recording: Arc<tokio::sync::Mutex<()>>,
    next_round: Notify,
    /// The peers with a hello in flight, and whether news has outdated that hello.
    in_flight: Mutex<BTreeMap<MemberName, bool>>,
    delays: Mutex<Option<peer::Delays>>,
    clocks: Mutex<BTreeMap<MemberName, ClockReading>>,
    rounds: AtomicU64,
    changes: watch::Sender<u64>,
    temporary_refusals: Mutex<BTreeMap<MemberName, Rejection>>,
    refused: watch::Sender<Option<Rejection>>,
    leaves: AtomicBool,
    /// This member's fork of an in-memory management group.
    fork: Mutex<Option<peer::Fork>>,
    generation: AtomicU64,
    /// For each member, when the last hello was sent that it has answered from this member's fork.
    backers: Mutex<BTreeMap<MemberName, u64>>,
    session_timeouts: Mutex<SessionTimeouts>,
}

/// What this member's hellos report besides its identity.
#[derive(Clone)]
pub struct LocalMember {
    /// Its run.
    pub run: u64,
    /// The versions that its binary supports.
    pub versions: Versions,
    /// Its address, or an empty string if it cannot be dialled.
    pub address: String,
    /// Its failure domain.
    pub zone: String,
    /// Whether it is a persistent member.
    pub voter: bool,
    /// Its timing profile.
    pub timing: Timing,
    /// The timeout of its sessions.
    pub session_timeout_ms: u64,
    /// The configured voters of the management group.
    pub voters: Vec<MemberName>,
    /// The last log index of each partition when the process started.
    pub marks: Vec<peer::Mark>,
    /// The local replicas, whose leaders know what peers have acknowledged.
    pub partitions: Partitions,
}

impl PeerMonitor {
    /// Creates a monitor that knows no peer yet.
    pub fn new(env: &Env, own: LocalMember, identity_store: Arc<dyn IdentityStore>) -> Self {
        Self(Arc::new(Inner {
            env: env.clone(),
            session_timeouts: Mutex::new(SessionTimeouts::new(own.session_timeout_ms)),
            own,
            identity_store,
            peers: Mutex::default(),
            report: Mutex::default(),
            recording: Arc::default(),
            next_round: Notify::new(),
            in_flight: Mutex::default(),
            delays: Mutex::default(),
            clocks: Mutex::default(),
            rounds: AtomicU64::new(0),
            changes: watch::Sender::new(0),
            temporary_refusals: Mutex::default(),
            refused: watch::Sender::new(None),
            leaves: AtomicBool::new(false),
            fork: Mutex::default(),
            generation: AtomicU64::default(),
            backers: Mutex::default(),
        }))
    }

    /// Wakes the subscribers of [`Self::changes`].
    pub fn notify_changed(&self) {
        self.0.changes.send_modify(|count| *count += 1);
    }

    /// Subscribes to every hello and to changes of this member's own identity.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// Subscribes to the permanent refusal of this member.
    pub fn refused(&self) -> watch::Receiver<Option<Rejection>> {
        self.0.refused.subscribe()
    }

    /// Returns why a peer refuses this process for the time being. A suspected copy is accepted once the process on the
    /// original is gone.
    pub fn temporary_refusal(&self) -> Option<Rejection> {
        self.0.temporary_refusals.lock().expect("no panic while the lock is held").values().next().cloned()
    }

    /// Returns whether any peer has accepted this process.
    pub fn is_accepted(&self) -> bool {
        self.lock().values().any(PeerState::is_mutually_accepted)
    }

    /// Starts the next round of hellos at once.
    pub fn send_hellos_now(&self) {
        self.0.next_round.notify_one();
    }

    /// Returns whether this data directory is empty, so that it may replace a lost one.
    pub fn is_empty_directory(&self) -> bool {
        identity_check::is_empty_directory(&self.describe(&self.0.identity_store.identity()))
    }

    /// Returns the recently seen members on empty directories that are refused only because the cluster knows another
    /// directory.
    pub fn empty_directories(&self) -> Vec<peer::Identity> {
        let without_records = Identity { formation: None, peers: BTreeMap::new(), ..self.0.identity_store.identity() };
        let now_ms = self.0.env.clock.monotonic_ms();
        let peers = self.lock();
        let empty = peers
            .values()
            .filter(|state| state.is_recent(now_ms) && identity_check::is_empty_directory(&state.identity));
        let fits = |from: &&peer::Identity| {
            identity_check::check_peer(&without_records, None, &[], from).is_ok()
                && identity_check::check_timing(self.0.own.timing, from).is_ok()
                && self.check_version(from).is_ok()
        };
        empty.map(|state| &state.identity).filter(fits).cloned().collect()
    }

    /// Refuses this member permanently.
    pub fn refuse_self(&self, rejection: Rejection) {
        self.0.refused.send_if_modified(|present| {
            let new = present.is_none();
            if new {
                tracing::error!(code = rejection.code.label(), reason = %rejection.message, "this member is refused");
                *present = Some(rejection);
            }
            new
        });
    }

    /// Declares these data directories lost and refuses their processes. Peers learn of it from hellos.
    pub(crate) fn declare_lost(&self, nodes: &[u64]) -> Result<(), Rejection> {
        let mut peers = self.lock();
        let lost = identity_check::declare_lost(&self.0.identity_store.identity(), nodes);
        if lost.is_empty() {
            return Ok(());
        }
        let failed = |error| Rejection::new(ErrorCode::Internal, format!("record the lost directories: {error}"));
        self.0.identity_store.update_peers(&|records| records.extend(lost.clone())).map_err(failed)?;
        for state in peers.values_mut().filter(|state| nodes.contains(&state.identity.node_id)) {
            state.refused = Some(identity_check::lost_directory_rejection(&state.identity.member));
        }
        drop(peers);
        self.notify_changed();
        Ok(())
    }

    /// Returns the state of every peer that this member has heard from.
    pub fn peer_states(&self) -> BTreeMap<MemberName, PeerState> {
        self.lock().clone()
    }

    /// Returns the address in a peer's last hello, if the peer is accepted and has restarted since `start_counter`.
    pub(crate) fn address_after_start(&self, member: &MemberName, start_counter: u64) -> Option<String> {
        let peers = self.lock();
        let identity = &peers.get(member).filter(|state| state.refused.is_none())?.identity;
        (identity.start_counter > start_counter && !identity.address.is_empty()).then(|| identity.address.clone())
    }

    /// Returns whether a peer is reachable, by a member's report or by hellos.
    pub fn reachable(&self, member: &MemberName) -> bool {
        let reported = self.report().as_ref().map(|report| report.reachable.contains(&member.0));
        reported.unwrap_or_else(|| self.has_heard_from(member))
    }

    /// Returns whether a peer was heard from recently and its data directory is accepted.
    pub(crate) fn has_heard_from(&self, member: &MemberName) -> bool {
        let now_ms = self.0.env.clock.monotonic_ms();
        self.lock().get(member).is_some_and(|state| state.refused.is_none() && state.is_recent(now_ms))
    }

    /// Lets a member's report, or else this sidecar's own hellos, decide which peers are reachable.
    pub(crate) fn set_report(&self, report: Option<ReachabilityReport>) {
        *self.report() = report;
        self.notify_changed();
    }

    /// Returns the member whose report is in force.
    pub(crate) fn reporter(&self) -> Option<MemberName> {
        self.report().as_ref().map(|report| report.reporter.clone())
    }

    fn report(&self) -> std::sync::MutexGuard<'_, Option<ReachabilityReport>> {
        self.0.report.lock().expect("no panic while the lock is held")
    }

    /// Returns whether a peer is reachable and not about to stop.
    pub fn can_lead(&self, member: &MemberName) -> bool {
        self.reachable(member) && self.lock().get(member).is_some_and(|state| !state.identity.leaves)
    }

    /// Announces that this member is about to stop.
    pub fn announce_stop(&self) {
        self.0.leaves.store(true, Ordering::Release);
        self.send_hellos_now();
    }

    /// Announces this member's fork of an in-memory management group.
    pub(crate) fn set_fork(&self, fork: Option<peer::Fork>) {
        // The log index changes constantly, so it waits for the next regular hello.
        let news = |fork: &Option<peer::Fork>| fork.as_ref().map(|fork| (fork.leader_epoch, fork.leads, fork.members));
        let now = news(&fork);
        let before = std::mem::replace(&mut *self.0.fork.lock().expect("no panic while the lock is held"), fork);
        if news(&before) != now {
            self.send_hellos_now();
        }
    }

    /// Announces the highest generation of an in-memory cluster that this member remembers.
    pub(crate) fn set_generation(&self, generation: u64) {
        self.0.generation.fetch_max(generation, Ordering::AcqRel);
    }

    /// Returns whether this member accepts Raft messages from a process: each has accepted the other's data directory.
    pub fn is_mutually_accepted(&self, node: u64, run: u64) -> bool {
        let is_process = |state: &PeerState| state.identity.node_id == node && state.identity.run == run;
        node != 0 && self.lock().values().any(|state| state.is_mutually_accepted() && is_process(state))
    }

    /// Returns the number of rounds of hellos that were awaited. A member awaits only its first.
    pub fn rounds(&self) -> u64 {
        self.0.rounds.load(Ordering::Acquire)
    }

    /// Checks a peer's hello and builds the response.
    pub async fn handle_hello(&self, hello: peer::HelloRequest, open: Option<Arc<AtomicBool>>) -> peer::HelloResponse {
        let refused = match self.check_hello(&hello, open).await {
            Ok(()) => String::new(),
            Err(rejection) => format!("{}: {}", rejection.code.label(), rejection.message),
        };
        let is_member = hello.from.is_some_and(|from| from.voter);
        let peer::HelloRequest { wire_version, newest_wire_version, known, from, relayed: _ } =
            self.hello_for(is_member);
        let wall_ms = self.0.env.clock.wall_ms();
        peer::HelloResponse { known, from, refused, wire_version, newest_wire_version, wall_ms }
    }

    /// Sends a hello to one peer and checks its response.
    pub async fn send_hello(&self, peers: Peers, member: MemberName) {
        let known_run = || self.lock().get(&member).filter(|it| it.identity.voter).map(|it| it.identity.run);
        let run_before = known_run();
        let hello = self.hello_for(run_before.is_some());
        let was_empty = hello.from.as_ref().is_some_and(identity_check::is_empty_directory);
        let (sent, sent_ms) = (tokio::time::Instant::now(), self.0.env.clock.monotonic_ms());
        let response = match peers.hello(&member, hello).await {
            Ok(response) => response,
            Err(status) => return tracing::debug!(%member, %status, "hello failed"),
        };
        let round_trip = sent.elapsed();
        self.0.env.latencies.peer_round_trip.observe(round_trip);
        let peer::HelloResponse { from, known, refused, wire_version, newest_wire_version, wall_ms } = response;
        let hello = peer::HelloRequest { wire_version, newest_wire_version, from, known, relayed: false };
        if hello.from.as_ref().is_some_and(|from| from.member != member.0) {
            tracing::warn!(%member, "a different member answers at the peer's address");
            peers.forget_seen_address(&member);
            return;
        }
        // The late response of a process that has been replaced since would look like a rollback.
        if ![run_before, hello.from.as_ref().map(|from| from.run)].contains(&known_run()) {
            return;
        }
        match self.check_hello(&hello, None).await {
            Ok(()) if !refused.is_empty() => {
                let (label, message) = refused.split_once(": ").unwrap_or(("internal", &refused));
                let code = ErrorCode::from_label(label).unwrap_or(ErrorCode::Internal);
                // A refusal of the empty directory is not final: it may have replaced the lost one since.
                let is_about_identity = matches!(code, ErrorCode::DirectoryReplaced | ErrorCode::DirectoryRolledBack);
                if !(was_empty && is_about_identity) {
                    self.refused_by(&member, Rejection::new(code, message));
                }
            }
            Ok(()) => {
                self.0.temporary_refusals.lock().expect("no panic while the lock is held").remove(&member);
                if let Some(state) = self.lock().get_mut(&member) {
                    state.accepts = true;
                    state.round_trip = Some(round_trip);
                }
                if let Some(from) = &hello.from {
                    self.record_backer(from, peers.fork().epoch_id(), sent_ms);
                    self.record_clock(from, wall_ms, sent_ms);
                }
                self.notify_changed();
            }
            Err(rejection) => tracing::debug!(%member, reason = %rejection.message, "hello response rejected"),
        }
    }

    fn refused_by(&self, member: &MemberName, rejection: Rejection) {
        match rejection.code {
            ErrorCode::DirectoryReplaced | ErrorCode::DirectoryRolledBack | ErrorCode::NotInThisVersion => {
                self.refuse_self(rejection);
            }
            // The process on the original may have just died. The next hello asks again.
            _ => {
                let mut temporary_refusals = self.0.temporary_refusals.lock().expect("no panic while the lock is held");
                if temporary_refusals.insert(member.clone(), rejection.clone()).as_ref() != Some(&rejection) {
                    tracing::warn!(%member, reason = %rejection.message, "peer refuses this member, retrying");
                }
            }
        }
    }

    /// Accepts or refuses a hello, or returns the records that must be stored before it can be accepted.
    fn judge_hello(
        &self,
        hello: &peer::HelloRequest,
        open: Option<Arc<AtomicBool>>,
    ) -> Result<Option<NewRecords>, Rejection> {
        let from = hello.from.as_ref().ok_or_else(|| {
            Rejection::new(ErrorCode::InvalidArgument, "`from` is missing: a hello must name its sender")
        })?;
        let theirs = WireVersions::advertised(hello.wire_version, hello.newest_wire_version);
        let agreed = self.0.own.versions.wire.negotiate(theirs, &from.member);
        let agreed = agreed.map_err(|message| Rejection::new(ErrorCode::InvalidArgument, message))?;
        tracing::trace!(member = from.member, version = agreed, "wire version agreed");
        self.forget_former_cluster(from)?;
        let own = self.0.identity_store.identity();
        if from.member == own.member && from.run != self.0.own.run && own.node_id == from.node_id {
            let message = format!("two processes run as {}; this is the other one", own.member);
            return Err(Rejection::new(ErrorCode::DirectoryCopied, message));
        }
        let now_ms = self.0.env.clock.monotonic_ms();
        let name = MemberName(from.member.clone());
        let mut peers = self.lock();
        let alive =
            peers.get(&name).filter(|state| state.alive(now_ms)).map(|state| LiveProcess { run: state.identity.run });
        // Check the log only once per run: a hello reports the log as it was when the process started.
        let accepted = peers.get(&name).is_some_and(|state| state.identity.run == from.run && state.refused.is_none());
        let acked = if accepted { Vec::new() } else { self.acked_by(from) };
        let verdict = identity_check::check_peer(&own, alive, &acked, from).and_then(|new| {
            self.check_version(from)?;
            if self.0.own.voter {
                identity_check::check_timing(self.0.own.timing, from)?;
            }
            Ok(new)
        });
        let mut seen = match &verdict {
            // Only voters are trusted about third members.
            Ok(_) if from.voter => identity_check::learn(&own, &hello.known),
            Ok(_) | Err(_) => BTreeMap::new(),
        };
        if let Ok(Some(new)) = &verdict {
            seen.insert(from.member.clone(), *new);
        }
        if !seen.is_empty() {
            return Ok(Some(NewRecords { before: own.peers, seen }));
        }
        let known_starts =
            hello.known.iter().find(|known| known.node_id == own.node_id).map_or(0, |it| it.start_counter);
        match verdict {
            Ok(_) => {
                let before = peers.get(&name).filter(|state| state.identity.run == from.run);
                let accepts = before.is_some_and(|state| state.accepts);
                if !accepts && from.voter {
                    // Ask a new process at once whether it accepts this data directory.
                    self.0.next_round.notify_one();
                }
                let open = open.or_else(|| before.and_then(|state| state.open.clone()));
                let round_trip = before.and_then(|state| state.round_trip);
                let new = PeerState {
                    identity: from.clone(),
                    heard_ms: now_ms,
                    refused: None,
                    accepts,
                    known_starts,
                    open,
                    round_trip,
                };
                peers.insert(name, new);
            }
            Err(rejection) => {
                if !peers.get(&name).is_some_and(|state| state.alive(now_ms)) {
                    let refused = Some(rejection.clone());
                    let new = PeerState {
                        identity: from.clone(),
                        heard_ms: now_ms,
                        refused,
                        accepts: false,
                        known_starts,
                        open,
                        round_trip: None,
                    };
                    let before = peers.insert(name, new);
                    // Copies differ from their peers until all have continued.
                    let is_expected = from.copy.is_some() || self.0.identity_store.copy().is_some();
                    if !is_expected && before.is_none_or(|before| before.refused.as_ref() != Some(&rejection)) {
                        tracing::warn!(member = from.member, reason = %rejection.message, "peer refused by the identity check");
                    }
                }
                let mixed = mixed_clusters::check(&*self.0.identity_store, &self.0.own.voters, &peers);
                drop(peers);
                if let Some(mixed) = mixed {
                    self.refuse_self(mixed);
                }
                return Err(rejection);
            }
        }
        drop(peers);
        self.session_timeouts().record(from);
        if from.voter
            // Read the identity again: it may have replaced a lost one meanwhile, and the peer may know that.
            && let Err(rejection) = identity_check::check_self(&self.0.identity_store.identity(), self.0.own.run, &hello.known)
        {
            self.refuse_self(rejection);
        }
        self.notify_changed();
        Ok(None)
    }

    /// Drops the records of a sidecar without a volume when a member comes back in another cluster. Two clusters from one
    /// set of copies have the same directories and start counters.
    fn forget_former_cluster(&self, from: &peer::Identity) -> Result<(), Rejection> {
        let Some(cluster_id) = identity_check::cluster_id(&from.cluster_id).filter(|_| !self.0.own.voter) else {
            return Ok(());
        };
        let former = |state: &PeerState| identity_check::cluster_id(&state.identity.cluster_id);
        let (name, mut peers) = (MemberName(from.member.clone()), self.lock());
        if peers.get(&name).and_then(former).is_none_or(|id| id == cluster_id) {
            return Ok(());
        }

        peers.remove(&name);
        let forgotten = self.0.identity_store.update_peers(&|records| records.clear());
        forgotten.map_err(|error| Rejection::new(ErrorCode::Internal, format!("forget the former cluster: {error}")))
    }

    /// Refuses a peer whose binary is older than the previous release, or lacks the machine version of a local replica.
    fn check_version(&self, from: &peer::Identity) -> Result<(), Rejection> {
        let (name, known) = (&from.member, from.machine_version);
        if known < version::OLDEST_SERVED {
            // After `not_in_this_version` the peer would stop serving, so one upgraded member would end an older cluster.
            let message = format!("`{name}` runs a release that is too old: {}", version::STEP_FROM_OLDER);
            return Err(Rejection::new(ErrorCode::InvalidArgument, message));
        }

        let replicas = self.0.own.partitions.all();
        let active = replicas.iter().map(|(_, replica)| replica.machine_version()).max().unwrap_or_default();
        if known >= active { Ok(()) } else { Err(version::member_too_old(name, known, active)) }
    }

    /// Returns what a peer has acknowledged to the leaders on this member.
    fn acked_by(&self, from: &peer::Identity) -> Vec<AckedIndex> {
        let all = self.0.own.partitions.all().into_iter();
        let acked = all.map(|(partition, replica)| {
            let index = replica.matched_index(NodeId(from.node_id))?;
            Some(AckedIndex { key: storage_key(&partition, replica.generation()), index })
        });
        acked.flatten().collect()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<MemberName, PeerState>> {
        self.0.peers.lock().expect("no panic while the lock is held")
    }
}

impl PeerState {
    /// Returns the state of a peer that is accepted and accepts this member, but has been silent since.
    #[cfg(test)]
    pub(super) fn accepted(identity: peer::Identity) -> Self {
        Self { identity, heard_ms: 0, refused: None, accepts: true, known_starts: 0, open: None, round_trip: None }
    }

    /// Returns whether this member and the peer accept each other's data directory.
    pub(crate) fn is_mutually_accepted(&self) -> bool {
        self.refused.is_none() && self.accepts
    }

    /// Returns whether the peer was heard from recently, even if it is refused.
    pub fn is_recent(&self, now_ms: u64) -> bool {
        self.heard_ms + limits::REACHABLE_MS > now_ms
    }

    /// Returns whether the process is certainly running: it was heard from recently over a connection that is still
    /// open.
    fn alive(&self, now_ms: u64) -> bool {
        let open = self.open.as_ref().is_some_and(|open| open.load(Ordering::Acquire));
        self.refused.is_none() && open && self.is_recent(now_ms)
    }
}
