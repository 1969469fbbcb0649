//! Finds the moves that wait for a dead member. [`super::next_move`] plans a cancelled move again, among the members
//! that are up.

use crate::command::ReplicaMove;
use crate::ids::{MemberName, NodeId};
use crate::registry::{ClusterRegistry, PartitionRecord};

/// Returns the move back of a partition whose move cannot end without a dead member.
pub fn next_cancellation(registry: &ClusterRegistry, is_dead: &dyn Fn(&MemberName) -> bool) -> Option<ReplicaMove> {
    let mut moving = registry.partitions().filter(|(.., partition)| !partition.may_move(&registry.members));
    moving.find_map(|(id, _, partition)| {
        let to = match partition.configuration {
            None => former_voters(partition, is_dead),
            Some(_) => with_leaving_replica(registry, partition, is_dead),
        };
        let to = to.filter(|to| partition.is_move_cancelled_by(to, &registry.members))?;
        Some(ReplicaMove { partition: id, from: partition.replicas.clone(), to })
    })
}

/// A Raft move needs every new voter, and a majority of the desired ones. Going back needs a majority of the former ones.
fn former_voters(
    partition: &PartitionRecord,
    is_dead: &dyn Fn(&MemberName) -> bool,
) -> Option<Vec<(MemberName, NodeId)>> {
    let has_quorum =
        |voters: &[(MemberName, NodeId)]| 2 * voters.iter().filter(|(name, _)| !is_dead(name)).count() > voters.len();
    let (former, desired) = (partition.initial_voters(), &partition.replicas);

    let is_stuck = !has_quorum(desired) || desired.iter().any(|voter| is_dead(&voter.0) && !former.contains(voter));
    (is_stuck && has_quorum(former)).then(|| former.to_vec())
}

/// A leaving replica in memory waits until every desired one is in sync. So it takes the place of any that is dead.
fn with_leaving_replica(
    registry: &ClusterRegistry,
    partition: &PartitionRecord,
    is_dead: &dyn Fn(&MemberName) -> bool,
) -> Option<Vec<(MemberName, NodeId)>> {
    let dead = partition.joining_members(&registry.members).into_iter().find(|name| is_dead(name))?;
    let leaving = partition.leaving_members(&registry.members).into_iter().find(|name| !is_dead(name))?;

    let mut replicas = partition.replicas.clone();
    *replicas.iter_mut().find(|(name, _)| name == dead)? = (leaving.clone(), registry.members.get(leaving)?.node);
    Some(replicas)
}
