//! Members with different cluster IDs refuse each other. This decides which of them is wrong.

use std::collections::BTreeMap;

use coterie_core::{ErrorCode, MemberName, Rejection};

use super::PeerState;
use crate::base::identity::IdentityStore;
use crate::membership::identity_check::cluster_id;

/// Refuses this member if a majority of the management group's voters carries another cluster ID. `configured` are the
/// voters in its configuration.
pub(super) fn check(
    store: &dyn IdentityStore,
    configured: &[MemberName],
    peers: &BTreeMap<MemberName, PeerState>,
) -> Option<Rejection> {
    let own = store.identity();
    let (own_id, former_id) = (own.cluster_id?, store.continuation().map(|it| it.former_cluster_id));
    let successor =
        peers.values().map(|state| &state.identity).find(|peer| cluster_id(&peer.former_cluster_id) == Some(own_id));
    if successor.is_some() && store.copy().is_some() {
        return None;
    }
    let other = |member: &&MemberName| {
        let Some(peer) = peers.get(*member).map(|state| &state.identity) else { return false };
        let their_id = cluster_id(&peer.cluster_id);
        let will_follow = peer.copy.is_some() && their_id == former_id;
        !will_follow && their_id.is_some_and(|their_id| their_id != own_id)
    };
    let formed = own.formation.iter().flat_map(|formation| &formation.voters);
    let formed: Vec<MemberName> = formed.map(|voter| MemberName(voter.member.clone())).collect();
    // A sole founder may have left the cluster since, so its ID proves nothing to a member that is not a voter.
    let voters = if formed.is_empty() { configured } else { &formed };
    if formed.is_empty() && voters.len() == 1 {
        return None;
    }
    let others: Vec<&MemberName> = voters.iter().filter(other).collect();
    if others.len() * 2 <= voters.len() {
        return None;
    }
    if let Some(successor) = successor {
        let message = format!(
            "the other members have continued from copied volumes; to join them with this volume, set the minimum timeline to {} and restart {}, on Kubernetes by deleting its pod",
            successor.timeline, own.member
        );
        return Some(Rejection::new(ErrorCode::DirectoryReplaced, message));
    }
    let names: Vec<&str> = others.iter().map(|member| member.as_str()).collect();
    Some(Rejection::new(
        ErrorCode::DirectoryReplaced,
        format!(
            "{}'s data directory carries the cluster id {own_id:032x}, those of {} carry another: volumes of different \
                 clusters are mixed; give every member its own cluster's volume",
            own.member,
            names.join(", ")
        ),
    ))
}
