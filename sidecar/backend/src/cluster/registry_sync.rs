//! Polls peers for the registry, and applies each new cluster view to this member.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::registry::{ClusterRegistry, MemberRecord};
use coterie_core::{MemberName, PartitionGroupName, PartitionId, Revision, command};
use coterie_proto::peer;

use super::cleanup::delete_unused_data;
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::registration::register;
use super::registry::store_view;
use super::replicas::ReplicaReconciler;
use super::tenancy::RulesLease;
use super::voters::{is_in_memory, is_voter};
use super::{
    default_group, directory, memory_management, predecessor, registry_changes, replacement, versions, voters,
};
use crate::base::limits;
use crate::membership::identity_check;
use crate::routing::cluster_view::{PartitionLeader, RegistryView};
use crate::routing::router::Router;

/// The known revision with which a poll asks for no registry.
const WITHOUT_REGISTRY: u64 = u64::MAX;

/// Takes from peers what this sidecar's own replicas do not know.
pub(crate) struct RegistrySync {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) router: Router,
    pub(crate) rules_lease: Arc<RulesLease>,
}

impl RegistrySync {
    /// Polls peers in turn. A member without a replica of the management group follows the registry. Every member takes
    /// the leaders of the partitions that it does not host.
    pub(crate) async fn poll_peers(self) {
        let stop = self.sidecar.stopping();
        let (mut round, mut source, mut other_fork_since_ms) = (0, None, None);
        loop {
            if self.router.cluster_view().view().is_err() {
                learn_addresses_from_hellos(&self.network);
            }
            let members = self.network.peers.members();
            let reachable: Vec<_> =
                members.iter().filter(|member| self.network.peer_monitor.reachable(member)).collect();
            if let Some(member) = reachable.get(round % reachable.len().max(1))
                && self.needs_poll()
                && let Err(reason) = Box::pin(self.poll_in_turn(member, &mut source, &mut other_fork_since_ms)).await
            {
                tracing::debug!(%member, reason, "polling a peer for the registry failed");
            }
            round += 1;
            tokio::select! {
                () = self.sidecar.ticker.next_multiple(Duration::from_millis(limits::REGISTRY_POLL_MS)) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Returns whether a peer may know something that this member's own replicas do not.
    fn needs_poll(&self) -> bool {
        let Ok(view) = self.router.cluster_view().view() else { return true };
        let mut partitions = view.registry.partitions().map(|(id, ..)| id).chain([PartitionId::system()]);
        let hosts_all = partitions.all(|id| self.host.partitions.is_formed(&id));
        !hosts_all
            || voters::is_awaiting_voters(&self.sidecar, &self.host, self.router.cluster_view())
            || voters::may_be_removed(&self.host)
    }

    /// Polls the peer whose turn it is. Only `source`, which sent the current view, can send the changes since then. So it is
    /// asked for the registry for as long as it keeps up with the other peers.
    async fn poll_in_turn(
        &self,
        member: &MemberName,
        source: &mut Option<MemberName>,
        other_fork_since_ms: &mut Option<u64>,
    ) -> Result<(), String> {
        let revision = || self.router.cluster_view().view().map_or(0, |view| view.revision.0);
        let follows_changes =
            !self.has_replica() && self.router.cluster_view().view().is_ok_and(|view| directory::has_changes(&view));
        let is_usable = |source: &&MemberName| *source != member && self.network.peer_monitor.reachable(source);

        if let Some(source) = source.as_ref().filter(|_| follows_changes).filter(is_usable) {
            let announced = self.fetch(member, WITHOUT_REGISTRY, other_fork_since_ms).await?;
            if revision() < announced
                && let Err(reason) = self.poll_peer(source, other_fork_since_ms).await
            {
                tracing::debug!(member = %source, reason, "polling a peer for the registry's changes failed");
            }
            if revision() >= announced {
                return Ok(());
            }
        }

        let before = revision();
        self.poll_peer(member, other_fork_since_ms).await?;
        if revision() > before {
            *source = Some(member.clone());
        }
        Ok(())
    }

    /// Takes from a peer what this sidecar lacks.
    async fn poll_peer(&self, member: &MemberName, other_fork_since_ms: &mut Option<u64>) -> Result<(), String> {
        let known_revision = match self.router.cluster_view().view() {
            Ok(_) if voters::is_awaiting_voters(&self.sidecar, &self.host, self.router.cluster_view()) => 0,
            Ok(_) if self.has_replica() && !voters::may_be_removed(&self.host) => WITHOUT_REGISTRY,
            Ok(view) if !view.is_partial => view.revision.0,
            Ok(_) | Err(_) => 0,
        };
        self.fetch(member, known_revision, other_fork_since_ms).await.map(drop)
    }

    /// Requests and applies a peer's view, and returns the revision of that.
    async fn fetch(
        &self,
        member: &MemberName,
        known_revision: u64,
        other_fork_since_ms: &mut Option<u64>,
    ) -> Result<u64, String> {
        let Self { sidecar, network, router, rules_lease, .. } = self;
        let mut client = network.peers.client(member).map_err(|rejection| rejection.message)?;
        let asked_ms = sidecar.env.clock.monotonic_ms();
        let call =
            client.directory(peer::RegistryRequest { machine_version: sidecar.versions.machine, known_revision });
        let answer =
            network.peers.unless_silent(member, call).await.map_err(|status| status.message().to_owned())?.into_inner();

        let (revision, rules_valid_ms) = (answer.revision, answer.rules_valid_ms);
        self.apply(member, answer, false, other_fork_since_ms).await?;

        if router.cluster_view().view().is_ok_and(|view| view.revision.0 >= revision) {
            rules_lease.extend(asked_ms.saturating_add(rules_valid_ms));
        }
        Ok(revision)
    }

    fn has_replica(&self) -> bool {
        let Self { sidecar, host, network, router, .. } = self;
        host.partitions.is_formed(&PartitionId::system())
            || (is_voter(sidecar)
                && (is_in_memory(sidecar, router.cluster_view()) || !replacement::is_newcomer(sidecar, network)))
    }

    /// Records the leaders that a peer knows, of the partitions that this sidecar does not host.
    pub(super) fn record_leaders(&self, leaders: &[peer::Leading]) -> Result<(), String> {
        for leading in leaders {
            let id = crate::transport::client::from_wire(leading.partition.clone())
                .map_err(|rejection| rejection.message)?;
            // A re-created partition counts its terms from the start.
            let is_same =
                self.router.cluster_view().generation(&id).is_none_or(|generation| generation == leading.generation);
            if is_same && !self.host.partitions.is_formed(&id) {
                let leading = PartitionLeader { member: MemberName(leading.leader.clone()), term: leading.term };
                self.router.cluster_view().record_leader(&id, leading);
            }
        }
        Ok(())
    }

    /// Takes from a peer's cluster view what this sidecar's own replicas do not know.
    pub(super) async fn apply(
        &self,
        member: &MemberName,
        answer: peer::RegistryResponse,
        is_partial: bool,
        other_fork_since_ms: &mut Option<u64>,
    ) -> Result<(), String> {
        let Self { sidecar, host, network, router, rules_lease } = self;
        let cluster_view = router.cluster_view();
        let has_replica = self.has_replica();
        let answering_cluster = identity_check::cluster_id(&answer.cluster_id);
        let former = cluster_view.view().ok().filter(|view| answering_cluster.is_some_and(|id| id != view.cluster_id));
        // Another cluster in memory is another fork too, for which this sidecar is about to restart.
        if let Some(former) = former.filter(|_| !has_replica && answer.leader_epoch.is_some()) {
            predecessor::report(network, member, &former).await?;
        }

        let is_same_fork = match has_replica {
            true => network.peers.fork().accepts(answer.leader_epoch.map_or(0, |leader_epoch| leader_epoch.id)),
            false => memory_management::accepts_fork(
                sidecar,
                host,
                network,
                router,
                answer.leader_epoch.as_ref(),
                other_fork_since_ms,
            ),
        };
        if !is_same_fork {
            return Err("it belongs to another fork of the management group".to_owned());
        }
        self.record_leaders(&answer.leading)?;
        let is_awaiting_voters = voters::is_awaiting_voters(sidecar, host, cluster_view);
        if has_replica && !is_awaiting_voters && !voters::may_be_removed(host) {
            return Ok(());
        }
        if let Err(rejection) = versions::check(sidecar, answer.machine_version) {
            network.peer_monitor.refuse_self(rejection);
            return Ok(());
        }
        let (registry, revision) = match cluster_view.view() {
            Ok(_) if answer.registry.is_empty() && has_replica => return Ok(()),
            Ok(view) if answer.registry.is_empty() => (view.registry.clone(), view.revision),
            view => (decode(&answer, view.as_deref().ok())?, Revision(answer.revision)),
        };
        // This member's configuration may not name the leader.
        learn_addresses(sidecar, network, &registry);
        if is_awaiting_voters {
            return voters::refresh(sidecar, network, router, &registry).await;
        }
        let cluster_id = answering_cluster.ok_or("no cluster id")?;
        if has_replica && !voters::is_elsewhere(sidecar, &registry) && !rules_lease.needs_rules_of_peer(cluster_id) {
            return Ok(());
        }
        // A volume stores nothing about an in-memory cluster.
        if answer.leader_epoch.is_none() {
            if !replacement::confirm_or_adopt_identity(sidecar, network, router, Some(cluster_id)).await? {
                return Ok(());
            }
            bind_to_cluster(sidecar, network, cluster_id)?;
        }
        if let Some(former) = cluster_view.view().ok().filter(|view| view.cluster_id != cluster_id) {
            predecessor::report(network, member, &former).await?;

            // Sessions, terms and addresses of the former cluster mean nothing in this one, so the process must restart.
            // It does so in place, because the kubelet's backoff after an exit grows to five minutes.
            tracing::warn!(%member, cluster_id = format!("{cluster_id:032x}"), "cluster was re-created, restarting");
            sidecar.restart("the cluster was re-created");
            return Ok(());
        }
        let known = cluster_view.view().ok().filter(|known| known.revision <= revision);
        if known.is_some_and(|known| default_group::is_moved(sidecar, &known.registry, &registry)) {
            // Its applications' memberships and watches would stay in the former partition group.
            tracing::warn!(
                partition_group = answer.default_partition_group,
                "default partition group changed, restarting"
            );
            sidecar.restart("the default partition group has changed");
            return Ok(());
        }
        let machine_version = answer.machine_version;
        let leader_epoch = answer.leader_epoch.map(memory_management::epoch_from_wire);
        let view = RegistryView { registry, revision, cluster_id, machine_version, leader_epoch, is_partial };
        store_view(sidecar, network, cluster_view, view);
        // The view has dropped the leaders of the partitions that were new to it.
        self.record_leaders(&answer.leading)
    }
}

fn decode(answer: &peer::RegistryResponse, own: Option<&RegistryView>) -> Result<ClusterRegistry, String> {
    let mut registry: ClusterRegistry = match answer.changes_since {
        0 => command::decode("directory", &answer.registry).map_err(|error| error.to_string())?,
        since => {
            let base = own.filter(|own| own.revision.0 == since).ok_or("its changes follow another view")?;
            registry_changes::apply(&base.registry, &answer.registry)?
        }
    };
    registry.default_group = answer.default_partition_group.clone().map(PartitionGroupName);
    registry.restoring = answer.restoring;
    registry_changes::apply_tenants(&mut registry, &answer.tenants)?;
    registry_changes::apply_admission(&mut registry, &answer.admission)?;
    registry.separate_clients();
    Ok(registry)
}

/// Binds the data directory of a non-voter to the cluster that it has found.
fn bind_to_cluster(sidecar: &LocalSidecar, network: &PeerNetwork, cluster_id: u128) -> Result<(), String> {
    let Some(store) = sidecar.store() else { return Ok(()) };
    if store.data_dir.identity().cluster_id.is_none() {
        let adopted = store.data_dir.update(|identity| identity.cluster_id = Some(cluster_id));
        adopted.map_err(|error| error.to_string())?;
        network.peer_monitor.notify_changed();
    }
    Ok(())
}

impl ReplicaReconciler {
    /// Opens and closes replicas and learns addresses whenever the cluster view changes.
    pub(crate) async fn apply_views(self) {
        let Self { sidecar, host, network, router, staging, awaited_copies, .. } = &self;
        let mut changes = router.cluster_view().subscribe();
        let stop = sidecar.stopping();
        let (mut is_cleaned_up, mut unknown) = (true, 0);
        loop {
            let view = changes.borrow_and_update().clone();
            if let Some(view) = view {
                // A recovery may have lost this member's registration.
                let recovered = std::mem::replace(&mut unknown, view.registry.unknown_generations) != unknown;
                let record = view.registry.sidecar(sidecar.name());
                if recovered
                    && record.is_none_or(|record| record.run != sidecar.run)
                    && !register(sidecar, host, network, router).await
                {
                    return;
                }
                learn_addresses(sidecar, network, &view.registry);
                if let Some(store) = sidecar.store() {
                    if let Err(error) = voters::store_voters(&sidecar.env, store, &view.registry, view.cluster_id).await
                    {
                        sidecar.fail(format!("record the management group's voters: {error}"));
                        return;
                    }
                    self.reconcile(store).await;
                    is_cleaned_up = delete_unused_data(sidecar, host, router, staging, store).await;
                }
            }
            let is_done = is_cleaned_up && awaited_copies.lock().is_empty();
            let again = if is_done { Duration::MAX } else { Duration::from_millis(limits::REGISTRY_POLL_MS) };
            tokio::select! {
                () = tokio::time::sleep(again) => {}
                changed = changes.changed() => if changed.is_err() { return },
                () = stop.cancelled() => return,
            }
        }
    }
}

/// Learns addresses from peers' hellos, because the configured members may be gone.
fn learn_addresses_from_hellos(network: &PeerNetwork) {
    for (member, peer) in network.peer_monitor.peer_states().iter().filter(|(_, peer)| peer.refused.is_none()) {
        if peer.identity.voter && network.peers.client(member).is_err() {
            network.peers.set_address(member, &peer.identity.address);
        }
    }
}

/// Updates the set of peers that this member dials.
pub(super) fn learn_addresses(sidecar: &LocalSidecar, network: &PeerNetwork, registry: &ClusterRegistry) {
    for record in registry.members.values().filter(|record| record.name != *sidecar.name()) {
        if !registry.is_active(record) && !network.peer_monitor.reachable(&record.name) {
            // The member hosts no replica and may be gone for good. If it returns, it sends a hello first.
            network.peers.set_address(&record.name, "");
        } else if !record.address.is_empty() {
            let moved = unregistered_address(sidecar, network, record);
            network.peers.set_address(&record.name, moved.as_ref().unwrap_or(&record.address));
        }
    }
}

/// Returns where a member has restarted since its registration. It can register that address only if a quorum reaches it
/// there. The configuration must agree, because a copy of its data directory announces a later start too.
fn unregistered_address(sidecar: &LocalSidecar, network: &PeerNetwork, record: &MemberRecord) -> Option<String> {
    let announced = network.peer_monitor.address_after_start(&record.name, record.start_counter)?;
    let configured = sidecar.config.members.get(&record.name)?.address.as_ref()?;
    (configured.to_string() == announced).then_some(announced)
}
