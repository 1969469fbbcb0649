//! Linearizable reads on followers, and on a leader that asks for stored votes.

use std::time::Duration;

use crate::common::*;
use coterie_core::Revision;
use coterie_core::command::Query;
use coterie_replication::ReadKind;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a cluster, its leader, and its followers.
async fn with_roles(replicas: u64) -> (Cluster, u64, Vec<u64>) {
    let cluster = Cluster::formed(replicas).await;
    let (first, _) = cluster.commit(create("first")).await;
    for node in cluster.nodes() {
        cluster.applied(node, first).await;
    }
    let leader = cluster.leader().await;
    let followers = cluster.nodes().into_iter().filter(|node| *node != leader).collect();
    (cluster, leader, followers)
}

async fn read_as_follower(cluster: &Cluster, node: u64) -> Option<Revision> {
    cluster.replica(node).read_as_follower(&[Query::Revision], TIMEOUT, 0).await.map(|read| read.revision)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_reads_a_write_that_was_just_acknowledged() {
    for replicas in [3, 5] {
        let (cluster, _, followers) = with_roles(replicas).await;
        // A follower may leave any read to the leader, as it does on a busy machine.
        within(async {
            let (mut writes, mut served) = (0, 0);
            while served < 20 {
                let (written, _) = cluster.commit(create(&format!("group-{writes}"))).await;
                if let Some(read) = read_as_follower(&cluster, followers[writes % followers.len()]).await {
                    assert_eq!(read, written);
                    served += 1;
                }
                writes += 1;
            }
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_and_one_follower_of_five_serve_no_read() {
    let (cluster, leader, followers) = with_roles(5).await;
    followers[1..].iter().for_each(|node| cluster.cut(*node));
    assert_eq!(read_as_follower(&cluster, followers[0]).await, None);
    cluster.replica(leader).read(&Query::Revision, ReadKind::Linearizable, TIMEOUT).await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_cut_off_serves_no_read() {
    let (cluster, _, followers) = with_roles(3).await;
    cluster.cut(followers[0]);
    cluster.commit(create("a")).await;
    assert_eq!(read_as_follower(&cluster, followers[0]).await, None);
}
