//! Encodes this member's cluster view for other sidecars.

use coterie_core::registry::ClusterRegistry;
use coterie_core::{command, version};
use coterie_proto::peer;
use tonic::Status;

use super::memory_management;
use crate::cluster::context::ClusterContext;
use crate::routing::cluster_view::RegistryView;
use crate::transport::client::to_wire;

/// Answers a sidecar that polls for the whole view.
pub(crate) fn serve(
    context: &ClusterContext,
    request: peer::DirectoryRequest,
) -> Result<peer::DirectoryResponse, Status> {
    let view = context.cluster_view().view().map_err(|rejection| Status::unavailable(rejection.message))?;
    if view.is_partial {
        return Err(Status::unavailable("a client sidecar has only a part of the registry"));
    }

    let mut response = without_registry(context, &view);
    // Forks of an in-memory management group count the same revisions.
    let is_known = (view.revision.0.max(1)..).contains(&request.known_revision) && view.leader_epoch.is_none();
    if !is_known && request.known_revision != u64::MAX {
        response.directory = encode(&view.registry);
    }
    if request.machine_version < view.machine_version {
        // The caller stops at a version that it lacks. A member that is too old is refused in its hello.
        response.machine_version = version::required_of_client(view.machine_version);
    }
    Ok(response)
}

pub(super) fn encode(registry: &ClusterRegistry) -> bytes::Bytes {
    command::encode(&registry.with_clients_as_members()).into()
}

pub(super) fn without_registry(context: &ClusterContext, view: &RegistryView) -> peer::DirectoryResponse {
    let leading = context.cluster_view().leaders().into_iter().map(|(partition, leading)| peer::Leading {
        generation: view.generation(&partition).unwrap_or_default(),
        partition: Some(to_wire(&partition)),
        leader: leading.member.0,
        term: leading.term,
    });
    peer::DirectoryResponse {
        directory: bytes::Bytes::new(),
        leading: leading.collect(),
        cluster_id: view.cluster_id.to_be_bytes().to_vec().into(),
        revision: view.revision.0,
        machine_version: view.machine_version,
        reign: view.leader_epoch.map(memory_management::epoch_to_wire),
        default_partition_group: view.registry.default_group.clone().map(|name| name.0),
    }
}

/// Returns what every client sidecar needs of a registry.
pub(super) fn for_clients(registry: &ClusterRegistry) -> ClusterRegistry {
    ClusterRegistry { clients: Default::default(), primitives: registry.primitives.for_clients(), ..registry.clone() }
}
