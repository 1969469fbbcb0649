//! The [`Cluster`] resource.

mod status;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::status::{AssignedIds, ClusterStatus, Member, PodProblem};
use crate::bootstrap::Bootstrap;
use crate::maintenance::MaintenanceWindow;
use crate::opaque::{Amounts, ClaimTemplate, PodTemplate};
use crate::traces::Traces;

/// The smallest volume of a member: sixteen log segments. A nearly empty log keeps seven (four before compaction copies
/// live records, two for a segment's worth of copies, one preallocated), and a member rejects writes with fewer than
/// two free. The rest is for snapshots and file system overhead. `tests/tidy` compares this with the store's limits.
pub const STORAGE_SIZE_MIN: &str = "256Mi";

/// Returns the CEL rule for the log filters that a sidecar accepts. Another crate's name may lack a level only if the
/// filter has a default level, because it might be a mistyped one.
fn log_filter_rule() -> String {
    let level = "(off|error|warn|info|debug|trace|[0-5])";
    let list = |word: &str| format!("self.matches('^(?i)( *([^, ]+={level}|{word})? *(,|$))*$')");
    let has_level = format!("self.matches('(?i)(^|,) *{level} *(,|$)')");
    format!("{has_level} ? {} : {}", list("[a-z0-9_:]+"), list("(coterie|openraft)[a-z0-9_:]*"))
}

/// The desired state of a Cluster: a set of sidecars, their management group, and the pods that they run in.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "coterie.dev",
    version = "v1alpha1",
    kind = "Cluster",
    plural = "clusters",
    namespaced,
    derive = "PartialEq",
    status = "ClusterStatus",
    shortname = "cot",
    // kubectl expands a category only where it stands alone, so `coterie/NAME` needs the short name.
    shortname = "coterie",
    category = "coterie",
    annotation("helm.sh/resource-policy", "keep"),
    doc = "A Cluster of Coterie sidecars: its members, their data, and the application's pods that they run in.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.ready", description = "Ready pods out of desired pods"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.phase", description = "The state in one word"),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader", description = "Leader of the management group"),
    printcolumn(name = "Term", type_ = "integer", json_path = ".status.term", description = "The leader's term"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].message", priority = 1),
    printcolumn(name = "Cluster ID", type_ = "string", json_path = ".status.clusterId", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 48 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name becomes part of host names: it must begin with a letter and have at most 48 lower-case letters, digits or `-`; choose another name"),
    validation = Rule::new("has(self.status) || self.spec.managementVoters <= self.spec.replicas")
        .message("spec.managementVoters must not be more than spec.replicas: raise spec.replicas (3 by default), or set spec.managementVoters to 1 or 3"),
    validation = Rule::new("has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || (has(oldSelf.status) && has(oldSelf.status.restore))")
        .message("spec.bootstrap cannot be removed before the restore has finished: the Cluster would start empty; wait for the condition Restored"),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.dataMembers) || self.dataMembers >= self.managementVoters")
        .message("spec.dataMembers must not be less than spec.managementVoters: every voter stores data; raise spec.dataMembers"),
    validation = Rule::new("(has(self.dataMembers) ? self.dataMembers : (self.managementVoters == 1 ? 1 : 9)) >= (has(oldSelf.dataMembers) ? oldSelf.dataMembers : (oldSelf.managementVoters == 1 ? 1 : 9))")
        .message("spec.dataMembers cannot be lowered: a member that has stored data stays a data member; leave it as it was (9 if it was unset with 3 or 5 voters)"),
    validation = Rule::new("self.profiles == oldSelf.profiles")
        .message("spec.profiles is immutable: the default partition group would change, and a group name could get one leader in the old one and another in the new one; make a new Cluster with the other profiles"),
    validation = Rule::new("has(self.volumeClaimTemplates) == has(oldSelf.volumeClaimTemplates) && (!has(self.volumeClaimTemplates) || self.volumeClaimTemplates == oldSelf.volumeClaimTemplates)")
        .message("spec.volumeClaimTemplates is immutable, as in a StatefulSet: edit the claims themselves, or create the Cluster again on its retained volumes"),
    validation = Rule::new("!has(self.bootstrap) || (has(oldSelf.bootstrap) && self.bootstrap == oldSelf.bootstrap)")
        .message("spec.bootstrap cannot be added or changed: only a new Cluster starts from a backup; delete the Cluster and create it again"),
)]
pub struct ClusterSpec {
    /// The number of pods, from 1 to 1000. The first `dataMembers` pods store data, and `managementVoters` of those
    /// vote; the rest are clients. New pods take over partitions from the others, and a pod is stopped only once it
    /// hosts no replica. A number below `managementVoters`, or below the replicas of a partition, sets the condition
    /// ScaleDownBlocked.
    #[serde(default = "defaults::replicas")]
    #[schemars(range(min = 1, max = 1000))]
    pub replicas: i32,

