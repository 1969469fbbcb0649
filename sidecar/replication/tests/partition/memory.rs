//! A primary-backup partition keeps every acknowledged write while one in-sync replica survives.

use std::time::Duration;

use tokio::time::Instant;

use crate::common::memory::{MemoryCluster, get};
use crate::common::within;
use coterie_core::primary_backup::APPEND_ENTRIES_MAX;
use coterie_core::{ErrorCode, Run};
use coterie_replication::{ProposeError, ReadKind};

async fn has_all(cluster: &MemoryCluster, keys: usize) {
    let primary = cluster.replica(cluster.primary().await);
    for key in 0..keys {
        let value = get(&primary, &key.to_string(), ReadKind::Linearizable).await.unwrap();
        assert_eq!(value.as_deref(), Some(b"v".as_slice()), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn s115_s116_acknowledged_writes_survive_the_death_of_the_primary_and_writes_continue() {
    let mut cluster = MemoryCluster::new(2).await;
    for key in 0..50 {
        cluster.put(&key.to_string(), "v").await;
    }
    assert_eq!(cluster.primary().await, 1);
    cluster.kill(1).await;
    let killed = Instant::now();
    cluster.put("50", "v").await;
    assert!(killed.elapsed() < Duration::from_secs(10), "{:?}", killed.elapsed());
    assert_eq!(cluster.primary().await, 2);
    has_all(&cluster, 51).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s116_an_empty_member_joins_the_backup_is_killed_and_the_primary_is_killed_each_in_turn_and_nothing_is_lost() {
    let mut cluster = MemoryCluster::new(2).await;
    let mut written = 0;
    let mut write = async |cluster: &MemoryCluster, count: usize| {
        for _ in 0..count {
            cluster.put(&written.to_string(), "v").await;
            written += 1;
        }
        written
    };
    write(&cluster, 1_000).await;
    cluster.start(3);
    write(&cluster, 100).await;
    cluster.until_in_sync(&[1, 2, 3]).await;
    cluster.kill(2).await;
    write(&cluster, 100).await;
    cluster.until_in_sync(&[1, 3]).await;
    cluster.kill(1).await;
    let written = write(&cluster, 100).await;
    has_all(&cluster, written).await;
    assert_eq!(cluster.recorded().configuration.losses, 0);
}

#[tokio::test]
async fn other_tasks_run_while_a_new_backup_replays_the_log() {
    const ENTRIES: u64 = 1_000;
    let mut cluster = MemoryCluster::new(1).await;
    for key in 0..ENTRIES {
        cluster.put(&key.to_string(), "v").await;
    }
    cluster.start(2);
    let progress = cluster.replica(2).applied();
    let (mut applied, mut longest_step) = (0, 0);
    within(async {
        while applied < ENTRIES {
            tokio::task::yield_now().await;
            let index = progress.borrow().index;
            longest_step = longest_step.max(index - applied);
            applied = index;
        }
    })
    .await;
    // The runtime wakes the tasks that yielded in any order, so the backup may run twice in a row.
    assert!(longest_step <= 2 * APPEND_ENTRIES_MAX as u64, "{longest_step} entries were applied without a pause");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_backup_gets_a_state_transfer_while_writes_continue() {
    let mut cluster = MemoryCluster::new(1).await;
    let value = vec![7_u8; 256 * 1024];
    for key in 0..40 {
        cluster.put(&format!("large-{key}"), value.clone()).await;
    }
    cluster.start(2);
    let mut joined = false;
    let mut key = 0;
    while !joined {
        cluster.put(&key.to_string(), "v").await;
        key += 1;
        joined = cluster.recorded().configuration.in_sync.len() == 2;
    }
    cluster.kill(1).await;
    has_all(&cluster, key).await;
    let primary = cluster.replica(cluster.primary().await);
    for key in 0..40 {
        let found = get(&primary, &format!("large-{key}"), ReadKind::Linearizable).await.unwrap();
        assert_eq!(found.as_deref(), Some(value.as_slice()), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn s110_a_disconnected_primary_serves_nothing_once_another_one_serves() {
    let cluster = MemoryCluster::new(3).await;
    cluster.put("0", "v").await;
    cluster.cut(1);
    let mut leadership = cluster.replica(2).leadership();
    let mut other = cluster.replica(3).leadership();
    within(async {
        tokio::select! {
            now = leadership.wait_for(|now| now.leading) => drop(now.unwrap()),
            now = other.wait_for(|now| now.leading) => drop(now.unwrap()),
        }
    })
    .await;
    let old = cluster.replica(1);
    for kind in [ReadKind::Linearizable, ReadKind::Leased] {
        let rejected = get(&old, "0", kind).await.unwrap_err();
        assert!(matches!(&rejected, ProposeError::Rejected(it) if it.code == ErrorCode::NoQuorum), "{rejected:?}");
    }
    let rejected = cluster.try_put(1, "lost").await.unwrap_err();
    assert!(matches!(&rejected, ProposeError::Rejected(it) if it.code == ErrorCode::Unknown), "{rejected:?}");
    cluster.heal();
    cluster.until_in_sync(&[1, 2, 3]).await;
    cluster.put("1", "v").await;
    assert_ne!(cluster.primary().await, 1);
    has_all(&cluster, 2).await;
    let primary = cluster.replica(cluster.primary().await);
    assert_eq!(get(&primary, "lost", ReadKind::Linearizable).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_primary_transfers_leadership_without_a_long_pause() {
    let cluster = MemoryCluster::new(2).await;
    cluster.put("0", "v").await;
    let before = Instant::now();
    assert!(cluster.replica(1).transfer_leadership().await);
    cluster.put("1", "v").await;
    assert_eq!(cluster.primary().await, 2);
    assert!(before.elapsed() < Duration::from_secs(5), "{:?}", before.elapsed());
    has_all(&cluster, 2).await;
    let rejected = cluster.try_put(1, "2").await.unwrap_err();
    assert_eq!(rejected, ProposeError::NotLeader(Some(crate::common::member(2))));
}

#[tokio::test(start_paused = true)]
async fn without_the_management_group_the_primary_keeps_leadership_and_accepts_writes() {
    let cluster = MemoryCluster::new(2).await;
    cluster.put("0", "v").await;
    cluster.cut_management();
    assert!(!cluster.replica(1).transfer_leadership().await);
    cluster.try_put(1, "1").await.unwrap().1.unwrap();
    cluster.heal();
    assert!(cluster.replica(1).transfer_leadership().await);
}

#[tokio::test(start_paused = true)]
async fn s118_an_asynchronous_primary_briefly_acknowledges_alone_and_its_lost_writes_vanish_everywhere() {
    let cluster = MemoryCluster::replicating(3, true).await;
    cluster.put("kept", "v").await;
    for node in [2, 3] {
        let backup = cluster.replica(node);
        within(async { while get(&backup, "kept", ReadKind::Stale).await.unwrap().is_none() {} }).await;
    }
    assert_eq!(cluster.primary().await, 1);
    cluster.cut(1);
    let (lost, outcome) = cluster.try_put(1, "lost").await.unwrap();
    outcome.unwrap();
    // The primary soon stops acknowledging, which bounds the loss.
    within(async { while cluster.try_put(1, "more").await.is_ok() {} }).await;
    cluster.until(|recorded| !recorded.configuration.in_sync.contains(&Run(1))).await;
    cluster.heal();
    let next = cluster.put("next", "v").await;
    assert!(next > lost, "no revision is given out twice (D4): {next} after {lost}");
    cluster.until_in_sync(&[1, 2, 3]).await;
    let former = cluster.replica(1);
    within(async { while get(&former, "next", ReadKind::Stale).await.unwrap().is_none() {} }).await;
    for node in 1..=3 {
        let replica = cluster.replica(node);
        for (key, value) in [("kept", Some("v")), ("next", Some("v")), ("lost", None), ("more", None)] {
            let found = get(&replica, key, ReadKind::Stale).await.unwrap();
            assert_eq!(found.as_deref(), value.map(str::as_bytes), "{key} on {node}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn s118_an_asynchronous_primary_loses_nothing_in_a_leadership_transfer() {
    let cluster = MemoryCluster::replicating(3, true).await;
    let mut written = 0;
    for _ in 0..5 {
        for _ in 0..200 {
            cluster.put(&written.to_string(), "v").await;
            written += 1;
        }
        let primary = cluster.replica(cluster.primary().await);
        within(async { while !primary.transfer_leadership().await {} }).await;
    }
    has_all(&cluster, written).await;
}
