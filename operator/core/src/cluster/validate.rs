//! Validates a Cluster's spec. The later steps read the spec only through a [`ValidatedCluster`].

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Range;

use coterie_core::config;
use coterie_core::version::OLDEST_SERVED;
use coterie_crds::bootstrap::BackupSource;
use coterie_crds::cluster::{
    AssignedIds, Clients, Cluster, ClusterSpec, DisruptionBudget, Leader, Profile, PullSecret, Resources, Retention,
    STORAGE_SIZE_MIN, Security, Sidecar, Storage, Timing,
};
use coterie_crds::opaque::{Amounts, ClaimTemplate, PodTemplate};
use coterie_crds::partition_group::{self, DEDICATED_MEMBERS_MAX};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use serde_json::{Map, Value};

use super::windows::MaintenanceWindows;
use super::{hibernation, user_ids};
use crate::issue::{IssuePolicy, IssuerEndpoint};
use crate::ownership::Owner;
use crate::{names, quantity};

/// The settings that the operator was started with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OperatorSettings {
    /// The sidecar's image for specs that name none.
    pub sidecar_image: String,
    /// Whether that image may be older than the operator.
    pub is_sidecar_pinned: bool,
    /// How many Clusters are upgraded to that image at a time.
    pub concurrent_upgrades_max: NonZeroUsize,
    /// Where sidecars request their certificates.
    pub issuer: IssuerEndpoint,
    /// The operator's version.
    pub version: &'static str,
    /// The only namespace that the operator watches, if it is limited to one.
    pub namespace: Option<String>,
    /// Whether the API server calls the operator's webhooks.
    pub has_webhooks: bool,
}

/// Why a spec is invalid.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{}", .problems.join("; "))]
pub struct Error {
    /// Each problem with its field, rule and fix.
    pub problems: Vec<String>,
}

/// A Cluster with a valid spec, with defaults filled in.
#[derive(Clone, Debug, PartialEq)]
pub struct ValidatedCluster {
    /// The Cluster's name.
    pub name: String,
    /// The Cluster's namespace.
    pub namespace: String,
    /// The Cluster's UID.
    pub uid: String,
    /// The requested number of pods.
    pub replicas: u32,
    /// The number of voters in the management group.
    pub voters: u32,
    /// The number of members that formed the Cluster, or will form it. They have the lowest ordinals.
    pub founders: u32,
    /// The maximum number of members that store data. They have the lowest ordinals.
    pub data_members: u32,
    /// Whether the Cluster has the profile Consensus, and so the partition group `raft`.
    pub consensus: bool,
    /// Whether the Cluster has the profile DataGrid, and so the partition group `data`.
    pub data_grid: bool,
    /// The application's pod template.
    pub template: Option<Template>,
    /// The application's volumes.
    pub claim_templates: Vec<ClaimTemplate>,
    /// Who provides the PodDisruptionBudget.
    pub disruption_budget: DisruptionBudget,
    /// How long a pod may take to stop or start in a planned change.
    pub progress_deadline_seconds: i64,
    /// The default partition group that the spec requests.
    pub default_group: Option<DefaultGroup>,
    /// The backup that the Cluster starts from.
    pub bootstrap: Option<BackupSource>,
    /// The members' volumes.
    pub storage: Storage,
    /// What happens to the volumes when the Cluster is deleted. For dedicated pods `storage` is the PartitionGroup's,
    /// while this stays the Cluster's.
    pub retention: Retention,
    /// The sidecar's container.
    pub sidecar: Container,
    /// The requests and limits of injected sidecars, if they differ from the members'.
    pub client_resources: Option<Value>,
    /// The pull secrets that injected pods get.
    pub client_pull_secrets: Vec<PullSecret>,
    /// The session timeout of client sidecars, if it is not the default.
    pub client_session_timeout_ms: Option<u64>,
    /// The IDs that the Cluster's pods leave to the platform.
    pub assigned_ids: Option<AssignedIds>,
    /// The members' timing profile.
    pub timing: config::Timing,
    /// Whether the members have a NetworkPolicy.
    pub has_network_policy: bool,
    /// Whether the policy loses the open ports that an earlier release gave it.
    pub is_policy_strict: bool,
    /// The Secret with the token of the local API.
    pub api_token_secret: Option<String>,
    /// The certificate lifetime and the namespaces that may have clients.
    pub issue_policy: IssuePolicy,
    /// Where sidecars request their certificates.
    pub issuer: IssuerEndpoint,
    /// The groups whose leaders are published as objects.
    pub leaders: Vec<Leader>,
    /// The operator's version.
    pub operator_version: &'static str,
    /// Whether the operator watches only one namespace.
    pub is_namespace_scoped: bool,
    /// Whether the API server calls the operator's webhooks.
    pub has_webhooks: bool,
    /// Whether the Cluster is paused.
    pub paused: bool,
    /// Whether the Cluster should have no pods.
    pub hibernated: bool,
    /// Why the Cluster keeps its pods although the spec asks for hibernation.
    pub hibernation_refusal: Option<String>,
    /// Whether the Cluster is on its way back from hibernation.
    pub is_resuming: bool,
    /// When the operator may start to replace pods of its own accord.
    pub windows: MaintenanceWindows,
    /// The partition group that these pods are dedicated to, or `None` for the Cluster's own pods.
    pub dedicated: Option<DedicatedGroup>,
}