    /// The partition groups that the Cluster has from the start, besides its management group. `Consensus` adds the
    /// Raft group `raft`, with one replica for each voter. `DataGrid` adds the in-memory primary-backup group `data`,
    /// with one backup if there is a second voter. Requests that name no partition group go to `raft` if it exists.
    /// With an empty list, PartitionGroups provide all partition groups. Immutable.
    #[serde(default = "defaults::profiles")]
    #[schemars(length(max = 4))]
    #[x_kube(
        validation = Rule::new("!self.exists(p, p == 'Client')")
            .message("spec.profiles: Client is for the sidecars of other workloads (see examples/manifests/deployment-client-sidecar.yaml), and a Cluster needs members that vote; use Consensus"),
        validation = Rule::new("self.all(p, self.exists_one(q, q == p))")
            .message("spec.profiles names a profile twice; name each profile once"),
    )]
    pub profiles: Vec<Profile>,

    /// The partition group for requests that name none. Defaults to the profile's group, or else to the first
    /// PartitionGroup. A change is rejected while the current default holds data, because a group name would get a
    /// second leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self != 'system' && self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')")
        .message("spec.defaultPartitionGroup must be the name of a partition group other than `system`: use that of a PartitionGroup, `raft` or `data`"))]
    pub default_partition_group: Option<String>,

    /// The number of voters in the management group: 1 (survives no failure), 3 (survives one) or 5 (survives two).
    /// Voters are reassigned when this changes or a voter is removed. The profiles' groups follow with the replica
    /// count that a new Cluster would have.
    #[serde(default = "defaults::management_voters")]
    #[schemars(range(min = 1, max = 5))]
    #[x_kube(validation = Rule::new("self in [1, 3, 5]")
        .message("spec.managementVoters must be 1, 3 or 5: an even number survives no more failures than the odd number below it; use 1, 3 or 5"))]
    pub management_voters: i32,

    /// The maximum number of pods that store data, from `managementVoters` to 32; they are the pods with the lowest
    /// ordinals. Defaults to 9, or to 1 with a single voter. Set it to `managementVoters` if the number of pods changes
    /// often, so that scaling moves no partition. Raising it replaces all pods one by one. It cannot be lowered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32))]
    pub data_members: Option<i32>,

    /// The application's pod template, to which the operator adds the sidecar. Without a template, or without its
    /// `containers`, the sidecars run alone. A template without containers still gives them labels, imagePullSecrets,
    /// tolerations, nodeSelector, affinity and other pod fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<PodTemplate>,

    /// The application's volumes, as in a StatefulSet. `storage.retention` applies to them too. Immutable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub volume_claim_templates: Vec<ClaimTemplate>,

    /// Who provides the pods' PodDisruptionBudget: the operator (Managed, the default) or you (External).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruption_budget: Option<DisruptionBudget>,

    /// How many seconds a pod may take to stop or to become ready in a planned change before the Cluster is Degraded.
    /// Defaults to 600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub progress_deadline_seconds: Option<i32>,

    /// The data that a new Cluster starts with. By default it starts empty. It cannot be added or changed. Remove it
    /// once the condition Restored is true, which replaces the pods once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,

    /// The volume of each member.
    #[serde(default)]
    pub storage: Storage,

    /// The sidecar's container.
    #[serde(default)]
    pub sidecar: Sidecar,

    /// Which pods of other workloads may be clients. They get a sidecar through the label `coterie.dev/inject`.
    #[serde(default)]
    pub clients: Clients,

    /// The groups whose leaders are published as Kubernetes objects, at most 32. The objects follow an election within
    /// moments and are not updated while no operator runs, so use the term for fencing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(validation = Rule::new("self.all(l, self.exists_one(m, m.service == l.service))")
        .message("spec.leaders names a service twice; give each group its own service name"))]
    pub leaders: Vec<Leader>,

    /// Certificate lifetime and access control. Mutual TLS between members is always on.
    #[serde(default)]
    pub security: Security,

    /// While true, the operator only reports status. It still renews certificates and keeps the Services of `leaders`
    /// up to date.
    #[serde(default)]
    pub paused: bool,

    /// While true, the Cluster has no pods, dedicated ones included. Its volumes are kept whatever their retention.
    /// In-memory partition groups lose their data, so a Cluster that has any also needs the annotation
    /// `coterie.dev/discard-in-memory-data: "true"`. Other changes of the pods wait until it resumes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hibernated: bool,

    /// The lowest timeline in which copied volumes continue. Raising it while no member runs declares the volumes copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1023))]
    pub min_timeline: Option<i32>,

    /// The times in which the operator may start to replace pods of its own accord, as for an upgrade to its image; at
    /// most 16. Without any it may always. Changes of the spec never wait for a window.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,
}

