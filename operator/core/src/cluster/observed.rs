//! The observed state of a Cluster, and conversions from Kubernetes objects. The shell does the reading.

use std::collections::BTreeMap;

use coterie_crds::cluster::{AssignedIds, PodProblem};
use coterie_crds::reason::Reason;
use coterie_crds::{Backup, PartitionGroup};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1 as apps;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::client_issuer::StaleIssuer;
use super::job_state::JobState;
use super::mesh::SidecarProbes;
use crate::certificate::Validity;
use crate::members::MembersView;
use crate::names;

/// The objects that the restore of a new Cluster depends on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObservedRestore {
    /// The Job that restores.
    pub job: JobState,
    /// The Backup that the spec names, if it exists.
    pub backup: Option<Box<Backup>>,
    /// The PartitionGroups of the namespace.
    pub groups: Vec<PartitionGroup>,
    /// The access modes of each claim in the namespace.
    pub access_modes: BTreeMap<String, Vec<String>>,
}

/// The current state of a Cluster in Kubernetes and on its members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObservedState {
    /// The StatefulSet, if the Cluster owns it.
    pub stateful_set: Option<StatefulSet>,
    /// The pods of that StatefulSet, by name: the Cluster's own, or one PartitionGroup's dedicated pods.
    pub pods: BTreeMap<String, Pod>,
    /// How many of `pods` count as up to date only because they wait for a maintenance window.
    pub held_pods: usize,
    /// What the restore of `spec.bootstrap.backup` depends on.
    pub restore: ObservedRestore,
    /// The Cluster's other member pods.
    pub others: BTreeMap<String, Pod>,
    /// The pods' data claims, by name.
    pub claims: BTreeMap<String, VolumeClaim>,
    /// Whether Kubernetes has a default storage class. `None` if that was not checked.
    pub has_default_storage_class: Option<bool>,
    /// When the CA rotation in progress ends, in Unix seconds.
    pub ca_rotation: Option<i64>,
    /// Why Kubernetes fails to create the missing pods, from its event.
    pub pod_create_error: Option<String>,
    /// The validity period of the CA's certificate.
    pub authority: Option<Validity>,
    /// Pods that request a client sidecar of this Cluster and have none.
    pub uninjected_pods: Vec<String>,
    /// The images of this Cluster's client sidecars, by pod.
    pub clients: BTreeMap<String, String>,
    /// The pods whose client sidecar does not become ready.
    pub stalled_clients: BTreeMap<String, PodProblem>,
    /// The pods whose client sidecar cannot renew its certificate at this operator.
    pub stranded_clients: BTreeMap<String, StaleIssuer>,
    /// The pods that would be Guaranteed without their client sidecar.
    pub burstable_clients: Vec<String>,
    /// Whether the client pods have not been read yet, as just after the operator's start.
    pub are_clients_unknown: bool,
    /// The IDs that a pod had to leave to the platform to pass a dry run.
    pub assigned_ids: Option<AssignedIds>,
    /// The users' PodDisruptionBudgets that select pods of the Cluster.
    pub budgets: Vec<UserBudget>,
    /// Nodes that voters might move to. `None` unless voters share a node or zone and the operator may list nodes.
    pub nodes: Option<Vec<core::Node>>,
    /// The oldest of the Cluster's PartitionGroups. Read only while there are several and none is the default.
    pub oldest_group: Option<String>,
    /// The NetworkPolicy of the Cluster's name. Read only if it [may stay open](super::network_policy::may_stay_open).
    pub network_policy: Option<Box<NetworkPolicy>>,
    /// The members' merged status reports.
    pub view: MembersView,
}

/// A member whose sidecar is more than one minor version from the operator.
pub(super) struct SkewedMember<'a> {
    pub(super) name: &'a str,
    pub(super) version: &'a str,
    pub(super) is_newer: bool,
}

impl ObservedState {
    /// Returns the pods of all members.
    pub fn members(&self) -> impl Iterator<Item = (&String, &Pod)> {
        self.pods.iter().chain(&self.others)
    }

    /// Adds the members' reports. A sidecar whose probes are blocked is ready if it serves. Otherwise a rollout would take
    /// all members of an available Cluster for down, and replace none.
    pub fn set_view(&mut self, view: MembersView) {
        for (name, pod) in self.pods.iter_mut().filter(|(_, pod)| pod.probes == SidecarProbes::Blocked) {
            pod.is_sidecar_ready = view.is_running(name) && view.is_available() && !view.lagging().contains(name);
        }
        self.view = view;
    }

    /// Returns whether the template needs exec probes. The pods count too, because a resize recreates the StatefulSet.
    pub(super) fn needs_exec_probes(&self) -> bool {
        let of_template = self.stateful_set.as_ref().map(|set| set.probes);
        self.pods.values().map(|pod| pod.probes).chain(of_template).any(|probes| probes != SidecarProbes::Http)
    }

