//! Validates a PartitionGroup and decides what to do for it.

use coterie_core::config::{CONSENSUS_GROUP, DATA_GRID_GROUP, PARTITIONS_DEFAULT};
use coterie_crds::cluster::{Cluster, Profile};
use coterie_crds::cluster_ref::ClusterRef;
use coterie_crds::partition_group::{
    DEDICATED_MEMBERS_MAX, Dedicated, DeletionPolicy, PartitionGroup, PartitionGroupSpec, Protocol, RaftOptions,
    Replication,
};

use super::rules::{self, RulesObstacle};
use crate::apply_result::ApplyResult;
use crate::cluster::hibernation;
use crate::cluster::observed::ObservedState;
use crate::cluster::validate::{ValidatedCluster, check_storage};
use crate::members::{self, GroupSpec, MembersView, SYSTEM};
use crate::{condition, names};

/// What to do for a PartitionGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The spec is invalid. Holds the cause and the fix.
    Invalid(String),
    /// Another PartitionGroup, or the Cluster's profile, has the name.
    NameConflict(String),
    /// The Cluster does not exist.
    ClusterNotFound(String),
    /// The Cluster cannot accept the group at the moment.
    ClusterNotReady(String),
    /// The Cluster is hibernated. Holds the cause and the fix.
    Hibernated(String),
    /// The group must be created or updated.
    Apply(GroupSpec),
    /// The group exists and matches the spec.
    Settled(GroupSpec),
    /// The group waits for its dedicated pods. Holds the cause.
    WaitForPods(String),
    /// The members lack the client rules or the quota of the spec, so the group is neither created nor changed.
    WaitForRules(RulesObstacle),
    /// The group must be deleted.
    Delete {
        /// The group's name in the Cluster.
        name: String,
        /// Whether to delete the group even if it holds primitives.
        force: bool,
    },
    /// The object is being deleted, but the members are unreachable.
    DeleteLater(String),
    /// The object is being deleted and no Cluster has the group, so the finalizer is removed.
    RemoveFinalizer,
}

impl Decision {
    /// Returns whether the group's dedicated pods, if it has any, are maintained.
    pub fn has_pods(&self) -> bool {
        !matches!(self, Self::Invalid(_) | Self::NameConflict(_) | Self::ClusterNotFound(_) | Self::RemoveFinalizer)
    }

    /// Returns whether the group's client rules and quota are maintained. A withdrawal must also work while another
    /// field is invalid, or while the group's data blocks its deletion.
    pub fn has_rules(&self) -> bool {
        matches!(self, Self::Apply(_) | Self::Settled(_) | Self::Invalid(_) | Self::Delete { force: false, .. })
    }

    /// Replaces `Apply` and `Settled` with `WaitForRules` if there is an obstacle.
    pub fn or_wait_for_rules(self, obstacle: Option<RulesObstacle>) -> Self {
        match (self, obstacle) {
            (Self::Apply(_) | Self::Settled(_), Some(obstacle)) => Self::WaitForRules(obstacle),
            (Self::Invalid(cause), Some(obstacle)) => Self::Invalid(format!("{cause}; {}", obstacle.message)),
            (Self::ClusterNotReady(cause), Some(obstacle)) => {
                Self::ClusterNotReady(format!("{cause}; {}", obstacle.message))
            }
            (decision, _) => decision,
        }
    }

    /// Holds back what needs a valid spec of the Cluster: placing partitions, and maintaining dedicated pods.
    pub fn with_invalid_cluster(self, group: &PartitionGroup) -> Self {
        let cause = format!(
            "the spec of the Cluster `{}` is invalid, so only spec.clients and spec.quota of existing groups are applied: correct the Cluster",
            group.spec.cluster_ref.name
        );
        match (self, group.spec.dedicated.is_some()) {
            (Self::Apply(_), _) | (Self::Settled(_), true) => Self::ClusterNotReady(cause),
            (Self::Delete { .. }, true) => Self::DeleteLater(cause),
            (decision, _) => decision,
        }
    }

