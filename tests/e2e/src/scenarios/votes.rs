//! A Cluster grows from one voter to three, and shrinks again.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Value, json};

use crate::api::{Api, Readers};
use crate::context::Context;
use crate::fixture::{CLUSTER_KIND, CLUSTERS, wait_problem};
use crate::manifests::{self, GROUP};
use crate::page::Page;
use crate::poll::{self, seconds};

const SMALL: &str = "small";
/// The timeout for starting three pods in turn and restarting the first.
const SCALE_TIMEOUT: Duration = seconds(180);
/// The entry that is written first and must survive to the end.
const ENTRY: &str = "/v1/maps/settings/entries/colour";

pub(super) fn one_member_becomes_three(context: &Context<'_>) -> Result<()> {
    let mut cluster = manifests::sidecars_alone(SMALL);
    cluster["spec"] = json!({"replicas": 2, "managementVoters": 1, "storage": {"size": "1Gi"}});
    context.kube.apply(&cluster).context("apply the Cluster")?;
    context.kube.wait_condition((CLUSTERS, SMALL), "Ready", "True", seconds(120))?;
    wait_problem(context, (CLUSTER_KIND, SMALL), "Warning", "SurvivesNoFailure", seconds(30))?;
    let first = format!("{SMALL}-0");
    Api::open(&context.kube, &first)?.request("PUT", ENTRY, Some(&json!("blue")))?.ok().context("write")?;

    let page = Page::read("docs/operations/scaling.md")?;
    let all: Vec<String> = (0..3).map(|index| format!("{SMALL}-{index}")).collect();
    // The finalizer keeps the stopped pod from being recreated, so an interruption would last instead of passing unseen.
    context.kube.patch("pod", &first, &json!({"metadata": {"finalizers": ["e2e.coterie.dev/keep"]}}))?;
    let grown = grow_under_load(context, &page, &all);
    context.kube.patch("pod", &first, &json!({"metadata": {"finalizers": null}}))?;
    grown?;
    wait_spread(context, &first, &all, SCALE_TIMEOUT)?;
    context.kube.wait_condition((CLUSTERS, SMALL), "Ready", "True", SCALE_TIMEOUT)?;
    context.step("three voters host every partition");

    context.kube.run(&["delete", "pod", &first, "--grace-period=0", "--force", "--wait=false"])?;
    let second = Api::open(&context.kube, &all[1])?;
    poll::until("the other members to accept a write", seconds(15), || {
        second.request("PUT", "/v1/maps/settings/entries/size", Some(&json!("10")))?.ok().map(drop)
    })?;
    context.step("the first pod was deleted, and the others serve");
    context.kube.wait_condition((CLUSTERS, SMALL), "Ready", "True", SCALE_TIMEOUT)?;

    page.run(context, "Back to one member")?;
    wait_spread(context, &first, &all[..1], SCALE_TIMEOUT)?;
    for gone in &all[1..] {
        context.kube.wait_gone("pod", gone, SCALE_TIMEOUT)?;
    }
    context.kube.wait_condition((CLUSTERS, SMALL), "Ready", "True", SCALE_TIMEOUT)?;
    context.step("one voter hosts every partition");
    let read = Api::open(&context.kube, &first)?.request("GET", ENTRY, None)?;
    read.ok().context("read the first entry").map(drop)
}

/// Adds two voters, and checks that they serve once the operator has stopped the first pod.
fn grow_under_load(context: &Context<'_>, page: &Page, pods: &[String]) -> Result<()> {
    Api::open(&context.kube, &pods[0])?.request("PUT", &format!("/v1/groups/{GROUP}"), Some(&json!({})))?.ok()?;
    let readers = Readers::start(&context.kube, &pods[..2], GROUP);
    let written = readers.wait_each(seconds(30)).and_then(|()| {
        page.run(context, "From one member to three")?;
        let timeout = format!("--timeout={}s", SCALE_TIMEOUT.as_secs());
        context.kube.run(&["wait", "pod", &pods[0], "--for=jsonpath={.status.phase}=Succeeded", &timeout])?;
        let written = Api::open(&context.kube, &pods[2])?.request("PUT", "/v1/maps/grown/entries/a", Some(&json!("b")));
        written?.ok().context("write while the first pod is stopped")
    });
    let reads = readers.stop()?;
    written?;

    let (count, gap_ms) = (reads.succeeded, reads.longest_gap.as_millis());
    context.measured(format!("{count} reads and writes during the growth, longest gap {gap_ms} ms"));
    Ok(())
}

/// Waits until exactly these members host the management group and every partition of the profile.
fn wait_spread(context: &Context<'_>, pod: &str, members: &[String], timeout: Duration) -> Result<()> {
    poll::until(&format!("{} to host every partition", members.join(", ")), timeout, || {
        let status = Api::open(&context.kube, pod)?.status()?;
        let groups = status["partition_groups"].as_array().ok_or_else(|| anyhow!("the status is {status}"))?;
        let partitions: Vec<&Value> =
            groups.iter().flat_map(|group| group["partitions"].as_array()).flatten().collect();
        let names = |value: &Value| -> Vec<String> {
            let mut names: Vec<String> =
                value.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect();
            names.sort();
            names
        };
        let is_placed =
            |partition: &&Value| names(&partition["replicas"]) == members && names(&partition["leaving"]).is_empty();
        ensure!(partitions.len() == 2 && partitions.iter().all(is_placed), "the partitions are {partitions:?}");
        Ok(())
    })
}
