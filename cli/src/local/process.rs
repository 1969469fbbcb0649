//! One sidecar process.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use rustix::process::{Pid, Signal, kill_process};

use super::files::FILE_MODE;
use super::member::LocalMember;
use super::reaper::Reaper;

/// A sidecar process. `kill` and `stop` reap it.
pub(super) struct Process {
    child: Child,
    member: Arc<LocalMember>,
    reaper: Arc<Reaper>,
}

impl Process {
    pub(super) fn spawn(
        sidecar: &Path,
        variables: &[(String, String)],
        member: Arc<LocalMember>,
        reaper: Arc<Reaper>,
    ) -> Result<Self> {
        let action = || format!("start {}", member.name);
        let log = OpenOptions::new().create(true).append(true).mode(FILE_MODE).open(member.log_file());
        let log = log.with_context(action)?;
        let stderr = log.try_clone().with_context(action)?;
        let mut command = Command::new(sidecar);
        command.arg("run").arg("--config").arg(member.config_file());
        // Only the configuration file configures the sidecar. It keeps the log level, the threads, the export of
        // traces, and the tokens.
        let inherited = std::env::vars_os().map(|(name, _)| name);
        let kept = [
            "COTERIE_LOG",
            "COTERIE_METRICS_TOKEN",
            "COTERIE_THREADS",
            "COTERIE_TOKEN",
            "COTERIE_TRACES_ENDPOINT",
            "COTERIE_TRACES_CA",
        ];
        let is_kept = |name: &OsString| kept.iter().any(|kept| name == kept);
        for name in inherited.filter(|name| name.to_string_lossy().starts_with("COTERIE_") && !is_kept(name)) {
            command.env_remove(name);
        }
        command.env("COTERIE_API_OWN_USER", "true");
        command.envs(variables.iter().cloned());
        // In its own process group, the sidecar does not get Ctrl-C. The launcher does, and stops it gracefully.
        command.process_group(0).stdin(Stdio::null()).stdout(log).stderr(stderr);
        let child = command.spawn().with_context(action)?;
        reaper.add(child.id());
        Ok(Self { child, member, reaper })
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(super) fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_child(&self.child);
        match kill_process(pid, signal) {
            // SRCH means that the process has already exited.
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(std::io::Error::from(error)).with_context(|| format!("signal {}", self.member.name)),
        }
    }

    /// Returns the exit status; `None` while the process runs.
    pub(super) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    pub(super) fn kill(mut self) -> Result<()> {
        self.child.kill().with_context(|| format!("kill {}", self.member.name))?;
        self.wait().map(|_| ())
    }

    /// Sends SIGTERM, and SIGKILL after `grace`.
    pub(super) async fn stop(mut self, grace: Duration) -> Result<ExitStatus> {
        self.signal(Signal::CONT)?;
        self.signal(Signal::TERM)?;
        let start = Instant::now();
        while self.exit_status().is_none() {
            if start.elapsed() >= grace {
                self.child.kill().with_context(|| format!("kill {}", self.member.name))?;
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.wait()
    }

    fn wait(&mut self) -> Result<ExitStatus> {
        let status = self.child.wait().with_context(|| format!("wait for {}", self.member.name))?;
        self.reaper.remove(self.child.id());
        Ok(status)
    }
}
