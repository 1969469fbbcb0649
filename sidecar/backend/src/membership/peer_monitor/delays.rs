//! The measurements that members exchange in their hellos.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use coterie_core::MemberName;
use coterie_proto::peer;

use super::PeerMonitor;

impl PeerMonitor {
    /// Sets the measurements for the next hellos. Returns the latest ones of each reachable member that sends any.
    pub(crate) fn exchange_delays(&self, own: peer::Delays) -> BTreeMap<MemberName, peer::Delays> {
        *self.own_delays() = Some(own);
        self.of_reachable_members(|state| state.identity.delays.clone())
    }

    /// Returns the round trip of the last answered hello to each reachable member.
    pub fn round_trips(&self) -> BTreeMap<MemberName, Duration> {
        self.of_reachable_members(|state| state.round_trip)
    }

    /// Builds a hello. Only members get the measurements, which include the stalls of all tenants.
    pub(super) fn hello_for(&self, is_member: bool) -> peer::HelloRequest {
        let mut hello = self.hello();
        if let Some(from) = hello.from.as_mut().filter(|_| is_member) {
            from.delays = self.own_delays().clone();
        }
        hello
    }

    fn of_reachable_members<T>(&self, read: impl Fn(&super::PeerState) -> Option<T>) -> BTreeMap<MemberName, T> {
        let (now_ms, peers) = (self.0.env.clock.monotonic_ms(), self.lock());
        let reachable =
            peers.iter().filter(|(_, it)| it.identity.voter && it.refused.is_none() && it.is_recent(now_ms));
        reachable.filter_map(|(member, state)| Some((member.clone(), read(state)?))).collect()
    }

    fn own_delays(&self) -> MutexGuard<'_, Option<peer::Delays>> {
        self.0.delays.lock().expect("no panic while the lock is held")
    }
}
