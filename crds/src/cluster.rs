//! [`Cluster`]: the sidecars that know each other.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::opaque::{self, Amounts, ClaimTemplate, PodTemplate};

/// The smallest volume of a member: sixteen segments of its log. It keeps seven of them while it has little to hold (four
/// before it copies what is live, two for a segment's worth of that, one that is prepared), and takes no writes with less
/// than two free; the rest is for snapshots and for what the file system itself takes. (`tests/tidy` compares it with the
/// store's limits.)
pub const STORAGE_SIZE_MIN: &str = "256Mi";

/// The log filters that a sidecar accepts. The chart's schema has the same pattern.
pub const LOG_FILTER_PATTERN: &str =
    "^(?i)( *(([^, ]+=)?(off|error|warn|info|debug|trace|[0-5])|(coterie|openraft)[a-z0-9_:]*)? *(,|$))*$";

/// A Cluster: the sidecars that know each other, the management group that they form, and the pods that they are in.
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
    doc = "A Cluster of Coterie sidecars: who takes part, what they keep, and the application's pods that they run beside.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.ready", description = "Ready pods of wanted pods"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.phase", description = "The state in one word"),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader", description = "Leader of the management group"),
    printcolumn(name = "Term", type_ = "integer", json_path = ".status.term", description = "Its term"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].message", priority = 1),
    printcolumn(name = "Cluster ID", type_ = "string", json_path = ".status.clusterId", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.size() <= 48 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name becomes part of host names: it must begin with a letter, have only lower-case letters, digits and `-`, and at most 48 of them; choose such a name"),
    validation = Rule::new("has(self.status) || self.spec.managementVoters <= self.spec.replicas")
        .message("spec.managementVoters must not be more than spec.replicas: raise spec.replicas (3 by default), or set spec.managementVoters to 1 or 3"),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.dataMembers) || self.dataMembers >= self.managementVoters")
        .message("spec.dataMembers must not be less than spec.managementVoters: whoever votes keeps data; raise spec.dataMembers"),
    validation = Rule::new("(has(self.dataMembers) ? self.dataMembers : (self.managementVoters == 1 ? 1 : 9)) >= (has(oldSelf.dataMembers) ? oldSelf.dataMembers : (oldSelf.managementVoters == 1 ? 1 : 9))")
        .message("spec.dataMembers cannot be lowered: a member that has kept data stays one; leave it as it was, which is 9 where it was not set and 3 or 5 members voted"),
    validation = Rule::new("self.profiles == oldSelf.profiles")
        .message("spec.profiles is immutable: the default partition group of the names would change, and the same group name would lead twice, once in the old one and once in the new one; make a new Cluster with the other profiles"),
    validation = Rule::new("has(self.volumeClaimTemplates) == has(oldSelf.volumeClaimTemplates) && (!has(self.volumeClaimTemplates) || self.volumeClaimTemplates == oldSelf.volumeClaimTemplates)")
        .message("spec.volumeClaimTemplates is immutable, as in a StatefulSet: edit the claims themselves, or create the Cluster again on its retained volumes"),
)]
pub struct ClusterSpec {
    /// Pods of the Cluster, from 1 to 1000. The first `dataMembers` keep data, of which `managementVoters` vote; the rest are
    /// clients. More pods take over partitions from the others, and one is stopped only once it has none. Fewer than
    /// `managementVoters`, or than partitions have replicas, is answered with the condition ScaleDownBlocked.
    #[serde(default = "defaults::replicas")]
    #[schemars(range(min = 1, max = 1000))]
    pub replicas: i32,

