//! Claims in memory have one holder, through splits of the network and restarts of members (S119).
//!
//! A test splits the cluster by pausing one side, and then the other.

use std::path::Path;
use std::time::{Duration, Instant};

use coterie_cli::local::{LocalCluster, READY_TIMEOUT};
use coterie_conformance::harness::{SESSION_TIMEOUT_MS, grpc, member_names, prepare_cluster, start};
use coterie_conformance::wire::JoinParams;
use coterie_conformance::wire::primitives::{Primitives as _, acquire, put};
use coterie_conformance::{Wire as _, eventually, run};
use coterie_core::config::builder::{Builder, Group, Profile};
use coterie_proto::v1;

use crate::data_directories::wipe;
use crate::versions::CAP;

const LOCK: &str = "ledger";
/// Longer than a test waits, so that only the end of its session takes a lock from its holder.
const LEASE_MS: u64 = 120_000;

/// Starts three members with the profile `data-grid`. Returns them, and their indexes with the data's primary first.
async fn start_data_grid(configure: fn(Builder) -> Builder) -> (LocalCluster, [usize; 3]) {
    let cluster = prepare_cluster(move |_, builder| {
        configure(builder.session_timeout_ms(SESSION_TIMEOUT_MS)).profile(Profile::DataGrid).profile_partitions(1)
    });
    start(&cluster, [0, 1, 2]).await;
    let primary = leader_of(&cluster, "data", 2).await;
    (cluster, [0, 1, 2].map(|offset| (primary + offset) % 3))
}

/// Starts members for a split, with the data on all three. Returns them, and their indexes with the primary first.
///
/// A paused process reads afterwards what was sent to it, so the majority may still record the minority's first
/// removal of a backup. With one backup, it would then rightly wait for the paused primary.
async fn start_for_split() -> (LocalCluster, [usize; 3]) {
    let (cluster, _) = start_data_grid(|builder| {
        builder.partition_group("all", Group::primary_backup().backups(2).min_in_sync(1)).default_partition_group("all")
    })
    .await;
    let primary = leader_of(&cluster, "all", 3).await;
    (cluster, [0, 1, 2].map(|offset| (primary + offset) % 3))
}

/// Returns the leader of a partition group's first partition, once so many replicas are in sync.
async fn leader_of(cluster: &LocalCluster, group: &str, in_sync: usize) -> usize {
    eventually("the partition has a leader", || async {
        let groups = grpc(cluster, 0).status().await.map_err(|failure| failure.to_string())?.partition_groups;
        let partition = &groups.iter().find(|it| it.name == group).ok_or("no such group")?.partitions[0];
        let leader = member_names().iter().position(|name| *name == partition.leader);
        leader.filter(|_| partition.in_sync.len() >= in_sync).ok_or(format!("{partition:?}"))
    })
    .await
}

fn request(lock: &str) -> v1::AcquireRequest {
    v1::AcquireRequest { ttl_ms: LEASE_MS, ..acquire(lock, 0, 0) }
}

async fn wait_for_lock(cluster: &LocalCluster, index: usize, lock: &str) -> v1::AcquireResponse {
    eventually("the lock is granted", || async {
        grpc(cluster, index).acquire(request(lock)).await.map_err(|failure| failure.to_string())
    })
    .await
}

async fn wait_for_write(cluster: &LocalCluster, index: usize) {
    eventually("a map accepts a write", || async {
        grpc(cluster, index).put(put("m", "k", "v")).await.map_err(|failure| failure.to_string())
    })
    .await;
}

/// Checks that a sidecar refuses a free lock and a membership, and says why.
async fn assert_refuses_claims(cluster: &LocalCluster, index: usize) {
    let wire = grpc(cluster, index);
    let (acquired, joined) = tokio::join!(wire.acquire(request("free")), wire.join("workers", JoinParams::default()));
    for refusal in [acquired.expect_err("a minority grants no lock"), joined.expect_err("a minority has no members")] {
        assert_eq!(refusal.code, "no_quorum", "{refusal}");
        assert!(refusal.to_string().contains("need a majority of 2"), "{refusal}");
    }
}

#[test]
fn s119_s125_a_minority_serves_maps_and_its_lock_passes_to_the_majority_with_a_higher_token() {
    run(async {
        let (cluster, [minority, majority @ ..]) = start_for_split().await;
        let client = cluster.add("client", "client", |_, builder| builder.profile(Profile::Client)).expect("add");
        start(&cluster, [client]).await;
        let first = wait_for_lock(&cluster, minority, LOCK).await.token;

        majority.iter().for_each(|index| cluster.pause(*index).expect("pause"));
        for index in [minority, client] {
            wait_for_write(&cluster, index).await;
        }
        tokio::join!(assert_refuses_claims(&cluster, minority), assert_refuses_claims(&cluster, client));
        let lost = grpc(&cluster, minority).renew_lock(LOCK, first).await.expect_err("the minority's holder has lost");
        assert_eq!(lost.code, "token_unknown", "{lost}");

        cluster.pause(minority).expect("pause");
        majority.iter().for_each(|index| cluster.resume(*index).expect("resume"));
        let second = wait_for_lock(&cluster, majority[0], LOCK).await.token;
        assert!(second > first, "{second} after {first}");

        cluster.resume(minority).expect("resume");
        wait_for_lock(&cluster, minority, "after-the-merge").await;
        grpc(&cluster, majority[0]).release_lock(LOCK, second).await.expect("the majority's holder has kept the lock");
        let third = wait_for_lock(&cluster, minority, LOCK).await.token;
        assert!(third > second, "{third} after {second}");
    });
}

