//! One tenant from its first day to its removal and return, beside a neighbour that must not notice.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use super::{Caller, ENTRY, wait_group_ready, wait_group_reason, with_namespaces, workload};
use crate::api::{self, Api};
use crate::context::Context;
use crate::fixture::{BACKUPS, CLUSTERS, PARTITION_GROUPS, READY_TIMEOUT};
use crate::kube::Kubectl;
use crate::manifests::{self, GROUP};
use crate::page::Page;
use crate::{poll, process};

/// The neighbour's entry, which a removed tenant tries to overwrite.
const SETTING: &str = "/v1/maps/settings/entries/database";
const WRITE_INTERVAL: Duration = Duration::from_millis(200);

pub(in crate::scenarios) fn tenant_life(context: &Context<'_>) -> Result<()> {
    with_namespaces(context, "e2e-life", beside_a_neighbour)
}

fn beside_a_neighbour(context: &Context<'_>, production: &Kubectl, staging: &Kubectl) -> Result<()> {
    let mut cluster = manifests::single_member("shared");
    cluster["spec"]["clients"] = json!({"namespaces": [production.namespace(), staging.namespace()]});
    context.kube.apply(&cluster)?;
    context.kube.wait_ready(CLUSTERS, "shared")?;

    production.apply(&workload(context, "web"))?;
    let neighbour = Caller::of(context, production, "web")?;
    let leadership = || neighbour.api.group(GROUP).and_then(|it| Ok((it.term, it.leader.context("nobody leads")?)));
    let led = poll::until("production to lead", READY_TIMEOUT, leadership)?;
    let lock = neighbour.call("POST", "/v1/locks/migrate/acquire", Some(&json!({"ttl_ms": 600_000})))?;
    neighbour.call("PUT", SETTING, Some(&json!("production")))?;

    let pod = neighbour.api.pod();
    let writes = std::thread::scope(|scope| {
        let (running, stopped) = mpsc::channel();
        let writer = scope.spawn(move || write_until(&Api::open(production, pod)?, &stopped));
        live(&mut Tenant { context, kube: staging, term: 0, token: 0 })?;
        delist(context, production, staging)?;
        drop(running);
        writer.join().map_err(|_| anyhow!("the writer panicked"))?
    })?;

    let export = production.run(&["exec", pod, "-c", "app", "--", "/coterie", "map", "export", "log"])?;
    let kept = export.lines().filter(|line| line.contains(r#""key":"#)).count();
    ensure!(writes > 0 && kept == writes, "production has {kept} of its {writes} writes");
    ensure!(neighbour.call("GET", SETTING, None)? == "production", "production's entry is overwritten");
    ensure!(
        neighbour.call("GET", "/v1/locks/migrate", None)?["token"] == lock["token"],
        "production has lost its lock"
    );
    ensure!(leadership()? == led, "production has lost its leadership");
    context.step(&format!("production has its lock, its term {} and all {writes} writes, of which none failed", led.0));
    Ok(())
}

/// Writes new entries until the sender is dropped, and returns their number.
fn write_until(api: &Api, stopped: &mpsc::Receiver<()>) -> Result<usize> {
    let mut writes = 0;
    while stopped.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        api.request("PUT", &format!("/v1/maps/log/entries/{writes}"), Some(&json!(writes)))?.ok()?;
        writes += 1;
    }
    Ok(writes)
}

/// The namespace of staging, with the last term and token that its pods have had.
struct Tenant<'a> {
    context: &'a Context<'a>,
    kube: &'a Kubectl,
    term: u64,
    token: u64,
}

impl<'a> Tenant<'a> {
    fn add(&self) -> Result<()> {
        let mut group = manifests::partition_group("staging", "shared");
        group["spec"] = json!({
            "clusterRef": {"name": "shared"}, "type": "Raft", "replicas": 1, "deletionPolicy": "Delete",
            "clients": [{"namespace": self.kube.namespace(), "default": true, "access": "Administer"}],
            "quota": {"memory": "1Mi"},
        });
        self.context.kube.apply(&group).map(drop)
    }

    fn stop(&self) -> Result<()> {
        self.kube.run(&["delete", "deployment", "web", "--cascade=foreground", "--ignore-not-found"]).map(drop)
    }

    /// Replaces the namespace's only pod, and checks that the new one uses `group` with a higher term and token.
    fn next_pod(&mut self, group: &str) -> Result<Caller<'a>> {
        self.stop()?;
        self.kube.apply(&workload(self.context, "web"))?;
        let pod = Caller::of(self.context, self.kube, "web")?;

        let lead = ["/coterie", "lead", "billing", "--", "/coterie", "--version"];
        self.kube.run(&[&["exec", pod.api.pod(), "-c", "app", "--"], &lead[..]].concat())?;
        let billing = pod.api.group("billing")?;
        let held = pod.call("POST", "/v1/locks/billing/acquire", Some(&json!({})))?;
        pod.call("POST", "/v1/locks/billing/release", Some(&json!({"token": held["token"]})))?;

        let (term, token) = (billing.term, api::number(&held["token"]).context("no token")?);
        self.context
            .step(&format!("  its pod uses {}, with term {term} and token {token}", billing.raw["partition_group"]));
        ensure!(billing.raw["partition_group"] == group, "it should use `{group}`");
        ensure!(term > self.term && token > self.token, "it had term {} and token {}", self.term, self.token);
        (self.term, self.token) = (term, token);
        Ok(pod)
    }
}

