//! The `coterie` command, run as a user runs it against a local cluster.

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Output, Stdio};

use coterie_conformance::{Grpc, Http, Wire as _, eventually, run};

#[path = "command_line/backup.rs"]
mod backup;
#[path = "command_line/buckets.rs"]
mod buckets;
#[path = "command_line/completion.rs"]
mod completion;
#[path = "command_line/copies.rs"]
mod copies;
#[path = "command_line/demo.rs"]
mod demo;
#[path = "command_line/dev.rs"]
mod dev;
#[path = "command_line/export.rs"]
mod export;
#[path = "command_line/faults.rs"]
mod faults;
#[path = "command_line/group.rs"]
mod group;
#[path = "command_line/installed.rs"]
mod installed;
#[path = "command_line/lead.rs"]
mod lead;
#[path = "command_line/lock.rs"]
mod lock;
#[path = "command_line/map.rs"]
mod map;
#[path = "command_line/output.rs"]
mod output;
#[path = "command_line/own.rs"]
mod own;
#[path = "command_line/portable.rs"]
mod portable;
#[path = "command_line/queue.rs"]
mod queue;
#[path = "command_line/shell.rs"]
mod shell;
#[path = "command_line/team.rs"]
mod team;
#[path = "command_line/terminal.rs"]
mod terminal;

/// Returns the path of the `coterie` binary.
fn program() -> PathBuf {
    let test = std::env::current_exe().expect("this program has a path");
    let path = test.ancestors().nth(5).expect("it is in build/PACKAGE/HASH/out").join("coterie");
    assert!(path.is_file(), "there is no {}; run `cargo build --bins`", path.display());
    path
}

/// A `coterie up` process, killed on drop.
struct Up {
    child: Child,
    output: BufReader<ChildStdout>,
    endpoint: String,
    home: PathBuf,
}

impl Up {
    /// Starts `coterie up`, and waits until it reports that it is ready.
    fn start(arguments: &[&str]) -> Self {
        Self::spawn(Command::new(program()), arguments)
    }

    fn spawn(mut command: Command, arguments: &[&str]) -> Self {
        command.args(["up", "--api-port", "0"]).args(arguments).stdout(Stdio::piped());
        let mut child = command.spawn().expect("start coterie");
        let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
        let (mut printed, mut line) = (String::new(), String::new());
        while !line.starts_with("ready") {
            line.clear();
            assert!(
                output.read_line(&mut line).expect("read") > 0,
                "coterie up exited before it was ready:\n{printed}"
            );
            printed.push_str(&line);
        }
        let row: Vec<&str> = printed.lines().nth(1).expect("a row for each member").split_whitespace().collect();
        assert_eq!(row[0], "member-1", "{printed}");
        let home = Path::new(row[2]).ancestors().nth(2).expect("the socket is in the member's directory").to_owned();
        Self { child, output, endpoint: row[1].to_owned(), home }
    }

    fn run(&self, arguments: &[&str]) -> Output {
        Command::new(program()).args(arguments).args(["--endpoint", &self.endpoint]).output().expect("run coterie")
    }

    fn text(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }

    fn signal(&self, signal: &str) {
        kill(signal, self.child.id());
    }
}

fn kill(signal: &str, process: impl ToString) {
    assert!(Command::new("kill").args([signal, &process.to_string()]).status().expect("run kill").success());
}

