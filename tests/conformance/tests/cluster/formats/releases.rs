//! What each release left behind when its three members were killed under load. `formats/write.py` wrote it.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use coterie_cli::local::{LocalCluster, standard_groups};
use coterie_conformance::harness::{member_names, prepare_cluster, start};
use coterie_conformance::tenants::start_client;
use coterie_conformance::wait::unix_ms;
use coterie_conformance::{eventually, run};
use coterie_core::version::{MACHINE_VERSION, OLDEST_SERVED};
use coterie_proto::admin;
use serde_json::{Value, json};
use tokio::process::Command;

use super::recording::{get, includes, items, send, stored, text, unpack};
use crate::versions::CAP;

const MEMBERS: [usize; 3] = [0, 1, 2];
/// Each kind of state exists under both names. The first was written before the snapshots, and the second after them.
const NAMES: [&str; 2] = ["snapshot", "log"];
const YEAR_MS: u64 = 366 * 24 * 3_600_000;

#[test]
fn the_killed_members_of_c794394_continue_without_loss() {
    run(continue_members("c794394"));
}

#[test]
fn the_killed_members_of_74ec68a_continue_without_loss() {
    run(continue_members("74ec68a"));
}

#[test]
fn the_killed_members_of_eeb1d3f_continue_without_loss() {
    run(continue_members("eeb1d3f"));
}

#[test]
fn the_killed_members_of_77f2ad53_continue_without_loss() {
    run(continue_members("77f2ad53"));
}

#[test]
fn the_data_of_each_release_opens_whole_while_one_member_stays_down() {
    run(async {
        for commit in ["c794394", "74ec68a", "eeb1d3f", "77f2ad53"] {
            let release = Release::prepare(commit);
            unpack(&stored(commit, "tar.xz"), release.cluster.home());
            // The members are not ready, because their partitions in memory wait for the third.
            [0, 1].into_iter().try_for_each(|member| release.cluster.spawn(member)).expect("start");
            let url = format!("{}/v1/maps/log/entries/token", release.cluster.endpoint(0));
            eventually("the data on disks is served", || async {
                let response = coterie_workloads::http::client().get(&url).send().await;
                response.and_then(reqwest::Response::error_for_status).map_err(|it| it.to_string())
            })
            .await;

            release.assert_load("acknowledged").await;
            release.assert_numbers_rise().await;
        }
    });
}

#[test]
fn a_capped_cluster_with_old_data_names_the_member_that_it_waits_for() {
    run(async {
        let mut release = Release::prepare("74ec68a");
        let cluster = &mut release.cluster;
        unpack(&stored("74ec68a", "tar.xz"), cluster.home());
        cluster.set_variable(CAP, &OLDEST_SERVED.to_string());
        [0, 1].into_iter().try_for_each(|member| cluster.spawn(member)).expect("start");

        let url = format!("{}/v1/maps/log/entries/token", cluster.endpoint(0));
        eventually("the error names the member", || async {
            let response = coterie_workloads::http::client().get(&url).send().await.map_err(|it| it.to_string())?;
            let (status, text) = (response.status(), response.text().await.expect("a body"));
            assert_eq!(status, 503, "{text}");
            if text.contains("member-3") && text.contains("with this release") { Ok(()) } else { Err(text) }
        })
        .await;

        start(cluster, [2]).await;
        release.assert_load("acknowledged").await;
    });
}

#[test]
fn a_backup_of_74ec68a_is_restored_whole() {
    run(restore_backup("74ec68a"));
}

#[test]
fn a_backup_of_eeb1d3f_is_restored_whole() {
    run(restore_backup("eeb1d3f"));
}

#[test]
fn a_backup_of_77f2ad53_is_restored_whole() {
    run(restore_backup("77f2ad53"));
}

async fn continue_members(commit: &str) {
    let mut release = Release::prepare(commit);
    unpack(&stored(commit, "tar.xz"), release.cluster.home());
    start(&release.cluster, MEMBERS).await;

    // The release's client sidecars are still registered, which keeps their claims.
    let registered = get(&release.cluster, "status").await;
    for identity in items(&release.recorded["clients"]) {
        let name = client_name(identity);
        assert!(items(&registered["members"]).iter().any(|member| member["name"] == name), "{name}: {registered}");
    }
    release.assert_answers(|call| call["client"].is_null()).await;

    for identity in items(&release.recorded["clients"]).to_vec() {
        release.client(&identity).await;
    }
    eventually("the machine version rises", || async {
        let version = release.status().await.machine_version;
        if version == MACHINE_VERSION { Ok(()) } else { Err(version.to_string()) }
    })
    .await;
    release.assert_answers(|call| call["lasts"] != "session").await;
    release.assert_quotas().await;
    release.assert_load("acknowledged").await;
    release.assert_numbers_rise().await;
}

async fn restore_backup(commit: &str) {
    let mut release = Release::prepare(commit);
    let (cluster, backup) = (&release.cluster, release.cluster.home().join("stored.backup"));
    std::fs::copy(stored(commit, "backup"), &backup).expect("copy the backup");
    start(cluster, MEMBERS).await;

    let access = cluster.access(0);
    let mut restore = Command::new(cluster.sidecar().with_file_name("coterie"));
    restore.arg("restore").arg(backup).args(["--member", &access.member, "--identity"]).arg(&access.identity);
    let output = restore.output().await.expect("run coterie");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    // A restore counts the time since the backup.
    let has_ttls = unix_ms() < number(&release.recorded["started_ms"]) + YEAR_MS;
    release.assert_answers(|call| call["lasts"] == "always" || call["lasts"] == "year" && has_ttls).await;
    release.assert_quotas().await;
    release.assert_load("before_backup").await;
    release.assert_numbers_rise().await;
}

