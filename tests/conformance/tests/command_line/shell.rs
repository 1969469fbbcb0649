//! Runs shell lines as a user types them, against `coterie up`.

use std::process::Stdio;
use std::time::Duration;

use coterie_client::Client;
use coterie_conformance::eventually;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A local cluster, with its directory as working directory.
pub(crate) struct Shell {
    pub(crate) up: Job,
    /// The first event of `coterie up`.
    pub(crate) ready: Value,
    pub(crate) client: Client,
}

impl Shell {
    pub(crate) async fn new(members: usize) -> Self {
        let line = format!("exec coterie up -o json --api-port 0 --restart-delay 200ms --members {members}");
        let mut up = Job::spawn(sh(&line));
        let ready = up.json().await;
        let client = Client::connect(ready["members"][0]["api"].as_str().expect("a URL")).expect("an endpoint");
        Self { up, ready, client }
    }

    fn command(&self, line: &str) -> Command {
        let field = |name: &str| self.ready[name].as_str().expect("a string");
        let mut command = sh(line);
        command.current_dir(field("directory")).env("COTERIE_ENDPOINT", self.client.endpoint());
        command
            .env("COTERIE_ADMIN_MEMBER", field("admin_member"))
            .env("COTERIE_ADMIN_IDENTITY", field("admin_identity"));
        command
    }

    pub(crate) fn spawn(&self, line: &str) -> Job {
        Job::spawn(self.command(&format!("exec {line}")))
    }

    /// Asserts the exit status, and returns the standard output.
    pub(crate) async fn exits(&self, status: i32, line: &str) -> String {
        exits(self.command(line), status).await
    }

    /// Runs a line that must succeed, and parses its output.
    pub(crate) async fn json(&self, line: &str) -> Value {
        self.exits(0, line).await.parse().expect("JSON")
    }

    /// Repeats a line until it succeeds.
    pub(crate) async fn until(&self, line: &str) {
        eventually(line, || async {
            let output = self.command(line).output().await.expect("run sh");
            if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
        })
        .await;
    }

    pub(crate) async fn wait_for_members(&self, group: &str, count: usize) {
        eventually("all have joined", || async {
            let members = self.client.group(group).members().await.map_err(|error| error.to_string())?;
            if members.len() == count { Ok(()) } else { Err(format!("{members:?}")) }
        })
        .await;
    }
}

/// Asserts the exit status of a command from [`sh`], and returns the standard output.
pub(crate) async fn exits(mut command: Command, status: i32) -> String {
    let line = command.as_std().get_args().last().expect("a line").to_string_lossy().into_owned();
    let output = tokio::time::timeout(TIMEOUT, command.output()).await.expect(&line).expect("run sh");
    assert_eq!(output.status.code(), Some(status), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
}

pub(crate) fn sh(line: &str) -> Command {
    let path = format!("{}:/usr/bin:/bin", crate::program().parent().expect("a directory").display());
    let mut command = Command::new("env");
    // The tests themselves may run under nohup.
    command.args(["--default-signal", "sh", "-c", line]).env("PATH", path).env("SHELL", "/bin/sh");
    command.env_remove("COTERIE_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// A process in the background, killed on drop.
pub(crate) struct Job {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    /// The command and what it has printed, for the message of a failure.
    transcript: Vec<String>,
}

impl Job {
    pub(crate) fn spawn(mut command: Command) -> Self {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("start sh");
        let transcript = vec![format!("{:?}", command.as_std().get_args().last())];
        Self { transcript, lines: BufReader::new(child.stdout.take().expect("it is piped")).lines(), child }
    }

    pub(crate) async fn line(&mut self) -> String {
        let read = tokio::time::timeout(TIMEOUT, self.lines.next_line()).await;
        let Ok(Ok(Some(line))) = read else { panic!("{read:?} instead of a line, after {:#?}", self.transcript) };
        self.transcript.push(line.clone());
        line
    }

    pub(crate) async fn json(&mut self) -> Value {
        serde_json::from_str(&self.line().await).expect("JSON")
    }

    pub(crate) async fn wait_for(&mut self, text: &str) {
        while !self.line().await.contains(text) {}
    }

    pub(crate) async fn send(&mut self, keys: &str) {
        self.child.stdin.as_mut().expect("it is piped").write_all(keys.as_bytes()).await.expect("write");
    }

    pub(crate) fn signal(&self, signal: &str) {
        crate::kill(signal, self.child.id().expect("it runs"));
    }

    pub(crate) async fn status(mut self) -> Option<i32> {
        let _stays_open = self.child.stdin.take();
        tokio::time::timeout(TIMEOUT, self.child.wait()).await.expect("it exits").expect("wait").code()
    }
}
