//! The conversation with an SDK's test fixture: one line of JSON each way, on standard input and output.
//!
//! ```text
//!                                              ◀─ {"endpoint":"http://127.0.0.1:40123"}
//! {"command":"take_lead","name":"workers"}    ─▶  {"token":"3296086270932942851"}
//! {"command":"return_lead","name":"workers"}  ─▶  {"token":"3296086270932942851"}
//! {"command":"return_lock","name":"nightly"}  ─▶  {"error":"…"}
//! ```
//!
//! The input ends when the test's process ends in any way, so no sidecar outlives its test.

use std::io::Write as _;

use anyhow::Context as _;
use coterie_sidecar::Node;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;

use super::rival::Rival;

#[derive(Deserialize)]
#[serde(tag = "command", content = "name", rename_all = "snake_case")]
enum Command {
    TakeLead(String),
    ReturnLead(String),
    TakeLock(String),
    ReturnLock(String),
}

/// Answers commands until the input ends.
pub(super) async fn serve(node: &Node, endpoint: &str) -> anyhow::Result<()> {
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|line| sender.blocking_send(line)));
    let mut rival = Rival::new(node);

    let mut answer = json!({"endpoint": endpoint});
    loop {
        writeln!(std::io::stdout(), "{answer}").context("answer the fixture")?;
        let Some(line) = lines.recv().await else { return Ok(()) };
        answer = match execute(&mut rival, &line.context("read the fixture's command")?).await {
            Ok(token) => json!({"token": token.to_string()}),
            Err(error) => json!({"error": format!("{error:#}")}),
        };
    }
}

async fn execute(rival: &mut Rival, line: &str) -> anyhow::Result<u64> {
    let command = serde_json::from_str(line).context("unknown command; use a sidecar of the SDK's version")?;
    match command {
        Command::TakeLead(group) => rival.take_lead(group).await,
        Command::ReturnLead(group) => rival.return_lead(group).await,
        Command::TakeLock(lock) => rival.take_lock(lock).await,
        Command::ReturnLock(lock) => rival.return_lock(lock).await,
    }
}
