//! Problems that users meet early: quotas, other sidecars, memory limits and clock skew.

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use super::manual::ensure_shows;
use crate::api::Api;
use crate::context::Context;
use crate::fixture::{
    CLUSTER_KIND, CLUSTERS, ELECTION_TIMEOUT, Fixture, PARTITION_GROUPS, READY_TIMEOUT, container, wait_problem,
};
use crate::manifests::{CLUSTER, GROUP, PARTITION_GROUP, cluster, partition_group, sidecars_alone};
use crate::poll::{self, seconds};

/// How soon a Cluster is ready once its pods are admitted.
const POD_RETRY_TIMEOUT: std::time::Duration = seconds(30);

pub(super) fn quota_and_limits(context: &Context<'_>) -> Result<()> {
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"}, "spec": {"hard": {"pods": "2"}}});
    context.kube.apply(&quota)?;
    context.kube.apply(&sidecars_alone(CLUSTER))?;
    let message = wait_problem(context, (CLUSTER_KIND, CLUSTER), "Ready", "PodsNotCreated", seconds(60))?;
    ensure_shows(&message, &["exceeded quota: few"])?;
    context.kube.run(&["delete", "resourcequota", "few"])?;
    context.kube.wait_condition((CLUSTERS, CLUSTER), "Ready", "True", POD_RETRY_TIMEOUT)?;

    let small = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "small"},
        "spec": {"limits": [{"type": "Container", "max": {"memory": "32Mi"}}]}});
    context.kube.apply(&small)?;
    context.kube.run(&["delete", "pod", &format!("{CLUSTER}-2")])?;
    let message = wait_problem(context, (CLUSTER_KIND, CLUSTER), "Ready", "PodsNotCreated", seconds(60))?;
    ensure_shows(&message, &["maximum memory usage per Container is 32Mi"])?;
    context.kube.run(&["delete", "limitrange", "small"])?;
    context.kube.wait_condition((CLUSTERS, CLUSTER), "Ready", "True", POD_RETRY_TIMEOUT).map(drop)
}

pub(super) fn another_sidecar(context: &Context<'_>) -> Result<()> {
    let mut both = cluster(CLUSTER, context.installation.image());
    let spec = &mut both["spec"]["template"]["spec"];
    let mut other = spec["containers"][0].clone();
    other["name"] = json!("proxy");
    other["restartPolicy"] = json!("Always");
    other["env"] = json!([{"name": "GROUP", "value": "proxies"}, {"name": "HTTP_PORT", "value": "15000"}]);
    for field in ["ports", "readinessProbe"] {
        other.as_object_mut().context("a container is an object")?.remove(field);
    }
    spec["initContainers"] = json!([other]);
    context.kube.apply(&both)?;
    context.kube.apply(&partition_group(PARTITION_GROUP, CLUSTER))?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    context.kube.wait_ready(PARTITION_GROUPS, PARTITION_GROUP)?;
    let api = Api::open(&context.kube, &format!("{CLUSTER}-0"))?;
    for group in [GROUP, "proxies"] {
        let led = || api.group(group)?.leader.ok_or_else(|| anyhow!("no member leads {group}"));
        let leader = poll::until("a leader", ELECTION_TIMEOUT, led)?;
        context.step(&format!("{leader} leads {group}"));
    }
    Ok(())
}

pub(super) fn sidecar_out_of_memory(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let pod = fixture.pods()?.into_iter().next().context("there is a pod")?;
    let application = fixture.application_container(&pod.name)?;
    context.environment.exhaust_memory(&pod.node, &container(&context.kube, &pod.name, "coterie")?)?;
    let message = wait_problem(context, (CLUSTER_KIND, CLUSTER), "Warning", "SidecarOutOfMemory", seconds(60))?;
    ensure_shows(&message, &[&pod.name])?;
    fixture.wait_ready()?;
    ensure!(fixture.application_container(&pod.name)? == application, "the application was restarted");
    Ok(())
}

pub(super) fn clocks_apart(context: &Context<'_>) -> Result<()> {
    let mut ahead = sidecars_alone(CLUSTER);
    ahead["spec"]["sidecar"] =
        json!({"image": context.installation.image_with_clock_ahead(90)?, "imagePullPolicy": "IfNotPresent"});
    context.kube.apply(&ahead)?;
    let message = wait_problem(context, (CLUSTER_KIND, CLUSTER), "Warning", "ClocksApart", READY_TIMEOUT)?;
    ensure!(
        ["+89 s", "+90 s", "+91 s"].iter().any(|by| message.contains(by)),
        "the condition lacks the clock skew: {message}"
    );
    context.kube.wait_ready(CLUSTERS, CLUSTER)
}
