//! Decides when the members get a PartitionGroup's client rules and quota.
//!
//! The members record them apart from the group, and before it is created or restored. So a group is never open by
//! accident, and no other pending change of the spec delays a withdrawal.

use coterie_core::config::{CONSENSUS_GROUP, DATA_GRID_GROUP};
use coterie_core::serving::{self, DefaultRecords as _, Requester};
use coterie_core::tenancy::{Access, ClientRule, Quota, RuleProblem, Tenancy};
use coterie_core::version;
use coterie_crds::PartitionGroup;
use coterie_crds::reason::Reason;
use coterie_crds::tenancy::{self as spec, MEMORY_QUOTA_BYTES_MIN};

use crate::cluster::ValidatedCluster;
use crate::members::{AdminOutcome, MembersView};
use crate::{names, quantity};

/// Why the members do not have the rules of the spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RulesObstacle {
    /// The reason of the condition Ready.
    pub reason: Reason,
    /// The cause and the fix.
    pub message: String,
}

impl RulesObstacle {
    fn new(reason: Reason, cause: &str) -> Self {
        Self { reason, message: format!("spec.clients and spec.quota are not in effect: {cause}") }
    }

    /// Returns the obstacle after a request to move a namespace, unless that has succeeded.
    pub fn from_move(namespace: &str, outcome: &AdminOutcome) -> Option<Self> {
        let (AdminOutcome::RetryLater(cause) | AdminOutcome::Rejected(cause)) = outcome else { return None };
        Some(Self { reason: Reason::DefaultHeld, message: format!("the move of `{namespace}` waits: {cause}") })
    }

    /// Returns the obstacle after a request to record the rules, unless that has succeeded.
    pub fn from_outcome(outcome: &AdminOutcome) -> Option<Self> {
        match outcome {
            AdminOutcome::Done => None,
            AdminOutcome::RetryLater(cause) => Some(Self::new(Reason::ChangeWaits, cause)),
            AdminOutcome::Rejected(cause) => Some(Self::new(Reason::Refused, cause)),
        }
    }
}

/// Returns whether the object says anything about rules or a quota.
pub fn are_declared(group: &PartitionGroup) -> bool {
    group.spec.clients.is_some() || group.spec.quota.is_some() || may_open(group)
}

fn may_open(group: &PartitionGroup) -> bool {
    names::is_confirmed(&group.metadata, names::OPEN_ANNOTATION)
}

/// A rule that gives the client sidecars of the Cluster's namespace another default than the members' application has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SplitDefault {
    /// What the group reports.
    pub obstacle: RulesObstacle,
    /// Whether the members have the rule already. The group's other rules are then maintained, so that a withdrawal works.
    pub is_recorded: bool,
}

/// Finds the rule by which a name would have one leader among the members' pods, and another among the client pods.
pub fn split_default(group: &PartitionGroup, cluster: &ValidatedCluster, view: &MembersView) -> Option<SplitDefault> {
    let (name, namespace) = (group.group_name(), &cluster.namespace);
    let is_wanted = group.spec.clients.iter().flatten().any(|rule| rule.is_default && rule.namespace == *namespace);
    if !is_wanted || !cluster.has_application() {
        return None;
    }

    // The members record the default of their file a moment after they have formed the cluster.
    let of_spec = cluster.default_group.as_ref().map(|default| default.name.as_str());
    let of_profile = cluster.consensus.then_some(CONSENSUS_GROUP).or(cluster.data_grid.then_some(DATA_GRID_GROUP));
    let only_group = || serving::group_of(view, Requester::Cluster).map(String::as_str);
    let of_members = view.default_group().or(of_spec).or(of_profile).or_else(only_group).filter(|it| *it != name)?;

    let message = format!(
        "spec.clients makes this group the default of the client sidecars in `{namespace}`, but the application in the Cluster's pods uses `{of_members}`, so a name could have two leaders: remove `default` from that rule, or set the Cluster's spec.defaultPartitionGroup to `{name}`"
    );
    Some(SplitDefault {
        obstacle: RulesObstacle { reason: Reason::InvalidSpec, message },
        is_recorded: view.default_by_rule(namespace).is_some_and(|recorded| recorded == name),
    })
}

/// Returns the rules to record, or `None` if the members need no change.
///
/// # Errors
/// Why the members cannot get them. Their rules stay as they are.
pub fn change(group: &PartitionGroup, view: &MembersView) -> Result<Option<Tenancy>, RulesObstacle> {
    let wanted = validate(group).map_err(|problems| RulesObstacle::new(Reason::InvalidSpec, &problems.join("; ")))?;
    let recorded = view.tenancy(group.group_name()).cloned().unwrap_or_default();
    if wanted == recorded {
        return Ok(None);
    }
    if !view.knows_members() {
        return Err(RulesObstacle::new(Reason::ChangeWaits, "the leader of the management group does not respond"));
    }

    // A template that renders no rule drops the field, and so does a manifest that is older than a backup.
    if wanted.clients.is_none() && recorded.clients.is_some() && !may_open(group) {
        let cause = format!(
            "spec.clients is missing, and the group keeps its rules: restore the field, set it to [] to admit nobody, or admit everyone with the annotation `{}: \"true\"`",
            names::OPEN_ANNOTATION
        );
        return Err(RulesObstacle::new(Reason::InvalidSpec, &cause));
    }

    Ok(Some(wanted))
}

/// Returns whether to declare the group open to every tenant, or `None` if the members need no change.
pub fn open_change(group: &PartitionGroup, view: &MembersView) -> Option<bool> {
    let wanted = group.spec.clients.is_none() && may_open(group);
    (view.machine_version()? >= version::ADMISSION && view.is_open(group.group_name()) != wanted).then_some(wanted)
}

fn validate(group: &PartitionGroup) -> Result<Tenancy, Vec<String>> {
    let mut problems = Vec::new();
    let spec::Quota { memory, names, client_sidecars } = group.spec.quota.clone().unwrap_or_default();
    let memory_bytes = memory.and_then(|amount| {
        let bytes = quantity::bytes(&amount).filter(|bytes| *bytes >= MEMORY_QUOTA_BYTES_MIN);
        if bytes.is_none() {
            problems.push(format!(
                "spec.quota.memory is {amount}: write it like 32Mi or 1Gi; a number without a unit means bytes"
            ));
        }
        bytes
    });
    let count = |number: i32| u32::try_from(number).unwrap_or_default();
    let quota = Quota { memory_bytes, names: names.map(count), client_sidecars: client_sidecars.map(count) };

    let clients = group.spec.clients.as_ref().map(|rules| rules.iter().map(client_rule).collect());
    let tenancy = Tenancy { clients, quota };
    for RuleProblem { field, cause, fix } in tenancy.problems() {
        problems.push(format!("spec.{field}: {cause}; {fix}"));
    }
    if problems.is_empty() { Ok(tenancy) } else { Err(problems) }
}

fn client_rule(rule: &spec::ClientRule) -> ClientRule {
    let spec::ClientRule { namespace, service_accounts, access, is_default } = rule.clone();
    let access = match access {
        spec::Access::None => Access::None,
        spec::Access::Read => Access::Read,
        spec::Access::Use => Access::Use,
        spec::Access::Administer => Access::Administer,
    };
    ClientRule { namespace, service_accounts: service_accounts.unwrap_or_default(), access, is_default }
}
