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
fn a_window_ends_without_the_timer_when_its_refusal_says_so() {
    let mut partition = Partition::newest();
    let permit = || change("k", add(1, 1, 500));
    partition.ok(permit());
    assert_eq!(partition.rejected(change("k", add(2, 1, 500))).retry_after_ms(), None, "no window has 2 permits");

    for (waited_ms, left_ms) in [(200, 301), (300, 1)] {
        partition.now_ms += waited_ms;
        assert_eq!(partition.rejected(permit()).retry_after_ms(), Some(left_ms));
    }
    partition.now_ms += 1;
    partition.ok(permit());
    assert_eq!(partition.rejected(permit()).retry_after_ms(), Some(501));
}

#[test]
fn an_entry_past_its_deadline_is_absent_for_a_condition_and_stays_gone_if_the_write_fails() {
    let absent = [("k", Expectation::Revision(Condition::Absent))];
    for (write, value) in [
        (put_if("m", "k", "2", Condition::Absent), Some("2".into())),
        (transact(None, &absent, &[("k", add(3, 9, 0))]), Some("3".into())),
        (transact(None, &absent, &[("other", add(1, 0, 0))]), None),
    ] {
        let mut partition = Partition::newest();
        partition.ok(change("k", store(500, false)));
        partition.now_ms += 501;
        partition.send(write);
        assert_eq!(partition.value("k"), value);
        partition.assert_restorable();
    }
}

#[test]
fn at_version_13_only_the_timer_ends_a_window() {
    let mut partition = Partition::new();
    partition.ok(Command::RaiseVersion(version::PUNCTUAL_WINDOWS - 1));
    partition.ok(change("k", add(1, 1, 500)));
    partition.now_ms += 501;
    assert!(partition.rejected(change("k", add(1, 1, 500))).message.ends_with("nothing was added"));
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

fn open_subsession(partition: &mut Partition, parent: SessionId, key: u64) -> SessionId {
    let Reply::Session(id) = partition.ok(Command::OpenSubsession { parent, key }) else { panic!("no subsession") };
    id
}

#[test]
fn an_entry_ends_with_its_subsession_and_a_subsession_with_its_parent() {
    let mut partition = Partition::newest();
    let parent = partition.session("pod-0");
    let [first, second] = [1, 2].map(|key| open_subsession(&mut partition, parent, key));
    assert_eq!(open_subsession(&mut partition, parent, 1), first);
    let writes = [(first, "added"), (first, "taken"), (second, "taken"), (parent, "plain")];
    for (session, key) in writes {
        partition.ok(transact(Some(session), &[], &[(key, store(0, true))]));
    }
    partition.ok(change("added", add(1, 9, 0)));
    partition.assert_restorable();
    let existing = |partition: &Partition| ["added", "taken", "plain"].map(|key| partition.value(key).is_some());

    partition.ok(Command::CloseSession(first));
    assert_eq!(existing(&partition), [false, true, true]);
    let late = transact(Some(first), &[], &[("added", store(0, true))]);
    assert_eq!(partition.rejected(late).code, ErrorCode::SessionUnknown);

    partition.ok(Command::ExpireSessions(vec![parent]));
    assert_eq!(existing(&partition), [false, false, false]);
    assert!(partition.machine.sessions.subsessions.all().is_empty());
}

#[test]
fn the_bytes_of_a_transaction_are_bounded() {
    let large = EntryChange::Put { value: vec![0; 600_000].into(), ttl_ms: 0, is_ephemeral: false };
    let rejection = Partition::newest().rejected(transact(None, &[], &[("a", large.clone()), ("b", large)]));
    let message = "changes: the keys and values have 1200002 bytes; keep them within 1050624";
    assert_eq!(rejection, Rejection::new(ErrorCode::TooLarge, message));
}

#[test]
fn the_subsessions_of_a_sidecar_are_limited_and_share_its_limit_of_entries() {
    use crate::limits::{EPHEMERAL_ENTRIES_MAX, SUBSESSIONS_MAX};

    let mut partition = Partition::newest();
    let parent = partition.session("pod-0");
    let [first, second] = [0, 1].map(|key| open_subsession(&mut partition, parent, key));
    let put = |session, key: &str| transact(Some(session), &[], &[(key, store(0, true))]);
    let mut send = |command| partition.unwitnessed(None, command);
    for number in 0..EPHEMERAL_ENTRIES_MAX {
        send(put(first, &number.to_string())).unwrap();
    }
    assert_limit_reached(&send(put(second, "new")).unwrap_err(), EPHEMERAL_ENTRIES_MAX);
    send(put(second, "0")).unwrap();

    for key in 2..SUBSESSIONS_MAX as u64 {
        send(Command::OpenSubsession { parent, key }).unwrap();
    }
    assert_limit_reached(&send(Command::OpenSubsession { parent, key: u64::MAX }).unwrap_err(), SUBSESSIONS_MAX);
    send(Command::CloseSession(first)).unwrap();
    send(Command::OpenSubsession { parent, key: u64::MAX }).unwrap();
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
    assert_eq!([0, now_ms + 500, now_ms + 901].map(|wall_ms| backup.age_entries(wall_ms, false)), [0, 0, 2]);
    assert_eq!(backup, partition.machine);

    assert_eq!(backup.age_entries(now_ms + 501, true), 1);
    assert_eq!(backup.maps.next_deadline_ms(), Some(now_ms + 900 - 501));
    let machine = restored_at(backup, TODAY_MS);
    assert_eq!(["a", "b", "c"].map(|key| machine.maps.entry(&"m".into(), key).is_some()), [false, true, true]);
    assert_eq!(restore(&chunks(&machine)).unwrap(), machine);
}