    /// Returns whether pods run without their StatefulSet, as in the middle of a resize.
    pub fn has_orphans(&self) -> bool {
        self.stateful_set.is_none() && !self.pods.is_empty()
    }

    /// Returns whether this pod exists, is ready and is not terminating.
    pub(super) fn is_pod_ready(&self, pod: &str) -> bool {
        self.pods.get(pod).is_some_and(|pod| pod.is_ready && !pod.is_terminating)
    }

    /// Returns each member whose sidecar is more than one minor version from the operator.
    pub(super) fn skewed_members(&self, operator: &str) -> Vec<SkewedMember<'_>> {
        let minor = |version: &str| {
            let mut parts = version.split('.').map(|part| part.parse::<u64>().ok());
            Some((parts.next()??, parts.next()??))
        };
        let Some(own) = minor(operator) else { return Vec::new() };
        let skewed = self.members().filter_map(|(name, _)| {
            let version = &self.view.member(name)?.version;
            let theirs = minor(version).filter(|it| it.0 != own.0 || it.1.abs_diff(own.1) > 1)?;
            Some(SkewedMember { name, version, is_newer: theirs > own })
        });
        skewed.collect()
    }

    /// Puts the pods of StatefulSet `set` into `pods`, and all other pods into `others`.
    pub fn for_set(mut self, set: &str) -> Self {
        let all = std::mem::take(&mut self.pods).into_iter().chain(std::mem::take(&mut self.others));
        (self.pods, self.others) = all.partition(|(pod, _)| names::index(set, pod).is_some());
        self
    }
}

/// The StatefulSet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatefulSet {
    /// The object's UID.
    pub uid: String,
    /// The desired number of pods.
    pub replicas: u32,
    /// The revision of its template.
    pub update_revision: String,
    /// Whether the StatefulSet controller has seen the latest change. Until then `update_revision` is stale.
    pub is_observed: bool,
    /// The size in its claim template.
    pub claim_size: Option<String>,
    /// Whether it is being deleted.
    pub is_deleted: bool,
    /// The number of pods that it had, while it is hibernated.
    pub hibernated_replicas: Option<u32>,
    /// The value of [`names::SPEC_ANNOTATION`].
    pub spec_record: Option<String>,
    /// When a user last ran `kubectl rollout restart` on it.
    pub restarted_at: Option<String>,
    /// Whether its template has an application besides the sidecar.
    pub has_application: bool,
    /// How its template probes the sidecar.
    pub probes: SidecarProbes,
}

impl StatefulSet {
    /// Returns the number of pods that it has when it is not hibernated.
    pub(super) fn awake_replicas(&self) -> u32 {
        self.hibernated_replicas.unwrap_or(self.replicas)
    }
}

/// A pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    /// The pod's IP address.
    pub ip: Option<String>,
    /// The object's UID.
    pub uid: String,
    /// Whether the whole pod is ready.
    pub is_ready: bool,
    /// Whether the sidecar's container is ready, which means that the member has caught up.
    pub is_sidecar_ready: bool,
    /// Whether the sidecar's container runs, so that the operator can call it.
    pub is_sidecar_running: bool,
    /// Whether the sidecar's container runs and has not passed its startup probe.
    pub is_sidecar_starting: bool,
    /// The error with which the sidecar's last run ended.
    pub sidecar_error: Option<String>,
    /// Whether it is being deleted.
    pub is_terminating: bool,
    /// The revision of the template that the pod was created from.
    pub revision: String,
    /// The image of the sidecar's container.
    pub sidecar_image: String,
    /// How the sidecar is probed.
    pub probes: SidecarProbes,
    /// Why the pod is not ready, according to Kubernetes.
    pub problem: Option<PodProblem>,
    /// When it was created, or when its grace period ends if it is being deleted.
    pub since: Option<Timestamp>,
    /// Whether a container that is not ready has been restarted.
    pub has_restarted: bool,
    /// The CPU limit of the sidecar's container, or else of the pod.
    pub cpu_limit: Option<String>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The value of [`names::DISPOSABLE_VOLUMES_ANNOTATION`].
    pub disposable_volumes: String,
    /// The value of [`names::METRICS_TOKEN_ANNOTATION`].
    pub metrics_token: Option<String>,
    /// Whether the sidecar's last run was killed for using too much memory.
    pub was_out_of_memory: bool,
    /// The pod's node.
    pub node: Option<String>,
    /// The zone from the pod's label, or else from its node's.
    pub zone: Option<String>,
}

