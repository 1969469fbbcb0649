//! The guard of a held lock, and the task that renews it.
//!
//! ```text
//!   the stream ends ────────────────────┐
//!   the sidecar rejects the token ──────┼──▶ lost: `is_held` turns false, `lost` returns, the lock is released
//!   no renewal succeeds in time ────────┘
//! ```
//! Validity counts from before the renewal was sent, because a response may have waited in a buffer while this process
//! was paused (S37).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::grant::{Grant, HeldBy};
use crate::clock::Deadline;
use crate::error::Error;
use crate::loss::{LOSS_LOG_TARGET, LastConfirmation};
use crate::types::Token;

/// The longest interval between two renewals.
const RENEW_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The shortest interval between two renewals.
const RENEW_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// The timeout of one renewal.
const RENEW_TIMEOUT: Duration = Duration::from_secs(1);

/// A held lock. Dropping the guard releases the lock in the background. Call [`LockGuard::release`] to wait for the
/// release.
#[derive(Debug)]
pub struct LockGuard {
    grant: Arc<Grant>,
    state: watch::Sender<State>,
    generation: watch::Receiver<u64>,
    _renewal: DropGuard,
}

/// Why a lock was lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum LossReason {
    /// The stream to the sidecar ended, which released the locks that it held.
    Disconnected,
    /// The lock was not renewed in time. Another process may hold it.
    Expired,
    /// The sidecar reported that the lock is not held any more. The string gives the reason.
    Revoked(String),
}

impl fmt::Display for LossReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disconnected => f.write_str("the stream to the sidecar ended"),
            Self::Expired => f.write_str("the lock was not renewed in time"),
            Self::Revoked(reason) => f.write_str(reason),
        }
    }
}

/// The state of a guard.
#[derive(Clone, Debug)]
enum State {
    /// Held until the deadline, provided that the stream of this generation is still open.
    Held {
        until: Deadline,
        generation: u64,
    },
    Lost(LossReason),
    /// Released, or being released.
    Released,
}

impl LockGuard {
    /// Creates the guard for a grant, and starts its renewals. Its `ttl` counts from when the request was `sent`, so
    /// little of it is left after a long wait. The grant is then renewed first, within `timeout`.
    pub(super) async fn start(grant: Grant, sent: Deadline, ttl: Duration, timeout: Duration) -> Result<Self, Error> {
        let until = sent.after(ttl);
        let (until, generation) = match until.remaining() > RENEW_INTERVAL_MIN.max(ttl / 2) {
            true => (until, grant.generation),
            false => grant.renew(timeout).await?,
        };
        let seen = grant.lock.client.operations().generation();
        if grant.held_by == HeldBy::Stream && generation != grant.generation {
            return Err(Error::Disconnected { message: LossReason::Disconnected.to_string() });
        }
        let (state, grant, stop) =
            (watch::Sender::new(State::Held { until, generation }), Arc::new(grant), CancellationToken::new());
        let renewer = LockRenewer { grant: grant.clone(), state: state.clone(), generation: seen.clone() };
        let renewal = stop.clone().drop_guard();
        grant.lock.client.operations().spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = renewer.run() => {}
            }
        });
        Ok(Self { grant, state, generation: seen, _renewal: renewal })
    }

    /// Returns the fencing token. Pass it to the resource that the lock protects.
    pub fn token(&self) -> Token {
        self.grant.token
    }

    pub(crate) fn address(&self) -> (String, String) {
        self.grant.lock.address()
    }

    /// Returns the lock's name.
    pub fn name(&self) -> &str {
        &self.grant.lock.name
    }

    /// Returns whether the lock is guaranteed to be held at this moment. Check it immediately before you act.
    ///
    /// While this returns true, the lock is granted to no other process, provided that clocks run at about the same
    /// rate. If your process is paused *after* the check, only the fencing token protects the resource.
    pub fn is_held(&self) -> bool {
        !self.valid_for().is_zero()
    }

    /// Returns how long the lock is guaranteed to stay held without another renewal; zero if it is not held.
    pub fn valid_for(&self) -> Duration {
        match &*self.state.borrow() {
            State::Held { until, generation } if *generation == *self.generation.borrow() => until.remaining(),
            State::Held { .. } | State::Lost(_) | State::Released => Duration::ZERO,
        }
    }

    /// Waits until the lock is lost, and returns the reason. Cancel safe; several tasks may wait at once.
    ///
    /// Unless this process is paused, the future completes before another process is granted the lock.
    /// [`LockGuard::is_held`] is false by then in any case.
    pub async fn lost(&self) -> LossReason {
        let mut seen = self.state.subscribe();
        let lost = seen.wait_for(|state| matches!(state, State::Lost(_))).await;
        match lost.map(|state| state.clone()) {
            Ok(State::Lost(reason)) => reason,
            Ok(State::Held { .. } | State::Released) | Err(_) => {
                unreachable!("the guard keeps the sender alive, and the wait ends only on a loss")
            }
        }
    }

    /// Releases the lock, which is then granted to the next waiter.
    ///
    /// # Errors
    /// `token_unknown` if the lock was already lost: your work may have overlapped with the next holder's. After any
    /// other error, or if you drop the future, the SDK releases the lock in the background.
    pub async fn release(self) -> Result<(), Error> {
        self.state.send_replace(State::Released);
        self.grant.release().await
    }
}

