//! Cleans up a local cluster when the process that started it dies, even by SIGKILL.
//!
//! A small shell process reads process IDs from a pipe whose write end only this process holds. When the pipe closes,
//! the shell kills the remaining processes and deletes the temporary directory. This works on every Unix, and does not
//! depend on which thread started a process.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result};

const SCRIPT: &str = r#"
trap '' INT TERM HUP
pids=" "
while read -r op pid; do
  case $op in
    +) pids="$pids$pid " ;;
    -) pids="${pids%% $pid *} ${pids#* $pid }" ;;
  esac
done
for pid in $pids; do kill -9 "$pid" 2>/dev/null; done
if [ -n "$1" ]; then
  n=0
  while [ -e "$1" ] && [ $n -lt 50 ]; do rm -rf -- "$1" 2>/dev/null; n=$((n + 1)); [ -e "$1" ] && sleep 0.1; done
fi
"#;

/// The shell process that cleans up.
pub(crate) struct Reaper(Child);

impl Reaper {
    /// Starts the reaper, which deletes `directory` at the end.
    pub(super) fn start(directory: Option<&Path>) -> Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT, "coterie-reaper"]).args(directory);
        // In its own process group, the reaper does not get Ctrl-C.
        let spawned =
            command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        spawned.map(Self).context("start sh to clean up after the cluster")
    }

    /// Registers a process to be killed if this process dies.
    pub(crate) fn add(&self, pid: u32) {
        self.send(&format!("+ {pid}\n"));
    }

    /// Unregisters a process that has exited, because the system may reuse its ID.
    pub(crate) fn remove(&self, pid: u32) {
        self.send(&format!("- {pid}\n"));
    }

    fn send(&self, line: &str) {
        // A pipe takes so short a line in one piece, so threads need no lock.
        if let Some(mut pipe) = self.0.stdin.as_ref() {
            // If the reaper itself was killed, dropping the cluster still cleans up.
            let _ = pipe.write_all(line.as_bytes());
        }
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        // The wait closes the pipe first.
        let _ = self.0.wait();
    }
}
