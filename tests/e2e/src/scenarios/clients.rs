//! Pods of other workloads, with an injected client sidecar.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::api::Api;
use crate::context::Context;
use crate::fixture::{self, BACKUPS, CLUSTERS, READY_TIMEOUT, patch_spec, wait_ready, wait_reason};
use crate::kube::Kubectl;
use crate::manifests::{self, CLUSTER};
use crate::page::Page;
use crate::poll::{self, seconds};
use crate::process;

pub(super) fn create_cluster(context: &Context<'_>) -> Result<()> {
    context.kube.apply(&manifests::single_member(CLUSTER))?;
    wait_ready(context)
}

fn client_pod(context: &Context<'_>, name: &str) -> Value {
    manifests::client_pod(name, context.installation.image())
}

/// Returns a pod for another namespace that uses the Cluster of this one.
pub(super) fn tenant_pod(context: &Context<'_>, name: &str) -> Value {
    let mut pod = client_pod(context, name);
    pod["metadata"]["labels"]["coterie.dev/inject"] = format!("{CLUSTER}.{}", context.kube.namespace()).into();
    pod
}

/// Creates a pod, and waits until it is ready.
pub(super) fn start(context: &Context<'_>, pod: &Value) -> Result<()> {
    context.kube.apply(pod)?;
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    context.kube.wait_ready("pod", name)
}

/// Writes an entry through a pod's sidecar.
pub(super) fn put(context: &Context<'_>, pod: &str) -> Result<()> {
    context.kube.run(&["exec", pod, "-c", "coterie", "--", "/coterie", "map", "put", "m", "k", "v"]).map(drop)
}

/// Takes the Backup `saved` to a new claim.
pub(super) fn back_up(context: &Context<'_>, cluster: &str) -> Result<()> {
    context.kube.apply(&manifests::claim("backups"))?;
    context.kube.apply(&manifests::backup("saved", cluster, "backups"))?;
    context.kube.wait_condition((BACKUPS, "saved"), "Complete", "True", READY_TIMEOUT).map(drop)
}

pub(super) fn client_admission(context: &Context<'_>) -> Result<()> {
    let kube = &context.kube;
    create_cluster(context)?;
    Page::read("docs/operations/capacity.md")?.run(context, "Raise the memory limit")?;
    let limits = json!({"limits": [{"type": "Container", "max": {"memory": "512Mi"}}]});
    kube.apply(&json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "team"}, "spec": limits}))?;
    let window = json!({"schedule": "0 2 * * SAT", "durationMinutes": 60, "timeZone": "Europe/Munich"});
    patch_spec(context, json!({"maintenanceWindows": [window]}))?;
    wait_reason(context, "Ready", "InvalidSpec")?;
    start(context, &client_pod(context, "web"))?;
    put(context, "web")?;

    let mut large = client_pod(context, "large");
    large["metadata"]["annotations"] = json!({"coterie.dev/sidecar-memory-limit": "2Gi"});
    let refusal = kube.apply(&large).err().context("a sidecar beyond the LimitRange is admitted")?;
    ensure!(format!("{refusal:#}").contains("spec.clients.resources"), "{refusal:#}");

    kube.run(&["create", "quota", "team", "--hard=limits.cpu=100"])?;
    let mut counted = client_pod(context, "counted");
    counted["spec"]["containers"][0]["resources"] = json!({"limits": {"cpu": "1"}});
    let refusal = poll::until("the API server's cache to have the quota", seconds(30), || {
        kube.run(&["delete", "pod", "counted", "--ignore-not-found"])?;
        kube.apply(&counted).err().context("a sidecar that the quota cannot count is admitted")
    })?;
    ensure!(format!("{refusal:#}").contains("spec.clients.resources.limits.cpu"), "{refusal:#}");
    kube.run(&["delete", "quota", "team"])?;

    patch_spec(context, json!({"security": {"apiTokenSecret": "missing"}}))?;
    kube.apply(&client_pod(context, "stuck"))?;
    let message = wait_reason(context, "ClientsNotReady", "ClientSidecarsFail")?;
    ensure!(message.contains("stuck") && message.contains("apiTokenSecret"), "{message}");
    let check = process::output(&mut context.environment.shell(kube.namespace(), "kubectl coterie check"), None)?;
    ensure!(String::from_utf8_lossy(&check.stdout).contains("FAIL  client-pods"), "{check:?}");

    kube.run(&["delete", "pod", "stuck"])?;
    kube.wait_condition((CLUSTERS, CLUSTER), "ClientsNotReady", "False", READY_TIMEOUT).map(drop)
}

