//! The upgrade from the previous release, with its chart, operator, sidecars, application and example manifest.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::histories::{Workload, with_clients};
use super::upgrade::{field, wait_upgraded};
use crate::context::Context;
use crate::environment::repository;
use crate::fixture::{CLUSTERS, Fixture, READY_TIMEOUT, patch_spec};
use crate::manifests::{self, CLUSTER};
use crate::page::Page;
use crate::poll::{self, seconds};
use crate::process;

/// Clusters of one member, in the order of their upgrade. Nothing keeps their machine version from rising.
const OTHERS: [&str; 2] = ["billing", "search"];
/// The previous release's machine version.
const MACHINE_VERSION: i64 = 13;
/// The image in the previous release's examples.
const EXAMPLE_IMAGE: &str = concat!("localhost/coterie", ":0.2.0");

pub(super) fn previous_release_upgraded(context: &Context<'_>) -> Result<()> {
    let result =
        start_previous_release(context).and_then(|fixture| with_clients(context, &fixture, upgrade_and_go_back));
    // The other scenarios need this tree's operator and image.
    let restored = context.installation.install(&["sidecar.image.tag="]);
    result.and(restored.map(drop))
}

fn start_previous_release<'a>(context: &'a Context<'a>) -> Result<Fixture<'a>> {
    let directory = build()?;
    let image = context.installation.image_of_programs(&directory)?;
    context.installation.purge()?;
    context.installation.install_chart(&directory.join("source/charts/coterie"), &image, &[])?;
    let example = std::fs::read_to_string(directory.join("source/examples/manifests/cluster.yaml"))?;
    context.kube.apply(&example.replace(EXAMPLE_IMAGE, &image))?;
    for name in OTHERS {
        let mut cluster = manifests::sidecars_alone(name);
        cluster["spec"] = json!({"replicas": 1, "managementVoters": 1, "storage": {"size": "1Gi"}});
        context.kube.apply(&cluster)?;
    }
    for name in OTHERS {
        context.kube.wait_ready(CLUSTERS, name)?;
    }
    context.step(&format!("the previous release runs three Clusters with {image}"));
    Fixture::applied(context)
}

/// Builds the previous release's programs, and returns their directory.
fn build() -> Result<PathBuf> {
    let mut make = Command::new("make");
    let output =
        process::run(make.args(["--silent", "--no-print-directory", "released"]).current_dir(repository()?), None)?;
    Ok(PathBuf::from(output.trim()))
}

fn upgrade_and_go_back(context: &Context<'_>, fixture: &Fixture<'_>, workload: &Workload<'_>) -> Result<()> {
    let page = Page::read("docs/operations/upgrade.md")?;
    let (old, new) = (sidecar_image(&context.kube.get("pod", &fixture.pods()?[0].name)?), context.installation.image());
    let step = |what: &str| {
        workload.note(what);
        workload.wait_for_writes(&format!("after this step: {what}"))
    };
    let writers = workload.runtime.block_on(async { workload.clients.start_writers() })?;

    let before = fixture.pods()?;
    patch_spec(context, json!({"paused": true}))?;
    page.run(context, "On Kubernetes")?;
    for name in OTHERS {
        wait_image(context, name, new)?;
        wait_raised(context, name)?;
        // Another template between the two would have replaced the pod ahead of its turn.
        let templates = context.kube.list("controllerrevisions", &format!("coterie.dev/cluster={name}"))?.len();
        ensure!(templates == 2, "{name} has had {templates} templates");
    }
    ensure!(fixture.pods()? == before, "the pods of the paused Cluster were replaced");
    step("the chart and two Clusters are upgraded")?;

    patch_spec(context, json!({"paused": false, "sidecar": {"maxMachineVersion": MACHINE_VERSION}}))?;
    ensure!(wait_image(context, CLUSTER, new)? == Some(MACHINE_VERSION), "the machine version rose above its limit");
    step("the Cluster under load is upgraded, with the way back open")?;

    let (_, tag) = old.rsplit_once(':').context("the image has no tag")?;
    process::run(page.shell(context, "If the upgrade stops")?.env("PREVIOUS_TAG", tag), None)?;
    wait_image(context, CLUSTER, &old)?;
    for name in OTHERS {
        let cluster = context.kube.get(CLUSTERS, name)?;
        let is_kept = field(&cluster, "Upgraded", "message").contains("the machine version has risen");
        ensure!(
            is_kept && cluster["status"]["sidecar"]["image"] == new,
            "the status of {name} is {}",
            cluster["status"]
        );
    }
    step(&format!("it is back on the previous release:\n{}", page.run(context, "Follow the upgrade")?))?;

    context.installation.install(&["sidecar.image.tag="])?;
    wait_image(context, CLUSTER, new)?;
    patch_spec(context, json!({"sidecar": {"maxMachineVersion": null}}))?;
    fixture.wait_ready()?;
    wait_upgraded(context, new)?;
    let version = wait_raised(context, CLUSTER)?;
    fixture.wait_complete(0)?;
    step(&format!("it is upgraded again, and has machine version {version}"))?;
    context.measured(workload.runtime.block_on(writers.finish())?.to_string());
    Ok(())
}

/// Waits until a Cluster is Ready and all its members run this image. Returns its machine version.
fn wait_image(context: &Context<'_>, name: &str, image: &str) -> Result<Option<i64>> {
    poll::until(&format!("{name} to run {image}"), seconds(400), || {
        let cluster = context.kube.get(CLUSTERS, name)?;
        let is_done = ["Upgraded", "Ready"].iter().all(|kind| field(&cluster, kind, "status") == "True");
        ensure!(is_done && cluster["status"]["sidecar"]["image"] == image, "the status is {}", cluster["status"]);
        let pods = context.kube.list("pods", &format!("coterie.dev/cluster={name}"))?;
        ensure!(pods.iter().all(|pod| sidecar_image(pod) == image), "a pod has another image");
        Ok(cluster["status"]["machineVersion"].as_i64())
    })
}

/// Waits until a Cluster's machine version is above the previous release's, and returns it.
fn wait_raised(context: &Context<'_>, name: &str) -> Result<i64> {
    poll::until(&format!("the machine version of {name} to rise"), READY_TIMEOUT, || {
        let version = context.kube.get(CLUSTERS, name)?["status"]["machineVersion"].as_i64();
        version.filter(|version| *version > MACHINE_VERSION).with_context(|| format!("it is {version:?}"))
    })
}

/// Returns the image of a pod's sidecar, which is the first init container, or the only container without an application.
fn sidecar_image(pod: &Value) -> String {
    let image = |kind: &str| pod["spec"][kind][0]["image"].as_str();
    image("initContainers").or_else(|| image("containers")).unwrap_or_default().to_owned()
}
