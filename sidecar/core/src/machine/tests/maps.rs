//! Maps.

use super::*;
use crate::command::{Entry, EntryPage, Fence, FenceSource, attempt_token};
use crate::ids::{Primitive, PrimitiveKind, TaskId};
use crate::limits::{FENCES_OF_MAP_MAX, KEY_BYTES_MAX, PAGE_BYTES_MAX, VALUE_BYTES_MAX};

fn entry(partition: &Partition, key: &str) -> Option<Entry> {
    match partition.machine.query(&Query::Entry { map: "m".into(), key: key.into() }).unwrap() {
        QueryResult::Entry(entry) => entry,
        other => panic!("{other:?} is not an entry"),
    }
}

fn page(partition: &Partition, prefix: &str, after: &str, limit: u32) -> (Vec<String>, bool) {
    let query = Query::Entries { map: "m".into(), prefix: prefix.to_owned(), after: after.to_owned(), limit };
    match partition.machine.query(&query).unwrap() {
        QueryResult::Entries(EntryPage { entries, more }) => {
            (entries.into_iter().map(|(key, _)| key.to_string()).collect(), more)
        }
        other => panic!("{other:?} is not a page"),
    }
}

fn written(reply: &Reply) -> (u64, u64) {
    match reply {
        Reply::Written { revision, previous } => (revision.0, previous.0),
        other => panic!("{other:?} is not a write"),
    }
}

#[test]
fn an_entry_is_read_with_the_revision_of_its_put() {
    let mut partition = Partition::new();
    assert_eq!(entry(&partition, "k"), None, "a missing map has no entries");
    assert_eq!(written(&partition.ok(put("m", "k", "one"))), (1, 0));
    assert_eq!(written(&partition.ok(put("m", "k", "two"))), (2, 1));
    assert_eq!(entry(&partition, "k"), Some(Entry { value: "two".into(), revision: Revision(2), task: None }));
}

#[test]
fn a_value_is_shared_by_the_map_and_its_event() {
    let mut partition = Partition::new();
    let value = bytes::Bytes::from(vec![7; 1_000]);
    let op = MapOp::Put { key: "k".into(), value: value.clone(), condition: Condition::Always };
    let applied = partition.send(map("m", op));
    let EventKind::Map(MapEvent::Put { key: _, entry: published }) = &applied.events[0].kind else {
        panic!("{applied:?}")
    };
    for shared in [&published.value, &entry(&partition, "k").unwrap().value] {
        assert_eq!(shared.as_ptr(), value.as_ptr());
    }
}

#[test]
fn a_write_with_a_failed_condition_is_rejected_with_the_current_revision() {
    let mut partition = Partition::new();
    let rejection = |partition: &mut Partition, command| {
        let rejection = partition.rejected(command);
        assert_eq!(rejection.code, ErrorCode::RevisionMismatch);
        rejection.message
    };
    let at = |revision| Condition::At(Revision(revision));
    let message = rejection(&mut partition, put_if("m", "k", "v", at(7)));
    assert_eq!(message, "if_revision: is 7, `k` is not there: read it again");
    partition.ok(put_if("m", "k", "v", Condition::Absent));
    let message = rejection(&mut partition, put_if("m", "k", "w", Condition::Absent));
    assert_eq!(message, "if_absent: `k` was last changed at 2: read it again");
    partition.ok(put_if("m", "k", "w", at(2)));
    for command in [put_if("m", "k", "x", at(2)), delete("m", "k", at(2)), delete("m", "other", at(2))] {
        rejection(&mut partition, command);
    }
    assert_eq!(written(&partition.ok(delete("m", "k", at(4)))), (8, 4));
}

#[test]
fn deleting_a_missing_key_succeeds_without_an_event() {
    let mut partition = Partition::new();
    for map in ["m", "another"] {
        let applied = partition.send(delete(map, "k", Condition::Always));
        assert_eq!((written(&applied.outcome.unwrap()).1, applied.events.len()), (0, 0));
        partition.ok(put("m", "other", "v"));
    }
}

#[test]
fn a_dropped_map_is_empty_and_can_be_written_again() {
    let mut partition = Partition::new();
    partition.ok(put("m", "k", "v"));
    let applied = partition.send(map("m", MapOp::Drop));
    assert_eq!(applied.events[0].kind, EventKind::Map(MapEvent::Dropped));
    assert_eq!(entry(&partition, "k"), None);
    assert_eq!(partition.send(map("m", MapOp::Drop)).events, []);
    partition.ok(put("m", "k", "w"));
    assert_eq!(entry(&partition, "k").unwrap().revision, Revision(4));
}

