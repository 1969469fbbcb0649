//! Transactions, additions, and entries that end.

use proptest::prelude::*;

use super::*;
use crate::command::{Expectation, Transaction};

fn transact(
    session: Option<SessionId>,
    conditions: &[(&str, Expectation)],
    changes: &[(&str, EntryChange)],
) -> Command {
    let conditions = conditions.iter().map(|(key, it)| (Arc::from(*key), it.clone())).collect();
    let changes = changes.iter().map(|(key, it)| (Arc::from(*key), it.clone())).collect();
    map("m", MapOp::Transact(Box::new(Transaction { conditions, changes, session, is_single: false })))
}

fn change(key: &str, change: EntryChange) -> Command {
    transact(None, &[], &[(key, change)])
}

fn store(ttl_ms: u64, is_ephemeral: bool) -> EntryChange {
    EntryChange::Put { value: "1".into(), ttl_ms, is_ephemeral }
}

fn add(by: i64, max: i64, ttl_ms: u64) -> EntryChange {
    EntryChange::Add { by, min: i64::MIN, max, ttl_ms }
}

impl Partition {
    fn value(&self, key: &str) -> Option<bytes::Bytes> {
        self.machine.maps.entry(&"m".into(), key).map(|entry| entry.value)
    }

    fn expire_after(&mut self, ms: u64) {
        self.now_ms += ms;
        self.ok(Command::ExpireEntries);
    }
}

#[test]
fn an_entry_ends_after_its_last_touch_and_never_before() {
    let mut partition = Partition::newest();
    partition.ok(change("k", store(500, false)));
    partition.expire_after(400);
    partition.ok(change("k", EntryChange::Touch { ttl_ms: 0 }));
    partition.expire_after(500);
    assert!(partition.value("k").is_some() && partition.machine.are_entries_due(partition.now_ms + 1));
    partition.expire_after(1);
    assert_eq!(partition.rejected(change("k", EntryChange::Touch { ttl_ms: 500 })).code, ErrorCode::EntryUnknown);
    assert!(!partition.machine.are_entries_due(u64::MAX));
}

#[test]
fn a_plain_put_makes_an_entry_permanent_and_an_addition_keeps_its_deadline() {
    let mut partition = Partition::newest();
    partition.ok(transact(None, &[], &[("put", store(500, false)), ("sum", add(1, 9, 500))]));
    partition.expire_after(400);
    partition.ok(put("m", "put", "2"));
    partition.ok(change("sum", add(1, 9, 500)));
    partition.expire_after(101);
    assert_eq!((partition.value("put"), partition.value("sum")), (Some("2".into()), None));
}

#[test]
fn a_request_that_met_an_ended_session_is_applied_once_with_the_next() {
    let mut partition = Partition::newest();
    let changes = [("owner", store(0, true)), ("sum", add(1, 9, 0))];
    let request = Some(request(1, partition.now_ms, 1));
    for (member, is_ended) in [("pod-0", true), ("pod-1", false), ("pod-2", false)] {
        let session = partition.session(member);
        if is_ended {
            partition.ok(Command::CloseSession(session));
        }
        let applied = partition.apply(&Envelope { request, command: transact(Some(session), &[], &changes) });
        assert_eq!(applied.outcome.is_err(), is_ended);
        partition.ok(Command::CloseSession(session));
    }
    assert_eq!((partition.value("owner"), partition.value("sum")), (None, Some("1".into())));
}

#[test]
fn an_addition_reads_numbers_as_people_write_them_and_stays_within_its_bounds() {
    let mut partition = Partition::newest();
    for (text, sum) in [("41\r\n", "42"), ("\u{feff} +7 ", "8"), ("", "1"), ("-1", "0")] {
        partition.ok(put("m", "k", text));
        partition.ok(change("k", add(1, 42, 0)));
        assert_eq!(partition.value("k"), Some(sum.into()));
    }
    for (text, max, code) in [
        ("42", 42, ErrorCode::OutOfRange),
        ("9223372036854775807", i64::MAX, ErrorCode::OutOfRange),
        ("1.5", 42, ErrorCode::InvalidArgument),
    ] {
        partition.ok(put("m", "k", text));
        assert_eq!(partition.rejected(change("k", add(1, max, 0))).code, code);
        assert_eq!(partition.value("k"), Some(text.into()));
    }
}

#[test]
fn a_transaction_is_one_event_or_changes_nothing() {
    let mut partition = Partition::newest();
    let changes = [("a", store(0, false)), ("b", add(1, 1, 0))];
    let rejection = partition.rejected(transact(None, &[("a", Expectation::Present)], &changes));
    assert!(rejection.message.starts_with("conditions[0].if_present:"), "{rejection}");
    assert_eq!(partition.send(transact(None, &[], &changes)).events.len(), 1);
    let rejection = partition.rejected(transact(None, &[], &[("a", EntryChange::Delete), ("b", add(1, 1, 0))]));
    assert!(rejection.message.starts_with("changes[1].max:") && partition.value("a").is_some(), "{rejection}");
}

#[test]
fn an_earlier_machine_version_applies_no_transaction() {
    let mut partition = Partition::new();
    partition.ok(Command::RaiseVersion(version::TRANSACTIONS - 1));
    assert_eq!(partition.rejected(change("k", add(1, 1, 0))).code, ErrorCode::NotInThisVersion);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn indexes_and_totals_follow_any_sequence_of_changes(
        steps in proptest::collection::vec((0..9_u8, "[ab]", 0..3_u64, any::<bool>()), 1..40),
    ) {
        let mut partition = Partition::newest();
        for (kind, key, ttl, is_ephemeral) in steps {
            let (session, ttl_ms) = (partition.session("pod-0"), ttl * 100);
            partition.now_ms += 30;
            partition.send(match kind {
                0 | 1 => transact(Some(session), &[], &[(&key, store(ttl_ms, is_ephemeral)), ("c", add(1, 5, ttl_ms))]),
                2 => change(&key, add(1, 5, ttl_ms)),
                3 => transact(None, &[], &[(&key, EntryChange::Touch { ttl_ms }), ("c", EntryChange::Delete)]),
                4 => put("m", &key, "0"),
                5 => delete("m", &key, Condition::Always),
                6 if is_ephemeral => map("m", MapOp::Drop),
                7 => Command::CloseSession(session),
                _ => Command::ExpireEntries,
            });
            partition.assert_restorable();
        }
    }
}

#[test]
fn a_backup_drops_only_the_entries_that_are_overdue_by_the_wall_clock() {
    let mut partition = Partition::newest();
    partition.ok(transact(None, &[], &[("a", store(500, false)), ("b", store(900, false)), ("c", store(0, false))]));
    let (mut backup, now_ms) = (partition.machine.clone(), partition.now_ms);
    assert_eq!([0, now_ms + 500, now_ms + 901].map(|wall_ms| backup.take_overdue_entries(wall_ms, false)), [0, 0, 2]);
    assert_eq!(backup, partition.machine);

    assert_eq!(backup.take_overdue_entries(now_ms + 501, true), 1);
    let machine = backup.into_restored(crate::timeline::Timeline(1).first_generation()).unwrap();
    assert_eq!(["a", "b", "c"].map(|key| machine.maps.entry(&"m".into(), key).is_some()), [false, true, true]);
    assert_eq!(restore(&chunks(&machine)).unwrap(), machine);
}