/// A PodDisruptionBudget that the Cluster does not own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserBudget {
    /// The budget's name.
    pub name: String,
    /// The Cluster's pods that it selects.
    pub pods: Vec<String>,
    /// Whether it forbids evictions even when all its pods are ready.
    pub forbids_evictions: bool,
    /// Whether it allows the eviction of pods that are not ready.
    pub allows_unready: bool,
    /// Since when it allows no disruption.
    pub exhausted_since: Option<Timestamp>,
}

/// A PersistentVolumeClaim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeClaim {
    /// The resource version at which it was read.
    pub version: String,
    /// Whether it has a volume.
    pub is_bound: bool,
    /// The requested storage class.
    pub storage_class: Option<String>,
    /// The requested size.
    pub size: Option<String>,
    /// The size of its volume.
    pub capacity: Option<String>,
    /// Whether it has never had a volume, so that it holds no data.
    pub is_unprovisioned: bool,
    /// The creation time.
    pub created: Option<Time>,
}

impl From<&apps::StatefulSet> for StatefulSet {
    fn from(object: &apps::StatefulSet) -> Self {
        let spec = object.spec.as_ref();
        let status = object.status.as_ref();
        let observed = status.and_then(|status| status.observed_generation);
        let templates = spec.and_then(|spec| spec.volume_claim_templates.as_ref());
        let template = templates.and_then(|templates| templates.first());
        let replicas = spec.and_then(|spec| u32::try_from(spec.replicas?).ok()).unwrap_or(0);
        let pod_annotations = spec.and_then(|spec| spec.template.metadata.as_ref()?.annotations.as_ref());
        let annotation = |name: &str| object.metadata.annotations.as_ref()?.get(name);
        let mut containers = spec.iter().flat_map(|spec| &spec.template.spec).flat_map(|pod| &pod.containers);
        Self {
            uid: object.metadata.uid.clone().unwrap_or_default(),
            replicas,
            update_revision: status.and_then(|status| status.update_revision.clone()).unwrap_or_default(),
            is_observed: observed.is_some() && observed >= object.metadata.generation,
            claim_size: template.and_then(requested),
            is_deleted: object.metadata.deletion_timestamp.is_some(),
            hibernated_replicas: annotation(names::HIBERNATED_ANNOTATION)
                .filter(|_| replicas == 0)
                .and_then(|it| it.parse().ok()),
            spec_record: annotation(names::SPEC_ANNOTATION).cloned(),
            has_application: containers.any(|container| container.name != names::CONTAINER),
            probes: spec.and_then(|spec| spec.template.spec.as_ref()).map(SidecarProbes::of).unwrap_or_default(),
            restarted_at: pod_annotations.and_then(|all| all.get("kubectl.kubernetes.io/restartedAt")).cloned(),
        }
    }
}

impl From<&core::PersistentVolumeClaim> for VolumeClaim {
    fn from(object: &core::PersistentVolumeClaim) -> Self {
        let (spec, status) = (object.spec.as_ref(), object.status.as_ref());
        let phase = status.and_then(|status| status.phase.as_deref());
        Self {
            version: object.metadata.resource_version.clone().unwrap_or_default(),
            is_bound: phase == Some("Bound"),
            storage_class: spec.and_then(|spec| spec.storage_class_name.clone()),
            size: requested(object),
            capacity: status.and_then(|status| Some(status.capacity.as_ref()?.get("storage")?.0.clone())),
            is_unprovisioned: phase == Some("Pending") && spec.is_some_and(|spec| spec.volume_name.is_none()),
            created: object.metadata.creation_timestamp.clone(),
        }
    }
}

fn requested(claim: &core::PersistentVolumeClaim) -> Option<String> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    requests.get("storage").map(|size| size.0.clone())
}

impl From<&core::Pod> for Pod {
    fn from(object: &core::Pod) -> Self {
        let status = object.status.as_ref();
        let sidecar = container_statuses(object).find(|container| container.name == names::CONTAINER);
        let label = |name| object.metadata.labels.as_ref().and_then(|labels| labels.get(name)).cloned();
        let annotation = |name| object.metadata.annotations.as_ref()?.get(name).cloned();
        let deleted = object.metadata.deletion_timestamp.as_ref();
        let is_ready = pod_condition(object, "Ready", "True").is_some();
        let is_sidecar_running = sidecar.and_then(|sidecar| sidecar.state.as_ref()?.running.as_ref()).is_some();
        Self {
            ip: status.and_then(|status| status.pod_ip.clone()),
            uid: object.metadata.uid.clone().unwrap_or_default(),
            is_ready,
            is_sidecar_ready: sidecar.is_some_and(|sidecar| sidecar.ready),
            is_sidecar_running,
            is_sidecar_starting: is_sidecar_running && sidecar.is_some_and(|sidecar| sidecar.started == Some(false)),
            sidecar_error: sidecar.and_then(last_error),
            is_terminating: deleted.is_some(),
            revision: label("controller-revision-hash").unwrap_or_default(),
            sidecar_image: object.spec.as_ref().and_then(sidecar_image).unwrap_or_default(),
            probes: object.spec.as_ref().map(SidecarProbes::of).unwrap_or_default(),
            // Containers often exit with an error when they are stopped.
            problem: if is_ready || deleted.is_some() { None } else { problem(object) },
            since: deleted.or(object.metadata.creation_timestamp.as_ref()).map(|time| time.0),
            has_restarted: container_statuses(object).any(|it| !it.ready && it.restart_count > 0),
            cpu_limit: object.spec.as_ref().and_then(cpu_limit),
            labels: object.metadata.labels.clone().unwrap_or_default(),
            disposable_volumes: annotation(names::DISPOSABLE_VOLUMES_ANNOTATION).unwrap_or_default(),
            metrics_token: annotation(names::METRICS_TOKEN_ANNOTATION),
            was_out_of_memory: sidecar
                .and_then(|sidecar| sidecar.last_state.as_ref()?.terminated.as_ref()?.reason.as_deref())
                .is_some_and(|reason| reason == "OOMKilled"),
            node: object.spec.as_ref().and_then(|spec| spec.node_name.clone()),
            zone: label(names::ZONE_LABEL),
        }
    }
}

