//! Finds the stored names that break the rule for new names, for the status.

use std::collections::BTreeSet;

use coterie_core::command::{NameUsage, Query, QueryResult};
use coterie_core::registry::{ClusterRegistry, PrimitiveAddress};
use coterie_core::{PartitionGroupName, PartitionId, Primitive, PrimitiveKind, names};
use coterie_proto::v1;
use coterie_replication::ReadKind;
use futures_util::future::join_all;

use super::backend::Backend;
use crate::base::deadline::Deadline;

/// Keeps the status small whatever is stored.
const SETS_MAX: usize = 100;
/// How long the status waits for a partition without a local replica, before it leaves out its names.
const READ_MS_MAX: u64 = 300;

/// A scope within which names must differ.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Namespace {
    partition_group: PartitionGroupName,
    kind: PrimitiveKind,
    /// The group of a queue; empty for other primitives.
    group: String,
}

impl Namespace {
    fn primitive(&self, name: &str) -> Primitive {
        let name = if self.group.is_empty() { name.to_owned() } else { format!("{}/{name}", self.group) };
        Primitive { kind: self.kind, name: name.as_str().into() }
    }
}

/// Returns the sets of look-alike names. Groups and maps come from the registry. Queues and held locks have no record,
/// so they come from the partitions.
pub(super) async fn find(backend: &Backend) -> Vec<v1::LookAlikeNames> {
    let Ok(view) = backend.cluster_view.view() else { return Vec::new() };
    let registry = &view.registry;
    let mut found = Vec::from_iter(registry.primitives.non_canonical().filter_map(|(address, name)| {
        let kind = PrimitiveKind::ALL.into_iter().find(|kind| kind.label() == address.kind)?;
        Some((Namespace { partition_group: address.partition_group.clone(), kind, group: String::new() }, name.clone()))
    }));
    for (partition_group, answer) in ask_partitions(backend, registry, &Query::NonCanonicalNames).await {
        let QueryResult::NonCanonicalNames(names) = answer else { continue };
        let namespace = |kind, group| Namespace { partition_group: partition_group.clone(), kind, group };
        found.extend(names.into_iter().map(|(kind, group, name)| (namespace(kind, group), name)));
    }

    // The canonical spelling of a name may be in any partition.
    let sets = names::look_alikes(found.iter().cloned(), |_, _| false).take(SETS_MAX);
    let spellings = sets.filter_map(|(namespace, set)| Some(namespace.primitive(&names::canonical(set.first()?))));
    let stored = find_stored(backend, registry, spellings.collect()).await;
    let is_stored = |namespace: &Namespace, name: &str| {
        let (partition_group, primitive) = (namespace.partition_group.clone(), namespace.primitive(name));
        let (kind, name) = (primitive.kind.label().to_owned(), primitive.name.to_string());
        let address = PrimitiveAddress { partition_group: partition_group.clone(), kind, name };
        registry.primitives.get(&address).is_some_and(|record| !record.is_deleted)
            || stored.contains(&(partition_group, primitive))
    };

    let sets = names::look_alikes(found, is_stored).take(SETS_MAX);
    sets.map(|(Namespace { partition_group, kind, group }, names)| v1::LookAlikeNames {
        kind: kind.label().to_owned(),
        partition_group: partition_group.0,
        group,
        escaped: names.iter().map(|name| names::escape(name)).collect(),
        names: names.into_iter().collect(),
    })
    .collect()
}

/// Returns which partition groups store which of these primitives.
async fn find_stored(
    backend: &Backend,
    registry: &ClusterRegistry,
    primitives: Vec<Primitive>,
) -> BTreeSet<(PartitionGroupName, Primitive)> {
    let mut stored = BTreeSet::new();
    if primitives.is_empty() {
        return stored;
    }

    for (partition_group, answer) in ask_partitions(backend, registry, &Query::Usage(primitives.clone())).await {
        let QueryResult::Usage(names) = answer else { continue };
        let present = primitives.iter().zip(names).filter(|(_, usage)| *usage != NameUsage::Absent);
        stored.extend(present.map(|(primitive, _)| (partition_group.clone(), primitive.clone())));
    }
    stored
}

/// Returns the answers to a stale read of every partition.
async fn ask_partitions(
    backend: &Backend,
    registry: &ClusterRegistry,
    query: &Query,
) -> Vec<(PartitionGroupName, QueryResult)> {
    let (router, deadline) = (&backend.router, Deadline::after_ms(&backend.env, READ_MS_MAX));
    let mut reads = Vec::new();
    for (group, record) in &registry.partition_groups {
        for (index, _) in (1..).zip(&record.partitions) {
            let partition = PartitionId { group: group.clone(), index };
            reads.push(async move {
                let read = router.read(&partition, query.clone(), ReadKind::Stale, deadline).await;
                Some((partition.group, read.ok()?.answer))
            });
        }
    }
    join_all(reads).await.into_iter().flatten().collect()
}