pub(super) fn clients_after_restore(context: &Context<'_>) -> Result<()> {
    let kube = &context.kube;
    create_cluster(context)?;
    start(context, &client_pod(context, "web"))?;
    put(context, "web")?;
    back_up(context, CLUSTER)?;
    let container = fixture::container(kube, "web", "coterie")?;

    let plain = manifests::single_member(CLUSTER);
    let mut restored = plain.clone();
    restored["spec"]["bootstrap"] = json!({"backup": {"name": "saved"}});
    for (what, cluster, keeps_volume) in
        [("restored", &restored, false), ("on its volume", &plain, true), ("empty", &plain, false)]
    {
        kube.run(&["delete", CLUSTERS, CLUSTER, "--cascade=foreground"])?;
        if !keeps_volume {
            kube.run(&["delete", "pvc", "--selector=coterie.dev/cluster"])?;
        }
        kube.apply(cluster)?;
        kube.wait_ready("pod", &format!("{CLUSTER}-0"))?;

        // The next regular renewal is minutes away.
        let ready = Instant::now();
        poll::until("the client to write again", seconds(45), || put(context, "web"))?;
        context.measured(format!(
            "{what}: the client writes {:.1} s after the member is ready",
            ready.elapsed().as_secs_f64()
        ));
    }

    ensure!(fixture::container(kube, "web", "coterie")? == container, "the sidecar has waited for the kubelet");
    let log = kube.run(&["logs", "web", "-c", "coterie"])?;
    for line in ["certificate is not trusted", "certificate authority changed", "cluster was re-created, restarting"] {
        ensure!(log.contains(line), "the log lacks `{line}`: {log}");
    }
    Ok(())
}

pub(super) fn forced_release(context: &Context<'_>) -> Result<()> {
    create_cluster(context)?;
    let mut holder = client_pod(context, "holder");
    holder["spec"]["restartPolicy"] = "Never".into();
    holder["spec"]["containers"][0]["command"] = json!(["/coterie", "lock", "run", "migrate", "--", "/worker"]);
    start(context, &holder)?;

    let member = Api::open(&context.kube, &format!("{CLUSTER}-0"))?;
    let token = poll::until("the lock to be held", READY_TIMEOUT, || {
        let lock = member.request("GET", "/v1/locks/migrate", None)?.ok()?;
        ensure!(lock["sidecar"] == "holder", "the lock is {lock}");
        Ok(lock["token"].clone())
    })?;
    member.request("POST", "/v1/locks/migrate/release", Some(&json!({"token": token})))?.ok()?;

    // The pod ends when the former holder's command is stopped.
    context.kube.wait_field(("pod", "holder"), "/status/phase", json!("Failed"), seconds(60)).map(drop)
}

pub(super) fn operator_memory(context: &Context<'_>) -> Result<()> {
    const PODS: usize = 2_000;
    let restarts = || {
        let counts = "--output=jsonpath={.items[*].status.containerStatuses[*].restartCount}";
        context.installation.kubectl().run(&["get", "pods", "-l", context.installation.operator_labels(), counts])
    };
    create_cluster(context)?;
    let before = restarts()?;

    let variables: Vec<Value> =
        (0..30).map(|index| json!({"name": format!("SETTING_{index}"), "value": "on"})).collect();
    let gated = |index| {
        let mut pod = client_pod(context, &format!("queued-{index}"));
        pod["spec"]["schedulingGates"] = json!([{"name": "e2e.coterie.dev/held"}]);
        pod["spec"]["containers"][0]["env"] = json!(variables);
        pod
    };
    let list = json!({"apiVersion": "v1", "kind": "List", "items": (0..PODS).map(gated).collect::<Vec<_>>()});
    process::run(&mut context.kube.command(&["create", "--validate=false", "-f", "-"]), Some(&list.to_string()))?;

    // Another image makes the status count the clients.
    patch_spec(context, json!({"hibernated": true, "sidecar": {"image": "localhost/another"}}))?;
    context.kube.wait_field((CLUSTERS, CLUSTER), "/status/outdatedClients/count", json!(PODS), READY_TIMEOUT)?;
    ensure!(restarts()? == before, "the operator was restarted");
    Ok(())
}

