//! Installation and first use, with the example manifests that users copy.

use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use crate::api::Api;
use crate::context::Context;
use crate::environment::repository;
use crate::fixture::{CLUSTERS, ELECTION_TIMEOUT, PARTITION_GROUPS};
use crate::kube::Kubectl;
use crate::manifests::GROUP;
use crate::poll::{self, seconds};

/// The image in the example manifests, which the image under test replaces.
const EXAMPLE_IMAGE: &str = "localhost/coterie:0.2.0";

pub(super) fn helm_install_apply_elect(context: &Context<'_>) -> Result<()> {
    let started = Instant::now();
    let output = context.installation.install(&[])?;
    ensure!(context.installation.status()?["info"]["status"] == "deployed", "helm says: {output}");
    context.measured(format!("helm install: operator ready after {:.1} s", started.elapsed().as_secs_f64()));

    let applied = Instant::now();
    let (cluster, group) = start_example_cluster(context)?;
    context.measured(format!(
        "kubectl apply: Cluster and PartitionGroup ready after {:.1} s",
        applied.elapsed().as_secs_f64()
    ));

    let pods = context.kube.pods(&format!("coterie.dev/cluster={cluster},coterie.dev/role=member"))?;
    let views = poll::until("every sidecar to report the same leader", ELECTION_TIMEOUT, || {
        let views =
            pods.iter().map(|pod| Api::open(&context.kube, &pod.name)?.group(GROUP)).collect::<Result<Vec<_>>>()?;
        let first =
            views.first().and_then(|view| view.leader.clone()).ok_or_else(|| anyhow!("the group has no leader"))?;
        ensure!(
            views.iter().all(|v| v.leader.as_ref() == Some(&first) && v.members.len() == pods.len()),
            "they see {views:?}"
        );
        Ok(views)
    })?;
    let leader = views[0].leader.clone().unwrap_or_default();
    context.measured(format!(
        "{leader} leads in term {}, {:.1} s after kubectl apply",
        views[0].term,
        applied.elapsed().as_secs_f64()
    ));

    let cli = context.kube.run(&["exec", &leader, "-c", "coterie", "--", "/coterie", "group", GROUP])?;
    ensure!(cli.contains(&views[0].term.to_string()), "`coterie group {GROUP}` does not show the term: {cli}");

    let columns = context.kube.run(&["get", "cot,cpg"])?;
    for word in ["READY", "LEADER", "TERM", "LEADERS", "Running", "3/3"] {
        ensure!(columns.contains(word), "`kubectl get cot,cpg` does not show {word}:\n{columns}");
    }
    let status = context.kube.get(PARTITION_GROUPS, &group)?["status"].clone();
    let partitions = status["partitions"].as_array().cloned().unwrap_or_default();
    let is_reported =
        partitions.iter().all(|p| p["leader"].is_string() && p["term"].as_u64().is_some_and(|term| term > 0));
    ensure!(
        !partitions.is_empty() && is_reported,
        "the status does not show leader and term of each partition: {status}"
    );
    Ok(())
}

pub(super) fn sidecars_alone(context: &Context<'_>) -> Result<()> {
    apply_example(context, "cluster-sidecars-alone.yaml")?;
    let cluster = only(context, CLUSTERS)?;
    context.kube.wait_ready(CLUSTERS, &cluster)?;
    let pods = context.kube.pods(&format!("coterie.dev/cluster={cluster}"))?;
    ensure!(pods.len() == 3 && pods.iter().all(|pod| pod.ready), "the pods are {pods:?}");
    Ok(())
}

