//! Decides when a Cluster's [upgrade](super::upgrade) starts.
//!
//! The Clusters that pin no image are sorted by namespace and name, and cut into batches as large as the limit. A
//! Cluster waits for another one in these cases:
//!
//! | the other Cluster | in the same batch | in another batch |
//! |---|---|---|
//! | is upgrading | if it is Degraded | always |
//! | has made the same upgrade, and is not Ready | if it is Degraded | always |
//! | could start too | never | if its batch comes first |
//!
//! So a Cluster starts only if all upgrading ones are in its batch. That keeps the limit even while batches shift,
//! because Clusters are created or deleted. A Cluster that cannot start, such as a paused one or one outside its
//! maintenance windows, delays no other. Neither does a hibernated one, unless it has begun its upgrade, which may have failed.

use std::collections::BTreeMap;

use coterie_core::version::{OLDEST_SERVED, STEP_FROM_OLDER};
use coterie_crds::cluster::{Cluster, ClusterStatus};
use coterie_crds::conditions::ConditionType;
use coterie_crds::reason::Reason;
use coterie_crds::upgrade::SidecarStatus;
use jiff::Timestamp;

use super::validate::{OperatorSettings, validate};
use super::windows::MaintenanceWindows;
use super::{hibernation, probes, upgrade};
use crate::condition;

/// Returns what a Cluster with a pending upgrade waits for, or `None` if it may start. `status` is its newest status.
/// `all` has the operator's Clusters, and may include an older copy of this one.
pub fn wait_reason<'a>(
    cluster: &'a Cluster,
    status: &'a ClusterStatus,
    all: impl Iterator<Item = &'a Cluster>,
    settings: &OperatorSettings,
    now: Timestamp,
) -> Option<String> {
    let target = settings.sidecar_image.as_str();
    let unpinned = all.filter(|it| it.spec.sidecar.image.is_none() && it.metadata.deletion_timestamp.is_none());
    let mut sorted: BTreeMap<_, _> = unpinned.filter_map(|it| Some((key(it), (it, it.status.as_ref()?)))).collect();
    sorted.insert(key(cluster), (cluster, status));
    // The operator's own image supports every version. An image that the chart pins may be an older one.
    let versions = sorted.values().filter_map(|(_, status)| upgrade::version_with(status, target));
    let known_version = versions.max().filter(|_| settings.is_sidecar_pinned);
    let obstacle = |cluster, status| obstacle(cluster, status, settings, known_version, now);
    if let Some(obstacle) = obstacle(cluster, status) {
        return Some(obstacle);
    }
    let batch = |position: usize| position / settings.concurrent_upgrades_max;
    let own_batch = batch(sorted.range(..key(cluster)).count());
    let current = status.sidecar.as_ref().map(|sidecar| &sidecar.image);
    let mut first_in_line = None;
    for (position, ((namespace, name), &(other, status))) in sorted.iter().enumerate() {
        let (is_hibernated, is_upgrading) =
            (hibernation::is_reported(status), upgrade::has_reason(status, Reason::Upgrading));
        if is_hibernated && !is_upgrading {
            continue;
        }
        let is_degraded = condition::is_true(&status.conditions, ConditionType::Degraded);
        let is_same_upgrade = |it: &SidecarStatus| it.image == target && it.previous_image.as_ref() == current;
        let state = if is_hibernated {
            Some("is hibernated in its upgrade")
        } else if is_upgrading {
            Some(if is_degraded { "is Degraded in its upgrade" } else { "is upgrading" })
        } else {
            let has_failed = status.sidecar.as_ref().is_some_and(is_same_upgrade) && !is_ready(status);
            has_failed.then_some("is not Ready after its upgrade")
        };
        if let Some(state) = state.filter(|_| is_degraded || batch(position) != own_batch) {
            return Some(format!("the Cluster {namespace}/{name} {state}"));
        }
        let is_due = status.sidecar.as_ref().is_none_or(|it| it.image != target) && !upgrade::skips_queue(status);
        if batch(position) < own_batch && is_due && obstacle(other, status).is_none() {
            first_in_line.get_or_insert_with(|| format!("the Cluster {namespace}/{name} comes first"));
        }
    }
    first_in_line
}