impl ClusterSpec {
    /// Returns the maximum number of pods that store data. With one voter the default is 1: such a Cluster survives no
    /// failure, so each further volume would only add a point of failure.
    pub fn data_members(&self) -> i32 {
        self.data_members.unwrap_or(if self.management_voters == 1 { 1 } else { 9 })
    }

    /// Returns how many of the requested pods store data.
    pub fn current_data_members(&self) -> i32 {
        self.data_members().min(self.replicas).max(self.management_voters)
    }
}

/// Who provides the pods' PodDisruptionBudget: the operator (Managed, the default) or you (External). Kubernetes cannot evict a pod
/// that has two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum DisruptionBudget {
    /// The operator. Its budget allows one eviction while every replica is in sync.
    #[default]
    Managed,
    /// The user.
    External,
}

/// A preset of partition groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum Profile {
    /// A Raft partition group named `raft`.
    Consensus,
    /// A primary-backup partition group named `data`.
    DataGrid,
    /// Members that store no data. Not valid for a Cluster.
    Client,
}

/// The volume of each member.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)")
        .message("storage.storageClassName is immutable: a volume cannot change its class; make a new object with the other class"),
)]
pub struct Storage {
    /// The size of each member's volume, at least 256Mi. It can be raised if the storage class can expand volumes.
    /// Lowering it cancels an expansion that the class cannot perform. Existing volumes never shrink.
    #[serde(default = "defaults::storage_size")]
    #[schemars(length(max = 24))]
    #[x_kube(validation = Rule::new(format!("isQuantity(self) && quantity(self).compareTo(quantity('{STORAGE_SIZE_MIN}')) >= 0"))
        .message(format!("storage.size must be a quantity of at least {STORAGE_SIZE_MIN}, for example 1Gi").as_str()))]
    pub size: String,
    /// The storage class. Defaults to the default class of the Kubernetes cluster. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
    /// What happens to the volumes when the object is deleted. A new object with the same name adopts retained volumes.
    #[serde(default)]
    pub retention: Retention,
}

/// What happens to volumes when the object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum Retention {
    /// The volumes are kept.
    #[default]
    Retain,
    /// The volumes are deleted with their data.
    Delete,
}