#[test]
fn d11_a_retried_write_returns_its_first_result() {
    let mut partition = Partition::new();
    let envelope = Envelope { request: Some(request(1, 1_000, 0)), command: put("m", "k", "v") };
    let first = partition.apply(&envelope).outcome;
    partition.ok(put("m", "k", "w"));
    assert_eq!(partition.apply(&envelope), Applied { outcome: first, events: vec![] });
    assert_eq!(entry(&partition, "k").unwrap().value, "w");
}

#[test]
fn a_listing_is_in_key_order_and_continues_after_its_cursor() {
    let mut partition = Partition::new();
    for key in ["b/2", "a/1", "b/1", "c", "b/3"] {
        partition.ok(put("m", key, "v"));
    }
    let keys = |keys: &[&str]| keys.iter().map(|key| (*key).to_owned()).collect::<Vec<_>>();
    assert_eq!(page(&partition, "", "", 10), (keys(&["a/1", "b/1", "b/2", "b/3", "c"]), false));
    assert_eq!(page(&partition, "b/", "", 2), (keys(&["b/1", "b/2"]), true));
    assert_eq!(page(&partition, "b/", "b/2", 2), (keys(&["b/3"]), false));
    assert_eq!(page(&partition, "", "zzz", 2), (vec![], false));
}

#[test]
fn a_page_ends_when_it_has_enough_bytes_and_has_one_entry_at_least() {
    let mut partition = Partition::new();
    for key in ["a", "b", "c"] {
        let value = vec![0; PAGE_BYTES_MAX].into();
        partition.ok(map("m", MapOp::Put { key: key.into(), value, condition: Condition::Always }));
    }
    assert_eq!(page(&partition, "", "", 100), (vec!["a".to_owned()], true));
    assert_eq!(page(&partition, "", "b", 100), (vec!["c".to_owned()], false));
}

#[test]
fn invalid_keys_values_and_page_sizes_are_rejected_with_the_field() {
    let mut partition = Partition::new();
    let long = "x".repeat(KEY_BYTES_MAX + 1);
    for (command, field) in [
        (put("m", "", "v"), "key: is empty"),
        (put("m", "a\nb", "v"), "key: contains a control character"),
        (put("m", &long, "v"), "key: has 1025 bytes; shorten it to 1024"),
        (delete("m", "", Condition::Always), "key: is empty"),
        (put("a/b", "k", "v"), "map: contains `/`"),
    ] {
        let rejection = partition.rejected(command);
        assert_eq!(rejection.code, ErrorCode::InvalidArgument);
        assert!(rejection.message.starts_with(field), "{rejection}");
    }
    let value = vec![0; VALUE_BYTES_MAX + 1].into();
    let rejection = partition.rejected(map("m", MapOp::Put { key: "k".into(), value, condition: Condition::Always }));
    assert_eq!(
        rejection,
        Rejection::new(ErrorCode::TooLarge, "value: has 1048577 bytes; keep it within 1048576 bytes")
    );
    for limit in [0, 1_001] {
        let query = Query::Entries { map: "m".into(), prefix: String::new(), after: String::new(), limit };
        let expected = Rejection::new(ErrorCode::InvalidArgument, format!("limit: is {limit}; choose 1 to 1000"));
        assert_eq!(partition.machine.query(&query).unwrap_err(), expected);
    }
}

#[test]
fn d15_the_management_group_holds_no_maps() {
    let mut partition = Partition::management();
    assert!(partition.rejected(put("m", "k", "v")).message.contains("reserved"));
    let primitive = Primitive { kind: PrimitiveKind::Group, name: "crew".into() };
    let fence = Fence { source: FenceSource { partition_group: "data".into(), primitive, task: None }, token: 1 };
    let drop = Command::FencedMap { name: "m".into(), fence, op: MapOp::Drop };
    assert!(partition.rejected(drop).message.contains("reserved"));
    let query = Query::Entry { map: "m".into(), key: "k".into() };
    assert!(partition.machine.query(&query).unwrap_err().message.contains("reserved"));
}

