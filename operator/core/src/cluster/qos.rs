//! Finds pods that the sidecar takes out of the QoS class Guaranteed. The operator only warns: that class needs a CPU
//! limit, and one as low as the sidecar's request would make it miss heartbeats.

use coterie_crds::reason::Reason;
use k8s_openapi::api::core::v1::PodSpec;
use serde_json::{Value, json};

use super::observed::ObservedState;
use super::pod;
use super::validate::ValidatedCluster;
use crate::condition::{self, Warning};
use crate::names;
use crate::quantity::thousandths_of;

pub(super) const LOWERED: &str = "the Coterie sidecar makes Guaranteed pods Burstable";
pub(super) const CLIENT_FIX: &str = "set equal requests and limits of CPU and memory in the Cluster's spec.clients.resources, or in the pod's annotations coterie.dev/sidecar-{cpu,memory}-{request,limit}";
const MEMBER_FIX: &str = "set equal requests and limits of CPU and memory in spec.sidecar.resources";

const RESOURCES: [&str; 2] = ["cpu", "memory"];

/// Returns the Cluster's warnings. Those of the admission reach only a pod's creator, which is mostly a controller.
pub(super) fn warnings(cluster: &ValidatedCluster, observed: &ObservedState) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if is_lowered_in_json(&pod::template(cluster)["spec"]) {
        warnings.push((Reason::QosClassLowered, format!("{LOWERED} (those of spec.template): {MEMBER_FIX}")));
    }
    if let Some(pods) = condition::list_some(&observed.burstable_clients, ", ") {
        warnings.push((Reason::QosClassLowered, format!("{LOWERED} ({pods}): {CLIENT_FIX}")));
    }
    warnings
}

/// Returns whether only its sidecar keeps a pod from being Guaranteed.
pub(super) fn is_lowered_in(spec: &PodSpec) -> bool {
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    is_lowered(&json!(spec.resources), containers.map(|it| (it.name == names::CONTAINER, json!(it.resources))))
}

/// Like [`is_lowered_in`], for a spec that Kubernetes has not normalized yet.
pub(super) fn is_lowered_in_json(spec: &Value) -> bool {
    let containers = ["initContainers", "containers"].into_iter().filter_map(|key| spec[key].as_array()).flatten();
    is_lowered(&spec["resources"], containers.map(|it| (it["name"] == names::CONTAINER, it["resources"].clone())))
}

/// Takes the resources of the pod, and for each container whether it is the sidecar, and its resources.
fn is_lowered(of_pod: &Value, containers: impl Iterator<Item = (bool, Value)>) -> bool {
    // Resources of the whole pod decide its class alone.
    if RESOURCES.iter().any(|name| !of_pod["requests"][name].is_null() || !of_pod["limits"][name].is_null()) {
        return false;
    }

    let (sidecar, application): (Vec<_>, Vec<_>) = containers.partition(|(is_sidecar, _)| *is_sidecar);
    let are_guaranteed = |all: &[(bool, Value)]| all.iter().all(|(_, resources)| is_guaranteed(resources));
    !application.is_empty() && are_guaranteed(&application) && !are_guaranteed(&sidecar)
}

fn is_guaranteed(resources: &Value) -> bool {
    RESOURCES.iter().all(|name| {
        let [request, limit] = ["requests", "limits"].map(|bound| thousandths_of(&resources[bound][name]));
        // A missing request takes the limit's value.
        limit > Some(0) && request.or(limit) == limit
    })
}