    /// What the Cluster has from the start, beside its management group. `Consensus`: a Raft partition group named `raft`
    /// with as many replicas as there are voters. `DataGrid`: a primary-backup partition group named `data`, in memory, with one backup
    /// where there is another voter.
    /// What names no partition group goes to `raft` if there is one. An empty list: PartitionGroups add the rest. Immutable.
    #[serde(default = "defaults::profiles")]
    #[schemars(length(max = 4))]
    #[x_kube(
        validation = Rule::new("!self.exists(p, p == 'Client')")
            .message("spec.profiles: Client is for the sidecars of other workloads (see examples/manifests/deployment-client-sidecar.yaml), a Cluster needs members that vote; use Consensus"),
        validation = Rule::new("self.all(p, self.exists_one(q, q == p))")
            .message("spec.profiles names a profile twice; name each profile once"),
    )]
    pub profiles: Vec<Profile>,

    /// The partition group of requests that name none. Without it the profile's group, or else the first PartitionGroup.
    /// A change is refused while the current default holds data, because a group name would get a second leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self != 'system' && self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')")
        .message("spec.defaultPartitionGroup must be the name of a partition group other than `system`: use that of a PartitionGroup, `raft` or `data`"))]
    pub default_partition_group: Option<String>,

    /// How many members vote in the management group: 1 (no failure is survived), 3 (one is) or 5 (two are). Votes move when it is
    /// changed, and when a member that has one goes; and the groups of the profiles get as many replicas as if the Cluster was made so.
    #[serde(default = "defaults::management_voters")]
    #[schemars(range(min = 1, max = 5))]
    #[x_kube(validation = Rule::new("self in [1, 3, 5]")
        .message("spec.managementVoters must be 1, 3 or 5: an even number survives no more failures than the odd number below it; use 1, 3 or 5"))]
    pub management_voters: i32,

    /// How many pods keep data at most, those with the lowest numbers: from `managementVoters` to 32. Without it 9, or 1
    /// where one member votes. Set it to `managementVoters` where the number of pods changes often, so that no partition moves then.
    /// It can be raised, by which all pods are replaced one after the other, and never lowered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32))]
    pub data_members: Option<i32>,

    /// The application's pods, which the sidecar is added to. Without it, or without its `containers`, the sidecars run alone.
    /// Such a template still gives them labels, imagePullSecrets, tolerations, nodeSelector, affinity and the like.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<PodTemplate>,

    /// The application's volumes, as in a StatefulSet. `storage.retention` applies to them too. Immutable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub volume_claim_templates: Vec<ClaimTemplate>,

    /// Who provides the pods' PodDisruptionBudget: the operator (Managed, the default) or you (External).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruption_budget: Option<DisruptionBudget>,

    /// How long a pod may take to stop or to become ready in a planned change before the Cluster is Degraded. 600 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub progress_deadline_seconds: Option<i32>,

    /// The volume of each member.
    #[serde(default)]
    pub storage: Storage,

    /// The sidecar's container.
    #[serde(default)]
    pub sidecar: Sidecar,

    /// Pods of other workloads that may be clients, with a sidecar that they get by the label `coterie.dev/inject`.
    #[serde(default)]
    pub clients: Clients,

    /// Groups whose leaders are shown as objects of Kubernetes, at most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(validation = Rule::new("self.all(l, self.exists_one(m, m.service == l.service))")
        .message("spec.leaders names a service twice; give each group another one"))]
    pub leaders: Vec<Leader>,

    /// What is said of the mutual TLS between members, which is always on, and what goes beyond it.
    #[serde(default)]
    pub security: Security,

    /// While true the operator changes nothing and only reports. Certificates are renewed all the same, and Services of `leaders` follow
    /// who leads.
    #[serde(default)]
    pub paused: bool,
}

impl ClusterSpec {
    /// How many pods keep data at most. Where one member votes no failure is survived, and each volume more would be one more that
    /// must not fail.
    pub fn data_members(&self) -> i32 {
        self.data_members.unwrap_or(if self.management_voters == 1 { 1 } else { 9 })
    }

    /// How many of the pods that are asked for keep data.
    pub fn keeping_data(&self) -> i32 {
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

/// What a Cluster has from the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum Profile {
    /// A Raft partition group named `raft`.
    Consensus,
    /// A primary-backup partition group named `data`.
    DataGrid,
    /// Members that keep nothing. Not for a Cluster.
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
    /// Size of each member's volume, at least 256Mi. It can be raised if the storage class can expand volumes.
    /// Lowering it takes back a size that the class cannot reach. Existing volumes never shrink.
    #[serde(default = "defaults::storage_size")]
    #[schemars(length(max = 24))]
    #[x_kube(validation = Rule::new(format!("isQuantity(self) && quantity(self).compareTo(quantity('{STORAGE_SIZE_MIN}')) >= 0"))
        .message(format!("storage.size must be a quantity of at least {STORAGE_SIZE_MIN}, for example 1Gi").as_str()))]
    pub size: String,
    /// The storage class. Without it the default class of the Kubernetes cluster is used. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
    /// What happens to the volumes when the object is deleted. One made again under its name adopts retained ones.
    #[serde(default)]
    pub retention: Retention,
}

