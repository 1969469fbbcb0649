//! The shards of a group.

use std::time::{Duration, Instant};

use bytes::Bytes;
use coterie_conformance::harness::clients;
use coterie_conformance::wire::messages::{Inbox, ReceiveEvent};
use coterie_conformance::wire::primitives::{delete, put};
use coterie_conformance::wire::shards::{ShardsEvent, fence};
use coterie_conformance::wire::{Events, JoinEvent, JoinParams, ShardParams, StreamMembership, ids};
use coterie_conformance::{Wire, all_wires, eventually, unique_name};
use coterie_proto::v1;

/// Longer than any test.
const NEVER_MS: u64 = 600_000;
const CONNECTION: &str = "orders";
const HELLO: Bytes = Bytes::from_static(b"hello");

/// Takes shards, but none from a living owner.
fn unbalanced(count: u32) -> ShardParams {
    ShardParams { count, max: None, delay_ms: Some(NEVER_MS) }
}

/// Creates a group. Returns clients of three sidecars and its name.
async fn group_with_release_timeout<W: Wire>(timeout_ms: u64) -> ([W; 3], String) {
    let (wires, group) = (clients::<W>().await, unique_name("sharded"));
    let config = v1::GroupConfig { release_timeout_ms: Some(timeout_ms), max_members: None };
    wires[0].create(&group, Some(config)).await.expect("create");
    (wires, group)
}

/// A member that takes shards, and releases one only when its test says so.
struct Owner<W> {
    wire: W,
    group: String,
    id: u64,
    params: ShardParams,
    membership: StreamMembership,
}

impl<W: Wire> Owner<W> {
    async fn join(wire: &W, group: &str, params: ShardParams) -> Self {
        let join = JoinParams { shards: Some(params), ..JoinParams::named("pod") };
        let membership = wire.join_stream(group, join).await.expect("join");
        Self { wire: wire.clone(), group: group.to_owned(), id: membership.id(), params, membership }
    }

    async fn promise(&self, after: u64) -> v1::OwnedShards {
        self.wire.self_shards(&self.group, self.id, after).await.expect("read the member's shards")
    }

    /// Waits until the sidecar promises exactly so many shards with this state, and returns them.
    async fn wait_for(&self, count: usize, releasing: bool) -> Vec<v1::OwnedShard> {
        eventually(&format!("the member has {count} shards with releasing={releasing}"), || async {
            let mut promise = self.promise(0).await;
            promise.shards.retain(|shard| shard.releasing == releasing);
            let is_promised = promise.shards.len() == count && promise.valid_ms > 0;
            if is_promised { Ok(promise.shards) } else { Err(format!("{promise:?}")) }
        })
        .await
    }

    async fn keeps(&self, count: usize) -> Vec<v1::OwnedShard> {
        self.wait_for(count, false).await
    }

    async fn is_asked_for(&self, count: usize) -> Vec<v1::OwnedShard> {
        self.wait_for(count, true).await
    }

    async fn set_max(&self, max: u32) {
        let params = ShardParams { max: Some(max), ..self.params };
        self.wire.take_shards(&self.group, self.id, params).await.expect("set the maximum");
    }

    async fn release(&self, shards: &[v1::OwnedShard]) {
        self.wire.release_shards(&self.group, self.id, shards).await.expect("release");
    }

    fn inbox(&self) -> Inbox {
        Inbox { group: self.group.clone(), member: self.id, connection: CONNECTION.to_owned() }
    }

    async fn receive(&self) -> Events<ReceiveEvent> {
        self.wire.receive(&self.inbox()).await.expect("receive")
    }
}

/// Returns the owner of all shards, a member without any, and a client of a third sidecar.
async fn owner_and_successor<W: Wire>(count: u32, release_timeout_ms: u64) -> (Owner<W>, Owner<W>, W) {
    let ([a, b, c], group) = group_with_release_timeout::<W>(release_timeout_ms).await;
    (Owner::join(&a, &group, unbalanced(count)).await, Owner::join(&b, &group, unbalanced(count)).await, c)
}

