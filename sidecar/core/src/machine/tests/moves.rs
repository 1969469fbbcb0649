//! Moves that wait for a dead member, and members that have retired. A member's name is one letter.

use super::registry::{create_partition_group, member, record, register};
use super::*;
use crate::command::ReplicaMove;
use crate::ids::{NodeId, PartitionId};
use crate::limits::CLUSTER_MEMBERS_MAX;
use crate::placement::{next_cancellation, next_move};
use crate::registry::{MemberKind, PartitionRecord, Protocol};
use crate::version::{CANCELLED_MOVES, UNCOUNTED_RETIRED_MEMBERS};

fn on(names: &str) -> Vec<(MemberName, NodeId)> {
    names.chars().map(|name| (MemberName(name.to_string()), NodeId(name.into()))).collect()
}

fn id() -> PartitionId {
    PartitionId { group: "data".into(), index: 1 }
}

fn retire(name: &str, is_retired: bool) -> Command {
    registry(RegistryOp::Retire { member: name.into(), is_retired })
}

fn confirm(names: &str) -> Command {
    registry(RegistryOp::ConfirmVoters { partition: id(), replicas: on(names) })
}

/// Returns the management group of the members `a` to `e`, whose only partition has begun a move.
fn moving(version: u32, protocol: Protocol, from: &str, to: &str) -> Partition {
    let mut management = Partition::management();
    for (name, NodeId(node)) in on("abcde") {
        management.ok(register(member(name.as_str(), MemberKind::Persistent, node, 1, node)));
    }
    management.ok(Command::RaiseVersion(version));

    let (partitions, replicas) = (vec![PartitionRecord::new(on(from))], from.len() as u32);
    management.ok(create_partition_group(PartitionGroupRecord {
        protocol,
        partitions,
        replicas,
        ..record("data", 1, &[])
    }));
    management.ok(registry(RegistryOp::MoveReplicas(ReplicaMove { partition: id(), from: on(from), to: on(to) })));
    management
}

/// Applies the cancellation that is due, and returns whether there was one.
fn cancel(management: &mut Partition, dead: &str) -> bool {
    let due = next_cancellation(management.machine.registry(), &|name| dead.contains(name.as_str()));
    due.map(|back| management.ok(registry(RegistryOp::MoveReplicas(back)))).is_some()
}

fn placement(management: &Partition) -> PartitionRecord {
    management.machine.registry().partition(&id()).unwrap().1.clone()
}

#[test]
fn a_move_is_cancelled_only_if_it_needs_a_dead_member_and_can_go_back() {
    use Protocol::{PrimaryBackup, Raft};
    for (protocol, from, to, dead, is_cancelled) in [
        (Raft, "abc", "abd", "d", true),
        (Raft, "a", "d", "d", true),
        (Raft, "a", "ade", "e", true),
        (Raft, "abc", "a", "a", true),
        (Raft, "abc", "abd", "", false),
        (Raft, "abc", "abd", "a", false),
        (Raft, "abc", "abd", "c", false),
        (Raft, "abc", "abd", "bcd", false),
        (PrimaryBackup, "ab", "ad", "d", true),
        (PrimaryBackup, "ab", "ad", "b", false),
        (PrimaryBackup, "ab", "ad", "bd", false),
    ] {
        let mut management = moving(CANCELLED_MOVES, protocol, from, to);
        assert_eq!(cancel(&mut management, dead), is_cancelled, "{protocol:?} from {from} to {to} without {dead}");
        assert!(!cancel(&mut management, dead), "a move is cancelled once");
    }
}

#[test]
fn a_cancelled_raft_move_keeps_all_hosts_until_the_leader_reports_how_far_it_got() {
    for voters in ["abc", "abd"] {
        let mut management = moving(CANCELLED_MOVES, Protocol::Raft, "abc", "abd");
        assert!(cancel(&mut management, "d"));
        let cancelled = placement(&management);
        assert_eq!((cancelled.previous_voters, cancelled.replicas), (Some(on("abc")), on("abd")));

        management.ok(confirm(voters));
        assert_eq!(placement(&management), PartitionRecord::new(on(voters)));
    }
}

#[test]
fn a_drain_whose_target_dies_goes_on_to_another_member_once_the_version_is_active() {
    for protocol in [Protocol::Raft, Protocol::PrimaryBackup] {
        for (version, expected) in [(CANCELLED_MOVES - 1, None), (CANCELLED_MOVES, Some(on("abe")))] {
            let mut management = moving(version, protocol, "abc", "abd");
            management.ok(retire("c", true));
            assert!(cancel(&mut management, "d"));
            management.ok(confirm("abc"));

            let next = next_move(management.machine.registry(), &|name| name.as_str() != "d", &|_| false);
            assert_eq!(next.map(|next| next.to), expected, "{protocol:?}");
        }
    }
}

#[test]
fn a_voter_that_lost_its_data_directory_during_a_cancelled_move_is_replaced() {
    let mut management = moving(CANCELLED_MOVES, Protocol::Raft, "abc", "abd");
    let replacement = member("c", MemberKind::Persistent, 9, 1, 9);
    management.ok(registry(RegistryOp::ReplaceDataDir { lost: on("c")[0].1, replacement }));
    assert!(cancel(&mut management, "d"));
    management.ok(confirm("abc"));

    let replacing = placement(&management);
    assert_eq!((replacing.previous_voters, replacing.replicas[2].1), (Some(on("abc")), NodeId(9)));
    assert!(!cancel(&mut management, "c"), "the lost data directory is no way back");
}

#[test]
fn a_retired_member_stops_counting_against_the_limit_once_its_replicas_have_moved() {
    let newcomer = |name: &str| register(member(name, MemberKind::Persistent, 9, 1, 9));
    let mut management = moving(UNCOUNTED_RETIRED_MEMBERS - 1, Protocol::Raft, "abc", "abd");
    for number in management.machine.registry().members.len()..CLUSTER_MEMBERS_MAX {
        management.unwitnessed(None, newcomer(&number.to_string())).unwrap();
    }
    let mut error_of = |command| management.unwitnessed(None, command).err().map(|rejection| rejection.code);

    let full = Some(ErrorCode::LimitReached);
    for (command, expected) in [
        (retire("c", true), None),
        (retire("e", true), None),
        (newcomer("x"), full),
        (Command::RaiseVersion(UNCOUNTED_RETIRED_MEMBERS), None),
        (newcomer("x"), None),
        (newcomer("y"), full),
        (confirm("abd"), None),
        (newcomer("y"), None),
        (retire("e", false), full),
    ] {
        assert_eq!(error_of(command.clone()), expected, "{command:?}");
    }
}
