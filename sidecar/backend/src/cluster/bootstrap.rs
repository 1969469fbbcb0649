//! Opens the management group on a voter, and forms it once in the life of a cluster.

use std::sync::Arc;
use std::time::Duration;

use coterie_core::{ErrorCode, MemberName, NodeId, PartitionId, Rejection};
use coterie_proto::peer;
use coterie_replication::Target;
use coterie_store::data_dir::{Formation, Voter};

use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::voters::is_voter;
use super::{registry, replacement, replicas, voters};
use crate::base::identity::IdentityStore as _;
use crate::base::limits;
use crate::base::state::SidecarState;
use crate::membership::formation::{self, Decision, FormationInput};
use crate::routing::router::Router;
use crate::storage::Storage;

/// Opens the management group's replica once that is safe, forming the group first if needed. Returns true without
/// opening it if this member turns out not to be a voter, and false if the member is refused or stops.
pub(crate) async fn open_management_group(
    sidecar: &Arc<LocalSidecar>,
    host: &ReplicaHost,
    network: &Arc<PeerNetwork>,
    router: &Router,
) -> bool {
    let Some(store) = sidecar.store() else { return false };
    let mut changes = network.peer_monitor.changes();
    let stop = sidecar.stopping();
    let address = sidecar.config.local.address.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut form = None;
    loop {
        changes.mark_unchanged();
        if sidecar.is_refused() {
            return false;
        }
        if !is_voter(sidecar) {
            return true;
        }
        let (has_log, own) = (store.has_log(), &store.data_dir.identity());
        let listed = &voters::known_voters(sidecar, network, own, has_log);
        let peers = &network.peer_monitor.peer_states();
        let has_sent_hellos = network.peer_monitor.rounds() > 0;
        match formation::decide(&FormationInput { own, has_log, has_sent_hellos, listed, peers, address: &address }) {
            Decision::Open => break,
            Decision::AwaitReplacement => replacement::report_awaiting_replacement(sidecar),
            Decision::Wait(missing) => sidecar.set_waiting(SidecarState::WaitingForMembers { missing }),
            Decision::Propose(founders) => match propose(sidecar, network, store, founders).await {
                Ok(formation) => {
                    form = Some(formation);
                    break;
                }
                Err(rejection) => {
                    tracing::warn!(reason = %rejection.message, "management group formation failed, retrying")
                }
            },
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return false },
            () = stop.cancelled() => return false,
        }
    }
    sidecar.set_state(SidecarState::WaitingForManagementGroup { reason: String::new() });
    let Some(partition) =
        replicas::open_partition(sidecar, host, network, router, store, &PartitionId::system(), 0).await
    else {
        return false;
    };
    if let Some(Formation { voters, .. }) = form {
        let target = |voter: Voter| Target { node: NodeId(voter.node_id), member: MemberName(voter.member) };
        if let Err(error) = partition.form(voters.into_iter().map(target).collect()).await {
            sidecar.fail(format!("form the management group: {error}"));
            return false;
        }
    }
    registry::spawn_view_updates(sidecar, network, router.cluster_view(), partition);
    true
}

/// Has every listed member record the formation. The cluster ID is generated once and proposed again after a crash.
async fn propose(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    store: &Storage,
    founders: Vec<Voter>,
) -> Result<Formation, Rejection> {
    let new_id = || coterie_env::random::uuid_v7(&*sidecar.env.random, sidecar.env.clock.wall_ms());
    let cluster_id = store.data_dir.identity().cluster_id.unwrap_or_else(new_id);
    let formation = Formation { cluster_id, voters: founders };
    record_formation(store, formation.clone())?;
    let own = sidecar.name();
    let to_wire = |Voter { member, node_id, address }| peer::Voter { member, node_id, address };
    let proposal = peer::Formation {
        cluster_id: cluster_id.to_be_bytes().to_vec().into(),
        proposer: own.0.clone(),
        voters: formation.voters.iter().cloned().map(to_wire).collect(),
        cluster: sidecar.config.cluster.clone(),
    };
    for voter in formation.voters.iter().filter(|voter| voter.member != own.0) {
        let member = MemberName(voter.member.clone());
        let mut client = network.peers.client(&member)?;
        let call = client.propose_formation(proposal.clone());
        let failed = |reason: String| Rejection::new(ErrorCode::NoQuorum, format!("{member}: {reason}"));
        let answer = tokio::time::timeout(Duration::from_millis(limits::STALL_MS), call)
            .await
            .map_err(|_| failed("timed out recording the formation".to_owned()))?
            .map_err(|status| failed(status.message().to_owned()))?
            .into_inner();
        if !answer.refused.is_empty() {
            return Err(failed(answer.refused));
        }
    }
    tracing::info!(cluster_id = format!("{cluster_id:032x}"), "management group formed");
    Ok(formation)
}

/// Records the formation that a peer proposes, if it is acceptable.
pub(crate) fn accept_formation(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    proposal: peer::Formation,
) -> Result<(), Rejection> {
    let (Some(store), Some(_)) = (sidecar.store(), &sidecar.config.management) else {
        let message = format!("{} is not configured as a member of the management group", sidecar.name());
        return Err(Rejection::new(ErrorCode::ExistsDifferently, message));
    };
    let formation = formation::acceptable(&store.data_dir.identity(), store.has_log(), &sidecar.founders(), &proposal)?;
    record_formation(store, formation)?;
    network.peer_monitor.notify_changed();
    Ok(())
}

/// Records a formation durably.
fn record_formation(store: &Storage, formation: Formation) -> Result<(), Rejection> {
    let updated = store.data_dir.update(|identity| {
        identity.cluster_id = Some(formation.cluster_id);
        identity.formation = Some(formation);
    });
    updated.map_err(|error| Rejection::new(ErrorCode::Internal, format!("record the formation: {error}")))
}
