//! Keeps numbers rising for pods that outlive their cluster (D4).
//!
//! A cluster that is created anew counts from 1, and cannot know of its predecessor. A client sidecar that has seen that one
//! reports it before it follows the new cluster, whose partitions then jump as in a recovery.

use std::time::Duration;

use coterie_core::command::{Command, RegistryOp, Reply};
use coterie_core::tenancy::Access;
use coterie_core::{ErrorCode, MemberName, PartitionGroupName, PartitionId, Rejection, version};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use futures_util::future::try_join_all;
use tonic::Code;

use super::namespace_moves::wait_for_view;
use super::parts::{LocalSidecar, PeerNetwork};
use super::tenancy::Viewer;
use super::versions;
use crate::base::rejections::unexpected_reply;
use crate::routing::cluster_view::RegistryView;
use crate::routing::router::Router;

/// How long a cluster takes reports. A jump lets sessions expire, so no pod may cause one in an established cluster.
const YOUTH: Duration = Duration::from_secs(24 * 60 * 60);

/// Reports the cluster of `former` to a member of its successor.
///
/// # Errors
/// Why this sidecar must not follow the successor yet.
pub(super) async fn report(network: &PeerNetwork, member: &MemberName, former: &RegistryView) -> Result<(), String> {
    if is_on(Mutant::FollowWithoutReport) {
        return Ok(());
    }

    let mut client = network.peers.client(member).map_err(|rejection| rejection.message)?;
    let request = peer::ReportPredecessorRequest { generation: former.registry.ended_generations };
    match network.peers.unless_silent(member, client.report_predecessor(request)).await {
        Err(status) if status.code() != Code::Unimplemented => {
            tracing::info!(%member, reason = status.message(), "cluster was re-created, waiting for it to raise its terms");
            Err(status.message().to_owned())
        }
        Err(_) | Ok(_) => Ok(()),
    }
}

/// Moves the partitions that the caller may use above the numbers of a cluster that has reached the generation `known`.
pub(crate) async fn succeed(
    sidecar: &LocalSidecar,
    network: &PeerNetwork,
    router: &Router,
    caller: &Viewer,
    known: u64,
) -> Result<(), Rejection> {
    let view = router.cluster_view().view()?;
    // A cluster's ID starts with the time at which it was formed.
    let formed_ms = u64::try_from(view.cluster_id >> 80).expect("48 bits are left");
    if Duration::from_millis(sidecar.env.clock.wall_ms().abs_diff(formed_ms)) > YOUTH {
        return Ok(());
    }
    if view.machine_version < version::DATED_GENERATIONS {
        if versions::may_reach(sidecar, network, &view, version::DATED_GENERATIONS) {
            return Err(Rejection::new(ErrorCode::Overloaded, "the new cluster is about to raise its machine version"));
        }
        return Ok(());
    }

    let deadline = router.request_deadline();
    let (_, Reply::Count(generation)) = router.write_registry(RegistryOp::Succeed { known }, deadline).await? else {
        return Err(unexpected_reply("succeeding a cluster"));
    };
    if generation != view.registry.ended_generations {
        tracing::warn!(known, generation, "pods have outlived a former cluster, continuing above its terms and tokens");
    }

    // Partition groups that this view lacks start in the new generation.
    wait_for_view(router.cluster_view(), |registry| registry.ended_generations >= generation).await?;
    let view = router.cluster_view().view()?;
    let may_use = |group: &PartitionGroupName| match caller {
        Viewer::Member => true,
        Viewer::Client(identity) => view.registry.access(group, identity.as_ref()) >= Access::Use,
    };
    let is_behind = |id: &PartitionId| !id.group.is_system() && view.generation(id) < Some(generation);
    let partitions = view.registry.partitions().map(|(id, ..)| id);
    let partitions: Vec<_> = partitions.filter(|id| is_behind(id) && may_use(&id.group)).collect();
    let jumps = partitions.iter().map(|id| {
        router.retry_while_outdated(deadline, move || {
            router.write_as(None, id, Command::Succeed { known, generation }, deadline)
        })
    });
    try_join_all(jumps).await.map(drop)
}
