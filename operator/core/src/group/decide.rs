//! Steps "validate" and "plan" of the PartitionGroup's controller: what is to be done for one of them.

use coterie_core::config::{CONSENSUS_GROUP, GRID_GROUP};
use coterie_crds::cluster::{Cluster, Profile};
use coterie_crds::partition_group::{
    ClusterRef, DEDICATED_MEMBERS_MAX, Dedicated, DeletionPolicy, PartitionGroup, PartitionGroupSpec, Protocol,
    RaftOptions, Replication,
};

use crate::cluster::status::Applied;
use crate::cluster::validate::check_storage;
use crate::cluster::{Observed, Validated};
use crate::members::{self, SYSTEM, View};
use crate::names;

/// What is asked of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// By which name applications address it.
    pub name: String,
    /// Its protocol, as members call it.
    pub protocol: String,
    /// How many partitions.
    pub partitions: u32,
    /// How many replicas of each.
    pub replicas: u32,
    /// Among which members; empty: all that keep data.
    pub members: Vec<String>,
    /// How many of them must have a write, where they are in memory.
    pub min_in_sync: u32,
    /// Whether a primary acknowledges what its backups do not have yet.
    pub is_asynchronous: bool,
}

/// What is to be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The spec cannot be followed: why, and the fix.
    Invalid(String),
    /// Another PartitionGroup, or the Cluster's profile, has the name.
    NameConflict(String),
    /// There is no such Cluster.
    ClusterNotFound(String),
    /// The Cluster cannot take it now.
    ClusterNotReady(String),
    /// It is to be made.
    Apply(Group),
    /// It is there.
    Settled(Group),
    /// It waits for pods of its own: why.
    Awaited(String),
    /// It is to be deleted, with its data if `force`.
    Delete {
        /// The name in the Cluster.
        name: String,
        /// Whether it may hold primitives.
        force: bool,
    },
    /// It is being deleted, but the members cannot be asked now.
    DeleteLater(String),
    /// It is being deleted, and there is nothing to delete in a Cluster: the finalizer goes.
    Release,
}

impl Decision {
    /// Whether the group keeps pods of its own meanwhile, if it has some.
    pub fn has_pods(&self) -> bool {
        !matches!(self, Self::Invalid(_) | Self::NameConflict(_) | Self::ClusterNotFound(_) | Self::Release)
    }

    /// What is to be done if the group has to wait for pods of its own.
    pub fn awaiting(self, why: Option<String>) -> Self {
        match (self, why) {
            (Self::Apply(_) | Self::Settled(_), Some(why)) => Self::Awaited(why),
            (decision, _) => decision,
        }
    }
}

/// The name by which applications address a PartitionGroup.
pub fn group_name(group: &PartitionGroup) -> &str {
    group.spec.name.as_deref().or(group.metadata.name.as_deref()).unwrap_or_default()
}

/// What is to be done for `group`. `siblings` are the PartitionGroups of its namespace, itself among them or not; `cluster`
/// is the one that it refers to; `view` is what that one's members say.
pub fn decide(group: &PartitionGroup, siblings: &[PartitionGroup], cluster: Option<&Cluster>, view: &View) -> Decision {
    let is_deleted = group.metadata.deletion_timestamp.is_some();
    let PartitionGroupSpec { cluster_ref: ClusterRef { name: cluster_name }, deletion_policy, .. } = &group.spec;
    let conflict = conflict(group, siblings, cluster);
    match (is_deleted, conflict, cluster) {
        // It was never made, so there is nothing to delete: least of all the data of the one that has the name.
        (true, Some(_), _) | (true, _, None) => Decision::Release,
        (true, None, Some(cluster)) if cluster.metadata.deletion_timestamp.is_some() => Decision::Release,
        (true, None, Some(_)) => delete(group_name(group), *deletion_policy, group.spec.dedicated.is_some(), view),
        (false, _, None) => Decision::ClusterNotFound(format!(
            "there is no Cluster `{cluster_name}` in this namespace; make it, or make the PartitionGroup again with another spec.clusterRef"
        )),
        (false, Some(why), Some(_)) => Decision::NameConflict(why),
        (false, None, Some(cluster)) => apply(group, cluster, view),
    }
}

