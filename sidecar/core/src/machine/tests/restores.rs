//! A restored partition, and the steps of a restore in the registry.

use super::*;
use crate::command::{RestoreOp, RestorePlan, Settlement};
use crate::placement::place_restored;
use crate::registry::MemberKind;
use crate::timeline::Timeline;

fn restored(backup: &Machine, timeline: u32) -> Machine {
    let machine = backup.clone().into_restored(Timeline(timeline).first_generation()).unwrap();
    assert_eq!(restore(&chunks(&machine)).unwrap(), machine, "a replica in memory equals one from a snapshot");
    machine
}

/// Applies a command without a witness, which would lack the events before the backup.
fn apply(machine: &mut Machine, command: Command) -> Outcome {
    machine.apply(Revision(machine.revision().0 + 1), 1_000, &Envelope { request: None, command }).unwrap().outcome
}

/// Leads a group and takes a lock. Returns the term, the token and the revision.
fn issue(machine: &mut Machine) -> [u64; 3] {
    let session = session_of(&apply(machine, open("a", 1)).unwrap());
    let reply = apply(machine, join("g", session)).unwrap();
    let (member, group) = joined(&reply);
    let (token, state) = lock_request(&apply(machine, acquire("l", session)).unwrap());
    assert_eq!((group.leader, state), (Some(member), LockRequestState::Granted), "earlier sessions have ended");
    [group.term.0, token.0, machine.revision().0]
}

#[test]
fn d4_a_restored_partition_continues_above_all_recoveries_of_earlier_timelines() {
    let mut backup = Machine::new(3);
    apply(&mut backup, put("m", "k", "v")).unwrap();
    issue(&mut backup);
    let mut former = backup.clone();
    for timeline in [1, 2, Timeline::MAX.0] {
        apply(&mut former, Command::Recover(255)).unwrap();
        let before = issue(&mut former);
        former = restored(&backup, timeline);
        assert_eq!(former.maps, backup.maps);
        assert_eq!((former.recoveries(), former.version()), (0, version::TIMELINES));
        let after = issue(&mut former);
        assert!(before.iter().zip(after).all(|(before, after)| *before < after), "{before:?} {after:?}");
    }
}

#[test]
fn d4_a_lock_that_moves_into_a_restored_partition_keeps_rising() {
    let mut machine = restored(&Machine::new(0), 1);
    let floor = Token((Timeline(1).first_generation() << TERM_BITS) + 5_000);
    apply(&mut machine, lock("l", LockOp::RaiseTokens(floor))).unwrap();
    assert!(issue(&mut machine)[1] > floor.0);
}

#[test]
fn no_token_floor_keeps_a_backup_from_being_restored() {
    let mut partition = Partition::newest();
    let floor = Token(Timeline::MAX.first_generation() << TERM_BITS);
    assert_eq!(partition.rejected(lock("l", LockOp::RaiseTokens(floor))).code, ErrorCode::InvalidArgument);
    partition.machine.into_restored(Timeline(1).first_generation()).unwrap();
}

#[test]
fn d4_an_attempt_from_before_a_backup_settles_nothing_after_the_restore() {
    let (mut partition, [session, ..]) = queues::partition();
    partition.submit(queues::submission("a"));
    let consumer = partition.consumer(session);
    let settle = queues::settle(&partition.credit(consumer, 1)[0], Settlement::Done(None));
    assert!(apply(&mut restored(&partition.machine, 1), settle.clone()).is_err());
    partition.ok(settle);
}

#[test]
fn a_partition_is_restored_only_into_a_later_timeline() {
    let machine = restored(&Machine::new(0), 2);
    for timeline in [0, 2, Timeline::MAX.0 + 1] {
        let rejection = machine.clone().into_restored(Timeline(timeline).first_generation()).unwrap_err();
        assert!(rejection.message.starts_with("timeline: "), "{rejection}");
    }
    assert_eq!([0, 8_191, 8_192, 16_385].map(Timeline::after), [1, 1, 2, 2].map(Timeline));
}

fn start_member(run: u64) -> Command {
    registry::register(registry::member("m", MemberKind::Persistent, 1, run, run))
}

fn create_data() -> Command {
    registry::create_partition_group(registry::record("data", 1, &[("m", 1)]))
}

fn step(op: RestoreOp) -> Command {
    registry(RegistryOp::Restore(op))
}

fn new_cluster() -> Partition {
    let mut cluster = Partition::management();
    for command in [start_member(1), Command::RaiseVersion(version::TIMELINES), create_data()] {
        cluster.ok(command);
    }
    cluster
}

/// Begins to restore a group that had two other members. Returns the last step.
fn begin(cluster: &mut Partition) -> Command {
    let Reply::Count(generation) = cluster.ok(step(RestoreOp::Begin(Timeline(1)))) else { panic!("no generation") };
    let members = vec!["x".into(), "y".into()];
    let group = PartitionGroupRecord { members, ..registry::record("old", 2, &[("x", 8), ("y", 9)]) };
    let groups = vec![place_restored(cluster.machine.registry(), group).unwrap()];
    let runs = BTreeMap::from([("m".into(), Run(1))]);
    step(RestoreOp::Finish(RestorePlan { generation, groups, runs, default_group: Some("old".into()) }))
}

#[test]
fn a_cluster_has_no_partition_group_until_its_restore_finishes() {
    let mut cluster = new_cluster();
    let finish = begin(&mut cluster);
    cluster.machine = restore(&chunks(&cluster.machine)).unwrap();
    assert!(cluster.machine.registry().partition_groups.is_empty());
    assert_eq!(cluster.rejected(create_data()).code, ErrorCode::Overloaded);
    assert_eq!(Timeline::of(cluster.machine.revision()), Timeline(0));
    cluster.ok(finish);
    cluster.ok(create_data());
    let groups = &cluster.machine.registry().partition_groups;
    let (old, data) = (&groups[&"old".into()], &groups[&"data".into()]);
    assert_eq!((old.replicas, old.partitions.len(), old.generation), (1, 2, Timeline(1).first_generation()));
    assert!(data.generation > old.generation);
    assert_eq!(Timeline::of(cluster.machine.revision()), Timeline(1));
    assert_eq!(cluster.rejected(step(RestoreOp::Begin(Timeline(1)))).code, ErrorCode::InvalidArgument);
}

#[test]
fn a_restore_does_not_begin_in_a_cluster_with_data() {
    let mut cluster = new_cluster();
    cluster.ok(registry::first_use("data", "g"));
    assert_eq!(cluster.rejected(step(RestoreOp::Begin(Timeline(1)))).code, ErrorCode::NotEmpty);
    assert_eq!(cluster.machine.registry().primitive_count(&"data".into()), 1);
}

#[test]
fn a_restore_does_not_finish_after_another_began_or_a_member_restarted() {
    let mut cluster = new_cluster();
    let (first, second) = (begin(&mut cluster), begin(&mut cluster));
    assert!(cluster.rejected(first).message.contains("superseded"));
    cluster.ok(start_member(2));
    assert!(cluster.rejected(second).message.contains("`m` has restarted"));
}
