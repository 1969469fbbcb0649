//! `kubectl coterie restore`: creates a Cluster with `spec.bootstrap.backup`, and waits for the operator.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use coterie_core::timeline::Timeline;
use serde_json::{Value, json};

use super::backup::{JobOptions, parse_storage};
use super::kubectl::{Kubectl, Options};
use super::object::{self, BACKUPS, text};
use crate::escape;
use crate::output::Format;

/// The options of `restore` on Kubernetes.
#[derive(clap::Args, Clone, Debug, Default, PartialEq)]
pub struct RestoreOptions {
    /// On Kubernetes: the manifest of the new Cluster. Its other objects, such as PartitionGroups, are applied too.
    #[arg(long, short, value_name = "FILE")]
    filename: Option<PathBuf>,
    #[command(flatten)]
    job: JobOptions,
}

/// The backup to restore, as the user has given it. A restore without Kubernetes takes the same arguments.
#[derive(clap::Args, Clone, Debug)]
#[group(skip)]
pub struct Source {
    /// The path or URL of a backup. On Kubernetes: a Backup's name, a URL, or `pvc://CLAIM/PATH`.
    pub(crate) backup: String,
    /// Takes a directory, and restores its newest backup. All backups there must be of one cluster.
    #[arg(long)]
    pub(crate) latest: bool,
    /// The timeline of the restored cluster, up to 1023. Give it only if an earlier release has restored this data, and its
    /// file `timeline-NUMBER` is not beside the backup: the number must then be above that. Default: the next one.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=i64::from(Timeline::MAX.0)))]
    pub(crate) timeline: Option<u32>,
    /// Only tries the backup, and writes no record of the restore beside it.
    #[arg(long)]
    pub(crate) trial: bool,
    /// Restores even if the members' clock is plainly wrong. Terms and tokens may then repeat those of another restore.
    #[arg(long)]
    pub(crate) accept_clock: bool,
    /// Gives each entry and task the time that it had left at the backup, even if it has expired since.
    #[arg(long)]
    pub(crate) keep_expired: bool,
}

impl Source {
    /// Returns `spec.bootstrap.backup`.
    fn to_spec(&self, job: &JobOptions) -> Result<Value> {
        let backup = self.backup.trim().trim_start_matches("backup.coterie.dev/");
        let file = backup.rsplit_once('/').filter(|(_, file)| file.to_lowercase().ends_with(".backup"));
        let mut spec = match file {
            Some((directory, file)) => json!({"storage": job.with_access(parse_storage(directory)?), "file": file}),
            None if backup.contains('/') => json!({"storage": job.with_access(parse_storage(backup)?)}),
            None => {
                ensure!(
                    job.with_access(Value::Null).is_null(),
                    "a Backup names its own Secrets and ServiceAccount; omit those options"
                );
                json!({"name": backup.to_lowercase()})
            }
        };
        let is_directory = file.is_none() && spec["name"].is_null();
        ensure!(is_directory || !self.latest, "--latest needs a directory, not a backup's name");
        ensure!(self.latest || !is_directory, "{backup} is a directory; name a file in it, or give --latest");
        if let Some(timeline) = self.timeline {
            spec["timeline"] = timeline.into();
        }
        if self.trial {
            spec["trial"] = true.into();
        }
        if self.accept_clock {
            spec["acceptClock"] = true.into();
        }
        if self.keep_expired {
            spec["dropExpired"] = false.into();
        }
        Ok(spec)
    }
}

