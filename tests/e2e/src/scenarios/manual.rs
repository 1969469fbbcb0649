//! The commands of the manual's Kubernetes pages, run as they are written. See [`crate::page`].

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::examples::apply_example;
use crate::api::Api;
use crate::context::Context;
use crate::fixture::{CLUSTERS, ELECTION_TIMEOUT, Fixture, READY_TIMEOUT, RECOVERIES};
use crate::manifests::{CLUSTER, GROUP};
use crate::page::Page;
use crate::poll::{self, seconds};
use crate::process;

/// Runs the steps that work on any cluster. tests/e2e/kind.sh runs the others.
pub(super) fn quick_start_page(context: &Context<'_>) -> Result<()> {
    // The manifests have only the fields that a reader needs, which the level `restricted` rejects.
    context.kube.enforce_pod_security("baseline")?;
    let page = Page::read("docs/quickstart-kubernetes.md")?;
    page.run(context, "On a cluster of your own")?;

    let group = |above: u64, pods: usize| {
        poll::until("a leader among the Deployment's pods", ELECTION_TIMEOUT, || {
            let view = Api::open(&context.kube, "demo-0")?.group(GROUP)?;
            let leads = view.leader.as_ref().is_some_and(|pod| pod.starts_with("workers-"));
            ensure!(leads && view.term > above && view.members.len() == pods, "the group is {}", view.raw);
            Ok(view)
        })
    };
    let before = group(0, 3)?;
    let leader = before.leader.clone().unwrap_or_default();
    ensure_shows(&page.run(context, "2. See what runs")?, &["3/3", "Running", "SIDECAR", "*", &leader])?;

    let output = page.run(context, "3. Delete the leader's pod")?;
    let after = group(before.term, 3)?;
    ensure!(after.leader != before.leader, "the leader did not change: {}", after.raw);
    ensure_shows(&output, &[&format!("term {}", after.term)])
}