pub(super) fn client_sidecar_deployment(context: &Context<'_>) -> Result<()> {
    let (cluster, _) = start_example_cluster(context)?;
    apply_example(context, "deployment-client-sidecar.yaml")?;
    let deployments = context.kube.list("deployments", "")?;
    let deployment = deployments.first().ok_or_else(|| anyhow!("the example creates no Deployment"))?;
    let name = deployment["metadata"]["name"].as_str().unwrap_or_default();
    context.kube.run(&["rollout", "status", "deployment", name, "--timeout=90s"])?;
    let labels = deployment["spec"]["selector"]["matchLabels"].as_object().cloned().unwrap_or_default();
    let labels: Vec<_> =
        labels.iter().map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())).collect();
    let client = context
        .kube
        .pods(&labels.join(","))?
        .into_iter()
        .find(|pod| pod.ready)
        .ok_or_else(|| anyhow!("no client is ready"))?;
    let view = poll::until("the client's sidecar to report the leader", seconds(30), || {
        let view = Api::open(&context.kube, &client.name)?.group(GROUP)?;
        ensure!(view.leader.is_some(), "the group is {}", view.raw);
        Ok(view)
    })?;
    context.step(&format!("{} sees {} in term {}", client.name, view.leader.clone().unwrap_or_default(), view.term));
    let voters = context.kube.get(CLUSTERS, &cluster)?["status"]["members"].clone();
    ensure!(!voters.to_string().contains(&client.name), "the client became a member: {voters}");

    apply_example(context, "job-injected.yaml")?;
    context.kube.run(&["wait", "--for=condition=Complete", "--timeout=90s", "job/report"])?;
    let output = context.kube.run(&["logs", "job/report", "--container=report"])?;
    let leader = view.leader.unwrap_or_default();
    ensure!(output.contains(&leader), "a Job by the label alone does not see that {leader} leads: {output}");
    let lost = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "lost", "labels": {"coterie.dev/inject": "nobody"}},
        "spec": {"containers": [{"name": "lost", "image": "lost"}]}});
    let rejection = context.kube.apply(&lost).err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(rejection.contains("there is no Cluster `nobody`"), "a pod that names a missing Cluster: {rejection:?}");

    let elsewhere = context.kube.namespaced(&format!("{}-clients", context.kube.namespace()));
    elsewhere.create_namespace(json!({}))?;
    let seen = job_elsewhere(context, &elsewhere, &cluster, &leader);
    context.kube.run(&["delete", "namespace", elsewhere.namespace(), "--wait=false"])?;
    seen
}

/// Checks that a Job in another namespace gets a sidecar only after the Cluster allows that namespace.
fn job_elsewhere(context: &Context<'_>, elsewhere: &Kubectl, cluster: &str, leader: &str) -> Result<()> {
    let label = format!("{cluster}.{}", context.kube.namespace());
    let early = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "early", "labels": {"coterie.dev/inject": label}},
        "spec": {"containers": [{"name": "early", "image": "early"}]}});
    let rejection = elsewhere.apply(&early).err().map(|error| format!("{error:#}")).unwrap_or_default();
    ensure!(
        rejection.contains("spec.clients.namespaces"),
        "a namespace that the Cluster does not allow: {rejection:?}"
    );
    let allowed = json!({"spec": {"clients": {"namespaces": [elsewhere.namespace()]}}});
    context.kube.patch(CLUSTERS, cluster, &allowed)?;
    let job = read_example(context, "job-injected.yaml")?;
    let inject_label = format!("coterie.dev/inject: {cluster}");
    ensure!(job.contains(&inject_label), "the example names another Cluster");
    elsewhere.apply(&job.replace(&inject_label, &format!("coterie.dev/inject: {label}")))?;
    elsewhere.run(&["wait", "--for=condition=Complete", "--timeout=90s", "job/report"])?;
    let output = elsewhere.run(&["logs", "job/report", "--container=report"])?;
    ensure!(output.contains(leader), "a Job of another namespace does not see that {leader} leads: {output}");
    Ok(())
}

/// Applies cluster.yaml, and returns the names of its Cluster and its PartitionGroup once both are ready.
fn start_example_cluster(context: &Context<'_>) -> Result<(String, String)> {
    apply_example(context, "cluster.yaml")?;
    let (cluster, group) = (only(context, CLUSTERS)?, only(context, PARTITION_GROUPS)?);
    context.kube.wait_ready(CLUSTERS, &cluster)?;
    context.kube.wait_ready(PARTITION_GROUPS, &group)?;
    Ok((cluster, group))
}

/// Applies the quick start's Cluster `demo`, and waits until it is ready.
pub(super) fn start_demo_cluster(context: &Context<'_>) -> Result<()> {
    apply_example(context, "quickstart-cluster.yaml")?;
    context.kube.wait_ready(CLUSTERS, "demo")?;
    context.step("the Cluster is ready");
    Ok(())
}

/// Applies a file of examples/manifests with the image under test.
pub(super) fn apply_example(context: &Context<'_>, file: &str) -> Result<()> {
    context.kube.apply(&read_example(context, file)?).with_context(|| format!("apply {file}")).map(drop)
}

pub(super) fn read_example(context: &Context<'_>, file: &str) -> Result<String> {
    let path = repository()?.join("examples/manifests").join(file);
    let text = std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    Ok(text.replace(EXAMPLE_IMAGE, context.installation.image()))
}

/// Returns the name of the only object of this kind in the namespace.
fn only(context: &Context<'_>, kind: &str) -> Result<String> {
    let objects = context.kube.list(kind, "")?;
    ensure!(objects.len() == 1, "the example creates {} {kind}, not one", objects.len());
    Ok(objects[0]["metadata"]["name"].as_str().unwrap_or_default().to_owned())
}
