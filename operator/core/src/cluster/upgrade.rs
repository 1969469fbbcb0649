//! The upgrade of one Cluster to the operator's sidecar image. [`upgrade_order`](super::upgrade_order) decides when it
//! starts.
//!
//! The state is the reason of the condition Upgraded, together with `status.sidecar`:
//!
//! | reason | the sidecars get | next |
//! |---|---|---|
//! | `UpToDate` | `status.sidecar.image` | `UpgradePending`, when the operator has another image |
//! | `UpgradePending` | `status.sidecar.image` | `Upgrading`, when it is the Cluster's turn |
//! | `Upgrading` | the operator's image, also if that changes again | `UpToDate`, when every member runs it and the Cluster is Ready |
//! | `ImagePinned` | `spec.sidecar.image` | `UpToDate`, when the spec names no image |
//!
//! `Upgrading` is written before any object gets the image. A stale copy of a Cluster, or an operator that has just
//! started, therefore never applies an image ahead of its turn.

use coterie_crds::cluster::ClusterStatus;
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use coterie_crds::upgrade::{ClientPod, LISTED_CLIENTS_MAX, OutdatedClients, SidecarStatus};
use k8s_openapi::api::apps::v1::StatefulSet;

use super::observed::{self, ObservedState};
use super::probes;
use super::status_input::StatusInput;
use super::validate::ValidatedCluster;
use crate::apply_result::ApplyResult;
use crate::condition::{self, ConditionUpdate};

/// Returns whether the condition Upgraded has this reason.
pub fn has_reason(status: &ClusterStatus, reason: Reason) -> bool {
    condition::find(&status.conditions, ConditionType::Upgraded).is_some_and(|it| it.reason == reason)
}

/// Returns whether a Cluster takes the operator's image without waiting: it has its turn already, its owner has removed
/// the pin, or it has never formed and so serves nobody.
pub(super) fn skips_queue(status: &ClusterStatus) -> bool {
    has_reason(status, Reason::Upgrading)
        || has_reason(status, Reason::ImagePinned)
        || (status.sidecar.is_some() && status.cluster_id.is_none())
}

/// Returns the Cluster with the image that it has, unless it may take the operator's. `set` is its StatefulSet, which is
/// needed only if the status records no image, as after an earlier operator or a restore from a backup.
pub fn hold_image(
    mut cluster: ValidatedCluster,
    status: &ClusterStatus,
    set: Option<&StatefulSet>,
) -> ValidatedCluster {
    let of_set = || {
        let set = set.filter(|set| cluster.owner().owns(&set.metadata))?;
        let pod = set.spec.as_ref()?.template.spec.as_ref()?;
        let image = observed::sidecar_image(pod)?;
        Some(SidecarStatus { image, previous_image: None, wraps_probes: probes::are_wrapped(pod) })
    };
    let Some(current) = status.sidecar.clone().or_else(of_set) else { return cluster };
    let sidecar = &mut cluster.sidecar;
    if sidecar.is_default_image && sidecar.image != current.image && !skips_queue(status) {
        sidecar.pending_image = Some(std::mem::replace(&mut sidecar.image, current.image));
        sidecar.is_default_image = false;
        sidecar.is_pinned = !current.wraps_probes;
    }
    cluster
}

/// Returns `status.sidecar`.
pub(super) fn sidecar_status(cluster: &ValidatedCluster, previous: &ClusterStatus) -> SidecarStatus {
    let sidecar = &cluster.sidecar;
    let before = previous.sidecar.as_ref().filter(|_| !is_pinned_by_spec(cluster));
    SidecarStatus {
        image: sidecar.image.clone(),
        previous_image: before.and_then(|before| before.previous_image.clone()).filter(|it| *it != sidecar.image),
        wraps_probes: !sidecar.is_pinned,
    }
}

fn is_pinned_by_spec(cluster: &ValidatedCluster) -> bool {
    !cluster.sidecar.is_default_image && cluster.sidecar.pending_image.is_none()
}

/// Returns the condition Upgraded.
pub(super) fn condition(input: StatusInput<'_>, is_ready: bool) -> ConditionUpdate {
    let StatusInput { cluster, observed, apply_result, previous, .. } = input;
    let update =
        |status: bool, reason, message: String| ConditionUpdate::new(ConditionType::Upgraded, status, reason, message);
    let image = &cluster.sidecar.image;
    if let Some(pending) = &cluster.sidecar.pending_image {
        return update(false, Reason::UpgradePending, format!("the upgrade to {pending} waits"));
    }
    if is_pinned_by_spec(cluster) {
        return update(true, Reason::ImagePinned, format!("spec.sidecar.image pins the image {image}"));
    }
    if has_reason(previous, Reason::Upgrading) {
        // Ready says nothing about the image of dedicated pods, nor about a template that was not applied.
        let is_done = |pod: &observed::Pod| {
            pod.is_ready && !pod.is_terminating && is_current(cluster, observed, &pod.sidecar_image)
        };
        if !is_ready || *apply_result != ApplyResult::Complete || !observed.members().all(|(_, pod)| is_done(pod)) {
            return update(false, Reason::Upgrading, upgrading_message(image));
        }
    }
    update(true, Reason::UpToDate, format!("the Cluster has the operator's image {image}"))
}

pub(super) fn upgrading_message(image: &str) -> String {
    format!("the upgrade to {image} ends when every member, on dedicated pods too, runs it and the Cluster is Ready")
}

/// Returns whether a pod's sidecar image is the Cluster's. An admission webhook may rewrite the images of pods, for
/// example to a mirror, so the image of an up-to-date member counts too.
fn is_current(cluster: &ValidatedCluster, observed: &ObservedState, image: &str) -> bool {
    let set = observed.stateful_set.as_ref().filter(|set| set.is_observed);
    let mut up_to_date =
        observed.pods.values().filter(|pod| set.is_some_and(|set| set.update_revision == pod.revision));
    image == cluster.sidecar.image || up_to_date.any(|pod| pod.sidecar_image == image)
}

/// Returns the client sidecars of another image. Builds of one version may differ, so images are compared.
pub(super) fn outdated_clients(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<OutdatedClients> {
    let outdated: Vec<_> = observed.clients.iter().filter(|(_, image)| !is_current(cluster, observed, image)).collect();
    let listed = outdated.iter().take(LISTED_CLIENTS_MAX);
    let pods = listed.map(|&(name, image)| ClientPod { name: name.clone(), image: image.clone() }).collect();
    (!outdated.is_empty()).then(|| OutdatedClients { count: i32::try_from(outdated.len()).unwrap_or(i32::MAX), pods })
}
