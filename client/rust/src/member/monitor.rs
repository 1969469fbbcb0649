//! The background task that tracks one membership's leadership and session.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_proto::v1;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::leadership::{Leadership, MemberState, SelfReport, query_self, release};
use super::presence::{PresenceEvent, PresenceSource, RETRY_DELAY};
use crate::clock::Deadline;
use crate::error::Error;
use crate::group::Group;
use crate::loss::{self, LOSS_LOG_TARGET, LastConfirmation};
use crate::types::{MemberId, SessionState, Term};

/// How often a follower checks its session.
const FOLLOWER_INTERVAL: Duration = Duration::from_secs(2);
/// A leader confirms its leadership three times per validity period, and at least this often.
const LEADER_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The timeout of a Self call.
pub(crate) const SELF_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns when to confirm a leadership or shards that are valid for `granted`.
pub(crate) fn confirm_interval(granted: Duration) -> Duration {
    (granted / 3).clamp(RETRY_DELAY, LEADER_INTERVAL_MAX)
}

pub(super) struct MembershipMonitor {
    group: Group,
    member: MemberId,
    source: PresenceSource,
    shared: Arc<MemberState>,
    leadership: watch::Sender<Leadership>,
    session: watch::Sender<SessionState>,
    next_query: Instant,
    confirmation: LastConfirmation,
}

impl MembershipMonitor {
    pub(super) fn new(
        group: Group,
        member: MemberId,
        source: PresenceSource,
        shared: Arc<MemberState>,
        leadership: watch::Sender<Leadership>,
        session: watch::Sender<SessionState>,
    ) -> Self {
        let confirmation = LastConfirmation::new(Duration::ZERO);
        Self { group, member, source, shared, leadership, session, next_query: Instant::now(), confirmation }
    }

