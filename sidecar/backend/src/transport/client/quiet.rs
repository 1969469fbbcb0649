//! What the callers on a client sidecar tell its quiet routes. On a member, none of this has an effect.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::MemberName;
use futures_util::future::Either;

use crate::transport::client::Peers;
use crate::transport::liveness::{Listening, Liveness};

impl Peers {
    fn liveness(&self, member: &MemberName) -> Option<Arc<Liveness>> {
        self.0.timers.is_quiet.then(|| self.known().get(member).map(|known| known.liveness.clone()))?
    }

    /// Runs a call to a member, and checks the route if the call fails or is late.
    pub(super) fn observe<T, E>(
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

    /// Notes which members the topology reports as down.
    pub(crate) fn set_reported_down(&self, down: &BTreeSet<MemberName>) {
        for (member, known) in self.known().iter() {
            known.liveness.set_reported_down(down.contains(member));
        }
    }

    /// Has the routes to all other members checked, because what has dropped one connection may have dropped theirs.
    pub(super) fn suspect_others(&self, member: &MemberName) {
        self.known().iter().filter(|(other, _)| *other != member).for_each(|(_, it)| it.liveness.set_suspect(true));
    }

    /// Returns after how long a keep-alive to a member is overdue, if one is sent every `interval`.
    pub(crate) fn keep_alive_timeout(&self, member: &MemberName, interval: Duration) -> Duration {
        let timeout = (self.0.timers.keep_alive() + self.0.spread.patience()).min(interval);
        self.route(member).map_or(timeout, |route| timeout + route.main.monitor.round_trip())
    }
}
