#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use proptest::prelude::*;

use super::*;

fn raft_node(node: u64) -> RaftNode {
    RaftNode { member: format!("member-{node}") }
}

fn declare(nodes: &[u64]) -> DeclaredVoters {
    nodes.iter().map(|node| (*node, raft_node(*node))).collect()
}

/// Builds a membership from voter sets and learners.
fn membership(voters: &[&[u64]], learners: &[u64]) -> Membership {
    let nodes = voters.iter().copied().flatten().chain(learners).map(|node| (*node, raft_node(*node))).collect();
    build_membership(voters.iter().map(|side| side.iter().copied().collect()).collect(), nodes)
}

fn set(nodes: &[u64]) -> BTreeSet<u64> {
    nodes.iter().copied().collect()
}

#[test]
fn the_next_step_follows_each_row_of_the_table() {
    let all: &[u64] = &[1, 2, 3, 4, 5, 6, 7];
    let append = |voters, learners| ReconfigurationStep::Append(membership(voters, learners));
    // Leader, voter sets, learners, declared voters, caught-up replicas, expected step.
    type Row<'a> = (u64, &'a [&'a [u64]], &'a [u64], &'a [u64], &'a [u64], ReconfigurationStep);
    let rows: &[Row<'_>] = &[
        (1, &[&[1, 2, 3]], &[], &[1, 2, 3], &[], ReconfigurationStep::Done),
        (1, &[&[1, 2, 3]], &[4], &[1, 2, 3], all, append(&[&[1, 2, 3]], &[])),
        // One learner is added at a time, after the previous one has caught up.
        (1, &[&[1]], &[], &[1, 2, 3], all, append(&[&[1]], &[2])),
        (1, &[&[1]], &[2], &[1, 2, 3], &[3], ReconfigurationStep::Await(set(&[2]))),
        (1, &[&[1]], &[2], &[1, 2, 3], &[2], append(&[&[1]], &[2, 3])),
        (1, &[&[1]], &[2, 3], &[1, 2, 3], all, append(&[&[1], &[1, 2, 3]], &[])),
        // A learner that is not declared is removed. A swap works while the departing voter is dead.
        (1, &[&[1, 2, 3]], &[5], &[1, 2, 4], all, append(&[&[1, 2, 3]], &[])),
        (1, &[&[1, 2, 3]], &[4], &[1, 2, 4], &[2, 4], append(&[&[1, 2, 3], &[1, 2, 4]], &[])),
        (1, &[&[1, 2, 3], &[1, 2, 4]], &[], &[1, 2, 4], &[], append(&[&[1, 2, 4]], &[])),
        // Voters are removed without replacement if a majority of the remaining ones has caught up.
        (1, &[&[1, 2, 3]], &[], &[1], &[], append(&[&[1, 2, 3], &[1]], &[])),
        (1, &[&[1, 2, 3]], &[], &[1, 2], &[3], ReconfigurationStep::Await(set(&[2]))),
        // The leader is removed.
        (1, &[&[1, 2, 3]], &[4], &[2, 3, 4], all, append(&[&[1, 2, 3], &[2, 3, 4]], &[])),
        (1, &[&[1, 2, 3], &[2, 3, 4]], &[], &[2, 3, 4], &[1, 4], ReconfigurationStep::TransferLeadership(set(&[4]))),
        (1, &[&[1, 2, 3], &[2, 3, 4]], &[], &[2, 3, 4], &[1], ReconfigurationStep::Await(set(&[2, 3, 4]))),
        (4, &[&[1, 2, 3], &[2, 3, 4]], &[], &[2, 3, 4], all, append(&[&[2, 3, 4]], &[])),
        (1, &[&[2, 3]], &[], &[2, 3], all, ReconfigurationStep::TransferLeadership(set(&[2, 3]))),
        // The declaration changes midway, back or onward. A removed voter that is declared again stays as a learner.
        (1, &[&[1, 2, 3], &[1, 2, 4]], &[], &[1, 2, 3], &[], append(&[&[1, 2, 3]], &[])),
        (1, &[&[1, 2, 3], &[1, 2, 4]], &[6], &[1, 3, 5], all, append(&[&[1, 2, 4]], &[3])),
    ];
    for (own, voters, learners, declared, caught_up, step) in rows {
        let before = membership(voters, learners);
        let next = next_step(*own, &before, &declare(declared), |node| caught_up.contains(&node));
        assert_eq!(next.as_ref(), Ok(step), "{own} leads {before}, {declared:?} declared, {caught_up:?} follow");
    }
}

#[test]
fn an_invalid_declaration_is_rejected_with_the_reason() {
    let present = membership(&[&[1, 2, 3]], &[4]);
    let rejection = |declared: &DeclaredVoters| next_step(1, &present, declared, |_| true).unwrap_err().to_string();
    assert!(rejection(&DeclaredVoters::new()).contains("no voters"));
    let mut twice = declare(&[1, 2, 3]);
    twice.insert(9, raft_node(3));
    let message = rejection(&twice);
    assert!(message.contains("member-3 is declared twice, as node 3 and as node 9"), "{message}");
    for known in [3, 4] {
        let mut renamed = declare(&[1, 2]);
        renamed.insert(known, raft_node(8));
        let message = rejection(&renamed);
        assert!(
            message.contains(&format!("node {known} is declared as member-8, but it is member-{known}")),
            "{message}"
        );
    }
    let nothing = next_step(1, &Membership::default(), &declare(&[1]), |_| true);
    assert_eq!(nothing, Err(InvalidMembership::NotFormed));
    // A member's old identity may still be a voter while its new identity joins.
    let swap: DeclaredVoters = [(1, raft_node(1)), (2, raft_node(2)), (9, raft_node(3))].into();
    assert!(matches!(next_step(1, &present, &swap, |_| true), Ok(ReconfigurationStep::Append(_))));
}