/// What happens to volumes when the object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, JsonSchema, Serialize, Deserialize)]
pub enum Retention {
    /// They stay.
    #[default]
    Retain,
    /// They are deleted, with everything on them.
    Delete,
}

/// How fast the loss of a leader is noticed: normal (another one leads after 0.8 s at most), fast (0.2 s; for cores and
/// disks that nothing else keeps busy) or slow (1.6 s; for containers with a small CPU limit). Without it normal. Immutable.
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

/// The sidecar's container, and what its process is told.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("(has(self.timing) ? self.timing : 'normal') == (has(oldSelf.timing) ? oldSelf.timing : 'normal')")
        .message("spec.sidecar.timing is immutable: members count on each other's timers, so all of them would have to be stopped before one is started with others; make a new Cluster with the other timing"),
)]
pub struct Sidecar {
    /// The image. Without it the operator's default is used, which has the operator's own version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// When the image is pulled: Always, IfNotPresent or Never. Without it Kubernetes decides by the tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("self in ['Always', 'IfNotPresent', 'Never']")
        .message("spec.sidecar.imagePullPolicy must be Always, IfNotPresent or Never; use one of them"))]
    pub image_pull_policy: Option<String>,
    /// Requests and limits of the container.
    #[serde(default)]
    pub resources: Resources,
    /// How much the sidecar logs: a level (error, warn, info, debug, trace) or a filter such as `info,openraft=debug`.
    #[serde(default = "defaults::log_level")]
    #[schemars(length(min = 1, max = 256))]
    #[x_kube(validation = Rule::new(format!("self.matches('{LOG_FILTER_PATTERN}')"))
        .message("spec.sidecar.logLevel is not a log level: use error, warn, info, debug or trace, or a filter such as `info,openraft=debug`"))]
    pub log_level: String,
    /// How fast the loss of a leader is noticed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<Timing>,
    /// Host names that the API accepts beside localhost, for a proxy in the pod that forwards its `Host` header.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    pub allowed_hosts: Vec<String>,
    /// Origins of web pages that may call the API through such a proxy, for example `https://app.example.com`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    pub allowed_origins: Vec<String>,
}

/// Requests and limits.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// What the scheduler sets aside.
    #[serde(default = "defaults::requests")]
    pub requests: Amounts,
    /// What the container is held to.
    #[serde(default = "defaults::limits")]
    pub limits: Amounts,
}

/// Pods of other workloads that may be clients.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Clients {
    /// Other namespaces whose pods may be clients, beside the Cluster's own; `*` is every namespace. Such a pod names the Cluster's
    /// namespace too: `coterie.dev/inject: CLUSTER.NAMESPACE`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 63)))]
    pub namespaces: Vec<String>,
}

/// A group whose leader is shown as objects of Kubernetes. They follow the group within a moment, and stay as they are while no operator
/// runs: for whoever must not follow two leaders, the term is the fence.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Leader {
    /// The name of the Service that routes to the leader's pod, and of a Lease that says who leads. The pod gets the label
    /// `leads.coterie.dev/NAME`.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("spec.leaders[].service must be the name of a Service: lower-case letters, digits and `-`, beginning with a letter; choose such a name"))]
    pub service: String,
    /// The group.
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
    /// The partition group that it is in. Without it the Cluster's default one.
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
    /// Its name, which must be there if there are several.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 15))]
    pub name: String,
    /// The Service's port.
    #[schemars(range(min = 1, max = 65_535))]
    pub port: i32,
    /// The port of the leader's pod. Without it the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub target_port: Option<i32>,
}

