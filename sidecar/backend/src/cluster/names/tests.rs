//! The eviction loop, against partitions that answer by a name's first word.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use coterie_core::chunks::ChunkedMap;
use coterie_core::registry::{ClusterRegistry, PartitionGroupRecord, PartitionRecord, Protocol, ReplicationOptions};
use coterie_core::{ErrorCode, version};

use super::*;

const KEPT: usize = 3;
const LONG: Duration = Duration::from_secs(600);

/// A cluster with the partition groups `data` and `silent`, of which only the first answers.
#[derive(Default)]
struct FakeCluster {
    views: ClusterView,
    records: RefCell<BTreeMap<PrimitiveAddress, PrimitiveRecord>>,
    revision: Cell<u64>,
    is_follower: Cell<bool>,
    reads: Cell<usize>,
}

impl FakeCluster {
    /// Records names, the oldest first.
    fn record(&self, partition_group: &str, kind: PrimitiveKind, names: impl IntoIterator<Item = impl AsRef<str>>) {
        for name in names {
            self.revision.set(self.revision.get() + 1);
            let (since, options) = (Revision(self.revision.get()), ReplicationOptions::default());
            let address = address(&partition_group.into(), &Primitive { kind, name: name.as_ref().into() });
            self.records.borrow_mut().insert(address, PrimitiveRecord { since, options, set: 0, is_deleted: false });
        }
        self.publish();
    }

    fn publish(&self) {
        let group = |name: &str| PartitionGroupRecord {
            name: name.into(),
            protocol: Protocol::Raft,
            partitions: vec![PartitionRecord::new(Vec::new())],
            replicas: 1,
            is_asynchronous: false,
            extra_sets: Vec::new(),
            members: Vec::new(),
            min_in_sync: 1,
            generation: 0,
        };
        let registry = ClusterRegistry {
            partition_groups: ["data", "silent"].map(|name| (name.into(), group(name))).into(),
            primitives: self.records.borrow().clone().into_iter().collect::<ChunkedMap<_, _>>().into(),
            ..ClusterRegistry::default()
        };

        self.revision.set(self.revision.get() + 1);
        self.views.update(RegistryView {
            registry,
            revision: Revision(self.revision.get()),
            cluster_id: 1,
            machine_version: version::MACHINE_VERSION,
            leader_epoch: None,
            is_partial: false,
        });
    }

    /// Runs the loop until it has long been idle, and returns the names that are still recorded.
    async fn evict_beyond(&self, kept: usize) -> BTreeSet<String> {
        tokio::time::timeout(LONG, evict_beyond(kept, &self.views, self)).await.expect_err("the loop never ends");
        self.records.borrow().keys().map(|address| address.name.clone()).collect()
    }
}

impl EvictionRequests for FakeCluster {
    fn leads_management_group(&self) -> bool {
        !self.is_follower.get()
    }

    async fn read_usage(&self, partition: &PartitionId, names: Vec<Primitive>) -> Result<Vec<NameUsage>, Rejection> {
        self.reads.set(self.reads.get() + 1);
        if partition.group.as_str() == "silent" {
            return Err(Rejection::new(ErrorCode::NoQuorum, "no leader"));
        }
        let usage = |primitive: &Primitive| match primitive.name.split('-').next() {
            Some("used") => NameUsage::InUse,
            Some("absent") => NameUsage::Absent,
            _ => NameUsage::Unused,
        };
        Ok(names.iter().map(usage).collect())
    }

    async fn evict(&self, addresses: Vec<PrimitiveAddress>, as_of: Revision) -> Result<(), Rejection> {
        let evicted = BTreeSet::from_iter(addresses);
        self.records.borrow_mut().retain(|address, record| record.since > as_of || !evicted.contains(address));
        self.publish();
        Ok(())
    }
}

fn numbered(word: &str, count: usize) -> impl DoubleEndedIterator<Item = String> {
    (0..count).map(move |number| format!("{word}-{number:05}"))
}

#[tokio::test(start_paused = true)]
async fn the_leader_of_a_crowded_registry_evicts_what_the_partitions_report_as_unused() {
    let cluster = FakeCluster::default();
    cluster.record("silent", PrimitiveKind::Map, ["unknown"]);
    cluster.record("data", PrimitiveKind::Map, ["used", "absent"]);
    assert_eq!(cluster.evict_beyond(KEPT).await.len(), KEPT);

    cluster.record("data", PrimitiveKind::Group, ["empty"]);
    cluster.record("data", PrimitiveKind::Lock, ["lock"]);
    cluster.is_follower.set(true);
    assert_eq!(cluster.evict_beyond(KEPT).await.len(), KEPT + 2);

    cluster.is_follower.set(false);
    assert_eq!(Vec::from_iter(cluster.evict_beyond(KEPT).await), ["lock", "unknown", "used"]);
}

#[tokio::test(start_paused = true)]
async fn the_oldest_groups_lose_their_records_first_so_that_empty_maps_stay_listed() {
    let cluster = FakeCluster::default();
    cluster.record("data", PrimitiveKind::Map, numbered("map", BATCH));
    cluster.record("data", PrimitiveKind::Group, numbered("group", EVICTIONS_MIN + BATCH).rev());

    let expected: BTreeSet<_> = numbered("map", BATCH).chain(numbered("group", BATCH)).collect();
    assert_eq!(cluster.evict_beyond(EVICTIONS_MIN).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_registry_whose_names_are_all_in_use_is_checked_rarely() {
    let cluster = FakeCluster::default();
    cluster.record("data", PrimitiveKind::Map, numbered("used", KEPT + 1));

    assert_eq!(cluster.evict_beyond(KEPT).await.len(), KEPT + 1);
    let at_longest_pause = (LONG.as_secs() / PAUSE_MAX.as_secs()) as usize;
    assert!((at_longest_pause..2 * at_longest_pause).contains(&cluster.reads.get()), "{} reads", cluster.reads.get());
}