#[test]
fn s119_d4_a_minority_that_restarted_members_join_continues_above_the_tokens_of_the_lost_majority() {
    run(async {
        let (cluster, [minority, majority @ ..]) = start_for_split().await;
        majority.iter().for_each(|index| cluster.pause(*index).expect("pause"));
        wait_for_write(&cluster, minority).await;

        cluster.pause(minority).expect("pause");
        majority.iter().for_each(|index| cluster.resume(*index).expect("resume"));
        // The majority gets ahead of the minority's revisions.
        for _ in 0..50 {
            wait_for_write(&cluster, majority[0]).await;
        }
        let first = wait_for_lock(&cluster, majority[0], LOCK).await.token;

        majority.iter().for_each(|index| cluster.kill(*index).expect("kill"));
        cluster.resume(minority).expect("resume");
        cluster.spawn(majority[0]).expect("start");
        let second = wait_for_lock(&cluster, minority, LOCK).await.token;
        assert!(second > first, "{second} after {first}");
    });
}

#[test]
fn s119_a_holder_keeps_its_lock_when_the_leader_of_the_management_group_dies() {
    run(async {
        let (cluster, _) = start_data_grid(|builder| builder).await;
        let leader = leader_of(&cluster, "system", 0).await;
        let (holder, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let token = wait_for_lock(&cluster, holder, LOCK).await.token;

        cluster.kill(leader).expect("kill");
        wait_for_lock(&cluster, other, "free").await;
        eventually("the lock is renewed", || async {
            grpc(&cluster, holder).renew_lock(LOCK, token).await.map_err(|failure| failure.to_string())
        })
        .await;
    });
}

/// Restarts all members while a lock is promised. `meanwhile` gets each stopped member's data directory.
async fn restarted_members_outwait_a_promise(configure: fn(Builder) -> Builder, meanwhile: fn(&Path)) {
    let (cluster, _) = start_data_grid(configure).await;
    let first = wait_for_lock(&cluster, 0, LOCK).await.token;
    let sent = Instant::now();
    let promised = Duration::from_millis(grpc(&cluster, 0).renew_lock(LOCK, first).await.expect("renew").ttl_ms);

    for index in 0..3 {
        cluster.kill(index).expect("kill");
        meanwhile(&cluster.data_dir(index));
    }
    (0..3).for_each(|index| cluster.spawn(index).expect("start"));
    let second = wait_for_lock(&cluster, 1, LOCK).await.token;
    assert!(sent.elapsed() >= promised, "granted {:?} after a promise of {promised:?}", sent.elapsed());
    assert!(second > first, "{second} after {first}");
}

/// Longer than a restart of all members.
const LONG_SESSION_TIMEOUT_MS: u64 = 10_000;

#[test]
fn s119_a_management_group_that_starts_empty_grants_no_lock_during_an_earlier_promise() {
    run(restarted_members_outwait_a_promise(|builder| builder.session_timeout_ms(LONG_SESSION_TIMEOUT_MS), |_| {}));
}

#[test]
fn s119_members_on_empty_data_directories_grant_no_lock_during_an_earlier_promise() {
    run(restarted_members_outwait_a_promise(|builder| builder.session_timeout_ms(LONG_SESSION_TIMEOUT_MS), wipe));
}

#[test]
fn s119_a_new_cluster_grants_a_lock_as_soon_as_a_sidecar_is_ready() {
    run(async {
        let cluster = prepare_cluster(|_, builder| builder.profile(Profile::DataGrid));
        let client = cluster.add("client", "client", |_, builder| builder.profile(Profile::Client)).expect("add");
        (0..=client).for_each(|index| cluster.spawn(index).expect("start"));

        let acquire_when_ready = async |index: usize| {
            cluster.wait_member(index, READY_TIMEOUT).await.expect("it becomes ready");
            let lock = format!("lock-{index}");
            grpc(&cluster, index).acquire(request(&lock)).await.expect("the first attempt succeeds");
        };
        tokio::join!(acquire_when_ready(0), acquire_when_ready(client));
    });
}

#[test]
fn d4_a_client_sidecar_that_outlives_all_members_keeps_tokens_above_those_that_it_has_seen() {
    run(async {
        // Below machine version 14, the tokens are far above the clock's, so only the survivor knows them.
        let mut cluster = prepare_cluster(|_, builder| builder.profile(Profile::DataGrid).profile_partitions(1));
        cluster.set_variable(CAP, "13");
        start(&cluster, [0, 1, 2]).await;
        cluster.set_variable(CAP, "");
        let client = cluster.add("client", "client", |_, builder| builder.profile(Profile::Client)).expect("add");
        start(&cluster, [client]).await;
        let first = wait_for_lock(&cluster, client, LOCK).await.token;

        for index in 0..3 {
            cluster.kill(index).expect("kill");
            wipe(&cluster.data_dir(index));
        }
        start(&cluster, [0, 1, 2]).await;
        let second = wait_for_lock(&cluster, client, LOCK).await.token;
        assert!(first > 1 << 53 && second > first, "{second} after {first}");
    });
}

#[test]
fn s119_a_partition_that_starts_empty_grants_no_lock_during_an_earlier_promise() {
    let configure = |builder: Builder| {
        builder.profile(Profile::Consensus).default_partition_group("data").session_timeout_ms(LONG_SESSION_TIMEOUT_MS)
    };
    run(restarted_members_outwait_a_promise(configure, |_| {}));
}

#[test]
fn s119_with_the_option_a_minority_grants_claims() {
    run(async {
        let (cluster, [minority, majority @ ..]) = start_data_grid(Builder::claims_without_majority).await;
        majority.iter().for_each(|index| cluster.kill(*index).expect("kill"));
        wait_for_lock(&cluster, minority, LOCK).await;
    });
}
