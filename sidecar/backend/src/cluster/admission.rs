//! Records which namespaces the cluster admits, and which partition groups without rules are open to every tenant.

use coterie_core::command::RegistryOp;
use coterie_core::registry::ClientNamespaces;
use coterie_core::{PartitionGroupName, Rejection, version};

use super::parts::LocalSidecar;
use crate::routing::router::Router;

/// Replaces the namespaces whose client sidecars the cluster serves.
pub(crate) async fn set_namespaces(router: &Router, namespaces: ClientNamespaces) -> Result<(), Rejection> {
    let others = format!("{:?}", namespaces.others);
    write(router, "a list of client namespaces", RegistryOp::SetClientNamespaces(namespaces)).await?;
    tracing::info!(%others, "client namespaces set");
    Ok(())
}

/// Declares whether a partition group without rules serves every tenant.
pub(crate) async fn set_open(router: &Router, name: &PartitionGroupName, is_open: bool) -> Result<(), Rejection> {
    write(router, "an open partition group", RegistryOp::SetOpen { partition_group: name.clone(), is_open }).await?;
    tracing::info!(partition_group = %name, is_open, "sharing of partition group set");
    Ok(())
}

/// Opens the partition groups that have `clients: open` in this member's file, and no rules. Whether the file removes
/// rules is for [`super::declared_rules`] to decide.
pub(super) async fn record_file(sidecar: &LocalSidecar, router: &Router) {
    let Ok(view) = router.cluster_view().view() else { return };
    if view.machine_version < version::ADMISSION {
        return;
    }

    let registry = &view.registry;
    for (name, group) in &sidecar.config.partition_groups {
        let has_rules = registry.tenancies.get(name).is_some_and(|tenancy| tenancy.clients.is_some());
        let is_due = group.tenancy.clients == Some(None) && !has_rules && registry.open_groups().all(|it| it != name);
        if is_due && let Err(error) = set_open(router, name, true).await {
            tracing::debug!(partition_group = %name, %error, "opening the partition group failed, retrying");
        }
    }
}

async fn write(router: &Router, feature: &str, op: RegistryOp) -> Result<(), Rejection> {
    version::require(feature, version::ADMISSION, router.cluster_view().view()?.machine_version)?;
    router.write_registry(op, router.request_deadline()).await.map(drop)
}
