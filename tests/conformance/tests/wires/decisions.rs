//! The design decisions (D numbers) that an application can observe.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coterie_conformance::harness::{
    clients, default_partition_group, shared_partition_groups, shared_sidecars, uses_client_sidecars,
};
use coterie_conformance::wait::WAIT_TIMEOUT;
use coterie_conformance::wire::{Change, Conditions, JoinParams, ids};
use coterie_conformance::{all_wires, eventually, unique_name};
use coterie_proto::v1;
use uuid::{Builder, Uuid};

/// Returns a request ID whose timestamp is `offset_ms` from now.
fn request_id_at(offset_ms: i64) -> Uuid {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis();
    let at = i64::try_from(now).expect("the time fits in an i64") + offset_ms;
    let random: [u8; 16] = *Uuid::now_v7().as_bytes();
    let mut tail = [0; 10];
    tail.copy_from_slice(&random[6..]);
    Builder::from_unix_timestamp_millis(u64::try_from(at).expect("after 1970"), &tail).into_uuid()
}

all_wires! {
    async fn d2_a_late_watcher_receives_the_current_term_and_leader_at_once<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let group = unique_name("d2");
        let id = a.join(&group, JoinParams::lease(60_000)).await.expect("join").member.expect("a member").id;
        let now = b.get(&group).await.expect("get");
        let snapshot = b.watch(&group, "").await.expect("watch").snapshot().await;
        assert_eq!((snapshot.term, snapshot.leader), (now.term, id));
    }

    async fn d11_a_write_that_is_sent_twice_is_applied_once<W: Wire>() {
        let [a, b, c] = clients::<W>().await;
        let group = unique_name("d11");
        let created = a.create(&group, None).await.expect("create");
        let (client, request) = (Uuid::now_v7(), Uuid::now_v7());
        let config = v1::GroupConfig { release_timeout_ms: Some(9), max_members: None };
        let conditions = Conditions { config_revision: created.config_revision, ..Conditions::default() };
        let first = a.with_request_id(client, request).configure(&group, config, conditions).await.expect("configure");
        // The retry goes to other sidecars, because the ID belongs to the client. A second application would be
        // rejected, because the configuration has changed.
        for wire in [&b, &c, &a] {
            let retry = wire.with_request_id(client, request).configure(&group, config, conditions).await.expect("the same request succeeds");
            assert_eq!(retry.config_revision, first.config_revision);
        }
        let failure = b.with_request_id(client, Uuid::now_v7()).configure(&group, config, conditions).await;
        assert_eq!(failure.expect_err("another request is another change").code, "revision_mismatch");
    }

    async fn d11_a_join_that_is_sent_twice_gives_one_member<W: Wire>() {
        let [a, b, c] = clients::<W>().await;
        let group = unique_name("d11j");
        let (client, request) = (Uuid::now_v7(), Uuid::now_v7());
        let first = a.with_request_id(client, request).join(&group, JoinParams::lease(60_000)).await.expect("join");
        let retry = a.with_request_id(client, request).join(&group, JoinParams::lease(60_000)).await.expect("join again");
        let id = first.member.expect("a member").id;
        assert_eq!(retry.member.expect("a member").id, id);
        assert_eq!(ids(&c.get(&group).await.expect("get")), vec![id], "one join, one member");
        // Another sidecar cannot take over the first one's lease, so the membership moves to it.
        let moved = b.with_request_id(client, request).join(&group, JoinParams::lease(60_000)).await.expect("join elsewhere");
        let moved = moved.member.expect("a member").id;
        eventually("one join, one member", || async {
            let members = ids(&c.get(&group).await.map_err(|failure| failure.to_string())?);
            if members == [moved] { Ok(()) } else { Err(format!("{members:?}, not {moved}")) }
        })
        .await;
    }

    async fn d11_a_request_id_reused_for_another_request_is_rejected_without_effect<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let group = unique_name("d11o");
        let (client, request) = (Uuid::now_v7(), Uuid::now_v7());
        let joined = a.with_request_id(client, request).join(&group, JoinParams::lease(60_000)).await.expect("join");
        let id = joined.member.expect("a member").id;
        for wire in [&a, &b] {
            let wire = wire.with_request_id(client, request);
            let others = [
                wire.delete(&group).await.map(|_| ()),
                wire.create(&group, None).await.map(|_| ()),
                wire.leave(&group, id).await,
                wire.join(&group, JoinParams { ttl_ms: 60_000, ..JoinParams::named("another") }).await.map(|_| ()),
            ];
            for other in others {
                let failure = other.expect_err("the ID belongs to the join");
                assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("invalid_argument", "never"), "{failure}");
                assert!(failure.message.contains("request_id: belongs to another request"), "{failure}");
            }
        }
        assert_eq!(ids(&b.get(&group).await.expect("the group was not deleted")), vec![id]);
        let again = a.with_request_id(client, request).join(&group, JoinParams::lease(60_000)).await.expect("join again");
        assert_eq!(again.member.expect("a member").id, id);
    }

    async fn d11_a_retry_returns_the_same_rejection<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let group = unique_name("d11r");
        a.create(&group, None).await.expect("create");
        let (client, request) = (Uuid::now_v7(), Uuid::now_v7());
        let wire = a.with_request_id(client, request);
        let failure = wire.leave(&group, 1).await.expect_err("there is no such member");
        assert_eq!(failure.code, "member_unknown", "{failure}");
        let again = b.with_request_id(client, request).leave(&group, 1).await.expect_err("the same request succeeds");
        assert_eq!(again.code, failure.code);
    }

    async fn d11_a_retry_beyond_the_retention_is_expired_and_not_applied<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let group = unique_name("d11x");
        a.create(&group, None).await.expect("create");
        let wire = a.with_request_id(Uuid::now_v7(), request_id_at(-3_600_000));
        let failure = wire.join(&group, JoinParams::lease(60_000)).await.expect_err("an hour old");
        assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("expired", "never"), "{failure}");
        assert_eq!(ids(&b.get(&group).await.expect("get")), Vec::<u64>::new(), "nothing was applied");
        let wire = a.with_request_id(Uuid::now_v7(), request_id_at(3_600_000));
        let failure = wire.join(&group, JoinParams::lease(60_000)).await.expect_err("from the future");
        assert_eq!(failure.code, "invalid_argument", "{failure}");
    }

    async fn d12_reads_report_their_consistency_and_age<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let group = unique_name("d12");
        a.create(&group, None).await.expect("create");
        let fresh = b.get(&group).await.expect("get");
        assert_eq!((fresh.consistency(), fresh.stale_ms), (v1::Consistency::Linearizable, 0));
        let leased = a.read(&group, v1::Consistency::Leased).await.expect("get");
        assert_eq!((leased.consistency(), leased.stale_ms), (v1::Consistency::Leased, 0));
        // This member's replica may be the last to apply the write.
        let known = async {
            loop {
                match a.read(&group, v1::Consistency::Stale).await {
                    Ok(stale) => return stale,
                    Err(failure) => assert_eq!(failure.code, "group_unknown", "{failure}"),
                }
            }
        };
        let stale = tokio::time::timeout(WAIT_TIMEOUT, known).await.expect("the replica catches up");
        assert_eq!(stale.consistency(), v1::Consistency::Stale);
        assert!(stale.stale_ms < 5_000, "{} ms", stale.stale_ms);
    }

    async fn d15_s101_an_unknown_partition_group_is_rejected_with_the_known_names<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let group = unique_name("d15p");
        let default = default_partition_group();
        let created = a.in_partition_group(default).create(&group, None).await.expect("create");
        assert_eq!(created.partition_group, default);
        assert_eq!(b.get(&group).await.expect("it is the default partition group").name, group);
        let failure = a.in_partition_group("nowhere").create(&group, None).await.expect_err("the partition group does not exist");
        assert_eq!(failure.code, "partition_group_unknown", "{failure}");
        assert!(failure.message.contains(default) && failure.message.contains("nowhere"), "{failure}");
        let failure = a.in_partition_group("system").create(&group, None).await.expect_err("the name is reserved");
        assert!(!failure.code.is_empty() && failure.message.contains("system"), "{failure}");
    }

    async fn d17_s33_a_watch_resumes_after_the_last_event_and_misses_none<W: Wire>() {
        let [a, b, c] = clients::<W>().await;
        let group = unique_name("d17");
        a.create(&group, None).await.expect("create");
        let mut whole = a.watch(&group, "").await.expect("watch");
        let mut part = b.watch(&group, "").await.expect("watch");
        whole.snapshot().await;
        part.snapshot().await;
        let first = a.join(&group, JoinParams::lease(60_000)).await.expect("join").member.expect("a member").id;
        let last = part.find("the join", |event| matches!(&event.kind, Some(Change::Joined(it)) if it.id == first)
            .then(|| event.id.clone())).await;
        drop(part);
        a.leave(&group, first).await.expect("leave");
        let second = b.join(&group, JoinParams::lease(60_000)).await.expect("join").member.expect("a member").id;
        let end = |event: &v1::GroupEvent| matches!(&event.kind, Some(Change::Elected(it)) if it.leader == second);
        let mut all = Vec::new();
        whole.find("the second election", |event| {
            all.push((event.id.clone(), event.kind.clone()));
            end(event).then_some(())
        }).await;
        let after = all.iter().position(|(id, _)| *id == last).expect("the last event is in the list") + 1;
        // The watch resumes through another sidecar.
        let mut resumed = c.watch(&group, &last).await.expect("watch again");
        let mut rest = Vec::new();
        resumed.find("the second election", |event| {
            rest.push((event.id.clone(), event.kind.clone()));
            end(event).then_some(())
        }).await;
        assert_eq!(rest, all[after..], "exactly the events after the last one that was seen");
    }

    async fn d17_a_watch_from_an_old_event_id_gets_a_resync_or_a_replay<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let group = unique_name("d17r");
        let id = a.join(&group, JoinParams::lease(60_000)).await.expect("join").member.expect("a member").id;
        // Revision 0 precedes every event of a partition.
        let mut watch = a.watch(&group, "0.0").await.expect("watch");
        let event = watch.next().await.and_then(|event| event.kind);
        match event {
            Some(Change::Resync(group)) => assert_eq!(ids(&group), vec![id]),
            // The partition still retains all its events, and replays them.
            Some(Change::Joined(member)) => assert_eq!(member.id, id),
            other => panic!("{other:?}"),
        }
        let failure = match a.watch(&group, "yesterday").await {
            Err(failure) => failure,
            Ok(mut watch) => watch.end().await.expect("an invalid event ID"),
        };
        assert_eq!(failure.code, "invalid_argument", "{failure}");
    }

    async fn s17_s18_s34_d17_a_watch_from_an_unknown_event_id_gets_a_resync_at_once_and_then_every_event<W: Wire>() {
        let [a, b, c] = clients::<W>().await;
        let group = unique_name("d17l");
        let first = a.join(&group, JoinParams::lease(60_000)).await.expect("join").member.expect("a member").id;
        // Two IDs of another lineage, one in the future and one in the past, and an ID without a lineage.
        for (wire, after) in [(&a, "900000000.0.0badcafe"), (&b, "1.0.0badcafe"), (&c, "900000000.0")] {
            let mut watch = wire.watch(&group, after).await.expect("watch");
            let started = std::time::Instant::now();
            let event = watch.find("the first group event", |event| {
                (!matches!(event.kind, Some(Change::Connection(_)))).then(|| event.clone())
            }).await;
            assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
            let Some(Change::Resync(now)) = event.kind else { panic!("{event:?}") };
            assert!(ids(&now).contains(&first), "{now:?}");
            let joined = a.join(&group, JoinParams::lease(60_000)).await.expect("join").member.expect("a member").id;
            assert_eq!(watch.joined().await.id, joined);
            // The ID of the resync belongs to the current lineage.
            let mut resumed = b.watch(&group, &event.id).await.expect("watch");
            let next = resumed.next().await.and_then(|event| event.kind);
            assert!(matches!(&next, Some(Change::Joined(member)) if member.id == joined), "{next:?}");
        }
        let absent = unique_name("d17n");
        let mut watch = a.watch(&absent, "900000000.0.0badcafe").await.expect("watch");
        let event = watch.next().await.and_then(|event| event.kind);
        assert!(matches!(event, Some(Change::Deleted(_))), "{event:?}");
    }

    async fn s92_d13_status_shows_members_partitions_and_leaders<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let status = a.status().await.expect("status");
        let is_member = !uses_client_sidecars();
        let sidecars = shared_sidecars().await;
        assert_eq!(status.member, sidecars[0].name);
        assert_eq!((status.cluster.as_str(), status.state.as_str()), ("local", "running"));
        assert!(!status.cluster_id.is_empty() && !status.version.is_empty());
        assert_eq!(status.start_counter, u64::from(is_member), "the data directory counts the starts");
        let members = status.members.iter().map(|it| (it.name.as_str(), it.voter, it.reachable));
        let (clients, members): (Vec<_>, Vec<_>) = members.partition(|(name, ..)| name.starts_with("client-"));
        assert_eq!(members, vec![("member-1", true, true), ("member-2", true, true), ("member-3", true, true)]);
        assert_eq!(clients.contains(&(status.member.as_str(), false, true)), !is_member, "{clients:?}");
        let is_own = |name: &str| sidecars.iter().any(|sidecar| sidecar.name == name);
        assert!(clients.iter().all(|(name, ..)| is_own(name)), "another tenant's sidecar is listed: {clients:?}");
        let groups: Vec<_> = status.partition_groups.iter().map(|it| (it.name.as_str(), it.partitions.len())).collect();
        assert_eq!(groups[0], ("system", 1), "the management group first");
        assert_eq!(groups[1..], shared_partition_groups());
        let used = status.partition_groups.iter().filter(|it| ["system", default_partition_group()].contains(&it.name.as_str()));
        for partition in used.flat_map(|group| &group.partitions) {
            assert!(partition.leader.starts_with("member-") && partition.term > 0 && partition.has_quorum, "{partition:?}");
            assert!(partition.local == is_member && partition.replicas.len() == 3, "{partition:?}");
        }
    }

    async fn d12_a_call_ends_within_its_deadline<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let group = unique_name("deadline");
        let started = std::time::Instant::now();
        // Whether a millisecond is enough depends on the machine, but the call must return.
        let _ = a.with_deadline(Duration::from_millis(1)).create(&group, None).await;
        assert!(started.elapsed() < Duration::from_secs(3), "{:?}", started.elapsed());
    }
}
