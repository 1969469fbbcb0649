//! Decides which members host a partition's replicas.
//!
//! The initial placement is greedy and independent of the order of the members. For each replica of each partition it
//! picks the best member by these criteria, in order:
//!
//! 1. the zone that this partition uses least, then the rack, then the host ([`zone`]), so a domain gets a second
//!    replica only when all are used;
//! 2. for the first replica, which is the preferred leader: the member that is first in the fewest partitions;
//! 3. the member with the fewest replicas;
//! 4. round-robin order, alternating between zones.
//!
//! Zones of different sizes make the load uneven: a zone with one member may host a replica of every partition. Later
//! changes are followed one move at a time ([`next_move`]).

use std::collections::{BTreeMap, BTreeSet};

use crate::code::{ErrorCode, Rejection};
use crate::ids::{MemberName, NodeId};
use crate::limits::PARTITIONS_MAX;
use crate::registry::{
    ClusterRegistry, MemberRecord, PartitionGroupRecord, PartitionRecord, PrimitiveAddress, ReplicationOptions,
};
use crate::validate;

mod cancellation;
mod leadership;
mod moves;
pub mod zone;

pub use cancellation::next_cancellation;
pub use leadership::next_leadership_transfer;
pub use moves::next_move;

/// A member that may host replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Its name.
    pub name: MemberName,
    /// Its data directory's identity.
    pub node: NodeId,
    /// Its failure domains ([`zone`]). Empty if unknown.
    pub zone: String,
}

/// A candidate and the load that has been placed on it.
struct CandidateLoad<'a> {
    candidate: &'a Candidate,
    /// Its position in the round-robin order, from 0.
    turn: usize,
    leaderships: u32,
    load: u32,
}

/// Places `partitions` partitions with `replicas` replicas each. The first replica of each is its preferred leader.
///
/// # Errors
/// `invalid_argument`, naming the field: no or too many partitions, no replicas or more than there are members, or a
/// duplicate member.
pub fn place(partitions: u32, replicas: u32, members: &[Candidate]) -> Result<Vec<PartitionRecord>, Rejection> {
    validate(partitions, replicas, members)?;
    let mut loads = round_robin(members);
    Ok((0..partitions).map(|_| place_one(replicas, &mut loads)).collect())
}

/// Places the partition set that a primitive's replication options need. Returns nothing if its group already has that
/// set.
///
/// # Errors
/// `invalid_argument`, naming the field.
pub fn place_partition_set(
    registry: &ClusterRegistry,
    address: &PrimitiveAddress,
    options: ReplicationOptions,
) -> Result<Vec<PartitionRecord>, Rejection> {
    let Some(group) = registry.partition_groups.get(&address.partition_group) else { return Ok(Vec::new()) };
    let options = validate::replication_options(address, group, options)?;
    if registry.primitives.contains_key(address) || group.find_set(options).is_some() {
        return Ok(Vec::new());
    }
    let replication = group.replication(options);
    let members = candidates(registry, &group.members);
    if replication.replicas as usize > members.len() {
        let (backups, members) = (replication.replicas - 1, members.len());
        let message = format!("backups: is {backups}, and {members} members may have replicas; choose fewer than that");
        return Err(Rejection::new(ErrorCode::InvalidArgument, message));
    }
    place(group.partitions_per_set(), replication.replicas, &members)
}

/// Places a partition group of a backup on the members of `registry`. The group keeps its `members` if they all exist,
/// and has fewer replicas if there are too few members.
///
/// # Errors
/// `invalid_argument` if a primitive asks for more replicas than there are members.
pub fn place_restored(
    registry: &ClusterRegistry,
    mut group: PartitionGroupRecord,
) -> Result<PartitionGroupRecord, Rejection> {
    if candidates(registry, &group.members).len() < group.members.len() {
        group.members.clear();
    }
    let members = candidates(registry, &group.members);
    group.replicas = group.replicas.min(u32::try_from(members.len()).unwrap_or(u32::MAX));
    group.min_in_sync = group.min_in_sync.min(group.replicas);
    let sets = group.sets().map(|set| place(group.partitions_per_set(), group.replication(set).replicas, &members));
    group.partitions = sets.collect::<Result<Vec<_>, _>>()?.concat();
    Ok(group)
}

/// Returns the members that may host replicas of a group with this `members` list.
pub fn candidates(registry: &ClusterRegistry, members: &[MemberName]) -> Vec<Candidate> {
    registry.members.values().filter(|record| record.may_host(members)).map(Candidate::from).collect()
}

