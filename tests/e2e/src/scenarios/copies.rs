//! A Cluster on copies of another one's volumes, with the commands of its page.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::api::Api;
use crate::context::Context;
use crate::diagnose;
use crate::fixture::{self, CLUSTERS, Fixture, PARTITION_GROUPS, READY_TIMEOUT};
use crate::manifests::{self, CLUSTER, PARTITION_GROUP};
use crate::page::Page;
use crate::poll::{self, seconds};

/// A Raft group on a dedicated pod.
const DEDICATED: &str = "ledger";

pub(super) fn copied_volumes(context: &Context<'_>) -> Result<()> {
    let original = Fixture::apply(context)?;
    context.kube.apply(&manifests::dedicated_group(DEDICATED, json!({"members": 1, "storage": {"size": "256Mi"}})))?;
    context.kube.wait_ready(PARTITION_GROUPS, DEDICATED)?;
    put(context, "kept")?;
    let restored = Context::new(context.installation, "copied_volumes_restored", None)?;
    let checked = check_copy(context, &original, &restored)
        .inspect_err(|_| diagnose::print(&restored.kube, restored.installation));
    checked.and(restored.clean_up())
}

fn check_copy(context: &Context<'_>, original: &Fixture<'_>, restored: &Context<'_>) -> Result<()> {
    let page = Page::read("docs/reference/backup-and-recovery.md")?;
    for claim in context.kube.list("persistentvolumeclaims", "")? {
        copy_volume(&claim, restored)?;
    }
    put(context, "later")?;
    // Velero restores the operator's objects too, and the pods of that StatefulSet have valid certificates.
    copy_objects(
        context,
        restored,
        "serviceaccounts,configmaps,secrets,poddisruptionbudgets,statefulsets",
        "app.kubernetes.io/managed-by",
    )?;
    copy_objects(context, restored, &format!("{CLUSTERS},{PARTITION_GROUPS}"), "")?;
    poll::until("a restored pod to wait for the operator", READY_TIMEOUT, || {
        let log = restored.kube.run(&["logs", &format!("{CLUSTER}-0"), "--container", "coterie"])?;
        ensure!(log.contains("volume may be a copy"), "the log is {log}");
        Ok(())
    })?;
    page.run(restored, "Velero")?;
    let copy = Fixture::applied(restored)?;
    let (before, after) = (original.wait_complete(0)?.term, copy.wait_complete(0)?.term);
    ensure!(before < 1 << 40 && (1 << 40..1 << 53).contains(&after), "the terms are {before} and {after}");
    expect(restored, "kept")?;
    expect(context, "later")?;
    let id = |context: &Context<'_>| anyhow::Ok(context.kube.get(CLUSTERS, CLUSTER)?["status"]["clusterId"].take());
    ensure!(id(context)? != id(restored)?, "both Clusters have one ID");
    context.measured(format!("cluster {} in term {before}; its copy {} in term {after}", id(context)?, id(restored)?));

    page.run(restored, "Declare volumes copies")?;
    // An election alone would add far less.
    copy.wait_complete(after + 1_000)?;
    expect(restored, "kept")?;
    context.step(&restored.kube.wait_event(("Cluster", CLUSTER), "TimelineChanged", seconds(30))?);
    fixture::wait_ready(context)
}

/// Copies a claim's directory to a new volume on the same node, and claims that in `restored`.
fn copy_volume(claim: &Value, restored: &Context<'_>) -> Result<()> {
    let source = claim["spec"]["volumeName"].as_str().context("the claim has no volume")?;
    let mut spec = restored.kube.get("persistentvolume", source)?["spec"].take();
    let here = &spec["nodeAffinity"]["required"]["nodeSelectorTerms"][0]["matchExpressions"][0]["values"][0];
    let node = here.as_str().context("the volume has no node")?.to_owned();

    let kind = if spec["local"].is_object() { "local" } else { "hostPath" };
    let path = spec[kind]["path"].as_str().context("the volume is no directory of its node")?.to_owned();
    restored.environment.run_on_node(&node, &format!("cp --archive '{path}' '{path}-copy'"))?;

    let name = format!("{source}-copy");
    spec[kind]["path"] = json!(format!("{path}-copy"));
    spec["claimRef"] = json!({"namespace": restored.kube.namespace(), "name": claim["metadata"]["name"]});
    spec["persistentVolumeReclaimPolicy"] = json!("Retain");
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec});
    restored.kube.apply(&volume)?;

    let mut copy = as_restored(claim);
    copy["spec"]["volumeName"] = json!(name);
    restored.kube.apply(&copy)?;
    restored.kube.run(&["wait", "pvc", "--all", "--for=jsonpath={.status.phase}=Bound", "--timeout=60s"]).map(drop)
}

fn copy_objects(from: &Context<'_>, to: &Context<'_>, kinds: &str, labels: &str) -> Result<()> {
    from.kube.list(kinds, labels)?.iter().try_for_each(|object| to.kube.apply(&as_restored(object)).map(drop))
}

/// Returns an object as Velero restores it: labelled, and without its UID, owners and status.
fn as_restored(object: &Value) -> Value {
    let mut copy = object.clone();
    copy["metadata"] = json!({"name": object["metadata"]["name"], "labels": object["metadata"]["labels"]});
    copy["metadata"]["labels"]["velero.io/restore-name"] = json!("trial");
    copy.as_object_mut().and_then(|fields| fields.remove("status"));
    copy
}

fn entries() -> [String; 2] {
    [PARTITION_GROUP, DEDICATED].map(|group| format!("/v1/maps/m/entries/key?partition-group={group}"))
}

fn put(context: &Context<'_>, value: &str) -> Result<()> {
    let api = Api::open(&context.kube, &format!("{CLUSTER}-0"))?;
    entries().iter().try_for_each(|entry| api.request("PUT", entry, Some(&json!(value)))?.ok().map(drop))
}

fn expect(context: &Context<'_>, value: &str) -> Result<()> {
    context.kube.wait_ready(PARTITION_GROUPS, DEDICATED)?;
    let api = Api::open(&context.kube, &format!("{CLUSTER}-0"))?;
    for entry in entries() {
        let found = api.request("GET", &entry, None)?.ok()?;
        ensure!(found == value, "{entry} is {found}, not {value}");
    }
    Ok(())
}
