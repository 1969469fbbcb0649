//! Carries out the decision for a PartitionGroup: calls the members and maintains the finalizer.

use coterie_crds::PartitionGroup;
use coterie_operator_core::cluster::{ObservedState, ValidatedCluster};
use coterie_operator_core::group::rules::{self, RulesObstacle};
use coterie_operator_core::group::{Decision, moves};
use coterie_operator_core::members::AdminOutcome;
use coterie_operator_core::names;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::dedicated;
use crate::admin::MembersClient;
use crate::kube_api::ClientExt as _;
use crate::reconcile_error::Error;

/// Brings the members' client rules and quota to the spec. Returns what prevents that.
pub(super) async fn record_rules(
    group: &PartitionGroup,
    observed: &mut ObservedState,
    members_client: &MembersClient,
) -> Option<RulesObstacle> {
    let tenancy = match rules::change(group, &observed.view) {
        Ok(change) => change,
        Err(obstacle) => return Some(obstacle),
    };

    // The clients of a group keep their access throughout: it is opened before its rules go, and new rules close it.
    let gets_rules = tenancy.as_ref().is_some_and(|tenancy| tenancy.clients.is_some());
    if let Some(open) = rules::open_change(group, &observed.view).filter(|_| !gets_rules) {
        let outcome = members_client.set_open(observed, group.group_name(), open).await;
        if outcome != AdminOutcome::Done {
            return RulesObstacle::from_outcome(&outcome);
        }
    }

    let outcome = members_client.set_tenancy(observed, group.group_name(), tenancy?).await;
    if outcome == AdminOutcome::Done {
        // The group must not be ready for a moment if the members hold a former default.
        observed.view = members_client.poll(observed).await;
    }
    RulesObstacle::from_outcome(&outcome)
}

/// Moves the namespaces that the group's annotation asks for. Returns what prevents the first that fails.
pub(super) async fn move_namespaces(
    client: &Client,
    group: &PartitionGroup,
    observed: &mut ObservedState,
    members_client: &MembersClient,
) -> Result<Option<RulesObstacle>, Error> {
    let (mut obstacle, mut moved) = (None, Vec::new());
    let leave_tasks = moves::may_leave_tasks(group);
    for namespace in moves::due(group, &observed.view) {
        let outcome = members_client.move_namespace(observed, namespace, group.group_name(), leave_tasks).await;
        if outcome == AdminOutcome::Done {
            moved.push(namespace);
            observed.view = members_client.poll(observed).await;
        }
        obstacle = obstacle.or(RulesObstacle::from_move(namespace, &outcome));
    }

    if let Some(remaining) = moves::remaining(group, &observed.view, &moved) {
        let list = (!remaining.is_empty()).then(|| remaining.join(","));
        // A confirmation that stayed would cover later moves too.
        let confirmation = (leave_tasks && list.is_some()).then_some("true");
        let change =
            json!({"annotations": {names::MOVE_ANNOTATION: list, names::LEAVE_TASKS_ANNOTATION: confirmation}});
        patch_metadata(client, &group.metadata, change).await.map_err(Error::MoveAnnotation)?;
    }
    Ok(obstacle)
}

/// Carries out a decision. Returns the outcome, and whether the finalizer was removed.
pub(super) async fn apply(
    client: &Client,
    group: &PartitionGroup,
    decision: &Decision,
    pods: Option<&ValidatedCluster>,
    observed: &ObservedState,
    members_client: Option<&MembersClient>,
) -> Result<(AdminOutcome, bool), Error> {
    let outcome = match (decision, members_client) {
        (Decision::Apply(_) | Decision::Delete { .. }, None) => {
            AdminOutcome::RetryLater("the Cluster has no certificates yet".to_owned())
        }
        (Decision::Apply(wanted), Some(members_client)) => members_client.apply(observed, wanted).await,
        (Decision::Delete { name, force }, Some(members_client)) => {
            let deleted = members_client.delete(observed, name, *force).await;
            match pods.filter(|_| deleted == AdminOutcome::Done) {
                Some(pods) => dedicated::remove(client, pods, observed, members_client).await?,
                None => deleted,
            }
        }
        (
            Decision::Invalid(_)
            | Decision::NameConflict(_)
            | Decision::ClusterNotFound(_)
            | Decision::ClusterNotReady(_)
            | Decision::Hibernated(_)
            | Decision::Settled(_)
            | Decision::WaitForPods(_)
            | Decision::WaitForRules(_)
            | Decision::DeleteLater(_)
            | Decision::RemoveFinalizer,
            _,
        ) => AdminOutcome::Done,
    };

    let is_gone =
        matches!(decision, Decision::Delete { .. } | Decision::RemoveFinalizer) && outcome == AdminOutcome::Done;
    if is_gone {
        set_finalizer(client, &group.metadata, false).await?;
    }
    Ok((outcome, is_gone))
}

/// Returns whether the object has the operator's finalizer.
pub(super) fn has_finalizer(group: &ObjectMeta) -> bool {
    group.finalizers.iter().flatten().any(|finalizer| finalizer == names::FINALIZER)
}

/// Sets or removes the finalizer.
pub(super) async fn set_finalizer(client: &Client, group: &ObjectMeta, wanted: bool) -> Result<(), Error> {
    if has_finalizer(group) == wanted {
        return Ok(());
    }
    let others = group.finalizers.iter().flatten().map(String::as_str).filter(|name| *name != names::FINALIZER);
    let mut finalizers: Vec<&str> = others.collect();
    if wanted {
        finalizers.push(names::FINALIZER);
    }
    patch_metadata(client, group, json!({"finalizers": finalizers})).await.map_err(Error::Finalizer)
}

/// The resource version makes this fail if another client has changed the object.
async fn patch_metadata(client: &Client, group: &ObjectMeta, mut change: Value) -> Result<(), kube::Error> {
    let ObjectMeta { name, namespace, resource_version, .. } = group;
    change["resourceVersion"] = json!(resource_version);
    let patch = json!({"metadata": change});
    let api = client.api::<PartitionGroup>(namespace.as_deref().unwrap_or_default());
    let name = name.as_deref().unwrap_or_default();
    // Requests only the metadata in the response, because this version may be unable to parse the rest.
    api.patch_metadata(name, &PatchParams::default(), &Patch::Merge(patch)).await.map(drop)
}
