//! What a client sidecar learns through its watches.

use std::time::Duration;

use coterie_cli::local::LocalCluster;
use coterie_conformance::harness::{grpc, partition_leader, run_alone, start, start_cluster};
use coterie_conformance::wire::primitives::{MapChange, acquire, put, share, watch};
use coterie_conformance::wire::queues::{ConsumeEvent, Queue};
use coterie_conformance::wire::{Change, JoinParams, ids};
use coterie_conformance::{Failure, Primitives as _, Queues as _, Wire as _, eventually, run};
use coterie_core::config::builder::Profile;
use coterie_core::limits::WATCHER_QUEUE_BYTES_MAX;
use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;
use coterie_proto::v1::maps_client::MapsClient;
use tonic::transport::Channel;

const CLIENT: usize = 3;
const TTL_MS: u64 = 60_000;

async fn cluster_with_client() -> LocalCluster {
    let cluster = start_cluster().await;
    cluster.add("client", "client", |_, builder| builder.profile(Profile::Client)).expect("add");
    start(&cluster, [CLIENT]).await;
    cluster
}

async fn comes_to_fail<T: std::fmt::Debug>(code: &str, call: impl AsyncFn() -> Result<T, Failure>) {
    eventually(code, || async {
        match call().await {
            Err(failure) if failure.code == code => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[test]
fn an_owner_on_a_client_learns_of_what_is_taken_from_it_through_another_sidecar() {
    run(async {
        let cluster = cluster_with_client().await;
        let (owner, other) = (grpc(&cluster, CLIENT), grpc(&cluster, 0));

        let permit = owner.acquire(share("exports", 1, 2)).await.expect("acquire").share;
        other.release_share("exports", permit).await.expect("release");
        comes_to_fail("token_unknown", async || owner.renew_share("exports", permit).await).await;

        let token = owner.acquire(acquire("migrate", 0, TTL_MS)).await.expect("acquire").token;
        owner.renew_lock("migrate", token).await.expect("renew");
        other.release_lock("migrate", token).await.expect("release");
        comes_to_fail("token_unknown", async || owner.renew_lock("migrate", token).await).await;

        let join =
            async || owner.join("crew", JoinParams::lease(TTL_MS)).await.expect("join").member.expect("a member").id;
        let (leader, successor) = (join().await, join().await);
        other.leave("crew", leader).await.expect("remove");
        comes_to_fail("member_unknown", async || owner.renew("crew", leader).await).await;

        let queue = Queue { group: "crew".into(), name: "mail".into() };
        let mut tasks = owner.consume(&queue, 1).await.expect("consume");
        other.submit(v1::SubmitRequest { detached: true, ..queue.task("task") }).await.expect("submit");
        let task = tasks.task().await;
        other.ack(&queue, &task, None).await.expect("ack");
        assert_eq!(owner.extend(&queue, &task, TTL_MS).await.expect_err("it is settled").code, "task_unknown");

        other.delete("crew").await.expect("delete");
        comes_to_fail("member_unknown", async || owner.renew("crew", successor).await).await;
        assert_eq!(tasks.next().await, Some(ConsumeEvent::Session(v1::SessionState::Lost.into())));
    });
}

#[test]
fn unread_watches_on_a_client_resync_and_hold_up_neither_writes_nor_other_watchers() {
    run(async {
        let cluster = cluster_with_client().await;
        let client = grpc(&cluster, CLIENT);
        let endpoint = Channel::from_shared(cluster.endpoint(CLIENT)).expect("an endpoint");
        let mut maps = MapsClient::new(endpoint.initial_stream_window_size(1 << 16).connect().await.expect("connect"));
        let (key, mut unread) = ("abcdefgh", Vec::new());
        for length in 0..key.len() {
            unread.push(maps.watch(watch("busy", &key[..length], "")).await.expect("watch").into_inner());
        }
        let mut reader = client.watch_map(watch("busy", "", "")).await.expect("watch");
        reader.view().await;

        let value = "x".repeat(256 << 10);
        for _ in 0..WATCHER_QUEUE_BYTES_MAX / value.len() + 8 {
            let revision = client.put(put("busy", key, &value)).await.expect("put").revision;
            let event = reader.changed().await.expect("an event");
            assert!(event.revision == revision && matches!(event.kind, Some(MapChange::Put(_))));
        }

        client.drop_map("busy").await.expect("drop");
        for mut events in unread {
            while !matches!(events.message().await.expect("read").expect("a resync").kind, Some(MapChange::Resync(_))) {
            }
        }
    });
}

#[test]
fn watchers_that_share_a_stream_start_with_every_acknowledged_write_and_outlast_each_replica() {
    run(async {
        let cluster = cluster_with_client().await;
        let (client, mut watches) = (grpc(&cluster, CLIENT), Vec::new());
        let write = async |key: &str| {
            let once = client.with_request_id(uuid::Uuid::now_v7(), uuid::Uuid::now_v7());
            eventually("a put", || async { once.put(put("settings", key, "1")).await.map_err(|it| it.to_string()) })
                .await
                .revision
        };
        for member in 0..3 {
            write("other").await;
            let mut late = client.watch_map(watch("settings", "mine", "")).await.expect("watch");
            assert_eq!(late.view().await.0.len(), member);
            watches.push(late);

            cluster.kill(member).expect("kill");
            let revision = write(&format!("mine-{member}")).await;
            for events in &mut watches {
                let event = events.changed().await.expect("an event");
                assert!(event.revision == revision && matches!(event.kind, Some(MapChange::Put(_))), "{event:?}");
            }
            start(&cluster, [member]).await;
        }
    });
}

#[test]
fn a_brief_watch_reports_who_leads_and_no_other_member() {
    run(async {
        let cluster = cluster_with_client().await;
        let member = grpc(&cluster, 0);
        let join =
            async || member.join("crew", JoinParams::lease(TTL_MS)).await.expect("join").member.expect("a member").id;
        let (leader, successor) = (join().await, join().await);
        let mut groups = GroupsClient::connect(cluster.endpoint(CLIENT)).await.expect("connect");
        let request = v1::WatchRequest { group: "crew".into(), brief: true, ..Default::default() };
        let mut events = groups.watch(request).await.expect("watch").into_inner();
        join().await;
        member.leave("crew", leader).await.expect("leave");

        let mut changes = Vec::new();
        while !matches!(changes.last(), Some(Change::Elected(_))) {
            let event = events.message().await.expect("read").expect("an event");
            changes.extend(event.kind.filter(|change| !matches!(change, Change::Connection(_))));
        }
        let [Change::Snapshot(group), Change::Vacated(_), Change::Term(_), Change::Elected(elected)] = &changes[..]
        else {
            panic!("{changes:?}")
        };
        assert_eq!((ids(group), elected.leader), (vec![leader], successor));
        assert_eq!(grpc(&cluster, CLIENT).get_self("crew").await.expect("self").term, elected.term);
    });
}

#[test]
fn a_join_stream_reports_its_leadership_while_a_follower_of_its_partition_is_frozen() {
    /// Less than a client takes to give up a silent member.
    const PROMPTLY: Duration = Duration::from_millis(1_500);
    run_alone(async {
        let cluster = cluster_with_client().await;
        // The client watches every partition at the same member, which leads at most some of them.
        for (round, offset) in [1, 2].repeat(3).into_iter().enumerate() {
            let name = format!("crew-{round}");
            let index = partition_leader(&cluster, "group", &name, None).await;
            let (leader, follower) = (grpc(&cluster, index), (index + offset) % 3);
            let first = leader.join(&name, JoinParams::lease(TTL_MS)).await.expect("join").member.expect("a member").id;
            let mut next = grpc(&cluster, CLIENT).join_stream(&name, JoinParams::default()).await.expect("join");

            cluster.pause(follower).expect("pause");
            leader.leave(&name, first).await.expect("leave");
            tokio::time::timeout(PROMPTLY, next.leads()).await.expect("the stream does not wait for the follower");
            cluster.resume(follower).expect("resume");
        }
    });
}

#[test]
fn a_client_learns_of_a_map_that_is_dropped_and_a_queue_that_is_purged_through_another_sidecar() {
    run(async {
        let cluster = cluster_with_client().await;
        let (client, other) = (grpc(&cluster, CLIENT), grpc(&cluster, 0));

        client.put(put("settings", "other", "1")).await.expect("put");
        let mut events = client.watch_map(watch("settings", "mine", "")).await.expect("watch");
        events.view().await;
        other.drop_map("settings").await.expect("drop");
        assert!(matches!(events.changed().await.expect("an event").kind, Some(MapChange::Dropped(_))));

        let queue = Queue { group: "crew".into(), name: "mail".into() };
        client.create("crew", None).await.expect("create");
        let purge = eventually("the task is purged", || async {
            let count = other.purge_waiting(&queue).await.map_err(|failure| failure.to_string())?;
            if count == 1 { Ok(()) } else { Err("none waits".to_owned()) }
        });
        let producer = client.with_deadline(Duration::from_millis(TTL_MS));
        let submit = tokio::time::timeout(Duration::from_millis(TTL_MS / 2), producer.submit(queue.task("task")));
        tokio::join!(submit, purge).0.expect("the producer stops waiting").expect("the task's outcome");
    });
}
