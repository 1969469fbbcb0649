//! The [`PartitionGroup`] resource.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{Resources, Storage};
use crate::cluster_ref::ClusterRef;
use crate::opaque;
use crate::tenancy::{ClientRule, DefaultFor, Quota, Usage};

/// The maximum number of dedicated pods of a PartitionGroup.
pub const DEDICATED_MEMBERS_MAX: u32 = 32;

/// The desired state of a PartitionGroup: a named set of partitions with one protocol, on the members of a Cluster.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "coterie.dev",
    version = "v1alpha1",
    kind = "PartitionGroup",
    plural = "partitiongroups",
    namespaced,
    derive = "PartialEq",
    status = "PartitionGroupStatus",
    shortname = "cpg",
    category = "coterie",
    annotation("helm.sh/resource-policy", "keep"),
    doc = "A PartitionGroup: a named set of partitions with one protocol, on the members of a Cluster.",
    selectable = ".spec.clusterRef.name",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Type", type_ = "string", json_path = ".spec.type"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.ready", description = "Healthy partitions out of all partitions"),
    printcolumn(name = "Leaders", type_ = "string", json_path = ".status.leaders", description = "The members that lead a partition"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.phase", description = "The state in one word"),
    printcolumn(name = "Terms", type_ = "string", json_path = ".status.partitions[*].term", priority = 1),
    printcolumn(name = "Data losses", type_ = "integer", json_path = ".status.dataLosses", description = "How often a partition lost its data", priority = 1),
    printcolumn(name = "Default for", type_ = "string", json_path = ".status.defaultFor.namespaces", priority = 1),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("(has(self.spec.name) ? self.spec.name : self.metadata.name) != 'system'")
        .message("the name `system` is reserved for the management group: give the PartitionGroup another metadata.name or spec.name"),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)")
        .message("spec.name is immutable: it is part of every primitive's address; make a new PartitionGroup with the other name"),
    validation = Rule::new("self.type != 'Raft' ? !has(self.raft) : true")
        .message("spec.raft is only for spec.type Raft; remove spec.raft"),
    validation = Rule::new("self.type != 'PrimaryBackup' ? !has(self.primaryBackup) : true")
        .message("spec.primaryBackup is only for spec.type PrimaryBackup; remove spec.primaryBackup"),
    validation = Rule::new("!has(self.primaryBackup) || !has(self.primaryBackup.minInSync) || self.primaryBackup.minInSync <= self.replicas")
        .message("spec.primaryBackup.minInSync must not be more than spec.replicas; lower it"),
    validation = Rule::new("!has(self.primaryBackup) || !has(self.primaryBackup.minInSync) || !has(oldSelf.primaryBackup) || !has(oldSelf.primaryBackup.minInSync) || self.primaryBackup.minInSync == oldSelf.primaryBackup.minInSync")
        .message("spec.primaryBackup.minInSync is immutable in this version; make a new PartitionGroup with the other number"),
    validation = Rule::new("(has(self.primaryBackup) ? self.primaryBackup.replication : 'Synchronous') == (has(oldSelf.primaryBackup) ? oldSelf.primaryBackup.replication : 'Synchronous')")
        .message("spec.primaryBackup.replication is immutable: make a new PartitionGroup with the other mode, or choose the replication of single maps when you create them"),
    validation = Rule::new("self.type != 'Raft' || self.replicas in [1, 3, 5]")
        .message("spec.replicas must be 1, 3 or 5 for spec.type Raft: an even number survives no more failures than the odd number below it; use 1, 3 or 5"),
    validation = Rule::new("!has(self.raft) || !has(self.raft.members) || self.raft.members.size() >= self.replicas")
        .message("spec.raft.members must name at least spec.replicas members; name more members or lower spec.replicas"),
    validation = Rule::new("has(self.dedicated) == has(oldSelf.dedicated)")
        .message("spec.dedicated cannot be added or removed in this version; make a new PartitionGroup with or without it"),
    validation = Rule::new("!has(self.dedicated) || self.dedicated.members >= self.replicas")
        .message("spec.dedicated.members must not be less than spec.replicas: each replica of a partition needs its own member; raise spec.dedicated.members"),
    validation = Rule::new("!has(self.dedicated) || !has(self.raft) || !has(self.raft.members)")
        .message("spec.raft.members names members of the Cluster, and spec.dedicated creates other members; remove one of the two"),
)]
pub struct PartitionGroupSpec {
    /// The Cluster, in the same namespace, whose members host the partitions. Immutable.
    #[x_kube(validation = Rule::new("self.name == oldSelf.name")
        .message("spec.clusterRef is immutable: partitions cannot move to another Cluster; make a new PartitionGroup there"))]
    pub cluster_ref: ClusterRef,

    /// The name by which applications address the partition group. Defaults to metadata.name. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: Option<String>,

    /// The replication protocol: Raft (on disk, linearizable, tolerates network partitions) or PrimaryBackup (in
    /// memory, faster, loses data if all replicas stop at once). Immutable.
    #[serde(rename = "type")]
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message("spec.type is immutable: data cannot move from one protocol to another; make a new PartitionGroup with the other type"))]
    pub type_: Protocol,

    /// The number of partitions, from 1 to 128. Each costs CPU on every replica. Immutable. Without this field a new
    /// group gets 1, and an existing one keeps its number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 128))]
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message("spec.partitions is immutable: names are hashed to partitions and would move; make a new PartitionGroup with the other number"))]
    pub partitions: Option<i32>,

    /// The number of replicas of each partition, at most the number of members that store data. For Raft: 1 (survives
    /// no failure), 3 (survives one) or 5 (survives two). For PrimaryBackup: the primary and its backups, from 1 to 5;
    /// acknowledged writes survive as long as one of them does. After a change, replicas are added or removed one
    /// partition at a time.
    #[serde(default = "defaults::replicas")]
    #[schemars(range(min = 1, max = 5))]
    pub replicas: i32,

    /// Options for the type Raft.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft: Option<RaftOptions>,

    /// Options for the type PrimaryBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_backup: Option<PrimaryBackupOptions>,

    /// Dedicated pods, named `CLUSTER-NAME-0` and so on, that host only this partition group. They run the sidecar
    /// without the application, and inherit the image pull secrets, node selector, priority class, runtime class and
    /// tolerations of the Cluster's template, and its node affinity if it has no containers. By
    /// default the partitions are on the Cluster's pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedicated: Option<Dedicated>,

    /// Which pods with a client sidecar may use the group. A pod that no rule covers has no access, so an empty list
    /// admits none. Without this field, a group beside tenants serves only the Cluster's namespace and the namespaces
    /// whose default it is. The annotation `coterie.dev/open: "true"` opens it to all, and is needed to remove the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub clients: Option<Vec<ClientRule>>,

    /// The most that the group may take of the Cluster. By default only the Cluster's limits apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,

    /// What deleting this object does to its data. `Retain` blocks the deletion while the group holds a primitive.
    /// `Delete` deletes the data.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
}

