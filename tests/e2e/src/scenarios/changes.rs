//! The operator applies changes of a Cluster's spec, no faster than the members can follow, and only to objects that it
//! owns.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde_json::{Value, json};

use super::manual::ensure_shows;
use crate::api::{Api, ReadStats, Readers};
use crate::context::Context;
use crate::fixture::{CLUSTER_KIND, CLUSTERS, Fixture, READY_TIMEOUT, patch_spec, wait_problem};
use crate::kube::Kubectl;
use crate::manifests::{CLUSTER, CONTAINER, GROUP, PARTITION_GROUP, sidecars_alone};
use crate::page::Page;
use crate::poll::{self, seconds};

/// The longest time without a successful read and write while pods are replaced.
const GAP_MAX: Duration = Duration::from_secs(1);
/// The timeout for replacing all three pods.
const ROLLOUT_TIMEOUT: Duration = seconds(150);

pub(super) fn foreign_objects_untouched(context: &Context<'_>) -> Result<()> {
    let set = json!({"serviceName": "mine", "replicas": 0, "selector": {"matchLabels": {"app": "mine"}}, "template": {
        "metadata": {"labels": {"app": "mine"}}, "spec": {"containers": [{"name": "mine", "image": "mine"}]},
    }});
    // In the order in which the operator applies them.
    let foreign = [
        ("v1", "ConfigMap", format!("{CLUSTER}-authorities"), json!({"data": {"mine": "1"}})),
        (
            "v1",
            "Service",
            format!("{CLUSTER}-members"),
            json!({"spec": {"clusterIP": "None", "selector": {"app": "mine"}}}),
        ),
        ("v1", "ConfigMap", format!("{CLUSTER}-configuration"), json!({"data": {"mine": "1"}})),
        ("apps/v1", "StatefulSet", CLUSTER.to_owned(), json!({"spec": set})),
    ];
    for (version, kind, name, content) in &foreign {
        let mut object = content.clone();
        object["apiVersion"] = json!(version);
        object["kind"] = json!(kind);
        object["metadata"] = json!({"name": name});
        context.kube.apply(&object)?;
    }
    let before = foreign
        .iter()
        .map(|(_, kind, name, _)| client_fields(&context.kube, kind, name))
        .collect::<Result<Vec<_>>>()?;
    context.kube.apply(&sidecars_alone(CLUSTER))?;
    for ((_, kind, name, _), before) in foreign.iter().zip(before) {
        poll::until(&format!("the condition to name {kind} {name}"), seconds(30), || {
            let message = wait_problem(context, (CLUSTER_KIND, CLUSTER), "Ready", "NameTaken", seconds(30))?;
            ensure_shows(&message, &[&format!("{kind} {name} exists"), "delete it"])
        })?;
        let after = client_fields(&context.kube, kind, name)?;
        ensure!(after == before, "{kind} {name} was changed from {before} to {after}");
        context.kube.run(&["delete", kind, name, "--timeout=30s"])?;
    }
    context.kube.wait_ready(CLUSTERS, CLUSTER)
}

/// Returns the fields of an object that a client writes, without those that Kubernetes maintains.
fn client_fields(kube: &Kubectl, kind: &str, name: &str) -> Result<Value> {
    let mut object = kube.get(kind, name)?;
    let mut metadata = object["metadata"].take();
    let kept = ["uid", "labels", "annotations", "ownerReferences"].map(|key| (key, metadata[key].take()));
    Ok(json!({"metadata": kept.map(|(_, value)| value), "spec": object["spec"], "data": object["data"]}))
}

pub(super) fn template_rolled_out_under_reads(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    let names: Vec<_> = fixture.pods()?.into_iter().map(|pod| pod.name).collect();
    let reads = Readers::start(&context.kube, &names, GROUP);
    let done = reads
        .wait_each(seconds(30))
        .and_then(|()| roll_out(context, &fixture))
        .and_then(|()| correct_wrong_image(context, &fixture));
    let reads = reads.stop()?;
    done?;
    context.measured(format!(
        "two changes under reads and writes: {} succeeded, {} failed on pods that were replaced, longest gap {} ms, until {}",
        reads.succeeded,
        reads.failed,
        reads.longest_gap.as_millis(),
        reads.gap_ended()
    ));
    let ReadStats { longest_gap, last_failure, .. } = reads;
    ensure!(
        longest_gap <= GAP_MAX,
        "no read and write succeeded for {longest_gap:?}; the last failure: {last_failure}"
    );
    fixture.wait_complete(0).map(drop)
}

