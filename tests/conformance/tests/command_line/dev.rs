//! `coterie-sidecar dev`, the cluster of one member.

use std::process::Stdio;

use coterie_client::{Client, ClientOptions};
use coterie_conformance::run;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

fn dev(arguments: &[&str]) -> Command {
    dev_at("0", arguments)
}

fn dev_at(port: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(crate::program().with_file_name("coterie-sidecar"));
    command.args(["dev", "--port", port]).env("COTERIE_LOG", "warn").args(arguments).kill_on_drop(true);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Returns the process, and the port in its first line.
async fn start(command: &mut Command) -> (Child, u16) {
    let mut child = command.spawn().expect("start the sidecar");
    let line = BufReader::new(child.stdout.as_mut().expect("it is piped")).lines().next_line().await.expect("read");
    let Some(line) = line else { panic!("{:?}", child.wait_with_output().await) };
    let port = line.trim_end_matches(['"', '}']).rsplit(':').next().and_then(|port| port.parse().ok());
    (child, port.unwrap_or_else(|| panic!("no port is in {line}")))
}

fn connect(port: u16) -> Client {
    Client::connect(&format!("http://127.0.0.1:{port}")).expect("a valid endpoint")
}

#[test]
fn data_and_tokens_outlast_a_restart_in_a_directory() {
    run(async {
        let directory = tempfile::tempdir().expect("a directory");
        let mut tokens = Vec::new();
        for visit in 1..=2 {
            let (child, port) = start(dev(&["--dir"]).arg(directory.path().join("new"))).await;
            let client = connect(port);
            assert_eq!(client.map("visits").counter("all").add(1).await.expect("add"), visit);
            let guard = client.lock("nightly").acquire().await.expect("acquire");
            tokens.push(guard.token());
            guard.release().await.expect("release");

            crate::kill("-TERM", child.id().expect("it runs"));
            let output = child.wait_with_output().await.expect("wait");
            assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        }
        assert!(tokens[0] < tokens[1], "{tokens:?}");
    });
}

#[test]
fn the_api_listens_beyond_loopback_only_with_a_token() {
    run(async {
        for token in [None, Some(" ")] {
            let mut command = dev(&["--address", "0.0.0.0"]);
            let output = command.envs(token.map(|token| ("COTERIE_TOKEN", token))).output().await.expect("run");
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success() && error.contains("COTERIE_TOKEN"), "{output:?}");
        }

        let (_child, port) = start(dev(&["--address", "0.0.0.0"]).env("COTERIE_TOKEN", "secret")).await;
        let endpoint = format!("http://127.0.0.1:{port}");
        assert_eq!(connect(port).map("m").put("k", "v").await.expect_err("it has no token").code(), "forbidden");
        let client = Client::connect_with(&endpoint, ClientOptions::default().token("secret")).expect("connect");
        client.map("m").put("k", "v").await.expect("put");

        // Another container calls it by the name of its service.
        let mut curl = Command::new("curl");
        curl.args(["-sf", "--noproxy", "*", "-H", "Host: coterie:7300", "-H", "Authorization: Bearer secret"]);
        let output = curl.arg(format!("{endpoint}/v1/maps/m/entries/k")).output().await.expect("run curl");
        assert!(output.status.success(), "{output:?}");
    });
}

#[test]
fn a_used_port_and_a_file_in_place_of_a_directory_are_refused() {
    run(async {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("its address").port().to_string();
        let file = tempfile::NamedTempFile::new().expect("a file");

        for (command, cause) in [(&mut dev_at(&port, &[]), &*port), (dev(&["--dir"]).arg(file.path()), "is a file")] {
            let output = command.output().await.expect("run");
            assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(cause), "{output:?}");
        }
    });
}

#[test]
fn a_sidecar_serves_although_its_log_cannot_be_written() {
    run(async {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);

        let (_child, port) = start(dev(&["--log", "info"]).stderr(writer)).await;
        let member = connect(port).group("workers").join(Default::default()).await;
        assert!(member.is_ok(), "{:?}", member.err());
    });
}

#[test]
fn a_fixtures_sidecar_exits_when_its_input_ends() {
    run(async {
        let (mut child, port) = start(&mut dev(&["--fixture"])).await;
        let _guard = connect(port).lock("held").acquire().await.expect("acquire");
        drop(child.stdin.take());
        assert!(child.wait().await.expect("wait").success());
    });
}
