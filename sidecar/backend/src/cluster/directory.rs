//! Encodes this member's cluster view for other sidecars.

use coterie_core::registry::ClusterRegistry;
use coterie_core::{Revision, command};
use coterie_proto::peer;
use tonic::Status;

use super::registry_changes::SentViews;
use super::tenancy::{RulesLease, Viewer};
use super::{memory_management, registry_changes};
use crate::routing::cluster_view::{ClusterView, RegistryView};
use crate::transport::client::to_wire;

/// Answers a sidecar that polls for the view. It gets only the changes if it has a view that this member has sent.
pub(crate) fn serve(
    rules_lease: &RulesLease,
    sent_views: &SentViews,
    viewer: &Viewer,
    request: peer::RegistryRequest,
) -> Result<peer::RegistryResponse, Status> {
    let rules_valid_ms = rules_lease.remaining_ms();
    let view = rules_lease.view_for(viewer)?;
    if view.is_partial {
        return Err(Status::unavailable("a client sidecar has only a part of the registry"));
    }

    let mut response = peer::RegistryResponse { rules_valid_ms, ..without_registry(&rules_lease.cluster_view, &view) };
    // Forks of an in-memory management group count the same revisions.
    let is_known = (view.revision.0.max(1)..).contains(&request.known_revision) && view.leader_epoch.is_none();
    if !is_known && request.known_revision != u64::MAX {
        let base = has_changes(&view).then(|| sent_views.advance(Revision(request.known_revision), &view));
        let base = base.flatten().map(|base| RegistryView { registry: shown_to(viewer, &base.registry), ..*base });
        set_registry(&mut response, base.as_ref(), &shown_to(viewer, &view.registry));
    }
    Ok(response)
}

pub(super) fn shown_to(viewer: &Viewer, registry: &ClusterRegistry) -> ClusterRegistry {
    match viewer {
        Viewer::Member => registry.clone(),
        Viewer::Client(identity) => registry.shown_to(identity.as_ref()),
    }
}

/// Puts a registry into a response: the changes since `base`, or all of it.
pub(super) fn set_registry(
    response: &mut peer::RegistryResponse,
    base: Option<&RegistryView>,
    registry: &ClusterRegistry,
) {
    (response.registry, response.changes_since) = match base {
        Some(base) => (registry_changes::encode(&base.registry, registry).into(), base.revision.0),
        None => (encode(registry), 0),
    };
    response.tenants = registry_changes::encode_tenants(base.map(|base| &base.registry), registry).into();
    response.admission = registry_changes::encode_admission(base.map(|base| &base.registry), registry).into();
    response.default_partition_group = registry.default_group.clone().map(|name| name.0);
    response.restoring = registry.restoring;
}

/// Returns whether a view can be followed by its changes: its revision identifies it on every member.
pub(super) fn has_changes(view: &RegistryView) -> bool {
    view.is_serving() && view.leader_epoch.is_none()
}

pub(super) fn encode(registry: &ClusterRegistry) -> bytes::Bytes {
    command::encode(&registry.with_clients_as_members()).into()
}

pub(super) fn without_registry(cluster_view: &ClusterView, view: &RegistryView) -> peer::RegistryResponse {
    let leading = cluster_view.leaders().into_iter().map(|(partition, leading)| peer::Leading {
        generation: view.generation(&partition).unwrap_or_default(),
        partition: Some(to_wire(&partition)),
        leader: leading.member.0,
        term: leading.term,
    });
    peer::RegistryResponse {
        registry: bytes::Bytes::new(),
        changes_since: 0,
        tenants: bytes::Bytes::new(),
        admission: bytes::Bytes::new(),
        rules_valid_ms: 0,
        restoring: view.registry.restoring,
        leading: leading.collect(),
        cluster_id: view.cluster_id.to_be_bytes().to_vec().into(),
        revision: view.revision.0,
        machine_version: view.machine_version,
        leader_epoch: view.leader_epoch.map(memory_management::epoch_to_wire),
        default_partition_group: view.registry.default_group.clone().map(|name| name.0),
    }
}

/// Returns what every client sidecar needs of a registry.
pub(super) fn for_clients(registry: &ClusterRegistry) -> ClusterRegistry {
    ClusterRegistry { primitives: registry.primitives.for_clients(), ..registry_changes::without_tables(registry) }
}
