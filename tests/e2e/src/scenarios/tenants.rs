//! Several namespaces on one Cluster.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{clients, examples};
use crate::api::Api;
use crate::context::{Context, LABEL};
use crate::fixture::{
    CLUSTERS, PARTITION_GROUP_KIND, PARTITION_GROUPS, READY_TIMEOUT, patch_spec, wait_problem, wait_ready,
};
use crate::http::Response;
use crate::kube::Kubectl;
use crate::manifests::{self, CLUSTER, GROUP};
use crate::page::Page;
use crate::poll;

pub(super) mod life;

const ENTRY: &str = "/v1/maps/orders/entries/17";
const TASKS: &str = "/v1/groups/workers/queues/mail/tasks";
/// The query that addresses production's names from any namespace.
const IN_PRODUCTION: &str = "partition-group=production";

/// One pod's view of the Cluster.
struct Caller<'a> {
    context: &'a Context<'a>,
    kube: Kubectl,
    api: Api,
}

impl<'a> Caller<'a> {
    /// Connects to the pod of a Deployment, once that is ready.
    fn of(context: &'a Context<'a>, kube: &Kubectl, app: &str) -> Result<Self> {
        let pod = poll::until(&format!("{app} of {} to be ready", kube.namespace()), READY_TIMEOUT, || {
            kube.pods(&format!("app={app}"))?.into_iter().find(|pod| pod.ready).context("no pod is ready")
        })?;
        Ok(Self { context, kube: kube.clone(), api: Api::open(kube, &pod.name)? })
    }

    fn sidecar(&self) -> String {
        format!("{}.{}", self.api.pod(), self.kube.namespace())
    }

    fn call(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
        self.api.request(method, path, body)?.ok().with_context(|| format!("{method} {path} at {}", self.sidecar()))
    }

    /// Returns the members' audit lines that name this pod.
    fn audit_lines(&self) -> Result<Vec<String>> {
        let log = self.context.kube.run(&["logs", "-l", "coterie.dev/role=member", "-c", "coterie", "--tail=-1"])?;
        Ok(log
            .lines()
            .filter(|line| line.contains("audit: ") && line.contains(&self.sidecar()))
            .map(str::to_owned)
            .collect())
    }

    /// Sends a request for production's names, and prints the response and the audit line of this event.
    fn audited(&self, event: &str, method: &str, path: &str, body: Option<&Value>) -> Result<Response> {
        let before = self.audit_lines()?;
        let separator = if path.contains('?') { '&' } else { '?' };
        let response = self.api.request(method, &format!("{path}{separator}{IN_PRODUCTION}"), body)?;
        self.context.step(&format!("  {method} {path}: {} {}", response.status, response.body));

        // One request can cause several calls. A refusal names the action of the last.
        let denied = response.body["detail"].as_str().and_then(|it| it.split_once("may not ")?.1.split_once(" in "));
        let action = denied.map_or("", |(action, _)| action);
        let line = poll::until("the audit line", READY_TIMEOUT, || {
            self.audit_lines()?
                .into_iter()
                .find(|line| line.contains(event) && line.contains(action) && !before.contains(line))
                .context("none is new")
        })?;
        self.context.step(&format!("  {line}"));
        Ok(response)
    }

    fn assert_denied(&self, what: &str, method: &str, path: &str, body: Option<&Value>) -> Result<()> {
        self.context.step(what);
        let Response { status, body } = self.audited("call denied", method, path, body)?;
        let names_fix =
            ["forbidden", self.kube.namespace(), "spec.clients"].iter().all(|it| body.to_string().contains(it));
        ensure!(status == 403 && names_fix, "{what}: {status} {body}");
        Ok(())
    }
}

/// Returns a Deployment of the example application, and its ServiceAccount of the same name.
fn workload(context: &Context<'_>, name: &str) -> String {
    let mut spec = manifests::client_pod(name, context.installation.image())["spec"].take();
    spec["serviceAccountName"] = name.into();
    let labels = json!({"app": name, "coterie.dev/inject": format!("shared.{}", context.kube.namespace())});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
        "spec": {"selector": {"matchLabels": {"app": name}}, "template": {"metadata": {"labels": labels}, "spec": spec}},
    });
    format!("{}\n{deployment}", json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}}))
}

fn wait_group_ready(context: &Context<'_>, group: &str) -> Result<()> {
    context.kube.wait_ready(PARTITION_GROUPS, group)
}

/// Waits until a condition of a PartitionGroup, and an event, report a problem with this reason.
fn wait_group_reason(context: &Context<'_>, group: &str, condition: &str, reason: &str) -> Result<()> {
    wait_problem(context, (PARTITION_GROUP_KIND, group), condition, reason, READY_TIMEOUT).map(drop)
}