fn live(tenant: &mut Tenant<'_>) -> Result<()> {
    let context = tenant.context;
    context.step("staging shares production's partition group");
    tenant.next_pod("raft")?.call("PUT", ENTRY, Some(&json!("paid")))?;

    context.step("it is added as a tenant, and its only pod is replaced");
    tenant.add()?;
    wait_group_reason(context, "staging", "Ready", "DefaultHeld")?;
    assert_has_order(&tenant.next_pod("raft")?)?;

    context.step("it is moved with its data");
    tenant.stop()?;
    let mut shell = Page::read("docs/operations/tenants.md")?.shell(context, "Move a running namespace")?;
    process::run(shell.env("TEAM_NAMESPACE", tenant.kube.namespace()), None)?;
    let pod = tenant.next_pod("staging")?;
    assert_has_order(&pod)?;
    let annotations = context.kube.get(PARTITION_GROUPS, "staging")?["metadata"]["annotations"].take();
    ensure!(annotations["coterie.dev/move-namespaces"].is_null(), "the request outlasts the move");

    fill(&pod)?;
    restore_orders(&pod)?;
    remove(tenant, &pod)?;

    context.step("it is added again");
    tenant.add()?;
    wait_group_ready(context, "staging")?;
    let response = tenant.next_pod("staging")?.api.request("GET", ENTRY, None)?;
    ensure!(response.status == 404, "the new group is not empty: {response:?}");
    Ok(())
}

/// Takes staging off the Cluster's list while its pod runs with a valid certificate.
fn delist(context: &Context<'_>, production: &Kubectl, staging: &Kubectl) -> Result<()> {
    context.step("its namespace leaves the Cluster's list");
    let pod = Caller::of(context, staging, "web")?;
    pod.call("PUT", ENTRY, Some(&json!("paid")))?;

    context.kube.patch(CLUSTERS, "shared", &json!({"spec": {"clients": {"namespaces": [production.namespace()]}}}))?;
    poll::until("the running pod to lose its access", READY_TIMEOUT, || {
        let response = Api::open(staging, pod.api.pod())?.request("GET", ENTRY, None)?;
        let is_denied = response.status == 403 && response.body.to_string().contains("spec.clients.namespaces");
        ensure!(is_denied, "it gets {response:?}");
        Ok(())
    })
}

fn assert_has_order(pod: &Caller<'_>) -> Result<()> {
    let order = pod.call("GET", ENTRY, None)?;
    ensure!(order == "paid", "the order is {order}");
    Ok(())
}

fn fill(pod: &Caller<'_>) -> Result<()> {
    const WRITES_MAX: usize = 200;
    pod.context.step("it fills its quota");
    let value = json!("x".repeat(64 * 1024));
    let write = |index| pod.api.request("PUT", &format!("/v1/maps/blobs/entries/{index}"), Some(&value));
    let refused = (0..WRITES_MAX).map(write).find(|it| !it.as_ref().is_ok_and(|it| it.status == 200));
    let refused = refused.context("no write is refused")??;
    pod.context.step(&format!("  {} {}", refused.status, refused.body));
    ensure!(refused.body.to_string().contains("quota.memory"), "the refusal does not name the quota");
    pod.call("DELETE", "/v1/maps/blobs?confirm=blobs", None).map(drop)
}

fn restore_orders(pod: &Caller<'_>) -> Result<()> {
    let (context, kube) = (pod.context, &pod.context.kube);
    context.step("it drops a map, and gets it back from a backup");
    super::clients::back_up(context, "shared")?;
    pod.call("DELETE", "/v1/maps/orders?confirm=orders", None)?;

    let backup = kube.get(BACKUPS, "saved")?;
    let file = format!("/backups/{}", backup["status"]["file"].as_str().context("the Backup names no file")?);
    let export = ["/coterie", "map", "export", "orders", "--partition-group", "staging", "--backup", file.as_str()];
    let log = crate::scenarios::backups::run_on_backups(context, &export)?;

    let lines: String = log.split_inclusive('\n').filter(|line| line.starts_with('{')).collect();
    let import = ["exec", "-i", pod.api.pod(), "-c", "app", "--", "/coterie", "map", "import", "orders"];
    context.step(&format!("  {}", process::run(&mut pod.kube.command(&import), Some(&lines))?.trim()));
    assert_has_order(pod)
}

fn remove(tenant: &Tenant<'_>, running: &Caller<'_>) -> Result<()> {
    let Tenant { context, kube, .. } = tenant;
    let until_denied = |pod: &str| {
        let denial = poll::until("the pod to be denied", READY_TIMEOUT, || {
            let response = Api::open(kube, pod)?.request("PUT", SETTING, Some(&json!("staging")))?;
            ensure!(response.status == 403, "{response:?}");
            Ok(response.body)
        })?;
        context.step(&format!("  {pod}: 403 {}", denial["detail"]));
        anyhow::Ok(())
    };

    context.step("it is removed, and its running pod and its next one write production's entry");
    context.kube.run(&["delete", PARTITION_GROUPS, "staging"])?;
    until_denied(running.api.pod())?;

    tenant.stop()?;
    kube.apply(&workload(context, "web"))?;
    let next = poll::until("the next pod", READY_TIMEOUT, || kube.pods("app=web")?.pop().context("there is none"))?;
    until_denied(&next.name)
}