/// What is said of the mutual TLS between members, which is always on, and what goes beyond it.
#[derive(Clone, Debug, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Security {
    /// How many minutes the certificates of sidecars are valid, from 2 to 129600 (90 days). They are renewed every five minutes or more
    /// often, without a restart, so this is for how long the operator may be away. Seven days by default.
    #[serde(default = "defaults::certificate_minutes")]
    #[schemars(range(min = 2, max = 129_600))]
    pub certificate_minutes: i32,
    /// Whether a NetworkPolicy admits only this Cluster's pods, its client sidecars and the operator to the peers' port (7301).
    /// The pods' other ports stay as they are.
    #[serde(default)]
    pub network_policy: bool,
    /// The name of a Secret whose key `token` everybody has to show who asks a sidecar in its own pod. Without it whatever reaches the pod's
    /// loopback address is answered, also an application that can be made to ask any address. The containers of the template have it as
    /// `COTERIE_TOKEN`, and those that are added later do not. Pods read it when they start: another token is another Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub api_token_secret: Option<String>,
}

/// What the operator saw.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The generation of the spec that this status answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state in one word: Pending, Forming, Running, Updating, Degraded, Unavailable, Paused, Invalid or Unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// Ready pods of wanted pods, for example `3/3`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ready: String,
    /// The pods that exist. Read by the scale subresource.
    #[serde(default)]
    pub replicas: i32,
    /// The pods' label selector. Read by the scale subresource.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub selector: String,
    /// The identity that the members' volumes carry: a Cluster made again on retained volumes keeps it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// How many members the Cluster was formed by. The sidecars' file names them, so it does not change with `managementVoters`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding_voters: Option<i32>,
    /// The partition group of requests that name none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_partition_group: Option<String>,
    /// The leader of the management group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Its term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<i64>,
    /// When the authority of the Cluster ends, which the Secret `CLUSTER-ca` holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority_expires: Option<Time>,
    /// When the first of the members' certificates ends if it is not renewed, roughly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates_expire: Option<Time>,
    /// How often the management group, and partitions of the profiles, lost data: no replica was left that had all of it.
    #[serde(default)]
    pub data_losses: i64,
    /// The members, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "members")]
    pub members: Vec<Member>,
    /// Ready, Available, Progressing, Degraded, ScaleDownBlocked, ReconciliationPaused, CertificatesExpiring, Warning, PodsNotInjected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "opaque::conditions")]
    pub conditions: Vec<Condition>,
}

fn members(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let item = <Member as JsonSchema>::json_schema(generator);
    schemars::json_schema!({
        "type": "array",
        "description": "The members, by name.",
        "items": item,
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"],
    })
}

/// One member.
#[derive(Clone, Debug, Default, PartialEq, KubeSchema, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The pod's name.
    pub name: String,
    /// `Voter` (votes in the management group and keeps data), `Data` (keeps data) or `Client`.
    pub role: String,
    /// The pod's address; while it has none, the last known one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The pod's node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The zone of the pod's node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The identity of its volume, as a decimal number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<String>,
    /// The sidecar's version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// What the sidecar says of itself, or why it could not be asked.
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
    /// A problem.
    pub fn new(reason: &str, message: impl Into<String>) -> Self {
        Self { reason: reason.to_owned(), message: message.into() }
    }
}

mod defaults {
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
    /// A week: an operator that fails on a Friday is missed before its members are.
    pub(super) fn certificate_minutes() -> i32 {
        7 * 24 * 60
    }
    fn amounts(pairs: &[(&str, &str)]) -> Amounts {
        Amounts(pairs.iter().map(|(name, amount)| ((*name).to_owned(), json!(amount))).collect())
    }
    pub(super) fn requests() -> Amounts {
        amounts(&[("cpu", "50m"), ("memory", "64Mi")])
    }
    /// No limit of CPU: a throttled sidecar misses the deadlines of its leader's signs of life.
    pub(super) fn limits() -> Amounts {
        amounts(&[("memory", "512Mi")])
    }

    impl Default for Resources {
        fn default() -> Self {
            Self { requests: requests(), limits: limits() }
        }
    }

    impl Default for Security {
        fn default() -> Self {
            Self { certificate_minutes: certificate_minutes(), network_policy: false, api_token_secret: None }
        }
    }

    impl Default for Sidecar {
        fn default() -> Self {
            Self {
                image: None,
                image_pull_policy: None,
                resources: Resources::default(),
                log_level: log_level(),
                timing: None,
                allowed_hosts: Vec::new(),
                allowed_origins: Vec::new(),
            }
        }
    }

    impl Default for Storage {
        fn default() -> Self {
            Self { size: storage_size(), storage_class_name: None, retention: super::Retention::default() }
        }
    }
}
