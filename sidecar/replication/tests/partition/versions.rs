//! Two releases with different machine versions replicate one partition.

use std::time::Duration;

use crate::common::*;
use coterie_core::command::Command;
use coterie_core::version::MACHINE_VERSION;
use coterie_replication::Error;

const NEXT: u32 = MACHINE_VERSION + 1;

fn unreadable_message() -> String {
    format!(
        "partition data/1 has machine version {NEXT}; this binary supports up to {MACHINE_VERSION}: run a newer version"
    )
}

/// Returns three replicas whose active machine version is the next one. The third does not support it, and has stopped
/// before the change.
async fn raised(snapshot_entries: u64) -> Cluster {
    let mut cluster = Cluster::with_snapshots_every(3, snapshot_entries).await.form().await;
    cluster.commit(create("a")).await;
    for node in [1, 2] {
        cluster.crash(node).await;
        cluster.set_machine_version(node, NEXT);
        cluster.start(node).await;
    }
    cluster.commit(create("b")).await;
    cluster.crash(3).await;
    cluster.commit(Command::RaiseVersion(NEXT)).await;
    cluster
}

async fn until_unreadable(cluster: &Cluster, node: u64) {
    within(async {
        while cluster.replica(node).unreadable_reason().is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await; // waits for a condition
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn every_replica_takes_a_snapshot_after_a_raise_however_short_its_log() {
    let cluster = Cluster::with_snapshots_every(3, 1_000_000).await.form().await;
    let (revision, _) = cluster.commit(create("a")).await;
    for node in cluster.nodes() {
        cluster.applied(node, revision).await;
        assert!(!cluster.has_snapshot(node));
    }

    cluster.commit(Command::RaiseVersion(MACHINE_VERSION)).await;
    within(async {
        while !cluster.nodes().into_iter().all(|node| cluster.has_snapshot(node)) {
            tokio::time::sleep(Duration::from_millis(10)).await; // waits for a condition
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_stops_at_an_unsupported_version_and_resumes_with_a_newer_release() {
    let mut cluster = raised(1_000_000).await;
    let (revision, _) = cluster.commit(create("c")).await;
    cluster.start(3).await;
    until_unreadable(&cluster, 3).await;
    let old = cluster.replica(3);
    assert_eq!(old.unreadable_reason(), Some(unreadable_message()));
    assert_eq!(old.failure(), None, "it is no failure");
    assert_eq!(old.machine_version(), 1);
    assert!(!groups(&old).contains(&"c".to_owned()), "nothing is applied from there on");
    cluster.commit(create("d")).await;

    cluster.crash(3).await;
    cluster.set_machine_version(3, NEXT);
    cluster.start(3).await;
    cluster.applied(3, revision).await;
    assert_eq!(cluster.replica(3).machine_version(), NEXT);
    let states = cluster.nodes().into_iter().map(|node| cluster.replica(node).with_machine(|it| it.version()));
    assert!(states.into_iter().all(|version| version == NEXT));
}

#[tokio::test(start_paused = true)]
async fn a_replica_does_not_start_from_a_snapshot_of_an_unsupported_version() {
    let mut cluster = raised(5).await;
    for number in 0..20 {
        cluster.commit(create(&format!("g{number}"))).await;
    }
    let node = 1;
    within(async {
        while !cluster.has_snapshot(node) {
            tokio::time::sleep(Duration::from_millis(10)).await; // waits for a condition
        }
    })
    .await;
    cluster.start(3).await;
    until_unreadable(&cluster, 3).await;
    assert_eq!(cluster.replica(3).unreadable_reason(), Some(unreadable_message()), "it was sent one, or the command");
    cluster.crash(node).await;
    cluster.set_machine_version(node, MACHINE_VERSION);
    match cluster.try_start(node).await {
        Err(Error::Unreadable(why)) => assert_eq!(why, unreadable_message()),
        other => panic!("{other:?}"),
    }
}
