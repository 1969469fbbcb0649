//! Reads the objects around a Cluster that it does not own: users' PodDisruptionBudgets, nodes and PartitionGroups.

use std::collections::BTreeMap;

use coterie_crds::PartitionGroup;
use coterie_crds::cluster::AssignedIds;
use coterie_operator_core::cluster::observed::{Pod, UserBudget};
use coterie_operator_core::cluster::{ObservedState, ValidatedCluster, default_group, placement, pod};
use coterie_operator_core::members::MembersView;
use coterie_operator_core::ownership::{self, Owner, Ownership};
use k8s_openapi::api::core::v1::{Node, Pod as PodObject};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{ApiResource, DynamicObject, ListParams, PostParams};
use kube::core::{Selector, SelectorExt as _};
use kube::{Api, Client, ResourceExt as _};

use crate::kube_api::{ClientExt as _, is_status, list_readable};

/// How many nodes are read to find one that could take a voter. Node objects are large, and there may be thousands.
const CANDIDATES_MAX: u32 = 50;

/// Returns the users' budgets that select pods of the Cluster.
pub(super) async fn budgets(client: &Client, owner: &Owner, observed: &ObservedState) -> kube::Result<Vec<UserBudget>> {
    let all = client.api::<PodDisruptionBudget>(&owner.namespace).list(&ListParams::default()).await?;
    let foreign =
        all.iter().filter(|it| matches!(ownership::classify(owner, Some(&it.metadata)), Ownership::Foreign(_)));
    let read = |budget: &PodDisruptionBudget| {
        let (spec, status) = (budget.spec.as_ref()?, budget.status.as_ref());
        let selector = Selector::try_from(spec.selector.clone()?).ok()?;
        let selected = observed.members().filter(|(_, pod)| selector.matches(&pod.labels));
        let pods: Vec<String> = selected.map(|(name, _)| name.clone()).collect();
        if pods.is_empty() {
            return None;
        }
        let forbids_evictions = status.is_some_and(|it| it.desired_healthy >= it.expected_pods);
        let allowed = status.and_then(|it| it.conditions.as_ref()?.iter().find(|it| it.type_ == "DisruptionAllowed"));
        let exhausted_since = allowed.filter(|it| it.status == "False").map(|it| it.last_transition_time.0);
        let allows_unready = spec.unhealthy_pod_eviction_policy.as_deref() == Some("AlwaysAllow")
            || status.is_some_and(|it| it.current_healthy >= it.desired_healthy);
        Some(UserBudget { name: budget.name_any(), pods, forbids_evictions, allows_unready, exhausted_since })
    };
    Ok(foreign.filter_map(read).collect())
}

/// Adds their nodes' zone and state to the pods. An operator that is limited to one namespace may not read nodes.
pub(super) async fn add_nodes(client: &Client, pods: &mut BTreeMap<String, Pod>) {
    let api = Api::<Node>::all(client.clone());
    let mut nodes = BTreeMap::new();
    for pod in pods.values_mut().filter(|pod| pod.zone.is_none() || !pod.is_ready) {
        let Some(name) = pod.node.clone() else { continue };
        if !nodes.contains_key(&name) {
            nodes.insert(name.clone(), api.get_opt(&name).await);
        }
        if let Ok(node) = &nodes[&name] {
            pod.observe_node(&name, node.as_ref());
        }
    }
}

/// Returns nodes that might take a voter, if voters share a node or zone.
pub(super) async fn spare_nodes(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &ObservedState,
) -> Option<Vec<Node>> {
    let params = ListParams::default().labels(&placement::candidates(cluster, observed)?).limit(CANDIDATES_MAX);
    Some(Api::<Node>::all(client.clone()).list(&params).await.ok()?.items)
}

/// Returns the Cluster's oldest PartitionGroup, if the Cluster needs a default.
pub(super) async fn oldest_group(
    client: &Client,
    cluster: &ValidatedCluster,
    view: &MembersView,
) -> kube::Result<Option<String>> {
    if !default_group::is_ambiguous(cluster, view) {
        return Ok(None);
    }
    let all = list_readable::<PartitionGroup>(client, &cluster.namespace, &ListParams::default()).await?;
    let own = all
        .iter()
        .filter(|group| group.spec.cluster_ref.name == cluster.name && view.group(group.group_name()).is_some());
    Ok(own.min_by_key(|group| group.creation_timestamp()).map(|group| group.group_name().to_owned()))
}

/// Finds out by dry runs which IDs a pod must leave to the platform, while Kubernetes does not create the Cluster's pods.
pub(super) async fn assigned_ids(
    client: &Client,
    cluster: &ValidatedCluster,
    observed: &ObservedState,
) -> Option<AssignedIds> {
    if cluster.hibernated || cluster.paused || (!observed.pods.is_empty() && observed.pod_create_error.is_none()) {
        return None;
    }
    let pods = Api::<DynamicObject>::namespaced_with(
        client.clone(),
        &cluster.namespace,
        &ApiResource::erase::<PodObject>(&()),
    );
    let is_admitted = async |pod: &serde_json::Value| {
        let dry_run = PostParams { dry_run: true, field_manager: None };
        match pods.create(&dry_run, &serde_json::from_value(pod.clone()).ok()?).await {
            Ok(_) => Some(true),
            Err(error) => is_status(&error, &[400, 403, 422]).then_some(false),
        }
    };

    let mut refused = None;
    for (ids, pod) in pod::admission_trials(cluster) {
        if is_admitted(&pod).await? {
            // Another obstacle, such as a quota, may end and return between the requests.
            let is_confirmed = !is_admitted(&refused?).await? && is_admitted(&pod).await?;
            return ids.filter(|_| is_confirmed);
        }
        refused = Some(pod);
    }
    None
}