impl Drop for Up {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until a cluster's processes and files are gone.
async fn nothing_is_left(home: &Path) {
    let home = home.to_string_lossy().into_owned();
    eventually("nothing is left", || async {
        let list = Command::new("ps").args(["-eo", "args"]).output().map_err(|error| error.to_string())?;
        let list = String::from_utf8_lossy(&list.stdout).into_owned();
        let left: Vec<&str> = list.lines().filter(|line| line.contains(&home) && line.contains("sidecar")).collect();
        if !left.is_empty() {
            return Err(format!("{left:?}"));
        }
        if Path::new(&home).exists() { Err(format!("{home} is still there")) } else { Ok(()) }
    })
    .await;
}

#[test]
fn a_local_cluster_starts_reports_its_status_and_stops_without_a_trace() {
    run(async {
        let mut up = Up::start(&["--members", "3"]);
        let status = up.text(&["status"]);
        for word in ["member-1", "member-3", "system/1", "data/1", "running", "default partition group: data"] {
            assert!(status.contains(word), "{word} is not in:\n{status}");
        }
        let status: serde_json::Value = serde_json::from_str(&up.text(&["status", "-o", "json"])).expect("JSON");
        assert_eq!(status["members"].as_array().map(Vec::len), Some(3));
        assert!(status["partition_groups"][0]["partitions"][0]["term"].is_string(), "64 bits are strings: {status}");

        let client = coterie_client::Client::connect(&up.endpoint).expect("connect");
        let member = client.group("workers").join(Default::default()).await.expect("join");
        let output = up.text(&["group", "workers"]);
        assert!(output.contains(&format!("leader {}", member.id())) && output.contains("member-1"), "{output}");
        member.leave().await.expect("leave");
        let unknown = up.run(&["group", "nobody"]);
        let printed = String::from_utf8_lossy(&unknown.stderr);
        assert!(
            !unknown.status.success() && printed.contains("group_unknown") && printed.contains("nobody"),
            "{printed}"
        );

        up.signal("-TERM");
        assert!(up.child.wait().expect("wait").success(), "coterie up exits with status 0");
        let rest: Vec<String> = up.output.by_ref().lines().map_while(Result::ok).collect();
        assert!(rest.iter().any(|line| line.starts_with("stopped 3 members")), "{rest:?}");
        nothing_is_left(&up.home).await;
    });
}

#[test]
fn a_request_without_the_token_is_rejected_over_each_protocol_with_a_hint() {
    run(async {
        let with_token = || {
            let mut command = Command::new(program());
            command.env("COTERIE_TOKEN", "open sesame");
            command
        };
        let up = Up::spawn(with_token(), &["--members", "1"]);
        for code in [
            <Http>::connect(&up.endpoint).create("g", None).await.expect_err("no token over HTTP").code,
            <Grpc>::connect(&up.endpoint).create("g", None).await.expect_err("no token over gRPC").code,
        ] {
            assert_eq!(code, "forbidden");
        }
        let options = coterie_client::ClientOptions::default().token("wrong");
        let client = coterie_client::Client::connect_with(&up.endpoint, options);
        let map = client.expect("connect").map("m");
        assert_eq!(map.put("k", "").await.expect_err("a write").code(), "forbidden");
        assert_eq!(map.latch("k", 1).wait().await.expect_err("a wait").code(), "forbidden");
        let refused = up.run(&["status"]);
        let printed = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && printed.contains("COTERIE_TOKEN"), "{printed}");
        let output = with_token().args(["status", "--endpoint", &up.endpoint]).output().expect("run coterie");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    });
}

#[test]
fn watching_a_group_prints_a_line_for_each_change() {
    run(async {
        let up = Up::start(&["--members", "1"]);
        let group = coterie_client::Client::connect(&up.endpoint).expect("connect").group("watched");
        group.create(None).await.expect("create");
        let mut command = tokio::process::Command::new(program());
        command.args(["group", "watched", "--watch", "--endpoint", &up.endpoint]).stdout(Stdio::piped());
        let mut watch = command.kill_on_drop(true).spawn().expect("start coterie");
        let output = tokio::io::BufReader::new(watch.stdout.take().expect("it is piped"));
        let mut lines = tokio::io::AsyncBufReadExt::lines(output);
        let mut next = async || lines.next_line().await.expect("text").expect("a line");
        assert!(next().await.contains("snapshot"));
        let member = group.join(Default::default()).await.expect("join");
        let id = member.id().to_string();
        for word in ["joined", "term", "elected"] {
            let line = next().await;
            assert!(line.contains(word) && (word == "term" || line.contains(&id)), "{word}: {line}");
        }
        drop(member);
        assert!(next().await.contains("left"));
    });
}

#[test]
fn a_launcher_that_is_killed_leaves_no_process_and_no_file() {
    run(async {
        let mut up = Up::start(&["--members", "3"]);
        up.signal("-KILL");
        up.child.wait().expect("wait");
        nothing_is_left(&up.home).await;
    });
}