impl From<&MemberRecord> for Candidate {
    fn from(record: &MemberRecord) -> Self {
        Self { name: record.name.clone(), node: record.node, zone: record.zone.clone() }
    }
}

fn validate(partitions: u32, replicas: u32, members: &[Candidate]) -> Result<(), Rejection> {
    let invalid = |message: String| Err(Rejection::new(ErrorCode::InvalidArgument, message));
    validate::in_range("partitions", partitions, 1..=PARTITIONS_MAX, "")?;
    let count = members.len();
    if replicas == 0 {
        return invalid(format!("replicas: is 0; choose 1 to {count}, the number of members"));
    }
    if usize::try_from(replicas).unwrap_or(usize::MAX) > count {
        return invalid(format!(
            "replicas: is {replicas}, but there are {count} members; add members or ask for fewer"
        ));
    }
    let mut seen = BTreeSet::new();
    match members.iter().find(|member| !seen.insert(&member.name)) {
        Some(twice) => invalid(format!("members: lists `{}` twice; list it once", twice.name)),
        None => Ok(()),
    }
}

/// Orders members so that zones alternate: the first of each zone by name, then the second of each, and so on.
fn round_robin(members: &[Candidate]) -> Vec<CandidateLoad<'_>> {
    let mut zones: BTreeMap<&str, Vec<&Candidate>> = BTreeMap::new();
    for member in members {
        zones.entry(zone::outermost(&member.zone)).or_default().push(member);
    }
    let mut ranked: Vec<(usize, &str, &Candidate)> = Vec::with_capacity(members.len());
    for (zone, mut members) in zones {
        members.sort_by(|a, b| a.name.cmp(&b.name));
        ranked.extend(members.into_iter().enumerate().map(|(rank, member)| (rank, zone, member)));
    }
    ranked.sort_by_key(|(rank, zone, _)| (*rank, *zone));
    let candidate_load = |(turn, (_, _, candidate))| CandidateLoad { candidate, turn, leaderships: 0, load: 0 };
    ranked.into_iter().enumerate().map(candidate_load).collect()
}

