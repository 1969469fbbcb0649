//! The background task that tracks one membership's leadership and session.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_proto::v1;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::leadership::{Leadership, ReleaseState, SelfReport, query_self, release};
use super::presence::{PresenceEvent, PresenceSource, RETRY_DELAY};
use crate::clock::Deadline;
use crate::error::Error;
use crate::group::Group;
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
    shared: Arc<ReleaseState>,
    leadership: watch::Sender<Leadership>,
    session: watch::Sender<SessionState>,
    next_query: Instant,
}

impl MembershipMonitor {
    pub(super) fn new(
        group: Group,
        member: MemberId,
        source: PresenceSource,
        shared: Arc<ReleaseState>,
        leadership: watch::Sender<Leadership>,
        session: watch::Sender<SessionState>,
    ) -> Self {
        Self { group, member, source, shared, leadership, session, next_query: Instant::now() }
    }

    /// Tracks the membership until `stop` is cancelled or the membership is lost.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let lost = tokio::select! {
            () = stop.cancelled() => false,
            () = self.track() => true,
        };
        if lost {
            self.stop_leading();
            self.session.send_replace(SessionState::Lost);
        } else if matches!(self.source, PresenceSource::Lease { .. }) && !self.shared.left.is_cancelled() {
            // Leave explicitly. Otherwise, or if this fails, the member stays until its lease expires.
            let _ = self.group.remove(self.member).await;
        }
    }

    /// Returns when the membership is lost.
    async fn track(&mut self) {
        let mut query = None;
        loop {
            if query.is_none() && self.next_query <= Instant::now() {
                query = Some(Box::pin(query_self(self.group.clone(), self.member, SELF_TIMEOUT)));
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
                () = tokio::time::sleep(expiry.unwrap_or_default()), if expiry.is_some() => self.stop_leading(),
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
        let (at, state) = match response {
            Ok(SelfReport { at, state: Some(state) }) => (at, state),
            // A join stream reports its own end. For a lease, the missing member is the evidence.
            Ok(SelfReport { state: None, .. }) => {
                self.next_query = Instant::now() + RETRY_DELAY;
                return matches!(self.source, PresenceSource::Lease { .. });
            }
            Err(_) => {
                self.next_query = Instant::now() + RETRY_DELAY;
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
        self.set(Leadership { leads, term: Term(state.term), valid_until, releasing: state.releasing });
        let interval = if leads { confirm_interval(granted) } else { FOLLOWER_INTERVAL };
        self.next_query = Instant::now() + interval;
        false
    }

    /// Applies a pushed state. A push can end leadership at once, but only a Self call can start or extend it.
    fn on_push(&mut self, state: &v1::SelfState) {
        let now = *self.leadership.borrow();
        let same = now.leads && state.leads && now.term.0 == state.term;
        self.set(Leadership {
            leads: same,
            term: if same || !state.leads { Term(state.term) } else { now.term },
            valid_until: now.valid_until,
            releasing: state.releasing && state.leads,
        });
        if state.leads {
            self.next_query = Instant::now();
        }
    }

    fn set_session(&self, state: SessionState) {
        self.session.send_if_modified(|now| std::mem::replace(now, state) != state);
    }

    fn stop_leading(&self) {
        let now = *self.leadership.borrow();
        self.set(Leadership { leads: false, valid_until: Deadline::now(), releasing: false, ..now });
    }

    /// Stores the leadership state. A change of the deadline alone does not wake receivers.
    fn set(&self, mut next: Leadership) {
        next.leads &= next.term.0 > self.shared.released.load(Ordering::Acquire);
        self.leadership.send_if_modified(|now| {
            let changed = (now.leads, now.term, now.releasing) != (next.leads, next.term, next.releasing);
            *now = next;
            changed
        });
    }
}
