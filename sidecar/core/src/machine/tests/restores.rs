//! A partition whose history is lost, and the steps of a restore in the registry.

use super::*;
use crate::command::{RestoreOp, RestorePlan, RestoredTenants, Settlement};
use crate::placement::place_restored;
use crate::registry::MemberKind;
use crate::timeline::Timeline;

const DAY_MS: u64 = 86_400_000;

/// Applies a command without a witness, which would lack the events before the backup.
fn apply_at(machine: &mut Machine, wall_ms: u64, command: Command) -> Outcome {
    machine.apply(Revision(machine.revision().0 + 1), wall_ms, &Envelope { request: None, command }).unwrap().outcome
}

fn apply(machine: &mut Machine, command: Command) -> Outcome {
    apply_at(machine, 1_000, command)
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

#[track_caller]
fn assert_rise(before: [u64; 3], after: [u64; 3]) {
    assert!(before.iter().zip(after).all(|(before, after)| *before < after), "{before:?} {after:?}");
}

#[test]
fn d4_restores_and_recoveries_of_one_state_rise_with_the_clock_and_stay_below_2_to_the_53() {
    let mut state = Machine::new(3);
    apply(&mut state, Command::RaiseVersion(MACHINE_VERSION)).unwrap();
    apply(&mut state, put("m", "k", "v")).unwrap();
    let mut last = issue(&mut state);

    for (step, wall_ms) in (TODAY_MS..).step_by(1_000).take(300).enumerate() {
        let mut machine = state.clone();
        if step % 3 == 0 {
            apply_at(&mut machine, wall_ms, Command::Recover(1)).unwrap();
            assert_eq!(restore(&chunks(&machine)).unwrap().recoveries(), 1);
        } else {
            machine = restored_at(machine, wall_ms);
        }

        assert_eq!(machine.maps, state.maps);
        let issued = issue(&mut machine);
        assert_rise(std::mem::replace(&mut last, issued), issued);
        assert!(issued.iter().all(|number| *number < 1 << 53), "{issued:?}");
    }
}

#[test]
fn d4_numbers_rise_from_those_of_the_state_whatever_the_clock_shows() {
    // The last is a restored timeline of an earlier release.
    for generation in [0, generation::above(0, TODAY_MS), Timeline(7).first_generation()] {
        for wall_ms in [0, TODAY_MS - DAY_MS, TODAY_MS, u64::MAX] {
            let mut state = Machine::new(generation);
            apply(&mut state, Command::RaiseVersion(MACHINE_VERSION)).unwrap();
            let (before, mut recovered) = (issue(&mut state), state.clone());

            apply_at(&mut recovered, wall_ms, Command::Recover(1)).unwrap();
            assert_rise(before, issue(&mut recovered));
            assert_rise(before, issue(&mut restored_at(state, wall_ms)));
        }
    }
}

#[test]
fn d4_the_restore_of_a_partition_that_has_applied_nothing_does_not_overtake_the_clock() {
    let unused = Machine::new(generation::above(0, TODAY_MS));
    let mut later = Machine::new(generation::above(0, TODAY_MS + DAY_MS + 1_000));
    assert_rise(issue(&mut restored_at(unused, TODAY_MS + DAY_MS)), issue(&mut later));
}

#[test]
fn d4_a_new_cluster_jumps_once_above_its_predecessor() {
    let mut former = Machine::new(5);
    let mut management = new_cluster();
    management.now_ms = TODAY_MS;
    let mut report = |known| match management.ok(registry(RegistryOp::Succeed { known })) {
        Reply::Count(generation) => Command::Succeed { known, generation },
        reply => panic!("{reply:?}"),
    };
    let mut machine = Machine::new(0);
    apply(&mut machine, Command::RaiseVersion(MACHINE_VERSION)).unwrap();
    issue(&mut machine);
    let expire = |machine: &mut Machine| {
        let session = machine.sessions()[0].id;
        assert_eq!(machine.session_held_by(session, &"a".into(), 1), None, "the session cannot be renewed");
        assert!(machine.group(&"g".into()).unwrap().leader.is_some(), "its promises are kept");
        apply(machine, Command::ExpireSessions(vec![session])).unwrap();
    };

    apply(&mut machine, report(5)).unwrap();
    expire(&mut machine);
    assert_rise(issue(&mut former), issue(&mut machine));
    let session = machine.sessions()[0].id;
    apply(&mut machine, report(4)).unwrap();
    assert!(machine.session_held_by(session, &"a".into(), 1).is_some(), "a further survivor ends no session");

    let ahead = generation::above(0, TODAY_MS + DAY_MS);
    apply(&mut machine, report(ahead)).unwrap();
    expire(&mut machine);
    assert_rise(issue(&mut Machine::new(ahead)), issue(&mut machine));
    assert_eq!(management.rejected(registry(RegistryOp::Succeed { known: u64::MAX })).code, ErrorCode::InvalidArgument);
}

#[test]
fn d4_a_lock_that_moves_from_a_dated_generation_keeps_rising() {
    let floor = Token(issue(&mut Machine::new(generation::above(0, TODAY_MS + DAY_MS)))[1]);
    for mut machine in [Partition::newest().machine, restored_at(Machine::new(0), TODAY_MS)] {
        apply(&mut machine, lock("l", LockOp::RaiseDatedTokens(floor))).unwrap();
        assert!(issue(&mut machine)[1] > floor.0);
    }
}

#[test]
fn no_token_floor_keeps_a_backup_from_being_restored() {
    let mut partition = Partition::newest();
    let floor = Token(Timeline::MAX.first_generation() << TERM_BITS);
    for op in [LockOp::RaiseTokens(floor), LockOp::RaiseDatedTokens(floor), LockOp::RaiseDatedTokens(Token(1 << 53))] {
        assert_eq!(partition.rejected(lock("l", op)).code, ErrorCode::InvalidArgument);
    }
    assert!(issue(&mut restored_at(partition.machine, TODAY_MS))[1] < 1 << 53);
}

#[test]
fn d4_an_attempt_from_before_a_restore_settles_nothing_after_it() {
    let (mut partition, [session, ..]) = queues::partition();
    partition.now_ms = TODAY_MS;
    partition.submit(queues::submission("a"));
    let (backup, witness) = (partition.machine.clone(), partition.witness.clone());
    let consumer = partition.consumer(session);
    let mut before = partition.credit(consumer, 1).remove(0);

    // The last clock is wrong, and the generation of the restore before it is known.
    let mut known = 0;
    for wall_ms in [TODAY_MS + DAY_MS, TODAY_MS + DAY_MS + 60_000, TODAY_MS] {
        known = generation::above(known, wall_ms);
        let machine = backup.clone().into_restored(known, wall_ms).unwrap();
        let mut restored = Partition { witness: witness.clone(), ..Partition::with(machine) };
        let session = restored.session("pod-2");
        let consumer = restored.consumer(session);
        let after = restored.credit(consumer, 1).remove(0);

        assert!(after.attempt > before.attempt, "{before:?} {after:?}");
        restored.rejected(queues::settle(&before, Settlement::Done(None)));
        before = after;
    }
}

fn start_member(run: u64) -> Command {
    let member = registry::member("m", MemberKind::Persistent, 1, run, run);
    registry::register(MemberRecord { machine_version: MACHINE_VERSION, ..member })
}

fn create_data() -> Command {
    registry::create_partition_group(registry::record("data", 1, &[("m", 1)]))
}

fn step(op: RestoreOp) -> Command {
    registry(RegistryOp::Restore(op))
}

fn first_step() -> Command {
    step(RestoreOp::BeginDated(generation::above(0, TODAY_MS)))
}

fn new_cluster() -> Partition {
    let mut cluster = Partition::management();
    for command in [start_member(1), Command::RaiseVersion(MACHINE_VERSION), create_data()] {
        cluster.ok(command);
    }
    cluster
}

/// Begins to restore a group that had two other members. Returns the last step.
fn begin(cluster: &mut Partition) -> Command {
    let Reply::Count(generation) = cluster.ok(first_step()) else { panic!("no generation") };
    let members = vec!["x".into(), "y".into()];
    let group = PartitionGroupRecord { members, ..registry::record("old", 2, &[("x", 8), ("y", 9)]) };
    let groups = vec![place_restored(cluster.machine.registry(), group).unwrap()];
    let runs = BTreeMap::from([("m".into(), Run(1))]);
    let plan = RestorePlan { generation, groups, runs, default_group: Some("old".into()) };
    step(RestoreOp::FinishDated(Timeline(1), plan, RestoredTenants::default()))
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
    assert_eq!((old.replicas, old.partitions.len(), old.generation), (1, 2, generation::above(0, TODAY_MS)));
    assert!(data.generation > old.generation);
    assert_eq!(Timeline::of(cluster.machine.revision()), Timeline(1));
}

#[test]
fn a_restore_does_not_begin_in_a_cluster_with_data() {
    let mut cluster = new_cluster();
    cluster.ok(registry::first_use("data", "g"));
    assert_eq!(cluster.rejected(first_step()).code, ErrorCode::NotEmpty);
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

#[test]
fn a_restore_that_is_repeated_on_a_slower_clock_stays_below_the_next_one() {
    let mut cluster = new_cluster().machine;
    let mut begin_at = |wall_ms| match apply_at(&mut cluster, wall_ms, first_step()) {
        Ok(Reply::Count(generation)) => generation,
        other => panic!("{other:?}"),
    };
    let (abandoned, repeated) = (begin_at(TODAY_MS + 100_000), begin_at(TODAY_MS));
    assert!(abandoned < repeated);
    assert!(repeated < generation::above(0, TODAY_MS + 600_000));
}
