//! Reads a Cluster, its pods and the operator from Kubernetes, and asks the sidecars.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::Engine as _;
use coterie_client::{Client, ClientOptions};
use futures_util::{StreamExt as _, stream};
use serde_json::Value;

use super::forward::PortForward;
use super::kubectl::{IN_FLIGHT_MAX, Kubectl};
use super::object::{self, BACKUPS, CLUSTERS, SCHEDULES, SIDECAR, text};
use super::observed::{Fetched, ObservedCluster, ObservedMember, fetched};
use crate::http;
use crate::output::log;

const API_PORT: u16 = 7300;
const HEALTH_PORT: u16 = 7302;
const TOKEN_VARIABLE: &str = "COTERIE_TOKEN";
/// The namespace in which the manual installs the operator.
pub(super) const OPERATOR_NAMESPACE: &str = "coterie-system";
const OPERATOR_SELECTOR: &str = "--selector=app.kubernetes.io/name=coterie,app.kubernetes.io/component=operator";
/// How many pods of one StatefulSet are read. It may have 1,000, but only the first 32 can store data.
const ORDINALS_MAX: u32 = 32;

/// The namespace lacks the Cluster. Holds the message.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct NoCluster(String);

/// Reads the Cluster of this name, or the only one of the namespace.
pub(super) async fn cluster(kubectl: &Kubectl, name: Option<&str>) -> Result<Value> {
    let place = kubectl.options.namespace.as_ref();
    let place = place.map_or("the context's namespace".to_owned(), |namespace| format!("the namespace {namespace}"));
    let fix = format!("`kubectl get {CLUSTERS} -A` lists all, and -n selects a namespace");
    let explain = |error: anyhow::Error| match error.to_string() {
        message if message.contains("doesn't have a resource type") => {
            anyhow!("Coterie is not installed in this Kubernetes; start with `kubectl coterie check --before install`")
        }
        message if message.contains("(NotFound)") => NoCluster(format!("{place} has no such Cluster; {fix}")).into(),
        _ => error,
    };
    if let Some(name) = name {
        let cluster = kubectl.json(&["get", CLUSTERS, name]).await.map_err(explain);
        return cluster.with_context(|| format!("read the Cluster {name}"));
    }
    let mut all = kubectl.list(CLUSTERS, &[]).await.map_err(explain)?;
    let names: Vec<_> = all.iter().map(object::name).collect();
    ensure!(names.len() <= 1, "{place} has several Clusters; name one of {}", names.join(", "));
    all.pop().ok_or_else(|| NoCluster(format!("{place} has no Cluster; {fix}")).into())
}

/// Lists the objects of a resource whose `spec.clusterRef` names the Cluster.
pub(super) async fn referring(kubectl: &Kubectl, cluster: &Value, resource: &str) -> Result<Vec<Value>> {
    let mut all = kubectl.beside(cluster).list(resource, &[]).await?;
    all.retain(|item| item["spec"]["clusterRef"]["name"] == object::name(cluster));
    Ok(all)
}

pub(super) async fn partition_groups(kubectl: &Kubectl, cluster: &Value) -> Result<Vec<Value>> {
    referring(kubectl, cluster, "partitiongroups.coterie.dev").await
}

/// Lists the Cluster's Backups and ScheduledBackups, oldest first. Their definitions may not be installed.
pub(super) async fn backups(kubectl: &Kubectl, cluster: &Value) -> Result<Vec<Value>> {
    let mut all = match referring(kubectl, cluster, &format!("{BACKUPS},{SCHEDULES}")).await {
        Err(error) if error.to_string().contains("doesn't have a resource type") => Vec::new(),
        all => all?,
    };
    all.sort_by_cached_key(|object| text(&object["metadata"]["creationTimestamp"]).to_owned());
    Ok(all)
}

/// Returns the flag that selects what belongs to the Cluster.
pub(super) fn selector(cluster: &Value) -> String {
    format!("--selector=coterie.dev/cluster={}", object::name(cluster))
}

/// Lists the pods of the Cluster and of its partition groups, by ordinal.
pub(super) async fn member_pods(kubectl: &Kubectl, cluster: &Value) -> Result<Vec<Value>> {
    let selector = format!("{},coterie.dev/role=member", selector(cluster));
    let mut pods = kubectl.beside(cluster).list("pods", &[&selector]).await?;
    pods.retain(|pod| object::ordinal(object::name(pod)) < Some(ORDINALS_MAX));
    pods.sort_by_key(|pod| object::ordinal(object::name(pod)));
    Ok(pods)
}

/// Tells the user if [`member_pods`] leaves pods out.
pub(super) fn warn_of_omitted_pods(cluster: &Value) {
    if cluster["spec"]["replicas"].as_u64() > Some(ORDINALS_MAX.into()) {
        log(format_args!("reading the first {ORDINALS_MAX} pods of {}; the rest store no data", object::name(cluster)));
    }
}

