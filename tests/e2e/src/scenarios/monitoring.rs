//! The chart's monitoring bundle under a real Prometheus.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::reporting::while_cordoned;
use crate::api::{Api, items};
use crate::context::Context;
use crate::fixture::{CLUSTERS, Fixture, PARTITION_GROUPS, READY_TIMEOUT, container};
use crate::manifests::{CLUSTER, GROUP, partition_group_in_memory, sidecars_alone};
use crate::output;
use crate::page::Page;
use crate::poll::{self, seconds};
use crate::process;
use crate::prometheus::{self, Prometheus, text};

/// The alerts that wait for minutes. They wait 10 s here, and tests/monitoring checks their defaults.
const SHORTENED: [&str; 14] = [
    "CoterieBackupFailing",
    "CoterieClockWrong",
    "CoterieClusterUnavailable",
    "CoterieClusterDegraded",
    "CoterieWritesRejected",
    "CoterieMemberSlow",
    "CoterieMemoryFillingUp",
    "CoterieQuotaFillingUp",
    "CoterieSequencesHalted",
    "CoterieShardsFailing",
    "CoterieShardsUnowned",
    "CoterieVolumeFillingUp",
    "CoterieCertificatesExpiring",
    "CoterieOperatorDown",
];
const ALERT_TIMEOUT: Duration = seconds(150);
/// A Cluster of one member with little memory, a small volume and a CA that expires soon.
const NEGLECTED: &str = "neglected";

pub(super) fn alerts_and_dashboard(context: &Context<'_>) -> Result<()> {
    prometheus::install_definitions(context)?;
    let result = enable_bundle(context).and_then(|()| cause_everything(context));
    // This removes the bundle.
    result.and(context.installation.install(&[]).map(drop))
}

fn enable_bundle(context: &Context<'_>) -> Result<()> {
    let waits = SHORTENED.map(|alert| format!("monitoring.prometheusRule.alerts.{alert}.for=10s"));
    context.installation.install(&[&waits.join(",")])?;
    Page::read("docs/operations/monitoring.md")?.run(context, "Install the monitoring bundle")?;
    // Helm only warns of a field that the definitions lack.
    let validate = "helm get manifest coterie --namespace coterie-system | kubectl apply --server-side --force-conflicts --dry-run=server --validate=strict -f -";
    process::run(&mut context.environment.shell(context.installation.namespace(), validate), None).map(drop)
}

fn cause_everything(context: &Context<'_>) -> Result<()> {
    let fixture = Fixture::apply(context)?;
    context.kube.apply(&partition_group_in_memory("cache", CLUSTER))?;
    context.kube.wait_ready(PARTITION_GROUPS, "cache")?;
    let prometheus = Prometheus::start(context)?;
    context.step("the only member of a group takes three of its four shards");
    let api = Api::open(&context.kube, "orders-0")?;
    let join = json!({"shards": 4, "max_shards": 3, "ttl_ms": 3_600_000});
    api.request("POST", "/v1/groups/devices/members", Some(&join))?.ok()?;
    query_dashboard(context, &prometheus)?;
    let mut alerts = AlertWatch { context, prometheus, fired: BTreeSet::new() };
    alerts.wait_firing("CoterieShardsUnowned", CLUSTER)?;

    context.step("its work on a shard fails three times");
    let owner = api.request("GET", "/v1/groups/devices/shards", None)?.ok()?["owners"][0].take();
    let path = format!("/v1/groups/devices/members/{}/shards/fail", owner["member"].as_str().unwrap_or_default());
    for _ in 0..3 {
        api.request("POST", &path, Some(&json!({"shard": 0, "token": owner["token"], "error": "disk full"})))?.ok()?;
    }
    alerts.wait_firing("CoterieShardsFailing", CLUSTER)?;

    context.step("the first task of a sequence expires");
    api.request("POST", "/v1/groups/devices/queues/orders/tasks?sequence=ada&retention-ms=1000&detached=true", None)?
        .ok()?;
    alerts.wait_firing("CoterieSequencesHalted", CLUSTER)?;
    api.request("DELETE", "/v1/groups/devices?confirm=devices", None)?.ok()?;
    alerts.wait_only(&[])?;

    context.step("a member is throttled");
    let node = context.kube.run(&["get", "pod", "orders-1", "--output=jsonpath={.spec.nodeName}"])?;
    context.environment.throttle_container(node.trim(), &container(&context.kube, "orders-1", "coterie")?)?;
    // The member counts as slow for another 16 s.
    alerts.wait_firing("CoterieMemberSlow", CLUSTER)?;
    alerts.wait_only(&[])?;

    context.step("the clock of a member is an hour ahead");
    let ahead = format!("coterie={}", context.installation.image_with_clock_ahead(3_600)?);
    context.kube.run(&["set", "image", "pod/orders-1", &ahead])?;
    alerts.wait_firing("CoterieClockWrong", CLUSTER)?;
    context.kube.run(&["delete", "pod", "orders-1"])?;
    fixture.wait_ready()?;
    alerts.wait_only(&[])?;

    super::backups::schedule_failing(context)?;
    alerts.wait_firing("CoterieBackupFailing", CLUSTER)?;
    context.kube.run(&["delete", crate::fixture::SCHEDULES, "--all"])?;

    neglect_a_cluster(context, &mut alerts)?;
    context.kube.run(&["delete", CLUSTERS, NEGLECTED])?;
    alerts.wait_only(&[])?;

    while_cordoned(context, "kubernetes.io/hostname", || {
        context.step("two of three members are deleted");
        let started = Instant::now();
        context.kube.run(&["delete", "pod", "orders-0", "orders-1", "--wait=false"])?;
        alerts.wait_firing("CoterieQuorumLost", CLUSTER)?;
        let took = started.elapsed();
        context.measured(format!("CoterieQuorumLost fired {} s after the deletion", took.as_secs()));
        ensure!(took < seconds(60), "that is more than a minute");
        context.step("the last member is deleted, and the in-memory partitions with it");
        context.kube.run(&["delete", "pod", "orders-2"])?;
        alerts.wait_only(&["CoterieClusterDegraded", "CoterieClusterUnavailable"])?;
        alerts.wait_firing("CoterieClusterUnavailable", CLUSTER)
    })?;
    fixture.wait_ready()?;
    alerts.wait_firing("CoterieDataLost", CLUSTER)?;
    alerts.wait_only(&["CoterieDataLost"])?;

    context.step("the operator is scaled to zero");
    let (kube, operator) = (context.installation.kubectl(), context.installation.operator_labels());
    let scale = |replicas| kube.run(&["scale", "deployment", "--selector", operator, "--replicas", replicas]);
    scale("0")?;
    alerts.wait_firing("CoterieOperatorDown", "").and(scale("2"))?;
    alerts.wait_only(&["CoterieDataLost"])?;

    for name in alerts.prometheus.alert_names()? {
        ensure!(alerts.fired.contains(name.as_str()), "the scenario does not cause {name}");
    }
    Ok(())
}

