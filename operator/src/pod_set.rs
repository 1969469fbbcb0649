//! Applies the desired state of one StatefulSet: a Cluster's own pods, or a PartitionGroup's dedicated pods.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_operator_core::apply_result::ApplyResult;
use coterie_operator_core::cluster::eviction::is_replaced_without_verdict;
use coterie_operator_core::cluster::plan::DesiredPodSet;
use coterie_operator_core::cluster::volumes::Resize;
use coterie_operator_core::cluster::{ObservedState, ValidatedCluster};
use coterie_operator_core::members::AdminOutcome;
use coterie_operator_core::names;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{DeleteParams, EvictParams, ListParams, Patch, PatchParams, Preconditions};
use kube::{Client, ResourceExt as _};
use serde_json::json;
use tokio::time::timeout;

use crate::admin::MembersClient;
use crate::eviction;
use crate::kube_api::{ClientExt as _, ignore_status, is_status, same_uid};
use crate::status::causes;
use crate::write::{WriteFailure, delete, failure, write};

/// The time limit for all leadership transfers before an eviction.
const TRANSFERS_TIMEOUT: Duration = Duration::from_secs(20);
/// How often the creation of refused pods is retried.
const POD_RETRY_SECONDS: i64 = 10;

/// A failed write is reported in the status.
impl From<WriteFailure> for ApplyResult {
    fn from(failure: WriteFailure) -> Self {
        match failure {
            WriteFailure::Blocked(apply_result) => apply_result,
            WriteFailure::Failed(error) => Self::Failed(causes(&error)),
        }
    }
}

/// Applies the StatefulSet with its related objects, and sends the planned changes to the members. On success
/// `observed` holds the StatefulSet as it was written, because the earlier one would look settled in the status.
pub(crate) async fn apply(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &mut ObservedState,
    set: &DesiredPodSet,
    members_client: Option<&MembersClient>,
) -> ApplyResult {
    // Changes wait until the Cluster resumes. Only pods without a StatefulSet need one, which then stops them.
    if cluster.hibernated && !observed.has_orphans() {
        return ApplyResult::Complete;
    }
    let transfers = async {
        for transfer in &set.transfers {
            let Some(members_client) = members_client else { break };
            // The sidecar then chooses the successors itself when its pod stops.
            if let Err(cause) = members_client.transfer(observed, transfer).await {
                tracing::info!(?transfer, cause, "leadership transfer before eviction failed");
                break;
            }
        }
    };
    if timeout(TRANSFERS_TIMEOUT, transfers).await.is_err() {
        tracing::info!("leadership transfers before eviction timed out");
    }
    if let Err(error) = eviction::maintain(client, &cluster.namespace, observed).await {
        tracing::warn!(cluster = cluster.name, %error, "updating the metadata of pods failed, will retry");
    }
    match write_objects(client, cluster, observed, set, members_client).await {
        Ok(done) => {
            update_members(observed, set, members_client).await;
            done
        }
        Err(failure) => failure.into(),
    }
}

async fn write_objects(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &mut ObservedState,
    set: &DesiredPodSet,
    members_client: Option<&MembersClient>,
) -> Result<ApplyResult, WriteFailure> {
    let DesiredPodSet {
        configuration,
        disruption_budget,
        // Sent to the members afterwards.
        retire: _,
        replica_changes: _,
        zone_changes: _,
        // Already done.
        transfers: _,
        resize,
        stateful_set,
        evict,
    } = set;
    let owner = &cluster.owner();
    write::<ConfigMap>(client, owner, configuration).await?;
    match disruption_budget {
        Some(budget) => drop(write::<PodDisruptionBudget>(client, owner, budget).await?),
        None => delete::<PodDisruptionBudget>(client, owner, &names::disruption_budget(&cluster.set_name())).await?,
    }
    let resized = match resize {
        Some(resize) => self::resize(client, cluster, observed, resize).await?,
        None => ResizeOutcome::Done,
    };
    let apply_result = match resized {
        ResizeOutcome::Done => ApplyResult::Complete,
        ResizeOutcome::Rejected(cause) => ApplyResult::ResizeRejected(cause),
        // A later reconciliation recreates it once it is gone.
        ResizeOutcome::SetDeleted => return Ok(ApplyResult::Complete),
    };
    if observed.stateful_set.as_ref().is_some_and(|set| set.is_deleted) {
        return Ok(apply_result);
    }
    let written = write::<StatefulSet>(client, owner, stateful_set).await?;
    if observed.pod_create_error.is_some() {
        retry_pod_creation(client, cluster).await?;
    }
    // Every eviction is attempted even if one fails: without a quorum, the replaced pods may wait for the others.
    let mut evicted = Ok(());
    for pod in evict {
        evicted = evicted.and(self::evict(client, cluster, observed, pod, members_client).await);
    }
    evicted?;
    observed.stateful_set = Some((&written).into());
    Ok(apply_result)
}

