//! Publishes the topology to the client sidecars that subscribe at this member.
//!
//! | what changes | recipients |
//! |---|---|
//! | members, partition groups, rules, leaders, which members are reachable or slow, stalls | every subscriber |
//! | the record or the identity of a client sidecar | that sidecar |
//! | the record of an ordinary primitive | none |

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::registry::ClusterRegistry;
use coterie_core::tenancy::Access;
use coterie_core::timeline::Timeline;
use coterie_core::{MemberName, PartitionId};
use coterie_proto::peer;
use futures_util::Stream;
use tokio::sync::{Notify, watch};
use tonic::Status;

use super::diagnosis::Diagnosis;
use super::directory;
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::tenancy::{RulesLease, Viewer};
use crate::base::limits;
use crate::routing::cluster_view::{ClusterView, RegistryView};

/// The current topology and its subscribers. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct TopologyPublisher(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    current: Option<(Arc<RegistryView>, Topology)>,
    subscribers: BTreeMap<MemberName, watch::Sender<()>>,
}

/// What subscribers are sent, before it is cut down to what each may see.
#[derive(PartialEq)]
struct Topology {
    registry: ClusterRegistry,
    /// Without the registry and its revision.
    view: peer::RegistryResponse,
    timeline: Timeline,
    reachable: Vec<String>,
    is_stale: bool,
    spread_ms: u64,
    diagnosis: peer::Diagnosis,
}

impl TopologyPublisher {
    /// Wakes all subscribers after each change, a batch at a time. The changes of a failover thus share their messages,
    /// and the fleet does not react at one moment.
    async fn broadcast(&self, news: &Notify) {
        loop {
            news.notified().await;
            let subscribers: Vec<_> = self.lock().subscribers.values().cloned().collect();
            for batch in subscribers.chunks(limits::TOPOLOGIES_AT_ONCE) {
                batch.iter().for_each(|subscriber| subscriber.send_replace(()));
                tokio::time::sleep(Duration::from_millis(limits::TOPOLOGY_PAUSE_MS)).await;
            }
        }
    }

    /// Stores the topology, and wakes the subscribers whose own record has changed. Returns whether anything else has.
    fn publish(&self, topology: Topology, view: Arc<RegistryView>) -> bool {
        let State { current, subscribers } = &mut *self.lock();
        let is_changed = current.as_ref().is_none_or(|(_, before)| *before != topology);
        if let Some((before, _)) = current {
            let identified = view.registry.client_identities.keys_differing_from(&before.registry.client_identities);
            let (before, after) = (&before.registry.clients, &view.registry.clients);
            let changed = before.keys_differing_from(after).chain(after.keys_differing_from(before)).chain(identified);
            changed.filter_map(|name| subscribers.get(name)).for_each(|subscriber| subscriber.send_replace(()));
        }
        *current = Some((view, topology));
        is_changed
    }

    /// Returns the topologies for a client sidecar. A slow reader skips to the newest.
    pub(crate) fn subscribe(
        &self,
        rules_lease: &RulesLease,
        viewer: Viewer,
        request: peer::SubscribeRequest,
    ) -> Result<impl Stream<Item = peer::Topology> + use<>, Status> {
        let checked = rules_lease.view_for(&viewer)?;
        let mut state = self.lock();
        let current = state.current.as_ref().filter(|(view, _)| {
            view.registry.tenancies == checked.registry.tenancies
                && view.registry.held_defaults == checked.registry.held_defaults
                && view.registry.admission == checked.registry.admission
        });
        current.ok_or_else(|| Status::unavailable("this member has no cluster view yet"))?;

        let name = MemberName(request.member);
        let mut changes = state.subscribers.entry(name.clone()).or_default().subscribe();
        changes.mark_changed();
        let subscriber = Subscriber { publisher: self.clone(), viewer, name, changes: Some(changes) };
        Ok(futures_util::stream::unfold(subscriber, |mut subscriber| async {
            subscriber.changes.as_mut()?.changed().await.ok()?;
            Some((subscriber.publisher.encode(&subscriber)?, subscriber))
        }))
    }