/// A partition group to record as the default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultGroup {
    /// The partition group's name.
    pub name: String,
    /// Whether to change the default even if the current one holds data.
    pub force: bool,
}

/// A partition group with dedicated pods.
#[derive(Clone, Debug, PartialEq)]
pub struct DedicatedGroup {
    /// The partition group's name in the Cluster.
    pub group: String,
    /// The scheduling and image pull fields that the pods inherit from the Cluster's template.
    pub spec: Map<String, Value>,
}

/// The same default as a Deployment has.
const PROGRESS_DEADLINE_SECONDS: i32 = 600;

/// The pod fields that dedicated pods and Jobs inherit.
const INHERITED: [&str; 5] =
    ["imagePullSecrets", "nodeSelector", "priorityClassName", "runtimeClassName", "tolerations"];

/// The application's pod template, split into the parts that the operator extends.
#[derive(Clone, Debug, PartialEq)]
pub struct Template {
    /// `metadata`.
    pub metadata: Map<String, Value>,
    /// `spec`, without `containers` and `initContainers`.
    pub spec: Map<String, Value>,
    /// `spec.containers`. Without any the sidecar runs alone.
    pub containers: Vec<Map<String, Value>>,
    /// `spec.initContainers`.
    pub init_containers: Vec<Map<String, Value>>,
}

/// The sidecar's container.
#[derive(Clone, Debug, PartialEq)]
pub struct Container {
    /// The image.
    pub image: String,
    /// Whether the image is the operator's default, and so has the operator's version.
    pub is_default_image: bool,
    /// Whether the image may lack what the operator's has: the spec, the chart or an earlier operator chose it.
    pub is_pinned: bool,
    /// The operator's image, while the Cluster keeps another one until its turn.
    pub pending_image: Option<String>,
    /// The highest machine version that the sidecar supports, if that is limited.
    pub max_machine_version: Option<i32>,
    /// Whether the spec's limit is below the active machine version, which then takes its place.
    pub is_limit_exceeded: bool,
    /// The image pull policy.
    pub image_pull_policy: Option<String>,
    /// The requests and limits.
    pub resources: Value,
    /// The log filter.
    pub log_level: String,
    /// The hosts that the API accepts besides localhost.
    pub allowed_hosts: Vec<String>,
    /// The origins that the API accepts.
    pub allowed_origins: Vec<String>,
    /// The collector that receives traces.
    pub traces_endpoint: Option<config::CollectorEndpoint>,
}