impl Pod {
    /// Adds the zone and state of the pod's node. `None` means that the node was deleted.
    pub fn observe_node(&mut self, name: &str, node: Option<&core::Node>) {
        if self.zone.is_none() {
            self.zone = node.and_then(|node| node.metadata.labels.as_ref()?.get(names::ZONE_LABEL).cloned());
        }
        if !self.is_ready && !node.is_some_and(is_node_ready) {
            self.problem = Some(PodProblem::new(Reason::NodeDown, format!("node {name} is down")));
        }
    }
}

pub(super) fn is_node_ready(node: &core::Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions).flatten();
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

pub(super) fn pod_condition<'a>(pod: &'a core::Pod, kind: &str, status: &str) -> Option<&'a core::PodCondition> {
    pod.status.as_ref()?.conditions.as_ref()?.iter().find(|it| it.type_ == kind && it.status == status)
}

/// Returns the statuses of a pod's containers, init containers first.
pub(super) fn container_statuses(pod: &core::Pod) -> impl Iterator<Item = &core::ContainerStatus> {
    pod.status.iter().flat_map(|it| it.init_container_statuses.iter().chain(&it.container_statuses)).flatten()
}

fn sidecar(spec: &core::PodSpec) -> Option<&core::Container> {
    spec.init_containers.iter().flatten().chain(&spec.containers).find(|it| it.name == names::CONTAINER)
}

pub(super) fn sidecar_image(spec: &core::PodSpec) -> Option<String> {
    sidecar(spec)?.image.clone()
}

fn cpu_limit(spec: &core::PodSpec) -> Option<String> {
    let sidecar = sidecar(spec)?;
    sidecar.resources.iter().chain(&spec.resources).find_map(|it| Some(it.limits.as_ref()?.get("cpu")?.0.clone()))
}

/// Returns the error that a sidecar has printed as it exited. Kubernetes keeps the end of the log as the message.
fn last_error(sidecar: &core::ContainerStatus) -> Option<String> {
    let ended = [&sidecar.state, &sidecar.last_state].into_iter().find_map(|it| it.as_ref()?.terminated.as_ref())?;
    ended.message.as_ref()?.lines().rev().find_map(|line| line.strip_prefix("coterie-sidecar: ")).map(str::to_owned)
}

/// Returns why a pod is not ready: it cannot be scheduled, or a container is waiting or has failed.
fn problem(pod: &core::Pod) -> Option<PodProblem> {
    if let Some(condition) = pod_condition(pod, "PodScheduled", "False") {
        let message = condition.message.as_ref().or(condition.reason.as_ref())?;
        // Every new pod waits like this while a storage class with immediate binding provisions its volume.
        return (!message.contains("unbound immediate")).then(|| PodProblem::new(Reason::Unschedulable, message));
    }
    container_statuses(pod).find_map(|container| {
        let state = container.state.as_ref()?;
        if let Some(waiting) = &state.waiting {
            let reason =
                waiting.reason.as_deref().filter(|it| !["PodInitializing", "ContainerCreating"].contains(it))?;
            let message = waiting.message.as_deref().unwrap_or_default();
            let kind = if reason.contains("Image") { Reason::ImagePullFailed } else { Reason::ContainerFailed };
            return Some(PodProblem::new(kind, format!("container {}: {reason} {message}", container.name).trim_end()));
        }
        let terminated = state.terminated.as_ref().filter(|terminated| terminated.exit_code != 0)?;
        let message = format!("container {} ended with exit code {}", container.name, terminated.exit_code);
        Some(PodProblem::new(Reason::ContainerFailed, message))
    })
}