/// Evaluates every query of the installed dashboard while an application works, and prints the answers.
fn query_dashboard(context: &Context<'_>, prometheus: &Prometheus) -> Result<()> {
    let config_map = context.installation.kubectl().list("configmaps", "grafana_dashboard=1")?.pop();
    let dashboard: Value = serde_json::from_str(text(&config_map.context("no dashboard")?["data"]["coterie.json"]))?;
    let mut queries = Vec::new();
    for variable in items(&dashboard["templating"]["list"]).filter(|variable| variable["type"] == "query") {
        let arguments = text(&variable["query"]).strip_prefix("label_values(").and_then(|rest| rest.strip_suffix(')'));
        let (series, label) = arguments.and_then(|both| both.rsplit_once(", ")).context("not a label_values query")?;
        queries.push((text(&variable["label"]), format!("group by ({label}) ({series})")));
    }
    for panel in items(&dashboard["panels"]) {
        queries
            .extend(items(&panel["targets"]).map(|target| (text(&panel["title"]), text(&target["expr"]).to_owned())));
    }
    ensure!(!queries.is_empty(), "the dashboard has no queries");

    let api = Api::open(&context.kube, "orders-0")?;
    api.request("POST", &format!("/v1/groups/{GROUP}/queues/unread/tasks?detached=true"), Some(&json!("a")))?.ok()?;
    let work = || {
        api.request("PUT", "/v1/maps/settings/entries/colour", Some(&json!("blue")))?.ok()?;
        api.request("GET", "/v1/maps/settings/entries/missing", None)
    };
    poll::until("three scrapes of each sidecar and operator", ALERT_TIMEOUT, || {
        work()?;
        let scrapes = prometheus.query("sum_over_time(up[5m])")?;
        ensure!(scrapes.len() == 5 && scrapes.iter().all(|(_, count)| *count >= 3.0), "the scrapes are {scrapes:?}");
        Ok(())
    })?;
    for (title, query) in &queries {
        let query = query.replace("$namespace", context.kube.namespace()).replace("$cluster", CLUSTER);
        let query = query.replace("$__rate_interval", "1m");
        let answer = poll::until(&format!("data for `{query}`"), seconds(60), || {
            work()?;
            let answer = prometheus.query(&query)?;
            ensure!(answer.iter().any(|(_, value)| value.is_finite()), "the answer is {answer:?}");
            Ok(answer)
        })?;
        output::print(&format!("--- {title}\n{query}"));
        for (labels, value) in answer {
            output::print(&format!("    {labels} {value}"));
        }
    }
    context.measured(format!("all {} queries of the dashboard have data", queries.len()));
    Ok(())
}

