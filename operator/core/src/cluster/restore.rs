//! Restores `spec.bootstrap.backup` into a new Cluster. The state is the reason of the condition Restored:
//!
//! ```text
//!  Restoring ── the Job fails ──▶ RestoreFailed ── a later Job succeeds ──┐
//!      ├─────── the Job succeeds ─────────────────────────────────────────┴──▶ Restored
//!      └─────── the members await no restore ──▶ DataPresent
//! ```
//!
//! A Job starts only while the members report that they await a restore. So a lost status never restores over data.
//! A Job that fails or disappears after the members have committed the restore also leads to Restored.

use coterie_crds::backup::BackupStorage;
use coterie_crds::bootstrap::{BackupSource, RestoreStatus};
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use coterie_crds::{ClusterStatus, PartitionGroup};
use jiff::Timestamp;
use serde_json::Value;

use super::job::{self, JobRequest};
use super::job_state::{JobState, JobSummary};
use super::observed::ObservedState;
use super::rollout;
use super::validate::ValidatedCluster;
use crate::condition::{self, ConditionUpdate};

/// How long a failed Job stays before the next one. Each attempt reads the whole backup.
const RETRY_SECONDS: i64 = 300;
/// The start of the message while the Cluster is not ready for a Job.
const WAITING: &str = "the restore waits for the Cluster";

/// A change of the Job that restores.
#[derive(Clone, Debug, PartialEq)]
pub enum JobChange {
    /// Create this Job.
    Create(Value),
    /// Delete the Job, and with it its certificate.
    Delete,
}

/// What to do and to report for a restore.
#[derive(Clone, Debug, PartialEq)]
pub struct RestoreDecision {
    /// The change of the Job.
    pub job: Option<JobChange>,
    /// The condition Restored.
    pub condition: ConditionUpdate,
    /// `status.restore`.
    pub status: Option<RestoreStatus>,
}

/// Decides the next step, if the Cluster has `spec.bootstrap`.
pub fn decide(
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    previous: &ClusterStatus,
    now: Timestamp,
) -> Option<RestoreDecision> {
    let (source, state) = (cluster.bootstrap.as_ref()?, &observed.restore.job);
    if let Some(status) = previous.restore.clone().or_else(|| outcome(observed, previous)) {
        // The Job has the only copy of its result until the status is stored.
        let job = (previous.restore.is_some() && *state != JobState::Absent).then_some(JobChange::Delete);
        return Some(RestoreDecision { job, condition: finished(&status, observed), status: Some(status) });
    }
    let name = job::name(&cluster.owner());
    let running = restoring(format!("the Job {name} restores the backup"));
    let (job, condition) = match state {
        JobState::Absent => match next_job(cluster, source, observed) {
            Ok(job) => (Some(JobChange::Create(job)), running),
            Err(obstacle) => (None, obstacle),
        },
        JobState::Starting(cause) => (None, restoring(cause)),
        JobState::Running | JobState::Succeeded(_) => (None, running),
        JobState::Failed { cause, at } => {
            let is_due = now.as_second() - at.as_second() >= RETRY_SECONDS;
            (is_due.then_some(JobChange::Delete), failed(format!("{cause} (to retry at once, delete the Job {name})")))
        }
    };
    // A failure stays during the next attempt, so that an alert on Degraded does not start over.
    let condition = match condition::find(&previous.conditions, ConditionType::Restored) {
        Some(before) if before.reason == Reason::RestoreFailed && condition.reason == Reason::Restoring => {
            failed(&before.message)
        }
        _ => condition,
    };
    Some(RestoreDecision { job, condition, status: None })
}

fn restoring(message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::Restored, false, Reason::Restoring, message)
}

fn failed(message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate::new(ConditionType::Restored, false, Reason::RestoreFailed, message)
}

