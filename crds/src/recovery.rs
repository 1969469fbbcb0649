//! The [`Recovery`] resource.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::cluster_ref::ClusterRef;
use crate::opaque;

/// A request to resume partitions that have permanently lost a majority of their volumes. Nothing changes until the
/// plan is confirmed. After that, data that only the lost volumes held is gone.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(clippy::duplicated_attributes, reason = "each column has a type")]
#[kube(
    group = "coterie.dev",
    version = "v1alpha1",
    kind = "Recovery",
    plural = "recoveries",
    namespaced,
    derive = "PartialEq",
    status = "RecoveryStatus",
    shortname = "cotrec",
    category = "coterie",
    annotation("helm.sh/resource-policy", "keep"),
    doc = "A Recovery resumes a Cluster without members that are permanently lost. It changes nothing until its plan is confirmed.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.phase", description = "The state in one word"),
    printcolumn(
        name = "Plan",
        type_ = "string",
        json_path = ".status.plan",
        description = "The value for spec.confirm"
    ),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type==\"Complete\")].message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct RecoverySpec {
    /// The Cluster, in the same namespace. Immutable.
    #[x_kube(validation = Rule::new("self.name == oldSelf.name")
        .message("spec.clusterRef is immutable: a plan applies to one Cluster; make a new Recovery"))]
    pub cluster_ref: ClusterRef,

    /// Set this to status.plan to confirm the plan: the members in status.lost are discarded with their data, and the
    /// others continue. Each new plan needs its own confirmation, even an identical plan for a later outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub confirm: Option<String>,
}

/// The plan and progress of a Recovery.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state in one word: NotNeeded, Waiting, Planned, Recovering or Recovered.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// The plan's name. Copy it to spec.confirm to confirm the plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// Since when a plan has existed without interruption. A confirmation from before that time does not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub planned_since: Option<Time>,
    /// The members that the plan discards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<LostMember>,
    /// The partitions that lost a majority.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partitions: Vec<LostPartition>,
    /// The condition Complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "opaque::conditions")]
    pub conditions: Vec<Condition>,
}

/// A member whose volume is discarded.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LostMember {
    /// The member's name.
    pub member: String,
    /// The node ID of the lost volume, as a decimal number.
    pub node_id: String,
}

/// A partition that lost a majority.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LostPartition {
    /// The partition's group.
    pub partition_group: String,
    /// The partition's number.
    pub partition: i32,
    /// The surviving replicas, longest log first. The partition resumes from the first.
    pub left: Vec<LeftReplica>,
    /// The members whose replicas are lost.
    pub lost: Vec<String>,
    /// The recovery number: how many times the partition has been resumed without a majority, including this time. 0
    /// while unknown.
    pub recovery: i64,
}

/// A surviving replica.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeftReplica {
    /// The member that hosts the replica.
    pub member: String,
    /// The term of the replica's last log entry.
    pub term: i64,
    /// The index of the replica's last log entry.
    pub index: i64,
}
