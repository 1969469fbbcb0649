//! [`PartitionGroup`]: a named set of partitions with one protocol, on the members of a Cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cluster::{Resources, Storage};
use crate::opaque;

/// Pods of its own that a PartitionGroup may have at most.
pub const DEDICATED_MEMBERS_MAX: u32 = 32;

/// A PartitionGroup: a named set of partitions with one protocol, on the members of a Cluster.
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
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.ready", description = "Healthy partitions of all partitions"),
    printcolumn(name = "Leaders", type_ = "string", json_path = ".status.leaders", description = "The members that lead a partition"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.phase", description = "The state in one word"),
    printcolumn(name = "Terms", type_ = "string", json_path = ".status.partitions[*].term", priority = 1),
    printcolumn(name = "Data losses", type_ = "integer", json_path = ".status.dataLosses", description = "How often a partition lost what it held", priority = 1),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].message", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("(has(self.spec.name) ? self.spec.name : self.metadata.name) != 'system'")
        .message("the name `system` is the management group's: give the PartitionGroup another metadata.name or spec.name"),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)")
        .message("spec.name is immutable: it is part of every primitive's address; make a new PartitionGroup with the other name"),
    validation = Rule::new("self.type != 'Raft' ? !has(self.raft) : true")
        .message("spec.raft is only for spec.type Raft; remove spec.raft"),
    validation = Rule::new("self.type != 'PrimaryBackup' ? !has(self.primaryBackup) : true")
        .message("spec.primaryBackup is only for spec.type PrimaryBackup; remove spec.primaryBackup"),
    validation = Rule::new("!has(self.primaryBackup) || self.primaryBackup.minInSync <= self.replicas")
        .message("spec.primaryBackup.minInSync must not be more than spec.replicas; lower it"),
    validation = Rule::new("(has(self.primaryBackup) ? self.primaryBackup.minInSync : 1) == (has(oldSelf.primaryBackup) ? oldSelf.primaryBackup.minInSync : 1)")
        .message("spec.primaryBackup.minInSync is immutable in this version; make a new PartitionGroup with the other number"),
    validation = Rule::new("(has(self.primaryBackup) ? self.primaryBackup.replication : 'Synchronous') == (has(oldSelf.primaryBackup) ? oldSelf.primaryBackup.replication : 'Synchronous')")
        .message("spec.primaryBackup.replication is immutable: make a new PartitionGroup with the other one, or have single maps replicated otherwise when they are made"),
    validation = Rule::new("self.type != 'Raft' || self.replicas in [1, 3, 5]")
        .message("spec.replicas must be 1, 3 or 5 for spec.type Raft: an even number survives no more failures than the odd number below it; use 1, 3 or 5"),
    validation = Rule::new("!has(self.raft) || !has(self.raft.members) || self.raft.members.size() >= self.replicas")
        .message("spec.raft.members must name at least spec.replicas members; name more members or lower spec.replicas"),
    validation = Rule::new("has(self.dedicated) == has(oldSelf.dedicated)")
        .message("spec.dedicated cannot be added or removed in this version; make a new PartitionGroup with or without it"),
    validation = Rule::new("!has(self.dedicated) || self.dedicated.members >= self.replicas")
        .message("spec.dedicated.members must not be less than spec.replicas: each replica of a partition is on another member; raise it"),
    validation = Rule::new("!has(self.dedicated) || !has(self.raft) || !has(self.raft.members)")
        .message("spec.raft.members names members of the Cluster, and spec.dedicated makes others; remove one of the two"),
)]
pub struct PartitionGroupSpec {
    /// The Cluster, in the same namespace, whose members keep the partitions. Immutable.
    #[x_kube(validation = Rule::new("self.name == oldSelf.name")
        .message("spec.clusterRef is immutable: partitions cannot move to another Cluster; make a new PartitionGroup there"))]
    pub cluster_ref: ClusterRef,

    /// The name by which applications address it. Without it metadata.name. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: Option<String>,

    /// The replication protocol. Immutable.
    #[serde(rename = "type")]
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message("spec.type is immutable: data cannot move from one protocol to another; make a new PartitionGroup with the other type"))]
    pub type_: Protocol,

    /// Partitions, from 1 to 128. Each costs CPU on every replica. Immutable.
    #[serde(default = "defaults::partitions")]
    #[schemars(range(min = 1, max = 128))]
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message("spec.partitions is immutable: names are hashed to partitions and would move; make a new PartitionGroup with the other number"))]
    pub partitions: i32,

    /// Replicas of each partition, at most as many as the Cluster has members that keep data. Of type Raft 1 (no failure is
    /// survived), 3 (one is) or 5 (two are). Of type PrimaryBackup the primary and its backups, from 1 to 5: what was acknowledged
    /// survives while one of them does. It may change: replicas then come or go, one partition after the other.
    #[serde(default = "defaults::replicas")]
    #[schemars(range(min = 1, max = 5))]
    pub replicas: i32,

    /// Options of the type Raft.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft: Option<RaftOptions>,

    /// Options of the type PrimaryBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_backup: Option<PrimaryBackupOptions>,

    /// Pods of its own, `CLUSTER-NAME-0` and so on, which nothing else is placed on. Without it the partitions are on the Cluster's pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedicated: Option<Dedicated>,

    /// What deleting this object does to data. `Retain`: it is refused while the group holds a primitive. `Delete`:
    /// the data is deleted.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
}