impl ValidatedCluster {
    /// Returns the owner of the Cluster's objects.
    pub fn owner(&self) -> Owner {
        Owner { name: self.name.clone(), namespace: self.namespace.clone(), uid: self.uid.clone() }
    }

    /// Returns the spec of a partition group's dedicated pods, which run the sidecar without the application.
    pub fn dedicated_to(&self, group: &str, options: &partition_group::Dedicated) -> Self {
        let partition_group::Dedicated { members, storage, resources } = options;
        let sidecar = Container { resources: amounts(resources), ..self.sidecar.clone() };
        Self {
            replicas: u32::try_from(*members).unwrap_or(1),
            template: None,
            claim_templates: Vec::new(),
            storage: storage.clone(),
            sidecar,
            dedicated: Some(DedicatedGroup { group: group.to_owned(), spec: self.inherited_pod_fields() }),
            ..self.clone()
        }
    }

    /// Returns the scheduling, image pull and user fields for the Cluster's pods without the application.
    pub(super) fn inherited_pod_fields(&self) -> Map<String, Value> {
        let of_pod = self.template.iter().flat_map(|template| &template.spec);
        let inherited = of_pod.filter(|(key, _)| INHERITED.contains(&key.as_str()));
        let mut spec: Map<String, Value> = inherited.map(|(key, value)| (key.clone(), value.clone())).collect();
        // A template's affinity concerns its application. It is inherited only if there is no application.
        let without_application = self.template.as_ref().filter(|template| template.containers.is_empty());
        if let Some(nodes) = without_application.and_then(|template| template.spec.get("affinity")?.get("nodeAffinity"))
        {
            spec.insert("affinity".to_owned(), serde_json::json!({"nodeAffinity": nodes}));
        }
        if let Some(template) = self.template.as_ref().filter(|_| self.assigned_ids.is_some()) {
            spec.insert("securityContext".to_owned(), user_ids::inherited(&template.spec, &template.containers));
        }
        spec
    }

    /// Returns whether an application runs in these pods.
    pub fn has_application(&self) -> bool {
        self.template.as_ref().is_some_and(|template| !template.containers.is_empty())
    }

    /// Returns the StatefulSet's name, which is the prefix of its pods' names.
    pub fn set_name(&self) -> String {
        match &self.dedicated {
            Some(DedicatedGroup { group, spec: _ }) => names::dedicated(&self.name, group),
            None => self.name.clone(),
        }
    }

    /// Returns the name of the pod with this ordinal.
    pub fn pod(&self, index: u32) -> String {
        names::pod(&self.set_name(), index)
    }

    /// Returns the labels of these pods.
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = names::selector(&self.name);
        labels.extend(self.dedicated.iter().map(|it| (names::DEDICATED_LABEL.to_owned(), it.group.clone())));
        labels
    }

    /// Returns a selector that matches these pods and none of the Cluster's others.
    pub fn selector(&self) -> LabelSelector {
        let is_not_dedicated = LabelSelectorRequirement {
            key: names::DEDICATED_LABEL.to_owned(),
            operator: "DoesNotExist".to_owned(),
            values: None,
        };
        let expressions = self.dedicated.is_none().then(|| vec![is_not_dedicated]);
        LabelSelector { match_labels: Some(self.labels()), match_expressions: expressions }
    }

    /// Returns the ordinals of the pods that may store data.
    pub fn data_pods(&self) -> Range<u32> {
        if self.dedicated.is_some() { 0..DEDICATED_MEMBERS_MAX } else { 0..self.data_members }
    }

    /// Returns whether the pod with this ordinal stores data.
    pub fn stores_data(&self, index: u32) -> bool {
        self.data_pods().contains(&index)
    }

    /// Returns whether the spec has fewer pods than voters.
    pub fn has_fewer_pods_than_voters(&self) -> bool {
        self.dedicated.is_none() && self.replicas < self.voters
    }
}