#[test]
fn s39_d19_a_map_rejects_an_older_token_from_the_same_source() {
    let mut partition = Partition::new();
    let fenced = |kind, name: &str, token, op| {
        let source = FenceSource {
            partition_group: "data".into(),
            primitive: Primitive { kind, name: name.into() },
            task: None,
        };
        Command::FencedMap { name: "m".into(), fence: Fence { source, token }, op }
    };
    let write = || MapOp::Put { key: "k".into(), value: "v".into(), condition: Condition::Always };
    partition.ok(fenced(PrimitiveKind::Group, "crew", 3, write()));
    let absent = MapOp::Put { key: "k".into(), value: "v".into(), condition: Condition::Absent };
    assert_eq!(partition.rejected(fenced(PrimitiveKind::Group, "crew", 5, absent)).code, ErrorCode::RevisionMismatch);
    let late = partition.rejected(fenced(PrimitiveKind::Group, "crew", 4, write()));
    assert_eq!(late.code, ErrorCode::StaleTerm, "a failed write still records its token: {late}");
    partition.ok(fenced(PrimitiveKind::Lock, "crew", 1, write()));
    partition.ok(fenced(
        PrimitiveKind::Group,
        "crew",
        5,
        MapOp::Delete { key: "k".into(), condition: Condition::Always },
    ));
    partition.ok(put("m", "k", "an unfenced write is not checked"));
    let mut again = Partition::with(restore(&chunks(&partition.machine)).unwrap());
    assert_eq!(again.rejected(fenced(PrimitiveKind::Group, "crew", 4, write())).code, ErrorCode::StaleTerm);
    for number in 0..map::FENCES_OF_MAP_BELOW_14_MAX - 2 {
        partition.ok(fenced(PrimitiveKind::Lock, &number.to_string(), 1, write()));
    }
    assert_eq!(partition.rejected(fenced(PrimitiveKind::Lock, "one more", 1, write())).code, ErrorCode::LimitReached);
    partition.ok(fenced(PrimitiveKind::Group, "crew", 6, MapOp::Drop));
    assert_eq!(entry(&partition, "k"), None);
    assert_eq!(partition.rejected(fenced(PrimitiveKind::Group, "crew", 5, write())).code, ErrorCode::StaleTerm);
    partition.ok(map("m", MapOp::Drop));
    partition.ok(fenced(
        PrimitiveKind::Group,
        "crew",
        5,
        MapOp::Delete { key: "k".into(), condition: Condition::Always },
    ));
    assert_eq!(partition.machine.maps, Maps::default(), "fences are removed with the map, and create no map");
}

#[test]
fn s39_an_entry_rejects_earlier_attempts_of_the_task_that_wrote_it_last() {
    let mut partition = Partition::new();
    let held = |task, token, op| {
        let primitive = Primitive { kind: PrimitiveKind::Group, name: "crew".into() };
        let source = FenceSource { partition_group: "data".into(), primitive, task: Some(TaskId(task)) };
        Command::FencedMap { name: "m".into(), fence: Fence { source, token }, op }
    };
    let write =
        |value: &str| MapOp::Put { key: "k".into(), value: value.to_owned().into(), condition: Condition::Always };
    assert!(
        attempt_token(1, 1) > attempt_token(0, u32::MAX),
        "attempts restart in a new generation, and tokens keep rising"
    );
    partition.ok(held(7, 2, write("second attempt")));
    partition.ok(put("m", "k", "an unfenced write is not checked"));
    let mut again = Partition::with(restore(&chunks(&partition.machine)).unwrap());
    assert_eq!(again.rejected(held(7, 1, write("late"))).code, ErrorCode::StaleTerm);
    again.ok(held(7, 2, write("the same attempt")));
    again.ok(held(6, 1, write("another task")));
    for op in [MapOp::Delete { key: "k".into(), condition: Condition::Always }, MapOp::Drop] {
        let rejected = again.rejected(held(6, 2, op));
        assert!(rejected.message.contains("write an empty value"), "else an earlier attempt would pass: {rejected}");
    }
    for number in 1..=2 * FENCES_OF_MAP_MAX as u64 {
        again.ok(held(
            number,
            1,
            MapOp::Put { key: number.to_string().into(), value: "v".into(), condition: Condition::Always },
        ));
    }
}

#[test]
fn a_refusal_is_stored_without_its_words_and_a_retry_gets_them() {
    let mut partition = Partition::newest();
    let primitive = Primitive { kind: PrimitiveKind::Group, name: "crew".into() };
    let source = FenceSource { partition_group: "data".into(), primitive, task: Some(TaskId(7)) };
    let op = MapOp::Delete { key: "k".into(), condition: Condition::Always };
    let command = Command::FencedMap { name: "m".into(), fence: Fence { source, token: 1 }, op };
    let request = Some(RequestId { client: 1, request: u128::from(partition.now_ms) << 80 });

    let rejected = partition.unwitnessed(request, command.clone()).unwrap_err();
    assert!(rejected.message.contains("cannot delete `k`"), "{rejected}");
    assert_eq!(partition.machine.dedup.records(), 2, "a client and its result");

    let snapshot = chunks(&partition.machine);
    assert!(!String::from_utf8_lossy(&snapshot.concat()).contains("cannot delete"));
    assert_eq!(Partition::with(restore(&snapshot).unwrap()).unwitnessed(request, command), Err(rejected));
}
