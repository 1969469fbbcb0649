//! What a quota admits, and what becomes of retries.

use coterie_core::command::*;
use coterie_core::limits::{QUOTA_ALLOWANCE_PER_SIDECAR_BYTES, RESULTS_PER_CLIENT_MAX};
use coterie_core::machine::Breakdown;
use coterie_core::quota::{Admission, Allowance, QuotaRefusal};
use coterie_core::{ErrorCode, MapName, version};

use crate::tenant::{ALLOWANCE, QUOTA_BYTES, Tenant, send};
use crate::{kinds, restore};

fn put(t: &mut Tenant, key: &str, bytes: u64) -> Envelope {
    let op = MapOp::Put { key: key.into(), value: vec![0; bytes as usize].into(), condition: Condition::Always };
    t.envelope(Command::Map { name: "blobs".into(), op })
}

#[test]
fn a_write_counts_with_what_it_adds_and_with_those_in_flight() {
    let mut t = Tenant::new(0, 16);
    let [first, second] = ["a", "b"].map(|key| put(&mut t, key, QUOTA_BYTES * 3 / 4));
    let in_flight = t.measure().admit(&first, &t.machine).unwrap();
    assert_eq!(Admission { in_flight, ..t.measure() }.admit(&second, &t.machine), Err(QuotaRefusal::InFlight));

    t.apply(&first).unwrap();
    assert_eq!(t.measure().admit(&second, &t.machine), Err(QuotaRefusal::TooLarge(in_flight.bytes)));
    assert_eq!(t.measure().admit(&first, &t.machine).unwrap().bytes, 0, "an overwrite");
}

#[test]
fn only_a_put_far_from_the_quota_is_admitted_undecoded() {
    let mut t = Tenant::new(0, 16);
    t.clients = 1;
    let transaction = Command::Map { name: "blobs".into(), op: t.transaction(1, &EntryChange::Delete) };
    let create = Command::Group { name: "workers".into(), op: GroupOp::Create { config: None } };
    let envelopes = [put(&mut t, "k", 10), put(&mut t, "k", QUOTA_BYTES), t.envelope(transaction), t.envelope(create)];
    assert_eq!(envelopes.map(|it| t.measure().admit_undecoded(&it.encode()).is_some()), [true, false, false, false]);
}

#[test]
fn a_task_for_everyone_has_one_value_also_in_a_snapshot() {
    const VALUE_BYTES: usize = 100_000;
    let mut t = Tenant::new(0, 16).with_quota();
    (0..20).for_each(|_| assert!(send!(t.group(t.join(0)))));
    let task = Submission { to: Addressee::Everyone, value: vec![7; VALUE_BYTES].into(), ..t.submission() };
    assert!(t.queue(QueueOp::Submit(task)));

    assert!(t.machine.image().chunks().map(|chunk| chunk.len()).sum::<usize>() < 2 * VALUE_BYTES);
    assert!(restore(&t.machine) == t.machine);
}

#[test]
fn a_retry_gets_the_whole_schedule_although_its_payload_is_not_remembered() {
    let mut t = Tenant::new(0, 16);
    t.clients = 1;
    let op = ScheduleOp::Set(Box::new(ScheduleSpec { value: vec![7; 60_000].into(), ..*t.spec() }));
    let set = t.envelope(Command::Schedule { queue: t.queue_id(), name: "nightly".into(), op });
    let reply = t.apply(&set).unwrap();

    assert!(t.schedule(ScheduleOp::Delete));
    assert!(t.apply(&set) == Ok(reply));
    assert!(crate::allocated_bytes(t.machine) < crate::BASE_BYTES);
}

#[test]
fn outcomes_stop_data_before_any_is_forgotten_and_never_stop_a_deletion() {
    let mut t = Tenant::new(0, 16).with_quota();
    t.clients = u64::MAX;
    let first = put(&mut t, "k", 1);
    let reply = t.apply(&first);
    assert!((0..1_000).any(|_| !t.send(first.command.clone())));
    assert!(t.measure().admit(&first, &t.machine).is_ok());
    assert_eq!(t.apply(&first), reply);

    assert!((0..1_000).all(|_| t.map(MapOp::Drop)));
    assert_eq!(t.apply(&first).unwrap_err().code, ErrorCode::Expired);
}

#[test]
fn the_outcomes_of_a_busy_sidecar_fit_its_allowance() {
    let increment = EntryChange::Add { by: 1, min: 0, max: i64::MAX, ttl_ms: 0 };
    let put = EntryChange::Put { value: "v".into(), ttl_ms: 0, is_ephemeral: false };
    for (changes, change) in [(1, increment), (16, put)] {
        let mut t = Tenant::new(0, 16);
        t.clients = 128;
        let op = t.transaction(changes, &change);
        assert!((0..t.clients as usize * RESULTS_PER_CLIENT_MAX).all(|_| t.map(op.clone())));
        assert_eq!(Allowance { bytes: QUOTA_ALLOWANCE_PER_SIDECAR_BYTES }.excess_bytes(t.machine.footprint()), 0);
    }
}

