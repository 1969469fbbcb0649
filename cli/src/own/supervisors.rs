//! The supervisors of the shards' commands. One task reaps all children, so a shard takes no file descriptor, and the first
//! process of a container leaves no zombies.

use std::collections::HashMap;
use std::io;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};
use tokio::sync::SetOnce;

use crate::lead::{descendants, supervisor};
use crate::output::log;
use crate::signals::{self, Signals};

/// The exit status of a command, which is set once all its processes are gone.
type ExitStatus = Arc<SetOnce<u8>>;

#[derive(Default)]
pub(super) struct Supervisors {
    children: Mutex<Children>,
    starting: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Children {
    /// Those that are not reaped. Any other ID may belong to a new process.
    by_pid: HashMap<Pid, ExitStatus>,
    latest_by_shard: HashMap<u32, ExitStatus>,
}

impl Supervisors {
    /// Starts the task that reaps children and forwards signals.
    pub(super) fn start() -> anyhow::Result<Arc<Self>> {
        let mut signals = Signals::listen(&[&supervisor::FORWARDED[..], &[Signal::CHILD]].concat())?;
        let supervisors = Arc::<Self>::default();
        let shared = supervisors.clone();
        tokio::spawn(async move {
            loop {
                match signals.next().await {
                    Signal::CHILD => shared.reap().await,
                    forwarded => shared.children().by_pid.keys().for_each(|pid| _ = kill_process(*pid, forwarded)),
                }
            }
        });
        Ok(supervisors)
    }

    /// Starts a supervisor, after the shard's earlier command is gone. Cancel safe.
    pub(super) async fn spawn(&self, shard: u32, command: &mut Command) -> io::Result<RunningCommand<'_>> {
        let earlier = self.children().latest_by_shard.get(&shard).cloned();
        if let Some(earlier) = earlier {
            earlier.wait().await;
        }

        // A start blocks the only thread. Between two of them, the SDK must be able to confirm the shards.
        let _turn = self.starting.lock().await;
        tokio::task::yield_now().await;

        let mut children = self.children();
        let (pid, status) = (Pid::from_child(&command.spawn()?), ExitStatus::default());
        children.by_pid.insert(pid, status.clone());
        children.latest_by_shard.insert(shard, status.clone());
        Ok(RunningCommand { supervisors: self, shard, pid, status })
    }

    pub(super) async fn all_gone(&self) {
        let statuses = std::mem::take(&mut self.children().latest_by_shard);
        for status in statuses.into_values() {
            status.wait().await;
        }
    }

    async fn reap(&self) {
        let mut killed = Vec::new();
        while let Ok(Some((pid, exit))) = wait(WaitOptions::NOHANG) {
            let Some(status) = self.children().by_pid.remove(&pid) else { continue };
            match exit.terminating_signal() {
                Some(signal) => killed.push((status, signal)),
                None => _ = status.set(exit.exit_status().and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX)),
            }
        }

        // A killed supervisor has left its command to this process.
        if !killed.is_empty() {
            descendants::kill_unless(|child| self.children().by_pid.contains_key(&child)).await;
        }
        for (status, signal) in killed {
            let _ = status.set(signals::exit_status(signal));
        }
    }

    fn children(&self) -> MutexGuard<'_, Children> {
        self.children.lock().expect("nothing panics under this lock")
    }
}

/// The command of one shard. Dropping it kills the command and its descendants.
pub(super) struct RunningCommand<'a> {
    supervisors: &'a Supervisors,
    shard: u32,
    pid: Pid,
    status: ExitStatus,
}

impl RunningCommand<'_> {
    /// Waits until all its processes are gone, and returns its exit status. Cancel safe.
    pub(super) async fn exited(&self) -> u8 {
        *self.status.wait().await
    }

    /// Sends a signal to the supervisor, unless that has exited.
    pub(super) fn signal(&self, signal: Signal) {
        if self.supervisors.children().by_pid.get(&self.pid).is_some_and(|status| Arc::ptr_eq(status, &self.status)) {
            let _ = kill_process(self.pid, signal);
        }
    }
}

impl Drop for RunningCommand<'_> {
    fn drop(&mut self) {
        if !self.status.initialized() {
            self.signal(supervisor::KILL);
            log(format_args!("lost shard {}; killed the command", self.shard));
        }
    }
}