/// The background task that renews a lock.
struct LockRenewer {
    grant: Arc<Grant>,
    state: watch::Sender<State>,
    generation: watch::Receiver<u64>,
}

impl LockRenewer {
    /// Renews the lock until it is lost or released.
    async fn run(mut self) {
        let mut renewal = LastConfirmation::new(Duration::ZERO);
        let Some(reason) = self.until_lost(&mut renewal).await else { return };
        if matches!(*self.state.borrow(), State::Held { .. }) {
            let cause = if reason == LossReason::Expired {
                renewal.explain_lapse()
            } else {
                renewal.explain(&reason.to_string())
            };
            let (lock, token) = (&*self.grant.lock.name, self.grant.token.0);
            tracing::warn!(target: LOSS_LOG_TARGET, lock, token, cause, "lock lost");
        }

        let is_revoked = matches!(reason, LossReason::Revoked(_));
        let lost = self.state.send_if_modified(|state| {
            let held = matches!(state, State::Held { .. });
            if held {
                *state = State::Lost(reason);
            }
            held
        });
        if is_revoked {
            // The sidecar has already dropped the grant.
            self.grant.mark_released();
        } else if lost {
            // This process has stopped using the lock, so pass it on. Dropping the guard retries a failed release.
            let _ = self.grant.release().await;
        }
    }

    /// Returns why the lock was lost, or `None` if it was released.
    async fn until_lost(&mut self, renewal: &mut LastConfirmation) -> Option<LossReason> {
        let (granted_in, mut is_answered) = (self.grant.generation, true);
        loop {
            let State::Held { until, generation } = self.state.borrow().clone() else { return None };
            let left = until.remaining();
            if left.is_zero() {
                return Some(LossReason::Expired);
            }
            // Renew at once on a new stream, because a lease counts as not held until then.
            let delay = match generation == *self.generation.borrow_and_update() {
                true => (left / 3).clamp(RENEW_INTERVAL_MIN, RENEW_INTERVAL_MAX),
                false if self.grant.held_by == HeldBy::Stream => return Some(LossReason::Disconnected),
                false => RENEW_INTERVAL_MIN,
            };
            renewal.record(is_answered, delay);
            tokio::select! {
                () = tokio::time::sleep(delay.min(left)) => {}
                changed = self.generation.changed() => {
                    if changed.is_err() || self.grant.held_by == HeldBy::Stream {
                        return Some(LossReason::Disconnected);
                    }
                    continue;
                }
            }
            let renewed = tokio::select! {
                renewed = self.grant.renew(RENEW_TIMEOUT.min(until.remaining())) => renewed,
                () = stream_ends(self.generation.clone(), granted_in), if self.grant.held_by == HeldBy::Stream => {
                    return Some(LossReason::Disconnected);
                }
                () = tokio::time::sleep(until.remaining()) => continue,
            };
            is_answered = matches!(renewed, Ok(_) | Err(Error::Refused(_)));
            match renewed {
                Ok((until, generation)) => {
                    _ = self.state.send_if_modified(|state| {
                        if let State::Held { .. } = state {
                            *state = State::Held { until, generation };
                        }
                        false
                    })
                }
                Err(Error::Refused(refusal)) if refusal.code == "token_unknown" => {
                    return Some(LossReason::Revoked(refusal.message));
                }
                // Retry until the validity ends.
                Err(_) => {}
            }
        }
    }
}

/// Waits until the stream of this generation has ended.
async fn stream_ends(mut seen: watch::Receiver<u64>, generation: u64) {
    // The sender lives as long as the client, which the grant keeps alive.
    let _ = seen.wait_for(|now| *now != generation).await;
}
