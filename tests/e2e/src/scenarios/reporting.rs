//! How status, events, metrics and logs report failures.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::conditions::active_operator;
use crate::api::Api;
use crate::context::Context;
use crate::fixture::{CLUSTERS, ELECTION_TIMEOUT, Fixture, READY_TIMEOUT, events, patch_spec, wait_ready, wait_reason};
use crate::manifests::{CLUSTER, sidecars_alone};
use crate::output;
use crate::poll::{self, seconds};

const HEALTH_PORT: u16 = 7302;

pub(super) fn events_name_each_leader(context: &Context<'_>) -> Result<()> {
    context.kube.apply(&sidecars_alone(CLUSTER))?;
    let mut former = Value::Null;
    for _ in 0..3 {
        if let Some(leader) = former["leader"].as_str() {
            context.kube.run(&["delete", "pod", leader])?;
        }
        former = poll::until("an event and a log line to name the next leader", READY_TIMEOUT, || {
            let status = context.kube.get(CLUSTERS, CLUSTER)?["status"].take();
            ensure!(status["phase"] == "Running" && status["term"] != former["term"], "the status is {status}");
            let note = format!("{} leads the management group in term {}", text(&status["leader"]), status["term"]);
            for lines in [events(context, "reason=LeaderChanged")?, operator_log(context)?] {
                ensure!(lines.iter().filter(|line| line.contains(&note)).count() == 1, "not once `{note}`: {lines:#?}");
            }
            context.step(&note);
            Ok(status)
        })?;
    }
    Ok(())
}

pub(super) fn quorum_loss_is_reported(context: &Context<'_>) -> Result<()> {
    context.kube.apply(&sidecars_alone(CLUSTER))?;
    wait_ready(context)?;
    let health = Api::at(&context.kube, "orders-2", HEALTH_PORT)?;
    let shows = |metric: &str, line: &str| {
        poll::until(&format!("`{metric}`, and one log line `{line}`"), ELECTION_TIMEOUT, || {
            let metrics = health.request("GET", "/metrics", None)?.ok()?;
            ensure!(text(&metrics).lines().any(|line| line == metric), "the metrics are {metrics}");
            let log = context.kube.run(&["logs", "orders-2"])?;
            ensure!(log.matches(line).count() == 1, "the log is {log}");
            Ok(())
        })
    };
    while_cordoned(context, "kubernetes.io/hostname", || {
        context.kube.run(&["delete", "pod", "orders-0", "orders-1"])?;
        wait_reason(context, "Available", "PartitionsWithoutQuorum")?;
        shows("coterie_has_quorum 0", "quorum lost")?;
        context.step("the status page and its data arrive through kubectl port-forward");
        let api = Api::open(&context.kube, "orders-2")?;
        let (page, status) = (api.request("GET", "/", None)?.ok()?, api.status()?);
        ensure!(text(&page).contains("<title>Coterie</title>"), "the page is {page}");
        ensure!(status["partition_groups"][0]["partitions"][0]["has_quorum"] == false, "the status is {status}");
        Ok(())
    })?;
    shows("coterie_has_quorum 1", "quorum restored")
}

pub(super) fn placement_warnings(context: &Context<'_>) -> Result<()> {
    let limits = json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "cpu"},
        "spec": {"limits": [{"type": "Container", "default": {"cpu": "500m"}}]}});
    context.kube.apply(&limits)?;
    let mut object = sidecars_alone(CLUSTER);
    object["spec"]["template"] = json!({"spec": {"nodeSelector": {"kubernetes.io/os": "linux"}}});
    let node = operator_node(context)?;
    while_cordoned(context, &format!("kubernetes.io/hostname!={node}"), || {
        context.kube.apply(&object)?;
        wait_ready(context)?;
        wait_reason(context, "Warning", "SidecarCpuLimited").map(drop)
    })?;
    ensure!(wait_reason(context, "Warning", "VotersShareNode")?.contains(&node), "the warning does not name {node}");
    Ok(())
}