fn patch_group(context: &Context<'_>, group: &str, spec: Value) -> Result<()> {
    context.kube.patch(PARTITION_GROUPS, group, &json!({"spec": spec}))
}

pub(super) fn tenants(context: &Context<'_>) -> Result<()> {
    with_namespaces(context, "e2e", share_a_cluster)
}

/// Runs `steps` with the namespaces of production and staging. Each scenario has its own prefix for their names.
fn with_namespaces(
    context: &Context<'_>,
    prefix: &str,
    steps: fn(&Context<'_>, &Kubectl, &Kubectl) -> Result<()>,
) -> Result<()> {
    let [production, staging] =
        ["production", "staging"].map(|name| context.kube.namespaced(&format!("{prefix}-{name}")));
    for kube in [&production, &staging] {
        kube.create_namespace(json!({LABEL: "tenants"}))?;
    }

    let result = steps(context, &production, &staging);
    let deleted = context.kube.run(&["delete", "namespace", production.namespace(), staging.namespace()]);
    result.and(deleted.map(drop))
}

fn share_a_cluster(context: &Context<'_>, production: &Kubectl, staging: &Kubectl) -> Result<()> {
    context.step("the Cluster, its PartitionGroups and the Deployments are applied at once");
    let manifest = examples::read_example(context, "tenants.yaml")?
        .replace("{namespace: ", "{namespace: e2e-")
        .replace("[production, staging]", "[e2e-production, e2e-staging]");
    context.kube.apply(&manifest)?;
    let workloads = [(production, "web"), (production, "on-call"), (staging, "web"), (staging, "dashboard")];
    for (kube, name) in workloads {
        kube.apply(&workload(context, name))?;
    }

    let page = Page::read("docs/operations/tenants.md")?;
    page.run(context, "Give each namespace its own names")?;
    let [production, on_call, staging, dashboard] = workloads.map(|(kube, name)| Caller::of(context, kube, name));
    let (production, staging) = (&production?, &staging?);

    same_names(context, production, staging)?;
    rights(context, [production, &on_call?, staging, &dashboard?])?;
    ensure!(page.run(context, "Find out who did it")?.contains(&staging.sidecar()), "the page finds no audit line");
    quotas(context, production, staging)?;
    withdrawal(context, staging)
}

fn same_names(context: &Context<'_>, production: &Caller<'_>, staging: &Caller<'_>) -> Result<()> {
    for tenant in [production, staging] {
        let namespace = tenant.kube.namespace();
        let leader = poll::until("a leader among the namespace's two pods", READY_TIMEOUT, || {
            let group = tenant.api.group(GROUP)?;
            ensure!(group.members.len() == 2 && group.members.iter().all(|it| it.ends_with(namespace)), "{group:?}");
            group.leader.context("the group has no leader")
        })?;

        tenant.call("PUT", &format!("{ENTRY}?if-absent=true"), Some(&json!(namespace)))?;
        tenant.call("POST", TASKS, Some(&json!(namespace)))?;
        let job =
            ["/coterie", "lead", "nightly", "--once", "today", "--", "/coterie", "map", "add", "runs", "count", "1"];
        tenant.kube.run(&[&["exec", tenant.api.pod(), "-c", "app", "--"], &job[..]].concat())?;
        context.step(&format!("{namespace}: {leader} leads `{GROUP}`"));
    }

    for tenant in [production, staging] {
        ensure!(tenant.call("GET", ENTRY, None)? == tenant.kube.namespace(), "the entry is the other's");
        ensure!(tenant.call("GET", "/v1/maps/runs/entries/count", None)? == 1, "the job has not run once");
    }
    context.step("each has its own map `orders`, and has run its own `lead nightly --once today`");
    Ok(())
}

fn rights(context: &Context<'_>, [production, on_call, staging, dashboard]: [&Caller<'_>; 4]) -> Result<()> {
    const RELEASE: &str = "/v1/locks/migrate/release";
    let acquire = |caller: &Caller<'_>| {
        let held = caller.call("POST", "/v1/locks/migrate/acquire", Some(&json!({"ttl_ms": 600_000})))?;
        anyhow::Ok(json!({"token": held["token"]}))
    };
    let token = acquire(production)?;
    acquire(staging)?;

    staging.assert_denied("staging reads production's map", "GET", ENTRY, None)?;
    staging.assert_denied("staging drops it", "DELETE", "/v1/maps/orders?confirm=orders", None)?;
    staging.assert_denied("staging consumes production's task", "GET", TASKS, None)?;
    staging.assert_denied("staging releases production's lock", "POST", RELEASE, Some(&token))?;
    staging.assert_denied(
        "staging deletes production's group",
        "DELETE",
        "/v1/groups/workers?confirm=workers",
        None,
    )?;
    let listed = staging.call("GET", "/v1/maps", None)?.to_string();
    ensure!(listed.contains("orders") && !listed.contains("production"), "staging lists {listed}");

    dashboard.call("GET", &format!("{ENTRY}?{IN_PRODUCTION}"), None)?;
    dashboard.assert_denied(
        "staging's dashboard reads production's map, then writes",
        "PUT",
        ENTRY,
        Some(&json!(0)),
    )?;
    production.assert_denied(
        "production's application drops its own map",
        "DELETE",
        "/v1/maps/orders?confirm=orders",
        None,
    )?;

    ensure!(production.call("GET", ENTRY, None)? == production.kube.namespace(), "the entry has changed");
    ensure!(production.call("GET", "/v1/groups/workers/queues/mail", None)?["ready"] == "1", "the task is gone");
    ensure!(production.call("GET", "/v1/locks/migrate", None)?["token"] == token["token"], "the lock has passed on");

    context.step("production has lost nothing; its on-call pod releases the lock and drops the map");
    on_call.audited("destructive call", "POST", RELEASE, Some(&token))?.ok()?;
    on_call.audited("destructive call", "DELETE", "/v1/maps/orders?confirm=orders", None)?.ok().map(drop)
}

