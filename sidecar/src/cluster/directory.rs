//! Encodes this member's cluster view for other sidecars.

use coterie_core::registry::ClusterRegistry;
use coterie_core::{Revision, command, version};
use coterie_proto::peer;
use tonic::Status;

use super::{memory_management, registry_changes};
use crate::cluster::context::ClusterContext;
use crate::routing::cluster_view::RegistryView;
use crate::transport::client::to_wire;

/// Answers a sidecar that polls for the view. It gets only the changes if it has a view that this member has sent.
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
        let takes_changes = request.machine_version >= version::REGISTRY_CHANGES && has_changes(&view);
        let base = takes_changes.then(|| context.0.sent_views.advance(Revision(request.known_revision), &view));
        (response.directory, response.changes_since) = match base.flatten() {
            Some(base) => (registry_changes::encode(&base.registry, &view.registry).into(), base.revision.0),
            None => (encode(&view.registry), 0),
        };
    }
    if request.machine_version < view.machine_version {
        // The caller stops at a version that it lacks. A member that is too old is refused in its hello.
        response.machine_version = version::required_of_client(view.machine_version);
    }
    Ok(response)
}

/// Returns whether a view can be followed by its changes: its revision identifies it on every member.
pub(super) fn has_changes(view: &RegistryView) -> bool {
    view.machine_version >= version::REGISTRY_CHANGES && view.leader_epoch.is_none()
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
        changes_since: 0,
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
    ClusterRegistry { primitives: registry.primitives.for_clients(), ..registry_changes::without_tables(registry) }
}
