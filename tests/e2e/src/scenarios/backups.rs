//! Backups on a volume claim, with the commands of their page.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::api::Api;
use crate::context::Context;
use crate::fixture::{BACKUPS, CLUSTERS, Fixture, READY_TIMEOUT, SCHEDULES};
use crate::manifests::{self, CLUSTER};
use crate::page::Page;
use crate::{poll, process};

const ENTRY: &str = "/v1/maps/kept/entries/key";
const LATER_ENTRY: &str = "/v1/maps/kept/entries/later";
/// The Cluster that the page restores.
const TRIAL: &str = "trial";

pub(super) fn scheduled_backups(context: &Context<'_>) -> Result<()> {
    let page = Page::read("docs/operations/backup-and-recovery.md")?;
    form_without_definitions(context)?;
    Api::open(&context.kube, "orders-0")?.request("PUT", ENTRY, Some(&json!("value")))?.ok()?;
    for heading in ["Schedule backups", "Take one backup"] {
        context.step(&page.run(context, heading)?);
    }
    check_retention(context)?;
    check_evicted_job(context)?;

    schedule_failing(context)?;
    let shown = shell(context, "kubectl coterie status; kubectl coterie check")?;
    context.step(&shown);
    ensure!(
        ["SCHEDULED BACKUP", "before-upgrade", "broken: BackupFailed"].iter().all(|it| shown.contains(it)),
        "the plugin omits backups"
    );
    context.kube.run(&["delete", SCHEDULES, "broken"])?;
    shell(context, "kubectl coterie hibernate orders")?;
    fails(context, "kubectl coterie backup --name skipped --to pvc://backups", "is hibernated")?;
    let storage = context.kube.get(BACKUPS, "skipped")?["spec"]["storage"].take();
    ensure!(storage["passphraseSecret"] == "backup-passphrase", "the schedule's passphrase is missing: {storage}");
    context.kube.run(&["delete", SCHEDULES, "--all"])?;
    context.kube.run(&["delete", CLUSTERS, CLUSTER])?;

    context.step(&page.run(context, "Restore a Backup")?);
    check_restored_once(context)
}

fn shell(context: &Context<'_>, script: &str) -> Result<String> {
    process::run(&mut context.environment.shell(context.kube.namespace(), script), None)
}

fn fails(context: &Context<'_>, command: &str, expected: &str) -> Result<()> {
    let output = shell(context, &format!("! {command} 2>&1"))?;
    context.step(&format!("$ {command}\n{output}"));
    ensure!(output.contains(expected), "the output lacks `{expected}`");
    Ok(())
}

/// The operator starts without the definitions of backups and forms a Cluster. It gets them later, without a restart.
fn form_without_definitions(context: &Context<'_>) -> Result<()> {
    let operator = context.installation.kubectl();
    operator.run(&["delete", "crd", BACKUPS, SCHEDULES])?;
    let restarted = operator.run(&["delete", "pods", "--selector", context.installation.operator_labels()]);
    let formed = restarted.and_then(|_| Fixture::apply(context)).and_then(|_| shell(context, "kubectl coterie status"));
    formed.and(context.installation.install(&[]))?;
    operator.run(&["wait", "--for=condition=Established", "crd", BACKUPS, SCHEDULES]).map(drop)
}

/// Creates a schedule whose first backup fails, and waits until it reports the command's message.
pub(super) fn schedule_failing(context: &Context<'_>) -> Result<()> {
    let spec = json!({
        "clusterRef": {"name": CLUSTER}, "schedule": "@yearly", "immediate": true,
        "storage": {"claimName": "broken", "passphraseSecret": "missing"},
    });
    context.kube.apply(&manifests::claim("broken"))?;
    context.kube.apply(&manifests::object(manifests::API_VERSION, "ScheduledBackup", "broken", spec))?;
    let message = context.kube.wait_event(("ScheduledBackup", "broken"), "BackupFailed", READY_TIMEOUT)?;
    ensure!(message.contains("/secrets/missing/passphrase"), "the event does not name the Secret: {message}");
    Ok(())
}