/// Validates a Cluster. It repeats the API server's checks, because the installed CRD may be of another version.
///
/// # Errors
/// All problems at once.
pub fn validate(cluster: &Cluster, settings: &OperatorSettings) -> Result<ValidatedCluster, Error> {
    let (validated, problems) = read(cluster, settings);
    if problems.is_empty() { Ok(validated) } else { Err(Error { problems }) }
}

/// Returns the Cluster for building client sidecars and judging their rules, and for nothing else. The members keep serving while the spec is
/// invalid, so a mistake in it must not stop the pods of other workloads.
pub fn for_clients(cluster: &Cluster, settings: &OperatorSettings) -> ValidatedCluster {
    read(cluster, settings).0
}

/// Reads a spec, with a default in place of each invalid field. Also returns the problems.
fn read(cluster: &Cluster, settings: &OperatorSettings) -> (ValidatedCluster, Vec<String>) {
    let mut problems = Vec::new();
    // Destructured without `..`, so that a new field cannot be forgotten.
    let ClusterSpec {
        replicas,
        profiles,
        management_voters,
        data_members: _,
        default_partition_group,
        volume_claim_templates,
        disruption_budget,
        progress_deadline_seconds,
        bootstrap,
        template,
        storage,
        sidecar,
        clients,
        leaders,
        security,
        paused,
        hibernated: _,
        min_timeline: _,
        maintenance_windows,
    } = &cluster.spec;
    let data_members = cluster.spec.data_members();
    let founders = cluster.status.as_ref().and_then(|status| status.founding_voters);
    let Security { network_policy, strict_network_policy, certificate_minutes, api_token_secret } = security;
    let Clients { namespaces, resources: client_resources, image_pull_secrets, session_timeout_seconds } = clients;
    let name = cluster.metadata.name.clone().unwrap_or_default();
    if name.is_empty() || name.len() > 48 || name.contains('.') {
        problems.push("metadata.name must have 1 to 48 characters and no `.`: choose another name".to_owned());
    }
    let positive = |number: i32| u32::try_from(number).ok().filter(|number| (1..=1000).contains(number));
    if positive(*replicas).is_none() {
        problems.push(format!("spec.replicas is {replicas}: it must be from 1 to 1000"));
    }
    if *certificate_minutes < 2 {
        problems.push(format!("spec.security.certificateMinutes is {certificate_minutes}: it must be 2 or more"));
    }
    if ![1, 3, 5].contains(management_voters) {
        problems.push(format!("spec.managementVoters is {management_voters}: it must be 1, 3 or 5"));
    }
    if !(*management_voters..=32).contains(&data_members) {
        problems.push(format!(
            "spec.dataMembers is {data_members}: it must be from spec.managementVoters ({management_voters}) to 32"
        ));
    }
    for profile in profiles {
        match profile {
            Profile::Consensus | Profile::DataGrid => {}
            Profile::Client => problems.push("spec.profiles: Client is not for a Cluster; use Consensus".to_owned()),
        }
    }
    if let Some(version) = sidecar.max_machine_version.filter(|version| i64::from(*version) < OLDEST_SERVED.into()) {
        problems.push(format!("spec.sidecar.maxMachineVersion is {version}: it must be {OLDEST_SERVED} or more"));
    }
    check_storage("spec.storage", storage, &mut problems);
    let template = template.as_ref().and_then(|template| split(template, &mut problems));
    let windows = MaintenanceWindows::parse(maintenance_windows, &mut problems);
    let timing = timing(sidecar.timing);
    let sidecar = container(sidecar, settings, &mut problems);
    let data_members = positive(data_members).unwrap_or(1);
    let forced = cluster.metadata.annotations.as_ref().and_then(|all| all.get(names::FORCE_DEFAULT_ANNOTATION));
    let validated = ValidatedCluster {
        name,
        namespace: cluster.metadata.namespace.clone().unwrap_or_default(),
        uid: cluster.metadata.uid.clone().unwrap_or_default(),
        replicas: positive(*replicas).unwrap_or(1),
        voters: positive(*management_voters).unwrap_or(1),
        founders: positive(founders.unwrap_or(*management_voters)).unwrap_or(1).min(data_members),
        data_members,
        consensus: profiles.contains(&Profile::Consensus),
        data_grid: profiles.contains(&Profile::DataGrid),
        template,
        storage: storage.clone(),
        claim_templates: volume_claim_templates.clone(),
        disruption_budget: disruption_budget.unwrap_or_default(),
        progress_deadline_seconds: progress_deadline_seconds.unwrap_or(PROGRESS_DEADLINE_SECONDS).into(),
        default_group: default_partition_group
            .as_ref()
            .map(|name| DefaultGroup { name: name.clone(), force: forced == Some(name) }),
        retention: storage.retention,
        bootstrap: bootstrap.as_ref().map(|bootstrap| bootstrap.backup.clone()),
        sidecar,
        client_resources: client_resources.as_ref().map(amounts),
        client_pull_secrets: image_pull_secrets.clone(),
        client_session_timeout_ms: session_timeout_seconds.map(|seconds| 1_000 * u64::from(seconds.unsigned_abs())),
        assigned_ids: cluster.status.as_ref().and_then(|status| status.assigned_ids),
        timing,
        has_network_policy: *network_policy || *strict_network_policy == Some(true),
        is_policy_strict: *strict_network_policy == Some(true),
        api_token_secret: api_token_secret.clone(),
        issue_policy: IssuePolicy {
            certificate_seconds: i64::from(*certificate_minutes) * 60,
            namespaces: namespaces.clone(),
        },
        issuer: settings.issuer.clone(),
        leaders: leaders.clone(),
        operator_version: settings.version,
        is_namespace_scoped: settings.namespace.is_some(),
        has_webhooks: settings.has_webhooks,
        paused: *paused,
        hibernated: hibernation::is_wanted(cluster),
        hibernation_refusal: None,
        is_resuming: hibernation::is_resuming(cluster),
        windows,
        dedicated: None,
    };
    (validated, problems)
}

