//! The pods that request a client sidecar: the little that the operator keeps of each, and their conditions.

use coterie_crds::cluster::{ClusterStatus, PodProblem};
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::client_issuer::{self, StaleIssuer};
use super::observed::{self, ObservedState};
use super::qos;
use crate::condition::{self, ConditionUpdate};
use crate::issue::IssuerEndpoint;
use crate::ownership::Owner;
use crate::{issue, names};

/// How long a sidecar may be unready without a known failure. Pulling its image and joining take less.
const START_SECONDS: i64 = 60;
/// How much of a message of Kubernetes is kept. Every pod of a fleet may have one.
const CAUSE_BYTES_MAX: usize = 300;

/// What a Cluster's status needs of a pod with the label `coterie.dev/inject`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSummary {
    name: String,
    namespace: String,
    /// The value of the label.
    cluster: String,
    /// The sidecar's image, unless the pod was created without a sidecar.
    image: Option<String>,
    /// Why the sidecar is not ready, and from which Unix second on that is reported.
    problem: Option<(PodProblem, i64)>,
    stale_issuer: Option<StaleIssuer>,
    is_qos_lowered: bool,
}

impl ClientSummary {
    /// Summarizes a pod, unless it has finished, is being deleted or requests no sidecar.
    pub fn of(pod: &Pod, issuer: &IssuerEndpoint) -> Option<Self> {
        let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
        if pod.metadata.deletion_timestamp.is_some() || matches!(phase, Some("Succeeded" | "Failed")) {
            return None;
        }
        let mut init = pod.spec.iter().flat_map(|spec| &spec.init_containers).flatten();
        Some(Self {
            name: pod.metadata.name.clone()?,
            namespace: pod.metadata.namespace.clone()?,
            cluster: pod.metadata.labels.as_ref()?.get(names::INJECT_LABEL)?.clone(),
            image: init.find(|container| container.name == names::CONTAINER).and_then(|it| it.image.clone()),
            problem: problem(pod),
            stale_issuer: StaleIssuer::of(pod, issuer),
            is_qos_lowered: pod.spec.as_ref().is_some_and(qos::is_lowered_in),
        })
    }

    /// Returns the pod's namespace and name, if it needs this operator's CA in its annotation.
    pub fn needs_authority(&self) -> Option<(String, String)> {
        (self.stale_issuer == Some(StaleIssuer::Authority)).then(|| (self.namespace.clone(), self.name.clone()))
    }

    /// Adds the pod to the state of a Cluster that allows these other namespaces, if it is a client of that Cluster.
    pub fn add_to(&self, observed: &mut ObservedState, owner: &Owner, namespaces: &[String], now: Timestamp) {
        let Self { name, namespace, cluster, image, problem, stale_issuer, is_qos_lowered } = self;
        let requested = cluster.split_once('.').unwrap_or((cluster, namespace));
        if requested != (owner.name.as_str(), owner.namespace.as_str())
            || !issue::is_allowed(owner, namespaces, namespace)
        {
            return;
        }

        let name = if *namespace == owner.namespace { name.clone() } else { format!("{namespace}/{name}") };
        let Some(image) = image else { return observed.uninjected_pods.push(name) };
        if let Some((problem, _)) = problem.as_ref().filter(|(_, from)| *from <= now.as_second()) {
            observed.stalled_clients.insert(name.clone(), problem.clone());
        }
        observed.stranded_clients.extend(stale_issuer.map(|stale| (name.clone(), stale)));
        observed.burstable_clients.extend(is_qos_lowered.then(|| name.clone()));
        observed.clients.insert(name, image.clone());
    }
}

fn problem(pod: &Pod) -> Option<(PodProblem, i64)> {
    let overdue = |since: Option<&Time>| Some(since?.0.as_second() + START_SECONDS);
    if let Some(unscheduled) = observed::pod_condition(pod, "PodScheduled", "False") {
        // A pod behind a scheduling gate waits on purpose.
        let message =
            unscheduled.message.as_ref().filter(|_| unscheduled.reason.as_deref() == Some("Unschedulable"))?;
        let problem = PodProblem::new(Reason::ClientsUnschedulable, shorten(message));
        return Some((problem, overdue(unscheduled.last_transition_time.as_ref())?));
    }

    let sidecar = observed::container_statuses(pod).find(|it| it.name == names::CONTAINER && !it.ready)?;
    if let Some(message) = failure(sidecar) {
        return Some((PodProblem::new(Reason::ClientSidecarsFail, message), 0));
    }
    let message = match sidecar.state.as_ref().is_some_and(|state| state.waiting.is_some()) {
        true => "the sidecar's container is not created: see the pod's events",
        false => "the sidecar has not joined: read its log, and check that it can reach the operator and the members",
    };
    let unready = observed::pod_condition(pod, "Ready", "False")?;
    Some((PodProblem::new(Reason::ClientSidecarsFail, message), overdue(unready.last_transition_time.as_ref())?))
}

