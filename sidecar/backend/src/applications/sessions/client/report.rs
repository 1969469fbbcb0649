//! Logs and counts the suspensions and losses of one session, with their cause and with what the session holds.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use coterie_core::{PartitionId, Primitive, SessionId};
use coterie_env::Env;

use crate::applications::sessions::losses::{LossCause, Symptoms, describe_held};

/// The reporter of one session.
pub(super) struct SessionReport {
    env: Env,
    partition: PartitionId,
    id: SessionId,
    ttl_ms: u64,
    state: Mutex<ReportState>,
}

#[derive(Default)]
struct ReportState {
    /// When the last confirmed keep-alive was sent, in monotonic milliseconds.
    confirmed_ms: u64,
    symptoms: Symptoms,
    /// The cause of the suspension that has been reported.
    suspension: Option<LossCause>,
    held: BTreeMap<u64, Primitive>,
    /// The claims that have ended while a confirmation was overdue.
    given_up: Vec<u64>,
    next_claim: u64,
}

impl ReportState {
    fn describe_held(&self) -> String {
        describe_held(self.held.values().cloned())
    }
}

/// Keeps a claim in the log lines of its session, until it is dropped.
pub struct HeldClaim {
    report: Arc<SessionReport>,
    number: u64,
}

impl SessionReport {
    pub(super) fn new(env: &Env, partition: &PartitionId, id: SessionId, ttl_ms: u64, opened_ms: u64) -> Arc<Self> {
        let state = Mutex::new(ReportState { confirmed_ms: opened_ms, ..ReportState::default() });
        Arc::new(Self { env: env.clone(), partition: partition.clone(), id, ttl_ms, state })
    }

    pub(super) fn hold(self: &Arc<Self>, primitive: Primitive) -> HeldClaim {
        let mut state = self.lock();
        state.next_claim += 1;
        let number = state.next_claim;
        state.held.insert(number, primitive);
        HeldClaim { report: self.clone(), number }
    }

    /// Records that this process did not run for so long.
    pub(super) fn note_pause(&self, paused_ms: u64) {
        self.lock().symptoms.paused_ms += paused_ms;
    }

    /// Records a failed keep-alive. `lacks_quorum` is `None` if no replica has answered it.
    pub(super) fn note_failure(&self, lacks_quorum: Option<bool>) {
        let symptoms = &mut self.lock().symptoms;
        symptoms.has_failed = true;
        symptoms.lacks_quorum = lacks_quorum.unwrap_or(symptoms.lacks_quorum);
    }

    /// Records a denied keep-alive, and logs the first since the last confirmation.
    pub(super) fn note_denial(&self, reason: &str) {
        if !std::mem::replace(&mut self.lock().symptoms.is_denied, true) {
            tracing::warn!(partition = %self.partition, session = self.id.0, reason, "keep-alive denied");
        }
    }

    /// Returns whether a keep-alive was denied since the last confirmation.
    pub(super) fn is_denied(&self) -> bool {
        self.lock().symptoms.is_denied
    }

    /// Reports a suspension, once until the next confirmation.
    pub(super) fn suspended(&self) {
        let mut state = self.lock();
        if state.suspension.is_none() {
            let cause = state.symptoms.cause(self.ttl_ms);
            state.suspension = Some(cause);
            self.env.causes.suspensions.count(cause.label());
            let (partition, session, cause) = (&self.partition, self.id.0, cause.label());
            let (Symptoms { silent_ms, paused_ms, .. }, held) = (self.symptoms(&state), state.describe_held());
            tracing::warn!(%partition, session, cause, silent_ms, paused_ms, held, "session suspended");
        }
    }

    /// Records that the keep-alive of `sent_ms` was confirmed.
    pub(super) fn confirmed(&self, sent_ms: u64) {
        let mut state = self.lock();
        if state.suspension.take().is_some() {
            let (partition, session, silent_ms) = (&self.partition, self.id.0, self.symptoms(&state).silent_ms);
            tracing::info!(%partition, session, silent_ms, "session resumed");
        }
        for number in std::mem::take(&mut state.given_up) {
            state.held.remove(&number);
        }
        (state.confirmed_ms, state.symptoms) = (sent_ms, Symptoms::default());
    }

    /// Reports the loss of the session. One that `is_early` has not expired.
    pub(super) fn lost(&self, is_early: bool) {
        let state = self.lock();
        // What follows a suspension, such as an election after a broken link, is not its cause.
        let cause = match is_early {
            true => LossCause::Reset,
            // Only a partition with a quorum expires a session, so this sidecar was cut off from it.
            false => match state.suspension {
                Some(LossCause::NoQuorum) | None => {
                    Symptoms { lacks_quorum: false, ..state.symptoms }.cause(self.ttl_ms)
                }
                Some(cause) => cause,
            },
        };
        self.env.causes.losses.count(cause.label());
        let (partition, session, cause) = (&self.partition, self.id.0, cause.label());
        let (Symptoms { silent_ms, paused_ms, .. }, held) = (self.symptoms(&state), state.describe_held());
        tracing::warn!(%partition, session, cause, silent_ms, paused_ms, held, "session lost");
    }

    fn symptoms(&self, state: &ReportState) -> Symptoms {
        Symptoms { silent_ms: self.env.clock.monotonic_ms().saturating_sub(state.confirmed_ms), ..state.symptoms }
    }

    fn lock(&self) -> MutexGuard<'_, ReportState> {
        self.state.lock().expect("no panic while the lock is held")
    }
}

impl HeldClaim {
    /// Reports, at most once, that the partition has ended the claim although this sidecar has not asked for that. The
    /// end of the whole session has its own line.
    pub(crate) fn report_removal(&self) {
        let report = &*self.report;
        let mut state = report.lock();
        let silent_ms = report.symptoms(&state).silent_ms;
        // A local replica shows an expiry before a keep-alive does.
        if silent_ms >= report.ttl_ms {
            return;
        }

        let Some(primitive) = state.held.remove(&self.number) else { return };
        let (partition, session, cause) = (&report.partition, report.id.0, LossCause::Removed.label());
        report.env.causes.losses.count(cause);
        let held = describe_held(std::iter::once(primitive));
        tracing::warn!(%partition, session, cause, silent_ms, held, "claim removed by another client");
    }
}

impl Drop for HeldClaim {
    fn drop(&mut self) {
        let mut state = self.report.lock();
        // Applications give up their claims during a suspension. The line of the loss still names them.
        if self.report.symptoms(&state).silent_ms < self.report.ttl_ms * 2 / 3 {
            state.held.remove(&self.number);
        } else {
            state.given_up.push(self.number);
        }
    }
}