/// Returns the pod as the API server would create it, and the warnings.
fn dry_run(kube: &Kubectl, pod: &Value) -> Result<(Value, String)> {
    let mut create = kube.command(&["create", "--dry-run=server", "--output=json", "-f", "-"]);
    let output = process::output(&mut create, Some(&pod.to_string()))?;
    let warnings = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{warnings}");
    Ok((serde_json::from_slice(&output.stdout)?, warnings))
}

pub(super) fn changed_client_pods(context: &Context<'_>) -> Result<()> {
    let kube = &context.kube;
    create_cluster(context)?;
    start(context, &client_pod(context, "web"))?;
    kube.run(&["debug", "web", "--copy-to=copy", "--profile=restricted", "--container=app", "--", "/worker"])?;
    kube.wait_ready("pod", "copy")?;
    put(context, "copy")?;

    let (mut meshed, _) = dry_run(kube, &client_pod(context, "meshed"))?;
    meshed["spec"]["containers"][0]["name"] = "istio-proxy".into();
    for (probe, path) in [("startupProbe", "startupz"), ("livenessProbe", "livez"), ("readinessProbe", "readyz")] {
        let through_proxy = json!({"path": format!("/app-health/coterie/{path}"), "port": 15020});
        meshed["spec"]["initContainers"][0][probe]["httpGet"] = through_proxy;
    }
    meshed["metadata"] = json!({"name": "meshed", "labels": meshed["metadata"]["labels"]});
    start(context, &meshed)?;

    let mut guaranteed = client_pod(context, "guaranteed");
    let amounts = json!({"cpu": "1", "memory": "128Mi"});
    guaranteed["spec"]["containers"][0]["resources"] = json!({"limits": amounts});
    let (_, warnings) = dry_run(kube, &guaranteed)?;
    ensure!(warnings.contains("spec.clients.resources"), "the warnings are `{warnings}`");
    patch_spec(context, json!({"clients": {"resources": {"requests": amounts, "limits": amounts}}}))?;
    let (pod, warnings) = dry_run(kube, &guaranteed)?;
    ensure!(pod["status"]["qosClass"] == "Guaranteed" && !warnings.contains("Burstable"), "{warnings} {pod}");
    Ok(())
}

pub(super) fn clients_after_reinstall(context: &Context<'_>) -> Result<()> {
    let team = Context::new(context.installation, "reinstall_team", None)?;
    reinstall_beside(context, &team.kube).and(team.clean_up())
}

fn reinstall_beside(context: &Context<'_>, team: &Kubectl) -> Result<()> {
    const WEBHOOKS: &str = "mutatingwebhookconfiguration/coterie-operator.coterie-system";
    create_cluster(context)?;
    patch_spec(context, json!({"clients": {"namespaces": ["*"]}, "security": {"certificateMinutes": 2}}))?;
    let pod = tenant_pod(context, "web");

    // The periodic checks of two operators cannot explain three repairs in this time.
    for _ in 0..3 {
        let removal = json!([{"op": "remove", "path": "/webhooks/0/clientConfig/caBundle"}]).to_string();
        team.run(&["patch", WEBHOOKS, "--type=json", "-p", &removal])?;
        team.run(&["wait", WEBHOOKS, "--for=jsonpath={.webhooks[0].clientConfig.caBundle}", "--timeout=8s"])?;
    }
    poll::until("the webhook to admit the client", seconds(30), || team.apply(&pod))?;
    team.wait_ready("pod", "web")?;

    let expiry = || {
        let metrics = team.run(&[
            "get",
            "--raw",
            &format!("/api/v1/namespaces/{}/pods/web:7302/proxy/metrics", team.namespace()),
        ])?;
        let line = metrics.lines().find(|line| line.starts_with("coterie_certificate_expiry_timestamp_seconds"));
        line.map(str::to_owned).context("the sidecar reports no certificate")
    };
    context.installation.uninstall()?;
    team.run(&["delete", "namespace", context.installation.namespace()])?;
    let before = expiry();
    context.installation.install(&[])?;

    let before = before?;
    poll::until("the client to renew its certificate", 2 * READY_TIMEOUT, || {
        ensure!(expiry()? != before, "it still has {before}");
        Ok(())
    })
}
