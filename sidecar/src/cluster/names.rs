//! Keeps the registry's records of groups and maps in step with the partitions.
//!
//! | who | when | what |
//! |---|---|---|
//! | the management group's leader | the registry is nearly full | evicts the oldest records of unused names |
//! | a partition's leader | the partition or the registry has changed | records the names that are in use without a record |
//!
//! Neither touches a partition's state. So a use that races with an eviction loses nothing, and is recorded again.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_core::command::{NameUsage, RegistryOp};
use coterie_core::limits::PRIMITIVES_KEPT;
use coterie_core::registry::PrimitiveAddress;
use coterie_core::{PartitionId, Primitive, PrimitiveKind, Rejection, version};
use coterie_replication::Partition;

use crate::cluster::context::ClusterContext;
use crate::routing::cluster_view::RegistryView;

/// The names that are checked in one step. With the longest names they fit a request.
const BATCH: usize = 1_000;
/// The records that one pass evicts at least, if it can. Each pass makes clients look their names up again.
const EVICTIONS_MIN: usize = 5_000;
/// The pause after each step of recording, and after a pass of eviction that found too little.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause of eviction doubles up to this while all names are in use.
const PAUSE_MAX: Duration = Duration::from_secs(32);

/// Evicts records whenever this member leads the management group and there are too many.
pub(super) async fn evict_unused(context: ClusterContext) {
    let is_crowded = |view: &RegistryView| {
        view.machine_version >= version::V8 && view.registry.primitives.live_count() > PRIMITIVES_KEPT
    };
    let mut pause = PAUSE;
    loop {
        let view = context.cluster_view().wait_for(is_crowded).await;
        let is_leading = context.management_replica().is_some_and(|management| management.is_leading());
        let evicted = if is_leading { evict_oldest(&context, &view).await } else { 0 };

        pause = if is_leading && evicted == 0 { PAUSE_MAX.min(2 * pause) } else { PAUSE };
        if evicted > 0 {
            tracing::info!(evicted, "registry nearly full, records of unused names evicted");
            let updated = context.cluster_view().wait_for(|later| later.revision != view.revision);
            let _ = tokio::time::timeout(PAUSE, updated).await;
        }
        if evicted < EVICTIONS_MIN {
            tokio::time::sleep(PAUSE).await;
            let count = view.registry.primitives.live_count();
            let grown = context.cluster_view().wait_for(|later| later.registry.primitives.live_count() > count + BATCH);
            let _ = tokio::time::timeout(pause - PAUSE, grown).await;
        }
    }
}

/// Runs one pass, and returns the number of evicted records.
async fn evict_oldest(context: &ClusterContext, view: &RegistryView) -> usize {
    let records = view.registry.primitives.iter();
    let mut oldest: Vec<_> =
        records.filter(|(address, record)| !record.is_deleted && record.is_ordinary(address)).collect();
    oldest.sort_by_key(|(_, record)| record.since);
    let oldest: Vec<&PrimitiveAddress> = oldest.into_iter().map(|(address, _)| address).collect();

    let (mut evicted, mut silent) = (0, Vec::new());
    for batch in oldest.chunks(BATCH) {
        let addresses = find_unused(context, batch, &mut silent).await;
        let count @ 1.. = addresses.len() else { continue };

        let op = RegistryOp::EvictPrimitives { addresses, as_of: view.revision };
        if let Err(rejection) = context.router().write_registry(op, context.attempt_deadline()).await {
            tracing::debug!(%rejection, "evicting records of unused names failed");
            break;
        }
        evicted += count;
        if evicted >= EVICTIONS_MIN {
            break;
        }
    }
    evicted
}

/// Returns the groups and maps that their partitions report as not in use. A partition that does not respond is added to
/// `silent`, and not asked again.
async fn find_unused(
    context: &ClusterContext,
    addresses: &[&PrimitiveAddress],
    silent: &mut Vec<PartitionId>,
) -> Vec<PrimitiveAddress> {
    let mut by_partition = BTreeMap::<PartitionId, Vec<_>>::new();
    for PrimitiveAddress { partition_group, kind, name } in addresses {
        let kinds = [PrimitiveKind::Group, PrimitiveKind::Map];
        let Some(kind) = kinds.into_iter().find(|known| known.label() == kind) else { continue };
        let primitive = Primitive { kind, name: name.as_str().into() };
        if let Ok(location) = context.router().locate(Some(partition_group.as_str()), &primitive) {
            by_partition.entry(location.partition.clone()).or_default().push(location);
        }
    }
    by_partition.retain(|partition, _| !silent.contains(partition));

    let mut unused = Vec::new();
    for (partition, locations) in by_partition {
        let primitives = locations.iter().map(|location| location.primitive.clone()).collect();
        let Ok(usage) = context.router().read_usage(&partition, primitives, context.attempt_deadline()).await else {
            silent.push(partition);
            continue;
        };
        let found = locations.iter().zip(usage).filter(|(_, usage)| *usage != NameUsage::InUse);
        unused.extend(found.map(|(location, _)| location.address()));
    }
    unused
}

/// Records the names that are in use without a record, in the partitions that this member leads.
pub(super) async fn record_used(context: ClusterContext) {
    let mut checked = BTreeMap::new();
    loop {
        context.ticker().next_multiple(PAUSE).await;
        let registry_revision =
            context.cluster_view().wait_for(|view| view.machine_version >= version::V8).await.revision;

        let before = std::mem::take(&mut checked);
        for (id, partition) in context.partitions().all() {
            let revisions = (registry_revision, partition.with_machine(|machine| machine.revision()));
            let is_due = partition.is_leading() && before.get(&id) != Some(&revisions);
            if is_due && let Err(rejection) = record_partition(&context, &id, &partition).await {
                tracing::debug!(partition = %id, %rejection, "recording names in use failed, retrying");
            } else if partition.is_leading() {
                checked.insert(id, revisions);
            }
        }
    }
}

async fn record_partition(context: &ClusterContext, id: &PartitionId, partition: &Partition) -> Result<(), Rejection> {
    let mut after = None;
    loop {
        let mut names: Vec<_> =
            partition.with_machine(|machine| machine.names_after(after.as_ref()).take(BATCH).collect());
        for primitive in &names {
            if partition.with_machine(|machine| machine.usage(primitive)) == NameUsage::InUse {
                record_if_missing(context, id, primitive).await?;
            }
        }

        if names.len() < BATCH {
            return Ok(());
        }
        after = names.pop();
        context.ticker().next_multiple(PAUSE).await;
    }
}

async fn record_if_missing(context: &ClusterContext, id: &PartitionId, primitive: &Primitive) -> Result<(), Rejection> {
    let (router, deadline) = (context.router(), context.attempt_deadline());
    let location = router.locate(Some(id.group.as_str()), primitive)?;
    if location.is_recorded || location.partition != *id || router.is_recorded(location.address(), deadline).await? {
        return Ok(());
    }

    // A deletion reaches the partition first and the registry second. One that overlaps must leave no record behind.
    let usage = || router.read_usage(id, vec![primitive.clone()], context.attempt_deadline());
    if usage().await? == [NameUsage::InUse] {
        router.record_in_place(&location, context.attempt_deadline()).await?;
        if usage().await? == [NameUsage::Absent] {
            router.forget(&location, context.attempt_deadline()).await?;
        }
    }
    Ok(())
}