/// Evicts the pod of a backup while it waits for its claim.
fn check_evicted_job(context: &Context<'_>) -> Result<()> {
    context.kube.apply(&manifests::backup("evicted", CLUSTER, "late"))?;
    let pod = poll::until("the Job's pod", READY_TIMEOUT, || {
        let mut pods = context.kube.pods("coterie.dev/role=backup")?.into_iter();
        pods.find(|pod| pod.name.starts_with("evicted-")).context("there is none")
    })?;
    context.kube.evict(&pod.name)?;

    context.kube.apply(&manifests::claim("late"))?;
    context.kube.wait_condition((BACKUPS, "evicted"), "Complete", "True", READY_TIMEOUT)?;
    context.step("a backup completed although its first pod was evicted");
    context.kube.run(&["delete", BACKUPS, "evicted"]).map(drop)
}

/// Returns the files that the Backups name.
fn files(context: &Context<'_>) -> Result<BTreeSet<String>> {
    Ok(context
        .kube
        .list(BACKUPS, "")?
        .iter()
        .filter_map(|it| it["status"]["file"].as_str().map(str::to_owned))
        .collect())
}

/// The schedule's second backup replaces its first, as an object and as a file, and spares the one that was taken by hand.
fn check_retention(context: &Context<'_>) -> Result<()> {
    let (kube, before) = (&context.kube, files(context)?);
    kube.patch(SCHEDULES, "nightly", &json!({"spec": {"schedule": "* * * * *", "keep": 1}}))?;
    poll::until("a second scheduled backup", READY_TIMEOUT, || {
        files(context)?.difference(&before).next().map(drop).context("there is none")
    })?;
    kube.patch(SCHEDULES, "nightly", &json!({"spec": {"suspend": true}}))?;
    kube.wait_event(("ScheduledBackup", "nightly"), "Suspended", READY_TIMEOUT)?;
    poll::until("old Backups, Jobs and their certificates to be deleted", READY_TIMEOUT, || {
        let (backups, left) =
            (kube.list(BACKUPS, "")?.len(), kube.list("jobs,pods,secrets", "coterie.dev/role=backup")?.len());
        ensure!((backups, left) == (2, 0), "there are {backups} Backups and {left} objects of Jobs");
        Ok(())
    })?;
    let listing = run_on_backups(context, &["/coterie", "inspect", "/backups/orders"])?;
    context.step(&format!("after retention:\n{}{listing}", kube.run(&["get", BACKUPS])?));
    let stored: BTreeSet<_> = listing
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("/backups/orders/"))
        .map(str::to_owned)
        .collect();
    ensure!(stored == files(context)?, "the files differ from the Backups");
    Ok(())
}

/// Runs a command in a pod that has the claim `backups` at /backups, and returns its output.
pub(super) fn run_on_backups(context: &Context<'_>, command: &[&str]) -> Result<String> {
    let kube = &context.kube;
    let mut pod = manifests::application_pod("reader", context.installation.image());
    let spec = &mut pod["spec"];
    spec["restartPolicy"] = json!("Never");
    spec["volumes"] = json!([{"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}]);
    spec["containers"][0]["volumeMounts"] = json!([{"name": "backups", "mountPath": "/backups"}]);
    spec["containers"][0]["command"] = json!(command);
    kube.apply(&pod)?;

    let ended = kube.run(&["wait", "pod/reader", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=2m"]);
    let log = kube.run(&["logs", "reader"]);
    kube.run(&["delete", "pod/reader"]).and(ended).with_context(|| format!("the log is {log:?}"))?;
    log
}

/// A restored Cluster that is created again over its volumes keeps what was written since.
fn check_restored_once(context: &Context<'_>) -> Result<()> {
    let (kube, pod) = (&context.kube, format!("{TRIAL}-0"));
    let api = Api::open(kube, &pod)?;
    api.request("GET", ENTRY, None)?.ok()?;
    api.request("PUT", LATER_ENTRY, Some(&json!("value")))?.ok()?;
    kube.patch(CLUSTERS, TRIAL, &json!({"spec": {"bootstrap": null}}))?;
    kube.run(&["delete", CLUSTERS, TRIAL, "--cascade=foreground"])?;
    let manifest = crate::environment::repository()?.join("examples/manifests/cluster-trial.yaml");
    let skipped = format!("kubectl coterie restore skipped -f '{}'", manifest.display());
    fails(context, &skipped, "without a file (Skipped)")?;
    let again = format!("kubectl coterie restore before-upgrade --timeline 1 --timeout 3m -f '{}'", manifest.display());
    fails(context, &again, "already hold data")?;
    Api::open(kube, &pod)?.request("GET", LATER_ENTRY, None)?.ok().map(drop)
}