#[test]
fn a_map_that_is_dropped_with_a_fence_frees_its_name_and_keeps_former_holders_out() {
    let mut t = Tenant::new(0, 16);
    let op = t.put();
    assert!(t.send(t.fenced(1, op.clone())) && t.send(t.fenced(2, MapOp::Drop)));
    let name = (&MapName::from(t.name.as_str())).into();
    assert_eq!(t.machine.usage(&name), NameUsage::Absent);
    assert!(!t.send(t.fenced(1, op)));
}

#[test]
fn a_map_that_has_only_a_fence_frees_its_name_and_is_named_in_the_usage() {
    let mut t = Tenant::new(0, 16);
    assert!(t.send(t.fenced(2, MapOp::RecordFence)));
    let name = (&MapName::from(t.name.as_str())).into();
    assert_eq!(t.machine.usage(&name), NameUsage::Unused);

    assert!(t.send(Command::Trim(Trim { names: vec![name], result_bytes: 0 })));
    assert!(!t.send(t.fenced(1, MapOp::RecordFence)));

    let mut breakdown = Breakdown::default();
    breakdown.add(&t.machine);
    assert!(t.measure().used.describe(&breakdown, 0, 0).contains("in the fences of"));
}

fn far_above_quota(mut t: Tenant) -> Tenant {
    let blob = put(&mut t, "k", 2 * QUOTA_BYTES);
    t.apply(&blob).expect("put");
    t.with_quota()
}

#[test]
fn every_copy_of_a_task_counts_until_old_data_is_raised() {
    const VALUE_BYTES: u64 = 100_000;
    let mut t = Tenant::at_version(version::OLDEST_SERVED - 1, 0, 16);
    (0..20).for_each(|_| assert!(send!(t.group(t.join(0)))));
    let task = Submission { to: Addressee::Everyone, value: vec![7; VALUE_BYTES as usize].into(), ..t.submission() };
    assert!(t.queue(QueueOp::Submit(task)));
    assert_eq!(t.measure().used.bytes / VALUE_BYTES, 20);

    assert!(t.send(Command::RaiseVersion(version::OLDEST_SERVED)));
    assert_eq!(t.measure().used.bytes / VALUE_BYTES, 1);
}

#[test]
fn new_fences_have_a_reserve_and_one_that_deletes_an_entry_needs_none() {
    let mut t = far_above_quota(Tenant::new(0, 16));
    let delete = MapOp::Delete { key: "k".into(), condition: Condition::Always };
    for op in [MapOp::RecordFence, MapOp::Drop, delete.clone()] {
        assert!(send!(t.send(t.rename().fenced(1, op))));
    }

    let admitted = (0..100).filter(|_| send!(t.send(t.rename().fenced(1, MapOp::RecordFence)))).count();
    assert!(admitted < 10, "{admitted}");
    t.name = "blobs".to_owned();
    assert!(t.send(t.fenced(1, delete)));
}

#[test]
fn a_full_tenant_acks_a_task_for_everyone_with_a_reply_that_fits_its_copy() {
    let mut t = Tenant::new(0, 16);
    (0..20).for_each(|_| assert!(send!(t.group(t.join(0)))));
    let task = Submission {
        to: Addressee::Everyone,
        awaits: AwaitMode::Reply,
        value: vec![7; 1_000].into(),
        ..t.submission()
    };
    assert!(kinds::deliver(&mut t, 0, task));

    let mut t = far_above_quota(t);
    assert_eq!([1_000, 300].map(|bytes| t.settle(Settlement::Done(Some(vec![7; bytes].into())))), [false, true]);
}

#[test]
fn loaded_outcomes_keep_an_allowance_until_they_go_and_new_ones_do_not_raise_it() {
    let mut t = Tenant::new(0, 16);
    t.clients = u64::MAX;
    let [empty, loaded, grown] = [0, 500, 500].map(|requests| {
        assert!((0..requests).all(|_| t.map(MapOp::Drop)));
        t.machine.footprint()
    });
    assert!(ALLOWANCE.excess_bytes(loaded) > QUOTA_BYTES);

    let at_start = ALLOWANCE.after(Allowance::UNLIMITED, loaded);
    assert_eq!(at_start.excess_bytes(loaded), 0);
    assert_eq!(ALLOWANCE.after(at_start, grown), at_start);
    assert!(ALLOWANCE.after(at_start, empty).bytes < ALLOWANCE.bytes + crate::BASE_BYTES);
}
