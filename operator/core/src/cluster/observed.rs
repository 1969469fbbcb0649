//! Step "observe" of the Cluster's controller: what the shell read, as facts. The conversions are here, the reading is not.

use std::collections::BTreeMap;

use coterie_crds::cluster::PodProblem;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1 as apps;
use k8s_openapi::api::core::v1 as core;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::budget::UserBudget;
use crate::certificate::Validity;
use crate::members::View;
use crate::names;

/// The [`PodProblem`] of a pod whose node is not ready or was deleted.
pub const NODE_DOWN: &str = "NodeDown";
/// The [`PodProblem`] of a pod with a container that cannot start, or has exited with an error.
pub const CONTAINER_FAILED: &str = "ContainerFailed";

/// What there is.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observed {
    /// The StatefulSet, if it is the Cluster's own.
    pub stateful_set: Option<StatefulSet>,
    /// The pods that are made alike and looked at, by name: the Cluster's own, or those of one PartitionGroup.
    pub pods: BTreeMap<String, Pod>,
    /// The Cluster's other pods.
    pub others: BTreeMap<String, Pod>,
    /// The claims of its data, by name.
    pub claims: BTreeMap<String, Claim>,
    /// Whether Kubernetes has a default storage class; `None` when that was not looked at.
    pub has_default_storage_class: Option<bool>,
    /// Until which second (since 1970) another authority is trusted beside the present one, if one is.
    pub handover: Option<i64>,
    /// Why Kubernetes does not make pods that are missing, in its words.
    pub uncreated: Option<String>,
    /// From when to when the authority's certificate is valid.
    pub authority: Option<Validity>,
    /// Pods that ask for a client sidecar of this Cluster and have none.
    pub uninjected: Vec<String>,
    /// The users' PodDisruptionBudgets that select pods of the Cluster.
    pub budgets: Vec<UserBudget>,
    /// Nodes that voters might move to. `None` unless voters share a node or zone and the operator may list nodes.
    pub nodes: Option<Vec<core::Node>>,
    /// The oldest of the Cluster's PartitionGroups. Read only while there are several and none is the default.
    pub oldest_group: Option<String>,
    /// What the members say.
    pub view: View,
}

impl Observed {
    /// The pods of all members.
    pub fn members(&self) -> impl Iterator<Item = (&String, &Pod)> {
        self.pods.iter().chain(&self.others)
    }

    /// The same with the pods looked at that this StatefulSet makes.
    pub fn of(mut self, set: &str) -> Self {
        let all = std::mem::take(&mut self.pods).into_iter().chain(std::mem::take(&mut self.others));
        (self.pods, self.others) = all.partition(|(pod, _)| names::index(set, pod).is_some());
        self
    }
}

/// The StatefulSet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatefulSet {
    /// Its identity in Kubernetes.
    pub uid: String,
    /// The pods that it is to run.
    pub replicas: u32,
    /// The revision of its template.
    pub update_revision: String,
    /// Whether its controller has seen its last change: before that `update_revision` is an old one.
    pub is_observed: bool,
    /// The size in its claim template.
    pub claim_size: Option<String>,
    /// Whether it is being deleted.
    pub is_deleted: bool,
}

/// A pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    /// Its address.
    pub ip: Option<String>,
    /// Its identity in Kubernetes.
    pub uid: String,
    /// Whether all of it is ready.
    pub is_ready: bool,
    /// Whether the sidecar's container is ready: the member has caught up.
    pub is_sidecar_ready: bool,
    /// Whether the sidecar's container runs, so that it can be asked.
    pub is_sidecar_running: bool,
    /// Whether it is being deleted.
    pub is_terminating: bool,
    /// The revision of the template that it was made from.
    pub revision: String,
    /// Why it is not ready, in the words of Kubernetes.
    pub problem: Option<PodProblem>,
    /// When it was created, or when its grace period ends if it is being deleted.
    pub since: Option<Timestamp>,
    /// Whether a container that is not ready has been restarted.
    pub has_restarted: bool,
    /// The CPU limit of the sidecar's container, or else of the pod.
    pub cpu_limit: Option<String>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Whether its sidecar ended the last time as it had used too much memory.
    pub was_out_of_memory: bool,
    /// The node that it is on.
    pub node: Option<String>,
    /// The zone that it is in, as Kubernetes has labelled the pod, or else its node.
    pub zone: Option<String>,
}

/// A claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// Its version when it was read.
    pub version: String,
    /// Whether it has a volume.
    pub is_bound: bool,
    /// The storage class that it asks for.
    pub storage_class: Option<String>,
    /// The size that it asks for.
    pub size: Option<String>,
    /// The size of its volume.
    pub capacity: Option<String>,
    /// Whether it has never had a volume, so that it holds no data.
    pub is_unprovisioned: bool,
    /// When it was made.
    pub made: Option<Time>,
}

impl From<&apps::StatefulSet> for StatefulSet {
    fn from(object: &apps::StatefulSet) -> Self {
        let spec = object.spec.as_ref();
        let status = object.status.as_ref();
        let observed = status.and_then(|status| status.observed_generation);
        let templates = spec.and_then(|spec| spec.volume_claim_templates.as_ref());
        let template = templates.and_then(|templates| templates.first());
        Self {
            uid: object.metadata.uid.clone().unwrap_or_default(),
            replicas: spec
                .and_then(|spec| spec.replicas)
                .and_then(|replicas| u32::try_from(replicas).ok())
                .unwrap_or(0),
            update_revision: status.and_then(|status| status.update_revision.clone()).unwrap_or_default(),
            is_observed: observed.is_some() && observed >= object.metadata.generation,
            claim_size: template.and_then(requested),
            is_deleted: object.metadata.deletion_timestamp.is_some(),
        }
    }
}