pub(super) fn operations_pages(context: &Context<'_>) -> Result<()> {
    apply_example(context, "cluster.yaml")?;
    let fixture = Fixture::applied(context)?;
    let leader = fixture.wait_complete(0)?.leader.unwrap_or_default();

    let monitoring = Page::read("docs/operations/monitoring.md")?;
    ensure_shows(&monitoring.run(context, "Check the status")?, &["MESSAGE", "Conditions:"])?;
    ensure!(!monitoring.run(context, "Read the logs")?.is_empty(), "the logs are empty");
    ensure_shows(&monitoring.run(context, "Scrape the metrics")?, &["# TYPE coterie_"])?;
    Page::read("docs/operations/troubleshooting.md")?.run(context, "Collect the facts")?;

    let workloads = Page::read("docs/operations/workloads.md")?;
    ensure_shows(&workloads.run(context, "Add a client sidecar")?, &[&leader])?;
    workloads.run(context, "Route a Service to the leader")?;
    context.kube.wait_field(("lease", "workers-leader"), "/spec/holderIdentity", json!(leader), seconds(30))?;

    let pod = format!("{CLUSTER}-0");
    Page::read("docs/operations/capacity.md")?.run(context, "Raise the memory limit")?;
    let sidecar = context.kube.get("pod", &pod)?["spec"]["initContainers"].to_string();
    ensure_shows(&sidecar, &[r#""memory":"1Gi""#])?;

    Page::read("docs/operations/security.md")?.run(context, "Require an API token")?;
    let response = Api::open(&context.kube, &pod)?.request("GET", &format!("/v1/groups/{GROUP}"), None)?;
    ensure!(response.status == 403, "a request without the token got {response:?}");
    poll::until("the applications to join with the token", READY_TIMEOUT, || {
        ensure_shows(&context.kube.run(&["exec", &pod, "-c", "coterie", "--", "/coterie", "group", GROUP])?, &["*"])
    })?;

    let uninstall = Page::read("docs/operations/uninstall.md")?;
    // The operator runs here, so this only shows that the API server accepts the command.
    uninstall.run(context, "Release a stuck PartitionGroup")?;
    uninstall.run(context, "Delete a Cluster and its data")?;
    ensure_no_claims(context)
}

pub(super) fn recovery_page(context: &Context<'_>) -> Result<()> {
    const ENTRY: &str = "/v1/maps/kept/entries/key";
    let (page, fixture) = (Page::read("docs/operations/backup-and-recovery.md")?, Fixture::apply(context)?);
    let pods = fixture.pods()?;
    Api::open(&context.kube, &pods[0].name)?.request("PUT", ENTRY, Some(&json!("value")))?.ok()?;

    page.run(context, "Replace a lost volume")?;
    fixture.wait_replaced(&pods[1])?;
    fixture.wait_ready()?;

    // Only the replaced volume survives, so the entry shows that it has received the data.
    for lost in [&pods[0], &pods[2]] {
        context.kube.run(&["delete", "pvc", &format!("coterie-data-{}", lost.name), "--wait=false"])?;
    }
    context.kube.run(&["delete", "pod", &pods[0].name, &pods[2].name, "--grace-period=0", "--force"])?;
    // A plan lapses while a lost member's new pod starts, because that pod might still have the data.
    poll::until("both members to run on empty volumes", READY_TIMEOUT, || {
        let conditions = context.kube.get(CLUSTERS, CLUSTER)?["status"]["conditions"].to_string();
        let is_empty = |name: &String| conditions.contains(&format!("{name}'s data directory is empty"));
        ensure!(is_empty(&pods[0].name) && is_empty(&pods[2].name), "the conditions are {conditions}");
        Ok(())
    })?;

    let output = page.run(context, "1. Create a Recovery")?;
    let recovery = context.kube.get(RECOVERIES, "after-the-fire")?;
    let plan = recovery["status"]["plan"].as_str().context("the Recovery has no plan")?;
    ensure_shows(&output, &["PLAN", "Planned", plan])?;
    ensure_shows(&page.run(context, "2. Check the plan")?, &[&pods[0].name, &pods[2].name])?;
    process::run(page.shell(context, "3. Confirm the plan")?.env("PLAN", plan), None)?;
    fixture.wait_ready()?;
    let value = Api::open(&context.kube, &pods[0].name)?.request("GET", ENTRY, None)?.ok()?;
    ensure_shows(&value.to_string(), &["value"])
}

pub(super) fn upgrade_and_scaling_pages(context: &Context<'_>) -> Result<()> {
    let (upgrade, fixture) = (Page::read("docs/operations/upgrade.md")?, Fixture::apply(context)?);
    ensure_shows(&upgrade.run(context, "On Kubernetes")?, &["has been upgraded"])?;

    let image = context.installation.renamed_image()?;
    let (repository, tag) = image.rsplit_once(':').context("the image has no tag")?;
    let mut pin = upgrade.shell(context, "A Cluster that pins its image")?;
    process::run(pin.envs([("REPOSITORY", repository), ("TAG", tag)]), None)?;
    for pod in fixture.pods()? {
        ensure_shows(&context.kube.get("pod", &pod.name)?["spec"]["initContainers"].to_string(), &[&image])?;
    }

    Page::read("docs/operations/scaling.md")?.run(context, "Add or remove pods")?;
    let pods = fixture.pods()?;
    ensure!(pods.len() == 5 && pods.iter().all(|pod| pod.ready), "the pods are {pods:?}");

    Page::read("docs/operations/uninstall.md")?.run(context, "Remove the operator")?;
    let is_removed = context.installation.status().is_err();
    let kept = context.kube.get(CLUSTERS, CLUSTER).and_then(|_| fixture.pods());
    // The operator has to clean up the scenario's PartitionGroup.
    context.installation.install(&[])?;
    ensure!(is_removed, "the release still exists");
    ensure!(kept? == pods, "the pods have changed");
    Ok(())
}

pub(super) fn ensure_shows(output: &str, words: &[&str]) -> Result<()> {
    for word in words {
        ensure!(output.contains(word), "the output lacks `{word}`:\n{output}");
    }
    Ok(())
}

fn ensure_no_claims(context: &Context<'_>) -> Result<()> {
    let claims = context.kube.list("persistentvolumeclaims", "")?;
    ensure!(claims.is_empty(), "claims remain: {claims:?}");
    Ok(())
}
