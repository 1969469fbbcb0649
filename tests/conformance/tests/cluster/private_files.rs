//! Other users of the machine cannot read a member's data or keys.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use coterie_cli::local::{HomeDir, LocalCluster, Plan, READY_TIMEOUT};
use coterie_client::Client;
use coterie_conformance::{eventually, run};

/// Lists what the group or other users may access, except sockets.
const OPEN_FILES: &str = "find . -mindepth 1 ! -type s -perm /077";
const NOBODY: u32 = 65_534;

fn shell(directory: &Path, line: &str) -> String {
    let output = Command::new("sh").args(["-ec", line]).current_dir(directory).output().expect("run sh");
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text")
}

/// Starts the only member with this umask, and writes an entry.
async fn start_with_umask(cluster: &LocalCluster, umask: &str) {
    let scripts = tempfile::tempdir().expect("a directory");
    let script = format!("#!/bin/sh\numask {umask}\nexec \"{}\" \"$@\"", cluster.sidecar().display());
    shell(scripts.path(), &format!("echo '{script}' >sidecar; chmod +x sidecar"));
    cluster.spawn_with(0, &scripts.path().join("sidecar")).expect("start");
    cluster.wait_ready(READY_TIMEOUT).await.expect("it becomes ready");

    let client = Client::connect(&cluster.endpoint(0)).expect("connect");
    client.map("settings").put("password", "secret").await.expect("put");
}

#[test]
fn a_local_cluster_is_closed_to_other_users_whatever_the_umask() {
    run(async {
        let cluster = LocalCluster::prepare(&Plan::new(1)).expect("prepare");
        start_with_umask(&cluster, "000").await;
        assert_eq!(shell(cluster.home(), OPEN_FILES), "");
        assert_eq!(shell(cluster.home(), "stat -c %a ."), "700\n");
    });
}

#[test]
fn a_local_cluster_answers_no_other_user() {
    run(async {
        let cluster = LocalCluster::prepare(&Plan::new(1)).expect("prepare");
        start_with_umask(&cluster, "022").await;
        let url = format!("{}/v1/maps/settings/entries/password", cluster.endpoint(0));
        let curl = || {
            let mut curl = Command::new("curl");
            curl.args(["--silent", "--noproxy", "*", &url]);
            curl
        };
        assert_eq!(curl().output().expect("run curl").stdout, b"secret");
        assert_eq!(curl().args(["--interface", "lo"]).output().expect("run curl").stdout, b"secret");

        // Only root can become another user.
        if rustix::process::geteuid().is_root() {
            let answer = curl().uid(NOBODY).output().expect("run curl").stdout;
            assert!(answer.starts_with(b"this cluster belongs to another user"), "{answer:?}");
        }
    });
}

#[test]
fn the_token_of_a_local_cluster_admits_another_user() {
    run(async {
        let mut cluster = LocalCluster::prepare(&Plan::new(1)).expect("prepare");
        cluster.set_variable("COTERIE_TOKEN", "secret");
        cluster.spawn(0).expect("start");

        let status_with = |token: &str| {
            let mut curl = Command::new("curl");
            curl.args(["--silent", "--noproxy", "*", "--output", "/dev/null", "--write-out", "%{http_code}"]);
            curl.args(["--oauth2-bearer", token, &format!("{}/v1/status", cluster.endpoint(0))]);
            if rustix::process::geteuid().is_root() {
                curl.uid(NOBODY);
            }
            curl.output().expect("run curl").stdout
        };
        // The harness has no token with which it could ask whether the member is ready.
        let admitted =
            || async { Some(status_with("secret")).filter(|code| code == b"200").ok_or("no 200".to_owned()) };
        eventually("the token is accepted", admitted).await;
        assert_eq!(status_with("guess"), b"403");
    });
}

#[test]
fn the_open_files_of_an_earlier_run_are_closed_and_the_users_own_are_left_alone() {
    run(async {
        let home = tempfile::tempdir().expect("a directory");
        let plan = Plan { home: HomeDir::At(home.path().to_owned()), ..Plan::new(1) };
        start_with_umask(&LocalCluster::prepare(&plan).expect("prepare"), "022").await;
        shell(home.path(), "cd member-1/data; mkdir certificate; touch certificate/tls.pem notes.txt");
        shell(home.path(), "touch notes.txt; chmod -R go+rX .; chmod go= member-1/sidecar.log");

        let cluster = LocalCluster::prepare(&plan).expect("prepare");
        start_with_umask(&cluster, "022").await;
        let open = shell(home.path(), &format!("{OPEN_FILES} | LC_ALL=C sort"));
        // The data directory stays open for the socket that it holds by default.
        assert_eq!(open, "./member-1/data\n./member-1/data/notes.txt\n./notes.txt\n");
    });
}

#[test]
fn the_group_of_a_volume_keeps_its_access() {
    run(async {
        let cluster = LocalCluster::prepare(&Plan::new(1)).expect("prepare");
        let (data, without_group) = (cluster.data_dir(0), "find . -mindepth 1 ! -perm -060");
        // Kubernetes gives a volume these modes for `fsGroup`.
        shell(&cluster.member(0).directory, "mkdir -m 2775 data");
        start_with_umask(&cluster, "002").await;
        cluster.kill(0).expect("kill");
        assert_eq!(shell(&data, without_group), "");

        shell(&data, "chmod -R o+rX .");
        start_with_umask(&cluster, "002").await;
        cluster.kill(0).expect("kill");
        assert_eq!(shell(&data, without_group), "");
        assert_eq!(shell(&data, "find . -mindepth 1 -perm /007"), "");
    });
}
