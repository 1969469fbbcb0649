//! An application of the demo: `coterie lead`, with a command that prints its term and waits.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, bail};
use coterie_client::Term;
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::process::ChildStdout;

use crate::invocation;
use crate::lead::state;
use crate::local::LocalCluster;

/// It needs nothing but the shell. Nobody writes to its input.
const SCRIPT: &str = r#"echo "$COTERIE_TERM"; read -r never"#;

/// A worker process, killed on drop.
pub(super) struct Worker<'a> {
    name: &'static str,
    /// `None` once it is killed.
    child: Option<Child>,
    terms: Lines<BufReader<ChildStdout>>,
    cluster: &'a LocalCluster,
}

impl<'a> Worker<'a> {
    /// Starts a worker that joins `group` through the sidecar with this index.
    pub(super) fn start(
        cluster: &'a LocalCluster,
        index: usize,
        name: &'static str,
        group: &str,
    ) -> anyhow::Result<Self> {
        let (reader, writer) = std::io::pipe().context("create a pipe")?;
        let reader = ChildStdout::from_std(std::os::fd::OwnedFd::from(reader).into()).context("read a pipe")?;
        let mut command = Command::new(invocation::program().context("find this program")?);
        command.args(["lead", group, "--endpoint", &cluster.endpoint(index), "--", "sh", "-c", SCRIPT]);
        // In its own process group, the worker does not get Ctrl-C.
        command.env_remove(state::SOCKET).process_group(0).stdin(Stdio::piped()).stdout(writer).stderr(Stdio::null());
        let child = command.spawn().with_context(|| format!("start {name}"))?;
        cluster.reaper().add(child.id());
        Ok(Self { name, child: Some(child), terms: BufReader::new(reader).lines(), cluster })
    }

    /// Waits until the worker's command runs in this term.
    pub(super) async fn wait_for_term(&mut self, term: Term) -> anyhow::Result<()> {
        while let Some(line) = self.terms.next_line().await.with_context(|| format!("read from {}", self.name))? {
            if line == term.to_string() {
                return Ok(());
            }
        }
        bail!("{} exited before it worked in term {term}", self.name)
    }

    /// Kills the worker (SIGKILL). Its supervisor then kills the command.
    pub(super) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Both fail only for a process that is gone.
            let _ = child.kill();
            let _ = child.wait();
            self.cluster.reaper().remove(child.id());
        }
    }
}

impl Drop for Worker<'_> {
    fn drop(&mut self) {
        self.kill();
    }
}
