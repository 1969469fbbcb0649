//! The example applications in Go and Python, and `coterie lead`.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::context::Context;
use crate::fixture::CLUSTERS;
use crate::manifests::{CLUSTER, PARTITION_GROUP, cluster, partition_group};
use crate::poll::{self, seconds};

/// The image that examples.sh builds.
pub(super) const IMAGE: &str = "localhost/coterie-examples:dev";
/// The container that runs `coterie lead`.
const COMMAND: &str = "command";
/// The other containers, each with the text that its leader prints when a task is complete.
const WORKERS: [(&str, &str); 2] = [("go", ": got report "), ("python", " got reply ")];

pub(super) fn examples_in_three_languages(context: &Context<'_>) -> Result<()> {
    context.installation.load_image("examples.sh")?;

    let name = json!([{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]);
    let container = |name: &str, image: &str, command: Value, env: &Value| {
        json!({
            "name": name, "image": image, "imagePullPolicy": "IfNotPresent", "command": command, "env": env,
            "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
        })
    };
    let mut applied = cluster(CLUSTER, context.installation.image());
    let lead = json!(["/run/coterie/bin/coterie", "lead", "nightly", "--", "/worker", "--group", "nights"]);
    applied["spec"]["template"]["spec"]["containers"] = json!([
        container(COMMAND, context.installation.image(), lead, &json!([])),
        container("go", IMAGE, json!(["/worker-go", "-group", "in-go", "-name", "$(POD)"]), &name),
        container("python", IMAGE, json!(["/python/bin/python3", "/python/worker.py", "$(POD)", "in-python"]), &name),
    ]);
    context.kube.apply(&applied)?;
    context.kube.apply(&partition_group(PARTITION_GROUP, CLUSTER))?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    let pods: Vec<String> = context.kube.pods(&format!("app={CLUSTER}"))?.into_iter().map(|pod| pod.name).collect();
    ensure!(pods.len() == 3, "the pods are {pods:?}");

    for (container, completed) in WORKERS {
        let leader = poll::until(&format!("a leader in {container} to get a task's result"), seconds(60), || {
            let matching = pods_that_logged(context, &pods, container, completed)?;
            ensure!(!matching.is_empty(), "no pod's log has `{completed}`");
            Ok(matching)
        })?;
        let leads = pods_that_logged(context, &pods, container, "leads in term ")?;
        ensure!(leads == leader, "in {container} {leader:?} submitted tasks, and {leads:?} led");
        context.step(&format!("{container}: {} leads, and its tasks are done", leader[0]));
    }
    let first = poll::until("the command to run", seconds(30), || running(context, &pods))?;
    context.step(&format!("the command runs in {first} alone"));
    context.kube.run(&["delete", "pod", &first, "--wait=false"])?;
    let others: Vec<String> = pods.into_iter().filter(|pod| *pod != first).collect();
    let next = poll::until("the command to run elsewhere", seconds(30), || running(context, &others))?;
    context.step(&format!("{first} was deleted, and it runs in {next}"));
    Ok(())
}

/// Returns the only one of these pods in which the command runs.
fn running(context: &Context<'_>, pods: &[String]) -> Result<String> {
    let mut running = pods_that_logged(context, pods, COMMAND, " is member ")?;
    ensure!(running.len() == 1, "it has run in {running:?}");
    Ok(running.remove(0))
}

/// Returns the pods in which the container's log contains `what`.
fn pods_that_logged(context: &Context<'_>, pods: &[String], container: &str, what: &str) -> Result<Vec<String>> {
    let mut matching = Vec::new();
    for pod in pods {
        if context.kube.run(&["logs", pod, "-c", container])?.contains(what) {
            matching.push(pod.clone());
        }
    }
    Ok(matching)
}