fn place_one(replicas: u32, loads: &mut [CandidateLoad<'_>]) -> PartitionRecord {
    let mut chosen: Vec<usize> = Vec::new();
    for slot in 0..replicas {
        let best_member =
            (0..loads.len()).filter(|at| !chosen.contains(at)).min_by_key(|at| placement_cost(loads, &chosen, *at));
        let best_member = best_member.expect("there are at least as many members as replicas");
        loads[best_member].load += 1;
        loads[best_member].leaderships += u32::from(slot == 0);
        chosen.push(best_member);
    }
    let replica = |at: usize| (loads[at].candidate.name.clone(), loads[at].candidate.node);
    PartitionRecord::new(chosen.into_iter().map(replica).collect())
}

/// Returns the sort key of a candidate for the next replica. Smaller is better.
fn placement_cost(loads: &[CandidateLoad<'_>], chosen: &[usize], at: usize) -> (zone::Neighbours, u32, u32, usize) {
    let candidate_load = &loads[at];
    let others = chosen.iter().map(|other| loads[*other].candidate.zone.as_str());
    let leaderships = if chosen.is_empty() { candidate_load.leaderships } else { 0 };
    (zone::neighbours(&candidate_load.candidate.zone, others), leaderships, candidate_load.load, candidate_load.turn)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    /// Returns members `a1`, `a2`, … in zone `a`, and so on.
    fn members(zones: &[(&str, usize)]) -> Vec<Candidate> {
        let of_zone = |(zone, count): &(&str, usize)| {
            let zone = (*zone).to_owned();
            (1..=*count).map(move |number| Candidate {
                name: MemberName(format!("{zone}{number}")),
                node: NodeId(number as u64),
                zone: zone.clone(),
            })
        };
        zones.iter().flat_map(of_zone).collect()
    }

    fn names(record: &PartitionRecord) -> Vec<&str> {
        record.replicas.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the spread between members of the leadership counts and of the replica counts.
    fn unevenness(placed: &[PartitionRecord], members: &[Candidate]) -> (usize, usize) {
        let spread = |count: &dyn Fn(&MemberName) -> usize| {
            let counts: Vec<usize> = members.iter().map(|member| count(&member.name)).collect();
            counts.iter().max().unwrap() - counts.iter().min().unwrap()
        };
        let leaderships = spread(&|name| placed.iter().filter(|record| record.replicas[0].0 == *name).count());
        let load = spread(&|name| placed.iter().flat_map(|record| &record.replicas).filter(|(n, _)| n == name).count());
        (leaderships, load)
    }

    #[test]
    fn s121_within_a_zone_replicas_go_to_different_racks_and_hosts() {
        let zones = ["a/r1/h1", "a/r1/h1", "a/r1/h2", "a/r2/h3"];
        let member = |(zone, number): (&&str, u64)| Candidate {
            name: MemberName(format!("m{number}")),
            node: NodeId(number),
            zone: (*zone).to_owned(),
        };
        let members: Vec<Candidate> = zones.iter().zip(1..).map(member).collect();
        let zone = |name: &MemberName| members.iter().find(|it| it.name == *name).unwrap().zone.clone();
        for record in place(8, 2, &members).unwrap() {
            let racks: BTreeSet<_> = record.replicas.iter().map(|(name, _)| zone(name)[..4].to_owned()).collect();
            assert_eq!(racks.len(), 2, "{record:?}");
        }
        for record in place(8, 3, &members).unwrap() {
            let hosts: BTreeSet<_> = record.replicas.iter().map(|(name, _)| zone(name)).collect();
            assert_eq!(hosts.len(), 3, "{record:?}");
        }
    }

    #[test]
    fn s104_three_partitions_on_three_members_have_three_leaders() {
        let placed = place(3, 3, &members(&[("a", 1), ("b", 1), ("c", 1)])).unwrap();
        let leaders: BTreeSet<_> = placed.iter().map(|record| names(record)[0]).collect();
        assert_eq!(leaders, BTreeSet::from(["a1", "b1", "c1"]));
        assert!(placed.iter().all(|record| record.replicas.len() == 3));
    }

    #[test]
    fn leaders_and_load_are_even_when_zones_are_equal() {
        for zones in [&[("a", 3)][..], &[("a", 5)], &[("a", 2), ("b", 2)], &[("a", 2), ("b", 2), ("c", 2)], &[("a", 9)]]
        {
            let members = members(zones);
            for replicas in 1..=members.len() as u32 {
                for partitions in 1..=40 {
                    let placed = place(partitions, replicas, &members).unwrap();
                    let (leaderships, load) = unevenness(&placed, &members);
                    assert!(
                        leaderships <= 1 && load <= 1,
                        "{zones:?} x{replicas} p{partitions}: {leaderships}, {load}"
                    );
                }
            }
        }
    }

    #[test]
    fn s121_a_second_replica_goes_to_a_used_zone_only_when_all_zones_are_used() {
        for zones in [&[("a", 4), ("b", 1)][..], &[("a", 1), ("b", 2), ("c", 5)], &[("", 3), ("z", 2)]] {
            let members = members(zones);
            for replicas in 1..=members.len() as u32 {
                for record in place(24, replicas, &members).unwrap() {
                    let used: BTreeSet<_> =
                        names(&record).iter().map(|name| name.trim_end_matches(char::is_numeric)).collect();
                    assert_eq!(used.len(), zones.len().min(replicas as usize), "{record:?}");
                    let distinct: BTreeSet<_> = names(&record).into_iter().collect();
                    assert_eq!(distinct.len(), replicas as usize, "a member hosts a partition once");
                }
            }
        }
    }

    #[test]
    fn the_order_of_the_members_does_not_matter() {
        let mut members = members(&[("a", 3), ("b", 2), ("c", 1)]);
        let placed = place(16, 3, &members).unwrap();
        members.reverse();
        assert_eq!(place(16, 3, &members).unwrap(), placed);
    }

    #[test]
    fn replicas_carry_the_identity_that_they_were_placed_with() {
        let placed = place(1, 2, &members(&[("a", 2)])).unwrap();
        assert_eq!(placed[0].replicas, [(MemberName::from("a1"), NodeId(1)), (MemberName::from("a2"), NodeId(2))]);
    }

    #[test]
    fn an_impossible_placement_is_rejected_with_the_numbers() {
        let two = members(&[("a", 2)]);
        let twice = [two.clone(), two.clone()].concat();
        let cases = [
            (1, 3, &two, "replicas: is 3, but there are 2 members"),
            (1, 0, &two, "replicas: is 0"),
            (0, 1, &two, "partitions: is 0"),
            (PARTITIONS_MAX + 1, 1, &two, "partitions: is 129"),
            (1, 1, &twice, "`a1` twice"),
        ];
        for (partitions, replicas, members, expected) in cases {
            let rejection = place(partitions, replicas, members).unwrap_err();
            assert_eq!(rejection.code, ErrorCode::InvalidArgument);
            assert!(rejection.message.contains(expected), "{}", rejection.message);
        }
    }
}
