//! The default partition group, which serves requests that name none. The management group records it.

use super::observed::ObservedState;
use super::validate::{DefaultGroup, ValidatedCluster};
use crate::condition::Warning;
use crate::members::{MembersView, SYSTEM};
use coterie_crds::reason::Reason;

/// Returns whether there are several partition groups, and neither the spec nor the members name a default.
pub fn is_ambiguous(cluster: &ValidatedCluster, view: &MembersView) -> bool {
    let is_configured = cluster.default_group.is_some() || cluster.consensus || cluster.data_grid;
    let groups = view.groups().keys().filter(|name| *name != SYSTEM).count();
    !is_configured && view.knows_members() && view.default_group().is_none() && groups > 1
}

/// Returns the default to record, if any. The oldest group is the one that applications used before there was a second.
pub(super) fn change(cluster: &ValidatedCluster, observed: &ObservedState) -> Option<DefaultGroup> {
    // A restore brings its own default.
    if observed.view.awaits_restore() == Some(true) {
        return None;
    }
    let oldest = observed.oldest_group.clone().map(|name| DefaultGroup { name, force: false });
    let wanted = cluster.default_group.clone().or(oldest)?;
    // Without a record each sidecar follows its file, and the files differ during a rollout. So the group in use is recorded first.
    let in_use = observed.view.implicit_default().filter(|group| group.primitives > 0);
    let wanted = in_use.map_or(wanted, |group| DefaultGroup { name: group.spec.name.clone(), force: false });
    (observed.view.knows_members() && observed.view.default_group() != Some(&wanted.name)).then_some(wanted)
}

/// Warns when requests that name no partition group fail.
pub(super) fn warning(cluster: &ValidatedCluster, view: &MembersView) -> Option<Warning> {
    let effect = "requests that name no partition group fail";
    if is_ambiguous(cluster, view) {
        let message = format!("{effect}, because there are several and no default: set spec.defaultPartitionGroup");
        return Some((Reason::NoDefaultPartitionGroup, message));
    }
    let name = view.default_group().filter(|name| view.group(name).is_none())?;
    let fix = "create that PartitionGroup, or correct spec.defaultPartitionGroup";
    Some((Reason::NoDefaultPartitionGroup, format!("{effect}, because the default `{name}` does not exist: {fix}")))
}