    /// Holds `Apply` back while the Cluster awaits a restore, which may bring the group.
    pub fn or_wait_for_restore(self, view: &MembersView) -> Self {
        match self {
            Self::Apply(_) if view.awaits_restore() == Some(true) => {
                Self::ClusterNotReady("the Cluster waits for its backup to be restored".to_owned())
            }
            decision => decision,
        }
    }

    /// Replaces `Apply` and `Settled` with `WaitForPods` if there is a reason to wait.
    pub fn or_wait_for_pods(self, cause: Option<String>) -> Self {
        match (self, cause) {
            (Self::Apply(_) | Self::Settled(_), Some(cause)) => Self::WaitForPods(cause),
            (decision, _) => decision,
        }
    }
}

/// Decides what to do for `group`. `siblings` are the PartitionGroups of its namespace, with or without `group`.
/// `cluster` is the Cluster that it refers to, and `view` holds the reports of that Cluster's members.
pub fn decide(
    group: &PartitionGroup,
    siblings: &[PartitionGroup],
    cluster: Option<&Cluster>,
    view: &MembersView,
) -> Decision {
    let is_deleted = group.metadata.deletion_timestamp.is_some();
    let PartitionGroupSpec { cluster_ref: ClusterRef { name: cluster_name }, deletion_policy, .. } = &group.spec;
    let conflict = conflict(group, siblings, cluster);
    match (is_deleted, conflict, cluster) {
        // This object never created a group. The data under its name, if any, belongs to another object.
        (true, Some(_), _) | (true, _, None) => Decision::RemoveFinalizer,
        (true, None, Some(cluster)) if cluster.metadata.deletion_timestamp.is_some() => Decision::RemoveFinalizer,
        (true, None, Some(cluster)) if profile(group, cluster).is_some() => Decision::RemoveFinalizer,
        (true, None, Some(cluster)) if hibernation::is_in_effect(cluster) => {
            Decision::DeleteLater(hibernated(cluster_name))
        }
        (true, None, Some(_)) => delete(group.group_name(), *deletion_policy, group.spec.dedicated.is_some(), view),
        (false, _, None) => Decision::ClusterNotFound(format!(
            "there is no Cluster `{cluster_name}` in this namespace; create it, or recreate the PartitionGroup with another spec.clusterRef"
        )),
        (false, Some(cause), Some(_)) => Decision::NameConflict(cause),
        (false, None, Some(cluster)) => apply(group, cluster, view),
    }
}

/// Decides for a `group` whose Cluster this version cannot parse. It waits, and keeps its finalizer because its data
/// may exist.
pub fn decide_unreadable(group: &PartitionGroup, cause: &str) -> Decision {
    let cluster_name = &group.spec.cluster_ref.name;
    let cause =
        format!("this version of the operator cannot read the Cluster `{cluster_name}` ({cause}); correct that field");
    if group.metadata.deletion_timestamp.is_some() {
        Decision::DeleteLater(cause)
    } else {
        Decision::ClusterNotReady(cause)
    }
}

/// Like [`Decision::has_rules`], for a `group` whose Cluster this version cannot parse.
pub fn has_rules_without_cluster(group: &PartitionGroup, siblings: &[PartitionGroup]) -> bool {
    rules::are_declared(group) && conflict(group, siblings, None).is_none()
}

/// Returns whether a group's rules are maintained while its Cluster's spec is invalid. A new group cannot be created then,
/// and its rules would give running pods a default that does not exist.
pub fn has_rules_in_invalid_cluster(group: &PartitionGroup, view: &MembersView) -> bool {
    view.group(group.group_name()).is_some() || view.tenancy(group.group_name()).is_some()
}

fn hibernated(cluster_name: &str) -> String {
    format!("the Cluster `{cluster_name}` is hibernated: set its spec.hibernated to false")
}

fn delete(name: &str, policy: DeletionPolicy, has_pods: bool, view: &MembersView) -> Decision {
    if !view.has_management_quorum() {
        return Decision::DeleteLater("the Cluster's management group is unavailable".to_owned());
    }
    // Dedicated pods and rules can exist without the group.
    if view.group(name).is_none() && view.tenancy(name).is_none() && !has_pods {
        return Decision::RemoveFinalizer;
    }
    let force = match policy {
        DeletionPolicy::Retain => false,
        DeletionPolicy::Delete => true,
    };
    Decision::Delete { name: name.to_owned(), force }
}

