//! Reads of maps through a client sidecar, in clusters of their own.

use coterie_cli::local::{LocalCluster, sharded_groups};
use coterie_client::{Change, Client, Consistency, Entry, Fence, Map, Term};
use coterie_conformance::harness::{member_names, partition_leader, prepare_cluster, start, start_cluster};
use coterie_conformance::run;
use coterie_core::config::builder::Profile;
use futures_util::future::{join, poll_immediate, try_join_all};

use crate::connect::{code, connect_patiently};

async fn through_client_sidecar(cluster: &LocalCluster) -> Client {
    let index = cluster.add("client", "client", |_, builder| builder.profile(Profile::Client)).expect("add");
    start(cluster, [index]).await;
    connect_patiently(&cluster.endpoint(index))
}

/// Starts a cluster that acts as it does while a member runs the release of machine version 13.
async fn start_cluster_at_version_13() -> LocalCluster {
    let mut cluster = prepare_cluster(|_, builder| sharded_groups(&member_names(), builder));
    cluster.set_variable("COTERIE_MAX_MACHINE_VERSION", "13");
    start(&cluster, [0, 1, 2]).await;
    cluster.set_variable("COTERIE_MAX_MACHINE_VERSION", "");
    cluster
}

#[test]
fn a_fenced_handle_writes_once_for_its_token_however_often_it_reads() {
    const READS: u64 = 100;
    run(async {
        let cluster = start_cluster().await;
        let client = through_client_sidecar(&cluster).await;
        let (map, group) = (client.map("account"), client.group("tellers"));
        let revision = async || map.read("balance", Consistency::Linearizable).await.expect("read").revision.0;
        map.put("balance", "0").await.expect("put");

        for term in [Term(1), Term(2)] {
            let (fenced, before) = (map.fenced(Fence::leader(&group, term)), revision().await);
            try_join_all((0..READS).map(|_| fenced.get("balance"))).await.expect("get");
            let recorded = revision().await;
            // A read that began before the first write may arrive too late to share it.
            assert!((1..READS / 10).contains(&(recorded - before)), "{} writes", recorded - before);

            try_join_all((0..READS).map(|_| fenced.get("balance"))).await.expect("get");
            fenced.get_fenced("balance").await.expect("get");
            fenced.list("").all().await.expect("list");
            assert_eq!(revision().await, recorded);
        }
    });
}

#[test]
fn a_fenced_read_shuts_out_the_former_leader_during_an_upgrade() {
    run(async {
        let cluster = start_cluster_at_version_13().await;
        let client = through_client_sidecar(&cluster).await;
        let leader = |term| client.map("account").fenced(Fence::leader(&client.group("tellers"), Term(term)));
        leader(1).put("balance", "0").await.expect("put");

        assert_eq!(leader(2).get("balance").await.expect("get").expect("it exists").value, "0");

        assert_eq!(code(leader(1).put("balance", "1").await), "stale_term");
    });
}

/// Sets the keys 000 to 127 to one value, in one transaction.
async fn set_all(map: &Map, value: u32) {
    map.transact([], (0..128).map(|key| Change::put(format!("{key:03}"), value.to_string()))).await.expect("transact");
}

fn assert_whole(entries: &[Entry]) {
    assert_eq!(entries.len(), 128);
    assert!(entries.iter().all(|entry| entry.value == entries[0].value), "{entries:?}");
}

#[test]
fn a_listing_never_shows_half_a_transaction() {
    run(async {
        let cluster = start_cluster().await;
        let map = through_client_sidecar(&cluster).await.map("m");
        set_all(&map, 0).await;

        let (mut pages, mut entries) = (map.list("").page_size(50), Vec::new());
        while let Some(page) = pages.next().await {
            entries.append(&mut page.expect("list").entries);
            set_all(&map, 1).await;
        }

        assert_whole(&entries);
    });
}

#[test]
fn after_a_failover_an_iterator_fails_clearly_and_a_collecting_call_starts_again() {
    run(async {
        let cluster = start_cluster().await;
        let map = through_client_sidecar(&cluster).await.map("m");
        set_all(&map, 0).await;
        let leader = partition_leader(&cluster, "map", "m", None).await;
        let mut pages = map.list("").page_size(1);
        pages.next().await.expect("a page").expect("list");

        // A future that is not polled reads no further page.
        let mut collecting = Box::pin(map.list("").page_size(1).all());
        let (unfinished, ()) = join(poll_immediate(&mut collecting), set_all(&map, 1)).await;
        assert!(unfinished.is_none());
        set_all(&map, 2).await;
        cluster.kill(leader).expect("kill");
        partition_leader(&cluster, "map", "m", Some(leader)).await;

        let error = pages.next().await.expect("an error").expect_err("the view is lost");
        assert!(error.code() == "revision_mismatch" && error.to_string().contains("list again"), "{error}");
        let entries = collecting.await.expect("list");
        assert_whole(&entries);
        assert_eq!(entries[0].value, "2");
    });
}

#[test]
fn a_listing_of_an_unchanged_map_continues_after_a_failover() {
    run(async {
        let cluster = start_cluster().await;
        let map = through_client_sidecar(&cluster).await.map("m");
        set_all(&map, 0).await;
        let leader = partition_leader(&cluster, "map", "m", None).await;
        let mut pages = map.list("").page_size(50);
        let mut entries = pages.next().await.expect("a page").expect("list").entries;

        cluster.kill(leader).expect("kill");
        partition_leader(&cluster, "map", "m", Some(leader)).await;

        entries.append(&mut pages.all().await.expect("list"));
        assert_whole(&entries);
    });
}

#[test]
fn a_map_is_listed_during_an_upgrade() {
    run(async {
        let cluster = start_cluster_at_version_13().await;
        let map = through_client_sidecar(&cluster).await.map("m");
        set_all(&map, 0).await;

        assert_whole(&map.list("").page_size(50).all().await.expect("list"));
        let page = map.list("").with_expiries().next().await.expect("a page").expect("list");
        assert_eq!(page.expiries, None, "an export must read them itself");
    });
}
