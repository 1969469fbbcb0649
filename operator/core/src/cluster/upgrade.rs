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
//! | `ImagePinned` | `spec.sidecar.image` | `Upgrading`, when the spec names no image |
//!
//! `Upgrading` is written before any object gets the image. A stale copy of a Cluster, or an operator that has just
//! started, therefore never applies an image ahead of its turn.

use coterie_core::version::OLDEST_SERVED;
use coterie_crds::cluster::ClusterStatus;
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use coterie_crds::upgrade::{ClientPod, LISTED_CLIENTS_MAX, OutdatedClients, SidecarStatus};
use k8s_openapi::api::apps::v1::StatefulSet;

use super::observed::{self, ObservedState};
use super::status_input::StatusInput;
use super::validate::ValidatedCluster;
use super::{probes, user_ids};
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
        || (has_reason(status, Reason::ImagePinned) && !is_too_old(status))
        || (status.sidecar.is_some() && status.cluster_id.is_none())
}

/// Returns whether a Cluster has formed, and cannot take this release in a rolling upgrade. Here and below, a
/// machine version that is not reported counts as lower than any other.
pub(super) fn is_too_old(status: &ClusterStatus) -> bool {
    status.cluster_id.is_some() && status.machine_version < Some(OLDEST_SERVED.into())
}

/// Returns the active machine version, if `target` is the previous image and the version has risen since the Cluster ran
/// it.
pub(super) fn version_beyond(status: &ClusterStatus, target: &str) -> Option<i64> {
    let sidecar = status.sidecar.as_ref().filter(|it| it.previous_image.as_deref() == Some(target))?;
    status.machine_version.filter(|active| Some(*active) > sidecar.previous_machine_version)
}

/// Returns the machine version that the Cluster has with `image`, or had when it left that image.
pub(super) fn version_with(status: &ClusterStatus, image: &str) -> Option<i64> {
    let sidecar = status.sidecar.as_ref()?;
    if sidecar.image == image {
        return status.cluster_id.as_ref().map(|_| status.machine_version.unwrap_or_default());
    }
    (sidecar.previous_image.as_deref() == Some(image)).then(|| sidecar.previous_machine_version.unwrap_or_default())
}

/// Returns whether the Cluster has run `image` with wrapped probes.
pub(super) fn has_wrapped_probes(current: &SidecarStatus, image: &str) -> bool {
    (current.image == image && current.wraps_probes)
        || (current.previous_image.as_deref() == Some(image) && current.previous_wraps_probes)
}

/// Returns the Cluster with the image that it has, unless it may take the operator's. `set` is its StatefulSet, which is
/// needed only if the status records no image, as after an earlier operator or a restore from a backup.
pub fn hold_image(
    mut cluster: ValidatedCluster,
    status: &ClusterStatus,
    set: Option<&StatefulSet>,
) -> ValidatedCluster {
    let set = set.filter(|set| cluster.owner().owns(&set.metadata));
    cluster.assigned_ids = cluster.assigned_ids.or_else(|| user_ids::recorded(&set?.metadata));
    let of_set = || {
        let pod = set?.spec.as_ref()?.template.spec.as_ref()?;
        let image = observed::sidecar_image(pod)?;
        Some(SidecarStatus { image, wraps_probes: probes::are_wrapped(pod), ..SidecarStatus::default() })
    };
    let current = status.sidecar.clone().or_else(of_set);
    raise_limit_to_active_version(&mut cluster, status);
    let sidecar = &mut cluster.sidecar;
    let Some(current) = current.filter(|_| sidecar.is_default_image) else { return cluster };
    let may_change = skips_queue(status) && version_beyond(status, &sidecar.image).is_none();
    if sidecar.image == current.image || may_change {
        sidecar.is_pinned &= !has_wrapped_probes(&current, &sidecar.image);
    } else {
        sidecar.pending_image = Some(std::mem::replace(&mut sidecar.image, current.image));
        sidecar.is_default_image = false;
        sidecar.is_pinned = !current.wraps_probes;
    }
    cluster
}

/// A sidecar with a limit below the active machine version would not start.
fn raise_limit_to_active_version(cluster: &mut ValidatedCluster, status: &ClusterStatus) {
    let sidecar = &mut cluster.sidecar;
    let active = status.machine_version.and_then(|active| i32::try_from(active).ok());
    if sidecar.max_machine_version.is_some() && sidecar.max_machine_version < active {
        (sidecar.max_machine_version, sidecar.is_limit_exceeded) = (active, true);
    }
}

/// Returns `status.sidecar`.
pub(super) fn sidecar_status(cluster: &ValidatedCluster, previous: &ClusterStatus) -> SidecarStatus {
    let sidecar = &cluster.sidecar;
    let has_way_back =
        |it: &SidecarStatus| !is_pinned_by_spec(cluster) && it.previous_image.as_ref() != Some(&sidecar.image);
    let way_back = previous.sidecar.clone().filter(has_way_back).unwrap_or_default();
    SidecarStatus { image: sidecar.image.clone(), wraps_probes: !sidecar.is_pinned, ..way_back }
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
    if has_reason(previous, Reason::Upgrading) || has_reason(previous, Reason::ImagePinned) {
        // Ready says nothing about the image of dedicated pods, nor about a template that was not applied.
        let is_done = |pod: &observed::Pod| {
            pod.is_ready && !pod.is_terminating && is_current(cluster, observed, &pod.sidecar_image)
        };
        if let Some((name, _)) = observed.members().find(|(_, pod)| !is_done(pod)) {
            return update(
                false,
                Reason::Upgrading,
                format!("{}; {name} is not ready with it", upgrading_message(image)),
            );
        }
        if !is_ready || *apply_result != ApplyResult::Complete {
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
