//! Judges the evictions of unready member pods. The API server calls this before it reads the pod and its budget.
//!
//! An eviction has no labels to select by, so this also sees those of other StatefulSets. If the call fails, the API
//! server goes on, and the budget alone decides.

use coterie_operator_core::cluster::eviction::{has_unused_exemption, is_exempt};
use coterie_operator_core::cluster::observed::Pod;
use coterie_operator_core::ownership::Owner;
use coterie_operator_core::{issue, names};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod as PodObject;
use kube::{Client, ResourceExt as _};
use serde_json::Value;

use crate::eviction::{self, Error};
use crate::identity::OperatorIdentity;
use crate::kube_api::get_readable;
use crate::observe;

/// Exempts the pod of an admission request from the operator's budget, if it is an unready member and that is safe.
pub(crate) async fn review(client: &Client, identity: &OperatorIdentity, request: &Value) -> Result<(), Error> {
    let [namespace, name] = ["namespace", "name"].map(|key| request[key].as_str().unwrap_or_default());
    let is_dry_run = request["dryRun"] == true || !request["object"]["deleteOptions"]["dryRun"][0].is_null();
    let Some(object) = get_readable::<PodObject>(client, namespace, name).await? else { return Ok(()) };
    let (pod, now) = (Pod::from(&object), Timestamp::now());
    let is_member = pod.labels.get(names::ROLE_LABEL).is_some_and(|role| role == names::MEMBER_ROLE);
    let Some(set) = issue::stateful_set_owner(&object.metadata).filter(|_| is_member) else { return Ok(()) };

    if has_unused_exemption(&pod, now) && !is_dry_run {
        eviction::set_exempt(client, namespace, name, &pod, false).await?;
    }
    if pod.is_ready || pod.is_terminating || is_exempt(&pod, now) {
        return Ok(());
    }

    let Some(budget) = eviction::budget(client, namespace, &set.name).await? else { return Ok(()) };
    let Some(cluster) = budget.owner_references().iter().find(|owner| owner.kind == "Cluster") else { return Ok(()) };
    let owner = Owner { name: cluster.name.clone(), namespace: namespace.to_owned(), uid: cluster.uid.clone() };
    let Some(members) = observe::reachable(client, identity, &owner).await?.members_client else { return Ok(()) };
    eviction::exempt_if_safe(client, &owner, &members, &budget, name, is_dry_run).await
}
