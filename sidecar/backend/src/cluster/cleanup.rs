//! Deletes the stored data of partitions that moved away or were deleted.

use std::collections::BTreeSet;

use coterie_core::PartitionId;
use coterie_core::registry::ClusterRegistry;
use coterie_replication::{generation_of, storage_key};

use super::parts::{LocalSidecar, ReplicaHost};
use super::replicas::{has_data, is_unsure};
use super::staging::Staging;
use crate::routing::router::Router;
use crate::storage::{self, Storage};

/// Deletes the data of partitions that this member does not host. Returns false if the caller must retry.
///
/// A partition that moved away keeps its vote here, because it may move back. It may have moved back already, so this
/// reads the registry linearizably while the replica is closed. Data that a recovered registry cannot know about stays,
/// and so does that of an unfinished restore.
pub(super) async fn delete_unused_data(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    router: &Router,
    staging: &Staging,
    store: &Storage,
) -> bool {
    let Ok(view) = router.cluster_view().view() else { return true };
    let unused = |registry: &ClusterRegistry| {
        let keys = store.log.partitions();
        let (here, elsewhere) = storage_keys(sidecar, registry);
        let is_present = |key: &String| !elsewhere.contains(key) || has_data(store, key);
        let deleted = deleted_keys(registry);
        let is_obsolete = |key: &String| {
            elsewhere.contains(key)
                || deleted.contains(key)
                || generation_of(key).is_some_and(|generation| {
                    !registry.may_be_unrecorded(generation) && !staging.lock().holds(generation)
                })
        };
        let keys = keys.into_iter().filter(|key| !here.contains(key) && is_present(key) && is_obsolete(key));
        keys.map(|key| (elsewhere.contains(&key), key)).collect::<Vec<_>>()
    };
    if unused(&view.registry).is_empty() {
        return true;
    }
    let Ok(registry) = super::registry::read_linearizable(router).await else { return false };
    let open: BTreeSet<String> =
        host.partitions.all().iter().map(|(id, open)| storage_key(id, open.generation())).collect();
    for (is_elsewhere, key) in unused(&registry).into_iter().filter(|(_, key)| !open.contains(key)) {
        let dropped = match is_elsewhere {
            true => coterie_replication::drop_log(&store.log, &key).await,
            false => store.log.remove_partition(&key).await,
        };
        if let Err(error) = dropped.and_then(|()| store.snapshots.remove(&key)) {
            tracing::warn!(partition = key, %error, "deleting the data of a former replica failed");
        }
    }
    true
}

/// Returns the storage keys of all registered partitions: those that this member hosts, and the others.
fn storage_keys(sidecar: &LocalSidecar, registry: &ClusterRegistry) -> (BTreeSet<String>, BTreeSet<String>) {
    let own = sidecar.own_replica();
    let (mut here, mut elsewhere) = (BTreeSet::from([storage::generations_key()]), BTreeSet::new());
    if registry.management.is_none() {
        here.insert(storage_key(&PartitionId::system(), 0));
    }
    for (id, group, partition) in registry.partitions() {
        let generation = group.generation_of(partition);
        let is_hosted = partition.replicas.contains(&own) || partition.initial_voters().contains(&own);
        let is_kept = is_hosted || is_unsure(registry, partition, generation);
        let keys = if is_kept { &mut here } else { &mut elsewhere };
        keys.insert(storage_key(&id, generation));
    }
    (here, elsewhere)
}

/// Returns the storage keys of partitions that a recovered registry knew and has deleted since.
fn deleted_keys(registry: &ClusterRegistry) -> BTreeSet<String> {
    let groups = registry.deleted_since_recovery.iter();
    let keys = groups.flat_map(|((group, generation), count)| {
        (1..=*count).map(|index| storage_key(&PartitionId { group: group.clone(), index }, *generation))
    });
    keys.collect()
}