pub(super) fn one_bad_night(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    // Spare the active operator's node, so that one log covers the whole scenario.
    let spared = operator_node(context)?;
    let victim =
        || fixture.pods()?.into_iter().find(|pod| pod.ready && pod.node != spared).context("no other node has a pod");
    let show = |title: &str| {
        context.step(title);
        context.kube.run(&["get", "coterie", "-o", "wide"]).map(|table| output::print(&table))
    };
    let lose_node = |title: &str, phase: &str| {
        let node = victim()?.node;
        context.environment.kill_node(&node)?;
        let reported = wait_reason(context, "Degraded", "NodeDown").and_then(|message| {
            ensure!(message.contains(&format!("node {node} is down")), "the condition does not name {node}");
            let wanted = format!("--for=jsonpath={{.status.phase}}={phase}");
            context.kube.run(&["wait", "coterie/orders", "cpg/data", &wanted])?;
            show(title)
        });
        context.environment.start_node(&node).and(reported)
    };
    lose_node("a node is lost", "Degraded")?;
    fixture.wait_ready()?;
    patch_spec(context, json!({"sidecar": {"image": "localhost/coterie:no-such-tag", "imagePullPolicy": "Never"}}))?;
    context.kube.wait_event(("Cluster", CLUSTER), "ImagePullFailed", seconds(90))?;
    show("the node is back, and a wrong image stops at the first pod")?;
    let lost = victim()?;
    let witness = fixture.pods()?.into_iter().find(|pod| pod.ready && *pod != lost).context("no third pod")?.name;
    lose_node("another node is lost, and the majority with it", "Unavailable")?;
    patch_spec(context, json!({"sidecar": {"image": null, "imagePullPolicy": null}}))?;
    fixture.wait_ready()?;
    show("the node is back, and the image is corrected")?;

    output::print(&format!("--- events\n{}", context.kube.run(&["events", &format!("--for={CLUSTERS}/{CLUSTER}")])?));
    let operator = operator_log(context)?.join("\n");
    let sidecar = context.kube.run(&["logs", &witness, "-c", "coterie"])?;
    let sidecar = sidecar.lines().map(readable).collect::<Vec<_>>().join("\n");
    output::print(&format!("--- log of the operator\n{operator}\n\n--- log of the sidecar of {witness}\n{sidecar}"));
    for line in ["is down", "no-such-tag", "Available=False", "Ready=True"] {
        ensure!(operator.contains(line), "the operator's log lacks `{line}`");
    }
    ensure!(sidecar.contains("quorum lost"), "the sidecar's log lacks the loss of quorum");
    Ok(())
}

pub(super) fn while_cordoned(context: &Context<'_>, nodes: &str, steps: impl FnOnce() -> Result<()>) -> Result<()> {
    context.kube.run(&["cordon", "--selector", nodes])?;
    let result = steps();
    context.kube.run(&["uncordon", "--selector", nodes]).and(result)
}

fn operator_node(context: &Context<'_>) -> Result<String> {
    poll::until("an active operator", ELECTION_TIMEOUT, || {
        let pod = context.installation.kubectl().get("pod", &active_operator(context)?)?;
        Ok(text(&pod["spec"]["nodeName"]))
    })
}

/// Returns the active operator's log lines about this namespace since its creation.
fn operator_log(context: &Context<'_>) -> Result<Vec<String>> {
    let namespace = context.kube.namespace();
    let since = text(&context.kube.get("namespace", namespace)?["metadata"]["creationTimestamp"]);
    let log = context.installation.kubectl().run(&["logs", &active_operator(context)?, "--since-time", &since])?;
    Ok(log.lines().filter(|line| line.contains(namespace)).map(readable).collect())
}

/// Formats a JSON log line as time, level, message and fields.
fn readable(line: &str) -> String {
    let Ok(entry) = serde_json::from_str::<Value>(line) else { return line.to_owned() };
    let fields = entry.get("fields").unwrap_or(&entry);
    let hidden = ["timestamp", "level", "message", "namespace", "target", "span", "spans"];
    let rest = fields.as_object().into_iter().flatten().filter(|(key, _)| !hidden.contains(&key.as_str()));
    let rest: Vec<String> = rest.map(|(key, value)| format!("{key}={}", text(value))).collect();
    let time = text(&entry["timestamp"]);
    format!(
        "{} {:5} {}  {}",
        time.get(11..19).unwrap_or(&time),
        text(&entry["level"]),
        text(&fields["message"]),
        rest.join(" ")
    )
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