fn key(cluster: &Cluster) -> (&str, &str) {
    (cluster.metadata.namespace.as_deref().unwrap_or_default(), cluster.metadata.name.as_deref().unwrap_or_default())
}

fn is_ready(status: &ClusterStatus) -> bool {
    condition::is_true(&status.conditions, ConditionType::Ready)
}

/// Returns why a Cluster cannot start, whatever the others do. One that is not Ready would say nothing about the image,
/// and would stop all others. It may start if its image may be the cause: to go back, or to get wrapped probes.
/// `known_version` is the highest machine version that any Cluster has had with the operator's image.
fn obstacle(
    cluster: &Cluster,
    status: &ClusterStatus,
    settings: &OperatorSettings,
    known_version: Option<i64>,
    now: Timestamp,
) -> Option<String> {
    let target = settings.sidecar_image.as_str();
    let is_way_back = status.sidecar.as_ref().is_some_and(|it| it.previous_image.as_deref() == Some(target));
    let is_reconciled = !["Invalid", "Unknown"].contains(&status.phase.as_str());
    let needs_wrapped_probes = || {
        status.sidecar.as_ref().is_some_and(|it| !it.wraps_probes)
            && condition::is_true(&status.conditions, ConditionType::Available)
            && status.members.iter().all(|member| member.state == "running")
            && validate(cluster, settings).is_ok_and(|upgraded| probes::are_wrapped_by_default(&upgraded))
    };
    let windows = MaintenanceWindows::parse(&cluster.spec.maintenance_windows, &mut Vec::new());
    if cluster.spec.paused {
        Some("spec.paused is true".to_owned())
    } else if cluster.spec.hibernated {
        Some("spec.hibernated is true".to_owned())
    } else if let Some(open) = condition::find(&status.conditions, ConditionType::PortsOpen).filter(|_| !is_way_back) {
        Some(open.message.clone())
    } else if upgrade::is_too_old(status) && !settings.is_sidecar_pinned && !is_way_back {
        Some(format!("its machine version is below {OLDEST_SERVED}; {STEP_FROM_OLDER}, with spec.sidecar.image"))
    } else if let Some(active) = upgrade::version_beyond(status, target) {
        Some(format!(
            "the machine version has risen to {active} since this Cluster ran that image; if the image supports it, set spec.sidecar.image"
        ))
    } else if let Some(active) = status.machine_version.filter(|active| known_version.is_some_and(|it| *active > it)) {
        Some(format!(
            "no Cluster has run that image at machine version {active}, as this one would; if the image supports it, set spec.sidecar.image"
        ))
    } else if is_ready(status) || (is_reconciled && (is_way_back || needs_wrapped_probes())) {
        // Going back is a repair if the Cluster is not Ready, and repairs do not wait.
        let opening = windows.closed_until(now).filter(|_| is_ready(status) || !is_way_back)?;
        Some(format!("the next maintenance window opens at {opening}"))
    } else {
        Some("this Cluster is not Ready; to upgrade it anyway, set spec.sidecar.image".to_owned())
    }
}

/// Records in the status of a Cluster with a pending upgrade what it waits for, or else that the upgrade starts.
pub fn record(status: &mut ClusterStatus, wait_reason: Option<String>, settings: &OperatorSettings) {
    let Some(condition) = status.conditions.iter_mut().find(|it| it.type_ == ConditionType::Upgraded) else { return };
    let image = &settings.sidecar_image;
    if let Some(wait_reason) = wait_reason {
        condition.message = format!("the upgrade to {image} waits: {wait_reason}");
        return;
    }
    condition.reason = Reason::Upgrading.as_str().to_owned();
    condition.message = upgrade::upgrading_message(image);
    let Some(previous) = status.sidecar.take() else { return };
    status.sidecar = Some(SidecarStatus {
        image: image.clone(),
        wraps_probes: !settings.is_sidecar_pinned || upgrade::has_wrapped_probes(&previous, image),
        previous_image: Some(previous.image),
        previous_machine_version: status.machine_version,
        previous_wraps_probes: previous.wraps_probes,
    });
}
