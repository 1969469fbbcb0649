//! `kubectl coterie report`: a support archive. A part that cannot be read is listed, and the rest is still collected.

use std::path::PathBuf;

use anyhow::Result;
use futures_util::{StreamExt as _, stream};
use jiff::Timestamp;
use serde_json::{Value, json};

use self::archive::Archive;
use self::redact::Redactor;
use super::forward::PortForward;
use super::kubectl::{IN_FLIGHT_MAX, Kubectl, Options};
use super::object::{self, OPERATOR, SIDECAR};
use super::observed::{Fetched, ObservedCluster, fetched};
use super::{Target, check, fetch, logs, status};
use crate::http;
use crate::output::{Format, log};

mod archive;
mod redact;
mod select;

/// The port of the operator's probes and metrics.
const OPERATOR_HEALTH_PORT: u16 = 8080;
/// The resources that are collected by the Cluster's label.
const LABELED: [&str; 8] = [
    "pods",
    "jobs",
    "statefulsets",
    "persistentvolumeclaims",
    "services",
    "configmaps",
    "poddisruptionbudgets",
    "networkpolicies",
];

/// Writes a support archive of a Cluster on Kubernetes: resources, events, logs, metrics and each member's status.
///
/// The archive has no Secrets, no stored data and no logs of your application. The values of environment variables,
/// commands, arguments and annotations are removed.
#[derive(clap::Args, Debug)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// The file to create. Default: `coterie-report-CLUSTER-TIME.tar.gz`.
    #[arg(long, short)]
    file: Option<PathBuf>,
}

/// Lists of objects, each with its path in the archive.
type Resources = Vec<(String, Fetched<Vec<Value>>)>;

pub(super) async fn run(Args { target, file }: Args, outer: &Options, format: Format) -> Result<()> {
    let kubectl = Kubectl::connect(&target.options, outer).await?;
    let cluster = fetch::cluster(&kubectl, target.cluster.as_deref()).await?;
    let now = Timestamp::now();
    let name = format!("coterie-report-{}-{}", object::name(&cluster), now.strftime("%Y%m%dT%H%M%SZ"));
    let path = file.unwrap_or_else(|| format!("{name}.tar.gz").into());
    let mut archive = Archive::create(&path, name, now)?;
    let versions = json!({"plugin": env!("CARGO_PKG_VERSION"), "kubernetes": kubectl.server_version});
    archive.add("versions.json", Ok(format!("{versions:#}")))?;
    collect(&kubectl, &fetch::observe(&kubectl, cluster).await?, &mut archive).await?;
    let (files, missing) = archive.finish()?;
    missing.iter().for_each(|line| log(format_args!("missing {line}")));
    let text = format!("wrote {} with {} files; read it before you share it", path.display(), files.len());
    Ok(format.result(text, &json!({"file": path.to_string_lossy(), "files": files, "missing": missing}))?)
}

async fn collect(kubectl: &Kubectl, observed: &ObservedCluster, archive: &mut Archive) -> Result<()> {
    let operators = fetched(fetch::operator(kubectl, "deployments").await);
    let operator_pods = fetched(fetch::operator(kubectl, "pods").await);
    let checklist = check::running(&kubectl.server_version, &operators, observed);
    let mut resources = resources(kubectl, observed).await;
    resources.push(("operator/deployments.json".to_owned(), operators));
    resources.push(("operator/pods.json".to_owned(), operator_pods.clone()));

    let redactor = Redactor::redact(resources.iter_mut().flat_map(|(_, objects)| objects).flatten().collect());
    for (path, objects) in resources {
        archive.add(&path, objects.map(|objects| format!("{:#}", Value::from(objects))))?;
    }
    archive.add("status.txt", Ok(redactor.scrub(&status::render(&status::summarize(observed)))))?;
    archive.add("check.txt", Ok(redactor.scrub(&checklist.to_string())))?;
    for member in &observed.members {
        let status = member.status.clone().map(|status| format!("{:#}", crate::status::to_json(&status)));
        archive.add(&format!("members/{}/status.json", member.name()), status)?;
        archive.add(&format!("members/{}/metrics.txt", member.name()), member.metrics.clone())?;
    }
    for pod in operator_pods.iter().flatten() {
        let metrics = async {
            let forward = PortForward::open(kubectl, pod, [OPERATOR_HEALTH_PORT]).await?;
            http::get(forward.addresses[0], "/metrics").await
        };
        archive.add(&format!("operator/{}/metrics.txt", object::name(pod)), fetched(metrics.await))?;
    }

    let members = observed.members.iter().map(|member| ("members", &member.pod, SIDECAR));
    let containers = members.chain(operator_pods.iter().flatten().map(|pod| ("operator", pod, OPERATOR)));
    let logs = stream::iter(containers).map(|(folder, pod, container)| read_logs(kubectl, folder, pod, container));
    let mut logs = logs.buffered(IN_FLIGHT_MAX).flat_map(stream::iter);
    let namespace = object::namespace(&observed.cluster);
    while let Some((path, log)) = logs.next().await {
        archive.add(&path, log.map(|log| redactor.scrub(&select::log_lines(&log, namespace))))?;
    }
    Ok(())
}

async fn resources(kubectl: &Kubectl, observed: &ObservedCluster) -> Resources {
    let (cluster, selector) = (&observed.cluster, fetch::selector(&observed.cluster));
    // The category has every kind that the installed release defines.
    let mut lists =
        vec![("cluster", Ok(vec![cluster.clone()])), ("coterie", fetch::referring(kubectl, cluster, "coterie").await)];
    for resource in LABELED {
        let filter = match resource {
            // A ConfigMap of the user's may have the Cluster's label too, and anything in it.
            "configmaps" => ",app.kubernetes.io/managed-by=coterie-operator",
            // There may be thousands of clients. The Cluster's status names those with a problem.
            "pods" => ",coterie.dev/role!=client",
            _ => "",
        };
        lists.push((resource, kubectl.list(resource, &[&format!("{selector}{filter}")]).await));
    }
    let objects: Vec<_> = lists.iter().flat_map(|(_, objects)| objects).flatten().collect();
    let events = kubectl.list("events", &[]).await.map(|events| select::events(events, &objects));
    let nodes = kubectl.list("nodes", &[]).await.map(|nodes| select::nodes(&nodes, &objects));
    lists.extend([("events", events), ("nodes", nodes)]);
    lists.into_iter().map(|(name, objects)| (format!("resources/{name}.json"), fetched(objects))).collect()
}

/// Reads the log of a container, and that of its previous run. Returns each with its path in the archive.
async fn read_logs(kubectl: &Kubectl, folder: &str, pod: &Value, container: &str) -> Vec<(String, Fetched<String>)> {
    let previous = logs::has_previous(pod, container).then_some(("previous.log", "--previous"));
    let mut files = Vec::new();
    for (file, flag) in [("current.log", "--previous=false")].into_iter().chain(previous) {
        let log = logs::read(kubectl, pod, container, &[flag, &format!("--tail={}", logs::LINES_MAX)]).await;
        files.push((format!("{folder}/{}/{file}", object::name(pod)), fetched(log)));
    }
    files
}