/// How fast a failed leader is replaced: normal (within 0.8 s; the default), fast (0.2 s; for cores and disks without
/// other load) or slow (1.6 s; for containers with a small CPU limit). Immutable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Timing {
    /// For sidecars that get most of a core when they need it.
    #[default]
    Normal,
    /// For sidecars whose cores and disks are never busy.
    Fast,
    /// For sidecars that are throttled to a fifth of a core or less.
    Slow,
}

/// The sidecar's container and process settings.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("(has(self.timing) ? self.timing : 'normal') == (has(oldSelf.timing) ? oldSelf.timing : 'normal')")
        .message("spec.sidecar.timing is immutable: members rely on each other's timers, so all would have to stop before one starts with another timing; make a new Cluster with the other timing"),
)]
pub struct Sidecar {
    /// The sidecar's image. Defaults to the operator's sidecar image, which has the operator's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// The image pull policy: Always, IfNotPresent or Never. By default Kubernetes decides by the tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self in ['Always', 'IfNotPresent', 'Never']")
        .message("spec.sidecar.imagePullPolicy must be Always, IfNotPresent or Never; use one of them"))]
    pub image_pull_policy: Option<String>,
    /// The highest machine version that the members activate. Set it to the active version before an upgrade, so that
    /// the Cluster can go back to the earlier release. It must be at least the version of the previous release. A number
    /// below the active version counts as that version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub max_machine_version: Option<i32>,
    /// Requests and limits of the container.
    #[serde(default)]
    pub resources: Resources,
    /// The sidecar's log level (error, warn, info, debug, trace), or a filter such as `info,openraft=debug`.
    #[serde(default = "defaults::log_level")]
    #[schemars(length(min = 1, max = 256))]
    #[x_kube(validation = Rule::new(log_filter_rule())
        .message("spec.sidecar.logLevel is not a log level: use error, warn, info, debug or trace, or a filter such as `info,openraft=debug`"))]
    pub log_level: String,
    /// How fast a failed leader is replaced: normal (within 0.8 s; the default), fast (0.2 s; for cores and disks
    /// without other load) or slow (1.6 s; for containers with a small CPU limit). Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<Timing>,
    /// Host names that the API accepts besides localhost, for a proxy in the pod that forwards its `Host` header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    pub allowed_hosts: Vec<String>,
    /// Origins of web pages that may call the API through such a proxy, for example `https://app.example.com`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    pub allowed_origins: Vec<String>,
    /// Exports OpenTelemetry traces from members and client sidecars. Off by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traces: Option<Traces>,
}

/// Requests and limits.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// The resources that the scheduler reserves for the container.
    #[serde(default = "defaults::requests")]
    pub requests: Amounts,
    /// The resources that the container may use at most.
    #[serde(default = "defaults::limits")]
    pub limits: Amounts,
}

/// Pods of other workloads that may be clients.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Clients {
    /// Namespaces besides the Cluster's own whose pods may be clients; `*` allows all. Such a pod names the Cluster's
    /// namespace too: `coterie.dev/inject: CLUSTER.NAMESPACE`. A namespace that you remove loses its access at once.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 63)))]
    pub namespaces: Vec<String>,
    /// Requests and limits of injected sidecars. Without this field, `spec.sidecar.resources` applies. A request above
    /// its limit counts as the limit. A pod overrides single amounts with annotations such as
    /// `coterie.dev/sidecar-memory-limit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Pull secrets for the sidecar's image, which injected pods get besides their own. The Secrets must be in each
    /// pod's namespace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<PullSecret>,
    /// The time without a keep-alive after which the memberships, locks and tasks of an injected sidecar pass on. A longer
    /// one lets the voters serve more pods. It applies to sidecars that start later. Default: 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3_600))]
    pub session_timeout_seconds: Option<i32>,
}

