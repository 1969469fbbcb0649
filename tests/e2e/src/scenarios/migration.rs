//! Existing applications move into a Cluster, with their budgets, probes and volumes.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::examples::apply_example;
use crate::api::Api;
use crate::context::Context;
use crate::environment::repository;
use crate::fixture::{
    CLUSTERS, ELECTION_TIMEOUT, Fixture, PARTITION_GROUPS, READY_TIMEOUT, events, patch_spec, wait_ready, wait_reason,
};
use crate::http::Client;
use crate::manifests::{self, CLUSTER, GROUP, cluster, sidecars_alone};
use crate::page::Page;
use crate::poll::{self, seconds};
use crate::process;
use crate::tunnel::Tunnel;

pub(super) fn second_partition_group(context: &Context<'_>) -> Result<()> {
    apply_example(context, "cluster.yaml")?;
    let fixture = Fixture::applied(context)?;
    let before = fixture.wait_complete(0)?;
    apply_example(context, "partition-group-dedicated.yaml")?;
    context.kube.wait_ready(PARTITION_GROUPS, "fast")?;
    for api in fixture.others("")? {
        let after = api.group(GROUP)?;
        ensure!((after.term, &after.members) == (before.term, &before.members), "the group is {}", after.raw);
    }
    patch_spec(context, json!({"defaultPartitionGroup": "fast"}))?;
    wait_reason(context, "Degraded", "DefaultPartitionGroupRefused")?;
    let wait_default = |name: &str| {
        context.kube.wait_field((CLUSTERS, CLUSTER), "/status/defaultPartitionGroup", json!(name), READY_TIMEOUT)
    };
    wait_default("data")?;
    context.kube.run(&["annotate", CLUSTERS, CLUSTER, "coterie.dev/force-default-partition-group=fast"])?;
    wait_default("fast").map(drop)
}

fn budget(name: &str, labels: &Value) -> String {
    let spec = json!({"maxUnavailable": 1, "selector": {"matchLabels": labels}});
    manifests::object("policy/v1", "PodDisruptionBudget", name, spec).to_string()
}

pub(super) fn two_budgets(context: &Context<'_>) -> Result<()> {
    Fixture::apply(context)?;
    context.kube.apply(&budget(CLUSTER, &json!({"app": CLUSTER})))?;
    patch_spec(context, json!({"template": {"metadata": {"labels": {"version": "2"}}}}))?;
    wait_reason(context, "Ready", "DisruptionBudgetConflict")?;
    let before = events(context, "type=Warning")?;
    patch_spec(context, json!({"disruptionBudget": "External"}))?;
    wait_ready(context)?;
    ensure!(context.kube.pods("version=2")?.len() == 3, "the Cluster was ready before its rollout ended");
    let after = events(context, "type=Warning")?;
    ensure!(after == before, "a planned rollout raised warnings: {after:#?}");
    Ok(())
}

pub(super) fn lead_with_probes(context: &Context<'_>) -> Result<()> {
    let mut object = cluster(CLUSTER, context.installation.image());
    object["spec"]["profiles"] = json!(["Consensus"]);
    let container = &mut object["spec"]["template"]["spec"]["containers"][0];
    container["command"] = json!(["/run/coterie/bin/coterie", "lead", "single", "--", "/worker"]);
    container["livenessProbe"] = json!({"tcpSocket": {"port": "http"}, "periodSeconds": 2});
    context.kube.apply(&object)?;
    // The worker joins its group, so the members are the pods in which the command runs.
    let runs_in = |other_than: &str| {
        wait_ready(context)?;
        poll::until("the command to run in one pod", ELECTION_TIMEOUT, || {
            let mut members = Api::open(&context.kube, "orders-0")?.group(GROUP)?.members;
            ensure!(members.len() == 1 && members[0] != other_than, "it runs in {members:?}");
            Ok(members.remove(0))
        })
    };
    let first = runs_in("")?;
    context.kube.run(&["delete", "pod", &first])?;
    context.step(&format!("the command ran in {first}, and runs in {}", runs_in(&first)?));
    for pod in context.kube.list("pods", "")? {
        let status = &pod["status"]["containerStatuses"][0];
        ensure!(status["restartCount"].as_u64().unwrap_or(0) == 0, "a container was restarted: {status}");
    }
    Ok(())
}

