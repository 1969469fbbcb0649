//! Stops and restarts the pods of a hibernated Cluster.

use coterie_operator_core::cluster::{ValidatedCluster, hibernation};
use coterie_operator_core::names;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Client, ResourceExt as _};

use crate::kube_api::{ClientExt as _, ignore_status};
use crate::write::{WriteFailure, failure};

/// Scales every StatefulSet of the Cluster. That includes dedicated pods, because the PartitionGroup controller leaves
/// those of an invalid or deleted group alone.
pub(super) async fn scale(client: &Client, cluster: &ValidatedCluster) -> Result<(), WriteFailure> {
    let (api, owner) = (client.api::<StatefulSet>(&cluster.namespace), cluster.owner());
    let labelled = ListParams::default().labels(&names::as_selector(&names::labels(&cluster.name)));
    let sets = api.list(&labelled).await.map_err(|error| failure("StatefulSets".to_owned(), error))?;
    let params = PatchParams { field_manager: Some(names::MANAGER.to_owned()), ..PatchParams::default() };
    for set in sets.iter().filter(|set| owner.owns(&set.metadata)) {
        let Some(patch) = hibernation::scale_patch(set, cluster.hibernated) else { continue };
        let name = set.name_any();
        // The change that causes a conflict also triggers the next reconciliation.
        ignore_status(api.patch(&name, &params, &Patch::Merge(patch)).await, &[404, 409])
            .map_err(|error| failure(format!("StatefulSet {name}"), error))?;
    }
    Ok(())
}
