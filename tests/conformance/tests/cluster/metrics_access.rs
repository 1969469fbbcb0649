//! Who sees names on a member's health port.

use coterie_cli::local::{LocalCluster, standard_groups};
use coterie_client::{Client, ClientOptions};
use coterie_conformance::harness::{grpc, member_names, prepare_cluster, start};
use coterie_conformance::tenants::{set_tenancy, tenancy};
use coterie_conformance::{Wire as _, eventually, run};

const TOKEN: &str = "open-sesame";
const GROUP: &str = "payroll";
const WITHHELD: &str = "\ncoterie_names_withheld 1\n";

fn prepare_with(variable: &str) -> LocalCluster {
    let mut cluster = prepare_cluster(|_, builder| standard_groups(&member_names(), builder));
    cluster.set_variable(variable, TOKEN);
    cluster
}

/// Returns the answers of all members.
async fn scrape(cluster: &LocalCluster, path: &str, bearer: Option<&str>) -> String {
    let mut text = String::new();
    for member in cluster.members() {
        let request = coterie_workloads::http::client().get(format!("http://127.0.0.1:{}{path}", member.health_port));
        let request = bearer.into_iter().fold(request, |request, token| request.bearer_auth(token));
        text += &request.send().await.expect("a response").text().await.expect("text");
    }
    text
}

async fn until_named(cluster: &LocalCluster, path: &str, bearer: Option<&str>) {
    eventually("a scrape names the group", || async {
        let text = scrape(cluster, path, bearer).await;
        if text.contains(GROUP) && !text.contains(WITHHELD) { Ok(()) } else { Err(text) }
    })
    .await;
}

async fn assert_names_need_the_token(cluster: &LocalCluster) {
    until_named(cluster, "/metrics", Some(TOKEN)).await;
    until_named(cluster, &format!("/metrics?token={TOKEN}"), None).await;

    for (path, bearer) in [("/metrics", None), ("/metrics", Some("guess")), ("/metrics?token=", None)] {
        let text = scrape(cluster, path, bearer).await;
        assert!(!text.contains(GROUP) && !text.contains(r#""data""#), "{text}");
        assert!(text.contains(WITHHELD) && text.contains("\ncoterie_has_quorum "), "{text}");
    }
    assert!(scrape(cluster, "/metrics/quotas", None).await.contains("only with its metrics token"));
}

#[test]
fn names_need_the_metrics_token_once_a_partition_group_has_rules() {
    run(async {
        let cluster = prepare_with("COTERIE_METRICS_TOKEN");
        start(&cluster, [0, 1, 2]).await;
        grpc(&cluster, 0).create(GROUP, None).await.expect("create");
        until_named(&cluster, "/metrics", None).await;

        set_tenancy(&cluster, "data", &tenancy([])).await;
        assert_names_need_the_token(&cluster).await;
    });
}

#[test]
fn names_need_the_api_token_of_a_member_that_has_one() {
    run(async {
        let cluster = prepare_with("COTERIE_TOKEN");
        // The harness has no token with which it could ask whether the members are ready.
        (0..3).try_for_each(|index| cluster.spawn(index)).expect("start");
        let client =
            Client::connect_with(&cluster.endpoint(0), ClientOptions::default().token(TOKEN)).expect("an endpoint");
        let join = || async { client.group(GROUP).join(Default::default()).await.map_err(|it| it.to_string()) };
        let _member = eventually("the cluster serves", join).await;
        assert_names_need_the_token(&cluster).await;
    });
}
