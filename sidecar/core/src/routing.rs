//! Finds the partition in which a primitive lives.
//!
//! The partition group (D15) follows from the request, the cluster's default and the existing groups. The partition
//! follows from the primitive's kind and name alone. That mapping must never change, because it locates stored data.

use crate::code::{ErrorCode, Rejection};
use crate::command::{Command, LockOp, Query};
use crate::hash::fnv1a_64;
use crate::ids::{PartitionGroupName, PartitionId, Primitive};
use crate::registry::{ClusterRegistry, PartitionGroupRecord};
pub use crate::serving::FileDefault;
use crate::serving::{Requester, Source, check_file, serving_group};

/// Returns the index, from 1 to `partitions`, of the partition that holds the primitive of this kind and name.
///
/// The hash is 64-bit FNV-1a over the kind, a zero byte and the name, so that no two pairs have the same input. The
/// finalizer of MurmurHash3 (Appleby) follows, because the low bits of FNV alone are poorly distributed.
///
/// # Panics
/// If `partitions` is 0. The registry records no such partition group.
pub fn partition_of(kind: &str, name: &str, partitions: u32) -> u32 {
    assert!(partitions > 0, "a partition group has at least one partition");
    let index = mix(fnv1a_64(kind.bytes().chain([0]).chain(name.bytes()))) % u64::from(partitions);
    u32::try_from(index).expect("a remainder is below its divisor, which fits") + 1
}

/// Returns the index of the partition that holds a primitive of this partition set.
pub fn index_of(group: &PartitionGroupRecord, set: u32, primitive: &Primitive) -> u32 {
    group.partitions_per_set() * set + partition_of(primitive.kind.label(), &primitive.name, group.partitions_per_set())
}

/// Returns the generation of the partition group that a request for these primitives names. The management group has none,
/// and neither has a partition group that the registry lacks.
///
/// # Errors
/// [`re_created`] if the request was located in an earlier generation, whose partitions were others.
pub fn generation_of_route(
    registry: &ClusterRegistry,
    partition: &PartitionId,
    mut primitives: impl Iterator<Item = Primitive>,
) -> Result<Option<u64>, Rejection> {
    let Some(group) = registry.partition_groups.get(&partition.group) else { return Ok(None) };

    let set = partition.index.saturating_sub(1) / group.partitions_per_set();
    // Every name belongs in an only partition, so it need not be hashed.
    let is_only = group.partitions.len() == 1 && partition.index == 1;
    let exists = set as usize <= group.extra_sets.len();
    if is_only || primitives.all(|primitive| exists && index_of(group, set, &primitive) == partition.index) {
        return Ok(Some(group.generation));
    }
    Err(re_created(&partition.group))
}

/// Returns the rejection of a request that was routed for another generation of its partition group.
pub fn re_created(group: &PartitionGroupName) -> Rejection {
    let message = format!("partition group {group} was just deleted or created again; nothing was applied");
    Rejection::new(ErrorCode::NoQuorum, message)
}

/// Returns the primitive whose name decides a command's partition, if there is one.
#[allow(clippy::wildcard_enum_match_arm, reason = "the other commands address a partition")]
pub fn primitive_of_command(command: &Command) -> Option<Primitive> {
    match command {
        Command::Map { name, .. } | Command::FencedMap { name, .. } => Some(name.into()),
        // This goes to every partition, under the name of the partition group.
        Command::Lock { op: LockOp::ReserveAll, .. } => None,
        Command::Lock { name, .. } => Some(name.into()),
        Command::Group { name, .. } => Some(name.into()),
        Command::Queue { id: queue, .. } | Command::Schedule { queue, .. } => Some((&queue.group).into()),
        _ => None,
    }
}