/// A cluster of this tree, and what a release has recorded. Its configuration declares only the default partition group.
struct Release {
    cluster: LocalCluster,
    recorded: Value,
    /// The indexes of the client sidecars that run, by name.
    clients: BTreeMap<String, usize>,
}

impl Release {
    fn prepare(commit: &str) -> Self {
        let recorded = std::fs::read(stored(commit, "json")).expect("read the recording");
        Self {
            cluster: prepare_cluster(|_, builder| standard_groups(&member_names(), builder)),
            recorded: serde_json::from_slice(&recorded).expect("JSON"),
            clients: BTreeMap::new(),
        }
    }

    /// Returns the index of a client sidecar, which it starts on first use.
    async fn client(&mut self, identity: &Value) -> usize {
        let name = client_name(identity);
        if !self.clients.contains_key(&name) {
            let index = start_client(&self.cluster, &name, text(&identity[0]), text(&identity[1])).await;
            self.clients.insert(name.clone(), index);
        }
        self.clients[&name]
    }

    async fn status(&self) -> admin::StatusResponse {
        let mut member = self.cluster.access(0).connect().await.expect("connect");
        member.status(admin::StatusRequest::default()).await.expect("the status").into_inner()
    }

    async fn assert_answers(&mut self, is_selected: impl Fn(&Value) -> bool) {
        let mut differences = Vec::new();
        let calls: Vec<Value> = items(&self.recorded["calls"]).iter().filter(|it| is_selected(it)).cloned().collect();
        for (call, member) in calls.iter().zip(MEMBERS.into_iter().cycle()) {
            let index = if call["client"].is_null() { member } else { self.client(&call["client"]).await };
            let response = send(&self.cluster, index, call).await;
            if !includes(&response, &call["answer"]) {
                differences.push(format!("{call}\n  got {response}"));
            }
        }
        assert!(!calls.is_empty() && differences.is_empty(), "{}", differences.join("\n"));
    }

    async fn assert_quotas(&self) {
        let describe = |state: admin::TenancyState| {
            let quota = state.tenancy?.quota?;
            let limits =
                json!({"memory": quota.memory_bytes, "names": quota.names, "client-sidecars": quota.client_sidecars});
            Some((state.partition_group, limits))
        };
        let quotas = self.status().await.tenancies.into_iter().filter_map(describe).collect();
        assert_eq!(Value::Object(quotas), self.recorded["quotas"]);
    }

    /// Each writer wrote the numbers from 0 in turn. Its field `least` counts those that must be there, and the one that
    /// was in flight at the kill may be.
    async fn assert_load(&self, least: &str) {
        for writer in items(&self.recorded["writers"]) {
            let name = text(&writer["name"]);
            let (path, field) = match text(&writer["kind"]) {
                "map" => (format!("maps/{name}/entries"), "entries"),
                _ => (format!("groups/{name}/queues/load/waiting"), "tasks"),
            };
            let listing = get(&self.cluster, &format!("{path}?partition-group=load&limit=1000")).await;
            let values: Vec<&str> = items(&listing[field]).iter().map(|item| text(&item["value"])).collect();

            let counts = number(&writer[least])..=number(&writer["acknowledged"]) + 1;
            assert!(counts.contains(&(values.len() as u64)), "{name} has {} writes, not {counts:?}", values.len());
            let written: Vec<String> = (0..values.len()).map(|n| BASE64_STANDARD.encode(format!("{n:05}"))).collect();
            assert_eq!(values, written, "{name}");
        }
    }

    /// Ends the release's claims if they have lasted, and takes them anew.
    async fn assert_numbers_rise(&self) {
        let call = async |method: &str, path: String, body: Value| {
            send(&self.cluster, 0, &json!({"method": method, "path": path, "body": body})).await
        };
        for name in NAMES {
            let token = get(&self.cluster, &format!("maps/{name}/entries/token")).await;
            call("POST", format!("locks/{name}/release"), json!({"token": token})).await;
            let grant = call("POST", format!("locks/{name}/acquire"), json!({"wait_ms": 15_000})).await;
            assert!(number(&grant["token"]) > number(&token), "{name}: {grant} after {token}");

            let group = format!("groups/{name}-led");
            let term = number(&get(&self.cluster, &format!("maps/{name}/entries/term")).await);
            let leader = get(&self.cluster, &group).await["leader"].take();
            call("DELETE", format!("{group}/members/{}", text(&leader)), Value::Null).await;
            call("POST", format!("{group}/members"), json!({"ttl_ms": 60_000})).await;
            eventually("a later term begins", || async {
                let state = get(&self.cluster, &group).await;
                if state["leader"] != "0" && number(&state["term"]) > term { Ok(()) } else { Err(state.to_string()) }
            })
            .await;

            let write = call("PUT", format!("maps/{name}/entries/empty"), json!("filled")).await;
            assert!(number(&write["revision"]) > number(&write["previous_revision"]), "{name}: {write}");
        }
    }
}

fn client_name(identity: &Value) -> String {
    format!("{}-{}", text(&identity[0]), text(&identity[1]))
}

/// Reads a number, which the API writes as a string if it has 64 bits.
fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| text(value).parse().expect("a number"))
}
