//! A Prometheus on this machine that discovers and scrapes the pods of tests/kube.
//!
//! The Prometheus Operator does not run. The API server checks the chart's objects against its CRDs, and
//! [`scrape_config`] translates a PodMonitor as its `generatePodMonitorConfig` does.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use crate::api::items;
use crate::context::Context;
use crate::environment::repository;
use crate::http::Client;
use crate::poll::{self, seconds};
use crate::process;

const OPERATOR_MODULE: &str = "github.com/prometheus-operator/prometheus-operator@v0.85.0";

/// A running Prometheus. Dropping it stops it.
pub(crate) struct Prometheus {
    process: Child,
    port: u16,
}

/// Installs the Prometheus Operator's definitions of PodMonitor and PrometheusRule.
pub(crate) fn install_definitions(context: &Context<'_>) -> Result<()> {
    let module = process::run(Command::new("go").args(["mod", "download", "-json", OPERATOR_MODULE]), None)?;
    let module: Value = serde_json::from_str(&module)?;
    for kind in ["podmonitors", "prometheusrules"] {
        let file =
            format!("{}/example/prometheus-operator-crd/monitoring.coreos.com_{kind}.yaml", text(&module["Dir"]));
        context.kube.run(&["apply", "--server-side", "-f", &file])?;
        context.kube.wait_condition(
            ("customresourcedefinition", &format!("{kind}.monitoring.coreos.com")),
            "Established",
            "True",
            seconds(30),
        )?;
    }
    Ok(())
}

impl Prometheus {
    /// Starts Prometheus with the PodMonitors and the PrometheusRule of the installed release.
    pub(crate) fn start(context: &Context<'_>) -> Result<Self> {
        let root = repository()?;
        let programs = process::run(&mut Command::new(root.join("tests/e2e/prometheus.sh")), None)?;
        let directory = root.join("target/e2e/prometheus");
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        fs::create_dir_all(&directory)?;
        let kube = context.installation.kubectl();
        let rule = kube.list("prometheusrules", "")?.pop().context("the release has no PrometheusRule")?;
        fs::write(directory.join("rules.yml"), rule["spec"].to_string())?;
        let monitors = kube.list("podmonitors", "")?;
        let jobs = monitors.iter().map(|monitor| scrape_config(monitor, context.environment.kubeconfig()));
        let config = json!({"rule_files": ["rules.yml"], "scrape_configs": jobs.collect::<Result<Vec<_>>>()?});
        fs::write(directory.join("prometheus.yml"), config.to_string())?;

        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let mut command = Command::new(Path::new(programs.trim()).join("prometheus"));
        command.arg(format!("--web.listen-address=127.0.0.1:{port}")).arg("--log.level=warn").current_dir(directory);
        let prometheus = Self { process: command.spawn().context("start Prometheus")?, port };
        poll::until("Prometheus to be ready", seconds(60), || prometheus.get("/-/ready"))?;
        Ok(prometheus)
    }

    /// Evaluates an instant query, and returns the labels and the value of each series.
    pub(crate) fn query(&self, query: &str) -> Result<Vec<(Value, f64)>> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let answer = self.get(&format!("/api/v1/query?query={encoded}"))?;
        let sample = |series: &Value| Ok((series["metric"].clone(), text(&series["value"][1]).parse()?));
        items(&answer["data"]["result"]).map(sample).collect()
    }

    /// Returns the names of all alerting rules.
    pub(crate) fn alert_names(&self) -> Result<Vec<String>> {
        let answer = self.get("/api/v1/rules?type=alert")?;
        let rules = items(&answer["data"]["groups"]).flat_map(|group| items(&group["rules"]));
        Ok(rules.map(|rule| text(&rule["name"]).to_owned()).collect())
    }

    /// Returns the alerts that are pending or firing.
    pub(crate) fn alerts(&self) -> Result<Vec<Value>> {
        Ok(items(&self.get("/api/v1/alerts")?["data"]["alerts"]).cloned().collect())
    }

    fn get(&self, path: &str) -> Result<Value> {
        Client::new(self.port, seconds(30)).request("GET", path, None)?.ok()
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Translates the fields of a PodMonitor that the chart uses.
fn scrape_config(monitor: &Value, kubeconfig: &Path) -> Result<Value> {
    let (metadata, spec) = (&monitor["metadata"], &monitor["spec"]);
    let endpoint = &spec["podMetricsEndpoints"][0];
    let source = |name: &str| [format!("__meta_kubernetes_{}", name.replace(['.', '/', '-'], "_"))];
    let keep = |name: &str, regex: &str| json!({"action": "keep", "source_labels": source(name), "regex": regex});
    let mut steps = vec![
        json!({"action": "drop", "source_labels": source("pod_phase"), "regex": "(Failed|Succeeded)"}),
        keep("pod_container_port_name", text(&endpoint["port"])),
    ];
    for (label, value) in spec["selector"]["matchLabels"].as_object().into_iter().flatten() {
        steps.push(keep(&format!("pod_label_{label}"), text(value)));
    }
    for expression in items(&spec["selector"]["matchExpressions"]) {
        ensure!(expression["operator"] == "Exists", "{expression} has no translation");
        steps.push(keep(&format!("pod_labelpresent_{}", text(&expression["key"])), "true"));
    }
    for (name, label) in [("namespace", "namespace"), ("pod_container_name", "container"), ("pod_name", "pod")] {
        steps.push(json!({"source_labels": source(name), "target_label": label}));
    }
    for step in items(&endpoint["relabelings"]) {
        let step = step.to_string().replace("sourceLabels", "source_labels").replace("targetLabel", "target_label");
        steps.push(serde_json::from_str(&step)?);
    }
    let namespaces = match &spec["namespaceSelector"] {
        Value::Null => json!([metadata["namespace"]]),
        selector if selector["any"] == true => json!([]),
        selector => selector["matchNames"].clone(),
    };
    Ok(json!({
        "job_name": format!("{}/{}", text(&metadata["namespace"]), text(&metadata["name"])),
        "scrape_interval": endpoint["interval"],
        "honor_labels": endpoint["honorLabels"] == true,
        "kubernetes_sd_configs": [{"role": "pod", "kubeconfig_file": kubeconfig, "namespaces": {"names": namespaces}}],
        "relabel_configs": steps,
    }))
}

/// Returns a JSON string, or an empty one.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
