//! One local membership: its state, its lease, and its promises of leadership and shards.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use coterie_core::command::Presence;
use coterie_core::{ErrorCode, GroupName, MemberId, PartitionId, Rejection, Revision, Term};
use coterie_env::Env;
use coterie_mutants::{Mutant, is_on};
use tokio::sync::{Notify, SetOnce, watch};

use super::reflector::GroupReflector;
use super::shard_ledger::{OwnedShards, ShardLedger, ShardValidity};
use super::start_pacer::StartPacer;
use super::state::{MembershipControl, SelfState, SessionLimits, Suspension, decide};
use crate::applications::liveness::Liveness;
use crate::applications::sessions::claim::wait_out;
use crate::applications::sessions::{HeldClaim, Session, SessionStatus};
use crate::base::session_state::SessionState;
use crate::routing::location::GroupAddress;

/// What keeps a member in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PresenceKind {
    /// The membership's guard, owned by a stream.
    Stream,
    /// Renewals of a lease.
    Lease {
        /// The time to live, in milliseconds.
        ttl_ms: u64,
    },
    /// The membership's guard, owned by the probe.
    Probe,
}

impl PresenceKind {
    pub(super) fn presence(self) -> Presence {
        match self {
            Self::Stream => Presence::Stream,
            Self::Lease { ttl_ms: _ } => Presence::Lease,
            Self::Probe => Presence::Probe,
        }
    }

    /// Returns the lease's time to live in milliseconds; 0 for other presences.
    pub(super) fn ttl_ms(self) -> u64 {
        if let Self::Lease { ttl_ms } = self { ttl_ms } else { 0 }
    }
}

/// What an application has asked of its membership.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberOptions {
    /// For how long it may be silent as the leader. `None`: it need not confirm.
    pub confirm_timeout_ms: Option<u64>,
    /// Whether it stays in a drain, as no candidate.
    pub outlasts_drain: bool,
}

/// Why a membership ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MembershipEnd {
    /// The application or this sidecar ended it, and the leave is committed.
    Left,
    /// The member was removed by another client, or the group was deleted.
    Gone,
    /// Its session is lost.
    Lost,
    /// The process stops.
    Stopped,
}

/// A local group member. Only its task ([`Membership::run`]) publishes its state.
pub(super) struct Membership {
    pub(super) id: MemberId,
    pub(super) partition: PartitionId,
    pub(super) group: GroupName,
    pub(super) kind: PresenceKind,
    pub(super) options: MemberOptions,
    lease: Option<Liveness>,
    pub(super) confirmations: Option<Box<Confirmations>>,
    env: Env,
    session: Session,
    held: HeldClaim,
    pub(super) reflector: Arc<GroupReflector>,
    control: Mutex<MembershipControl>,
    control_changed: Notify,
    state: watch::Sender<SelfState>,
    ended: watch::Sender<Option<MembershipEnd>>,
    /// Set when the application first asks for shards.
    pub(super) shards: SetOnce<Box<MemberShards>>,
}

/// The confirmations of a member's leadership.
pub(super) struct Confirmations {
    pub(super) liveness: Liveness,
    /// Sent with each confirmation.
    pub(super) unfinished_term: watch::Sender<Option<Term>>,
}

/// The shards of a membership.
pub(super) struct MemberShards {
    /// Locked after the membership's control, never before.
    pub(super) ledger: watch::Sender<ShardLedger>,
    /// The group's number of shards, once the partition is known to have let the member take any.
    pub(super) count: OnceLock<u32>,
    /// The result of the last command of releases. Thousands of calls may wait for it, and no other change wakes them.
    pub(super) commits: watch::Sender<Result<(), Rejection>>,
    /// Set from the first confirmation on, or at once if the application has promised them.
    pub(super) liveness: SetOnce<Liveness>,
    pub(super) pacer: Mutex<StartPacer>,
}

