//! Keeps the registry's records of groups and maps in step with the partitions.
//!
//! | who | when | what |
//! |---|---|---|
//! | the management group's leader | the registry, or a quota of names, is nearly full | evicts the oldest records of unused names |
//! | a partition's leader | the partition or the registry has changed | records the names that are in use without a record |
//!
//! Neither touches a partition's state. So a use that races with an eviction loses nothing, and is recorded again.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{NameUsage, RegistryOp};
use coterie_core::limits::PRIMITIVES_KEPT;
use coterie_core::registry::{PrimitiveAddress, PrimitiveRecord};
use coterie_core::{PartitionId, Primitive, PrimitiveKind, Rejection, Revision, routing};
use coterie_replication::Partition;

use super::parts::{LocalSidecar, ReplicaHost};
use crate::routing::cluster_view::{ClusterView, RegistryView};
use crate::routing::location::address;
use crate::routing::router::Router;

#[cfg(test)]
mod tests;

/// The names that are checked in one step. With the longest names they fit a request.
const BATCH: usize = 1_000;
/// The records that one pass evicts at least, if it can. Each pass makes clients look their names up again.
const EVICTIONS_MIN: usize = 5_000;
/// The pause after each step of recording, and after a pass of eviction that found too little.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause of eviction doubles up to this while all names are in use.
const PAUSE_MAX: Duration = Duration::from_secs(32);

/// The requests of an eviction.
trait EvictionRequests {
    fn leads_management_group(&self) -> bool;
    async fn read_usage(&self, partition: &PartitionId, names: Vec<Primitive>) -> Result<Vec<NameUsage>, Rejection>;
    async fn evict(&self, addresses: Vec<PrimitiveAddress>, as_of: Revision) -> Result<(), Rejection>;
}

impl EvictionRequests for Router {
    fn leads_management_group(&self) -> bool {
        self.leads(&PartitionId::system())
    }

    async fn read_usage(&self, partition: &PartitionId, names: Vec<Primitive>) -> Result<Vec<NameUsage>, Rejection> {
        self.read_usage(partition, names, self.attempt_deadline()).await
    }

    async fn evict(&self, addresses: Vec<PrimitiveAddress>, as_of: Revision) -> Result<(), Rejection> {
        let op = RegistryOp::EvictPrimitives { addresses, as_of };
        self.write_registry(op, self.attempt_deadline()).await.map(drop)
    }
}

/// Evicts records whenever this member leads the management group and there are too many.
pub(crate) async fn evict_unused(router: Router) {
    evict_beyond(PRIMITIVES_KEPT, router.cluster_view(), &router).await;
}

async fn evict_beyond(kept: usize, views: &ClusterView, requests: &impl EvictionRequests) {
    let is_crowded = |view: &RegistryView| view.is_serving() && view.registry.primitives.live_count() > kept;
    let mut pause = PAUSE;
    loop {
        let view = views.wait_for(is_crowded).await;
        let is_leading = requests.leads_management_group();
        let live = || view.registry.primitives.iter().filter(|(_, record)| !record.is_deleted).collect();
        let evicted = if is_leading { evict_oldest(requests, &view, live()).await } else { 0 };

        pause = if is_leading && evicted == 0 { PAUSE_MAX.min(2 * pause) } else { PAUSE };
        if evicted > 0 {
            tracing::info!(evicted, "registry nearly full, records of unused names evicted");
            let updated = views.wait_for(|later| later.revision != view.revision);
            let _ = tokio::time::timeout(PAUSE, updated).await;
        }
        if evicted < EVICTIONS_MIN {
            tokio::time::sleep(PAUSE).await;
            let count = view.registry.primitives.live_count();
            let grown = views.wait_for(|later| later.registry.primitives.live_count() > count + BATCH);
            let _ = tokio::time::timeout(pause - PAUSE, grown).await;
        }
    }
}

/// Evicts the records of partition groups above three quarters of their quota of names, which is below the alert.
pub(crate) async fn evict_for_quotas(sidecar: Arc<LocalSidecar>, router: Router) {
    let has_quota = |view: &RegistryView| view.registry.tenancies.values().any(|it| it.quota.names.is_some());
    let (mut pauses, mut aged) = (BTreeMap::new(), Revision(0));
    loop {
        sidecar.ticker.next_multiple(PAUSE).await;
        let view = router.cluster_view().wait_for(has_quota).await;
        // A name is recorded before its first write, so a new record only seems unused.
        let aged = std::mem::replace(&mut aged, view.revision);
        pauses.retain(|_, left: &mut Duration| {
            *left = left.saturating_sub(PAUSE);
            !left.is_zero()
        });
        if !router.leads_management_group() {
            continue;
        }

        for (group, tenancy) in &view.registry.tenancies {
            let Some(kept) = tenancy.quota.names.map(|quota| quota as usize * 3 / 4) else { continue };
            let is_crowded = view.registry.primitive_count(group) > kept;
            let Entry::Vacant(pause) = pauses.entry((group.clone(), is_crowded)) else { continue };

            // Tombstones are not charged, but they take the same memory.
            let mut records: Vec<_> = view.registry.primitives.of_group(group).collect();
            let count = records.len();
            records.retain(|(_, record)| record.since <= aged && (is_crowded || record.is_deleted));
            if count <= kept || evict_oldest(&router, &view, records).await == 0 {
                pause.insert(PAUSE_MAX.min(PAUSE * (count / BATCH) as u32));
            }
        }
    }
}

