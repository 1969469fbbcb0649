//! What `/metrics` says about requests, groups and replicas.

use std::fmt::Debug;
use std::ops::RangeBounds;

use coterie_cli::local::LocalCluster;
use coterie_client::{Client, JoinOptions};
use coterie_conformance::harness::{
    grpc, member_names, partition_leader, prepare_cluster, primary_backup_groups, start, start_cluster,
};
use coterie_conformance::wire::shards::{ShardParams, Sharding as _};
use coterie_conformance::{Wire as _, eventually, run};
use coterie_core::config::builder::Group;
use futures_util::future::try_join_all;

/// Returns the values of these members' samples whose lines start with `coterie_` and `series`.
async fn samples(cluster: &LocalCluster, members: &[usize], series: &str) -> Vec<f64> {
    let (prefix, mut values) = (format!("coterie_{series}"), Vec::new());
    for index in members {
        let url = format!("http://127.0.0.1:{}/metrics", cluster.member(*index).health_port);
        let text =
            coterie_workloads::http::client().get(url).send().await.expect("metrics").text().await.expect("text");
        let found = text.lines().filter(|line| line.starts_with(&prefix)).filter_map(|line| line.rsplit(' ').next());
        values.extend(found.map(|value| value.parse::<f64>().expect("a number")));
    }
    values
}

/// Waits until there are such samples, and their sum is in the range.
pub(crate) async fn sums_to(
    cluster: &LocalCluster,
    members: &[usize],
    series: &str,
    range: impl RangeBounds<f64> + Debug,
) {
    eventually(&format!("`{series}` sums to {range:?}"), || async {
        let values = samples(cluster, members, series).await;
        if !values.is_empty() && range.contains(&values.iter().sum::<f64>()) {
            Ok(())
        } else {
            Err(format!("{values:?}"))
        }
    })
    .await;
}

const ALL: &[usize] = &[0, 1, 2];

#[test]
fn metrics_time_each_request_and_follow_a_groups_leader() {
    run(async {
        let cluster = start_cluster().await;
        let client = Client::connect(&cluster.endpoint(0)).expect("a valid endpoint");
        for _ in 0..5 {
            client.map("settings").put("colour", "blue").await.expect("put");
        }
        sums_to(&cluster, ALL, r#"request_duration_seconds_count{op="put_entry"}"#, 5.0..=5.0).await;
        for histogram in ["request_duration", "proposal_duration", "log_flush_duration", "peer_round_trip"] {
            sums_to(&cluster, ALL, &format!("{histogram}_seconds_sum"), 1e-6..).await;
        }

        let member = client.group(r#"a "crew\"#).join(JoinOptions::default()).await.expect("join");
        let leader = r#"group_leader_info{partition_group="data",group="a \"crew\\",leader="member-1"}"#;
        for series in [leader, "group_has_leader", "group_members", "group_term"] {
            sums_to(&cluster, ALL, series, 1.0..=1.0).await;
        }
        member.leave().await.expect("leave");
        sums_to(&cluster, ALL, "group_has_leader", 0.0..=0.0).await;
        assert!(samples(&cluster, ALL, leader).await.is_empty());
    });
}

#[test]
fn metrics_show_unowned_shards_and_releases_that_time_out() {
    run(async {
        let cluster = start_cluster().await;
        let client = Client::connect(&cluster.endpoint(0)).expect("a valid endpoint");
        let member = client.group("crew").join(JoinOptions::default()).await.expect("join");
        let wire = grpc(&cluster, 0);
        let unowned = r#"group_shards{partition_group="data",group="crew",state="unowned"}"#;

        // The member ignores the request to release two shards.
        for (max, timeouts) in [(5, 0.0), (3, 2.0)] {
            let params = ShardParams { count: 8, max: Some(max), delay_ms: None };
            wire.take_shards("crew", member.id().0, params).await.expect("take shards");
            let owned = f64::from(max);
            sums_to(&cluster, ALL, unowned, 8.0 - owned..=8.0 - owned).await;
            sums_to(&cluster, &[0], "shards_owned", owned..=owned).await;
            sums_to(&cluster, &[0], "shard_release_timeouts_total", timeouts..=timeouts).await;
        }
    });
}

#[test]
fn metrics_show_the_lag_of_a_dead_replica_until_it_has_caught_up() {
    run(async {
        let in_memory = prepare_cluster(|_, builder| primary_backup_groups(builder));
        start(&in_memory, [0, 1, 2]).await;
        for cluster in [in_memory, start_cluster().await] {
            let lag = r#"replica_lag_entries{partition_group="data""#;
            let leader = partition_leader(&cluster, "map", "settings", None).await;
            let client = Client::connect(&cluster.endpoint(leader)).expect("a valid endpoint");
            client.map("settings").put("colour", "red").await.expect("put");
            sums_to(&cluster, ALL, lag, 0.0..=0.0).await;
            let dead = (leader + 1) % 3;
            cluster.kill(dead).expect("kill");
            for _ in 0..20 {
                client.map("settings").put("colour", "blue").await.expect("put");
            }
            sums_to(&cluster, &[leader, (leader + 2) % 3], lag, 20.0..).await;
            start(&cluster, [dead]).await;
            sums_to(&cluster, ALL, lag, 0.0..=0.0).await;
        }
    });
}

#[test]
fn metrics_report_500_groups_of_a_member_and_count_the_rest() {
    run(async {
        let cluster = prepare_cluster(|_, builder| {
            builder
                .management_group(Group::raft(member_names()))
                .partition_group("data", Group::raft(member_names()).partitions(1))
        });
        start(&cluster, [0, 1, 2]).await;
        let wire = grpc(&cluster, 0);
        let names: Vec<_> = (0..507).map(|number| format!("crew-{number}")).collect();
        for names in names.chunks(32) {
            try_join_all(names.iter().map(|name| wire.create(name, None))).await.expect("create");
        }
        eventually("the leader reports 500 groups", || async {
            let reported = samples(&cluster, ALL, "group_term").await.len();
            if reported == 500 { Ok(()) } else { Err(reported.to_string()) }
        })
        .await;
        sums_to(&cluster, ALL, "groups_omitted", 7.0..=7.0).await;
    });
}

#[test]
fn metrics_have_the_expiry_of_a_certificate_from_a_file() {
    run(async {
        // The certificates of a local cluster expire on 4096-01-01.
        let expiry = samples(&start_cluster().await, &[0], "certificate_expiry_timestamp_seconds").await;
        assert_eq!(expiry, [67_090_118_400.0]);
    });
}