impl MemberShards {
    pub(super) fn new(env: &Env, member: MemberId) -> Self {
        // Random, so that the cursor of an earlier member gets all shards. Small enough for a number of JavaScript.
        let first_cursor = (env.random.next_u64() >> 12) + 1;
        let ledger = watch::Sender::new(ShardLedger::new(member, first_cursor));
        Self {
            ledger,
            count: OnceLock::new(),
            commits: watch::Sender::new(Ok(())),
            liveness: SetOnce::new(),
            pacer: Mutex::default(),
        }
    }

    /// Waits until all releases so far are committed, or the partition refuses one.
    pub(super) async fn wait_committed(&self) -> Result<(), Rejection> {
        let mut commits = self.commits.subscribe();
        let released = {
            let ledger = self.ledger.borrow();
            ledger.committed_count() + ledger.uncommitted().len()
        };

        while self.ledger.borrow().committed_count() < released {
            commits.changed().await.expect("`self` holds the sender");
            commits.borrow_and_update().clone()?;
        }
        Ok(())
    }
}

/// What a membership's task does next.
enum NextAction {
    /// Check again after a change, or at this time.
    Wait(Option<u64>),
    /// The membership has ended.
    Ended(MembershipEnd),
}

impl Membership {
    pub(super) fn new(
        env: &Env,
        (partition, group): GroupAddress,
        id: MemberId,
        kind: PresenceKind,
        options: MemberOptions,
        session: Session,
        reflector: Arc<GroupReflector>,
    ) -> Self {
        let now_ms = env.clock.monotonic_ms();
        let lease = (kind.presence() == Presence::Lease).then(|| Liveness::new(&env.clock, kind.ttl_ms()));
        let confirmations = options.confirm_timeout_ms.map(|timeout_ms| {
            Box::new(Confirmations {
                liveness: Liveness::new(&env.clock, timeout_ms),
                unfinished_term: watch::Sender::new(None),
            })
        });

        let control = MembershipControl::default();
        let status = *session.status().borrow();
        // This state is not a promise.
        let limits = SessionLimits { status, release_until_ms: None, is_removed: false, confirmed_until_ms: u64::MAX };
        let state = watch::Sender::new(reflector.with(|group_state| decide(id, group_state, limits, &control, now_ms)));
        Self {
            held: session.hold((&group).into()),
            id,
            partition,
            group,
            kind,
            options,
            lease,
            confirmations,
            env: env.clone(),
            session,
            reflector,
            control: Mutex::new(control),
            control_changed: Notify::new(),
            state,
            ended: watch::Sender::new(None),
            shards: SetOnce::new(),
        }
    }

    /// Subscribes to the state. What is sent to the application must come from [`Membership::promise`].
    pub(super) fn state(&self) -> watch::Receiver<SelfState> {
        self.state.subscribe()
    }

    /// Subscribes to the reason for the end, which is `None` while the membership lasts.
    pub(super) fn ended(&self) -> watch::Receiver<Option<MembershipEnd>> {
        self.ended.subscribe()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.borrow().is_some()
    }

    /// Waits until the membership has ended.
    pub(super) async fn wait_end(&self) {
        let _ = self.ended().wait_for(Option::is_some).await;
    }

    /// Subscribes to the session's status.
    pub(super) fn session_status(&self) -> watch::Receiver<SessionStatus> {
        self.session.status()
    }

    /// Returns the session's current state.
    pub(super) fn session_state(&self) -> SessionState {
        self.session.status().borrow().at(self.env.clock.monotonic_ms())
    }

    /// Returns the state to report to the application, and records it as a promise: the member stays for that long.
    pub(super) fn promise(&self) -> SelfState {
        let mut control = self.lock();
        let promised = |state: &SelfState| state.leads.then_some((state.term, state.valid_until_ms));
        let state = self.decide(&control, promised);
        if let Some((new_term, new_until_ms)) = promised(&state) {
            let (term, until_ms) = control.promised.unwrap_or_default();
            let kept_ms = if term == new_term { until_ms } else { 0 };
            control.promised = Some((new_term, new_until_ms.max(kept_ms)));
        }
        state
    }

