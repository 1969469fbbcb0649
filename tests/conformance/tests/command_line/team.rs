//! What a team sees with rights only in its own namespace, and how that namespace moves. The sidecars are real, and a
//! script stands for kubectl.

use coterie_cli::local::LocalCluster;
use coterie_client::Client;
use coterie_conformance::tenants::{default_rule, set_tenancy, start_client, start_tenant_cluster, tenancy};
use coterie_conformance::{eventually, run};
use coterie_core::tenancy::{Access, Tenancy};
use serde_json::{Value, json};

use crate::terminal::Terminal;

const KUBECTL: &str = r#"#!/bin/sh
case "$*" in
  coterie*) shift; exec coterie "$@" ;;
  'get --raw=/version'*) echo '{}' ;;
  'get clusters.coterie.dev'*) cat clusters 2>/dev/null && exit; echo 'Error from server (Forbidden): clusters' >&2; exit 1 ;;
  'get pods --selector=coterie.dev/role=client'*--namespace=staging) cat pods ;;
  port-forward*--namespace=staging) test -e "$3.ports" && exec tail -f "$3.ports" ;;
  *) echo "Error from server (Forbidden): $*" >&2; exit 1 ;;
esac
"#;

fn with_quota(namespace: &str, names: u32) -> Tenancy {
    let mut tenancy = tenancy([default_rule(namespace, Access::Use)]);
    tenancy.quota.names = Some(names);
    tenancy
}

/// Returns a cluster of two tenants, and the index of a client sidecar of `staging`.
async fn start() -> (LocalCluster, usize) {
    let tenants = [("staging", with_quota("staging", 1_000)), ("production", with_quota("production", 9_000))];
    let cluster = start_tenant_cluster(&tenants).await;
    let web = start_client(&cluster, "web", "staging", "web").await;

    let client = Client::connect(&cluster.endpoint(web)).expect("an endpoint");
    eventually("the sidecar knows its quota", || async {
        client.quotas().await.map_err(|error| error.to_string())?.pop().ok_or("none".to_owned())
    })
    .await;
    (cluster, web)
}

fn pod(name: &str, cluster: &str) -> Value {
    let labels = json!({
        "coterie.dev/role": "client", "coterie.dev/cluster": cluster, "coterie.dev/inject": format!("{cluster}.platform"),
    });
    json!({
        "metadata": {"name": name, "namespace": "staging", "labels": labels}, "spec": {"serviceAccountName": name},
        "status": {"initContainerStatuses": [{"name": "coterie", "state": {"running": {}}}]},
    })
}

#[test]
fn the_plugin_shows_a_team_its_status_and_leaders_through_a_pod_that_has_rights() {
    run(async {
        let (cluster, web) = start().await;
        let denied = start_client(&cluster, "denied", "nobody", "denied").await;
        let client = Client::connect(&cluster.endpoint(web)).expect("an endpoint");
        let _leader = client.group("workers").join(Default::default()).await.expect("join");
        let leader = client.status().await.expect("the status").member;

        let terminal = Terminal(&cluster, cluster.home());
        let write = |name: &str, text: String| std::fs::write(cluster.home().join(name), text).expect("write");
        for (name, index) in [("web", web), ("denied", denied)] {
            let line = cluster.endpoint(index).replace("http://", "Forwarding from ") + " -> 7300\n";
            write(&format!("{name}.ports"), line.repeat(2));
        }
        let pods = ["unreachable", "denied", "web"].map(|name| pod(name, "shared"));
        write("pods", json!({"items": pods}).to_string());
        write("script", KUBECTL.to_owned());
        terminal.exits(0, "install script kubectl && coterie group secret --create --partition-group production").await;
        let kubectl = async |status, line: &str| terminal.exits(status, &format!("PATH=$PWD:$PATH; {line}")).await;

        let page = include_str!("../../../../docs/operations/tenants.md");
        let (_, section) = page.split_once("### See the status and the leaders").expect("the page has the section");
        let commands: Vec<_> = section.lines().filter(|line| line.starts_with("kubectl ")).collect();
        let [show_status, show_leaders] = commands[..] else { panic!("the page has other commands: {commands:?}") };
        let status = kubectl(0, show_status).await;
        let words = status.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains("staging names 1 1000") && !words.contains("production names"), "{status}");
        let groups = kubectl(0, show_leaders).await;
        assert!(groups.contains("workers") && !groups.contains("secret"), "{groups}");
        let named = "kubectl coterie leader shared -n staging --group workers --partition-group staging";
        assert_eq!(kubectl(0, named).await, leader);
        let foreign = kubectl(1, "kubectl coterie leader -n staging --group secret --partition-group production").await;
        assert!(foreign.contains("forbidden"), "{foreign}");
        assert!(kubectl(1, "kubectl coterie status other -n staging").await.contains("no pod with its client sidecar"));

        write("pods", json!({"items": [pod("denied", "other"), pod("web", "shared")]}).to_string());
        assert_eq!(kubectl(0, "kubectl coterie leader shared -n staging --group workers").await, leader);
        // The team may list Clusters, and its namespace has none.
        write("clusters", json!({"items": []}).to_string());
        let several = kubectl(1, "kubectl coterie status -n staging").await;
        assert!(several.contains("(other in platform, shared in platform); name one"), "{several}");
    });
}

