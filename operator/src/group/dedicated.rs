//! Maintains a PartitionGroup's dedicated pods, in the same way as a Cluster's own. The Cluster owns them, so `kubectl
//! delete --cascade=foreground` on the PartitionGroup does not destroy its data.

use coterie_crds::cluster::Retention;
use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::{ObservedState, ValidatedCluster, maintenance, plan, rollout};
use coterie_operator_core::group::decide;
use coterie_operator_core::members::AdminOutcome;
use coterie_operator_core::names;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::Client;

use crate::admin::MembersClient;
use crate::reconcile_error::Error;
use crate::write::delete;
use crate::{observe, pod_set};

/// How far the pods are from the spec. The default fits a group without dedicated pods.
#[derive(Default)]
pub(super) struct Progress {
    /// Why the group has to wait for them.
    pub(super) pod_wait_reason: Option<String>,
    /// Whether some run an earlier template, or may.
    pub(super) is_outdated: bool,
    /// The result of applying their objects.
    pub(super) apply_result: Option<ApplyResult>,
    /// Whether another step follows.
    pub(super) has_more_steps: bool,
}

/// Moves the dedicated pods one step towards the spec.
pub(super) async fn ensure(
    client: &Client,
    pods: &ValidatedCluster,
    running: &ObservedState,
    members_client: Option<&MembersClient>,
) -> Result<Progress, Error> {
    let mut observed = observe::pod_set(client, &pods.owner(), &pods.set_name(), running.clone()).await?;
    maintenance::hold_rollout(pods, &mut observed, Timestamp::now());
    let set = plan::pod_set(pods, &observed);
    let apply_result = match pods.paused {
        true => ApplyResult::Paused,
        false => pod_set::apply(client, pods, &mut observed, &set, members_client).await,
    };
    let is_unobserved = observed.stateful_set.as_ref().is_some_and(|set| !set.is_observed);
    Ok(Progress {
        pod_wait_reason: decide::pod_wait_reason(pods, &observed, &apply_result),
        is_outdated: is_unobserved || rollout::outdated_count(&observed) > 0,
        apply_result: Some(apply_result),
        has_more_steps: !set.is_settled(pods),
    })
}

/// Removes the dedicated pods after their group is deleted. It retires them first, because the registry never forgets a
/// persistent member and counts on each one that is not retired.
pub(super) async fn remove(
    client: &Client,
    pods: &ValidatedCluster,
    observed: &ObservedState,
    members_client: &MembersClient,
) -> Result<AdminOutcome, Error> {
    if !observed.view.knows_members() {
        return Ok(AdminOutcome::RetryLater("the leader of the management group does not respond".to_owned()));
    }
    for pod in pods.data_pods().map(|index| pods.pod(index)) {
        if observed.view.is_retired(&pod) != Some(false) {
            continue;
        }
        let retired = members_client.retire(observed, &pod, true).await;
        if retired != AdminOutcome::Done {
            return Ok(retired);
        }
    }
    let (owner, set) = (pods.owner(), pods.set_name());
    delete::<StatefulSet>(client, &owner, &set).await?;
    delete::<PodDisruptionBudget>(client, &owner, &names::disruption_budget(&set)).await?;
    delete::<ConfigMap>(client, &owner, &names::configuration(&set)).await?;
    if pods.storage.retention == Retention::Delete {
        // Kubernetes removes the claims once no pod uses them.
        pod_set::delete_claims(client, &owner.namespace, &pods.labels()).await?;
    }
    Ok(AdminOutcome::Done)
}
