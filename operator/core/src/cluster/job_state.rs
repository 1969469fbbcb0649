//! The state of a Job that takes or restores a backup. Its result is its container's termination message.

use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{ContainerState, ContainerStateTerminated, Pod};
use serde_json::Value;

/// The cause of a failure at the deadline.
pub(crate) const TIMED_OUT: &str = "the Job did not finish within timeoutSeconds";
/// The exit status of `coterie` for a command or an option that it does not know.
pub(super) const USAGE_STATUS: i32 = 2;

/// The state of a Job.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum JobState {
    /// There is no Job.
    #[default]
    Absent,
    /// The command has not started. Holds the cause.
    Starting(String),
    /// The command runs.
    Running,
    /// The command has succeeded.
    Succeeded(JobSummary),
    /// The command has failed, or Kubernetes has ended it.
    Failed {
        /// The command's message, or that of Kubernetes.
        cause: String,
        /// The time of the failure.
        at: Timestamp,
    },
}

/// What `coterie backup` and `coterie restore` write to their `--summary-file`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JobSummary {
    /// The name of the backup's file.
    pub file: String,
    /// The ID of the cluster that the command called.
    pub cluster_id: String,
    /// That cluster's timeline.
    pub timeline: i64,
    /// The size of a backup that was taken.
    pub bytes: Option<i64>,
    /// The command's warnings.
    pub warnings: Vec<String>,
}

impl JobSummary {
    fn parse(message: &str) -> Option<Self> {
        let summary: Value = serde_json::from_str(message).ok()?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        Some(Self {
            file: text(&summary["file"])?,
            cluster_id: text(&summary["cluster_id"])?,
            timeline: summary["timeline"].as_i64()?,
            bytes: summary["bytes"].as_str().and_then(|bytes| bytes.parse().ok()),
            warnings: summary["warnings"].as_array().into_iter().flatten().filter_map(text).collect(),
        })
    }
}

impl JobState {
    /// Reads the state from a Job and its pods, which must have been read after the Job.
    pub fn new(job: &Job, pods: &[Pod]) -> Self {
        let has_succeeded = |pod: &Pod| pod.status.as_ref().and_then(|it| it.phase.as_deref()) == Some("Succeeded");
        let pod = pods.iter().max_by_key(|pod| (has_succeeded(pod), &pod.metadata.creation_timestamp));
        let name = job.metadata.name.as_deref().unwrap_or_default();
        let status = pod.and_then(|pod| pod.status.as_ref());
        let state = status.and_then(|status| status.container_statuses.as_ref()?.first()?.state.clone());
        let ContainerState { running, terminated, waiting } = state.unwrap_or_default();
        if let Some(summary) =
            terminated.as_ref().filter(|it| it.exit_code == 0).and_then(|it| JobSummary::parse(it.message.as_ref()?))
        {
            return Self::Succeeded(summary);
        }
        let mut conditions = job.status.iter().flat_map(|status| &status.conditions).flatten();
        if let Some(end) = conditions
            .find(|it| it.status == "True" && ["FailureTarget", "Failed", "Complete"].contains(&it.type_.as_str()))
        {
            let cause = match (end.reason.as_deref(), status.and_then(|status| status.message.clone()), &terminated) {
                (Some("DeadlineExceeded"), ..) => TIMED_OUT.to_owned(),
                (_, Some(eviction), _) => eviction,
                (_, None, Some(terminated)) => describe(terminated),
                (_, None, None) => format!("the pod of the Job {name} was deleted before its result was read"),
            };
            return Self::Failed {
                cause,
                at: end.last_transition_time.as_ref().map(|time| time.0).unwrap_or_default(),
            };
        }
        if running.is_some() || terminated.is_some() {
            return Self::Running;
        }
        let mut conditions = status.iter().flat_map(|status| &status.conditions).flatten();
        let unscheduled = conditions.find(|it| it.type_ == "PodScheduled").and_then(|it| it.message.clone());
        let cause = waiting.and_then(|waiting| waiting.message).or(unscheduled).unwrap_or_else(|| {
            format!("if that lasts, see `kubectl describe {} {name}`", if pod.is_some() { "pod" } else { "job" })
        });
        Self::Starting(format!("the Job's pod has not started: {cause}"))
    }
}

fn describe(terminated: &ContainerStateTerminated) -> String {
    let log = terminated.message.as_deref().unwrap_or_default();
    if terminated.reason.as_deref() == Some("OOMKilled") {
        return "it ran out of memory; raise the Cluster's spec.sidecar.resources.limits.memory".to_owned();
    }
    if terminated.exit_code == USAGE_STATUS {
        return format!("the Cluster's image is too old ({}); upgrade it", log.lines().next().unwrap_or_default());
    }
    // The error is the last diagnostic, and may have several lines.
    let error = log.rsplit("\ncoterie: ").next().unwrap_or_default().trim_start_matches("coterie: ");
    match error.split_whitespace().collect::<Vec<_>>().join(" ") {
        error if error.is_empty() => format!("it ended with the status {} and no message", terminated.exit_code),
        error => error,
    }
}