/// What is to be done for `group` when there is a Cluster that this version cannot read: nothing, and above all it is not
/// released, since its data may be there.
pub fn decide_unread(group: &PartitionGroup, why: &str) -> Decision {
    let cluster_name = &group.spec.cluster_ref.name;
    let why =
        format!("this version of the operator cannot read the Cluster `{cluster_name}` ({why}); correct what it names");
    if group.metadata.deletion_timestamp.is_some() {
        Decision::DeleteLater(why)
    } else {
        Decision::ClusterNotReady(why)
    }
}

fn delete(name: &str, policy: DeletionPolicy, has_pods: bool, view: &View) -> Decision {
    if !view.is_managed() {
        return Decision::DeleteLater("the Cluster's management group cannot be asked now".to_owned());
    }
    // Pods of its own may be there without it.
    if view.group(name).is_none() && !has_pods {
        return Decision::Release;
    }
    let force = match policy {
        DeletionPolicy::Retain => false,
        DeletionPolicy::Delete => true,
    };
    Decision::Delete { name: name.to_owned(), force }
}

fn apply(group: &PartitionGroup, cluster: &Cluster, view: &View) -> Decision {
    let wanted = match validate(group, cluster) {
        Ok(wanted) => wanted,
        Err(problems) => return Decision::Invalid(problems.join("; ")),
    };
    let cluster_name = &group.spec.cluster_ref.name;
    if cluster.metadata.deletion_timestamp.is_some() {
        return Decision::ClusterNotReady(format!("the Cluster `{cluster_name}` is being deleted"));
    }
    if !view.is_managed() {
        return Decision::ClusterNotReady(format!(
            "the Cluster `{cluster_name}` has no management group with a quorum; see `kubectl describe cluster.coterie.dev {cluster_name}`"
        ));
    }
    match view.group(&wanted.name) {
        Some(known) if is_same(known, &wanted) && known.state != "deleting" => Decision::Settled(wanted),
        _ => Decision::Apply(wanted),
    }
}

/// How [`awaited`] begins when a step has failed.
pub const NOT_APPLIED: &str = "its own pods cannot be made as the spec says";

/// Why a partition group has to wait for pods of its own, or has others than it asks for; `None`: it has them. It is made once a process
/// runs on each: what is recorded may be of pods that it had before.
pub fn awaited(pods: &Validated, observed: &Observed, applied: &Applied) -> Option<String> {
    let Observed { pods: there, view, .. } = observed;
    let is_made = pods.dedicated.as_ref().is_some_and(|dedicated| view.group(&dedicated.group).is_some());
    let runs = |pod: &String| {
        let is_running = matches!(view.answer(pod), Some(Ok(answer)) if answer.state == "running");
        is_running && there.get(pod).is_some_and(|state| !state.is_terminating)
    };
    let is_there = |pod: &String| match view.is_retired(pod) {
        Some(is_retired) => !is_retired && (is_made || runs(pod)),
        // One that has not answered just now says nothing about what was there.
        None => is_made && !view.knows_members(),
    };
    let missing = (0..pods.replicas).map(|index| pods.pod(index)).filter(|pod| !is_there(pod));
    let refused = view.refused();
    let each = missing.map(|pod| {
        let trouble = there.get(&pod).and_then(|state| Some(state.problem.as_ref()?.message.as_str()));
        match refused.get(pod.as_str()).copied().or(trouble) {
            Some(why) => format!("{pod} ({why})"),
            None => pod,
        }
    });
    let each: Vec<String> = each.collect();
    let missing = (!each.is_empty()).then(|| format!("its own pods are not all members yet: {}", each.join(", ")));
    let why = match applied {
        Applied::All => None,
        Applied::Paused => missing.as_ref().map(|_| "the Cluster is paused"),
        Applied::Taken(why)
        | Applied::Leaving(why)
        | Applied::AuthorityUnusable(why)
        | Applied::Refused(why)
        | Applied::DefaultGroupRefused(why)
        | Applied::Failed(why)
        | Applied::ResizeRefused(why) => Some(why.as_str()),
    };
    let why = why.map(|why| format!("{NOT_APPLIED}: {why}"));
    let all: Vec<String> = why.into_iter().chain(missing).collect();
    (!all.is_empty()).then(|| all.join("; "))
}

fn is_same(known: &members::Group, wanted: &Group) -> bool {
    let members::Group { protocol, partitions, replicas, members, min_in_sync, is_asynchronous, .. } = known;
    (protocol, *partitions, *replicas, members, *min_in_sync, *is_asynchronous)
        == (
            &wanted.protocol,
            wanted.partitions,
            wanted.replicas,
            &wanted.members,
            wanted.min_in_sync,
            wanted.is_asynchronous,
        )
}

