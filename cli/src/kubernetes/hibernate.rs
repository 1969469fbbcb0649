//! `kubectl coterie hibernate` and `resume`: set `spec.hibernated`, and wait for the operator.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::fetch;
use super::kubectl::{Kubectl, Options};
use super::object::{self, CLUSTERS, items, text};
use crate::escape;
use crate::output::Format;
use crate::parse;

/// The interval between two reads of the Cluster's status.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The annotation with which the operator stops pods that hold data in memory.
const DISCARD_MEMORY_ANNOTATION: &str = "coterie.dev/discard-in-memory-data";

/// Stops all pods of a Cluster on Kubernetes and keeps its volumes, until `resume`.
#[derive(clap::Args, Debug)]
pub struct Hibernate {
    #[command(flatten)]
    transition: Transition,
    /// Hibernates although partition groups in memory lose their data.
    #[arg(long)]
    force: bool,
}

/// The Cluster to hibernate or resume, and how long to wait for it.
#[derive(clap::Args, Debug)]
pub struct Transition {
    /// The Cluster's name.
    #[arg(value_parser = object::parse_name)]
    cluster: String,
    #[command(flatten)]
    options: Options,
    /// Returns once the spec is changed.
    #[arg(long, conflicts_with = "timeout")]
    no_wait: bool,
    /// How long to wait for the operator.
    #[arg(long, default_value = "10m", value_parser = parse::duration, value_name = "DURATION")]
    timeout: Duration,
}

pub(super) async fn hibernate(
    Hibernate { transition, force }: Hibernate,
    outer: &Options,
    format: Format,
) -> Result<()> {
    let (kubectl, cluster) = transition.read(outer).await?;
    if !force && !object::is_hibernated(&cluster) {
        let groups = fetch::partition_groups(&kubectl, &cluster).await?;
        let names = in_memory(&cluster, &groups).join(", ");
        ensure!(
            names.is_empty(),
            "partition groups in memory would lose their data ({names}); accept that with --force"
        );
    }
    transition.apply(&kubectl, &patch(true, force), format).await
}

pub(super) async fn resume(transition: Transition, outer: &Options, format: Format) -> Result<()> {
    let (kubectl, _) = transition.read(outer).await?;
    transition.apply(&kubectl, &patch(false, false), format).await
}

/// Returns the merge patch of a transition. A confirmation lasts until the Cluster resumes.
fn patch(hibernated: bool, force: bool) -> Value {
    let mut patch = json!({"spec": {"hibernated": hibernated}});
    if force || !hibernated {
        patch["metadata"] = json!({"annotations": {DISCARD_MEMORY_ANNOTATION: force.then_some("true")}});
    }
    patch
}

impl Transition {
    async fn read(&self, outer: &Options) -> Result<(Kubectl, Value)> {
        let kubectl = Kubectl::connect(&self.options, outer).await?;
        let cluster = fetch::cluster(&kubectl, Some(&self.cluster)).await?;
        ensure!(cluster["spec"]["paused"] != true, "the operator changes no paused Cluster; set spec.paused to false");
        Ok((kubectl, cluster))
    }

    async fn apply(&self, kubectl: &Kubectl, patch: &Value, format: Format) -> Result<()> {
        let (hibernated, patch) = (patch["spec"]["hibernated"] == true, format!("--patch={patch}"));
        let mut cluster = kubectl.json(&["patch", CLUSTERS, &self.cluster, "--type=merge", &patch]).await?;
        let (name, started, mut shown) = (object::full_name(&cluster), Instant::now(), String::new());
        while let Some(obstacle) = obstacle(&cluster, hibernated).filter(|_| !self.no_wait) {
            ensure!(
                started.elapsed() < self.timeout,
                "spec.hibernated is {hibernated}, but after {:?} {obstacle}; see `kubectl coterie check`",
                self.timeout
            );
            if obstacle != shown {
                format.progress(format_args!("waiting: {obstacle}"));
                shown = obstacle;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            let current = fetch::cluster(kubectl, Some(&self.cluster)).await;
            cluster = current.with_context(|| format!("spec.hibernated is {hibernated}, but the wait failed"))?;
            ensure!(
                (cluster["spec"]["hibernated"] == true) == hibernated,
                "something else has set spec.hibernated back"
            );
        }
        let state = match (hibernated, obstacle(&cluster, hibernated)) {
            (true, None) => "hibernated",
            (true, Some(_)) => "hibernating",
            (false, None) => "ready",
            (false, Some(_)) => "resuming",
        };
        let json = json!({"cluster": self.cluster, "namespace": object::namespace(&cluster), "state": state});
        Ok(format.result(format_args!("Cluster {name} is {state}"), &json)?)
    }
}

/// Returns what the transition waits for, or `None` once it is complete.
fn obstacle(cluster: &Value, hibernated: bool) -> Option<String> {
    // The operator does not update the condition Hibernated of an invalid spec.
    let hibernated = hibernated && cluster["status"]["phase"] != "Invalid";
    let condition = object::condition(cluster, if hibernated { "Hibernated" } else { "Ready" });
    if condition["observedGeneration"] != cluster["metadata"]["generation"] {
        return Some("the operator has not seen the change".to_owned());
    }
    (condition["status"] != "True").then(|| escape::line(text(&condition["message"])))
}

/// Returns the partition groups that have no data on volumes.
fn in_memory<'a>(cluster: &Value, groups: &'a [Value]) -> Vec<&'a str> {
    let of_profile = items(&cluster["spec"]["profiles"]).iter().filter(|profile| *profile == "DataGrid");
    let declared = groups.iter().filter(|group| group["spec"]["type"] == "PrimaryBackup").map(object::name);
    of_profile.map(|_| coterie_core::config::DATA_GRID_GROUP).chain(declared).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_of_an_earlier_spec_does_not_end_the_wait() {
        let ready = json!({"type": "Ready", "status": "True", "observedGeneration": 1});
        let cluster =
            |generation: u32| json!({"metadata": {"generation": generation}, "status": {"conditions": [ready]}});
        assert_eq!(obstacle(&cluster(1), false), None);
        assert!(obstacle(&cluster(3), false).is_some() && obstacle(&cluster(1), true).is_some());
    }

    #[test]
    fn only_force_confirms_the_loss_and_resuming_withdraws_it() {
        let confirmation = |patch: Value| patch["metadata"]["annotations"].get(DISCARD_MEMORY_ANNOTATION).cloned();
        let all = [patch(true, false), patch(true, true), patch(false, false)].map(confirmation);
        assert_eq!(all, [None, Some(json!("true")), Some(Value::Null)]);
    }

    #[test]
    fn data_in_memory_is_found_in_profiles_and_partition_groups() {
        let group = |name: &str, kind: &str| json!({"metadata": {"name": name}, "spec": {"type": kind}});
        let groups = [group("cache", "PrimaryBackup"), group("ledger", "Raft")];
        assert_eq!(in_memory(&json!({"spec": {"profiles": ["Consensus", "DataGrid"]}}), &groups), ["data", "cache"]);
    }
}
