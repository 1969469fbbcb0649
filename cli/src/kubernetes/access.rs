//! Chooses the sidecars that a user can ask: a Cluster's members, or the client sidecars in a team's own namespace.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow, ensure};
use coterie_client::{Client, Error};
use serde_json::Value;

use super::fetch::{self, NoCluster, Sidecars};
use super::forward::PortForward;
use super::kubectl::Kubectl;
use super::object::{self, SIDECAR, text};

/// How many sidecars may fail. Even five voters that have a quorum lack at most two.
const FAILURES_MAX: usize = 3;

/// How a user reaches a Cluster.
pub(super) enum ClusterAccess {
    /// The Cluster is in the namespace, and the user may read it.
    Cluster(Value),
    /// The namespace's pods that have a client sidecar of the Cluster.
    ClientPods(Vec<Value>),
}

/// Finds the Cluster of this name, or the only one, in the namespace or else behind its pods.
pub(super) async fn find(kubectl: &Kubectl, name: Option<&str>) -> Result<ClusterAccess> {
    let error = match fetch::cluster(kubectl, name).await {
        Err(error) if error.is::<NoCluster>() || format!("{error:#}").contains("(Forbidden)") => error,
        found => return found.map(ClusterAccess::Cluster),
    };

    let listed = kubectl.list("pods", &["--selector=coterie.dev/role=client"]).await;
    let mut pods = listed.map_err(|cause| anyhow!("{error:#}; its client pods cannot be listed either: {cause}"))?;
    pods.retain(|pod| name.is_none_or(|name| cluster_of(pod).0 == name));
    ensure!(!pods.is_empty(), "{error:#}; the namespace has no pod with its client sidecar either");

    let clusters: BTreeSet<_> = pods.iter().map(cluster_of).collect();
    let names: Vec<_> = clusters.iter().map(|(name, namespace)| format!("{name} in {namespace}")).collect();
    let fix = match name {
        Some(_) => "run /run/coterie/bin/coterie in one of the pods",
        None => "name one",
    };
    ensure!(names.len() == 1, "the namespace's pods use several Clusters ({}); {fix}", names.join(", "));
    Ok(ClusterAccess::ClientPods(pods))
}

/// Returns the name and the namespace of a client pod's Cluster.
fn cluster_of(pod: &Value) -> (&str, &str) {
    let labels = &pod["metadata"]["labels"];
    let namespace = text(&labels["coterie.dev/inject"]).split_once('.').map(|(_, namespace)| namespace);
    (text(&labels["coterie.dev/cluster"]), namespace.unwrap_or(object::namespace(pod)))
}

/// A sidecar's response, and the connection to that sidecar.
pub(super) struct SidecarResponse<T> {
    pub(super) items: Vec<T>,
    pub(super) client: Client,
    _forward: PortForward<2>,
}

/// Returns the first response that has items, or else an empty one. A client sidecar has the rights of its pod's
/// ServiceAccount, and leaves out what that may not read. So an empty response holds only for that ServiceAccount.
pub(super) async fn ask<T>(
    kubectl: &Kubectl,
    mut pods: Vec<Value>,
    read: impl AsyncFn(&Client) -> Result<Vec<T>, Error>,
) -> Result<SidecarResponse<T>> {
    pods.retain(|pod| object::is_running(pod, SIDECAR));
    pods.sort_by_key(|pod| !object::is_true(pod, "Ready"));
    let sidecars = Sidecars::new(kubectl, &pods).await;

    let (mut answered_accounts, mut failures) = (BTreeSet::new(), 0);
    let mut best = Err(anyhow!("no sidecar runs"));
    for pod in &pods {
        let account = text(&pod["spec"]["serviceAccountName"]);
        if failures == FAILURES_MAX || answered_accounts.contains(account) {
            continue;
        }

        let attempt = async {
            let forward = sidecars.forward(pod).await?;
            let client = sidecars.client(pod, &forward)?;
            anyhow::Ok(SidecarResponse { items: read(&client).await?, client, _forward: forward })
        };
        let result = attempt.await;
        match &result {
            Ok(response) if !response.items.is_empty() => return result,
            Err(error) if is_about_request(error) => return result,
            Err(error) if !is_denial(pod, error) => failures += 1,
            _ => _ = answered_accounts.insert(account),
        }
        best = best.or(result.map_err(|error| anyhow!("{}: {error:#}", object::name(pod))));
    }
    best
}

/// Returns whether a pod lacks a right. A member has all rights, and responds with `forbidden` only to a wrong token.
fn is_denial(pod: &Value, error: &anyhow::Error) -> bool {
    pod["metadata"]["labels"]["coterie.dev/role"] == "client"
        && error.downcast_ref().map(Error::code) == Some("forbidden")
}

/// Returns whether every sidecar would respond with this error.
pub(super) fn is_about_request(error: &anyhow::Error) -> bool {
    matches!(
        error.downcast_ref().map(Error::code),
        Some("group_unknown" | "partition_group_unknown" | "partition_group_ambiguous" | "invalid_argument")
    )
}
