//! Snapshots across restarts, purged logs and disconnected replicas.

use std::time::Duration;

use crate::common::*;
use coterie_core::EventId;
use coterie_core::command::{Command, GroupOp, Presence, PrimitiveView, Reply};
use coterie_core::{GroupName, NodeId, Revision};
use coterie_replication::WatchItem;

/// Creates enough groups for the leader to take a snapshot and purge its log.
async fn fill(cluster: &Cluster, round: usize) -> Revision {
    let mut last = Revision(0);
    for index in 0..600 {
        last = cluster.commit(create(&format!("g-{round}-{index:03}"))).await.0;
    }
    last
}

#[tokio::test(start_paused = true)]
async fn a_replica_starts_from_its_snapshot_and_the_log_after_it() {
    let mut cluster = Cluster::with_snapshots_every(1, 250).await.form().await;
    let last = fill(&cluster, 0).await;
    for _ in 0..2 {
        cluster.crash(1).await;
        cluster.start(1).await;
        cluster.leader().await;
        cluster.applied(1, last).await;
        assert_eq!(groups(&cluster.replica(1)).len(), 600);
        assert!(cluster.replica(1).is_formed());
    }
    // The events before the snapshot are gone.
    let mut watcher = cluster.replica(1).watch(&(&GroupName::from("g-0-000")).into(), Some(EventId::default()));
    assert!(matches!(within(watcher.next()).await, Some(WatchItem::Resync(Some(_)))));
}

#[tokio::test(start_paused = true)]
async fn a_lagging_follower_gets_a_snapshot_and_its_watchers_resync() {
    let mut cluster = Cluster::with_snapshots_every(3, 250).await.form().await;
    let (_, reply) = cluster.commit(Command::OpenSession { member: member(9), incarnation: 1, ttl_ms: 5_000 }).await;
    let Reply::Session(session) = reply else { panic!("{reply:?}") };
    let join = || {
        let op = GroupOp::Join {
            session,
            metadata: [].into(),
            zone: String::new(),
            presence: Presence::Stream,
            candidate: true,
        };
        Command::Group { name: "watched".into(), op }
    };
    let (joined, _) = cluster.commit(join()).await;
    let leader = cluster.leader().await;
    let away = cluster.nodes().into_iter().find(|node| *node != leader).unwrap();
    cluster.applied(away, joined).await;
    let mut watcher = cluster.replica(away).watch(&(&GroupName::from("watched")).into(), None);
    let Some(WatchItem::Snapshot(PrimitiveView::Group(view))) = within(watcher.next()).await else {
        panic!("no snapshot")
    };
    assert_eq!(view.members.len(), 1);

    cluster.cut(away);
    cluster.commit(join()).await;
    // The log is purged between two attempts to reach the disconnected follower.
    let mut rounds = 0;
    let mut last = joined;
    while cluster.first_in_log(cluster.leader().await) <= Some(joined) {
        last = fill(&cluster, rounds).await;
        rounds += 1;
    }
    cluster.heal();
    cluster.applied(away, last).await;
    let expected = groups(&cluster.replica(cluster.leader().await)).len();
    assert_eq!(expected, 600 * rounds + 1);
    assert_eq!(groups(&cluster.replica(away)).len(), expected);
    let Some(WatchItem::Resync(Some(PrimitiveView::Group(view)))) = within(watcher.next()).await else {
        panic!("no resync")
    };
    assert_eq!(view.members.len(), 2);
    let (joined, _) = cluster.commit(join()).await;
    let Some(WatchItem::Event(event)) = within(watcher.next()).await else { panic!("no event") };
    assert_eq!(event.id.revision, joined);

    // The received snapshot is durable.
    cluster.crash(away).await;
    cluster.start(away).await;
    cluster.applied(away, joined).await;
    assert_eq!(groups(&cluster.replica(away)).len(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_replica_rejects_the_snapshot_of_a_newer_release_with_the_reason() {
    let mut cluster = Cluster::with_snapshots_every(1, 250).await.form().await;
    fill(&cluster, 0).await;
    cluster.crash(1).await;
    let cause = |rejected: Result<(), coterie_replication::Error>| {
        let error = rejected.unwrap_err();
        std::error::Error::source(&error).expect("it says why").to_string()
    };
    cluster.change_snapshot(1, |meta, _| meta[0] = 9);
    let rejected = cause(cluster.try_start(1).await);
    assert_eq!(rejected, "snapshot has version 9; this release reads version 6");
    cluster.change_snapshot(1, |meta, data| (meta[0], data[0]) = (6, 99));
    let rejected = cluster.try_start(1).await.unwrap_err().to_string();
    assert_eq!(
        rejected,
        "partition data/1 has data that this release cannot read: machine snapshot has version 99; this binary supports up to 15: \
         run a newer version"
    );
}

#[tokio::test(start_paused = true)]
async fn a_follower_does_not_acknowledge_a_snapshot_of_entries_that_it_has_not_flushed() {
    let cluster = Cluster::with_snapshots_every(3, 200).await.form().await;
    let write = async |count| {
        let mut last = Revision(0);
        for _ in 0..count {
            (last, _) = cluster.commit(create("g")).await;
        }
        last
    };
    let (first, leader) = (write(1).await, cluster.leader().await);
    let (slow, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    cluster.applied(slow, first).await;
    cluster.stall_disk(slow, true);
    cluster.applied(slow, write(190).await).await;
    // The entry that makes a snapshot due is committed only once the slow follower has it.
    let (replica, before) = (cluster.replica(leader), cluster.last_in_log(slow));
    cluster.stall_disk(third, true);
    let commit = async {
        while cluster.last_in_log(slow) == before {
            tokio::time::sleep(Duration::from_millis(5)).await; // waits for a condition
        }
        cluster.stall_disk(third, false);
    };
    tokio::join!(replica.propose_all(vec![body(None, create("g")); 20], Duration::from_secs(10)), within(commit));
    cluster.transfers().reached(1).await;

    let last = write(50).await;
    let held = replica.matched_index(NodeId(slow));
    cluster.stall_disk(slow, false);
    assert!(held < Some(190), "the leader counts on {held:?}");
    cluster.applied(slow, last).await;
}
