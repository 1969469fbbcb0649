//! The status of a Cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::bootstrap::RestoreStatus;
use crate::maintenance::MaintenanceStatus;
use crate::opaque;
use crate::reason::Reason;
use crate::upgrade::{OutdatedClients, SidecarStatus};

/// The IDs that the operator leaves to the platform, which refuses pods with 65532: User or UserAndFsGroup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, JsonSchema, Serialize, Deserialize)]
pub enum AssignedIds {
    /// `runAsUser` and `runAsGroup`.
    User,
    /// Also `fsGroup`.
    UserAndFsGroup,
}

/// The observed state of a Cluster.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state in one word: Pending, Forming, Running, Updating, Degraded, Unavailable, Hibernating, Hibernated,
    /// Resuming, Restoring, Paused, Invalid or Unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// Ready pods out of desired pods, for example `3/3`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ready: String,
    /// The number of pods that exist. Read by the scale subresource.
    #[serde(default)]
    pub replicas: i32,
    /// The pods' label selector. Read by the scale subresource.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub selector: String,
    /// The cluster ID that is stored on the members' volumes. A Cluster that is recreated on retained volumes keeps it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The number of members that formed the Cluster. The sidecars' configuration file lists them, so it does not
    /// change with `managementVoters`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding_voters: Option<i32>,
    /// The partition group for requests that name none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_partition_group: Option<String>,
    /// The leader of the management group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The term of the management group's leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<i64>,
    /// When the Cluster's certificate authority, in the Secret `CLUSTER-ca`, expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority_expires: Option<Time>,
    /// Roughly when the first member certificate expires unless it is renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates_expire: Option<Time>,
    /// How often the management group or a partition of the profiles lost data because no complete replica was left.
    #[serde(default)]
    pub data_losses: i64,
    /// The active machine version. It is absent until a sidecar reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine_version: Option<i64>,
    /// The latest timeline that a backup or copied volumes were restored into. Absent without a restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<i64>,
    /// The image that the Cluster's sidecars get.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sidecar: Option<SidecarStatus>,
    /// The IDs that the operator leaves to the platform, which refuses pods with 65532: User or UserAndFsGroup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assigned_ids: Option<AssignedIds>,
    /// The client sidecars that run another image than `sidecar.image`. Recreate their pods to upgrade them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated_clients: Option<OutdatedClients>,
    /// The state of the maintenance windows. It is absent if the Cluster has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<MaintenanceStatus>,
    /// The outcome of `spec.bootstrap.backup`. Once it is present, the operator never restores again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,
    /// The members, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub members: Vec<Member>,
    /// The conditions Ready, Available, Progressing, Degraded, ScaleDownBlocked, ReconciliationPaused,
    /// CertificatesExpiring, Warning, PodsNotInjected, ClientsNotReady, EvictionsBlocked, Upgraded and Hibernated. With
    /// `spec.bootstrap`, also Restored. PortsOpen appears while it is true.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "opaque::conditions")]
    pub conditions: Vec<Condition>,
}

/// One member.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The pod's name.
    pub name: String,
    /// `Voter` (votes in the management group and stores data), `Data` (stores data) or `Client`.
    pub role: String,
    /// The pod's IP address, or the last known one while it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The pod's node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The zone of the pod's node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The node ID that is stored on the member's volume, as a decimal number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<String>,
    /// The sidecar's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The state that the sidecar reports, or why the operator could not reach it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// Whether the pod is ready.
    #[serde(default)]
    pub ready: bool,
    /// What keeps the pod from running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<PodProblem>,
}

/// What keeps a pod from running.
#[derive(Clone, Debug, Default, PartialEq, Eq, KubeSchema, Serialize, Deserialize)]
pub struct PodProblem {
    /// NodeDown, Unschedulable, ImagePullFailed or ContainerFailed.
    pub reason: String,
    /// The details that Kubernetes gives.
    pub message: String,
}

impl PodProblem {
    /// Creates a problem.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason: reason.as_str().to_owned(), message: message.into() }
    }
}