/// Like [`primitive_of_command`], for a query.
#[allow(clippy::wildcard_enum_match_arm, reason = "the other queries address a partition")]
pub fn primitive_of_query(query: &Query) -> Option<Primitive> {
    match query {
        Query::Entry { map, .. } | Query::FencedEntry { map, .. } | Query::Entries { map, .. } => Some(map.into()),
        Query::Members(query) => Some((&query.group).into()),
        Query::ViewPage(view) => Some((&view.map).into()),
        Query::Lock(lock) => Some(lock.into()),
        Query::Group(group)
        | Query::GroupPart(group, _)
        | Query::Terms(group)
        | Query::Member { group, .. }
        | Query::Shards { group, .. } => Some(group.into()),
        Query::Queue(queue)
        | Query::Task { queue, .. }
        | Query::DeadLetters { queue, .. }
        | Query::HeldTasks { queue, .. }
        | Query::WaitingTasks { queue, .. }
        | Query::Schedules { queue, .. } => Some((&queue.group).into()),
        _ => None,
    }
}

fn mix(mut hash: u64) -> u64 {
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}

/// Returns the default partition group that a sidecar's file or registry names. It may not exist.
pub fn default_group<'a>(
    registry: &'a ClusterRegistry,
    file: Option<&'a FileDefault>,
) -> Option<&'a PartitionGroupName> {
    let (name, source) = serving_group(registry, Requester::Cluster, file)?;
    (source != Source::OnlyGroup).then_some(name)
}

/// Returns the partition group of a request (D15): the one that it names, else the [`serving_group`]. A client
/// sidecar is [shown](ClusterRegistry::shown_to) its namespace's default as the cluster's.
///
/// # Errors
/// `invalid_argument` for `system`; `partition_group_unknown` if the group does not exist, or none does (S99);
/// `partition_group_ambiguous` if there are several and no default. The last two list the existing groups.
/// `forbidden` if the default is that of a removed tenant. Also the error of [`check_file`].
pub fn resolve(
    registry: &ClusterRegistry,
    file: Option<&FileDefault>,
    requested: Option<&PartitionGroupName>,
) -> Result<PartitionGroupName, Rejection> {
    if requested.is_none() {
        check_file(registry.default_group.as_ref(), file)?;
    }
    let default = || serving_group(registry, Requester::Cluster, file).map(|(name, _)| name);
    match requested.or_else(default) {
        Some(name) if name.is_system() => Err(reserved("partition_group")),
        Some(name) if registry.partition_groups.contains_key(name) => Ok(name.clone()),
        // A 404 would read as a missing key.
        Some(name) if requested.is_none() && registry.is_removed_tenant(name) => Err(Rejection::new(
            ErrorCode::Forbidden,
            format!(
                "partition_group: the default `{name}` was deleted, and no other takes its place; create it again, or move \
                 the namespace to another partition group"
            ),
        )),
        Some(name) => Err(partition_group_unknown(registry, name)),
        None if registry.partition_groups.is_empty() => Err(no_partition_groups()),
        None => Err(Rejection::new(
            ErrorCode::PartitionGroupAmbiguous,
            format!("partition_group: name one of {}, or run `coterie default-partition-group NAME`", list(registry)),
        )),
    }
}

/// Returns the rejection of the management group's name. The machine stores this text; see [`crate::code::Rejection`].
pub(crate) fn reserved(field: &str) -> Rejection {
    Rejection::new(
        ErrorCode::InvalidArgument,
        format!("{field}: the name `system` is reserved for the management group; name another partition group"),
    )
}

/// Returns the rejection of an unknown partition group. The machine stores this text; see [`crate::code::Rejection`].
pub(crate) fn partition_group_unknown(registry: &ClusterRegistry, name: &PartitionGroupName) -> Rejection {
    if registry.partition_groups.is_empty() {
        return no_partition_groups();
    }
    let message = format!("partition_group: there is no `{name}`; there are {}", list(registry));
    Rejection::new(ErrorCode::PartitionGroupUnknown, message)
}

fn no_partition_groups() -> Rejection {
    Rejection::new(
        ErrorCode::PartitionGroupUnknown,
        "partition_group: the cluster has none: a management group alone holds no primitives; create a partition group",
    )
}