fn neglect_a_cluster(context: &Context<'_>, alerts: &mut AlertWatch<'_>) -> Result<()> {
    context.step("a Cluster starts with a CA that expires in ten days");
    context.kube.apply(&expiring_ca()?)?;
    let size = "256Mi";
    context.environment.create_small_volumes(size)?;
    let mut cluster = sidecars_alone(NEGLECTED);
    cluster["spec"] = json!({"replicas": 1, "managementVoters": 1, "storage": {"size": size},
        "sidecar": {"resources": {"limits": {"memory": "128Mi"}}}});
    context.kube.apply(&cluster)?;
    context.kube.wait_ready(CLUSTERS, NEGLECTED)?;

    context.step("its data takes 19 MB of a budget of 22 MB");
    let pod = format!("{NEGLECTED}-0");
    let (api, value) = (Api::open(&context.kube, &pod)?, json!("x".repeat(500_000)));
    for key in 0..38 {
        api.request("PUT", &format!("/v1/maps/blobs/entries/{key}"), Some(&value))?.ok()?;
    }
    alerts.wait_firing("CoterieCertificatesExpiring", NEGLECTED)?;
    alerts.wait_firing("CoterieMemoryFillingUp", NEGLECTED)?;
    alerts.wait_only(&["CoterieCertificatesExpiring", "CoterieMemoryFillingUp"])?;

    context.step("a partition group uses the one name of its quota");
    let mut group = crate::manifests::partition_group("small", NEGLECTED);
    (group["spec"]["replicas"], group["spec"]["quota"]) = (json!(1), json!({"names": 1}));
    context.kube.apply(&group)?;
    poll::until("the partition group to take a write", READY_TIMEOUT, || {
        api.request("PUT", "/v1/maps/only/entries/key?partition-group=small", Some(&json!("value")))?.ok()
    })?;
    alerts.wait_firing("CoterieQuotaFillingUp", NEGLECTED)?;

    context.step("its volume fills up");
    super::outages::fill_volume(context, &pod)?;
    for alert in ["CoterieVolumeFillingUp", "CoterieWritesRejected", "CoterieClusterDegraded"] {
        alerts.wait_firing(alert, NEGLECTED)?;
    }
    Ok(())
}

/// Returns the Secret of an old CA with ten days left.
fn expiring_ca() -> Result<Value> {
    let (key, mut ca) = (rcgen::KeyPair::generate()?, rcgen::CertificateParams::default());
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    ca.not_after = rcgen::date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed()? + seconds(10 * 24 * 3600);
    let files = json!({"ca.crt": ca.self_signed(&key)?.pem(), "ca.key": key.serialize_pem()});
    Ok(
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": format!("{NEGLECTED}-ca")}, "stringData": files}),
    )
}

/// Waits for alerts, and remembers those that fired.
struct AlertWatch<'a> {
    context: &'a Context<'a>,
    prometheus: Prometheus,
    fired: BTreeSet<&'static str>,
}

impl AlertWatch<'_> {
    /// Waits until the alert fires for this Cluster of the scenario's namespace, or for the operator if that is empty.
    fn wait_firing(&mut self, name: &'static str, cluster: &str) -> Result<()> {
        let namespace =
            if cluster.is_empty() { self.context.installation.namespace() } else { self.context.kube.namespace() };
        let is_wanted = |alert: &&Value| {
            let labels = ["alertname", "namespace", "coterie_cluster"].map(|label| text(&alert["labels"][label]));
            alert["state"] == "firing" && labels == [name, namespace, cluster]
        };
        let alert = poll::until(&format!("{name} to fire"), ALERT_TIMEOUT, || {
            let alerts = self.prometheus.alerts()?;
            alerts.iter().find(is_wanted).cloned().with_context(|| format!("the alerts are {}", json!(alerts)))
        })?;
        self.context.step(&format!("{name} fires: {}", text(&alert["annotations"]["summary"])));
        self.fired.insert(name);
        Ok(())
    }

    /// Waits until exactly these alerts are pending or firing.
    fn wait_only(&self, names: &[&str]) -> Result<()> {
        poll::until(&format!("the alerts to be {names:?}"), ALERT_TIMEOUT, || {
            let alerts = self.prometheus.alerts()?;
            let active: BTreeSet<_> = alerts.iter().map(|alert| text(&alert["labels"]["alertname"])).collect();
            ensure!(active == names.iter().copied().collect(), "they are {}", json!(alerts));
            Ok(())
        })?;
        self.context.step(&format!("the active alerts are {names:?}"));
        Ok(())
    }
}
