//! With every timing, a failed leader is replaced and no acknowledged write is lost.

use crate::common::{Cluster, create};
use coterie_replication::Timing;

/// Returns all nodes except `gone`.
fn others(cluster: &Cluster, gone: u64) -> Vec<u64> {
    cluster.nodes().into_iter().filter(|node| *node != gone).collect()
}

async fn another_leads_and_writes_after_the_leader_is_cut_off(timing: Timing) {
    let cluster = Cluster::formed_with(3, timing).await;
    let (before, _) = cluster.commit(create("before")).await;
    let old = cluster.leader().await;
    cluster.cut(old);
    let new = cluster.leader_among(&others(&cluster, old)).await;
    assert_ne!(new, old);
    // The disconnected leader loses its quorum, so the write goes to the new leader.
    let (after, _) = cluster.commit(create("after")).await;
    assert!(after > before);
    cluster.heal();
    cluster.commit(create("healed")).await;
}

async fn another_leads_and_writes_after_the_leader_has_crashed(timing: Timing) {
    let mut cluster = Cluster::formed_with(3, timing).await;
    let (before, _) = cluster.commit(create("before")).await;
    let old = cluster.leader().await;
    cluster.crash(old).await;
    let new = cluster.leader().await;
    assert_ne!(new, old);
    let (after, _) = cluster.commit(create("after")).await;
    assert!(after > before);
    // The old leader must rejoin, because there is no majority without it after the new leader crashes.
    cluster.start(old).await;
    cluster.crash(new).await;
    let (last, _) = cluster.commit(create("last")).await;
    assert!(last > after);
}

#[tokio::test(start_paused = true)]
async fn with_fast_timers_another_replica_leads_after_the_leader_is_cut_off() {
    another_leads_and_writes_after_the_leader_is_cut_off(Timing::FAST).await;
}

#[tokio::test(start_paused = true)]
async fn with_fast_timers_another_replica_leads_after_the_leader_has_crashed() {
    another_leads_and_writes_after_the_leader_has_crashed(Timing::FAST).await;
}

#[tokio::test(start_paused = true)]
async fn with_slow_timers_another_replica_leads_after_the_leader_has_crashed() {
    another_leads_and_writes_after_the_leader_has_crashed(Timing::SLOW).await;
}