fn roll_out(context: &Context<'_>, fixture: &Fixture<'_>) -> Result<()> {
    let before = fixture.pods()?;
    let api = Api::open(&context.kube, &before[0].name)?;
    let (management_leader, partition_leader) =
        (api.partition_leader("system", 1)?, api.partition_leader(PARTITION_GROUP, 1)?);
    let group_leader = api.group(GROUP)?.leader.ok_or_else(|| anyhow!("the group has no leader"))?;
    drop(api);
    let started = Instant::now();
    let mut containers = context.kube.get(CLUSTERS, CLUSTER)?["spec"]["template"]["spec"]["containers"].take();
    containers[0]["env"]
        .as_array_mut()
        .ok_or_else(|| anyhow!("no env"))?
        .push(json!({"name": "CHANGED", "value": "1"}));
    let template = json!({"spec": {"containers": containers}});
    patch_spec(context, json!({"template": template}))?;

    let mut order: Vec<String> = Vec::new();
    poll::until("every pod to be replaced and ready", ROLLOUT_TIMEOUT, || {
        let pods = fixture.pods()?;
        let is_old = |name: &str| pods.iter().any(|pod| pod.name == *name && before.iter().any(|b| b.uid == pod.uid));
        let gone: Vec<_> = before.iter().filter(|pod| !is_old(&pod.name) && !order.contains(&pod.name)).collect();
        order.extend(gone.into_iter().map(|pod| pod.name.clone()));
        let unready = pods.iter().filter(|pod| !pod.ready).count();
        if pods.len() < 2 || unready > 1 {
            // This must never happen, so record it for the assertion below instead of polling on.
            order.push("more than one at a time".to_owned());
        }
        ensure!(order.len() >= before.len() && unready == 0 && pods.len() == before.len(), "replaced: {order:?}");
        Ok(())
    })?;
    context.measured(format!(
        "another template: replaced {} in {:.0} s; {management_leader} led the management group, {partition_leader} the partition, {group_leader} the applications",
        order.join(", "),
        started.elapsed().as_secs_f64()
    ));
    ensure!(order.len() == before.len(), "pods were replaced together: {order:?}");
    ensure!(
        order.last() == Some(&management_leader),
        "{management_leader}, the management group's leader, was not the last: {order:?}"
    );
    // When each pod leads something, the partition's leader is the cheapest to stop.
    let cost = |pod: &String| (*pod == management_leader, *pod == group_leader, *pod == partition_leader);
    ensure!(
        order.iter().all(|pod| cost(&order[0]) <= cost(pod)),
        "{} was the first, though another pod led less: {order:?}",
        order[0]
    );
    for pod in fixture.pods()? {
        let object = context.kube.get("pod", &pod.name)?;
        let containers = object["spec"]["containers"].as_array().cloned().unwrap_or_default();
        let container = containers.iter().find(|c| c["name"] == CONTAINER).cloned().unwrap_or_default();
        ensure!(container["env"].to_string().contains("CHANGED"), "{} has the old template: {container}", pod.name);
    }
    context.kube.wait_ready(CLUSTERS, CLUSTER)
}

/// Checks that a missing image stops at one pod, and that correcting it replaces only that pod.
fn correct_wrong_image(context: &Context<'_>, fixture: &Fixture<'_>) -> Result<()> {
    let before = fixture.pods()?;
    let image = |image: Value| patch_spec(context, json!({"sidecar": {"image": image}}));
    image(json!("localhost/coterie:no-such-tag"))?;
    let message = poll::until("the condition to name the image", seconds(60), || {
        let degraded = context.kube.wait_condition((CLUSTERS, CLUSTER), "Degraded", "True", seconds(30))?;
        let message = degraded["message"].as_str().unwrap_or_default().to_owned();
        ensure!(message.contains("no-such-tag"), "the message is: {message}");
        Ok(message)
    })?;
    context.step(&format!("the condition says: {message}"));
    image(Value::Null)?;
    let replaced = poll::until("all pods to be ready again", READY_TIMEOUT, || {
        context.kube.wait_condition((CLUSTERS, CLUSTER), "Ready", "True", Duration::ZERO)?;
        let pods = fixture.pods()?;
        ensure!(pods.len() == before.len() && pods.iter().all(|pod| pod.ready), "pods: {pods:?}");
        Ok(pods.into_iter().filter(|pod| before.iter().all(|before| before.uid != pod.uid)).collect::<Vec<_>>())
    })?;
    let names: Vec<_> = replaced.iter().map(|pod| pod.name.as_str()).collect();
    ensure!(names.len() == 1, "a wrong image replaced {names:?}");
    context.step(&format!("the wrong image replaced only {}", names[0]));
    Ok(())
}

