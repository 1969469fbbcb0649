//! Applies the desired state of a Cluster. What a pod needs is written before the pod.

use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::plan::DesiredState;
use coterie_operator_core::cluster::{ObservedState, ValidatedCluster};
use coterie_operator_core::members::AdminOutcome;
use k8s_openapi::api::core::v1::{ConfigMap, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::Client;

use crate::admin::MembersClient;
use crate::certificates::{self, Certificates};
use crate::leaders::LeaderTasks;
use crate::pod_set;
use crate::status::causes;
use crate::write::{WriteFailure, delete, write};

/// Maintaining the CA or the trust bundle failed. It is reported in the status, and retried.
#[derive(Debug, thiserror::Error)]
#[error("maintain the certificates")]
struct CertificatesError(#[source] certificates::Error);

/// Applies everything. For a paused Cluster it only maintains the certificates and the published leaders.
pub(super) async fn apply(
    client: &Client,
    leaders: &LeaderTasks,
    cluster: &ValidatedCluster,
    observed: &mut ObservedState,
    desired: &DesiredState,
    certificates: Certificates,
    members_client: Option<&MembersClient>,
) -> ApplyResult {
    let owner = cluster.owner();
    let maintained = if cluster.paused {
        certificates::maintain(client, &cluster.issuer.authority, &owner, certificates).await
    } else {
        certificates::ensure(client, &owner, certificates).await
    };
    match maintained {
        // Leader Services must keep following elections while the Cluster is paused.
        Ok(()) if cluster.paused => {
            return leaders.resume(cluster).await.map_or_else(Into::into, |()| ApplyResult::Paused);
        }
        Ok(()) => {}
        Err(certificates::Error::Blocked(apply_result)) => return apply_result,
        Err(error) => return ApplyResult::Failed(causes(&CertificatesError(error))),
    }
    if let Err(failure) = write_shared_objects(client, leaders, cluster, desired).await {
        return failure.into();
    }
    let applied = pod_set::apply(client, cluster, observed, &desired.set, members_client).await;
    let (Some(group), Some(members_client), ApplyResult::Complete) = (&desired.default_group, members_client, &applied)
    else {
        return applied;
    };
    match members_client.set_default(observed, group).await {
        AdminOutcome::Done => {
            tracing::info!(cluster = cluster.name, group = group.name, "default partition group set");
            ApplyResult::Complete
        }
        // Members that have recorded no default follow their configuration file.
        _ if observed.view.default_group().is_none() => ApplyResult::Complete,
        AdminOutcome::Rejected(cause) => ApplyResult::DefaultGroupRejected(cause),
        AdminOutcome::RetryLater(cause) => ApplyResult::Failed(format!("set the default partition group: {cause}")),
    }
}

/// Writes the objects that all StatefulSets of a Cluster share.
async fn write_shared_objects(
    client: &Client,
    leaders: &LeaderTasks,
    cluster: &ValidatedCluster,
    desired: &DesiredState,
) -> Result<(), WriteFailure> {
    // Destructured without `..`, so that a new object cannot be forgotten.
    let DesiredState { service_account, service, client_configuration, network_policy, default_group: _, set: _ } =
        desired;
    let owner = &cluster.owner();
    write::<ServiceAccount>(client, owner, service_account).await?;
    write::<Service>(client, owner, service).await?;
    write::<ConfigMap>(client, owner, client_configuration).await?;
    match network_policy {
        Some(policy) => drop(write::<NetworkPolicy>(client, owner, policy).await?),
        None => delete::<NetworkPolicy>(client, owner, &cluster.name).await?,
    }
    leaders.ensure(cluster).await
}
