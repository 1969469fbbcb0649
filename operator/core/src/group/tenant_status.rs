//! The part of a PartitionGroup's status that reports on its client rules and its quota.

use std::collections::BTreeSet;

use coterie_core::serving::{self, Requester};
use coterie_crds::reason::Reason;
use coterie_crds::tenancy::{Access, DefaultFor, Usage};
use coterie_crds::{Cluster, PartitionGroup, PartitionGroupStatus};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{moves, rules};
use crate::condition::{self, ConditionUpdate, Warning};
use crate::issue;
use crate::members::{Group, MembersView};
use crate::ownership::Owner;

/// How long the usage stays as it is. Each write of a status triggers a reconciliation, which would find new numbers.
const USAGE_SECONDS: i64 = 10;
/// The share of a quota from which the operator warns, as the alert does.
const WARNING_PERCENT: u64 = 80;

/// Returns the namespaces whose recorded default is this existing group, or `None` if it has no recorded rules.
pub(super) fn default_for(known: &Group, view: &MembersView) -> Option<DefaultFor> {
    let tenancy = view.tenancy(&known.spec.name).filter(|tenancy| tenancy.clients.is_some())?;
    let namespaces: BTreeSet<&str> = tenancy.default_namespaces().collect();
    let namespaces: Vec<String> = namespaces.into_iter().map(str::to_owned).collect();
    let cluster_id = view.cluster_id()?.to_owned();
    Some(DefaultFor { cluster_id, namespaces })
}

/// Returns the usage. It keeps its last value while a partition has no leader.
pub(super) fn usage(known: Option<&Group>, previous: Option<&Usage>, now: Timestamp) -> Option<Usage> {
    let is_reported = |known: &&Group| known.is_complete() && known.states.values().all(|it| it.is_available());
    let Some(known) = known.filter(is_reported) else { return previous.cloned() };

    let number = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    let at = |last_update_time| Usage {
        memory_bytes: number(known.states.values().map(|state| state.memory_bytes).sum()),
        names: number(known.primitives),
        client_sidecars: number(known.client_sidecars),
        last_update_time,
    };
    let stays = |previous: &&Usage| {
        let age_seconds = now.as_second() - previous.last_update_time.0.as_second();
        age_seconds.abs() < USAGE_SECONDS || **previous == at(previous.last_update_time.clone())
    };
    Some(previous.filter(stays).cloned().unwrap_or_else(|| at(Time(now))))
}

/// Adds the condition Warning to the status of a group with rules or a quota.
pub fn add_warning(
    status: &mut PartitionGroupStatus,
    group: &PartitionGroup,
    cluster: &Cluster,
    view: &MembersView,
    now: Timestamp,
) {
    let name = group.group_name();
    if !rules::are_declared(group) {
        return;
    }

    let found = [
        status.usage.as_ref().and_then(|usage| filling_up(name, usage, view)),
        not_admitted(group, cluster),
        moves::describe_waiting(view, |held| held.partition_group == name)
            .map(|message| (Reason::DefaultHeld, message)),
        members_use_other_default(group, cluster, view),
    ];
    let update = ConditionUpdate::warning(found.into_iter().flatten());
    let previous = group.status.as_ref().map(|status| status.conditions.as_slice()).unwrap_or_default();
    status.conditions.extend(condition::conditions(vec![update], previous, group.metadata.generation, now));
}

fn filling_up(name: &str, usage: &Usage, view: &MembersView) -> Option<Warning> {
    let quota = view.tenancy(name)?.quota;
    let resources = [
        ("spec.quota.memory", usage.memory_bytes, quota.memory_bytes),
        ("spec.quota.names", usage.names, quota.names.map(u64::from)),
        ("spec.quota.clientSidecars", usage.client_sidecars, quota.client_sidecars.map(u64::from)),
    ];
    let high = resources.into_iter().filter_map(|(field, used, limit)| {
        let percent = used.unsigned_abs().saturating_mul(100) / limit?.max(1);
        (percent >= WARNING_PERCENT).then(|| format!("{percent}% of {field}"))
    });
    let listed = condition::list_all(high, " and ")?;

    Some((Reason::QuotaFillingUp, format!("the group uses {listed}: free some, or raise the quota")))
}

/// Warns if the clients of the Cluster's namespace default to this group, and the members' application does not. That outlasts
/// the rule, until the namespace is moved.
fn members_use_other_default(group: &PartitionGroup, cluster: &Cluster, view: &MembersView) -> Option<Warning> {
    let namespace = cluster.metadata.namespace.as_ref()?;
    serving::group_of(view, Requester::Client(namespace)).filter(|name| *name == group.group_name())?;

    let has_application = cluster.spec.template.as_ref()?.0["spec"]["containers"][0].is_object();
    let of_members =
        serving::group_of(view, Requester::Cluster).filter(|name| has_application && *name != group.group_name())?;

    let message = format!(
        "the client sidecars of `{namespace}` use this group, and the application in the Cluster's pods uses `{of_members}`, so each elects its own leaders: remove `default` from the rule, and move the namespace to `{of_members}`"
    );
    Some((Reason::MembersUseOtherDefault, message))
}

fn not_admitted(group: &PartitionGroup, cluster: &Cluster) -> Option<Warning> {
    let owner = Owner::from(&cluster.metadata);
    let granting = group.spec.clients.iter().flatten().filter(|rule| rule.access != Access::None);
    let mut missing: BTreeSet<String> = granting.map(|rule| rule.namespace.clone()).collect();
    missing.retain(|namespace| !issue::is_allowed(&owner, &cluster.spec.clients.namespaces, namespace));
    let listed = condition::list_some(missing, ", ")?;

    let message = format!(
        "spec.clients names namespaces whose pods get no sidecar ({listed}): add them to spec.clients.namespaces of the Cluster `{}`",
        owner.name
    );
    Some((Reason::NamespaceNotAdmitted, message))
}