impl PartitionGroup {
    /// Returns the name by which applications address the partition group.
    pub fn group_name(&self) -> &str {
        self.spec.name.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }
}

/// A replication protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum Protocol {
    /// One Raft instance per partition: partition tolerant, linearizable, on disk.
    Raft,
    /// A primary and its backups, in memory: fast, but the data is lost if all of them stop at once.
    PrimaryBackup,
}

/// Options for the type Raft.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RaftOptions {
    /// The members (pod names) that may host replicas. Defaults to all members that store data. Replicas move when it
    /// changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "member_names")]
    pub members: Option<Vec<String>>,
}

/// Options for the type PrimaryBackup.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PrimaryBackupOptions {
    /// How many replicas must have a write, including the primary. While fewer are in sync, writes are rejected and
    /// reads continue. With 1, a primary continues alone. At most `replicas`. Immutable in this version. Without
    /// this field a new group gets 2 if it has at least three replicas, else 1, and an existing one keeps its number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 5))]
    pub min_in_sync: Option<i32>,

    /// When a write to a map is acknowledged. Synchronous: once all in-sync replicas have it. Asynchronous: once the
    /// primary has it, so a failover may lose the last 100 ms. Groups, locks and tasks are always synchronous.
    /// Immutable.
    #[serde(default)]
    pub replication: Replication,
}

