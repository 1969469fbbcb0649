//! Fields of the spec that sidecars of an earlier release cannot follow.
//!
//! A sidecar does not start with a file that it rejects, and a restarted container reads the current ConfigMap. So the
//! files use only the first release's keys, and later settings travel in variables or with the certificate:
//!
//! | field | a sidecar of the first release | the operator |
//! |---|---|---|
//! | `defaultPartitionGroup` | rejects a name that its file does not declare | keeps the former value, and warns |
//! | `allowedHosts`, `allowedOrigins`, `traces`, `minTimeline` | ignores it | passes it on, and warns |

use coterie_core::config::{CONSENSUS_GROUP, Config, Overrides};
use coterie_core::version;
use coterie_crds::ClusterStatus;
use coterie_crds::reason::Reason;
use k8s_openapi::api::core::v1::ConfigMap;

use super::observed::ObservedState;
use super::validate::{DefaultGroup, ValidatedCluster};
use crate::condition::Warning;
use crate::names;

/// Returns whether a member may reject `spec.defaultPartitionGroup`. The first release checks the name only if
/// Consensus is the sole profile. An image's name does not tell its release, but the active machine version rules out
/// older members for good.
pub fn may_reject_default_group(cluster: &ValidatedCluster, status: &ClusterStatus) -> bool {
    let is_undeclared = cluster.default_group.as_ref().is_some_and(|group| group.name != CONSENSUS_GROUP);
    let admits_first_release =
        status.cluster_id.is_some() && status.machine_version < Some(version::DEFAULT_PARTITION_GROUP.into());
    is_undeclared && cluster.consensus && !cluster.data_grid && admits_first_release
}

/// Keeps the default partition group of `applied`, the clients' current ConfigMap. Call it if
/// [`may_reject_default_group`]. At that machine version sidecars follow their files, so dropping a default that they
/// already have would give a group a second leader.
pub fn hold_default_group(cluster: &mut ValidatedCluster, applied: &ConfigMap) {
    let overrides = Overrides { local_member: Some(names::CLIENT_ROLE.to_owned()), ..Overrides::default() };
    let file = applied.data.as_ref().and_then(|files| files.get(names::CONFIGURATION_FILE));
    let former = file.and_then(|file| Some(Config::from_yaml(file, &overrides).ok()?.default_partition_group?.0));

    if former.as_ref() != cluster.default_group.as_ref().map(|group| &group.name) {
        cluster.default_group = former.map(|name| DefaultGroup { name, force: false });
        cluster.is_default_group_held = true;
    }
}

/// Warns of a default partition group that the sidecars do not get yet.
pub(super) fn held_warning(cluster: &ValidatedCluster) -> Option<Warning> {
    let message = format!(
        "spec.defaultPartitionGroup waits for machine version {}, because an older sidecar would not start with it: upgrade the Cluster and its client sidecars, and raise or remove spec.sidecar.maxMachineVersion",
        version::DEFAULT_PARTITION_GROUP
    );
    cluster.is_default_group_held.then_some((Reason::SettingWaits, message))
}

/// Warns of the fields that members of the first release ignore.
pub(super) fn ignored_warning(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<Warning> {
    let sidecar = &cluster.sidecar;
    let fields = [
        (!sidecar.allowed_hosts.is_empty()).then_some("spec.sidecar.allowedHosts (every host is accepted)"),
        (!sidecar.allowed_origins.is_empty()).then_some("spec.sidecar.allowedOrigins (every origin is accepted)"),
        sidecar.traces_endpoint.is_some().then_some("spec.sidecar.traces"),
        cluster.has_min_timeline.then_some("spec.minTimeline"),
    ];
    let fields: Vec<&str> = fields.into_iter().flatten().collect();

    // A later release reports no machine version only until it has the registry, which also names its partition groups.
    let is_first_release = |member: &&str| {
        let report = observed.view.report(member).and_then(|report| report.as_ref().ok());
        report.is_some_and(|it| it.machine_version.is_none() && it.groups.iter().any(|group| group.spec.replicas > 0))
    };
    let members: Vec<&str> = observed.members().map(|(name, _)| name.as_str()).filter(is_first_release).collect();

    let message = format!(
        "settings wait for the upgrade of {}, whose release ignores {}: let the Cluster upgrade, or set a newer spec.sidecar.image",
        members.join(", "),
        fields.join(", ")
    );
    (!fields.is_empty() && !members.is_empty()).then_some((Reason::SettingWaits, message))
}