/// Lists the operator's objects of a resource. For a user who may not search all namespaces, it tries the likely ones.
pub(super) async fn operator(kubectl: &Kubectl, resource: &str) -> Result<Vec<Value>> {
    let everywhere = kubectl.list(resource, &[OPERATOR_SELECTOR, "--all-namespaces"]).await;
    if everywhere.is_err() {
        for kubectl in [kubectl, &kubectl.in_namespace(OPERATOR_NAMESPACE)] {
            let found = kubectl.list(resource, &[OPERATOR_SELECTOR]).await.unwrap_or_default();
            if !found.is_empty() {
                return Ok(found);
            }
        }
    }
    everywhere
}

/// Reads the parts of a Cluster, and asks each member for its status and metrics.
pub(super) async fn observe(kubectl: &Kubectl, cluster: Value) -> Result<ObservedCluster> {
    warn_of_omitted_pods(&cluster);
    let (pods, partition_groups, backups) = tokio::join!(
        member_pods(kubectl, &cluster),
        partition_groups(kubectl, &cluster),
        Box::pin(backups(kubectl, &cluster))
    );
    let (pods, kubectl) = (pods?, kubectl.beside(&cluster));

    let sidecars = Sidecars::new(&kubectl, &pods).await;
    let members = stream::iter(pods).map(|pod| sidecars.observe(pod)).buffered(IN_FLIGHT_MAX).collect().await;
    Ok(ObservedCluster { cluster, partition_groups: fetched(partition_groups), backups: fetched(backups), members })
}

/// Connects to the sidecars of one namespace.
pub(super) struct Sidecars<'a> {
    kubectl: &'a Kubectl,
    /// The API tokens by the name of their Secret. During a change of the token, pods name different ones.
    tokens: BTreeMap<String, Fetched<String>>,
}

impl<'a> Sidecars<'a> {
    /// Reads the API tokens of these pods, unless the user's environment has one.
    pub(super) async fn new(kubectl: &'a Kubectl, pods: &[Value]) -> Self {
        let mut tokens = BTreeMap::new();
        if std::env::var(TOKEN_VARIABLE).unwrap_or_default().trim().is_empty() {
            for secret in pods.iter().filter_map(token_secret).collect::<BTreeSet<_>>() {
                tokens.insert(secret.to_owned(), fetched(read_token(kubectl, secret).await));
            }
        }
        Self { kubectl, tokens }
    }

    /// Forwards the API port and the health port.
    pub(super) async fn forward(&self, pod: &Value) -> Result<PortForward<2>> {
        if !object::is_running(pod, SIDECAR) {
            let state = &object::container_status(pod, SIDECAR)["state"];
            let scheduled = object::condition(pod, "PodScheduled");
            let reason =
                [&state["waiting"], &state["terminated"], scheduled].iter().find_map(|it| it["reason"].as_str());
            bail!("the sidecar does not run ({})", reason.unwrap_or(text(&pod["status"]["phase"])));
        }
        PortForward::open(self.kubectl, pod, [API_PORT, HEALTH_PORT]).await
    }

    /// Returns a client that works while `forward` lives.
    pub(super) fn client(&self, pod: &Value, forward: &PortForward<2>) -> Result<Client> {
        let endpoint = format!("http://{}", forward.addresses[0]);
        match token_secret(pod).and_then(|secret| self.tokens.get(secret)) {
            Some(Ok(token)) => Ok(Client::connect_with(&endpoint, ClientOptions::default().token(token))?),
            Some(Err(cause)) => bail!("set {TOKEN_VARIABLE}, because the API token cannot be read: {cause}"),
            None => Ok(Client::connect(&endpoint)?),
        }
    }

    async fn observe(&self, pod: Value) -> ObservedMember {
        let forward = match fetched(self.forward(&pod).await) {
            Ok(forward) => forward,
            Err(cause) => {
                return ObservedMember { pod, status: Err(cause.clone()), metrics: Err(cause), slow_parts: Vec::new() };
            }
        };
        let status = async {
            let client = self.client(&pod, &forward)?;
            anyhow::Ok(tokio::try_join!(client.status(), client.slow_parts())?)
        };
        let path =
            format!("/metrics?token={}", text(&pod["metadata"]["annotations"][object::METRICS_TOKEN_ANNOTATION]));
        let (status, metrics) = tokio::join!(status, http::get(forward.addresses[1], &path));
        let slow_parts = status.as_ref().map(|(_, slow)| slow.clone()).unwrap_or_default();
        ObservedMember { pod, status: fetched(status.map(|(status, _)| status)), metrics: fetched(metrics), slow_parts }
    }
}

fn token_secret(pod: &Value) -> Option<&str> {
    object::variable(pod, SIDECAR, TOKEN_VARIABLE)["valueFrom"]["secretKeyRef"]["name"].as_str()
}

async fn read_token(kubectl: &Kubectl, secret: &str) -> Result<String> {
    // Not with a template: when one fails, kubectl prints the whole Secret in its error.
    let object = kubectl.json(&["get", "secret", secret]).await?;
    let token = object["data"]["token"].as_str().with_context(|| format!("the Secret {secret} has no key `token`"))?;
    Ok(String::from_utf8(base64::engine::general_purpose::STANDARD.decode(token)?)?)
}