/// Describes why a sidecar has exited or cannot be started, with the fix.
fn failure(sidecar: &ContainerStatus) -> Option<String> {
    let mut exits = sidecar.state.iter().chain(&sidecar.last_state).filter_map(|state| state.terminated.as_ref());
    if let Some(exit) = exits.next().filter(|exit| exit.exit_code != 0) {
        if exit.reason.as_deref() == Some("OOMKilled") {
            let fix = "raise spec.clients.resources.limits.memory or the pod's coterie.dev/sidecar-memory-limit";
            return Some(format!("the sidecar exceeded its memory limit: {fix}"));
        }
        // The message is the end of the log, whose last line has the cause and the fix.
        let cause =
            exit.message.as_deref().and_then(|log| log.trim_end().lines().next_back()).unwrap_or("read its log");
        return Some(format!("the sidecar exited with code {}: {}", exit.exit_code, shorten(cause)));
    }

    let waiting = sidecar.state.as_ref()?.waiting.as_ref()?;
    let (reason, message) = (waiting.reason.as_deref()?, waiting.message.as_deref().unwrap_or_default());
    let fix = match reason {
        "PodInitializing" | "ContainerCreating" => return None,
        _ if reason.contains("Image") => {
            "correct the image, or name a Secret of the pod's namespace in spec.clients.imagePullSecrets"
        }
        _ if message.to_ascii_lowercase().contains("secret") => {
            "copy the Secret of spec.security.apiTokenSecret into the pod's namespace"
        }
        _ => "see the pod's events",
    };
    Some(format!("{reason} {}: {fix}", shorten(message)))
}

fn shorten(message: &str) -> String {
    condition::truncate(message.to_owned(), CAUSE_BYTES_MAX)
}

/// Returns the conditions PodsNotInjected and ClientsNotReady. They keep their values until the pods are known.
pub(super) fn conditions(observed: &ObservedState, previous: &ClusterStatus) -> Vec<ConditionUpdate> {
    if !observed.are_clients_unknown {
        return vec![not_injected(&observed.uninjected_pods), not_ready(observed)];
    }
    let kept = |kind| {
        let before = condition::find(&previous.conditions, kind)?;
        Some(ConditionUpdate::new(kind, before.status == "True", Reason::parse(&before.reason)?, &before.message))
    };
    [ConditionType::PodsNotInjected, ConditionType::ClientsNotReady].into_iter().filter_map(kept).collect()
}

fn not_injected(pods: &[String]) -> ConditionUpdate {
    let Some(pods) = condition::list_some(pods, ", ") else {
        let message = "every pod that requests a client sidecar has one";
        return ConditionUpdate::new(ConditionType::PodsNotInjected, false, Reason::AllInjected, message);
    };
    let cause = "pods request a client sidecar but were created while the webhook was not registered";
    let message = format!("{cause} ({pods}): delete them once the operator runs with `injection.enabled`");
    ConditionUpdate::new(ConditionType::PodsNotInjected, true, Reason::PodsNotInjected, message)
}

fn not_ready(observed: &ObservedState) -> ConditionUpdate {
    for reason in [Reason::ClientSidecarsFail, Reason::ClientsUnschedulable] {
        let stalled = observed.stalled_clients.iter().filter(|(_, problem)| problem.reason == reason);
        let each = stalled.map(|(pod, problem)| format!("{pod}: {}", problem.message));
        if let Some(listed) = condition::list_some(each, "; ") {
            let message = format!("client sidecars are not ready ({listed})");
            return ConditionUpdate::new(ConditionType::ClientsNotReady, true, reason, message);
        }
    }
    if let Some(message) = client_issuer::describe(&observed.stranded_clients) {
        return ConditionUpdate::new(ConditionType::ClientsNotReady, true, Reason::ClientsNotRenewed, message);
    }
    let message = "no client sidecar keeps its pod from starting";
    ConditionUpdate::new(ConditionType::ClientsNotReady, false, Reason::ClientsStart, message)
}