    /// Returns the shards to report to a caller at the cursor `after`, and records them as a promise.
    pub(super) fn promise_shards(&self, after: u64) -> OwnedShards {
        // Held throughout, so that a withdrawal misses no promise.
        let control = self.lock();
        let validity = self.decide_shard_validity(&control);

        let mut owned = OwnedShards::none(validity.session);
        if let Some(shards) = self.shards.get().filter(|_| !self.has_ended()) {
            shards.ledger.send_if_modified(|ledger| {
                owned = ledger.promise(after, validity, self.env.clock.monotonic_ms());
                false
            });
        }
        owned
    }

    /// Returns until when shards could be promised, without promising them.
    pub(super) fn shard_validity(&self) -> ShardValidity {
        self.decide_shard_validity(&self.lock())
    }

    fn decide_shard_validity(&self, control: &MembershipControl) -> ShardValidity {
        let (status, end) = (*self.session.status().borrow(), *self.ended.borrow());
        if status.state == SessionState::Lost || end == Some(MembershipEnd::Lost) {
            return ShardValidity { session: SessionState::Lost, until_ms: 0 };
        }

        let is_removed = self.session.listed_claims().has_ended(self.id.0, Revision(self.id.0))
            || self.reflector.with(|group_state| group_state.is_gone(self.id));
        let until_ms = match control.is_withdrawn() || is_removed || end.is_some() {
            true => 0,
            false => status.valid_until_ms.min(self.lease_until_ms()),
        };
        ShardValidity { session: status.at(self.env.clock.monotonic_ms()), until_ms }
    }

    /// Wakes the streams that report the member's shards.
    pub(super) fn notify_shards(&self) {
        if let Some(shards) = self.shards.get() {
            shards.ledger.send_modify(|_| {});
        }
    }

    /// Returns whether leadership could be promised, without promising it.
    pub(super) fn leads(&self) -> bool {
        self.decide(&self.lock(), |_| None).leads
    }

    /// Returns whether the member is the elected leader, regardless of deadlines, and the group's term.
    pub(super) fn elected(&self) -> (bool, Term) {
        self.reflector.with(|group_state| (group_state.leader == Some(self.id), group_state.term))
    }

    /// Renews the membership's lease. Fails if it has none, or the lease has expired.
    pub(super) fn renew_lease(&self) -> Result<(), Rejection> {
        if self.lock().is_withdrawn() || !self.lease.as_ref().is_some_and(Liveness::confirm) {
            return Err(no_local_lease(self.id, &self.group));
        }
        self.control_changed.notify_one();
        self.notify_shards();
        Ok(())
    }

    fn lease_until_ms(&self) -> u64 {
        self.lease.as_ref().map_or(u64::MAX, Liveness::until_ms)
    }

    /// Waits until the lease has expired; forever without one.
    async fn wait_lease_expired(&self) {
        match &self.lease {
            Some(lease) => lease.wait_for_lapse().await,
            None => std::future::pending().await,
        }
    }

    /// Records that the application lives, if it has promised to say so.
    pub(super) fn confirm(&self, unfinished_term: Option<Term>) {
        if let Some(confirmations) = &self.confirmations {
            confirmations.liveness.confirm();
            confirmations.unfinished_term.send_replace(unfinished_term);
        }
    }

    /// Starts or stops timing the leader's silence.
    pub(super) fn expect_confirmations(&self, are_expected: bool) {
        self.change(|control| {
            control.expects_confirmations = are_expected;
            self.confirmations.iter().for_each(|confirmations| confirmations.liveness.restart());
        });
    }

    pub(super) fn set_suspension(&self, suspension: Option<Suspension>) {
        self.change(|control| (control.suspension, control.expects_confirmations) = (suspension, false));
    }

    pub(super) fn has_given_up(&self, term: Term) -> bool {
        self.lock().has_given_up(term)
    }

    /// Stops promising leadership and shards.
    pub(super) fn withdraw(&self) {
        self.change(|control| control.withdrawals += 1);
    }

    /// Undoes one [`Membership::withdraw`], after its leave was rejected.
    pub(super) fn reinstate(&self) {
        self.change(|control| control.withdrawals -= 1);
    }

