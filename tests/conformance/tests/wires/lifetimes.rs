//! Entries that end. `tests/cluster/lifetimes.rs` ends their sessions and kills their leaders.

use std::time::{Duration, Instant};

use coterie_conformance::harness::clients;
use coterie_conformance::wait::unix_ms;
use coterie_conformance::wire::primitives::{MapChange, add, delete, get, put, put_text, touch, transaction, watch};
use coterie_conformance::{Wire, all_wires, eventually, unique_name};
use coterie_proto::v1;

/// A time to live that a test waits for.
const SHORT_MS: u64 = 300;
/// A time to live that outlasts a test.
const LONG_MS: u64 = 600_000;

fn put_for(map: &str, key: &str, ttl_ms: u64) -> v1::PutRequest {
    v1::PutRequest { ttl_ms: Some(ttl_ms), ..put(map, key, "v") }
}

async fn until_ended<W: Wire>(wire: &W, map: &str, key: &str) {
    eventually("the entry ends", || async { wire.text(map, key).await.expect("get").map_or(Ok(()), Err) }).await;
}

/// Waits until every time to live of up to `ttl_ms` that has begun in this map is over. Entries end in the order of
/// their deadlines.
async fn outlast<W: Wire>(wire: &W, map: &str, ttl_ms: u64) {
    wire.put(put_for(map, "timer", ttl_ms)).await.expect("put");
    until_ended(wire, map, "timer").await;
}