/// Returns the outcome once the Cluster has data.
fn outcome(observed: &ObservedState, previous: &ClusterStatus) -> Option<RestoreStatus> {
    match observed.restore.job.clone() {
        JobState::Succeeded(JobSummary { file, cluster_id, timeline, warnings, bytes: _ }) => {
            Some(RestoreStatus { cluster_id, file: Some(file), timeline: Some(timeline), warnings })
        }
        // A short command can finish before Kubernetes reports that it has started.
        JobState::Starting(_) | JobState::Running => None,
        JobState::Absent | JobState::Failed { .. } => {
            let cluster_id = observed.view.cluster_id().filter(|_| observed.view.awaits_restore() == Some(false))?;
            let warning = match &observed.restore.job {
                JobState::Failed { cause, .. } => Some(format!("the Job failed after the restore: {cause}")),
                _ => has_awaited(previous).then(|| "the Job was deleted before its result was read".to_owned()),
            };
            let (timeline, warning) = observed.view.timeline().map(i64::from).zip(warning).unzip();
            Some(RestoreStatus {
                cluster_id: cluster_id.to_owned(),
                file: None,
                timeline,
                warnings: Vec::from_iter(warning),
            })
        }
    }
}

/// Returns whether the status shows that the members have awaited a restore. Their timeline does not: retained volumes
/// may have one from an earlier restore. Over such volumes the condition never gets past [`WAITING`].
fn has_awaited(previous: &ClusterStatus) -> bool {
    let find = |kind| condition::find(&previous.conditions, kind);
    find(ConditionType::Available).is_some_and(|it| it.reason == Reason::Restoring)
        || find(ConditionType::Restored).is_some_and(|it| it.status == "False" && !it.message.starts_with(WAITING))
}

fn finished(status: &RestoreStatus, observed: &ObservedState) -> ConditionUpdate {
    if observed.view.awaits_restore() == Some(true) && observed.view.cluster_id() != Some(&status.cluster_id) {
        return failed(
            "the members have lost their volumes, and spec.bootstrap.backup may be outdated, so it is not restored again: delete the Cluster, and create it with the backup that you want",
        );
    }
    let (reason, message) = match status.timeline {
        Some(timeline) => {
            let file = status.file.as_deref().unwrap_or("the backup");
            let restored = vec![format!("restored {file} as timeline {timeline}")];
            (Reason::Restored, [restored, status.warnings.clone()].concat().join("; warning: "))
        }
        None => (Reason::DataPresent, "the volumes already hold data, and nothing is restored over it".to_owned()),
    };
    ConditionUpdate::new(ConditionType::Restored, true, reason, message)
}

/// Returns the Job, or the condition that says why it cannot start.
fn next_job(
    cluster: &ValidatedCluster,
    source: &BackupSource,
    observed: &ObservedState,
) -> Result<Value, ConditionUpdate> {
    let waiting = |cause: &str| restoring(format!("{WAITING}: {cause}"));
    if cluster.paused || cluster.hibernated {
        return Err(waiting("it is paused or hibernated"));
    }
    let member = job::first_member(observed).map_err(waiting)?;
    if observed.view.awaits_restore() != Some(true) {
        return Err(waiting("the members have not reported that they await it; an older image never does"));
    }
    let (storage, file) = &locate(cluster, source, observed)?;
    let missing = missing_members(cluster, observed);
    if !missing.is_empty() {
        return Err(waiting(&format!("members have not joined yet ({})", missing.join(", "))));
    }
    // The backup may be older than a group's rules.
    let lacks_rules = |it: &&PartitionGroup| {
        it.spec.clients.is_some() && observed.view.tenancy(it.group_name()).is_none_or(|it| it.clients.is_none())
    };
    if let Some(group) = own_groups(cluster, observed).find(lacks_rules) {
        let name = group.metadata.name.as_deref().unwrap_or_default();
        return Err(waiting(&format!("the rules of the PartitionGroup `{name}` are not in effect; see its status")));
    }
    if rollout::outdated_count(observed) > 0 {
        return Err(waiting("its pods are being replaced"));
    }
    let mut command = vec!["restore".to_owned()];
    command.extend(file.is_none().then(|| "--latest".to_owned()));
    command.extend(source.timeline.map(|timeline| format!("--timeline={timeline}")));
    command.extend(source.drop_expired.map(|drops| if drops { "--drop-expired" } else { "--keep-expired" }.to_owned()));
    command.extend((source.accept_clock == Some(true)).then(|| "--accept-clock".to_owned()));
    let is_trial = source.trial == Some(true);
    command.extend(is_trial.then(|| "--trial".to_owned()));
    let (is_read_only, timeout_seconds) = (is_trial || has_read_only_claim(storage, observed)?, source.timeout_seconds);
    let owner = ("Cluster", &cluster.owner());
    Ok(job::build(cluster, &JobRequest { owner, command, member, storage, file: *file, is_read_only, timeout_seconds }))
}

