//! Watches, messages and releases of shards while members fail.

use std::time::Duration;

use coterie_conformance::harness::{grpc, partition_leader, start_cluster};
use coterie_conformance::wire::messages::Inbox;
use coterie_conformance::wire::shards::ShardsEvent;
use coterie_conformance::wire::{JoinParams, ShardParams};
use coterie_conformance::{Messaging as _, Sharding as _, Wire as _, run};
use coterie_proto::v1::SessionState;
use futures_util::stream::{FuturesUnordered, StreamExt as _};

const GROUP: &str = "workers";
/// More shards than releases may wait at a sidecar, and no rebalance during a test.
const SHARDS: ShardParams = ShardParams { count: 600, max: None, delay_ms: Some(600_000) };

#[test]
fn s176_s177_a_watch_and_a_message_follow_the_shards_of_a_crashed_sidecar() {
    run(async {
        let cluster = start_cluster().await;
        let leader = partition_leader(&cluster, "group", GROUP, None).await;
        let [doomed, survivor, observer] = [0, 1, 2].map(|offset| grpc(&cluster, (leader + offset) % 3));
        let first = doomed.join_stream(GROUP, JoinParams::taking(SHARDS)).await.expect("join");
        let mut watch = observer.watch_shards(GROUP, 0).await.expect("watch");
        assert_eq!(watch.owners().await.owners[0].member, first.id());

        cluster.kill(leader).expect("kill");
        partition_leader(&cluster, "group", GROUP, Some(leader)).await;
        let taking_over = async {
            let unowned = watch.owners().await;
            assert!(unowned.owners.len() == 600 && unowned.owners.iter().all(|owner| owner.member == 0), "{unowned:?}");

            let next = survivor.join_stream(GROUP, JoinParams::default()).await.expect("join");
            let inbox = Inbox { group: GROUP.to_owned(), member: next.id(), connection: "orders".to_owned() };
            let mut messages = survivor.receive(&inbox).await.expect("receive");
            survivor.take_shards(GROUP, next.id(), SHARDS).await.expect("take shards");
            survivor.reply(messages.message().await.message, None).await.expect("ack");
            next
        };
        let sender = observer.with_deadline(Duration::from_secs(60));
        let (sent, next) = tokio::join!(sender.send_to_owner(GROUP, "key", "orders", "hello".into()), taking_over);

        assert_eq!(sent.expect("send").member, next.id());
        assert_eq!(watch.owners().await.owners[0].member, next.id());
    });
}

#[test]
fn s175_s176_without_a_quorum_a_watch_is_stale_and_releases_do_not_pile_up() {
    run(async {
        let cluster = start_cluster().await;
        let leader = partition_leader(&cluster, "group", GROUP, None).await;
        let wire = grpc(&cluster, leader);
        let owner = wire.join_stream(GROUP, JoinParams::taking(SHARDS)).await.expect("join");
        let owned = wire.self_shards(GROUP, owner.id(), 0).await.expect("read").shards;
        for offset in [1, 2] {
            cluster.kill((leader + offset) % 3).expect("kill");
        }

        let mut watch = wire.watch_shards(GROUP, 0).await.expect("watch");
        let first = watch.owners().await;
        assert!(first.stale_ms > 0 && first.owners[0].member == owner.id(), "{first:?}");
        let next = watch.next().await;
        assert!(matches!(next, Some(ShardsEvent::Connection(it)) if it.state() == SessionState::Suspended), "{next:?}");

        let (wire, member) = (&wire, owner.id());
        let release = |shard| async move { wire.release_shards(GROUP, member, &[shard]).await.ok().map(|()| shard) };
        let releases: FuturesUnordered<_> = owned.into_iter().map(release).collect();
        let released = releases.filter_map(std::future::ready).next().await.expect("not all wait for a commit");
        assert!(!wire.self_shards(GROUP, member, 0).await.expect("read").shards.contains(&released));
    });
}