/// Makes the StatefulSet controller create the missing pods again. It does not watch quotas, and its own backoff grows
/// to a quarter of an hour.
async fn retry_pod_creation(client: &Client, cluster: &ValidatedCluster) -> Result<(), WriteFailure> {
    // The value changes once in an interval, because each change also causes a reconciliation.
    let second = Timestamp::now().as_second() / POD_RETRY_SECONDS * POD_RETRY_SECONDS;
    let patch = Patch::Merge(json!({"metadata": {"annotations": {names::RETRY_ANNOTATION: second.to_string()}}}));
    let (api, name) = (client.api::<StatefulSet>(&cluster.namespace), cluster.set_name());
    let patched = api.patch(&name, &PatchParams::default(), &patch).await;
    patched.map(drop).map_err(|error| failure(format!("StatefulSet {name}"), error))
}

/// Sends zones, replica counts and retirements to the members. The next reconciliation retries failures, and no pod is
/// stopped before its retirement has succeeded.
async fn update_members(observed: &ObservedState, set: &DesiredPodSet, members_client: Option<&MembersClient>) {
    let Some(members_client) = members_client else { return };
    for (member, zone) in &set.zone_changes {
        match members_client.set_zone(observed, member, zone).await {
            AdminOutcome::Done => tracing::info!(member, zone, "member zone recorded"),
            AdminOutcome::Rejected(cause) => tracing::warn!(member, zone, cause, "member zone rejected"),
            AdminOutcome::RetryLater(cause) => {
                tracing::warn!(member, zone, cause, "recording member zone failed, will retry");
                return;
            }
        }
    }
    for group in &set.replica_changes {
        let (name, replicas) = (&group.name, group.replicas);
        match members_client.apply(observed, group).await {
            AdminOutcome::Done => tracing::info!(name, replicas, "replica count changed to match the voters"),
            AdminOutcome::Rejected(cause) => tracing::warn!(name, replicas, cause, "replica count change rejected"),
            AdminOutcome::RetryLater(cause) => {
                tracing::warn!(name, replicas, cause, "replica count change failed, will retry");
                return;
            }
        }
    }
    for (member, is_retired) in &set.retire {
        match members_client.retire(observed, member, *is_retired).await {
            AdminOutcome::Done => tracing::info!(member, is_retired, "member retirement changed"),
            AdminOutcome::Rejected(cause) => {
                tracing::warn!(member, is_retired, cause, "member retirement change rejected")
            }
            AdminOutcome::RetryLater(cause) => {
                // The next request would wait just as long.
                tracing::warn!(member, is_retired, cause, "member retirement change failed, will retry");
                return;
            }
        }
    }
}

/// The outcome of resizing volumes.
enum ResizeOutcome {
    /// The claims have been changed, or needed no change.
    Done,
    /// The storage class cannot expand volumes. Everything else is still applied.
    Rejected(String),
    /// The StatefulSet is being deleted without its pods.
    SetDeleted,
}

/// Deletes the claims with these labels.
pub(crate) async fn delete_claims(
    client: &Client,
    namespace: &str,
    labels: &BTreeMap<String, String>,
) -> Result<(), WriteFailure> {
    let api = client.api::<PersistentVolumeClaim>(namespace);
    let failed = |error| failure("PersistentVolumeClaims".to_owned(), error);
    for claim in api.list(&ListParams::default().labels(&names::as_selector(labels))).await.map_err(failed)? {
        ignore_status(api.delete(&claim.name_any(), &DeleteParams::default()).await, &[404]).map_err(failed)?;
    }
    Ok(())
}