/// Runs one pass over these records, and returns the number of evicted ones.
async fn evict_oldest(
    requests: &impl EvictionRequests,
    view: &RegistryView,
    mut oldest: Vec<(&PrimitiveAddress, &PrimitiveRecord)>,
) -> usize {
    oldest.retain(|(address, record)| record.is_ordinary(address));
    // Groups go first: their partitions list them, while only its record lists an empty map for certain.
    oldest.sort_by_key(|(address, record)| (address.kind != PrimitiveKind::Group.label(), record.since));

    let (mut evicted, mut silent) = (0, Vec::new());
    for batch in oldest.chunks(BATCH) {
        let addresses = find_unused(requests, view, batch, &mut silent).await;
        let count @ 1.. = addresses.len() else { continue };

        if let Err(rejection) = requests.evict(addresses, view.revision).await {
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
    requests: &impl EvictionRequests,
    view: &RegistryView,
    records: &[(&PrimitiveAddress, &PrimitiveRecord)],
    silent: &mut Vec<PartitionId>,
) -> Vec<PrimitiveAddress> {
    let mut by_partition = BTreeMap::<PartitionId, Vec<Primitive>>::new();
    for (PrimitiveAddress { partition_group, kind, name }, record) in records {
        let kinds = [PrimitiveKind::Group, PrimitiveKind::Map];
        let Some(kind) = kinds.into_iter().find(|known| known.label() == kind) else { continue };
        let Some(group) = view.registry.partition_groups.get(partition_group) else { continue };

        let primitive = Primitive { kind, name: name.as_str().into() };
        let index = routing::index_of(group, record.set, &primitive);
        by_partition.entry(PartitionId { group: group.name.clone(), index }).or_default().push(primitive);
    }
    by_partition.retain(|partition, _| !silent.contains(partition));

    let mut unused = Vec::new();
    for (partition, names) in by_partition {
        let Ok(usage) = requests.read_usage(&partition, names.clone()).await else {
            silent.push(partition);
            continue;
        };
        let found = names.iter().zip(usage).filter(|(_, usage)| *usage != NameUsage::InUse);
        unused.extend(found.map(|(primitive, _)| address(&partition.group, primitive)));
    }
    unused
}

/// Records the names that are in use without a record, in the partitions that this member leads.
pub(crate) async fn record_used(sidecar: Arc<LocalSidecar>, host: Arc<ReplicaHost>, router: Router) {
    let mut checked = BTreeMap::new();
    loop {
        sidecar.ticker.next_multiple(PAUSE).await;
        let registry_revision = router.cluster_view().wait_for(RegistryView::is_serving).await.revision;

        let before = std::mem::take(&mut checked);
        for (id, partition) in host.partitions.all() {
            let revisions = (registry_revision, partition.with_machine(|machine| machine.revision()));
            let is_due = partition.is_leading() && before.get(&id) != Some(&revisions);
            if is_due && let Err(rejection) = record_partition(&sidecar, &router, &id, &partition).await {
                tracing::debug!(partition = %id, %rejection, "recording names in use failed, retrying");
            } else if partition.is_leading() {
                checked.insert(id, revisions);
            }
        }
    }
}

async fn record_partition(
    sidecar: &LocalSidecar,
    router: &Router,
    id: &PartitionId,
    partition: &Partition,
) -> Result<(), Rejection> {
    let mut after = None;
    loop {
        let mut names: Vec<_> =
            partition.with_machine(|machine| machine.names_after(after.as_ref()).take(BATCH).collect());
        for primitive in &names {
            if partition.with_machine(|machine| machine.usage(primitive)) == NameUsage::InUse {
                record_if_missing(router, id, primitive).await?;
            }
        }

        if names.len() < BATCH {
            return Ok(());
        }
        after = names.pop();
        sidecar.ticker.next_multiple(PAUSE).await;
    }
}

async fn record_if_missing(router: &Router, id: &PartitionId, primitive: &Primitive) -> Result<(), Rejection> {
    let deadline = router.attempt_deadline();
    let location = router.locate(Some(id.group.as_str()), primitive)?;
    if location.is_recorded || location.partition != *id || router.is_recorded(location.address(), deadline).await? {
        return Ok(());
    }

    // A deletion reaches the partition first and the registry second. One that overlaps must leave no record behind.
    let usage = || router.read_usage(id, vec![primitive.clone()], router.attempt_deadline());
    if usage().await? == [NameUsage::InUse] {
        router.record_in_place(&location, router.attempt_deadline()).await?;
        if usage().await? == [NameUsage::Absent] {
            router.forget(&location, router.attempt_deadline()).await?;
        }
    }
    Ok(())
}
