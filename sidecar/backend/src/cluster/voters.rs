//! The voters of the management group, which can move like any other partition.
//!
//! | member | what it does |
//! |---|---|
//! | the leader | records the new placement and changes the voters (`balance.rs`, `reconfiguration.rs`) |
//! | a new voter | stores the list of voters, opens a replica and receives the state |
//! | a former voter | stops hearing from the leader, asks peers, forgets the list and deletes its replica |
//!
//! Every voter stores the list durably, so that the voters find each other when all of them start at once.

use std::collections::BTreeMap;
use std::io;

use coterie_core::registry::{ClusterRegistry, Protocol, is_newer_data_dir};
use coterie_core::{MemberName, NodeId, PartitionId};
use coterie_env::Env;
use coterie_env::thread::run_on_thread;
use coterie_replication::Target;
use coterie_store::data_dir::{Formation, Identity, Voter};

use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use crate::base::identity::IdentityStore as _;
use crate::base::limits;
use crate::routing::cluster_view::ClusterView;
use crate::routing::router::Router;
use crate::storage::Storage;

/// Returns whether this member is a voter of the management group: as its data directory records, or as configured if
/// no cluster exists yet.
pub(crate) fn is_voter(sidecar: &LocalSidecar) -> bool {
    let Some(store) = sidecar.store() else { return false };
    let (name, identity) = (sidecar.name(), sidecar.identity());
    match recorded(&identity, store.has_log()) {
        Some(formation) => formation.voters.iter().any(|voter| voter.member == name.0),
        // A formation that was only proposed may never have taken effect.
        None => (identity.cluster_id.is_none() || identity.formation.is_some()) && sidecar.founders().contains(name),
    }
}

/// Returns whether this member is a voter of an in-memory management group.
pub(crate) fn is_in_memory(sidecar: &LocalSidecar, cluster_view: &ClusterView) -> bool {
    is_voter(sidecar) && management_protocol(sidecar, cluster_view) == Protocol::PrimaryBackup
}

/// Returns the management group's protocol: from the cluster view, or else from the configuration.
pub(super) fn management_protocol(sidecar: &LocalSidecar, cluster_view: &ClusterView) -> Protocol {
    match cluster_view.view().is_ok_and(|view| view.leader_epoch.is_some()) {
        true => Protocol::PrimaryBackup,
        false => sidecar.config.management.as_ref().map_or(Protocol::Raft, |group| group.protocol),
    }
}

/// Returns the formation that the data directory records, unless it was only proposed.
pub(super) fn recorded(own: &Identity, has_log: bool) -> Option<&Formation> {
    own.formation.as_ref().filter(|_| own.formed || has_log || is_newer_data_dir(own.start_counter, 0))
}

/// Returns the recorded voters, or the founders before a cluster exists. Also sets their addresses, which the
/// configuration may lack.
pub(super) fn known_voters(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    own: &Identity,
    has_log: bool,
) -> Vec<MemberName> {
    let Some(formation) = recorded(own, has_log) else { return sidecar.founders() };
    for voter in formation.voters.iter().filter(|voter| voter.member != own.member) {
        let member = MemberName(voter.member.clone());
        // A copy has the addresses of its original's cluster, which may still run.
        if voter.address.is_empty() || sidecar.identity_store.copy().is_some() {
            network.dial_as_configured(&member);
        } else if network.peers.client(&member).is_err() {
            network.peers.set_address(&member, &voter.address);
        }
    }
    formation.voters.iter().map(|voter| MemberName(voter.member.clone())).collect()
}

/// Returns the recorded voters, each on the latest data directory that this member knows of.
pub(super) fn recorded_directories(sidecar: &LocalSidecar, network: &PeerNetwork, store: &Storage) -> Vec<Target> {
    let identity = store.data_dir.identity();
    let formed = identity.formation.iter().flat_map(|formation| &formation.voters);
    let mut known: BTreeMap<&str, u64> = formed.map(|voter| (voter.member.as_str(), voter.node_id)).collect();
    known.extend(identity.peers.iter().map(|(member, peer)| (member.as_str(), peer.node_id)));
    known.insert(&identity.member, identity.node_id);
    let voter = |member: MemberName| Some(Target { node: NodeId(*known.get(member.as_str())?), member });
    known_voters(sidecar, network, &identity, true).into_iter().filter_map(voter).collect()
}

