//! The processes of etcd or NATS. Each dies with the benchmark, however that exits: a guard shell kills it when a pipe
//! from the benchmark closes.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use super::READY_TIMEOUT;
use crate::machine;

/// The guard script. `$1` is the log file, followed by the command. It prints the process ID.
const GUARD: &str = r#"
trap '' INT TERM HUP
log=$1; shift
(trap - INT TERM HUP; exec "$@") >>"$log" 2>&1 </dev/null & pid=$!
echo $pid
read -r _
kill -9 $pid 2>/dev/null
"#;
const STOP_GRACE: Duration = Duration::from_secs(30);
const READY_INTERVAL: Duration = Duration::from_millis(20);

/// How to start one member.
pub(super) struct Launch {
    pub(super) arguments: Vec<String>,
    pub(super) log: PathBuf,
}

/// The members' processes, by index.
pub(super) struct Processes {
    binary: PathBuf,
    launches: Vec<Launch>,
    running: Mutex<Vec<Option<Process>>>,
}

impl Processes {
    pub(super) fn start(binary: &Path, launches: Vec<Launch>) -> Result<Self> {
        let running = launches.iter().map(|launch| Process::spawn(binary, launch).map(Some)).collect::<Result<_>>()?;
        Ok(Self { binary: binary.to_owned(), launches, running: Mutex::new(running) })
    }

    /// Starts a member again.
    pub(super) fn spawn(&self, index: usize) -> Result<()> {
        self.running()[index] = Some(Process::spawn(&self.binary, &self.launches[index])?);
        Ok(())
    }

    /// Waits until `serves` has succeeded for the index of each member.
    pub(super) async fn wait_ready<F: Future<Output = Result<()>>>(&self, serves: impl Fn(usize) -> F) -> Result<()> {
        let started = Instant::now();
        for (index, launch) in self.launches.iter().enumerate() {
            while let Err(why) = serves(index).await {
                if started.elapsed() > READY_TIMEOUT {
                    let log = std::fs::read_to_string(&launch.log).unwrap_or_default();
                    let last: Vec<&str> = log.lines().rev().take(5).collect();
                    bail!("member {index} does not serve: {why:#}; its log ends with {last:#?}");
                }
                // waits for a condition
                tokio::time::sleep(READY_INTERVAL).await;
            }
        }
        Ok(())
    }

    pub(super) fn ids(&self) -> Result<Vec<u32>> {
        self.running().iter().map(|process| Ok(process.as_ref().context("a member does not run")?.pid)).collect()
    }

    pub(super) async fn kill(&self, index: usize) -> Result<()> {
        self.take(index)?.end(Signal::KILL).await
    }

    /// Sends SIGTERM, and SIGKILL after [`STOP_GRACE`].
    pub(super) async fn stop(&self, index: usize) -> Result<()> {
        self.take(index)?.end(Signal::TERM).await
    }

    fn take(&self, index: usize) -> Result<Process> {
        self.running()[index].take().context("this member does not run")
    }

    fn running(&self) -> MutexGuard<'_, Vec<Option<Process>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A running member. Dropping this kills it.
struct Process {
    guard: Child,
    pid: u32,
}

impl Process {
    fn spawn(binary: &Path, Launch { arguments, log }: &Launch) -> Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", GUARD, "bench-guard"]).arg(log).arg(binary).args(arguments);
        // etcd also reads every option from `ETCD_*` variables.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("ETCD_")) {
            command.env_remove(name);
        }
        command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut guard = command.spawn().context("start sh")?;
        let mut line = String::new();
        let output = guard.stdout.take().context("the guard's output")?;
        BufReader::new(output).read_line(&mut line).context("read the member's process ID")?;
        let pid = line.trim().parse().context("read the member's process ID")?;
        Ok(Self { guard, pid })
    }

    /// Sends a signal, and waits until the process has exited.
    async fn end(self, signal: Signal) -> Result<()> {
        self.signal(signal)?;
        let started = Instant::now();
        while machine::runs(self.pid) {
            if started.elapsed() > STOP_GRACE {
                self.signal(Signal::KILL)?;
            }
            // waits for a condition
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(())
    }

    /// Sends a signal. The guard has not reaped the process, so its ID cannot have been reused.
    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = i32::try_from(self.pid).ok().and_then(Pid::from_raw).context("invalid process ID")?;
        match kill_process(pid, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(error).context("signal a member"),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.guard.stdin.take());
        // If the wait fails, the guard still exits by itself.
        let _ = self.guard.wait();
    }
}