    fn encode(&self, Subscriber { viewer, name, .. }: &Subscriber) -> Option<peer::Topology> {
        let state = self.lock();
        let (view, topology) = state.current.as_ref()?;
        let mut registry = directory::shown_to(viewer, &topology.registry);

        // A record from before the cluster served has no identity. A sidecar that misses its record registers again.
        let lacks_identity = matches!(viewer, Viewer::Client(Some(_)))
            && view.is_serving()
            && !view.registry.client_identities.contains_key(name);
        let own = view.registry.clients.get(name).filter(|_| !lacks_identity);
        registry.clients.extend(own.map(|record| (name.clone(), record.clone())));

        let mut diagnosis = topology.diagnosis.clone();
        if let Viewer::Client(identity) = viewer {
            diagnosis
                .stalls
                .retain(|it| view.registry.access(&it.group.as_str().into(), identity.as_ref()) >= Access::Read);
        }

        let mut response = peer::RegistryResponse { revision: view.revision.0, ..topology.view.clone() };
        directory::set_registry(&mut response, None, &registry);
        Some(peer::Topology {
            view: Some(response),
            reachable: topology.reachable.clone(),
            is_stale: topology.is_stale,
            spread_ms: topology.spread_ms,
            diagnosis: Some(diagnosis),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

/// What a member's topology is made from.
pub(crate) struct TopologySource {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) cluster_view: ClusterView,
    pub(crate) diagnosis: Arc<Diagnosis>,
}

impl TopologySource {
    /// Follows this member's cluster view, and sends its changes.
    pub(crate) async fn run(self, publisher: TopologyPublisher) {
        let news = Notify::new();
        tokio::join!(self.follow(&publisher, &news), publisher.broadcast(&news));
    }

    async fn follow(&self, publisher: &TopologyPublisher, news: &Notify) {
        let (mut views, mut leaders) = (self.cluster_view.subscribe(), self.cluster_view.subscribe_to_leaders());
        let mut spread_ms = 0;
        loop {
            if let Ok(view) = self.cluster_view.view() {
                spread_ms = next_spread_ms(spread_ms, view.registry.clients.len());
                if publisher.publish(self.topology(&view, spread_ms), view) {
                    news.notify_one();
                }
            }
            tokio::select! {
                biased;
                _ = views.changed() => {}
                _ = leaders.changed() => {}
                () = self.sidecar.ticker.next_multiple(Duration::from_millis(limits::HELLO_INTERVAL_MS)) => {}
            }
        }
    }

    fn topology(&self, view: &RegistryView, spread_ms: u64) -> Topology {
        let is_reachable = |member: &&MemberName| self.network.is_up(member) && !self.network.peers.has_failed(member);
        let reachable = view.registry.members.keys().filter(is_reachable);
        let is_stale = match self.host.management_replica() {
            Some(replica) => replica.stale_ms() > limits::STALE_MS,
            None => self.cluster_view.leader(&PartitionId::system()).is_none_or(|it| !self.network.is_up(&it.member)),
        };
        Topology {
            registry: directory::for_clients(&view.registry),
            view: peer::RegistryResponse { revision: 0, ..directory::without_registry(&self.cluster_view, view) },
            timeline: Timeline::of(view.revision),
            reachable: reachable.map(|member| member.0.clone()).collect(),
            is_stale: is_stale || self.sidecar.is_refused(),
            diagnosis: self.diagnosis.findings().clone(),
            spread_ms,
        }
    }
}

/// Returns the time over which so many clients reconnect. A change costs a message to each of them, so the time follows
/// only a fleet that has doubled or halved.
fn next_spread_ms(current_ms: u64, clients: usize) -> u64 {
    let wanted_ms = (clients as u64 * limits::SPREAD_MS_PER_CLIENT).max(limits::BACKOFF_MS_MIN);
    if (current_ms / 2..2 * current_ms).contains(&wanted_ms) { current_ms } else { wanted_ms }
}

struct Subscriber {
    publisher: TopologyPublisher,
    viewer: Viewer,
    name: MemberName,
    changes: Option<watch::Receiver<()>>,
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.changes = None;
        let subscribers = &mut self.publisher.lock().subscribers;
        // Several processes may share a name.
        if subscribers.get(&self.name).is_some_and(watch::Sender::is_closed) {
            subscribers.remove(&self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spread_follows_a_fleet_that_doubles_or_halves_and_not_a_rollout() {
        assert_eq!(
            [999, 1_001, 1_250, 2_000, 499].map(|clients| next_spread_ms(2_000, clients)),
            [2_000, 2_000, 2_000, 4_000, 998]
        );
    }
}