impl From<&core::PersistentVolumeClaim> for Claim {
    fn from(object: &core::PersistentVolumeClaim) -> Self {
        let phase = object.status.as_ref().and_then(|status| status.phase.as_deref());
        Self {
            version: object.metadata.resource_version.clone().unwrap_or_default(),
            is_bound: phase == Some("Bound"),
            storage_class: object.spec.as_ref().and_then(|spec| spec.storage_class_name.clone()),
            size: requested(object),
            capacity: object
                .status
                .as_ref()
                .and_then(|status| Some(status.capacity.as_ref()?.get("storage")?.0.clone())),
            is_unprovisioned: phase == Some("Pending")
                && object.spec.as_ref().is_some_and(|spec| spec.volume_name.is_none()),
            made: object.metadata.creation_timestamp.clone(),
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
        let conditions = || status.and_then(|status| status.conditions.as_ref()).into_iter().flatten();
        let init = status.and_then(|status| status.init_container_statuses.as_ref());
        let usual = status.and_then(|status| status.container_statuses.as_ref());
        let sidecar = init.into_iter().chain(usual).flatten().find(|container| container.name == names::CONTAINER);
        let label = |name| object.metadata.labels.as_ref().and_then(|labels| labels.get(name)).cloned();
        let deleted = object.metadata.deletion_timestamp.as_ref();
        let is_ready = conditions().any(|condition| condition.type_ == "Ready" && condition.status == "True");
        Self {
            ip: status.and_then(|status| status.pod_ip.clone()),
            uid: object.metadata.uid.clone().unwrap_or_default(),
            is_ready,
            is_sidecar_ready: sidecar.is_some_and(|sidecar| sidecar.ready),
            is_sidecar_running: sidecar
                .is_some_and(|sidecar| sidecar.state.as_ref().is_some_and(|state| state.running.is_some())),
            is_terminating: deleted.is_some(),
            revision: label("controller-revision-hash").unwrap_or_default(),
            // Containers that are told to stop often exit with an error.
            problem: if is_ready || deleted.is_some() { None } else { problem(object) },
            since: deleted.or(object.metadata.creation_timestamp.as_ref()).map(|time| time.0),
            has_restarted: init.into_iter().chain(usual).flatten().any(|it| !it.ready && it.restart_count > 0),
            cpu_limit: object.spec.as_ref().and_then(cpu_limit),
            labels: object.metadata.labels.clone().unwrap_or_default(),
            was_out_of_memory: sidecar
                .and_then(|sidecar| sidecar.last_state.as_ref()?.terminated.as_ref()?.reason.as_deref())
                .is_some_and(|reason| reason == "OOMKilled"),
            node: object.spec.as_ref().and_then(|spec| spec.node_name.clone()),
            zone: label(names::ZONE_LABEL),
        }
    }
}

impl Pod {
    /// Adds what the pod's node shows. `None` is a node that was deleted.
    pub fn observe_node(&mut self, name: &str, node: Option<&core::Node>) {
        if self.zone.is_none() {
            self.zone = node.and_then(|node| node.metadata.labels.as_ref()?.get(names::ZONE_LABEL).cloned());
        }
        if !self.is_ready && !node.is_some_and(is_node_ready) {
            self.problem = Some(PodProblem::new(NODE_DOWN, format!("node {name} is down")));
        }
    }
}

pub(super) fn is_node_ready(node: &core::Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| &status.conditions).flatten();
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

fn cpu_limit(spec: &core::PodSpec) -> Option<String> {
    let sidecar =
        spec.init_containers.iter().flatten().chain(&spec.containers).find(|it| it.name == names::CONTAINER)?;
    sidecar.resources.iter().chain(&spec.resources).find_map(|it| Some(it.limits.as_ref()?.get("cpu")?.0.clone()))
}

/// Why a pod is not ready: it cannot be scheduled, or a container waits for something or has ended.
fn problem(pod: &core::Pod) -> Option<PodProblem> {
    let status = pod.status.as_ref()?;
    let unscheduled = status
        .conditions
        .iter()
        .flatten()
        .find(|condition| condition.type_ == "PodScheduled" && condition.status == "False");
    if let Some(condition) = unscheduled {
        let message = condition.message.as_ref().or(condition.reason.as_ref())?;
        // Every new pod waits like this while a storage class with immediate binding provisions its volume.
        return (!message.contains("unbound immediate")).then(|| PodProblem::new("Unschedulable", message));
    }
    let containers = status.init_container_statuses.iter().chain(&status.container_statuses).flatten();
    containers.into_iter().find_map(|container| {
        let state = container.state.as_ref()?;
        if let Some(waiting) = &state.waiting {
            let reason = waiting
                .reason
                .as_deref()
                .filter(|reason| !["PodInitializing", "ContainerCreating"].contains(reason))?;
            let message = waiting.message.as_deref().unwrap_or_default();
            let kind = if reason.contains("Image") { "ImagePullFailed" } else { CONTAINER_FAILED };
            return Some(PodProblem::new(kind, format!("container {}: {reason} {message}", container.name).trim_end()));
        }
        let ended = state.terminated.as_ref().filter(|ended| ended.exit_code != 0)?;
        let message = format!("container {} ended with exit code {}", container.name, ended.exit_code);
        Some(PodProblem::new(CONTAINER_FAILED, message))
    })
}