/// Validates the storage settings at `field`.
pub fn check_storage(field: &str, storage: &Storage, problems: &mut Vec<String>) {
    let Storage { size, storage_class_name: _, retention: _ } = storage;
    if quantity::thousandths(size) < quantity::thousandths(STORAGE_SIZE_MIN) {
        let rule = format!("it must be a quantity of at least {STORAGE_SIZE_MIN}, for example 1Gi");
        problems.push(format!("{field}.size is `{size}`: {rule}"));
    }
}

fn timing(configured: Option<Timing>) -> config::Timing {
    match configured.unwrap_or_default() {
        Timing::Normal => config::Timing::Normal,
        Timing::Fast => config::Timing::Fast,
        Timing::Slow => config::Timing::Slow,
    }
}

fn container(sidecar: &Sidecar, settings: &OperatorSettings, problems: &mut Vec<String>) -> Container {
    // The timing goes into the configuration file.
    let Sidecar {
        image,
        image_pull_policy,
        max_machine_version,
        resources,
        log_level,
        timing: _,
        allowed_hosts,
        allowed_origins,
        traces,
    } = sidecar;
    let traces_endpoint = traces.as_ref().and_then(|traces| {
        traces.endpoint.parse().map_err(|cause| problems.push(format!("spec.sidecar.traces.endpoint: {cause}"))).ok()
    });
    Container {
        image: image.clone().unwrap_or_else(|| settings.sidecar_image.clone()),
        is_default_image: image.is_none(),
        is_pinned: image.is_some() || settings.is_sidecar_pinned,
        pending_image: None,
        max_machine_version: *max_machine_version,
        is_limit_exceeded: false,
        image_pull_policy: image_pull_policy.clone(),
        resources: amounts(resources),
        log_level: log_level.clone(),
        allowed_hosts: allowed_hosts.clone(),
        allowed_origins: allowed_origins.clone(),
        traces_endpoint,
    }
}