async fn owners<W: Wire>(wire: &W, group: &str) -> Vec<v1::ShardOwner> {
    wire.shards(group, None).await.expect("read the owners").owners
}

fn owned_by(member: u64, shard: &v1::OwnedShard) -> v1::ShardOwner {
    v1::ShardOwner { shard: shard.shard, member, token: shard.token, releasing: shard.releasing }
}

all_wires! {
    async fn s170_the_first_member_fixes_the_count_until_the_group_is_deleted<W: Wire>() {
        let ([a, b, _], group) = group_with_release_timeout::<W>(NEVER_MS).await;
        assert_eq!(b.shards(&group, Some("key")).await.expect("read").count, 0);
        let first = Owner::join(&a, &group, unbalanced(12)).await;
        let before = first.keeps(12).await[0];

        let other_count = JoinParams::taking(unbalanced(16));
        let lease = b.join(&group, JoinParams { ttl_ms: NEVER_MS, ..other_count.clone() }).await.err();
        for refusal in [lease, b.join_stream(&group, other_count).await.err()] {
            refusal.expect("another count is refused").assert_rejects("exists_differently", "shards", &["12", "16", "new group"]);
        }
        assert_eq!(ids(&b.get(&group).await.expect("get")), [first.id], "a refused join leaves no member");

        a.delete(&group).await.expect("delete");
        let after = Owner::join(&b, &group, unbalanced(16)).await.keeps(16).await[0];
        assert!(after.token > before.token, "{after:?} follows {before:?}");
    }

    async fn s170_wrong_counts_keys_and_members_are_refused_with_their_cause<W: Wire>() {
        let (owner, _next, far) = owner_and_successor::<W>(2, NEVER_MS).await;
        let (near, group, id) = (&owner.wire, &*owner.group, owner.id);
        let endless_delay = ShardParams { delay_ms: Some(u64::MAX), ..owner.params };
        let without_count = JoinParams::taking(ShardParams { max: Some(3), ..Default::default() });
        let without_token = v1::OwnedShard::default();
        let impossible = v1::OwnedShard { shard: 4_096, token: 1, ..Default::default() };
        let fenced = v1::PutRequest { fence: fence(group, &impossible), ..put(group, "key", "") };

        let refusals = [
            ("shards", "is 0", near.take_shards(group, id, unbalanced(0)).await.err()),
            ("shards", "4096", near.take_shards(group, id, unbalanced(4_097)).await.err()),
            ("shards", "is 0", near.join(group, without_count).await.err()),
            ("rebalance_delay_ms", "choose 0 to 3600000", near.take_shards(group, id, endless_delay).await.err()),
            ("member", "is missing", near.self_shards(group, 0, 0).await.err()),
            ("shards", "no token", near.release_shards(group, id, &[without_token]).await.err()),
            ("shards", "below 4096", near.release_shards(group, id, &[impossible]).await.err()),
            ("fence", "below 4096", near.put(fenced).await.err()),
            ("key", "is empty", near.shards(group, Some("")).await.err()),
            ("key", "is empty", near.send_to_owner(group, "", CONNECTION, HELLO).await.err()),
        ];
        for (field, cause, refusal) in refusals {
            refusal.expect(field).assert_rejects("invalid_argument", field, &[cause]);
        }

        let missing = unique_name("none");
        let refusals = [
            ("member_unknown", far.take_shards(group, id, owner.params).await.err()),
            ("member_unknown", far.self_shards(group, id, 0).await.err()),
            ("group_unknown", far.shards(&missing, None).await.err()),
            ("group_unknown", far.watch_shards(&missing, 0).await.err()),
            ("group_unknown", far.send_to_owner(&missing, "key", CONNECTION, HELLO).await.err()),
        ];
        for (code, refusal) in refusals {
            assert_eq!(refusal.expect(code).code, code);
        }
    }

    async fn s171_s179_the_shards_of_a_closed_stream_go_to_the_members_that_have_room<W: Wire>() {
        let (first, second, third) = owner_and_successor::<W>(4_096, NEVER_MS).await;
        let small = Owner::join(&third, &first.group, ShardParams { max: Some(96), ..first.params }).await;
        let before = first.keeps(4_096).await;

        drop(first);
        let after = [second.keeps(4_000).await, small.keeps(96).await].concat();
        assert!(after.iter().all(|shard| shard.token > before[shard.shard as usize].token));

        second.wire.leave(&second.group, second.id).await.expect("leave");
        let unowned = owners(&third, &small.group).await.into_iter().filter(|it| (it.member, it.token) == (0, 0));
        assert_eq!(unowned.count(), 4_000);
    }

    async fn s172_s178_the_owner_writes_last_and_is_fenced_once_its_successor_has_written<W: Wire>() {
        let (first, second, observer) = owner_and_successor::<W>(2, NEVER_MS).await;
        let (group, map) = (&*first.group, unique_name("checkpoints"));
        let write = |shard, value| v1::PutRequest { fence: fence(group, shard), ..put(&map, "key", value) };

        first.set_max(1).await;
        let (asked, kept) = (first.is_asked_for(1).await[0], first.keeps(1).await[0]);
        assert!(owners(&observer, group).await.contains(&owned_by(first.id, &asked)));
        first.wire.put(write(&asked, "last")).await.expect("the last checkpoint");
        first.release(&[asked]).await;

        let granted = second.keeps(1).await[0];
        assert!(granted.shard == asked.shard && granted.token > asked.token, "{granted:?} follows {asked:?}");
        second.wire.put(write(&granted, "next")).await.expect("the successor writes");
        assert_eq!(first.wire.put(write(&asked, "late")).await.expect_err("it is fenced").code, "stale_term");
        assert_eq!(observer.text(&map, "key").await.expect("get").as_deref(), Some("next"));
        first.wire.put(write(&kept, "other")).await.expect("each shard has its own token");
    }

    async fn s178_all_shards_and_the_leader_of_a_group_fence_one_map<W: Wire>() {
        let (mut owner, _next, _) = owner_and_successor::<W>(20, NEVER_MS).await;
        let (map, term) = (unique_name("checkpoints"), owner.membership.leads().await);
        let of_leader = v1::Fence { group: owner.group.clone(), token: term, ..Default::default() };

        let shards = owner.keeps(20).await;
        for fence in shards.iter().map(|shard| fence(&owner.group, shard)).chain([Some(of_leader)]) {
            owner.wire.put(v1::PutRequest { fence, ..put(&map, "key", "") }).await.expect("the group is one source");
        }
    }

    async fn s173_a_shard_that_is_not_released_moves_after_its_promise_and_a_late_release_frees_nothing<W: Wire>() {
        let ([a, b, _], group) = group_with_release_timeout::<W>(100).await;
        let first = Owner::join(&a, &group, unbalanced(1)).await;
        let second = Owner::join(&b, &group, unbalanced(1)).await;
        let old = first.keeps(1).await;
        let promised_until = Instant::now() + Duration::from_millis(first.promise(0).await.valid_ms);

        first.set_max(0).await;
        let granted = second.keeps(1).await[0];
        assert!(Instant::now() >= promised_until, "two promises overlap");

        first.release(&old).await;
        second.release(&old).await;
        assert_eq!(owners(&a, &group).await, [owned_by(second.id, &granted)]);
    }

    async fn s174_counts_settle_within_one_after_the_delay_with_the_fewest_moves<W: Wire>() {
        let (first, second, wire) = owner_and_successor::<W>(10, NEVER_MS).await;
        let before = owners(&wire, &first.group).await;
        assert!(before.iter().all(|owner| owner.member == first.id && !owner.releasing), "{before:?}");

        let third = Owner::join(&wire, &first.group, first.params).await;
        let short_delay = ShardParams { delay_ms: Some(200), ..third.params };
        wire.take_shards(&third.group, third.id, short_delay).await.expect("set the delay");
        first.release(&first.is_asked_for(6).await).await;

        second.keeps(3).await;
        third.keeps(3).await;
        assert!(first.keeps(4).await.iter().all(|shard| before.contains(&owned_by(first.id, shard))));
    }

    async fn s175_a_member_with_a_lease_reads_and_watches_what_has_changed<W: Wire>() {
        let ([wire, ..], group) = group_with_release_timeout::<W>(NEVER_MS).await;
        let join = JoinParams { ttl_ms: NEVER_MS, ..JoinParams::taking(unbalanced(3)) };
        let id = wire.join(&group, join).await.expect("join").member.expect("a member").id;
        let mut watch = wire.watch_shards(&group, id).await.expect("watch");
        let all = wire.self_shards(&group, id, 0).await.expect("read");
        assert!(all.whole && all.shards.len() == 3, "{all:?}");

        wire.take_shards(&group, id, ShardParams { max: Some(2), ..unbalanced(3) }).await.expect("set the maximum");
        let asked = watch.find("a release is requested", |event| match event {
            ShardsEvent::OwnedShards(owned) => owned.shards.iter().find(|shard| shard.releasing).copied(),
            _ => None,
        }).await;
        let changed = wire.self_shards(&group, id, all.cursor).await.expect("read");
        assert!(!changed.whole && matches!(changed.shards[..], [it] if it.shard == asked.shard), "{changed:?}");
        assert!((1..=NEVER_MS).contains(&asked.release_ms), "{asked:?}");

        wire.release_shards(&group, id, &[asked]).await.expect("release");
        let changed = wire.self_shards(&group, id, changed.cursor).await.expect("read");
        assert_eq!((changed.shards, changed.lost), (vec![], vec![asked.shard]));

        wire.leave(&group, id).await.expect("leave");
        assert_eq!(watch.end().await, None);
    }

    async fn s175_only_the_stream_of_a_member_that_takes_shards_lists_them_and_it_ends_with_none<W: Wire>() {
        let ([a, b, _], group) = group_with_release_timeout::<W>(NEVER_MS).await;
        let mut plain = b.join_stream(&group, JoinParams::default()).await.expect("join");
        let mut events = Owner::join(&a, &group, unbalanced(3)).await.membership.events;
        let mut last = events.find("the shards are listed", |event| match event {
            JoinEvent::OwnedShards(owned) => Some(owned.clone()),
            _ => None,
        }).await;
        assert!(last.whole && last.shards.len() == 3, "{last:?}");

        a.delete(&group).await.expect("delete");
        while let Some(event) = events.next().await {
            if let JoinEvent::OwnedShards(owned) = event {
                last = owned;
            }
        }
        assert!(last.whole && last.shards.is_empty() && last.valid_ms == 0, "{last:?}");

        while let Some(event) = plain.events.next().await {
            let is_new = matches!(event, JoinEvent::OwnedShards(_) | JoinEvent::Event(v1::GroupEvent { kind: None, .. }));
            assert!(!is_new, "{event:?}");
        }
    }

    async fn s176_s177_a_key_has_a_fixed_shard_whose_owner_gets_its_messages<W: Wire>() {
        let (owner, _next, far) = owner_and_successor::<W>(1_000, NEVER_MS).await;
        let (shards, mut messages) = (owner.keeps(1_000).await, owner.receive().await);

        // Python's `zlib.crc32(key.encode()) % 1000`.
        let cases = [("123456789", 262, &far), ("a/b c+d", 638, &far), ("Zürich", 798, &owner.wire)];
        for (key, index, sender) in cases {
            let (shard, found) = (shards[index], sender.shards(&owner.group, Some(key)).await.expect("read"));
            assert_eq!((found.count, found.whole, found.owners), (1_000, false, vec![owned_by(owner.id, &shard)]));
            assert!(matches!(&found.members[..], [it] if it.id == owner.id && it.metadata["name"] == "pod"));

            let responding = async {
                let message = messages.message().await;
                assert_eq!((&*message.key, message.shard, message.token), (key, shard.shard, shard.token));
                owner.wire.reply(message.message, Some("done")).await.expect("reply");
            };
            let (sent, ()) = tokio::join!(sender.send_to_owner(&owner.group, key, CONNECTION, HELLO), responding);
            assert_eq!(sent.expect("send"), v1::SendResponse { member: owner.id, reply: Some("done".into()) });
        }
    }

    async fn s176_a_watch_starts_whole_and_has_one_message_for_each_change<W: Wire>() {
        let ([a, b, observer], group) = group_with_release_timeout::<W>(NEVER_MS).await;
        let mut watch = observer.watch_shards(&group, 0).await.expect("watch");
        assert!(matches!(watch.owners().await, v1::Shards { count: 0, whole: true, .. }));

        let first = Owner::join(&a, &group, ShardParams { max: Some(1_500), ..unbalanced(2_000) }).await;
        let created = watch.owners().await;
        assert!(created.whole && created.owners == owners(&observer, &group).await, "{created:?}");

        let second = Owner::join(&b, &group, unbalanced(2_000)).await;
        drop(first);
        for granted in [500, 1_500] {
            let change = watch.owners().await;
            assert_eq!((change.whole, change.owners.len()), (false, granted));
            assert!(change.owners.iter().all(|owner| owner.member == second.id));
            assert!(change.owners.is_sorted_by_key(|owner| owner.shard));
            assert!(matches!(&change.members[..], [it] if it.id == second.id), "{:?}", change.members);
        }

        b.set_metadata(&group, second.id, JoinParams::named("moved").metadata, 0).await.expect("set the metadata");
        assert_eq!(watch.owners().await.members[0].metadata["name"], "moved");

        a.delete(&group).await.expect("delete");
        watch.find("the group is deleted", |event| matches!(event, ShardsEvent::Deleted(_)).then_some(())).await;
        assert_eq!(watch.next().await, None);
    }

    async fn s177_a_message_waits_through_a_hand_over_and_reaches_the_next_owner<W: Wire>() {
        let (first, second, sender) = owner_and_successor::<W>(1, NEVER_MS).await;
        let (mut at_first, mut at_second) = (first.receive().await, second.receive().await);
        let patient = sender.with_deadline(Duration::from_secs(60));
        let hasty = sender.with_deadline(Duration::from_millis(300));

        let moving = async {
            let message = at_first.message().await;
            first.set_max(0).await;
            let asked = first.is_asked_for(1).await;
            first.wire.decline(message.message).await.expect("decline");
            hasty.send_to_owner(&first.group, "other", CONNECTION, HELLO).await.expect_err("nobody takes it");
            first.release(&asked).await;

            let again = at_second.message().await;
            assert!(again.key == "key" && again.value == HELLO && again.token > message.token, "{again:?}");
            second.wire.reply(again.message, None).await.expect("ack");
        };
        let (sent, ()) = tokio::join!(patient.send_to_owner(&first.group, "key", CONNECTION, HELLO), moving);
        assert_eq!(sent.expect("send").member, second.id);

        first.wire.leave(&first.group, first.id).await.expect("leave");
        let next = at_first.next().await;
        assert!(matches!(next, Some(ReceiveEvent::Session(_))), "an owner that is asked to release got {next:?}");
    }

    async fn s177_a_message_to_a_group_without_shards_fails_with_that_cause<W: Wire>() {
        let ([sender, ..], group) = group_with_release_timeout::<W>(NEVER_MS).await;
        let hasty = sender.with_deadline(Duration::from_millis(500));

        // On a busy machine, the deadline may pass before the group is read.
        eventually("the error names its cause", || async {
            let failure = hasty.send_to_owner(&group, "key", CONNECTION, HELLO).await.expect_err("nobody takes it");
            let text = failure.to_string();
            if failure.code == "member_unreachable" && text.contains("has no shards") { Ok(()) } else { Err(text) }
        })
        .await;
    }

    async fn s177_a_message_without_a_key_cannot_be_declined<W: Wire>() {
        let (owner, _next, sender) = owner_and_successor::<W>(1, NEVER_MS).await;
        let (inbox, mut messages) = (owner.inbox(), owner.receive().await);

        let responding = async {
            let message = messages.message().await.message;
            let refusal = owner.wire.decline(message).await.expect_err("it has no other recipient");
            refusal.assert_rejects("invalid_argument", "not_owner", &["key"]);
            owner.wire.reply(message, None).await.expect("the message still waits");
        };
        tokio::join!(sender.send(&inbox, HELLO), responding).0.expect("send");
    }

    async fn s179_an_evicted_owner_stays_until_it_has_released<W: Wire>() {
        let ([a, b, _], group) = group_with_release_timeout::<W>(NEVER_MS).await;
        let leader = Owner::join(&a, &group, ShardParams { max: Some(0), ..unbalanced(2) }).await;
        let owner = Owner::join(&b, &group, unbalanced(2)).await;
        leader.set_max(2).await;

        b.evict(&group, owner.id, "maintenance").await.expect("evict");
        let asked = owner.is_asked_for(2).await;
        owner.release(&asked[..1]).await;
        leader.keeps(1).await;
        assert_eq!(ids(&a.get(&group).await.expect("get")), [leader.id, owner.id]);

        owner.release(&asked[1..]).await;
        leader.keeps(2).await;
        assert_eq!(ids(&a.get(&group).await.expect("get")), [leader.id]);
        owner.release(&asked).await;
    }

    async fn s193_an_owner_gives_up_a_shard_at_its_third_failure_and_keeps_the_others<W: Wire>() {
        let (owner, successor, observer) = owner_and_successor::<W>(2, NEVER_MS).await;
        let (group, shards) = (&owner.group, owner.keeps(2).await);
        for expected_ms in [1_000, 1_000, 0, 0] {
            let retry_ms = owner.wire.fail_shard(group, owner.id, &shards[0], "disk full\nat save()").await;
            assert_eq!(retry_ms.expect("report"), expected_ms);
        }

        assert!(successor.keeps(1).await[0].token > shards[0].token);
        assert_eq!(owner.keeps(1).await, shards[1..]);
        let [failure] = &observer.shards(group, None).await.expect("read").failures[..] else { panic!("one fails") };
        assert_eq!((failure.shard, failure.member, &*failure.error), (0, owner.id, "disk full at save()"));
    }

    async fn s172_one_call_releases_as_many_shards_as_a_group_can_have<W: Wire>() {
        let (owner, successor, _) = owner_and_successor::<W>(4_096, NEVER_MS).await;
        owner.set_max(0).await;
        owner.release(&owner.is_asked_for(4_096).await).await;
        successor.keeps(4_096).await;
    }

    async fn s178_a_fenced_read_or_delete_records_its_token_even_in_a_new_map<W: Wire>() {
        let ([a, b, _], group) = (clients::<W>().await, unique_name("sharded"));
        let with = |token| fence(&group, &v1::OwnedShard { token, ..Default::default() });
        let read = |map: &str, fence| v1::GetFencedRequest { map: map.into(), key: "k".into(), fence, ..Default::default() };
        let write = |map: &str, fence| v1::PutRequest { fence, ..put(map, "k", "row 120") };

        let maps = [unique_name("read"), unique_name("deleted")];
        assert_eq!(a.get_fenced(read(&maps[0], with(5))).await.expect("read").entry, None);
        a.remove(v1::DeleteEntryRequest { fence: with(5), ..delete(&maps[1], "k") }).await.expect("delete");
        for map in &maps {
            assert_eq!(b.put(write(map, with(4))).await.expect_err("it is fenced").code, "stale_term");
            let written = a.put(write(map, with(5))).await.expect("put");

            let entry = b.get_fenced(read(map, with(6))).await.expect("read").entry.expect("it exists");
            assert_eq!((&entry.value[..], entry.revision), (&b"row 120"[..], written.revision));
            assert_eq!(a.get_fenced(read(map, with(5))).await.expect_err("it is fenced").code, "stale_term");
        }

        let refusal = a.get_fenced(read(&maps[0], None)).await.expect_err("it has no fence");
        refusal.assert_rejects("invalid_argument", "fence", &["is missing"]);
    }
}