    /// Records that the application has stopped acting for `term`.
    pub(super) fn mark_released(&self, term: Term) {
        self.change(|control| control.released = control.released.max(Some(term)));
    }

    /// Returns, once, the term in which the member is elected although its application has released it.
    pub(super) fn take_unfinished_release(&self) -> Option<Term> {
        let (is_elected, term) = self.elected();
        let mut control = self.lock();
        let is_unfinished = is_elected && control.released >= Some(term) && control.released_in_background < Some(term);
        is_unfinished.then(|| *control.released_in_background.insert(term))
    }

    /// Stops promising leadership for terms after `term`.
    pub(super) fn set_last_term(&self, term: Term) {
        self.change(|control| control.last_term = Some(term));
    }

    /// Waits until the application may not act on a promise of leadership.
    pub(super) async fn wait_out_leadership(&self) {
        wait_out(|| {
            let mut group_state = self.reflector.watch_state();
            let (now_ms, control) = (self.env.clock.monotonic_ms(), self.lock());
            let left_ms = self.reflector.with(|group_state| control.promise_left_ms(self.id, group_state, now_ms));
            (left_ms, async move { group_state.changed().await })
        })
        .await;
    }

    /// Stops promising, and waits until the application may not act on any promise.
    pub(super) async fn withdraw_and_wait(&self) {
        self.withdraw();
        let promises_ended = async {
            self.wait_out_leadership().await;
            let Some(shards) = self.shards.get() else { return };
            wait_out(|| {
                let mut ledger = shards.ledger.subscribe();
                let left_ms = ledger.borrow().promise_left_ms(self.env.clock.monotonic_ms());
                (left_ms, async move { ledger.changed().await })
            })
            .await;
        };

        tokio::select! {
            () = promises_ended => {}
            () = self.wait_end() => {}
        }
    }

    /// Waits until the member stops leading in `term`.
    pub(super) async fn wait_term_over(&self, term: Term) {
        let mut group_state = self.reflector.watch_state();
        tokio::select! {
            _ = group_state.wait_for(|group_state| group_state.leader != Some(self.id) || group_state.term != term) => {}
            () = self.wait_end() => {}
        }
    }

    /// Ends the membership. The first reason counts.
    pub(super) fn end(&self, end: MembershipEnd) {
        self.ended.send_if_modified(|ended| {
            let first = ended.is_none();
            if first {
                *ended = Some(end);
            }
            first
        });
    }

    /// Ends the membership for an outside reason, and stops promising leadership.
    pub(super) fn end_externally(&self, end: MembershipEnd) {
        if end == MembershipEnd::Gone {
            self.report_removal();
        }
        self.withdraw();
        self.end(end);
    }

    /// Reports that the member has left its group, unless this sidecar has made it leave.
    fn report_removal(&self) {
        if !self.lock().is_withdrawn() && !self.has_ended() && !self.session.is_lost() {
            self.held.report_removal();
        }
    }

    /// Waits until the session is lost or past its deadline.
    pub(super) async fn wait_session_deadline(&self) {
        let mut session = self.session.status();
        loop {
            let status = *session.borrow_and_update();
            if is_past_deadline(status, self.env.clock.monotonic_ms()) {
                return;
            }
            tokio::select! {
                changed = session.changed() => if changed.is_err() { return },
                () = sleep_until(&self.env, Some(status.valid_until_ms)) => {}
            }
        }
    }

    /// Publishes every change until the membership ends. Calls `expired` once when the lease expires.
    pub(super) async fn run(&self, expired: impl FnOnce() + Send) -> MembershipEnd {
        let mut group_state = self.reflector.watch_state();
        let mut session = self.session.status();
        let mut ended = self.ended();
        let mut disruptions = self.session.disruptions();
        let departure = self.reflector.departure(self.id);
        let mut expired = Some(expired);
        loop {
            group_state.mark_unchanged();
            session.mark_unchanged();
            disruptions.mark_unchanged();
            let wake_ms = match self.step() {
                NextAction::Ended(end) => return end,
                NextAction::Wait(wake_ms) => wake_ms,
            };
            // An extension of a live session changes nothing for a member that is not elected.
            let is_idle = !self.elected().0 && self.state.borrow().session == SessionState::Live;
            let session = if is_idle { &mut disruptions } else { &mut session };
            let may_expire = expired.is_some() && !self.lock().is_withdrawn();
            tokio::select! {
                _ = group_state.changed() => {}
                changed = session.changed() => if changed.is_err() { self.end(MembershipEnd::Stopped) },
                () = self.wait_lease_expired(), if may_expire => expired.take().expect("it was just checked")(),
                () = departure.reported() => {}
                () = self.control_changed.notified() => {}
                _ = ended.wait_for(Option::is_some) => {}
                () = sleep_until(&self.env, wake_ms) => {}
            }
        }
    }