pub(super) fn changes_followed(context: &Context<'_>) -> Result<()> {
    let mut cluster = sidecars_alone(CLUSTER);
    cluster["spec"]["security"] = json!({"certificateMinutes": 2});
    context.kube.apply(&cluster)?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    let pods = || context.kube.pods(&format!("coterie.dev/cluster={CLUSTER},coterie.dev/role=member"));
    let before = pods()?;
    network_policy(context)?;
    paused(context)?;
    volumes(context)?;
    context.kube.wait_ready(CLUSTERS, CLUSTER)?;
    let after = pods()?;
    ensure!(after == before, "pods were replaced: {before:?} became {after:?}");
    Ok(())
}

fn policy_exists(context: &Context<'_>) -> Result<bool> {
    let found = context.kube.run(&["get", "networkpolicy", CLUSTER, "--ignore-not-found", "-o", "name"])?;
    Ok(!found.trim().is_empty())
}

fn network_policy(context: &Context<'_>) -> Result<()> {
    for wanted in [true, false] {
        patch_spec(context, json!({"security": {"networkPolicy": wanted}}))?;
        poll::until(&format!("the NetworkPolicy's existence to be {wanted}"), seconds(30), || {
            ensure!(policy_exists(context)? == wanted, "it has not changed");
            Ok(())
        })?;
    }
    context.step("the NetworkPolicy was created and deleted");
    Ok(())
}

fn paused(context: &Context<'_>) -> Result<()> {
    patch_spec(context, json!({"paused": true, "security": {"networkPolicy": true}}))?;
    // The operator sets this condition at the end of a reconciliation, so any change would be visible by then.
    context.kube.wait_condition((CLUSTERS, CLUSTER), "ReconciliationPaused", "True", seconds(30))?;
    ensure!(!policy_exists(context)?, "a paused Cluster was changed");
    let expire = || context.kube.get(CLUSTERS, CLUSTER).map(|cluster| cluster["status"]["certificatesExpire"].clone());
    let before = expire()?;
    poll::until("certificates to be renewed", seconds(90), || {
        ensure!(before.is_string() && expire()? != before, "they still expire at {before}");
        Ok(())
    })?;
    ensure!(!policy_exists(context)?, "a paused Cluster was changed");
    patch_spec(context, json!({"paused": false}))?;
    poll::until("the NetworkPolicy to exist", seconds(30), || {
        ensure!(policy_exists(context)?, "it does not exist");
        Ok(())
    })?;
    context.step("paused, certificates were renewed and nothing else changed; then the change was applied");
    Ok(())
}

fn volumes(context: &Context<'_>) -> Result<()> {
    let claims = || context.kube.list("persistentvolumeclaims", "");
    let class = claims()?.first().map(|claim| claim["spec"]["storageClassName"].clone()).unwrap_or_default();
    let class = class.as_str().ok_or_else(|| anyhow!("a claim has no class"))?.to_owned();
    let original = context.kube.get("storageclass", &class)?["allowVolumeExpansion"].clone();
    let allow = |allowed: Value| context.kube.patch("storageclass", &class, &json!({"allowVolumeExpansion": allowed}));
    allow(json!(false))?;
    let grown = (|| {
        Page::read("docs/operations/scaling.md")?.run(context, "Resize the volumes")?;
        wait_problem(context, (CLUSTER_KIND, CLUSTER), "Ready", "VolumeResizeRefused", seconds(30))?;
        allow(json!(true))?;
        poll::until("claims and StatefulSet to request 2Gi", seconds(60), || {
            let requested = |claim: &Value| claim["spec"]["resources"]["requests"]["storage"].clone();
            let mut sizes: Vec<_> = claims()?.iter().map(requested).collect();
            let set = context.kube.get("statefulset", CLUSTER)?;
            sizes.push(requested(&set["spec"]["volumeClaimTemplates"][0]));
            if sizes.iter().any(|size| size != "2Gi") {
                bail!("they request {sizes:?}");
            }
            Ok(())
        })
        .context("grow the volumes")
    })();
    // Restore the class, also after a failure.
    allow(original)?;
    grown?;
    context.step("the claims grew, and the StatefulSet was recreated without its pods");
    Ok(())
}