/// Returns whether the restore must stay unrecorded. Kubernetes does not enforce a claim's access modes: some
/// drivers let a writable mount change a `ReadOnlyMany` volume, and others fail to mount it.
fn has_read_only_claim(storage: &BackupStorage, observed: &ObservedState) -> Result<bool, ConditionUpdate> {
    let Some(claim) = &storage.claim_name else { return Ok(false) };
    match observed.restore.access_modes.get(claim) {
        Some(modes) => Ok(modes.iter().all(|mode| mode == "ReadOnlyMany")),
        None => Err(restoring(format!(
            "the restore waits for the PersistentVolumeClaim `{claim}`: create it in this namespace"
        ))),
    }
}

/// Returns the backup's storage, and its file unless that is the latest one.
fn locate<'a>(
    cluster: &ValidatedCluster,
    source: &'a BackupSource,
    observed: &'a ObservedState,
) -> Result<(BackupStorage, Option<&'a str>), ConditionUpdate> {
    if let Some(storage) = &source.storage {
        return Ok((storage.clone(), source.file.as_deref()));
    }
    let name = source.name.as_deref().unwrap_or_default();
    let fix = "create the Cluster again with another Backup, or with storage and file in spec.bootstrap.backup";
    let backup = observed.restore.backup.as_ref();
    let backup = backup.ok_or_else(|| failed(format!("there is no Backup `{name}` in this namespace; {fix}")))?;
    match backup.status.as_ref().filter(|status| status.completion_time.is_some()) {
        Some(status) if status.file.is_some() => {
            Ok((backup.spec.storage.with_passphrase_of(status), status.file.as_deref()))
        }
        Some(_) => Err(failed(format!("the Backup `{name}` has ended without a file; {fix}"))),
        None if backup.spec.cluster_ref.name == cluster.name => {
            Err(failed(format!("the Backup `{name}` has no file, and waits for this same Cluster; {fix}")))
        }
        None => Err(restoring(format!("the restore waits for the Backup `{name}` to complete"))),
    }
}

fn own_groups<'a>(cluster: &ValidatedCluster, observed: &'a ObservedState) -> impl Iterator<Item = &'a PartitionGroup> {
    let groups = observed.restore.groups.iter();
    groups.filter(|it| it.spec.cluster_ref.name == cluster.name && it.metadata.deletion_timestamp.is_none())
}

/// Returns the data members that do not run yet, dedicated ones included. A restore would place their replicas elsewhere.
fn missing_members(cluster: &ValidatedCluster, observed: &ObservedState) -> Vec<String> {
    let dedicated = own_groups(cluster, observed)
        .filter_map(|group| Some(cluster.dedicated_to(group.group_name(), group.spec.dedicated.as_ref()?)));
    let pods = dedicated
        .chain([cluster.clone()])
        .flat_map(|set| (0..set.replicas.min(set.data_pods().end)).map(move |index| set.pod(index)));
    let view = &observed.view;
    pods.filter(|pod| !view.is_running(pod) || view.is_retired(pod) != Some(false)).collect()
}