fn apply(group: &PartitionGroup, cluster: &Cluster, view: &MembersView) -> Decision {
    let validated = match profile(group, cluster) {
        Some(profile) => validate_for_profile(group, profile).map(|()| None),
        None => validate(group, cluster, view).map(Some),
    };
    let wanted = match validated {
        Ok(wanted) => wanted,
        Err(problems) => return Decision::Invalid(problems.join("; ")),
    };
    let cluster_name = &group.spec.cluster_ref.name;
    if cluster.metadata.deletion_timestamp.is_some() {
        return Decision::ClusterNotReady(format!("the Cluster `{cluster_name}` is being deleted"));
    }
    if hibernation::is_in_effect(cluster) {
        return Decision::Hibernated(hibernated(cluster_name));
    }
    if !view.has_management_quorum() {
        return Decision::ClusterNotReady(format!(
            "the Cluster `{cluster_name}` has no management group with a quorum; see `kubectl describe cluster.coterie.dev {cluster_name}`"
        ));
    }
    let Some(wanted) = wanted else {
        // The Cluster maintains a profile's group, and this object only its rules.
        let known = view.group(group.group_name()).map(|known| known.spec.clone());
        return Decision::Settled(known.unwrap_or_default());
    };
    match view.group(&wanted.name) {
        Some(known) if known.spec == wanted && known.state != "deleting" => Decision::Settled(wanted),
        _ => Decision::Apply(wanted),
    }
}

/// The prefix of the message of [`pod_wait_reason`] when a step has failed.
pub const NOT_APPLIED: &str = "the dedicated pods cannot be brought to the spec";

/// Returns why a partition group must wait for its dedicated pods, or `None` if they are in place. A new group needs a
/// running process on each pod, because the registry's records may be from earlier pods of the same names.
pub fn pod_wait_reason(
    pods: &ValidatedCluster,
    observed: &ObservedState,
    apply_result: &ApplyResult,
) -> Option<String> {
    let ObservedState { pods: existing, view, .. } = observed;
    let exists = pods.dedicated.as_ref().is_some_and(|dedicated| view.group(&dedicated.group).is_some());
    let runs = |pod: &String| view.is_running(pod) && existing.get(pod).is_some_and(|state| !state.is_terminating);
    let has_joined = |pod: &String| match view.is_retired(pod) {
        Some(is_retired) => !is_retired && (exists || runs(pod)),
        // A missing report is no evidence that an existing group has lost the member.
        None => exists && !view.knows_members(),
    };
    let missing = (0..pods.replicas).map(|index| pods.pod(index)).filter(|pod| !has_joined(pod));
    let refused = view.refused();
    let each = missing.map(|pod| {
        let problem = existing.get(&pod).and_then(|state| Some(state.problem.as_ref()?.message.as_str()));
        match refused.get(pod.as_str()).copied().or(problem) {
            Some(cause) => format!("{pod} ({cause})"),
            None => pod,
        }
    });
    let listed = condition::list_all(each, ", ");
    let missing = listed.map(|listed| format!("dedicated pods have not joined the Cluster yet: {listed}"));
    let cause = match apply_result {
        ApplyResult::Complete => None,
        ApplyResult::Paused => missing.as_ref().map(|_| "the Cluster is paused"),
        ApplyResult::NameTaken(cause)
        | ApplyResult::NameNotFreeYet(cause)
        | ApplyResult::AuthorityUnusable(cause)
        | ApplyResult::Rejected(cause)
        | ApplyResult::DefaultGroupRejected(cause)
        | ApplyResult::Failed(cause)
        | ApplyResult::ResizeRejected(cause) => Some(cause.as_str()),
    };
    let cause = cause.map(|cause| format!("{NOT_APPLIED}: {cause}"));
    condition::list_all(cause.into_iter().chain(missing), "; ")
}

