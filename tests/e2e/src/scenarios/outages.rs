//! Outages of the infrastructure: the API server, disk space and the network.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::clients;
use super::histories::with_clients;
use crate::api::Api;
use crate::context::Context;
use crate::environment::repository;
use crate::fixture::{
    CLUSTER_KIND, CLUSTERS, Fixture, READY_TIMEOUT, container, container_in, patch_spec, wait_problem,
};
use crate::kube::condition;
use crate::manifests::{CLUSTER, sidecars_alone};
use crate::page::Page;
use crate::poll::{self, seconds};

/// Long enough for Kubernetes to consider the nodes lost.
const OUTAGE: Duration = seconds(30);
/// The smallest volume that a Cluster may request.
const SMALL: &str = "256Mi";

pub(super) fn api_server_away(context: &Context<'_>) -> Result<()> {
    with_clients(context, &Fixture::apply(context)?, |context, fixture, workload| {
        let pod = fixture.pods()?.into_iter().next().context("there is a pod")?;
        let sidecar = container(&context.kube, &pod.name, "coterie")?;
        let kill = context.environment.kill_container(&pod.node, &sidecar)?;
        workload.note("the API server is cut off");
        context.environment.cut_control_plane()?;
        let served = (|| {
            workload.wait_for_writes("without an API server")?;
            workload.note(&format!("the sidecar of {} is killed", pod.name));
            kill.send()?;
            poll::hold_fault(OUTAGE);
            workload.wait_for_writes("without a sidecar and an API server")
        })();
        context.environment.heal_control_plane()?;
        workload.note("healed");
        served?;
        poll::until("the API server", READY_TIMEOUT, || context.kube.run(&["get", "--raw=/readyz"]))?;
        fixture.wait_ready()?;
        workload.wait_for_writes("at the end")
    })
}

pub(super) fn volume_full(context: &Context<'_>) -> Result<()> {
    context.environment.create_small_volumes(SMALL)?;
    let mut cluster = sidecars_alone(CLUSTER);
    cluster["spec"] = json!({"replicas": 1, "managementVoters": 1, "storage": {"size": SMALL}});
    context.kube.apply(&cluster)?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    let pod = format!("{CLUSTER}-0");
    let api = Api::open(&context.kube, &pod)?;
    let entry = "/v1/maps/settings/entries/colour";
    api.request("PUT", entry, Some(&json!("blue")))?.ok().context("write")?;

    let (node, filler) = fill_volume(context, &pod)?;
    wait_problem(context, (CLUSTER_KIND, CLUSTER), "Degraded", "WritesRefused", seconds(60))?;
    let rejected = api.request("PUT", entry, Some(&json!("red")))?.ok();
    ensure!(rejected.is_err(), "a full volume accepted a write");
    ensure!(api.request("GET", entry, None)?.ok()? == json!("blue"), "the written value is missing");

    context.environment.run_on_node(&node, &format!("rm {filler}")).context("free the volume")?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    api.request("PUT", entry, Some(&json!("red")))?.ok().context("write after freeing space").map(drop)
}

/// Fills a member's small volume with a file. Returns the node, and the file's path there.
pub(super) fn fill_volume(context: &Context<'_>, pod: &str) -> Result<(String, String)> {
    let pod = context.kube.get("pod", pod)?;
    let node = pod["spec"]["nodeName"].as_str().context("the pod has no node")?;
    let filler = context.environment.fill_volume(node, &container_in(&pod, "coterie")?)?;
    Ok((node.to_owned(), filler))
}

pub(super) fn default_deny(context: &Context<'_>) -> Result<()> {
    context.environment.enforce_policies()?;
    let deny = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"},
        "spec": {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}});
    context.kube.apply(&deny)?;
    // A member reports what it waits for only once it has its certificate. Without this policy, it would get one only if it
    // started before the node enforces the denial.
    let ports = json!([{"port": 53, "protocol": "UDP"}, {"port": 53}, {"port": 443}, {"port": 9443}]);
    let issuer = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "issuer"},
        "spec": {"podSelector": {}, "policyTypes": ["Egress"], "egress": [{"ports": ports}]}});
    context.kube.apply(&issuer)?;
    let mut cluster = sidecars_alone(CLUSTER);
    cluster["spec"]["security"] = json!({"networkPolicy": true});
    context.kube.apply(&cluster)?;
    let message = poll::until("the Cluster to report what it waits for", seconds(60), || {
        let cluster = context.kube.get(CLUSTERS, CLUSTER)?;
        let ready = condition(&cluster, "Ready").context("it has no condition yet")?;
        let message = ready["message"].as_str().unwrap_or_default().to_owned();
        ensure!(ready["status"] == "False" && message.contains("not heard of yet"), "Ready is {ready}");
        Ok(message)
    })?;
    context.step(&format!("the condition says: {message}"));
    context.kube.run(&["delete", "networkpolicy", "issuer"])?;

    let ensure_closed = || {
        let rules = context.kube.get("networkpolicy", CLUSTER)?["spec"]["ingress"].take();
        ensure!(rules[0]["ports"][0]["port"] == 7301 && rules.get(1).is_none(), "the policy admits {rules}");
        Ok(())
    };
    ensure_closed()?;

    Page::read("docs/operations/security.md")?.run(context, "NetworkPolicies")?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    ensure_closed()?;
    context.step("with the policies of the documentation it is ready");

    let team = Context::new(context.installation, "default_deny_team", None)?;
    admit_tenant(context, &team, &deny).and(team.clean_up())
}

fn admit_tenant(context: &Context<'_>, team: &Context<'_>, deny: &Value) -> Result<()> {
    let egress = std::fs::read_to_string(repository()?.join("examples/manifests/network-policy.yaml"))?;
    team.kube.apply(deny)?;
    team.kube.apply(&egress.replace("platform", context.kube.namespace()))?;
    patch_spec(context, json!({"clients": {"namespaces": [team.kube.namespace()]}}))?;

    clients::start(team, &clients::tenant_pod(context, "web"))?;
    context.step("a tenant's pod joins from a namespace that also denies by default");
    Ok(())
}
