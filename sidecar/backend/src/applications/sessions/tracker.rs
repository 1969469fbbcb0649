//! The session tracker: the partition leader's timers for sessions, pending releases, tasks, entries and schedules.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{Command, Envelope, GroupOp};
use coterie_core::machine::PendingRelease;
use coterie_core::{ErrorCode, GroupName, MemberName, PartitionId, SessionId, Term};
use coterie_env::Env;
use coterie_replication::{Partition, ProposeError, Ticker};
use tokio_util::sync::CancellationToken;

use super::claim_gate::ClaimGate;
use super::deadlines::{Deadlines, ExpiredTimers, MachineTimers, ProposalState, Renewal};
use super::losses::{ExpiryCause, describe_held};
use super::timers;
use crate::base::limits;

/// The keep-alive of one session.
#[derive(Clone, Debug)]
pub struct KeepAlive {
    /// The session.
    pub session: SessionId,
    /// The sidecar that opened it.
    pub member: MemberName,
    /// The run of that sidecar.
    pub incarnation: u64,
    /// Its acks of pending releases.
    pub release_acks: Vec<ReleaseAck>,
}

/// A sidecar's ack of a pending release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseAck {
    /// The group.
    pub group: GroupName,
    /// The term that is to end.
    pub term: Term,
    /// For how many more milliseconds the application may act on its promise.
    pub left_ms: u64,
}

/// The result of a keep-alive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeepAliveResult {
    /// The session is guaranteed for its full timeout from when the keep-alive was sent. Lists the pending releases of
    /// group leaders on it.
    Alive(Vec<PendingRelease>),
    /// The session is gone.
    Lost,
    /// This member is not the leader, or cannot confirm it. May name the leader.
    NotLeader(Option<MemberName>),
}

/// The session tracker of one local replica. Cheap to clone.
#[derive(Clone)]
pub struct SessionTracker {
    env: Env,
    deadlines: Arc<Mutex<Deadlines>>,
    gate: Option<ClaimGate>,
}

/// The session trackers of all local replicas. Cheap to clone.
#[derive(Clone, Default)]
pub struct SessionTrackers(Arc<RwLock<BTreeMap<PartitionId, SessionTracker>>>);

impl SessionTrackers {
    /// Returns the tracker of a partition.
    pub fn get(&self, partition: &PartitionId) -> Option<SessionTracker> {
        self.0.read().expect("no panic while the lock is held").get(partition).cloned()
    }

    /// Starts the tracker of a replica. One that keeps claims in memory has a gate.
    pub fn start(
        &self,
        env: &Env,
        ticker: Ticker,
        partition: &Partition,
        gate: Option<ClaimGate>,
        stop: CancellationToken,
    ) {
        if let Some(gate) = gate.clone() {
            let ending = stop.clone().run_until_cancelled_owned(gate.end_outdated_claims(partition.clone()));
            env.spawn.spawn("claim-gate", Box::pin(async move { _ = ending.await }));
        }

        let deadlines = Deadlines::new(partition.timing().election_max_ms);
        let tracker = SessionTracker { env: env.clone(), deadlines: Arc::new(Mutex::new(deadlines)), gate };
        self.0.write().expect("no panic while the lock is held").insert(partition.id().clone(), tracker.clone());
        let partition = partition.clone();
        env.spawn.spawn("session-tracker", Box::pin(async move { tracker.run(ticker, partition, stop).await }));
    }

    /// Drops the tracker of a removed replica.
    pub fn remove(&self, partition: &PartitionId) {
        self.0.write().expect("no panic while the lock is held").remove(partition);
    }
}

impl SessionTracker {
    /// Renews a session, after confirming by lease or by quorum that this member still leads and has applied all that
    /// earlier leaders committed. So no session is reported alive that an earlier leader has expired, and a later
    /// leader gives it a full timeout. Using the lease adds no assumption: sessions rely on similar clock rates anyway.
    pub async fn keep_alive(
        &self,
        partition: &Partition,
        keep_alive: &KeepAlive,
        timeout: Duration,
    ) -> KeepAliveResult {
        if let Some(result) = self.keep_alive_by_lease(partition, keep_alive) {
            return result;
        }
        match partition.confirm_leadership(timeout).await {
            Ok(()) => self.renew(partition, keep_alive),
            // A follower remembers its last leader for as long as no other is elected.
            Err(ProposeError::NotLeader(leader)) => {
                KeepAliveResult::NotLeader(leader.filter(|_| partition.leadership().borrow().has_quorum))
            }
            Err(ProposeError::Rejected(_)) => KeepAliveResult::NotLeader(None),
        }
    }

