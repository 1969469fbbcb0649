//! Decides which namespaces move to a PartitionGroup, and describes those that wait.

use coterie_core::serving::{self, DefaultRecords as _, Requester};
use coterie_crds::PartitionGroup;

use crate::members::{HeldDefault, MembersView};
use crate::{condition, names};

/// Iterates over the namespaces in the annotation.
fn requested(group: &PartitionGroup) -> impl Iterator<Item = &str> {
    let annotation = group.metadata.annotations.as_ref().and_then(|all| all.get(names::MOVE_ANNOTATION));
    annotation.into_iter().flat_map(|list| list.split([',', ' ', '\n'])).filter(|namespace| !namespace.is_empty())
}

/// Returns whether the requested namespaces may leave tasks and schedules behind.
pub fn may_leave_tasks(group: &PartitionGroup) -> bool {
    names::is_confirmed(&group.metadata, names::LEAVE_TASKS_ANNOTATION)
}

/// Returns the requested namespaces whose next default is this group. The members refuse those that still have sidecars.
///
/// A namespace without a rule moves only to the Cluster's default. The members do not report its hold, so only their
/// answer to the move says that it has arrived.
pub fn due<'a>(group: &'a PartitionGroup, view: &MembersView) -> Vec<&'a str> {
    let waits = |namespace: &&str| {
        let next = view.default_by_rule(namespace).or_else(|| serving::group_of(view, Requester::Cluster));
        next.is_some_and(|next| next == group.group_name())
    };
    requested(group).filter(waits).collect()
}

/// Returns the requested namespaces that have yet to arrive, if any has. The annotation keeps only those: a request that
/// stayed would allow the next move too, such as that of a removed tenant into the Cluster's default.
pub fn remaining<'a>(group: &'a PartitionGroup, view: &MembersView, moved: &[&str]) -> Option<Vec<&'a str>> {
    let has_arrived = |namespace: &&str| {
        moved.contains(namespace) || view.held_default(namespace).is_some_and(|name| name == group.group_name())
    };
    let (arrived, remaining): (Vec<_>, Vec<_>) = requested(group).partition(has_arrived);
    (!arrived.is_empty()).then_some(remaining)
}

/// Describes the matching namespaces to which a rule gives another default than they have, if there are any.
pub(super) fn describe_waiting(view: &MembersView, matches: impl Fn(&HeldDefault) -> bool) -> Option<String> {
    let waiting = || view.held_defaults().iter().filter(|held| !held.next_partition_group.is_empty() && matches(held));
    let HeldDefault { namespace, next_partition_group, .. } = waiting().next()?;
    let each = waiting().map(|held| format!("{} keeps `{}`", held.namespace, held.partition_group));
    let listed = condition::list_some(each, ", ")?;

    let fix = format!(
        "scale all its workloads with a sidecar to 0, copy its maps, and annotate the PartitionGroup of `{next_partition_group}` with `{}: {namespace}`",
        names::MOVE_ANNOTATION
    );
    Some(format!("a namespace keeps its former default partition group ({listed}): {fix}"))
}
