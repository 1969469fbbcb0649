//! The upgrade of several Clusters to the operator's image, with the commands of its page.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::context::Context;
use crate::fixture::{CLUSTERS, READY_TIMEOUT};
use crate::kube::{Pod, condition};
use crate::manifests;
use crate::page::Page;
use crate::poll::{self, seconds};
use crate::process;

/// The Clusters in the order of their upgrade, with their numbers of members.
const ORDER: [(&str, u32); 3] = [("billing", 3), ("orders", 1), ("search", 1)];
/// The pod with a client sidecar of `orders`.
const CLIENT: &str = "report";
const WRONG_TAG: &str = "no-such-tag";

pub(super) fn clusters_upgraded_in_turn(context: &Context<'_>) -> Result<()> {
    let result = upgrade_and_go_back(context);
    // The other scenarios need the operator's own image.
    let restored = context.installation.install(&[]);
    result.and(restored.map(drop))
}

fn upgrade_and_go_back(context: &Context<'_>) -> Result<()> {
    let page = Page::read("docs/operations/upgrade.md")?;
    let (old, new) = (context.installation.image(), context.installation.renamed_image()?);
    let (_, tag) = new.rsplit_once(':').context("the image has no tag")?;
    // The order of creation is not the order of the upgrade.
    for (name, members) in ORDER.into_iter().rev() {
        let mut cluster = manifests::sidecars_alone(name);
        cluster["spec"]["replicas"] = json!(members);
        cluster["spec"]["managementVoters"] = json!(members);
        cluster["spec"]["sidecar"] = json!({"imagePullPolicy": "Never"});
        context.kube.apply(&cluster)?;
    }
    wait_upgraded(context, old)?;
    ensure!(create_client(context)? == old, "the client lacks the Cluster's image");

    context.installation.install(&[&format!("sidecar.image.tag={tag}")])?;
    let history = wait_upgraded(context, &new)?;
    ensure!(history.iter().all(|upgrading| upgrading.len() == 1), "Clusters were upgraded together: {history:?}");
    let created = ORDER.iter().map(|(name, _)| creation_times(context, name, &new)).collect::<Result<Vec<_>>>()?;
    ensure!(created.concat().is_sorted(), "the pods were replaced out of order: {created:?}");
    context.step(&format!("the Clusters were upgraded in turn: {history:?}"));

    let listed = page.run(context, "Client sidecars")?;
    ensure!(listed.contains(CLIENT) && listed.contains(old), "the outdated clients are {listed}");
    context.kube.run(&["delete", "pod", CLIENT])?;

    let untouched = later_pods(context)?;
    context.installation.install(&[&format!("sidecar.image.tag={WRONG_TAG}")])?;
    poll::until("the later Clusters to wait for the first", READY_TIMEOUT, || {
        for (name, _) in &ORDER[1..] {
            let cluster = context.kube.get(CLUSTERS, name)?;
            let message = field(&cluster, "Upgraded", "message");
            ensure!(message.contains("/billing is Degraded"), "{name}: {message}");
            ensure!(field(&cluster, "Ready", "status") == "True", "{name} is not Ready");
        }
        Ok(())
    })?;
    context.kube.wait_condition((CLUSTERS, "billing"), "Available", "True", seconds(30))?;
    let table = page.run(context, "Follow the upgrade")?;
    ensure!(table.contains("Upgrading") && table.contains("UpgradePending"), "the table is\n{table}");
    ensure!(create_client(context)? == new, "a client of a waiting Cluster got another image");
    context.step(&format!("the wrong image stopped at the first Cluster:\n{table}"));

    process::run(page.shell(context, "If the upgrade stops")?.env("PREVIOUS_TAG", tag), None)?;
    wait_upgraded(context, &new)?;
    creation_times(context, "billing", &new)?;
    ensure!(later_pods(context)? == untouched, "pods of the waiting Clusters were replaced");
    let outdated = context.kube.get(CLUSTERS, "orders")?["status"]["outdatedClients"].take();
    ensure!(outdated.is_null(), "the recreated client is still listed: {outdated}");
    context.kube.run(&["delete", "pod", CLIENT]).map(drop)
}

/// Returns a field of a Cluster's condition.
pub(super) fn field<'a>(cluster: &'a Value, kind: &str, field: &str) -> &'a str {
    condition(cluster, kind).and_then(|condition| condition[field].as_str()).unwrap_or_default()
}

/// Waits until every Cluster is Ready with this image. Returns each set of Clusters that were seen upgrading together.
pub(super) fn wait_upgraded(context: &Context<'_>, image: &str) -> Result<Vec<Vec<String>>> {
    let mut history = Vec::new();
    poll::until(&format!("every Cluster to run {image}"), seconds(400), || {
        let clusters = context.kube.list(CLUSTERS, "")?;
        let upgrading = clusters.iter().filter(|it| field(it, "Upgraded", "reason") == "Upgrading");
        let upgrading: Vec<_> = upgrading.filter_map(|it| it["metadata"]["name"].as_str()).map(str::to_owned).collect();
        if !upgrading.is_empty() && history.last() != Some(&upgrading) {
            history.push(upgrading);
        }
        for cluster in &clusters {
            let is_done = ["Upgraded", "Ready"].iter().all(|kind| field(cluster, kind, "status") == "True");
            ensure!(is_done && cluster["status"]["sidecar"]["image"] == image, "the status is {}", cluster["status"]);
        }
        Ok(())
    })?;
    Ok(history)
}

/// Checks that a Cluster's members run this image, and returns when their pods were created, in order.
fn creation_times(context: &Context<'_>, cluster: &str, image: &str) -> Result<Vec<String>> {
    let mut times = Vec::new();
    for pod in context.kube.list("pods", &format!("coterie.dev/cluster={cluster},coterie.dev/role=member"))? {
        ensure!(pod["spec"]["containers"][0]["image"] == image, "{} has another image", pod["metadata"]["name"]);
        times.push(pod["metadata"]["creationTimestamp"].to_string());
    }
    times.sort();
    Ok(times)
}

fn later_pods(context: &Context<'_>) -> Result<Vec<Pod>> {
    context.kube.pods("coterie.dev/role=member,coterie.dev/cluster!=billing")
}

/// Creates the client's pod, and returns the image of its sidecar. Only the pod's spec matters, so a scheduling gate
/// keeps it from running.
fn create_client(context: &Context<'_>) -> Result<String> {
    let mut pod = manifests::application_pod(CLIENT, context.installation.image());
    pod["metadata"]["labels"] = json!({"coterie.dev/inject": "orders"});
    pod["spec"]["schedulingGates"] = json!([{"name": "e2e.coterie.dev/never"}]);
    poll::until("the webhook to admit the client", seconds(30), || context.kube.apply(&pod))?;
    let created = context.kube.get("pod", CLIENT)?;
    Ok(created["spec"]["initContainers"][0]["image"].as_str().context("the client has no sidecar")?.to_owned())
}