/// Returns whether this member waits for the voters that it recorded last. The group may have moved away from them.
pub(super) fn is_awaiting_voters(sidecar: &LocalSidecar, host: &ReplicaHost, cluster_view: &ClusterView) -> bool {
    let is_open = host.management_replica().is_some();
    !is_open && sidecar.identity().formed && is_voter(sidecar) && !is_in_memory(sidecar, cluster_view)
}

/// Asks the leader for the current voters. There may be no leader without this member, so a peer's registry is trusted
/// if it lists this member, and never if it does not.
pub(super) async fn refresh(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    router: &Router,
    heard: &ClusterRegistry,
) -> Result<(), String> {
    let (Some(store), Some(cluster_id)) = (sidecar.store(), sidecar.identity().cluster_id) else { return Ok(()) };
    let registry = match super::registry::read_linearizable(router).await {
        Ok(registry) => registry,
        Err(_) if heard.management.is_some() && !is_elsewhere(sidecar, heard) => heard.clone(),
        Err(rejection) => return Err(rejection.message),
    };
    store_voters(&sidecar.env, store, &registry, cluster_id).await.map_err(|error| error.to_string())?;
    network.peer_monitor.notify_changed();
    Ok(())
}

/// Returns whether the local replica has heard from no leader for so long that it may have been removed.
pub(super) fn may_be_removed(host: &ReplicaHost) -> bool {
    let replica = host.management_replica();
    replica.is_some_and(|replica| replica.is_durable() && replica.silent_ms() > limits::STALE_MS)
}

/// Returns whether the registry places the management group on other members only.
pub(super) fn is_elsewhere(sidecar: &LocalSidecar, registry: &ClusterRegistry) -> bool {
    let own = sidecar.own_replica();
    let recorded = registry.partition(&PartitionId::system());
    recorded
        .is_some_and(|(_, partition)| !partition.replicas.contains(&own) && !partition.initial_voters().contains(&own))
}

/// Stores the voters in the data directory. During a move the former voters keep their old list, because the move needs
/// their majority.
pub(super) async fn store_voters(
    env: &Env,
    store: &Storage,
    registry: &ClusterRegistry,
    cluster_id: u128,
) -> io::Result<()> {
    let identity = store.data_dir.identity();
    if registry.management.is_none() {
        return Ok(());
    }
    let formation = formation(registry, cluster_id, &MemberName(identity.member.clone()));
    if identity.formation == formation {
        return Ok(());
    }

    // The member serves meanwhile, and its heartbeats must not wait for the flush.
    let data_dir = store.data_dir.clone();
    let update = async move {
        data_dir.update(|identity| {
            identity.formed |= formation.is_some();
            identity.formation = formation;
        })
    };
    run_on_thread(env, "store-voters", update).await?.map_err(io::Error::other)
}

/// Returns the formation that includes this member, if there is one.
pub(super) fn formation(registry: &ClusterRegistry, cluster_id: u128, own: &MemberName) -> Option<Formation> {
    let (_, partition) = registry.partition(&PartitionId::system())?;
    let is_among = |replicas: &&[(MemberName, NodeId)]| replicas.iter().any(|(name, _)| name == own);
    let members = [partition.initial_voters(), &partition.replicas].into_iter().find(is_among)?;
    let voter = |(member, node): &(MemberName, NodeId)| {
        let address = registry.members.get(member).map(|record| record.address.clone()).unwrap_or_default();
        Voter { member: member.0.clone(), node_id: node.0, address }
    };
    Some(Formation { cluster_id, voters: members.iter().map(voter).collect() })
}