fn validate(group: &PartitionGroup, cluster: &Cluster) -> Result<Group, Vec<String>> {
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
        deletion_policy: _,
    } = &group.spec;
    let protocol = match type_ {
        Protocol::Raft => members::RAFT,
        Protocol::PrimaryBackup => members::PRIMARY_BACKUP,
    };
    let name = group_name(group);
    if name == SYSTEM || name.is_empty() {
        problems
            .push("the name `system` is the management group's: choose another metadata.name or spec.name".to_owned());
    }
    if name.len() > 63 {
        problems.push("the name must have at most 63 characters: set spec.name".to_owned());
    }
    let within = |number: i32, maximum: u32| u32::try_from(number).ok().filter(|number| (1..=maximum).contains(number));
    let keeping = dedicated.as_ref().map_or(cluster.spec.keeping_data(), |dedicated| dedicated.members);
    let keeping = u32::try_from(keeping).unwrap_or(1);
    if within(*partitions, 128).is_none() {
        problems.push(format!("spec.partitions is {partitions}: it must be from 1 to 128"));
    }
    if within(*replicas, keeping).is_none() {
        let (whose, fix) = match dedicated {
            Some(_) => ("the PartitionGroup", "raise spec.dedicated.members"),
            None => ("the Cluster", "scale the Cluster up"),
        };
        problems.push(format!("spec.replicas is {replicas}, but {whose} has {keeping} members that keep data: set it to {keeping} at most, or {fix}"));
    }
    let RaftOptions { members } = raft.clone().unwrap_or_default();
    let mut members = members.unwrap_or_default();
    let cluster_name = cluster.metadata.name.as_deref().unwrap_or_default();
    for member in &members {
        if names::index(cluster_name, member).is_none_or(|index| index >= keeping) {
            problems.push(format!("spec.raft.members: `{member}` is not a member of the Cluster that keeps data: those are {cluster_name}-0 to {cluster_name}-{}", keeping - 1));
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
                "its pods would be named after `{set}`, which has more than {} characters: make it again with a shorter spec.name",
                names::SET_BYTES_MAX
            ));
        }
        members = (0..keeping).map(|index| names::pod(&set, index)).collect();
    }
    if !problems.is_empty() {
        return Err(problems);
    }
    let count = |number: i32| u32::try_from(number).unwrap_or(1);
    Ok(Group {
        name: name.to_owned(),
        protocol: protocol.to_owned(),
        partitions: count(*partitions),
        replicas: count(*replicas),
        members,
        min_in_sync: primary_backup.as_ref().map_or(1, |options| count(options.min_in_sync)),
        is_asynchronous: primary_backup.as_ref().is_some_and(|it| it.replication == Replication::Asynchronous),
    })
}

/// Why `group` does not have its name: the Cluster's profile has it, or an older PartitionGroup. One that is being deleted
/// keeps its name until it is gone.
fn conflict(group: &PartitionGroup, siblings: &[PartitionGroup], cluster: Option<&Cluster>) -> Option<String> {
    let name = group_name(group);
    let cluster_name = &group.spec.cluster_ref.name;
    for (profile, made) in [(Profile::Consensus, CONSENSUS_GROUP), (Profile::DataGrid, GRID_GROUP)] {
        if name == made && cluster.is_some_and(|cluster| cluster.spec.profiles.contains(&profile)) {
            return Some(format!(
                "the Cluster `{cluster_name}` has a partition group `{name}` from its profile {profile:?}; choose another spec.name"
            ));
        }
    }
    let age = |group: &PartitionGroup| {
        (group.metadata.creation_timestamp.as_ref().map(|time| time.0), group.metadata.uid.clone())
    };
    let is_same = |other: &&PartitionGroup| {
        other.metadata.uid != group.metadata.uid
            && other.spec.cluster_ref.name == *cluster_name
            && group_name(other) == name
    };
    let older =
        siblings.iter().filter(is_same).filter(|other| age(other) < age(group)).min_by_key(|other| age(other))?;
    let other = older.metadata.name.as_deref().unwrap_or_default();
    Some(format!(
        "the PartitionGroup `{other}` is older and has the name `{name}` in the Cluster `{cluster_name}`; delete one of the two, or make this one again with another spec.name"
    ))
}