/// A Secret with the credentials of an image registry.
#[derive(Clone, Debug, PartialEq, Eq, KubeSchema, Serialize, Deserialize)]
pub struct PullSecret {
    /// The Secret's name.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// A group whose leader is published as Kubernetes objects.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Leader {
    /// The name of the Service that routes to the leader's pod, and of a Lease that names the leader. The pod gets the
    /// label `leads.coterie.dev/NAME`.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("spec.leaders[].service must be the name of a Service: lower-case letters, digits and `-`, beginning with a letter; choose another name"))]
    pub service: String,
    /// The name of the group.
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
    /// The partition group that holds the group. Defaults to the Cluster's default partition group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub partition_group: Option<String>,
    /// The Service's ports, from 1 to 16.
    #[schemars(length(min = 1, max = 16))]
    pub ports: Vec<LeaderPort>,
}

/// A port of a Service that routes to a leader.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeaderPort {
    /// The port's name. Required if there are several ports.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 15))]
    pub name: String,
    /// The Service's port.
    #[schemars(range(min = 1, max = 65_535))]
    pub port: i32,
    /// The port on the leader's pod. Defaults to `port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub target_port: Option<i32>,
}

/// Certificate lifetime and access control. Mutual TLS between members is always on.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Security {
    /// How many minutes a sidecar's certificate is valid, from 2 to 129600 (90 days). Sidecars renew it at least every
    /// five minutes without a restart, so this is how long the operator may be down. Defaults to seven days.
    #[serde(default = "defaults::certificate_minutes")]
    #[schemars(range(min = 2, max = 129_600))]
    pub certificate_minutes: i32,
    /// Whether a NetworkPolicy admits only Coterie's traffic to the members: this Cluster's pods, its client sidecars of
    /// all allowed namespaces and the operator, on port 7301. The application's ports and the metrics then need policies
    /// of your own.
    #[serde(default)]
    pub network_policy: bool,
    /// The same as `networkPolicy`. It also closes the ports that a policy from an earlier release keeps open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strict_network_policy: Option<bool>,
    /// The name of a Secret whose key `token` callers must present to the sidecar in their pod. Without it the sidecar
    /// serves every request on the pod's loopback address, including those that an application is tricked into sending.
    /// The template's containers get the token as `COTERIE_TOKEN`; containers injected later do not. Pods read it at
    /// startup, so name a new Secret to change the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub api_token_secret: Option<String>,
}

mod defaults {
    use serde::de::DeserializeOwned;
    use serde_json::json;

    use super::{Profile, Resources, Security, Sidecar, Storage};
    use crate::opaque::Amounts;

    pub(super) fn replicas() -> i32 {
        3
    }
    pub(super) fn profiles() -> Vec<Profile> {
        vec![Profile::Consensus]
    }
    pub(super) fn management_voters() -> i32 {
        3
    }
    pub(super) fn storage_size() -> String {
        "1Gi".to_owned()
    }
    pub(super) fn log_level() -> String {
        "info".to_owned()
    }
    /// One week, so that an operator that fails on a Friday is noticed before certificates expire.
    pub(super) fn certificate_minutes() -> i32 {
        7 * 24 * 60
    }
    fn amounts(pairs: &[(&str, &str)]) -> Amounts {
        Amounts(pairs.iter().map(|(name, amount)| ((*name).to_owned(), json!(amount))).collect())
    }
    pub(super) fn requests() -> Amounts {
        amounts(&[("cpu", "50m"), ("memory", "64Mi")])
    }
    /// No CPU limit: a throttled sidecar misses heartbeat deadlines.
    pub(super) fn limits() -> Amounts {
        amounts(&[("memory", "512Mi")])
    }

    /// Returns what a spec gets that leaves out every field.
    fn of_empty_object<T: DeserializeOwned>() -> T {
        serde_json::from_value(json!({})).expect("every field has a default")
    }

    impl Default for Resources {
        fn default() -> Self {
            of_empty_object()
        }
    }

    impl Default for Security {
        fn default() -> Self {
            of_empty_object()
        }
    }

    impl Default for Sidecar {
        fn default() -> Self {
            of_empty_object()
        }
    }

    impl Default for Storage {
        fn default() -> Self {
            of_empty_object()
        }
    }
}