pub(super) async fn run(source: Source, options: RestoreOptions, outer: &Options, format: Format) -> Result<()> {
    let RestoreOptions { filename, job } = options;
    let path = filename.context("a restore on Kubernetes creates a Cluster; give its manifest with --filename")?;
    let backup = source.to_spec(&job)?;
    let kubectl = Kubectl::connect(&job.kubectl, outer).await?;
    let (mut cluster, others) =
        read_manifest(&kubectl, &path).await.with_context(|| format!("--filename {}", path.display()))?;
    if let Some(name) = backup["name"].as_str() {
        // The field cannot be changed, so a mistyped name or a failed Backup must not get there.
        let found = kubectl.beside(&cluster).json(&["get", &format!("{BACKUPS}/{name}")]).await?;
        check_restorable(&found)?;
    }
    cluster["spec"]["bootstrap"] = json!({"backup": backup});
    let cluster = kubectl.send("create", &cluster).await.context("create a new Cluster for the backup")?;
    for other in &others {
        kubectl.send("apply", other).await.context("the Cluster is created, but not the rest of its manifest")?;
    }
    let cluster = job.wait(&kubectl, cluster, "Ready", failure, format).await?;
    let (name, restored) = (object::full_name(&cluster), object::condition(&cluster, "Restored"));
    let message = escape::line(restored["message"].as_str().unwrap_or("is created"));
    ensure!(
        restored["reason"] != "DataPresent",
        "Cluster {name} runs, but {message}; to replace that data, delete the Cluster and its claims first"
    );
    let status = &cluster["status"]["restore"];
    let json = json!({
        "cluster": object::name(&cluster), "namespace": object::namespace(&cluster), "file": status["file"],
        "cluster_id": status["clusterId"], "timeline": status["timeline"], "message": restored["message"],
    });
    Ok(format.result(format_args!("Cluster {name} {message}"), &json)?)
}

fn check_restorable(backup: &Value) -> Result<()> {
    let status = &backup["status"];
    ensure!(
        status["completionTime"].is_null() || status["file"].is_string(),
        "the Backup {} has ended without a file ({}); name another Backup, or a file's URL",
        object::name(backup),
        escape::line(text(&status["phase"]))
    );
    Ok(())
}

fn failure(cluster: &Value) -> Option<&Value> {
    let mut conditions = object::items(&cluster["status"]["conditions"]).iter();
    conditions
        .find(|it| ["RestoreFailed", "InvalidSpec", "DefaultPartitionGroupRefused"].contains(&text(&it["reason"])))
}

/// Returns the only Cluster of a manifest, and its other objects.
async fn read_manifest(kubectl: &Kubectl, path: &Path) -> Result<(Value, Vec<Value>)> {
    ensure!(path != Path::new("-"), "the manifest does not go through a pipe; save it in a file");
    let file = format!("--filename={}", path.display());
    let output = kubectl.run(&["create", &file, "--dry-run=client", "--output=json"]).await?;
    let objects: Vec<Value> = serde_json::Deserializer::from_str(&output).into_iter().collect::<Result<_, _>>()?;
    let is_cluster = |it: &Value| {
        it["kind"] == "Cluster" && text(&it["apiVersion"]).starts_with("coterie.dev/") && it["spec"].is_object()
    };
    let (mut clusters, others): (Vec<_>, Vec<_>) = objects.into_iter().partition(is_cluster);
    ensure!(clusters.len() == 1, "it has {} Clusters with a spec; give a manifest with exactly one", clusters.len());
    Ok((clusters.remove(0), others))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_that_has_ended_without_a_file_is_refused() {
        let statuses =
            [Value::Null, json!({"completionTime": "t", "file": "a.backup"}), json!({"completionTime": "t"})];
        assert_eq!(statuses.map(|status| check_restorable(&json!({"status": status})).is_ok()), [true, true, false]);
    }

    #[test]
    fn a_trial_is_declared_in_the_spec() {
        let source = Source {
            backup: "first".into(),
            latest: false,
            timeline: None,
            trial: true,
            accept_clock: false,
            keep_expired: false,
        };
        assert_eq!(source.to_spec(&JobOptions::default()).unwrap(), json!({"name": "first", "trial": true}));
    }

    #[test]
    fn a_backup_is_given_by_name_by_file_or_as_the_latest_of_a_directory() {
        let spec = |backup: &str, latest| {
            Source {
                backup: backup.to_owned(),
                latest,
                timeline: None,
                trial: false,
                accept_clock: false,
                keep_expired: false,
            }
            .to_spec(&JobOptions::default())
            .ok()
        };
        assert_eq!(spec("backup.coterie.dev/first", false), Some(json!({"name": "first"})));
        assert_eq!(spec("s3://b/a.backup", false), Some(json!({"storage": {"url": "s3://b"}, "file": "a.backup"})));
        assert_eq!(spec(" PVC://c/a/b/", true), Some(json!({"storage": {"claimName": "c", "path": "a/b"}})));
        assert_eq!([spec("s3://b", false), spec("first", true), spec("local/a.backup", false)], [None, None, None]);
    }
}