    /// Renews a session without waiting. Returns `None` if leadership must be confirmed by a quorum.
    pub fn keep_alive_by_lease(&self, partition: &Partition, keep_alive: &KeepAlive) -> Option<KeepAliveResult> {
        partition.leads_by_lease().then(|| self.renew(partition, keep_alive))
    }

    /// Returns whether a live session has missed a keep-alive. It reads every session.
    pub(crate) fn has_silent_session(&self, partition: &Partition) -> bool {
        let (deadlines, now_ms) = (self.lock(), self.env.clock.monotonic_ms());
        let is_silent = |(session, ttl_ms)| deadlines.has_missed_keep_alive(session, now_ms, ttl_ms);
        partition.with_machine(|machine| machine.session_timeouts(SessionId(0)).any(is_silent))
    }

    fn renew(&self, partition: &Partition, keep_alive: &KeepAlive) -> KeepAliveResult {
        let KeepAlive { session, member, incarnation, release_acks } = keep_alive;
        let session = *session;
        // Before the session is looked up, because the gate opens after outdated sessions have ended.
        let is_open = self.gate.as_ref().is_none_or(|gate| gate.is_open(partition, self.env.clock.monotonic_ms()));
        let found = partition.with_machine(|machine| {
            let ttl_ms = machine.session_held_by(session, member, *incarnation)?;
            let releases: Vec<_> = machine.releases_of(session).take(limits::RELEASES_MAX).cloned().collect();
            Some((ttl_ms, releases))
        });
        let Some((ttl_ms, releases)) = found else { return KeepAliveResult::Lost };
        let now_ms = self.env.clock.monotonic_ms();
        let mut deadlines = self.lock();
        match deadlines.renew(session, now_ms, ttl_ms) {
            // The session lives on, but guarantees nothing.
            Renewal::Alive if !is_open => KeepAliveResult::NotLeader(None),
            Renewal::Alive => {
                for ReleaseAck { group, term, left_ms } in release_acks {
                    if releases.iter().any(|release| release.group == *group && release.term == *term) {
                        deadlines.start_release_timer((group.clone(), *term), *left_ms, now_ms);
                    }
                }
                KeepAliveResult::Alive(releases)
            }
            // An expiry may never commit. A sidecar that took it for a loss would reopen the same session, with claims
            // that no application holds.
            Renewal::Expiring | Renewal::NotLeading => KeepAliveResult::NotLeader(None),
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Deadlines> {
        self.deadlines.lock().expect("no panic while the lock is held")
    }

    async fn run(self, ticker: Ticker, partition: Partition, stop: CancellationToken) {
        let mut leadership = partition.leadership();
        let mut led_term = None;
        loop {
            let leading = {
                let now = leadership.borrow_and_update();
                now.leading.then_some(now.term)
            };
            if leading != led_term {
                partition.log_elections(leading.is_some());
                let partition = partition.id();
                match leading {
                    Some(term) => tracing::info!(%partition, term, "partition leadership gained"),
                    None => tracing::info!(%partition, "partition leadership lost"),
                }
                led_term = leading;
            }
            let Some(term) = leading else {
                self.lock().resign();
                tokio::select! {
                    changed = leadership.changed() => if changed.is_err() { return },
                    () = stop.cancelled() => return,
                }
                continue;
            };
            let due = self.due(&partition, term);
            if !due.is_empty() {
                // In a task of its own: a tick that waited for a quorum would look like a stalled process.
                let (this, partition) = (self.clone(), partition.clone());
                self.env.spawn.spawn("expiry", Box::pin(async move { this.propose(&partition, due).await }));
            }
            let idle_ms = partition.timing().heartbeat_ms.max(limits::EXPIRY_TICK_MS);
            let is_urgent = partition.with_machine(timers::needs_fast_ticks);
            let tick_ms = if is_urgent { limits::EXPIRY_TICK_MS } else { idle_ms };
            tokio::select! {
                () = ticker.next_multiple(Duration::from_millis(tick_ms)) => {}
                changed = leadership.changed() => if changed.is_err() { return },
                () = stop.cancelled() => return,
            }
        }
    }

    /// Advances the deadlines and returns the expired timers.
    fn due(&self, partition: &Partition, term: u64) -> ExpiredTimers {
        let has_quorum = partition.leadership().borrow().has_quorum;
        let now_ms = self.env.clock.monotonic_ms();
        let (time_ms, wall_ms) = (partition.time_ms(), self.env.majority_wall_ms());
        let mut deadlines = self.lock();
        deadlines.advance(term, has_quorum, now_ms);
        partition.with_machine(|machine| {
            let opened = machine.session_timeouts(deadlines.newest()).collect();
            deadlines.load(MachineTimers { opened, releases: machine.pending_releases().cloned().collect() });
            deadlines.sweep(machine.session_count(), |id| machine.has_session(id));
            deadlines.due(|| timers::due(machine, time_ms, wall_ms), |id| machine.has_session(id))
        })
    }

    /// Proposes expired timers. Those that fail stay due, and this leader or the next proposes them again.
    async fn propose(&self, partition: &Partition, due: ExpiredTimers) {
        let ExpiredTimers { term, sessions, releases, commands } = due;
        let expire = async {
            if sessions.is_empty() {
                return ProposalState::NotProposed;
            }
            // The command removes what the log lines name.
            let expiries = self.describe_expiries(partition, &sessions);
            let proposed = propose(partition, term, "sessions", Command::ExpireSessions(sessions.clone())).await;
            let has_ended = |expiry: &&Expiry| !partition.with_machine(|machine| machine.has_session(expiry.session));
            expiries.iter().filter(has_ended).for_each(|expiry| expiry.report(&self.env, partition.id()));
            proposed
        };
        let releases = releases.into_iter().map(|(name, of)| {
            let op = GroupOp::ReleaseTimedOut(of);
            ("release", Command::Group { name, op })
        });
        let timers = commands.into_iter().map(|command| ("timers", command));
        let others = releases.chain(timers).map(|(what, command)| propose(partition, term, what, command));
        // Concurrently, so that a proposal without a quorum delays no other.
        let (outcome, _) = tokio::join!(expire, futures_util::future::join_all(others));
        self.lock().proposed(term, &sessions, outcome);
    }

    fn describe_expiries(&self, partition: &Partition, sessions: &[SessionId]) -> Vec<Expiry> {
        let (deadlines, now_ms) = (self.lock(), self.env.clock.monotonic_ms());
        partition.with_machine(|machine| {
            let describe = |&session: &SessionId| {
                let is_restarted = machine.is_session_superseded(session);
                Some(Expiry {
                    session,
                    sidecar: machine.session(session)?.member,
                    cause: if is_restarted { ExpiryCause::Restarted } else { ExpiryCause::Silent },
                    silent_ms: now_ms.saturating_sub(deadlines.renewed_ms(session)?),
                    held: describe_held(machine.claimed_primitives(session)),
                })
            };
            sessions.iter().filter_map(describe).collect()
        })
    }
}

/// The fields of the log line for an expired session.
struct Expiry {
    session: SessionId,
    sidecar: MemberName,
    cause: ExpiryCause,
    /// The time since its last keep-alive, or since this leader's election if it has had none.
    silent_ms: u64,
    held: String,
}

impl Expiry {
    fn report(&self, env: &Env, partition: &PartitionId) {
        let Self { session: SessionId(session), sidecar, cause, silent_ms, held } = self;
        env.causes.expiries.count(cause.label());
        tracing::warn!(%partition, session, %sidecar, cause = cause.label(), silent_ms, held, "session expired");
    }
}

async fn propose(partition: &Partition, term: u64, what: &str, command: Command) -> ProposalState {
    let (adds_task, timeout) = (command.submits_scheduled_task(), Duration::from_millis(limits::STALL_MS));
    let body = Bytes::from(Envelope { request: None, command }.encode());
    let proposed = match adds_task {
        // It needs space like any task, and it is conditional, so it may be applied in a later term.
        true => partition.propose(body, timeout).await,
        false => partition.propose_in_term(term, body, timeout).await,
    };
    match proposed {
        Ok((revision, _)) => {
            tracing::debug!(%revision, what, "expiry committed");
            // The effect is in the state machine, which the next tick loads.
            ProposalState::Unknown
        }
        Err(error) => {
            tracing::debug!(?error, what, "expiry was not committed");
            match error {
                ProposeError::Rejected(rejection) if rejection.code == ErrorCode::Unknown => ProposalState::Unknown,
                ProposeError::NotLeader(_) | ProposeError::Rejected(_) => ProposalState::NotProposed,
            }
        }
    }
}