#[test]
fn a_client_sidecar_serves_the_quota_of_its_own_team_as_metrics() {
    run(async {
        let (cluster, web) = start().await;
        let client = Client::connect(&cluster.endpoint(web)).expect("an endpoint");
        client.map("m").put("k", "v").await.expect("put");

        let terminal = Terminal(&cluster, cluster.home());
        let scrape = format!("curl -fs 127.0.0.1:{}/metrics/quotas | sed '/^#/d'", cluster.member(web).health_port);
        let expected = "coterie_quota_used{partition_group=\"staging\",resource=\"names\"} 1\n\
                        coterie_quota_limit{partition_group=\"staging\",resource=\"names\"} 1000";
        eventually("the scrape has the usage", || async {
            let samples = terminal.exits(0, &scrape).await;
            if samples == expected { Ok(()) } else { Err(samples) }
        })
        .await;
    });
}

#[test]
fn a_namespace_moves_only_to_its_next_default_and_once_its_sidecars_have_stopped() {
    run(async {
        let (cluster, web) = start().await;
        let terminal = Terminal(&cluster, cluster.home());
        set_tenancy(&cluster, "staging", &tenancy([])).await;
        terminal.prints(1, "coterie move-namespace staging production", "is not the next default").await;
        terminal.prints(1, "coterie move-namespace staging data", "has client sidecars").await;

        cluster.stop(web).await.expect("stop");
        eventually("the namespace moves", || async {
            let output = terminal.exits(0, "coterie move-namespace staging data || true").await;
            if output == "data is the default partition group of staging" { Ok(()) } else { Err(output) }
        })
        .await;
        let repeated = terminal.exits(0, "coterie move-namespace staging data --json").await;
        let expected = json!({"namespace": "staging", "default_partition_group": "data"});
        assert_eq!(repeated.parse::<Value>().expect("JSON"), expected);

        let next = start_client(&cluster, "next", "staging", "web").await;
        let client = Client::connect(&cluster.endpoint(next)).expect("an endpoint");
        eventually("the next pod writes", || async {
            client.map("m").put("k", "moved").await.map(drop).map_err(|error| error.to_string())
        })
        .await;
        terminal.prints(0, "coterie map get m k --partition-group data", "moved").await;
    });
}

#[test]
fn a_namespace_leaves_tasks_and_schedules_behind_only_with_a_confirmation() {
    run(async {
        let (cluster, web) = start().await;
        let terminal = Terminal(&cluster, cluster.home());
        let client = Client::connect(&cluster.endpoint(web)).expect("an endpoint");
        client.group("jobs").create(None).await.expect("create");
        terminal.exits(0, "coterie queue submit jobs mail letter --partition-group staging").await;
        set_tenancy(&cluster, "staging", &tenancy([])).await;
        cluster.stop(web).await.expect("stop");
        eventually("only the task holds the namespace back", || async {
            let output = terminal.exits(0, "coterie move-namespace staging data 2>&1 || true").await;
            if output.contains("the queue `mail` of the group `jobs`") { Ok(()) } else { Err(output) }
        })
        .await;

        terminal.exits(0, "coterie queue cancel jobs mail --all --partition-group staging").await;
        terminal.exits(0, "coterie queue schedule set jobs reports daily --every 24h --partition-group staging").await;
        terminal.prints(1, "coterie move-namespace staging data", "the queue `reports` of the group `jobs`").await;
        terminal.prints(0, "coterie move-namespace staging data --leave-tasks", "data is the default").await;
    });
}