#[test]
fn a_cluster_in_a_directory_resumes_when_it_is_restarted() {
    run(async {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().to_string_lossy().into_owned();
        for turn in 0..2 {
            let mut up = Up::start(&["--members", "3", "--dir", &path]);
            let group = coterie_client::Client::connect(&up.endpoint).expect("connect").group("kept");
            if turn == 0 {
                group.create(None).await.expect("create");
            } else {
                group.term().await.expect("the group survived the restart");
            }
            up.signal("-INT");
            assert!(up.child.wait().expect("wait").success());
        }
    });
}

/// A `coterie lead` process, killed on drop.
struct Lead(Child);

impl Lead {
    fn start(endpoint: &str, group: &str, script: &str) -> Self {
        let mut command = Command::new(program());
        // `coterie lead` must not depend on any program in PATH.
        command.env("PATH", "").args(["--endpoint", endpoint, "lead", group, "--", "/bin/sh", "-c"]);
        command.arg(format!("PATH=/usr/bin:/bin; {script}"));
        Self(command.stderr(Stdio::null()).spawn().expect("start coterie"))
    }
}

impl Drop for Lead {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Waits until the file records `count` runs, and returns the term and process ID of each.
async fn runs(file: &Path, count: usize) -> Vec<(u64, u32)> {
    eventually("the command runs", || async {
        let text = std::fs::read_to_string(file).map_err(|error| error.to_string())?;
        let run = |line: &str| Some((line.split_once(' ')?.0.parse().ok()?, line.split_once(' ')?.1.parse().ok()?));
        let runs: Vec<(u64, u32)> = text.lines().filter_map(run).collect();
        if runs.len() == count { Ok(runs) } else { Err(text) }
    })
    .await
}

fn is_running(process: u32) -> bool {
    let state = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    !state.is_empty() && !state.contains(") Z ")
}

#[test]
fn s28_s36_a_command_runs_only_where_its_member_leads() {
    run(async {
        let up = Up::start(&["--members", "1"]);
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("runs");
        let script = format!("echo $COTERIE_TERM $$ >> {}; exec sleep 1000", file.display());
        let first = Lead::start(&up.endpoint, "nightly", &script);
        let before = runs(&file, 1).await[0];
        let _second = Lead::start(&up.endpoint, "nightly", &script);
        let group = coterie_client::Client::connect(&up.endpoint).expect("an endpoint").group("nightly");
        eventually("both have joined", || async {
            let members = group.members().await.map_err(|error| error.to_string())?;
            if members.len() == 2 { Ok(()) } else { Err(format!("{members:?}")) }
        })
        .await;
        // Even after SIGKILL, no command is left behind.
        drop(first);
        let after = runs(&file, 2).await[1];
        assert!(after.0 > before.0, "the term increases: {before:?}, {after:?}");
        eventually("the first command has ended", || async {
            if is_running(before.1) { Err("it runs".to_owned()) } else { Ok(()) }
        })
        .await;
        // After a step-down, it stops its command and is elected again, because it is the only member.
        let output = up.text(&["group", "nightly", "--step-down", "--reason", "maintenance"]);
        assert!(output.contains("(releasing)"), "{output}");
        let again = runs(&file, 3).await[2];
        assert!(again.0 > after.0 && !is_running(after.1), "{after:?}, {again:?}");
        let left = directory.path().join("left");
        let mut seven =
            // The second child has its own process group.
            Lead::start(
                &up.endpoint,
                "other",
                &format!(
                    "sleep 1000 & echo 1 $! > {0}; setsid sh -c 'echo 2 $$ >> {0}; exec sleep 1000' & \
                     while [ $(wc -l < {0}) -lt 2 ]; do sleep 0.01; done; exit 7",
                    left.display()
                ),
            );
        let status = tokio::task::spawn_blocking(move || seven.0.wait().expect("wait")).await.expect("no panic");
        assert_eq!(status.code(), Some(7), "coterie lead exits with its command's status");
        let left = runs(&left, 2).await;
        assert!(!left.iter().any(|(_, process)| is_running(*process)), "the command's descendants exited first");
    });
}
