//! Cleans up a local cluster when the process that started it dies, even by SIGKILL.
//!
//! A small shell process reads process IDs from a pipe whose write end only this process holds. When the pipe closes,
//! the shell kills the remaining processes and deletes the temporary directory. This works on every Unix, and does not
//! depend on which thread started a process.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Mutex, MutexGuard};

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
pub(crate) struct Reaper {
    pipe: Mutex<Option<ChildStdin>>,
    child: Child,
}

impl Reaper {
    /// Starts the reaper, which deletes `directory` at the end.
    pub(super) fn start(directory: Option<&Path>) -> Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT, "coterie-reaper"]).args(directory);
        // In its own process group, the reaper does not get Ctrl-C.
        let spawned =
            command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let mut child = spawned.context("start sh to clean up after the cluster")?;
        Ok(Self { pipe: Mutex::new(child.stdin.take()), child })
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
        if let Some(pipe) = locked(&self.pipe).as_mut() {
            // If the reaper itself was killed, dropping the cluster still cleans up.
            let _ = pipe.write_all(line.as_bytes());
        }
    }
}

/// Locks a mutex and ignores poisoning, because no update behind these locks can be left half done.
pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

impl Drop for Reaper {
    fn drop(&mut self) {
        locked(&self.pipe).take();
        let _ = self.child.wait();
    }
}