/// Which Cluster.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// Its name.
    #[schemars(length(min = 1, max = 48))]
    pub name: String,
}

/// A replication protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum Protocol {
    /// A complete Raft per partition: partition tolerant, linearizable, on disk.
    Raft,
    /// A primary and its backups, in memory: fast, and gone when all of them end at once.
    PrimaryBackup,
}

/// Options of the type Raft.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RaftOptions {
    /// The members (names of pods) on which replicas may be. Without it on all that keep data. It may change: replicas then move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "member_names")]
    pub members: Option<Vec<String>>,
}

/// Options of the type PrimaryBackup.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PrimaryBackupOptions {
    /// How many replicas must have a write, the primary included: while fewer are in sync, writes are refused and reads go on.
    /// With 1 a primary goes on alone. At most `replicas`. Immutable in this version.
    #[serde(default = "defaults::min_in_sync")]
    #[schemars(range(min = 1, max = 5))]
    pub min_in_sync: i32,

    /// When a write to a map is acknowledged. Immutable.
    #[serde(default)]
    pub replication: Replication,
}

/// Pods that are there for one PartitionGroup: sidecars of the Cluster without its application. They have the image pull secrets,
/// node selector, priority class, runtime class and tolerations of its template.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Dedicated {
    /// How many, from `replicas` to 32. It may change: replicas are moved before a pod goes.
    #[serde(default = "defaults::members")]
    #[schemars(range(min = 1, max = 32))]
    pub members: i32,

    /// The volume of each. A group of type PrimaryBackup keeps only who it is on it. With `retention: Delete` they go with the
    /// PartitionGroup; if the Cluster's own volumes do not outlive it, these go with either of the two.
    #[serde(default)]
    pub storage: Storage,

    /// Requests and limits of each.
    #[serde(default)]
    pub resources: Resources,
}

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum Replication {
    /// Once all replicas that are in sync have it.
    #[default]
    Synchronous,
    /// Once the primary has it: faster, and what it did in its last 100 ms may be lost with it. Groups, locks and tasks are
    /// synchronous all the same.
    Asynchronous,
}

fn member_names(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "array",
        "description": "The members (names of pods) on which replicas may be. Without it on all that keep data. It may change: replicas then move.",
        "minItems": 1,
        "maxItems": 32,
        "items": {"type": "string", "minLength": 1, "maxLength": 63},
        "x-kubernetes-list-type": "set",
    })
}

/// What deleting a PartitionGroup does to its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum DeletionPolicy {
    /// Deleting is refused while the group holds a primitive.
    #[default]
    Retain,
    /// The data is deleted.
    Delete,
}

/// What the operator saw.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionGroupStatus {
    /// The generation of the spec that this status answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state in one word: Pending, Forming, Running, Updating, Degraded, Unavailable, Conflict, Refused, Deleting, Invalid or Unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// Healthy partitions of all partitions, for example `3/3`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ready: String,
    /// The members that lead a partition, for example `orders-0,orders-2`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub leaders: String,
    /// How many primitives it holds.
    #[serde(default)]
    pub primitives: i64,
    /// How often a partition lost what it held, as all replicas ended that had it; only of type PrimaryBackup.
    #[serde(default)]
    pub data_losses: i64,
    /// The partitions, by number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "partitions")]
    pub partitions: Vec<Partition>,
    /// Ready, Available, Degraded, DataAtRisk, NameConflict, DeletionBlocked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "opaque::conditions")]
    pub conditions: Vec<Condition>,
}

fn partitions(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let item = <Partition as JsonSchema>::json_schema(generator);
    schemars::json_schema!({
        "type": "array",
        "description": "The partitions, by number.",
        "items": item,
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["partition"],
    })
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Partition {
    /// Its number, from 1.
    pub partition: i32,
    /// The member that leads it; of type PrimaryBackup the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The leader's term, or the primary's epoch. It only rises.
    #[serde(default)]
    pub term: i64,
    /// The members that keep a replica.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replicas: Vec<String>,
    /// The zones that those are in, as far as that is known. With two or more no zone takes all of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<String>,
    /// Those of them that have all that was acknowledged; only of type PrimaryBackup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub in_sync: Vec<String>,
    /// How often it lost what it held; only of type PrimaryBackup.
    #[serde(default)]
    pub data_losses: i64,
    /// Whether it has a leader, a quorum and no replica that lags.
    #[serde(default)]
    pub ready: bool,
}

mod defaults {
    pub(super) fn partitions() -> i32 {
        3
    }
    pub(super) fn replicas() -> i32 {
        3
    }
    pub(super) fn min_in_sync() -> i32 {
        1
    }
    pub(super) fn members() -> i32 {
        3
    }
}