    /// Tracks the membership until `stop` is cancelled or the membership is lost.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let lost = tokio::select! {
            () = stop.cancelled() => false,
            () = self.track() => true,
        };
        if lost {
            self.stop_leading(loss::MEMBERSHIP_ENDED);
            self.session.send_replace(SessionState::Lost);
        } else if matches!(self.source, PresenceSource::Lease { .. }) && !self.shared.left.is_cancelled() {
            // Leave explicitly. Otherwise, or if this fails, the member stays until its lease expires.
            let _ = self.group.remove(self.member).await;
        }
    }

    /// Returns when the membership is lost.
    async fn track(&mut self) {
        let (mut query, mut unfinished) = (None, self.shared.unfinished.subscribe());
        loop {
            if query.is_none() && self.next_query <= Instant::now() {
                let term = *unfinished.borrow_and_update();
                query = Some(Box::pin(query_self(self.group.clone(), self.member, term, SELF_TIMEOUT)));
            }
            let expiry = self.expiry();
            tokio::select! {
                response = async { query.as_mut().expect("guarded by the condition").await }, if query.is_some() => {
                    query = None;
                    if self.on_report(response) {
                        return;
                    }
                }
                () = tokio::time::sleep_until(self.next_query), if query.is_none() => {}
                () = tokio::time::sleep(expiry.unwrap_or_default()), if expiry.is_some() => self.expire(),
                _ = unfinished.changed(), if query.is_none() => self.next_query = Instant::now(),
                event = self.source.next(&self.group, self.member) => match event {
                    PresenceEvent::Ended => return,
                    PresenceEvent::SelfState(state) => {
                        match state.session().into() {
                            SessionState::Lost => return,
                            session => self.set_session(session),
                        }
                        self.on_push(&state);
                        // A response that is in flight may be older than this push.
                        query = None;
                    }
                    PresenceEvent::Session(SessionState::Lost) => return,
                    PresenceEvent::Session(state) => self.set_session(state),
                    PresenceEvent::Changed => self.next_query = Instant::now(),
                    PresenceEvent::Irrelevant => {}
                },
            }
        }
    }

    /// Returns the time until the leadership's validity ends; `None` if the member does not lead.
    fn expiry(&self) -> Option<Duration> {
        let now = self.leadership.borrow();
        now.leads.then(|| now.valid_until.remaining())
    }

    /// Applies the result of a Self call. Returns true if the membership is gone.
    fn on_report(&mut self, response: Result<SelfReport, Error>) -> bool {
        // No response hides that the validity had run out.
        self.expire();
        let (at, state) = match response {
            Ok(SelfReport { at, state: Some(state) }) => (at, state),
            // A join stream reports its own end. For a lease, the missing member is the evidence.
            Ok(SelfReport { state: None, .. }) => {
                self.schedule_query(true, RETRY_DELAY);
                return matches!(self.source, PresenceSource::Lease { .. });
            }
            Err(_) => {
                self.schedule_query(false, RETRY_DELAY);
                self.set_session(SessionState::Suspended);
                return false;
            }
        };
        match state.session().into() {
            SessionState::Lost => return true,
            session => self.set_session(session),
        }
        if state.leads && state.term == self.shared.released.load(Ordering::Acquire) {
            // The release was cancelled or failed. Repeat it, because no other member can lead until it arrives.
            let (group, shared, term) = (self.group.clone(), self.shared.clone(), Term(state.term));
            tokio::spawn(async move { release(&group, &shared, term).await });
        }
        let granted = Duration::from_millis(state.valid_ms);
        let valid_until = at.after(granted);
        let leads = state.leads && !valid_until.is_past();
        self.set(Leadership { leads, term: Term(state.term), valid_until, releasing: state.releasing }, cause(&state));

        let is_unfit = !state.suspension.is_empty() || self.shared.unfinished.borrow().0 != 0;
        let interval = match state.leads {
            true => confirm_interval(valid_until.remaining()),
            false if is_unfit => LEADER_INTERVAL_MAX,
            false => FOLLOWER_INTERVAL,
        };
        self.shared.suspension.send_replace(state.suspension);
        self.schedule_query(true, interval);
        false
    }

    fn schedule_query(&mut self, is_answered: bool, interval: Duration) {
        self.next_query = Instant::now() + interval;
        self.confirmation.record(is_answered, interval);
    }

    /// Applies a pushed state. A push can end leadership at once, but only a Self call can start or extend it.
    fn on_push(&mut self, state: &v1::SelfState) {
        self.expire();
        let now = *self.leadership.borrow();
        let same = now.leads && state.leads && now.term.0 == state.term;
        let next = Leadership {
            leads: same,
            term: if same || !state.leads { Term(state.term) } else { now.term },
            valid_until: now.valid_until,
            releasing: state.releasing && state.leads,
        };
        self.set(next, cause(state));

        if state.leads || state.suspension != *self.shared.suspension.borrow() {
            self.next_query = Instant::now();
        }
    }

    fn set_session(&self, state: SessionState) {
        self.session.send_if_modified(|now| std::mem::replace(now, state) != state);
    }

    /// Ends a leadership whose validity has run out.
    fn expire(&self) {
        let now = *self.leadership.borrow();
        if now.leads && now.valid_until.is_past() {
            let lapse = self.confirmation.explain_lapse();
            self.stop_leading(if now.releasing { loss::RELEASE_TIMED_OUT } else { &lapse });
        }
    }

    fn stop_leading(&self, cause: &str) {
        let now = *self.leadership.borrow();
        self.set(Leadership { leads: false, valid_until: Deadline::now(), releasing: false, ..now }, cause);
    }

    /// Stores the leadership state, and logs `cause` if that is a loss. A change of the deadline alone wakes no receiver.
    fn set(&self, mut next: Leadership, cause: &str) {
        let (before, released) = (*self.leadership.borrow(), self.shared.released.load(Ordering::Acquire));
        next.leads &= next.term.0 > released;
        if before.leads && before.term.0 > released && (!next.leads || next.term != before.term) {
            let (group, term, cause) = (self.group.name(), before.term.0, self.confirmation.explain(cause));
            tracing::warn!(target: LOSS_LOG_TARGET, group, term, cause, "leadership lost");
        }

        self.leadership.send_if_modified(|now| {
            *now = next;
            // A waiter may have seen the earlier deadline pass.
            let was_past = before.leads && before.valid_until.is_past();
            was_past || (before.leads, before.term, before.releasing) != (next.leads, next.term, next.releasing)
        });
    }
}

/// Returns why the member does not lead in this state.
fn cause(state: &v1::SelfState) -> &str {
    match state.session() {
        _ if !state.suspension.is_empty() => &state.suspension,
        v1::SessionState::Live => "the term has ended",
        _ => loss::NO_QUORUM,
    }
}
