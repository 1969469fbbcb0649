//! The fences of maps that were dropped.

use super::*;
use crate::command::{Fence, FenceSource};
use crate::limits::{
    DROPPED_FENCE_KEPT_MS, DROPPED_FENCES_KEPT, FENCES_MAX, FENCES_OF_MAP_MAX, READ_FENCES_OF_MAP_MAX,
};

fn leader() -> FenceSource {
    FenceSource { partition_group: "data".into(), primitive: (&GroupName::from("crew")).into(), task: None }
}

fn holder(lock: usize) -> FenceSource {
    FenceSource { primitive: (&LockName(format!("job-{lock}"))).into(), ..leader() }
}

fn fenced(name: &str, source: &FenceSource, token: u64, op: MapOp) -> Command {
    Command::FencedMap { name: name.into(), fence: Fence { source: source.clone(), token }, op }
}

fn write(name: &str, source: &FenceSource, token: u64) -> Command {
    fenced(name, source, token, MapOp::Put { key: "k".into(), value: "v".into(), condition: Condition::Always })
}

#[test]
fn s39_a_former_holder_stays_fenced_after_any_drop() {
    let owner = |shard| FenceSource::of_shard("data".into(), &"crew".into(), shard);
    for (source, other) in [(leader(), owner(0)), (holder(1), holder(2)), (owner(3), owner(4))] {
        for drop in [map("m", MapOp::Drop), fenced("m", &source, 6, MapOp::Drop)] {
            let mut partition = Partition::newest();
            partition.ok(write("m", &source, 6));
            partition.ok(drop);
            assert!(partition.machine.maps.all().is_empty());
            partition.assert_restorable();

            assert_eq!(partition.rejected(write("m", &source, 5)).code, ErrorCode::StaleTerm);
            partition.ok(write("m", &other, 1));
            assert_eq!(partition.rejected(write("m", &source, 5)).code, ErrorCode::StaleTerm);
            partition.ok(write("m", &source, 6));
        }
    }
}

#[test]
fn s39_any_number_of_readers_shut_out_their_predecessors_and_leave_room_for_writers() {
    let mut partition = Partition::newest();
    for lock in 0..100 {
        partition.ok(fenced("prices", &holder(lock), 6, MapOp::RecordFence));
        assert!(partition.machine.maps.has_recorded(&"prices".into(), &Fence { source: holder(lock), token: 6 }));
        assert_eq!(partition.rejected(write("prices", &holder(lock), 5)).code, ErrorCode::StaleTerm);
    }
    partition.assert_restorable();

    for writer in READ_FENCES_OF_MAP_MAX..FENCES_OF_MAP_MAX {
        partition.ok(write("prices", &holder(1_000 + writer), 1));
    }
    assert_limit_reached(&partition.rejected(write("prices", &leader(), 1)), FENCES_OF_MAP_MAX);
    partition.ok(fenced("prices", &leader(), 1, MapOp::RecordFence));
}

/// Applies a command in a partition of this group, and returns the code of its rejection.
fn code_in(partition: &mut Partition, group: &str, command: Command) -> Option<ErrorCode> {
    let (machine, envelope) = (&mut partition.machine, Envelope { request: None, command });
    let applied = machine.apply_in(Some(&group.into()), Revision(machine.revision().0 + 1), 0, &envelope);
    applied.expect("the version is supported").outcome.err().map(|rejection| rejection.code)
}

#[test]
fn the_real_holder_replaces_a_token_that_was_invented_before_its_source_existed() {
    let partition = &mut Partition::newest();
    for source in [leader(), holder(1)] {
        for command in [write("m", &source, 1_000), fenced("gone", &source, 1_000, MapOp::Drop)] {
            assert_eq!(code_in(partition, "data", command), None);
        }
    }
    let session = partition.session("pod");
    partition.join("crew", session);
    partition.ok(step_down("crew"));
    let (token, _) = lock_request(&partition.ok(acquire("job-1", session)));

    for (source, current) in [(leader(), partition.leader("crew").0.0), (holder(1), token.0)] {
        let stale = Some(ErrorCode::StaleTerm);
        for (token, code) in [(current - 1, stale), (current, None), (current - 1, stale)] {
            assert_eq!(code_in(partition, "data", write("m", &source, token)), code);
        }
        assert_eq!(code_in(partition, "data", write("fresh", &source, current)), None);
    }
}

#[test]
fn a_token_that_a_source_of_the_partition_has_not_issued_is_refused_and_fences_nobody() {
    let mut partition = Partition::newest();
    let session = partition.session("pod");
    partition.join("crew", session);
    let (token, _) = lock_request(&partition.ok(acquire("job-1", session)));
    let term = partition.leader("crew").0;
    let mut code_in = |group, command| code_in(&mut partition, group, command);

    let shard = FenceSource::of_shard("data".into(), &"crew".into(), 0);
    for (source, issued) in [(leader(), term.0), (holder(1), token.0), (shard, token.0)] {
        assert_eq!(code_in("data", write("m", &source, issued + 1_000)), Some(ErrorCode::InvalidArgument));
        assert_eq!(code_in("data", write("m", &source, issued)), None);
        assert_eq!(code_in("other", write("n", &source, issued + 1_000)), None, "a namesake is not its source");
    }
}

#[test]
fn a_map_for_each_job_of_one_leader_leaves_one_token_behind() {
    let mut partition = Partition::newest();
    for job in 0..100 {
        partition.ok(write(&format!("job-{job}"), &leader(), 6));
        partition.ok(fenced(&format!("job-{job}"), &leader(), 6, MapOp::Drop));
    }
    assert_eq!((partition.machine.maps.all().len(), partition.machine.maps.dropped_fences().len()), (0, 1));
    assert!(!partition.machine.are_entries_due(u64::MAX));
}

#[test]
fn a_lock_for_each_job_is_rejected_at_the_limit_until_the_oldest_tokens_have_had_their_time() {
    let mut partition = Partition::newest();
    partition.machine.set_time(partition.now_ms);
    for job in 0..FENCES_MAX {
        partition.unwitnessed(None, fenced("m", &holder(job), 6, MapOp::Drop)).unwrap();
    }
    let further = || write("m", &holder(FENCES_MAX), 1);
    assert_limit_reached(&partition.rejected(further()), FENCES_MAX);
    assert!(!partition.machine.are_entries_due(partition.now_ms + DROPPED_FENCE_KEPT_MS - 1));

    partition.now_ms += DROPPED_FENCE_KEPT_MS;
    while partition.machine.are_entries_due(partition.now_ms) {
        partition.ok(Command::ExpireEntries);
    }
    assert_eq!(partition.machine.maps.dropped_fences().len(), DROPPED_FENCES_KEPT);
    partition.ok(further());
}