fn list(registry: &ClusterRegistry) -> String {
    let names: Vec<String> = registry.partition_groups.keys().map(|name| format!("`{name}`")).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::registry::Protocol;

    fn registry(names: &[&str]) -> ClusterRegistry {
        let record = |name: &&str| {
            let name = PartitionGroupName::from(*name);
            let record = PartitionGroupRecord {
                name: name.clone(),
                protocol: Protocol::Raft,
                partitions: vec![],
                replicas: 3,
                is_asynchronous: false,
                extra_sets: Vec::new(),
                members: Vec::new(),
                min_in_sync: 1,
                generation: 0,
            };
            (name, record)
        };
        ClusterRegistry { partition_groups: names.iter().map(record).collect(), ..ClusterRegistry::default() }
    }

    fn check(names: &[&str], default: Option<&str>, requested: Option<&str>) -> Result<String, (ErrorCode, String)> {
        let default = default.map(|name| FileDefault { name: name.into(), is_generated: false });
        let requested = requested.map(PartitionGroupName::from);
        resolve(&registry(names), default.as_ref(), requested.as_ref())
            .map(|name| name.0)
            .map_err(|rejection| (rejection.code, rejection.message))
    }

    #[test]
    fn s1_the_partition_of_a_name_never_changes() {
        let golden = [
            ("group", "workers", 3, 3),
            ("group", "workers", 1, 1),
            ("group", "orders", 3, 1),
            ("group", "orders", 128, 104),
            ("group", "", 7, 2),
            ("map", "workers", 128, 125),
            ("group", "größer", 128, 78),
        ];
        let found =
            golden.map(|(kind, name, partitions, _)| (kind, name, partitions, partition_of(kind, name, partitions)));
        assert_eq!(found, golden);
    }

    #[test]
    fn names_spread_evenly_over_partitions() {
        let mut counts = [0_u32; 8];
        for number in 0..8_000 {
            counts[partition_of("group", &format!("worker-{number}"), 8) as usize - 1] += 1;
        }
        assert!(counts.iter().all(|count| (850..=1_150).contains(count)), "{counts:?}");
    }

    #[test]
    fn d15_the_requested_partition_group_wins_over_the_default() {
        assert_eq!(check(&["a", "b"], Some("a"), Some("b")), Ok("b".to_owned()));
        assert_eq!(check(&["a", "b"], Some("a"), None), Ok("a".to_owned()));
    }

    #[test]
    fn the_recorded_default_wins_over_a_generated_file_and_a_hand_written_one_must_agree() {
        for (recorded, is_generated, expected) in [
            (Some("b"), true, Ok("b")),
            (Some("b"), false, Err(ErrorCode::PartitionGroupAmbiguous)),
            (Some("a"), false, Ok("a")),
            (None, true, Ok("a")),
        ] {
            let registry = ClusterRegistry { default_group: recorded.map(Into::into), ..registry(&["a", "b"]) };
            let file = FileDefault { name: "a".into(), is_generated };
            assert_eq!(resolve(&registry, Some(&file), None).map_err(|it| it.code), expected.map(Into::into));
        }
    }

    #[test]
    fn d15_the_only_partition_group_is_used_when_none_is_named() {
        assert_eq!(check(&["a"], None, None), Ok("a".to_owned()));
    }

    #[test]
    fn d15_several_partition_groups_without_a_default_are_listed() {
        let (code, message) = check(&["a", "b"], None, None).unwrap_err();
        assert_eq!(code, ErrorCode::PartitionGroupAmbiguous);
        assert!(message.contains("`a`, `b`"), "{message}");
    }

    #[test]
    fn d15_an_unknown_partition_group_is_rejected_with_a_list() {
        for (default, requested) in [(None, Some("c")), (Some("c"), None)] {
            let (code, message) = check(&["a", "b"], default, requested).unwrap_err();
            assert_eq!(code, ErrorCode::PartitionGroupUnknown);
            assert!(message.contains("`c`") && message.contains("`a`, `b`"), "{message}");
        }
    }

    #[test]
    fn d15_the_name_system_is_reserved() {
        let (code, message) = check(&["a"], None, Some("system")).unwrap_err();
        assert_eq!(code, ErrorCode::InvalidArgument);
        assert!(message.contains("reserved"), "{message}");
    }

    #[test]
    fn s99_a_management_group_alone_holds_no_primitives() {
        for requested in [None, Some("a")] {
            let (code, message) = check(&[], None, requested).unwrap_err();
            assert_eq!(code, ErrorCode::PartitionGroupUnknown);
            assert!(message.contains("a management group alone holds no primitives"), "{message}");
        }
    }
}