    fn step(&self) -> NextAction {
        let control = self.lock().clone();
        let next = self.decide(&control, |_| None);
        let wake_ms = next.leads.then_some(next.valid_until_ms);
        if next.session == SessionState::Lost {
            self.end(MembershipEnd::Lost);
        } else if self.reflector.with(|group_state| group_state.is_gone(self.id)) {
            self.report_removal();
            self.end(MembershipEnd::Gone);
        }
        self.state.send_if_modified(|state| {
            let changed = *state != next;
            if next.releasing && !state.releasing {
                self.session.send_keep_alive_now();
            }
            *state = next;
            changed
        });
        self.ended.borrow().map_or(NextAction::Wait(wake_ms), NextAction::Ended)
    }

    /// Computes the current state. `promised` returns the part of it that is promised to the application.
    fn decide(
        &self,
        control: &MembershipControl,
        promised: impl FnOnce(&SelfState) -> Option<(Term, u64)>,
    ) -> SelfState {
        let status = *self.session.status().borrow();
        let now_ms = self.env.clock.monotonic_ms();
        let is_removed = self.session.listed_claims().has_ended(self.id.0, Revision(self.id.0));
        let confirmed_until_ms = self.lease_until_ms().min(match &self.confirmations {
            None => u64::MAX,
            Some(_) if is_on(Mutant::SuspendDuringPromise) => u64::MAX,
            Some(confirmations) if control.expects_confirmations => confirmations.liveness.until_ms(),
            Some(confirmations) => now_ms + confirmations.liveness.tolerance_ms(),
        });

        let decide = |release_until_ms: &dyn Fn(Term) -> Option<u64>| {
            self.reflector.with(|group_state| {
                let session = SessionLimits {
                    status,
                    release_until_ms: release_until_ms(group_state.term),
                    is_removed,
                    confirmed_until_ms,
                };
                decide(self.id, group_state, session, control, now_ms)
            })
        };
        self.session.releases().promise(&self.group, decide, promised, now_ms)
    }

    fn change(&self, change: impl FnOnce(&mut MembershipControl)) {
        change(&mut self.lock());
        self.control_changed.notify_one();
        self.notify_shards();
    }

    fn lock(&self) -> MutexGuard<'_, MembershipControl> {
        self.control.lock().expect("no panic while the lock is held")
    }
}

/// Returns whether a session is lost or past its deadline, so that the partition may have expired it.
pub(super) fn is_past_deadline(status: SessionStatus, now_ms: u64) -> bool {
    status.state == SessionState::Lost || status.valid_until_ms <= now_ms
}

/// Sleeps until a monotonic time; forever for `None`.
pub(super) async fn sleep_until(env: &Env, at_ms: Option<u64>) {
    match at_ms {
        Some(at_ms) => {
            let left_ms = at_ms.saturating_sub(env.clock.monotonic_ms());
            tokio::time::sleep(Duration::from_millis(left_ms)).await;
        }
        None => std::future::pending().await,
    }
}

/// Returns `member_unknown` for an operation that needs the member's own sidecar.
pub(super) fn no_local_lease(member: MemberId, group: &GroupName) -> Rejection {
    let message = format!(
        "this sidecar holds no lease of member {member} in group `{group}`: use the sidecar where it joined; \
         if that is this one, the lease expired or its session was lost: join again"
    );
    Rejection::new(ErrorCode::MemberUnknown, message)
}
