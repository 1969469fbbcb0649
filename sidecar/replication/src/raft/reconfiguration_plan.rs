//! Plans the next step from a partition's current membership to a declared one. The planner is pure and stateless.
//!
//! | membership | condition | step |
//! |---|---|---|
//! | joint | this leader is not in the target set | transfer leadership to a caught-up voter of that set |
//! | joint | otherwise | leave the joint configuration: to the declared voters if they are one of its sets, otherwise to the new set |
//! | uniform | this leader is not a voter | transfer leadership to a caught-up voter |
//! | uniform | some learners are not declared | remove them |
//! | uniform | the voters are the declared ones | done |
//! | uniform | a declared learner has not caught up | wait for it |
//! | uniform | a declared voter is missing | add one as a learner |
//! | uniform | no majority of the declared voters has caught up | wait for them |
//! | uniform | otherwise | enter a joint configuration of the current and the declared voters |
//!
//! Only the committed membership decides, so the next leader resumes at the step that was reached. Joint consensus
//! follows section 6 of the Raft paper, and catching up as a learner follows section 4.2.1 of Ongaro's thesis. Outside
//! a joint configuration, which needs a majority of *each* set, the voters are always the old set or the declared set.
//! So a lost volume is replaced by swapping identities, never by adding a voter.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::{Membership, RaftNode};

/// The declared voters.
pub(crate) type DeclaredVoters = BTreeMap<u64, RaftNode>;

/// What the leader does next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReconfigurationStep {
    /// The membership is the declared one.
    Done,
    /// Append this membership after the current one.
    Append(Membership),
    /// Wait until these replicas have caught up with the leader's log.
    Await(BTreeSet<u64>),
    /// Transfer leadership to one of these voters.
    TransferLeadership(BTreeSet<u64>),
}

/// Why a declared membership is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidMembership {
    #[error("no voters are declared; a partition needs at least one")]
    NoVoters,
    #[error(
        "{member} is declared twice, as node {first} and as node {second}; declare a member that has lost its volume \
         with its new identity only, and the same change removes the old one"
    )]
    MemberTwice { member: String, first: u64, second: u64 },
    #[error("node {node} is declared as {declared}, but it is {known}: an identity never moves to another member")]
    OtherMember { node: u64, declared: String, known: String },
    #[error("the partition has no membership yet: form it first")]
    NotFormed,
}

/// Returns the next step of the leader `own`. `is_caught_up` says whether a replica is responsive and close to the
/// commit index.
pub(crate) fn next_step(
    own: u64,
    membership: &Membership,
    declared: &DeclaredVoters,
    is_caught_up: impl Fn(u64) -> bool,
) -> Result<ReconfigurationStep, InvalidMembership> {
    check(membership, declared)?;
    let goal: BTreeSet<u64> = declared.keys().copied().collect();
    let known = |node: &u64| membership.get_node(node).is_some();
    match membership.get_joint_config().as_slice() {
        [] => Err(InvalidMembership::NotFormed),
        [voters] if !voters.contains(&own) => Ok(transfer_to_one_of(voters, is_caught_up)),
        [voters] => {
            if membership.non_write_voter_ids().any(|learner| !goal.contains(&learner)) {
                return Ok(ReconfigurationStep::Append(uniform(membership, voters, &goal)));
            }
            if *voters == goal {
                return Ok(ReconfigurationStep::Done);
            }
            let behind: BTreeSet<u64> =
                goal.iter().copied().filter(|node| *node != own && !is_caught_up(*node)).collect();
            let new_voters: BTreeSet<u64> = goal.difference(voters).copied().collect();
            // Add one learner at a time, so that the leader sends its snapshot to only one replica.
            let late: BTreeSet<u64> = new_voters.intersection(&behind).copied().filter(known).collect();
            if !late.is_empty() {
                return Ok(ReconfigurationStep::Await(late));
            }
            if let Some((node, raft_node)) = declared.iter().find(|(node, _)| !known(node)) {
                return Ok(ReconfigurationStep::Append(with_learner(membership, *node, raft_node)));
            }
            // A joint configuration that cannot commit would stop the partition.
            if 2 * (goal.len() - behind.len()) <= goal.len() {
                return Ok(ReconfigurationStep::Await(behind));
            }
            Ok(ReconfigurationStep::Append(build_membership(vec![voters.clone(), goal], nodes(membership))))
        }
        [sides @ .., later] => {
            let to = sides.iter().find(|side| **side == goal).unwrap_or(later);
            if !to.contains(&own) {
                return Ok(transfer_to_one_of(to, is_caught_up));
            }
            Ok(ReconfigurationStep::Append(uniform(membership, to, &goal)))
        }
    }
}

fn check(membership: &Membership, declared: &DeclaredVoters) -> Result<(), InvalidMembership> {
    if declared.is_empty() {
        return Err(InvalidMembership::NoVoters);
    }
    let mut by_member = BTreeMap::new();
    for (node, raft_node) in declared {
        if let Some(first) = by_member.insert(&raft_node.member, *node) {
            return Err(InvalidMembership::MemberTwice { member: raft_node.member.clone(), first, second: *node });
        }
        match membership.get_node(node) {
            Some(known) if known != raft_node => {
                let (declared, known) = (raft_node.member.clone(), known.member.clone());
                return Err(InvalidMembership::OtherMember { node: *node, declared, known });
            }
            Some(_) | None => {}
        }
    }
    Ok(())
}

fn transfer_to_one_of(voters: &BTreeSet<u64>, is_caught_up: impl Fn(u64) -> bool) -> ReconfigurationStep {
    let eligible: BTreeSet<u64> = voters.iter().copied().filter(|node| is_caught_up(*node)).collect();
    if eligible.is_empty() {
        ReconfigurationStep::Await(voters.clone())
    } else {
        ReconfigurationStep::TransferLeadership(eligible)
    }
}

fn nodes(membership: &Membership) -> BTreeMap<u64, RaftNode> {
    membership.nodes().map(|(node, raft_node)| (*node, raft_node.clone())).collect()
}

fn build_membership(voters: Vec<BTreeSet<u64>>, nodes: BTreeMap<u64, RaftNode>) -> Membership {
    Membership::new(voters, nodes).expect("every voter is one of the nodes, and no set of voters is empty")
}

/// Returns a membership with exactly these voters. Other declared replicas stay as learners.
fn uniform(membership: &Membership, voters: &BTreeSet<u64>, goal: &BTreeSet<u64>) -> Membership {
    let mut nodes = nodes(membership);
    nodes.retain(|node, _| voters.contains(node) || goal.contains(node));
    build_membership(vec![voters.clone()], nodes)
}

fn with_learner(membership: &Membership, node: u64, raft_node: &RaftNode) -> Membership {
    let mut nodes = nodes(membership);
    nodes.insert(node, raft_node.clone());
    build_membership(membership.get_joint_config().clone(), nodes)
}

#[cfg(test)]
mod tests;
