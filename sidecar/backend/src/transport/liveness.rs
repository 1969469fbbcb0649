//! Decides when a route is checked.
//!
//! A member's hellos keep its routes busy, so any silence is suspect. A client sidecar sends nothing at rest, because
//! thousands of them share one member. It checks a route only for a reason:
//!
//! | the route | is checked after |
//! |---|---|
//! | has a call that failed or is late | at once |
//! | carries a watch, or messages for a receiver | a silence that is a little longer than the interval of keep-alives |
//! | is only connected | a silence that is longer than the interval of the member's pings |
//! | is not connected | never |

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use coterie_core::limits::SESSION_TTL_MS_DEFAULT;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::base::limits;

/// The timers of a sidecar's routes.
#[derive(Clone, Copy, Debug)]
pub struct RouteTimers {
    /// Whether routes are silent at rest, as those of a client sidecar are.
    pub(super) is_quiet: bool,
    factor: u64,
    pub(super) spread_max_ms: u64,
}

impl RouteTimers {
    /// The timers of a member.
    pub const MEMBER: Self = Self { is_quiet: false, factor: 1, spread_max_ms: 0 };

    /// Returns the timers of a client sidecar. They grow with the session timeout, so one setting slows a large fleet.
    pub fn of_client(session_timeout_ms: u64) -> Self {
        let factor = session_timeout_ms.div_ceil(SESSION_TTL_MS_DEFAULT).min(limits::ROUTE_TIMERS_FACTOR_MAX);
        Self { is_quiet: true, factor, spread_max_ms: limits::SPREAD_MS_MAX.min(session_timeout_ms / 4) }
    }

    /// Returns how long a response may take before the route is pinged.
    pub(super) fn idle(self) -> Duration {
        Duration::from_millis(self.factor * limits::ROUTE_IDLE_MS)
    }

    /// Returns how long that ping may take.
    pub(super) fn ping(self) -> Duration {
        Duration::from_millis(self.factor * limits::ROUTE_PING_MS)
    }

    /// Returns how long a keep-alive may take.
    pub(super) fn keep_alive(self) -> Duration {
        Duration::from_millis(self.factor * limits::ATTEMPT_MS_MAX)
    }

    fn silence_max(self, is_listening: bool) -> Duration {
        let unused_ms = if is_listening { 0 } else { limits::ACCEPTED_KEEP_ALIVE_MS };
        Duration::from_millis(unused_ms + self.factor * limits::PEER_KEEP_ALIVE_MS)
    }
}

/// The reasons to check the route to one peer. They outlive a change of the route.
#[derive(Default)]
pub(crate) struct Liveness {
    is_suspect: AtomicBool,
    /// The peer was slow to answer the last forwarded request that was not an upload.
    pub(super) is_slow: AtomicBool,
    is_reported_down: AtomicBool,
    listeners: AtomicUsize,
    changed: Notify,
    /// Notified when a check fails.
    pub(super) silent: Notify,
}

impl Liveness {
    /// Runs a call, and has the route checked if the call fails or is late.
    pub(super) async fn observe<T, E>(
        &self,
        timers: RouteTimers,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut call = std::pin::pin!(call);
        let result = match timeout(timers.idle(), &mut call).await {
            Ok(result) => result,
            Err(_) => {
                self.set_suspect(true);
                call.await
            }
        };
        // This also moves the timer of the next check, which would otherwise wake the process for nothing.
        self.set_suspect(result.is_err());
        result
    }

    pub(super) fn set_suspect(&self, is_suspect: bool) {
        self.is_suspect.store(is_suspect, Ordering::Relaxed);
        self.changed.notify_one();
    }

    pub(super) fn set_reported_down(&self, is_down: bool) {
        self.is_reported_down.store(is_down, Ordering::Relaxed);
    }

    /// Returns whether the members do not reach the peer either, so that none of them can relay to it.
    pub(super) fn is_reported_down(&self) -> bool {
        self.is_reported_down.load(Ordering::Relaxed)
    }

    /// Waits for a reason to check a quiet route. Returns whether the reason is a call.
    pub(super) async fn check_due(&self, timers: RouteTimers, last_read: impl Fn() -> Option<Instant>) -> bool {
        while !self.is_suspect.swap(false, Ordering::Relaxed) {
            let silence_max = timers.silence_max(self.listeners.load(Ordering::Relaxed) > 0);
            match last_read().map(|read| read + silence_max) {
                Some(due) if due <= Instant::now() => return false,
                Some(due) => _ = timeout_at(due, self.changed.notified()).await,
                None => self.changed.notified().await,
            }
        }
        true
    }
}

/// Has a peer's silence noticed soon, until it is dropped.
pub(crate) struct Listening(Arc<Liveness>);

impl Listening {
    pub(super) fn new(liveness: Arc<Liveness>) -> Self {
        liveness.listeners.fetch_add(1, Ordering::Relaxed);
        liveness.changed.notify_one();
        Self(liveness)
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.0.listeners.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the milliseconds until a route that has just received bytes, or never any, is checked.
    async fn checked_after(liveness: &Liveness, session_timeout_ms: u64, is_connected: bool) -> Option<u128> {
        let (start, timers) = (Instant::now(), RouteTimers::of_client(session_timeout_ms));
        let due = liveness.check_due(timers, || is_connected.then_some(start));
        timeout(Duration::from_secs(3_600), due).await.ok().map(|_| start.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_route_is_checked_sooner_while_a_watch_listens_to_it() {
        let liveness = Arc::<Liveness>::default();
        let listening = Listening::new(liveness.clone());
        assert_eq!(checked_after(&liveness, 5_000, true).await, Some(2_000));
        assert_eq!(checked_after(&liveness, 30_000, true).await, Some(12_000));
        drop(listening);
        assert_eq!(checked_after(&liveness, 5_000, true).await, Some(12_000));
        assert_eq!(checked_after(&liveness, 5_000, false).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_or_late_call_has_its_route_checked() {
        let (liveness, timers) = (Liveness::default(), RouteTimers::of_client(5_000));
        assert_eq!(liveness.observe(timers, async { Err::<(), ()>(()) }).await, Err(()));
        assert_eq!(checked_after(&liveness, 5_000, false).await, Some(0));
        tokio::select! {
            _ = liveness.observe(timers, std::future::pending::<Result<(), ()>>()) => unreachable!(),
            after_ms = checked_after(&liveness, 5_000, true) => assert_eq!(after_ms, Some(600)),
        }
    }
}