fn quotas(context: &Context<'_>, production: &Caller<'_>, staging: &Caller<'_>) -> Result<()> {
    const WRITES_MAX: usize = 200;
    let refusal =
        patch_group(context, "staging", json!({"quota": {"memory": "1MB"}})).err().context("1MB is accepted")?;
    ensure!(format!("{refusal:#}").contains("write it like 32Mi"), "{refusal:#}");
    patch_group(context, "staging", json!({"quota": {"memory": 1 << 20, "names": 10, "clientSidecars": 2}}))?;
    wait_group_ready(context, "staging")?;

    let fill = |field: &str, path: fn(usize) -> String, value: Value| {
        context.step(&format!("staging fills its {field}"));
        let mut responses = (0..WRITES_MAX).map(|index| staging.api.request("PUT", &path(index), Some(&value)));
        let refused =
            responses.find(|it| !it.as_ref().is_ok_and(|it| it.status == 200)).context("no write is refused")??;
        context.step(&format!("  {} {}", refused.status, refused.body));
        ensure!(refused.body.to_string().contains(field), "the refusal does not name {field}");
        production.call("PUT", &path(0), Some(&value)).map(drop)
    };
    fill("quota.memory", |index| format!("/v1/maps/blobs/entries/{index}"), json!("x".repeat(64 * 1024)))?;
    let usage = poll::until("the status to show the usage", READY_TIMEOUT, || {
        let usage = context.kube.get(PARTITION_GROUPS, "staging")?["status"]["usage"].take();
        ensure!(usage["memoryBytes"].as_u64() > Some(900_000) && usage["clientSidecars"] == 2, "it is {usage}");
        Ok(usage)
    })?;
    wait_group_reason(context, "staging", "Warning", "QuotaFillingUp")?;
    context.kube.wait_ready(CLUSTERS, "shared")?;
    context.step(&format!("  status.usage is {usage}; production writes, and the Cluster is Ready"));

    staging.call("DELETE", "/v1/maps/blobs?confirm=blobs", None)?;
    poll::until("staging to write after the deletion", READY_TIMEOUT, || staging.call("PUT", ENTRY, Some(&json!(1))))?;
    fill("quota.names", |index| format!("/v1/maps/job-{index}/entries/k"), json!(1))?;

    context.step("staging starts a third pod");
    staging.kube.apply(&workload(context, "third"))?;
    let line = poll::until("its sidecar to be refused", READY_TIMEOUT, || {
        let log = staging.kube.run(&["logs", "deployment/third", "-c", "coterie"])?;
        log.lines().find(|line| line.contains("quota.clientSidecars")).map(str::to_owned).context(log.clone())
    })?;
    context.step(&format!("  {line}"));
    patch_group(context, "staging", json!({"quota": {"clientSidecars": 3}}))?;
    Caller::of(context, &staging.kube, "third").map(drop)
}