/// What may happen between two steps.
#[derive(Clone, Debug)]
enum Event {
    /// The leader takes its next step while these replicas are caught up.
    Step { caught_up: BTreeSet<u64> },
    /// The leader crashes, and the voter at this position leads next.
    Crash { next: usize },
    /// Different voters are declared.
    Declare(BTreeSet<u64>),
}

fn voters(of: std::ops::RangeInclusive<u64>) -> impl Strategy<Value = BTreeSet<u64>> {
    proptest::collection::btree_set(of, 1..=5)
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        6 => proptest::collection::btree_set(1..=8_u64, 0..=8).prop_map(|caught_up| Event::Step { caught_up }),
        1 => (0..8_usize).prop_map(|next| Event::Crash { next }),
        1 => voters(1..=8).prop_map(Event::Declare),
    ];
    proptest::collection::vec(event, 0..40)
}

struct Model {
    leader: u64,
    membership: Membership,
    declared: DeclaredVoters,
    /// The voter sets that were in force outside a joint configuration.
    stood_alone: BTreeSet<BTreeSet<u64>>,
    was_declared: BTreeSet<BTreeSet<u64>>,
}

impl Model {
    fn declare(&mut self, voters: &BTreeSet<u64>) {
        self.declared = voters.iter().map(|node| (*node, raft_node(*node))).collect();
        self.was_declared.insert(voters.clone());
    }

    /// Takes one step, and returns whether there was one.
    fn step(&mut self, caught_up: &BTreeSet<u64>) -> bool {
        let is_caught_up = |node| node == self.leader || caught_up.contains(&node);
        match next_step(self.leader, &self.membership, &self.declared, is_caught_up).unwrap() {
            ReconfigurationStep::Done => {
                assert_eq!(self.membership, membership(&[&self.declared.keys().copied().collect::<Vec<_>>()], &[]));
                return false;
            }
            ReconfigurationStep::Await(nodes) => assert!(nodes.iter().any(|node| !is_caught_up(*node))),
            ReconfigurationStep::TransferLeadership(eligible) => {
                assert!(
                    eligible
                        .iter()
                        .all(|node| is_caught_up(*node) && self.membership.voter_ids().any(|voter| voter == *node))
                );
                self.leader = *eligible.first().unwrap();
            }
            ReconfigurationStep::Append(next) => {
                self.check(&next, caught_up);
                self.membership = next;
            }
        }
        true
    }

    fn check(&mut self, next: &Membership, caught_up: &BTreeSet<u64>) {
        let (old, new) = (self.membership.get_joint_config(), next.get_joint_config());
        assert_ne!(self.membership, *next);
        assert!(old.iter().any(|side| new.contains(side)), "every two majorities have a replica in common");
        let is_caught_up = |node: &u64| *node == self.leader || caught_up.contains(node);
        match new.as_slice() {
            [alone] => {
                assert!(self.stood_alone.contains(alone) || self.was_declared.contains(alone));
                assert!(alone.contains(&self.leader), "every leader is a voter");
                self.stood_alone.insert(alone.clone());
                // At most one replica is added, and no undeclared replica stays behind.
                let added = next.nodes().filter(|(node, _)| self.membership.get_node(node).is_none()).count();
                assert!(added <= 1);
                if old.len() == 2 {
                    assert!(next.non_write_voter_ids().all(|node| self.declared.contains_key(&node)));
                }
                if added == 1 {
                    assert!(self.membership.non_write_voter_ids().all(|learner| is_caught_up(&learner)));
                }
            }
            [from, to] => {
                assert_eq!(old.as_slice(), std::slice::from_ref(from));
                assert!(to.iter().copied().eq(self.declared.keys().copied()));
                assert!(to.difference(from).all(is_caught_up));
                assert!(2 * to.iter().filter(|node| is_caught_up(node)).count() > to.len(), "it can commit");
            }
            other => panic!("{other:?}"),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2_000) })]

    #[test]
    fn any_history_reaches_the_declared_voters_and_no_undeclared_set_votes_alone(
        first in voters(1..=5),
        events in events(),
    ) {
        let nodes = first.iter().copied().collect::<Vec<_>>();
        let mut model = Model {
            leader: nodes[0],
            membership: membership(&[&nodes], &[]),
            declared: DeclaredVoters::new(),
            stood_alone: [first.clone()].into(),
            was_declared: BTreeSet::new(),
        };
        model.declare(&first);
        for event in events {
            match event {
                Event::Step { caught_up } => drop(model.step(&caught_up)),
                Event::Crash { next } => {
                    let voters: Vec<u64> = model.membership.voter_ids().collect();
                    model.leader = voters[next % voters.len()];
                }
                Event::Declare(voters) => model.declare(&voters),
            }
        }
        let everyone = (1..=8).collect();
        // Leave a joint configuration, remove a learner, add five, pass one more joint configuration, and transfer
        // leadership twice.
        let mut left = 12;
        while model.step(&everyone) {
            left -= 1;
            prop_assert!(left > 0, "{} for {:?}", model.membership, model.declared);
        }
    }
}
