//! Locks without a record in the registry, and the reservations that let them move.

use super::registry::{ONE_BACKUP, first_use, of_one_replica, record_primitive};
use super::*;
use crate::limits::PRIMITIVES_MAX;
use crate::registry::ReplicationOptions;

const RAISE: Command = Command::RaiseVersion(version::UNRECORDED_LOCKS);

fn raised(generation: u64) -> (Partition, SessionId) {
    let mut partition = Partition::with(Machine::new(generation));
    partition.ok(RAISE);
    let session = partition.session("pod-1");
    (partition, session)
}

fn address(name: &str) -> PrimitiveAddress {
    PrimitiveAddress { partition_group: "data".into(), kind: "lock".to_owned(), name: name.to_owned() }
}

#[test]
fn version_2_drops_lock_records_except_those_with_replication_options() {
    let (mut management, new_partitions) = of_one_replica();
    let created = management.ok(record_primitive("lock", "data", "created", ONE_BACKUP, &new_partitions));
    management.ok(first_use("data", "workers"));
    let used =
        PrimitiveRecord { since: Revision(1), options: ReplicationOptions::default(), set: 0, is_deleted: false };
    for number in 2..PRIMITIVES_MAX {
        assert!(management.machine.registry.primitives.push(address(&format!("order-{number:06}")), used));
    }
    assert_eq!(management.rejected(first_use("data", "more")).code, ErrorCode::LimitReached);

    management.ok(RAISE);
    management.ok(first_use("data", "more"));
    assert_eq!(management.ok(record_primitive("lock", "data", "created", ReplicationOptions::default(), &[])), created);
    let outdated = management.rejected(record_primitive("lock", "data", "order-1", ReplicationOptions::default(), &[]));
    assert_eq!(outdated.code, ErrorCode::Overloaded);
    assert_eq!(management.machine.registry().primitive_count(&"data".into()), 3);
    assert_eq!(restore(&chunks(&management.machine)).unwrap(), management.machine);
}

#[test]
fn a_lock_moves_only_with_a_reservation_of_the_current_generation_and_the_first_record_wins() {
    let (mut management, new_partitions) = of_one_replica();
    management.ok(RAISE);
    let record = |name, options, reserved_in| {
        registry(RegistryOp::RecordLock {
            address: address(name),
            options,
            new_partitions: new_partitions.clone(),
            reserved_in,
        })
    };
    for reserved_in in [None, Some(7)] {
        assert_eq!(management.rejected(record("moves", ONE_BACKUP, reserved_in)).code, ErrorCode::Overloaded);
    }
    let moved = management.ok(record("moves", ONE_BACKUP, Some(0)));
    assert_eq!(management.ok(record("moves", ReplicationOptions::default(), None)), moved);
    management.ok(record("stays", ReplicationOptions::default(), None));
    assert_eq!(management.rejected(record("stays", ONE_BACKUP, Some(0))).code, ErrorCode::ExistsDifferently);
}

#[test]
fn a_lock_is_never_both_held_and_reserved() {
    for (reserve, code) in [(LockOp::Reserve, ErrorCode::LockHeld), (LockOp::ReserveAll, ErrorCode::NotEmpty)] {
        assert_eq!(Partition::new().rejected(lock("l", reserve.clone())).code, ErrorCode::NotInThisVersion);
        let (mut partition, session) = raised(0);
        let (token, _) = lock_request(&partition.ok(acquire("l", session)));
        assert_eq!(partition.rejected(lock("l", reserve.clone())).code, code);
        partition.ok(lock("l", LockOp::Release(token)));
        partition.ok(lock("l", reserve.clone()));
        partition.machine = restore(&chunks(&partition.machine)).unwrap();
        assert_eq!(partition.rejected(acquire("l", session)).code, ErrorCode::ExistsDifferently);
        assert_eq!(partition.send(acquire("other", session)).outcome.is_ok(), reserve == LockOp::Reserve);
        partition.ok(lock("l", LockOp::Unreserve));
        partition.ok(acquire("l", session));
    }
}

#[test]
fn tokens_rise_when_a_lock_moves_to_a_partition_of_an_older_generation() {
    let (mut source, session) = raised(5);
    source.machine.skip_revisions(1_000);
    let (before, _) = lock_request(&source.ok(acquire("l", session)));
    source.ok(lock("l", LockOp::Release(before)));
    let Reply::Count(floor) = source.ok(lock("l", LockOp::Reserve)) else { panic!("a reservation gives a token") };

    let (mut target, session) = raised(2);
    target.ok(lock("l", LockOp::RaiseTokens(Token(floor))));
    target.ok(lock("l", LockOp::RaiseTokens(Token(1))));
    assert_eq!(target.rejected(lock("l", LockOp::RaiseTokens(Token(u64::MAX)))).code, ErrorCode::InvalidArgument);
    let (after, _) = lock_request(&target.ok(acquire("l", session)));
    assert!(after > before && lock::generation_of(after) == 5, "{after} follows {before}");
}