fn withdrawal(context: &Context<'_>, staging: &Caller<'_>) -> Result<()> {
    let rules = context.kube.get(PARTITION_GROUPS, "staging")?["spec"]["clients"].take();
    context.step("staging's rule is removed while the Cluster's spec is invalid, and then the whole field");
    let set_windows =
        |windows: Value| context.kube.patch(CLUSTERS, "shared", &json!({"spec": {"maintenanceWindows": windows}}));
    set_windows(json!([{"schedule": "0 2 * * SAT", "durationMinutes": 60, "timeZone": "Europe/Munich"}]))?;
    context.kube.wait_condition((CLUSTERS, "shared"), "Ready", "False", READY_TIMEOUT)?;
    patch_group(context, "staging", json!({"clients": []}))?;
    let is_denied = || {
        let response = staging.api.request("GET", ENTRY, None)?;
        ensure!(response.status == 403, "{response:?}");
        Ok(())
    };
    poll::until("staging to be denied", READY_TIMEOUT, is_denied)?;
    wait_group_ready(context, "staging")?;
    set_windows(Value::Null)?;
    context.kube.wait_ready(CLUSTERS, "shared")?;

    patch_group(context, "staging", json!({"clients": null}))?;
    wait_group_reason(context, "staging", "Ready", "InvalidSpec")?;
    is_denied()?;

    patch_group(context, "staging", json!({"clients": rules}))?;
    let kept = poll::until("staging to read again", READY_TIMEOUT, || staging.call("GET", ENTRY, None))?;
    ensure!(kept == 1, "the entry is {kept}");
    context.step("with the rule restored, the same sidecar reads its data again");
    Ok(())
}

pub(super) fn tenants_added_later(context: &Context<'_>) -> Result<()> {
    const PREVIOUS_RELEASE: u32 = 13;
    let kube = &context.kube;
    let pod = |name: &str| manifests::client_pod(name, context.installation.image());
    let apply_group = |name: &str, clients: Value| {
        let mut group = manifests::partition_group(name, CLUSTER);
        group["spec"] = json!({"clusterRef": {"name": CLUSTER}, "type": "Raft", "replicas": 1, "clients": clients});
        kube.apply(&group)
    };
    let assert_joins = |pod: &str, expected: &str| {
        let group = poll::until("the application to join", READY_TIMEOUT, || Api::open(kube, pod)?.group(GROUP))?;
        ensure!(group.raw["partition_group"] == expected, "{pod} sees {}", group.raw);
        context.step(&format!("  the pod {pod} uses `{expected}`"));
        Ok(())
    };

    let mut cluster = manifests::single_member(CLUSTER);
    cluster["spec"]["sidecar"] = json!({"maxMachineVersion": PREVIOUS_RELEASE});
    kube.apply(&cluster)?;
    wait_ready(context)?;
    clients::start(context, &pod("first"))?;
    clients::put(context, "first")?;
    clients::back_up(context, CLUSTER)?;

    context.step("rules are applied at the previous machine version, and a new pod starts");
    apply_group("team", json!([{"namespace": kube.namespace(), "default": true}]))?;
    wait_group_reason(context, "team", "Ready", "DefaultHeld")?;
    kube.apply(&pod("second"))?;

    context.step("the members are upgraded while a pod of the namespace runs");
    patch_spec(context, json!({"sidecar": {"maxMachineVersion": null}}))?;
    wait_group_reason(context, "team", "Ready", "DefaultHeld")?;
    assert_joins("first", "raft")?;
    assert_joins("second", "raft")?;

    context.step("all its pods stop, and the namespace is moved");
    kube.run(&["delete", "pod", "first", "second"])?;
    kube.run(&["annotate", PARTITION_GROUPS, "team", &format!("coterie.dev/move-namespaces={}", kube.namespace())])?;
    wait_group_ready(context, "team")?;
    clients::start(context, &pod("third"))?;
    assert_joins("third", "team")?;

    apply_group("raft", json!([]))?;
    wait_group_ready(context, "raft")?;
    restore_older_backup(context, "third")?;
    assert_joins("third", "team")
}

/// Restores a backup in which `raft` is open, while a client keeps trying to read it.
fn restore_older_backup(context: &Context<'_>, client: &str) -> Result<()> {
    const SAVED: &str = "/v1/maps/m/entries/k?partition-group=raft";
    let kube = &context.kube;
    context.step("`raft` is closed, and a new Cluster restores the backup from before any rule");
    kube.run(&["delete", CLUSTERS, CLUSTER, "--cascade=foreground"])?;
    kube.run(&["delete", "pvc", "--selector=coterie.dev/cluster"])?;
    let mut cluster = manifests::single_member(CLUSTER);
    cluster["spec"]["bootstrap"] = json!({"backup": {"name": "saved"}});
    kube.apply(&cluster)?;

    // The sidecar restarts for the new Cluster, which ends a forwarded port.
    let first = poll::until("the client's first answer", 2 * READY_TIMEOUT, || {
        let response = Api::open(kube, client)?.request("GET", SAVED, None)?;
        ensure!([200, 403].contains(&response.status), "{response:?}");
        Ok(response)
    })?;
    context.step(&format!("  {} {}", first.status, first.body));
    ensure!(first.status == 403, "the restored group was open");

    wait_ready(context)?;
    let saved = Api::open(kube, &format!("{CLUSTER}-0"))?.request("GET", SAVED, None)?.ok()?;
    ensure!(saved == "v", "a member reads {saved}");
    Ok(())
}
