//! What the callers on a client sidecar tell its quiet routes, and how it spreads its reconnects. On a member, none of
//! this has an effect.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_core::MemberName;
use futures_util::future::Either;

use crate::base::limits;
use crate::transport::client::Peers;
use crate::transport::liveness::{Listening, Liveness};

impl Peers {
    fn liveness(&self, member: &MemberName) -> Option<Arc<Liveness>> {
        self.0.timers.is_quiet.then(|| self.known().get(member).map(|known| known.liveness.clone()))?
    }

    /// Runs a call to a member, and checks the route if the call fails or is late.
    pub(crate) fn observe<T, E>(
        &self,
        member: &MemberName,
        call: impl Future<Output = Result<T, E>>,
    ) -> impl Future<Output = Result<T, E>> {
        let (timers, Some(liveness)) = (self.0.timers, self.liveness(member)) else { return Either::Left(call) };
        Either::Right(Box::pin(async move { liveness.observe(timers, call).await }))
    }

    /// Declares that an application waits for what a member sends.
    pub(crate) fn listen_to(&self, member: &MemberName) -> Option<Listening> {
        self.liveness(member).map(Listening::new)
    }

    /// Waits until a member fails to answer a ping.
    pub(crate) async fn silence_of(&self, member: &MemberName) {
        match self.liveness(member) {
            Some(liveness) => liveness.silent.notified().await,
            None => std::future::pending().await,
        }
    }

    /// Sets the time over which the client sidecars of this cluster spread their reconnects.
    pub(crate) fn set_spread_ms(&self, spread_ms: u64) {
        self.0.spread_ms.store(spread_ms.min(limits::SPREAD_MS_MAX), Ordering::Relaxed);
    }

    /// Returns a random delay within that time, and within `max`.
    pub(crate) fn jitter(&self, max: Duration) -> Duration {
        let spread = Duration::from_millis(self.0.spread_ms.load(Ordering::Relaxed)).min(max);
        if spread.is_zero() {
            return spread;
        }
        Duration::from_nanos_u128(u128::from(self.0.env.random.next_u64()) % spread.as_nanos())
    }
}