/// Resizes the claims, then deletes the StatefulSet. If the storage class cannot expand volumes, the StatefulSet stays.
async fn resize(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    resize: &Resize,
) -> Result<ResizeOutcome, WriteFailure> {
    let Resize { claims, recreate, size, is_set_outdated } = resize;
    let api = client.api::<PersistentVolumeClaim>(&cluster.namespace);
    for claim in claims {
        let version = observed.claims.get(claim).map(|claim| &claim.version);
        let patch = Patch::Merge(
            json!({"metadata": {"resourceVersion": version}, "spec": {"resources": {"requests": {"storage": size}}}}),
        );
        let patched = api.patch(claim, &PatchParams::default(), &patch).await;
        match patched.map_err(|error| failure(format!("PersistentVolumeClaim {claim}"), error)) {
            Ok(_) => {}
            Err(WriteFailure::Blocked(ApplyResult::Rejected(cause))) => return Ok(ResizeOutcome::Rejected(cause)),
            Err(failure) => return Err(failure),
        }
    }
    for pod in recreate {
        delete_unbound(client, cluster, observed, pod).await?;
    }
    if !is_set_outdated {
        return Ok(ResizeOutcome::Done);
    }
    let uid = observed.stateful_set.as_ref().map(|set| set.uid.as_str()).unwrap_or_default();
    let params = DeleteParams::orphan().preconditions(same_uid(uid));
    let deleted = client.api::<StatefulSet>(&cluster.namespace).delete(&cluster.set_name(), &params).await;
    deleted.map_err(|error| failure(format!("StatefulSet {}", cluster.set_name()), error))?;
    tracing::info!(cluster = cluster.name, namespace = cluster.namespace, size, "resizing volumes");
    Ok(ResizeOutcome::SetDeleted)
}

/// Deletes a claim that has no volume, and the pod that waits for it. The precondition spares a claim that was bound meanwhile.
async fn delete_unbound(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    pod: &str,
) -> Result<(), WriteFailure> {
    let claim = names::claim(pod);
    let resource_version = observed.claims.get(&claim).map(|claim| claim.version.clone());
    let uid = observed.pods.get(pod).map(|pod| pod.uid.as_str()).unwrap_or_default();
    let deleted = async {
        let unchanged = DeleteParams::default().preconditions(Preconditions { resource_version, uid: None });
        client.api::<PersistentVolumeClaim>(&cluster.namespace).delete(&claim, &unchanged).await?;
        client.api::<Pod>(&cluster.namespace).delete(pod, &DeleteParams::default().preconditions(same_uid(uid))).await
    };
    ignore_status(deleted.await, &[404, 409]).map_err(|error| failure(format!("PersistentVolumeClaim {claim}"), error))
}

/// Evicts a pod instead of deleting it, so that the PodDisruptionBudget also accounts for concurrent drains.
async fn evict(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    pod: &str,
    members_client: Option<&MembersClient>,
) -> Result<(), WriteFailure> {
    match Box::pin(exempt_if_unready(client, cluster, observed, pod, members_client)).await {
        Ok(()) => {}
        Err(eviction::Error::Unsafe(_)) => return Ok(()),
        Err(error) => {
            return Err(WriteFailure::Blocked(ApplyResult::Failed(format!("evict {pod}: {}", causes(&error)))));
        }
    }

    let uid = observed.pods.get(pod).map(|pod| pod.uid.as_str()).unwrap_or_default();
    let delete_options = Some(DeleteParams::default().preconditions(same_uid(uid)));
    let params = EvictParams { delete_options, ..EvictParams::default() };
    match client.api::<Pod>(&cluster.namespace).evict(pod, &params).await {
        Ok(_) => {
            tracing::info!(cluster = cluster.name, namespace = cluster.namespace, pod, "evicted outdated pod");
            Ok(())
        }
        // The pod is gone or was replaced, or the budget denies the eviction for now.
        Err(error) if is_status(&error, &[404, 409, 429]) => Ok(()),
        Err(error) => Err(failure(format!("eviction of {pod}"), error)),
    }
}

/// Exempts an outdated pod that is not ready from the operator's budget, because its replacement may be the fix.
async fn exempt_if_unready(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    name: &str,
    members_client: Option<&MembersClient>,
) -> Result<(), eviction::Error> {
    let Some(pod) = observed.pods.get(name).filter(|pod| !pod.is_ready) else { return Ok(()) };
    let Some(budget) = eviction::budget(client, &cluster.namespace, &cluster.set_name()).await? else { return Ok(()) };
    if is_replaced_without_verdict(observed, pod) {
        return Ok(eviction::set_exempt(client, &cluster.namespace, name, pod, true).await?);
    }
    let Some(members) = members_client else { return Ok(()) };
    eviction::exempt_if_safe(client, &cluster.owner(), members, &budget, name, false).await
}