/// The dedicated pods of one PartitionGroup.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Dedicated {
    /// The number of pods, from `replicas` to 32. When it is lowered, replicas move away before a pod is stopped.
    #[serde(default = "defaults::members")]
    #[schemars(range(min = 1, max = 32))]
    pub members: i32,

    /// The volume of each pod. A PrimaryBackup group stores only the member's identity on it. With `retention: Delete`
    /// the volumes are deleted with the PartitionGroup. If the Cluster does not retain its own volumes, they are also
    /// deleted with the Cluster.
    #[serde(default)]
    pub storage: Storage,

    /// Requests and limits of each pod.
    #[serde(default)]
    pub resources: Resources,
}

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum Replication {
    /// Once all in-sync replicas have it.
    #[default]
    Synchronous,
    /// Once the primary has it. This is faster, but a failover may lose the last 100 ms of writes. Groups, locks and
    /// tasks are always synchronous.
    Asynchronous,
}

fn member_names(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "array",
        "description": "The members (pod names) that may host replicas. Defaults to all members that store data. Replicas move when it changes.",
        "minItems": 1,
        "maxItems": 32,
        "items": {"type": "string", "minLength": 1, "maxLength": 63},
        "x-kubernetes-list-type": "set",
    })
}

/// What deleting a PartitionGroup does to its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum DeletionPolicy {
    /// The deletion is blocked while the group holds a primitive.
    #[default]
    Retain,
    /// The data is deleted.
    Delete,
}

/// The observed state of a PartitionGroup.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionGroupStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state in one word: Pending, Forming, Running, Updating, Degraded, Unavailable, Hibernated, Resuming,
    /// Conflict, Refused, Deleting, Invalid or Unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// Healthy partitions out of all partitions, for example `3/3`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ready: String,
    /// The members that lead a partition, for example `orders-0,orders-2`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub leaders: String,
    /// The number of primitives in the partition group.
    #[serde(default)]
    pub primitives: i64,
    /// How often a partition lost its data because all replicas that had it stopped. PrimaryBackup only.
    #[serde(default)]
    pub data_losses: i64,
    /// The partitions, by number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["partition"]))]
    pub partitions: Vec<Partition>,
    /// The namespaces for which the members have recorded this group as the default. New pods of a namespace with
    /// `default: true` wait for this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_for: Option<DefaultFor>,
    /// What the group takes of the Cluster. Present with `spec.clients` or `spec.quota`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// The conditions Ready, Available, Degraded, DataAtRisk, NameConflict and DeletionBlocked.
    /// With `spec.clients` or `spec.quota`, also Warning.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "opaque::conditions")]
    pub conditions: Vec<Condition>,
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Partition {
    /// The partition's number, from 1.
    pub partition: i32,
    /// The partition's leader or primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The leader's term, or the primary's epoch. It never decreases.
    #[serde(default)]
    pub term: i64,
    /// The members that host a replica.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<String>,
    /// The known zones of the replicas. With two or more, the loss of one zone leaves a replica.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<String>,
    /// The replicas that have every acknowledged write. PrimaryBackup only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub in_sync: Vec<String>,
    /// How often the partition lost its data. PrimaryBackup only.
    #[serde(default)]
    pub data_losses: i64,
    /// Whether the partition has a leader, a quorum and no lagging replica.
    #[serde(default)]
    pub ready: bool,
}

mod defaults {
    pub(super) fn replicas() -> i32 {
        3
    }
    pub(super) fn members() -> i32 {
        3
    }
}
