//! Creates and deletes partition groups.

use coterie_core::command::{RegistryOp, Reply};
use coterie_core::config::{PartitionGroup, mode_label, protocol_label};
use coterie_core::placement::{self, Candidate};
use coterie_core::registry::PartitionGroupRecord;
use coterie_core::{ErrorCode, PartitionGroupName, Rejection};

use super::declared_rules::Declarations;
use super::parts::LocalSidecar;
use crate::base::deadline::Deadline;
use crate::routing::cluster_view::{ClusterView, RegistryView};
use crate::routing::router::Router;

/// Returns the reason if the cluster must have no partition groups but those of a backup.
pub(crate) fn awaited_restore(sidecar: &LocalSidecar, view: &RegistryView) -> Option<&'static str> {
    if view.registry.restoring.is_some() {
        return Some("a restore has not finished; if it has failed, run `coterie restore` again");
    }
    (sidecar.config.awaits_restore && view.is_new()).then_some("the cluster waits for a backup; run `coterie restore`")
}

impl Declarations {
    /// Returns a configured partition group that has not been created yet.
    pub(crate) fn uncreated<'a>(&'a self, view: &RegistryView) -> Option<&'a PartitionGroupName> {
        let seen = self.seen_groups();
        let is_uncreated = |name: &&PartitionGroupName| {
            !view.registry.partition_groups.contains_key(*name) && seen.get(*name) != Some(&view.history())
        };
        self.sidecar.config.partition_groups.keys().find(is_uncreated)
    }

    /// Creates each configured partition group once all its members are registered, and its rules are recorded.
    pub(super) async fn declare_partition_groups(&self) {
        Box::pin(self.record_file()).await;
        let Ok(view) = self.router.cluster_view().view() else { return };
        if awaited_restore(&self.sidecar, &view).is_some() {
            return;
        }
        let history = view.history();
        let mut declared: Vec<_> = self.sidecar.config.partition_groups.iter().collect();
        // The default comes first: until it is recorded, a sidecar without a configured default uses the only existing
        // group.
        declared.sort_by_key(|(name, _)| Some(*name) != self.sidecar.config.default_partition_group.as_ref());
        for (name, group) in declared {
            if let Some(recorded) = view.registry.partition_groups.get(name) {
                if self.seen_groups().insert(name.clone(), history).is_none()
                    && let Some(problem) = describe_conflict(name, group, recorded, "cluster")
                {
                    tracing::error!("{problem}");
                }
                continue;
            }
            if self.seen_groups().get(name) == Some(&history) || self.pending(&view, name).is_some() {
                continue;
            }
            let candidates: Option<Vec<Candidate>> =
                group.members.iter().map(|member| view.registry.members.get(member).map(Candidate::from)).collect();
            let Some(candidates) = candidates else { continue };
            // The default of `min-in-sync` depends on the versions of all voters, which a new cluster learns as they register.
            let mut voters = self.sidecar.config.management.iter().flat_map(|management| &management.members);
            let is_new = !view.is_serving();
            if group.partitions.is_none() && is_new && !voters.all(|voter| view.registry.members.contains_key(voter)) {
                continue;
            }
            let supported = view.registry.members.values().map(|member| member.machine_version).min();
            let supported = supported.unwrap_or_default().max(view.machine_version);
            let count = group.partitions_to_create();
            let partitions = match placement::place(count, group.replicas, &candidates) {
                Ok(partitions) => partitions,
                Err(rejection) => {
                    tracing::warn!(partition_group = %name, reason = %rejection.message, "partition group not created, placement failed");
                    continue;
                }
            };
            let record = PartitionGroupRecord {
                name: name.clone(),
                protocol: group.protocol,
                partitions,
                replicas: group.replicas,
                members: if group.is_pinned { group.members.clone() } else { Vec::new() },
                is_asynchronous: group.is_asynchronous,
                extra_sets: Vec::new(),
                min_in_sync: group.min_in_sync_to_create(supported),
                generation: 0,
            };
            let deadline = self.router.request_deadline();
            match create_partition_group(&self.sidecar, &self.router, record, deadline).await {
                Ok(_) => {
                    self.seen_groups().insert(name.clone(), history);
                    tracing::info!(partition_group = %name, "partition group created");
                }
                Err(rejection) => {
                    tracing::warn!(partition_group = %name, reason = %rejection.message, "partition group creation failed")
                }
            }
        }
    }
}

/// Describes the first partition group whose configuration here conflicts with the cluster's. The cluster's stays in
/// force.
pub(crate) fn conflict(sidecar: &LocalSidecar, cluster_view: &ClusterView) -> Option<String> {
    let view = cluster_view.view().ok()?;
    let mut declared = sidecar.config.partition_groups.iter();
    declared
        .find_map(|(name, group)| describe_conflict(name, group, view.registry.partition_groups.get(name)?, "cluster"))
}

/// Describes a conflict with the record that `owner` has. The number and placement of replicas are not compared, because
/// they change while the cluster runs.
pub(super) fn describe_conflict(
    name: &PartitionGroupName,
    declared: &PartitionGroup,
    recorded: &PartitionGroupRecord,
    owner: &str,
) -> Option<String> {
    let partitions = recorded.partitions_per_set().to_string();
    let both = [
        ("type", [declared.protocol, recorded.protocol].map(|it| protocol_label(it).to_owned())),
        ("partitions", [declared.partitions.map_or_else(|| partitions.clone(), |it| it.to_string()), partitions]),
        (
            "min-in-sync",
            [declared.min_in_sync.unwrap_or(recorded.min_in_sync), recorded.min_in_sync].map(|it| it.to_string()),
        ),
        ("replication", [declared.is_asynchronous, recorded.is_asynchronous].map(|it| mode_label(it).to_owned())),
    ];
    let (key, [configured, is]) = both.into_iter().find(|(_, [configured, is])| configured != is)?;
    let own_key = if key == "partitions" && declared.is_of_profile { "profile-partitions" } else { key };
    Some(format!(
        "this member's file has `{own_key}: {configured}` for the partition group `{name}`, which exists with `{key}: {is}`: \
         use the {owner}'s value, or give the group another name"
    ))
}

/// Creates a partition group.
pub(crate) async fn create_partition_group(
    sidecar: &LocalSidecar,
    router: &Router,
    record: PartitionGroupRecord,
    deadline: Deadline,
) -> Result<PartitionGroupRecord, Rejection> {
    if let Some(reason) = awaited_restore(sidecar, &*router.cluster_view().view()?) {
        return Err(Rejection::new(ErrorCode::Overloaded, reason));
    }
    super::default_group::pin(sidecar, router, &record.name, deadline).await?;
    match router.write_registry(RegistryOp::CreatePartitionGroup(record), deadline).await? {
        (_, Reply::PartitionGroup(record)) => Ok(*record),
        _ => Err(Rejection::new(ErrorCode::Internal, "unexpected reply to the creation of a partition group")),
    }
}

/// Deletes a partition group. Without `force` it must be empty.
pub(crate) async fn delete_partition_group(
    router: &Router,
    name: PartitionGroupName,
    force: bool,
    deadline: Deadline,
) -> Result<(), Rejection> {
    if !force {
        router.reserve_all_locks(&name, deadline).await?;
    }
    router.write_registry(RegistryOp::DeletePartitionGroup { name, force }, deadline).await.map(drop)
}