fn amounts(Resources { requests: Amounts(requests), limits: Amounts(limits) }: &Resources) -> Value {
    serde_json::json!({"requests": requests, "limits": limits})
}

/// Validates a pod template and splits it into its parts.
pub(super) fn split(PodTemplate(template): &PodTemplate, problems: &mut Vec<String>) -> Option<Template> {
    let before = problems.len();
    let mut add_problem = |what: &str| problems.push(what.to_owned());
    let metadata = match template.get("metadata") {
        None | Some(Value::Null) => Map::new(),
        Some(Value::Object(metadata)) => metadata.clone(),
        Some(_) => {
            add_problem("spec.template.metadata is not an object: give labels and annotations");
            Map::new()
        }
    };
    for key in ["labels", "annotations"] {
        if metadata.get(key).is_some_and(|value| !value.is_object() && !value.is_null()) {
            add_problem(&format!("spec.template.metadata.{key} is not an object: give keys and values"));
        }
    }
    let Some(Value::Object(spec)) = template.get("spec") else {
        add_problem(
            "spec.template.spec is missing: give a pod's spec, or leave spec.template out to run the sidecars alone",
        );
        return None;
    };
    let mut spec = spec.clone();
    let has_application = spec.contains_key("containers") || spec.contains_key("initContainers");
    let containers = take_containers(&mut spec, "containers", &mut add_problem);
    let init_containers = take_containers(&mut spec, "initContainers", &mut add_problem);
    if spec.get("hostNetwork") == Some(&Value::Bool(true)) {
        add_problem(
            "spec.template.spec.hostNetwork is true: localhost would be the node's, and any process on the node could use the sidecar; remove it",
        );
    }
    if has_application && containers.is_empty() {
        add_problem("spec.template.spec.containers is empty: name at least the application's container");
    }
    for volume in spec.get("volumes").and_then(Value::as_array).into_iter().flatten() {
        let name = volume.get("name").and_then(Value::as_str).unwrap_or_default();
        if name.starts_with("coterie-") {
            add_problem(&format!(
                "spec.template.spec.volumes: `{name}` begins with `coterie-`, which is reserved for the sidecar's volumes: give it another name"
            ));
        }
    }
    for key in ["volumes", "topologySpreadConstraints"] {
        if spec.get(key).is_some_and(|value| !value.is_array() && !value.is_null()) {
            add_problem(&format!("spec.template.spec.{key} is not a list"));
        }
    }
    (problems.len() == before).then_some(Template { metadata, spec, containers, init_containers })
}

fn take_containers(
    spec: &mut Map<String, Value>,
    key: &str,
    add_problem: &mut impl FnMut(&str),
) -> Vec<Map<String, Value>> {
    let list = match spec.remove(key) {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(list)) => list,
        Some(_) => {
            add_problem(&format!("spec.template.spec.{key} is not a list"));
            Vec::new()
        }
    };
    let mut containers = Vec::new();
    for container in list {
        let Value::Object(container) = container else {
            add_problem(&format!("spec.template.spec.{key} has an entry that is not an object"));
            continue;
        };
        if container.get("name").and_then(Value::as_str) == Some(names::CONTAINER) {
            add_problem(&format!(
                "spec.template.spec.{key}: the name `coterie` is the sidecar's: give the container another name"
            ));
        }
        for list in ["env", "volumeMounts"] {
            if container.get(list).is_some_and(|value| !value.is_array() && !value.is_null()) {
                add_problem(&format!("spec.template.spec.{key}[].{list} is not a list"));
            }
        }
        containers.push(container);
    }
    containers
}
