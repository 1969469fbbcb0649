//! Warns of partition groups that serve other pods than the spec suggests.

use coterie_core::config::{CONSENSUS_GROUP, DATA_GRID_GROUP};
use coterie_core::serving::{self, Requester};
use coterie_core::tenancy::Tenancy;
use coterie_crds::cluster::Leader;
use coterie_crds::reason::Reason;

use super::validate::ValidatedCluster;
use crate::condition::{self, Warning};
use crate::members::{MembersView, SYSTEM};

/// Returns the Cluster's warnings.
pub(super) fn warnings(cluster: &ValidatedCluster, view: &MembersView) -> Vec<Warning> {
    if !view.knows_members() || view.awaits_restore() == Some(true) {
        return Vec::new();
    }
    let leaders = cluster.leaders.iter().enumerate().filter_map(|(index, leader)| {
        let problem = leader_problem(cluster, leader, view)?;
        Some((Reason::LeaderPartitionGroupWrong, format!("spec.leaders[{index}].partitionGroup {problem}")))
    });
    leaders.chain(open_groups(view, |_| true)).collect()
}

/// Warns of the matching partition groups that have no rules, if another has some.
pub(crate) fn open_groups(view: &MembersView, matches: impl Fn(&str) -> bool) -> Option<Warning> {
    let has_rules = |name: &String| view.tenancy(name).is_some_and(|tenancy| tenancy.clients.is_some());
    let (closed, mut open): (Vec<String>, Vec<String>) = groups(view).cloned().partition(has_rules);
    open.retain(|name| matches(name));

    let message = format!(
        "partition groups without rules give every tenant all rights ({}): set spec.clients in a PartitionGroup of that name",
        condition::list_some(&open, ", ")
    );
    (!closed.is_empty() && !open.is_empty()).then_some((Reason::OpenToAllTenants, message))
}

fn groups(view: &MembersView) -> impl Iterator<Item = &String> {
    view.groups().keys().filter(|name| *name != SYSTEM)
}

fn leader_problem(cluster: &ValidatedCluster, leader: &Leader, view: &MembersView) -> Option<String> {
    let service = &leader.service;
    let Some(name) = &leader.partition_group else {
        let default = serving::group_of(view, Requester::Cluster)?;
        let with_rule = groups(view).filter_map(|name| view.tenancy(name)).flat_map(Tenancy::default_namespaces);
        let namespaces = with_rule.chain(view.held_defaults().iter().map(|held| held.namespace.as_str()));
        let mut of_clients = namespaces.filter_map(|namespace| serving::group_of(view, Requester::Client(namespace)));
        let other = of_clients.find(|name| *name != default && view.group(name).is_some())?;
        return Some(format!(
            "is not set, so the Service `{service}` follows the leader in `{default}`, although pods also default to `{other}`: name the one that you mean"
        ));
    };

    // The members create a profile's group by themselves, just after they have formed the cluster.
    let is_of_profile =
        (cluster.consensus && name == CONSENSUS_GROUP) || (cluster.data_grid && name == DATA_GRID_GROUP);
    (!is_of_profile && groups(view).all(|known| known != name)).then(|| {
        format!("is `{name}`, which does not exist, so the Service `{service}` follows no leader: correct it, or create that PartitionGroup")
    })
}
