//! Asks other members about their replicas.

use std::collections::{BTreeMap, BTreeSet};

use coterie_core::{MemberName, PartitionId};
use coterie_proto::peer;
use futures_util::future::join_all;

use super::parts::PeerNetwork;
use crate::base::limits;
use crate::transport::client::from_wire;

/// Returns the reports of those members that respond in time.
pub(super) async fn ask(
    network: &PeerNetwork,
    members: BTreeSet<MemberName>,
) -> BTreeMap<(MemberName, PartitionId), peer::ReplicaHealth> {
    let ask = |member: MemberName| async move {
        let mut client = network.peers.client(&member).ok()?;
        let call = client.list_replicas(peer::ListReplicasRequest {});
        let response =
            tokio::time::timeout(network.peers.with_round_trips(limits::STATUS_CALL_MS_MAX), call).await.ok()?.ok()?;
        Some((member, response.into_inner().replicas))
    };
    let calls: Vec<_> = members.into_iter().filter(|member| network.is_up(member)).map(ask).collect();

    let mut replicas = BTreeMap::new();
    for (member, listed) in join_all(calls).await.into_iter().flatten() {
        for mut replica in listed {
            let Ok(id) = from_wire(replica.partition.take()) else { continue };
            replicas.insert((member.clone(), id), replica);
        }
    }
    replicas
}