pub(super) fn volumes_come_along(context: &Context<'_>) -> Result<()> {
    let left = manifests::claim("files-orders-0");
    context.kube.apply(&left)?;
    let mut object = sidecars_alone(CLUSTER);
    object["spec"]["volumeClaimTemplates"] = json!([{"metadata": {"name": "files"}, "spec": left["spec"]}]);
    // Only tests/kube is known to have no volume of that size, and no expansion.
    let is_limited = context.environment.is_local();
    object["spec"]["storage"]["size"] = json!(if is_limited { "9Ti" } else { "1Gi" });
    context.kube.apply(&object)?;
    if is_limited {
        for reason in ["VolumePending", "VolumeResizeRefused"] {
            patch_spec(context, json!({"storage": {"size": "9Ti"}}))?;
            wait_reason(context, "Degraded", reason)?;
            patch_spec(context, json!({"storage": {"size": "1Gi"}}))?;
            wait_ready(context)?;
        }
    }
    wait_ready(context)?;
    let volumes = context.kube.get("pod", "orders-0")?["spec"]["volumes"].to_string();
    ensure!(volumes.contains("files-orders-0"), "the pod lacks the claim: {volumes}");
    let other = json!({"volumeClaimTemplates": [{"metadata": {"name": "files"}, "spec": {}}]});
    ensure!(patch_spec(context, other).is_err(), "a change of the claim templates was accepted");
    Ok(())
}

pub(super) fn chart_moves_in(context: &Context<'_>) -> Result<()> {
    let directory = repository()?.join("target/e2e-chart");
    let image = context.installation.renamed_image()?;
    install_chart(context, &directory)?;
    let address = context.kube.get("service", "shop")?["spec"]["clusterIP"].take();
    let service =
        Tunnel::to_address(context, "client", format!("{}:8080", address.as_str().unwrap_or_default()).parse()?)?;
    let request = || Client::new(service.port(), seconds(5)).request("GET", "/healthz", None)?.ok();
    poll::until("the Service to respond", READY_TIMEOUT, request)?;

    let mut shell = Page::read("docs/operations/migrating.md")?.shell(context, "A Helm chart with a Deployment")?;
    shell.current_dir(&directory).env("TAG", image.rsplit(':').next().unwrap_or_default());
    let running = std::thread::spawn(move || process::run(&mut shell, None));
    let mut responses = Vec::new();
    poll::until("the recipe to end", seconds(660), || {
        responses.push(request());
        ensure!(running.is_finished(), "it still runs");
        Ok(())
    })?;
    running.join().map_err(|_| anyhow!("the recipe's thread panicked"))??;

    let pods = context.kube.list("pods", "coterie.dev/cluster=shop")?;
    let updated = pods.iter().filter(|pod| pod["spec"]["containers"][0]["image"] == image).count();
    ensure!(updated == 3, "`kubectl wait` passed when {updated} pods had the new image");
    let failures: Vec<_> = responses.iter().filter_map(|response| response.as_ref().err()).collect();
    context.measured(format!("migrated and rolled out: {} of {} requests failed", failures.len(), responses.len()));
    ensure!(failures.is_empty(), "the first failure: {:#}", failures[0]);
    context.kube.run(&["delete", "pod", "client"])?;
    // An autoscaler enforces its minimum without a metrics server.
    context.kube.patch("hpa", "shop", &json!({"spec": {"minReplicas": 4}}))?;
    context.kube.run(&["wait", "coterie/shop", "--for=jsonpath={.status.ready}=4/4", "--timeout=2m"])?;
    let warnings = events(context, "type=Warning")?;
    ensure!(warnings.is_empty(), "planned changes raised warnings: {warnings:#?}");
    Ok(())
}

/// Installs the chart of `helm create` with the example application and a budget, and a pod that requests come from.
fn install_chart(context: &Context<'_>, directory: &Path) -> Result<()> {
    let client = manifests::application_pod("client", context.installation.image());
    context.kube.apply(&client)?;
    let pod = &client["spec"];
    let (image, tag) = context.installation.image().rsplit_once(':').context("the image has no tag")?;
    let probe = json!({"httpGet": {"path": "/healthz"}, "periodSeconds": 2});
    let values = json!({
        "image": {"repository": image, "tag": tag}, "service": {"port": 8080}, "autoscaling": {"enabled": true},
        "livenessProbe": probe, "readinessProbe": probe,
        "podSecurityContext": pod["securityContext"], "securityContext": pod["containers"][0]["securityContext"],
    });
    let script = r#"
        rm -rf shop && helm create shop
        echo "$BUDGET" > shop/templates/pdb.yaml
        sed -i -e '/imagePullPolicy/a\          command: [/worker, --http-port=8080]' \
            -e '/imagePullPolicy/a\          lifecycle: {preStop: {sleep: {seconds: 3}}}' shop/templates/deployment.yaml
        helm install shop ./shop --values - --wait --timeout 2m"#;
    std::fs::create_dir_all(directory)?;
    let mut shell = context.environment.shell(context.kube.namespace(), script);
    shell.current_dir(directory).env("BUDGET", budget("shop", &json!({"app.kubernetes.io/name": "shop"})));
    process::run(&mut shell, Some(&values.to_string())).map(drop)
}