all_wires! {
    async fn s138_an_entry_ends_after_its_time_to_live_and_not_before<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let map = unique_name("ttl");
        let before_ms = unix_ms();
        a.put(put_for(&map, "long", LONG_MS)).await.expect("put");
        let expected = before_ms + LONG_MS..=unix_ms() + LONG_MS;
        let sent = Instant::now();
        a.put(put_for(&map, "short", SHORT_MS)).await.expect("put");
        until_ended(&b, &map, "short").await;
        assert!(sent.elapsed() >= Duration::from_millis(SHORT_MS), "ended after {:?}", sent.elapsed());
        let long = b.entry(get(&map, "long")).await.expect("get");
        assert!(expected.contains(&long.expires_ms) && !long.ephemeral, "{expected:?}: {long:?}");
    }

    async fn s140_a_touch_restarts_the_time_to_live_and_changes_nothing_else<W: Wire>() {
        let [a, b, c] = clients::<W>().await;
        let map = unique_name("touch");
        let mut events = c.watch_map(watch(&map, "k", "")).await.expect("watch");
        events.view().await;
        // Long enough for the touch to arrive on a busy machine.
        let first_ms = 2_000;
        let revision = a.put(put_for(&map, "k", first_ms)).await.expect("put").revision;
        let touched = b.touch(touch(&map, "k", LONG_MS)).await.expect("touch");
        assert_eq!(touched, v1::TouchResponse { revision, ttl_ms: LONG_MS });
        outlast(&a, &map, first_ms).await;
        let before_ms = unix_ms();
        assert_eq!(b.touch(touch(&map, "k", 0)).await.expect("the entry has outlived its first time"), touched);
        let found = c.entry(get(&map, "k")).await.expect("get");
        assert_eq!(found.entry, Some(v1::Entry { key: "k".to_owned(), value: "v".into(), revision }));
        assert!(found.expires_ms >= before_ms + LONG_MS, "the entry's own time starts again: {found:?}");
        let stale = v1::TouchRequest { if_revision: Some(revision + 1), ..touch(&map, "k", SHORT_MS) };
        assert_eq!(b.touch(stale).await.expect_err("the entry has another revision").code, "revision_mismatch");
        let sent = Instant::now();
        b.touch(v1::TouchRequest { if_revision: Some(revision), ..touch(&map, "k", SHORT_MS) }).await.expect("touch");
        assert_eq!(events.changed().await.expect("the put").revision, revision);
        let next = events.changed().await.expect("the watch continues");
        assert_eq!(next.kind, Some(MapChange::Deleted("k".to_owned())), "a touch is no event");
        assert!(sent.elapsed() >= Duration::from_millis(SHORT_MS), "ended after {:?}", sent.elapsed());
        let failure = a.touch(touch(&map, "k", LONG_MS)).await.expect_err("the entry has ended");
        failure.assert_rejects("entry_unknown", "key", &["has ended", "put it again"]);
    }

    async fn s141_a_put_replaces_the_lifetime_of_an_entry<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let map = unique_name("replaced");
        a.put(v1::PutRequest { ephemeral: true, ..put_for(&map, "permanent", SHORT_MS) }).await.expect("put");
        b.put(put(&map, "permanent", "w")).await.expect("put");
        a.put(put(&map, "ending", "v")).await.expect("put");
        b.put(put_for(&map, "ending", SHORT_MS)).await.expect("put");
        until_ended(&a, &map, "ending").await;
        let found = a.entry(get(&map, "permanent")).await.expect("get");
        assert_eq!((found.entry.map(|entry| entry.value), found.expires_ms, found.ephemeral), (Some("w".into()), 0, false));
    }

    async fn s142_a_put_if_absent_with_a_time_to_live_succeeds_once_in_a_period<W: Wire>() {
        let wires = clients::<W>().await;
        let once = v1::PutRequest { if_absent: true, ..put_for(&unique_name("period"), "alert", SHORT_MS) };
        let mut previous: Option<Instant> = None;
        for wire in &wires {
            let sent = eventually("the put succeeds", || async {
                let sent = Instant::now();
                wire.put(once.clone()).await.map(|_| sent).map_err(|failure| {
                    assert_eq!(failure.code, "revision_mismatch", "{failure}");
                    failure.to_string()
                })
            });
            if let Some(period) = previous.replace(sent.await).map(|sent| sent.elapsed()) {
                assert!(period >= Duration::from_millis(SHORT_MS), "succeeded twice in {period:?}");
            }
        }
    }

    async fn s143_an_ephemeral_entry_outlives_the_connection_that_wrote_it<W: Wire>() {
        let [_, b, _] = clients::<W>().await;
        let map = unique_name("ephemeral");
        let [writer, ..] = clients::<W>().await;
        writer.put(v1::PutRequest { ephemeral: true, ..put(&map, "k", "v") }).await.expect("put");
        drop(writer);
        outlast(&b, &map, SHORT_MS).await;
        let found = b.entry(get(&map, "k")).await.expect("get");
        assert!(found.entry.is_some() && found.ephemeral && found.expires_ms == 0, "{found:?}");
    }

    async fn s144_a_watch_tells_an_entry_that_ended_from_one_that_was_deleted<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let map = unique_name("expired");
        a.put(put_for(&map, "deleted", LONG_MS)).await.expect("put");
        let mut events = b.watch_map(watch(&map, "", "")).await.expect("watch");
        events.view().await;
        a.remove(delete(&map, "deleted")).await.expect("delete");
        a.put(put_for(&map, "ended", SHORT_MS)).await.expect("put");
        for expected in [("deleted", false), ("ended", true)] {
            let (key, event) = events.find("an entry is deleted", |event| match &event.kind {
                Some(MapChange::Deleted(key)) => Some((key.clone(), event.clone())),
                _ => None,
            }).await;
            assert_eq!((key.as_str(), event.expired), expected);
            assert!(!event.more && !event.id.is_empty(), "{event:?}");
        }
    }

    async fn a_time_to_live_of_zero_is_rejected_instead_of_keeping_the_entry<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let map = unique_name("zero-ttl");
        a.put(put_for(&map, "login", LONG_MS)).await.expect("put");
        let change = v1::EntryChange { ttl_ms: Some(0), ..put_text("k", "v") };
        let cases = [
            (a.put(put_for(&map, "k", 0)).await.map(|_| ()), "ttl_ms"),
            (a.add(v1::AddRequest { ttl_ms: Some(0), ..add(&map, "k", 1) }).await.map(|_| ()), "ttl_ms"),
            (a.touch(v1::TouchRequest { ttl_ms: Some(0), ..touch(&map, "login", 0) }).await.map(|_| ()), "ttl_ms"),
            (a.transact(transaction(&map, &[], &[change])).await.map(|_| ()), "changes[0].ttl_ms"),
        ];
        for (response, field) in cases {
            response.expect_err("0 is no time to live").assert_rejects("invalid_argument", field, &["is 0", "leave it out"]);
        }
        assert_eq!(a.text(&map, "k").await.expect("get"), None, "nothing was applied");
    }

    async fn bad_input_about_lifetimes_is_rejected_with_field_cause_and_fix<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let map = unique_name("bad-ttl");
        a.put(put(&map, "permanent", "v")).await.expect("put");
        let cases = [
            (a.put(put_for(&map, "k", 99)).await.map(|_| ()), ["is 99", "choose 100 to"]),
            (a.put(put_for(&map, "k", u64::MAX)).await.map(|_| ()), ["is 18446744073709551615", "choose 100 to 31622400000"]),
            (a.touch(touch(&map, "permanent", 1)).await.map(|_| ()), ["is 1", "choose 100 to"]),
            (a.touch(touch(&map, "permanent", 0)).await.map(|_| ()), ["has no time to live", "give one"]),
        ];
        for (response, phrases) in cases {
            response.expect_err("the input is invalid").assert_rejects("invalid_argument", "ttl_ms", &phrases);
        }
        assert_eq!(a.text(&map, "k").await.expect("get"), None, "nothing was applied");
    }
}