fn validate(group: &PartitionGroup, cluster: &Cluster, view: &MembersView) -> Result<GroupSpec, Vec<String>> {
    let mut problems = Vec::new();
    let PartitionGroupSpec {
        cluster_ref: _,
        name: _,
        type_,
        partitions,
        replicas,
        raft,
        primary_backup,
        dedicated,
        clients: _,
        quota: _,
        deletion_policy: _,
    } = &group.spec;
    let protocol = match type_ {
        Protocol::Raft => members::RAFT,
        Protocol::PrimaryBackup => members::PRIMARY_BACKUP,
    };
    let name = group.group_name();
    if name == SYSTEM || name.is_empty() {
        problems.push(
            "the name `system` is reserved for the management group: choose another metadata.name or spec.name"
                .to_owned(),
        );
    }
    if name.len() > 63 {
        problems.push("the name must have at most 63 characters: set spec.name".to_owned());
    }
    let within = |number: i32, maximum: u32| u32::try_from(number).ok().filter(|number| (1..=maximum).contains(number));
    let data_members = dedicated.as_ref().map_or(cluster.spec.current_data_members(), |dedicated| dedicated.members);
    let data_members = u32::try_from(data_members).unwrap_or(1);
    if let Some(partitions) = partitions.filter(|count| within(*count, 128).is_none()) {
        problems.push(format!("spec.partitions is {partitions}: it must be from 1 to 128"));
    }
    // The API server's rule sees no change when the field is added.
    let existing = view.group(name).filter(|known| known.state != "deleting").map(|known| known.spec.partitions);
    if let Some((wanted, existing)) = partitions.zip(existing).filter(|(wanted, is)| u32::try_from(*wanted) != Ok(*is))
    {
        problems.push(format!("spec.partitions is {wanted}, but the group has {existing}, which is immutable: remove the field, or make a new PartitionGroup"));
    }
    if within(*replicas, data_members).is_none() {
        let (owner, fix) = match dedicated {
            Some(_) => ("the PartitionGroup", "raise spec.dedicated.members"),
            None => ("the Cluster", "scale the Cluster up"),
        };
        problems.push(format!("spec.replicas is {replicas}, but {owner} has {data_members} members that store data: set it to {data_members} at most, or {fix}"));
    }
    let min_in_sync = min_in_sync(group, view, &mut problems);
    let RaftOptions { members } = raft.clone().unwrap_or_default();
    let mut members = members.unwrap_or_default();
    let cluster_name = cluster.metadata.name.as_deref().unwrap_or_default();
    for member in &members {
        if names::index(cluster_name, member).is_none_or(|index| index >= data_members) {
            problems.push(format!("spec.raft.members: `{member}` is not a data member of the Cluster: those are {cluster_name}-0 to {cluster_name}-{}", data_members.saturating_sub(1)));
        }
    }
    if let Some(Dedicated { members: count, storage, resources: _ }) = dedicated {
        check_storage("spec.dedicated.storage", storage, &mut problems);
        if within(*count, DEDICATED_MEMBERS_MAX).is_none() {
            problems.push(format!("spec.dedicated.members is {count}: it must be from 1 to {DEDICATED_MEMBERS_MAX}"));
        }
        let set = names::dedicated(cluster_name, name);
        if set.len() > names::SET_BYTES_MAX {
            problems.push(format!(
                "the dedicated pods would be named after `{set}`, which has more than {} characters: recreate the PartitionGroup with a shorter spec.name",
                names::SET_BYTES_MAX
            ));
        }
        members = (0..data_members.min(DEDICATED_MEMBERS_MAX)).map(|index| names::pod(&set, index)).collect();
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    let count = |number: i32| u32::try_from(number).unwrap_or(1);
    Ok(GroupSpec {
        name: name.to_owned(),
        protocol: protocol.to_owned(),
        partitions: partitions.map_or(existing.unwrap_or(PARTITIONS_DEFAULT), count),
        replicas: count(*replicas),
        members,
        min_in_sync,
        is_asynchronous: primary_backup.as_ref().is_some_and(|it| it.replication == Replication::Asynchronous),
    })
}

/// Returns how many copies a write needs: the spec's number, or else the existing group's. 0 leaves it to the members.
fn min_in_sync(group: &PartitionGroup, view: &MembersView, problems: &mut Vec<String>) -> u32 {
    let PartitionGroupSpec { type_, replicas, primary_backup, .. } = &group.spec;
    if *type_ == Protocol::Raft {
        return 1;
    }

    let wanted = primary_backup.as_ref().and_then(|options| options.min_in_sync).map(i32::unsigned_abs);
    let known = view.group(group.group_name()).filter(|known| known.state != "deleting");
    let Some(existing) = known.map(|known| known.spec.min_in_sync).filter(|existing| *existing > 0) else {
        return wanted.unwrap_or(0);
    };

    // The API server's rules see nothing of a number that the spec did not have.
    if let Some(wanted) = wanted.filter(|wanted| *wanted != existing) {
        problems.push(format!("spec.primaryBackup.minInSync is {wanted}, but the group has {existing}, which is immutable: remove the field, or make a new PartitionGroup"));
    } else if replicas.unsigned_abs() < existing {
        problems.push(format!("spec.replicas is {replicas}, but the group's writes need {existing} copies (spec.primaryBackup.minInSync), which is immutable: raise it, or make a new PartitionGroup"));
    }
    existing
}

/// Returns the Cluster's profile whose partition group has the name of `group`.
fn profile(group: &PartitionGroup, cluster: &Cluster) -> Option<Profile> {
    let profile = match group.group_name() {
        CONSENSUS_GROUP => Profile::Consensus,
        DATA_GRID_GROUP => Profile::DataGrid,
        _ => return None,
    };
    cluster.spec.profiles.contains(&profile).then_some(profile)
}

/// Checks that an object with the rules of a profile's group does not describe another group.
fn validate_for_profile(group: &PartitionGroup, profile: Profile) -> Result<(), Vec<String>> {
    let PartitionGroupSpec { type_, partitions, raft, primary_backup, dedicated, .. } = &group.spec;
    let protocol = if profile == Profile::Consensus { Protocol::Raft } else { Protocol::PrimaryBackup };
    if *type_ == protocol && matches!((partitions, raft, primary_backup, dedicated), (None, None, None, None)) {
        return Ok(());
    }
    Err(vec![format!(
        "`{}` is the group of the Cluster's profile {profile:?}: recreate the PartitionGroup with only clusterRef, `type: {protocol:?}`, clients and quota, or with another name",
        group.group_name()
    )])
}

/// Returns why `group` cannot have its name: the Cluster's profile or an older PartitionGroup has it. A PartitionGroup
/// that is being deleted keeps its name until it is gone.
fn conflict(group: &PartitionGroup, siblings: &[PartitionGroup], cluster: Option<&Cluster>) -> Option<String> {
    let name = group.group_name();
    let cluster_name = &group.spec.cluster_ref.name;
    if let Some(profile) = cluster.and_then(|cluster| profile(group, cluster)).filter(|_| !rules::are_declared(group)) {
        return Some(format!(
            "the Cluster `{cluster_name}` has a partition group `{name}` from its profile {profile:?}; choose another spec.name, set spec.clients or spec.quota to limit that group, or open it to all pods with the annotation `{}: \"true\"`",
            names::OPEN_ANNOTATION
        ));
    }
    let age = |group: &PartitionGroup| {
        (group.metadata.creation_timestamp.as_ref().map(|time| time.0), group.metadata.uid.clone())
    };
    let is_same = |other: &&PartitionGroup| {
        other.metadata.uid != group.metadata.uid
            && other.spec.cluster_ref.name == *cluster_name
            && other.group_name() == name
    };
    let older =
        siblings.iter().filter(is_same).filter(|other| age(other) < age(group)).min_by_key(|other| age(other))?;
    let other = older.metadata.name.as_deref().unwrap_or_default();
    Some(format!(
        "the PartitionGroup `{other}` is older and has the name `{name}` in the Cluster `{cluster_name}`; delete one of the two, or recreate this one with another spec.name"
    ))
}
