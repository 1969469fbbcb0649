//! The work that waits for a maintenance window.
//!
//! The operator replaces pods of its own accord for its image ([`upgrade_order`](super::upgrade_order)), and when its
//! release or its settings give another pod template for the same spec. To tell that from a change of the spec, the
//! StatefulSet of a Cluster with windows has an annotation with the hash of what the spec says about its pods:
//!
//! | annotation | outdated pods | next |
//! |---|---|---|
//! | absent, or another hash | are replaced | `HASH` |
//! | `HASH` | are replaced | `HASH/settled`, when none is left |
//! | `HASH/settled` | count as up to date | `HASH`, when a window is open |

use coterie_crds::maintenance::MaintenanceStatus;
use coterie_crds::reason::Reason;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

use super::mesh::SidecarProbes;
use super::observed::{ObservedState, Pod};
use super::validate::{Container, ValidatedCluster};
use super::{configuration, rollout};

/// Makes the outdated pods count as up to date, if no change of the spec explains them and no window is open. Call it
/// before planning.
pub fn hold_rollout(cluster: &ValidatedCluster, observed: &mut ObservedState, now: Timestamp) {
    let outdated = rollout::outdated_count(observed);
    let Some(set) = observed.stateful_set.as_ref().filter(|_| outdated > 0) else { return };
    // The new template may be the repair of a sidecar that cannot start.
    let has_failed = |pod: &Pod| {
        pod.revision != set.update_revision
            && !pod.is_sidecar_ready
            && pod.problem.as_ref().is_some_and(|problem| problem.reason == Reason::ContainerFailed)
    };
    if observed.pods.values().any(|pod| has_failed(pod) || pod.probes == SidecarProbes::Blocked) {
        return;
    }
    if cluster.windows.closed_until(now).is_some() && set.spec_record == Some(settled(&spec_hash(cluster, observed))) {
        observed.pods.values_mut().for_each(|pod| pod.revision.clone_from(&set.update_revision));
        observed.held_pods = outdated;
    }
}

/// Returns the next value of the StatefulSet's annotation.
pub(super) fn spec_record(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<String> {
    if cluster.windows.is_empty() {
        return None;
    }
    let hash = spec_hash(cluster, observed);
    let is_applied = observed.stateful_set.as_ref().is_some_and(|set| {
        set.spec_record == Some(settled(&hash)) || (set.is_observed && set.spec_record.as_ref() == Some(&hash))
    });
    Some(if is_applied && rollout::outdated_count(observed) == 0 { settled(&hash) } else { hash })
}

fn settled(hash: &str) -> String {
    format!("{hash}/settled")
}

/// Hashes the mutable fields that reach the pods. The next release must compute the same hash, so a new field may
/// enter it only where it is set.
fn spec_hash(cluster: &ValidatedCluster, observed: &ObservedState) -> String {
    let Container {
        image,
        is_default_image: _,
        is_pinned,
        pending_image: _,
        max_machine_version,
        is_limit_exceeded: _,
        image_pull_policy,
        resources,
        log_level,
        allowed_hosts,
        allowed_origins,
        traces_endpoint,
    } = &cluster.sidecar;
    let mut fields = json!([
        [
            image,
            is_pinned,
            max_machine_version,
            image_pull_policy,
            resources,
            log_level,
            allowed_hosts,
            allowed_origins
        ],
        cluster.template.as_ref().map(|it| json!([it.metadata, it.spec, it.containers, it.init_containers])),
        cluster.dedicated.as_ref().map(|it| &it.spec),
        cluster.default_group.as_ref().map(|it| &it.name),
        cluster.founders,
        cluster.data_members,
        cluster.api_token_secret,
        // Certificates could expire before the next window.
        cluster.issuer.address,
        observed.stateful_set.as_ref().and_then(|set| set.restarted_at.as_ref()),
    ]);
    if let Some(endpoint) = traces_endpoint {
        fields = json!([fields, {"traces": endpoint.to_string()}]);
    }
    // Kubernetes does not create pods of the former template, so this change waits for no window.
    if let Some(ids) = cluster.assigned_ids {
        fields = json!([fields, {"assignedIds": ids}]);
    }
    fields.sort_all_objects();
    configuration::hash(&fields.to_string())
}

/// Returns `status.maintenance`.
pub(super) fn status(
    cluster: &ValidatedCluster,
    observed: &ObservedState,
    now: Timestamp,
) -> Option<MaintenanceStatus> {
    let upgrade = cluster.sidecar.pending_image.as_ref().map(|image| format!("upgrade to {image}"));
    let held = observed.held_pods;
    let rollout = (held > 0).then(|| format!("replace {held} pods whose template the operator has changed"));
    (!cluster.windows.is_empty()).then(|| MaintenanceStatus {
        open_until: cluster.windows.open_until(now).map(Time),
        next_window: cluster.windows.next_opening(now).map(Time),
        pending: upgrade.into_iter().chain(rollout).collect(),
    })
}
