//! Programs of two versions replicate one partition.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod common;

use std::time::Duration;

use common::*;
use coterie_core::command::Command;
use coterie_core::machine::{MACHINE_VERSION, version};
use coterie_replication::Error;

const NEXT: u32 = MACHINE_VERSION + 1;
const SENTENCE: &str = "partition data/1 acts by machine version 5; this program knows 4: run a newer version";

/// Three replicas that act by the next version, which the third has not heard of; its program does not know it, and has
/// stopped.
async fn raised(snapshot_entries: u64) -> Cluster {
    let mut cluster = Cluster::with_snapshots_every(3, snapshot_entries).await.form().await;
    cluster.must(create("a")).await;
    for node in [1, 2] {
        cluster.crash(node).await;
        cluster.know(node, NEXT);
        cluster.start(node).await;
    }
    cluster.must(create("b")).await;
    cluster.crash(3).await;
    cluster.must(Command::RaiseVersion(NEXT)).await;
    cluster
}

async fn until_unreadable(cluster: &Cluster, node: u64) {
    within(async {
        while cluster.replica(node).unreadable().is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await; // waits for a condition
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_program_does_not_know_the_version_stops_and_goes_on_with_a_newer_program() {
    let mut cluster = raised(1_000_000).await;
    let (revision, _) = cluster.must(create("c")).await;
    cluster.start(3).await;
    until_unreadable(&cluster, 3).await;
    let old = cluster.replica(3);
    assert_eq!(old.unreadable().as_deref(), Some(SENTENCE));
    assert_eq!(old.failed(), None, "it is no failure");
    assert_eq!(old.machine_version(), version::FIRST);
    assert!(!groups(&old).contains(&"c".to_owned()), "nothing is applied from there on");
    cluster.must(create("d")).await;

    cluster.crash(3).await;
    cluster.know(3, NEXT);
    cluster.start(3).await;
    cluster.applied(3, revision).await;
    assert_eq!(cluster.replica(3).machine_version(), NEXT);
    let states = cluster.nodes().into_iter().map(|node| cluster.replica(node).with_machine(|it| it.version()));
    assert!(states.into_iter().all(|version| version == NEXT));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_does_not_start_with_a_program_that_does_not_know_the_version_of_its_snapshot() {
    let mut cluster = raised(5).await;
    for number in 0..20 {
        cluster.must(create(&format!("g{number}"))).await;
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
    assert_eq!(cluster.replica(3).unreadable().as_deref(), Some(SENTENCE), "it was sent one, or the command");
    cluster.crash(node).await;
    cluster.know(node, MACHINE_VERSION);
    match cluster.try_start(node).await {
        Err(Error::Unreadable(why)) => assert_eq!(why, SENTENCE),
        other => panic!("{other:?}"),
    }
}
