//! The supervisors of the commands of shards or tasks. One task reaps all children, so a shard takes no file descriptor, and
//! the first process of a container leaves no zombies.

use std::collections::HashMap;
use std::ffi::OsString;
use std::io;
use std::process::Child;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_client::{Run, RunGuard};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};
use tokio::sync::SetOnce;

use super::descendants;
use super::supervisor::{self, SupervisorCommand, SupervisorOptions};
use super::validity::{KillCause, ValidityFile, ValidityWriter};
use crate::signals::{self, Signals};

pub(crate) struct Supervisors {
    /// Those that are not reaped. Any other ID may belong to a new process.
    children: Mutex<HashMap<Pid, Arc<StartedSupervisor>>>,
    starting: tokio::sync::Mutex<()>,
    validities: Arc<ValidityFile>,
}

struct StartedSupervisor {
    /// The command's exit status, which is set once all its processes are gone.
    status: SetOnce<u8>,
    validity: ValidityWriter,
    /// Makes the SDK wait for those processes.
    _run: RunGuard,
}

impl Supervisors {
    /// Starts the task that reaps children and forwards signals.
    pub(crate) fn start() -> anyhow::Result<Arc<Self>> {
        let mut signals = Signals::listen(&[&supervisor::FORWARDED[..], &[Signal::CHILD]].concat())?;
        let supervisors = Arc::new(Self {
            children: Mutex::default(),
            starting: Default::default(),
            validities: ValidityFile::create()?,
        });
        let shared = supervisors.clone();
        tokio::spawn(async move {
            loop {
                match signals.next().await {
                    Signal::CHILD => shared.reap().await,
                    forwarded => shared.children().keys().for_each(|pid| _ = kill_process(*pid, forwarded)),
                }
            }
        });
        Ok(supervisors)
    }

    pub(crate) fn command(&self, command: &[OsString], options: SupervisorOptions) -> io::Result<SupervisorCommand> {
        supervisor::command(command, options, self.validities.reserve()?)
    }

    /// Starts a supervisor as a part of the SDK's current run. Cancel safe.
    pub(crate) async fn spawn<'a>(
        &'a self,
        SupervisorCommand { mut process, validity }: SupervisorCommand,
        valid_for: &'a (dyn Fn() -> Duration + Sync),
    ) -> Result<RunningCommand<'a>, String> {
        // A start blocks the only thread. Between two of them, the SDK must be able to confirm its claims.
        let _turn = self.starting.lock().await;
        tokio::task::yield_now().await;

        validity.write(valid_for);
        let child = process.spawn().map_err(|error| format!("start the command's supervisor: {error}"))?;
        let started = Arc::new(StartedSupervisor { status: SetOnce::new(), validity, _run: Run::current().guard() });
        self.children().insert(Pid::from_child(&child), started.clone());
        Ok(RunningCommand { child, supervisors: self, started, valid_for })
    }

    async fn reap(&self) {
        let mut killed = Vec::new();
        while let Ok(Some((pid, exit))) = wait(WaitOptions::NOHANG) {
            let Some(started) = self.children().remove(&pid) else { continue };
            match exit.terminating_signal() {
                Some(signal) => killed.push((started, signal)),
                None => {
                    _ = started.status.set(exit.exit_status().and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX))
                }
            }
        }

        // A killed supervisor has left its command to this process.
        if !killed.is_empty() {
            descendants::kill_unless(|child| self.children().contains_key(&child)).await;
        }
        for (started, signal) in killed {
            let _ = started.status.set(signals::exit_status(signal));
        }
    }

    fn children(&self) -> MutexGuard<'_, HashMap<Pid, Arc<StartedSupervisor>>> {
        self.children.lock().expect("nothing panics under this lock")
    }
}

/// The command of one shard or task. Dropping it kills the command and its descendants.
pub(crate) struct RunningCommand<'a> {
    /// For its standard streams. Only [`Supervisors`] may wait for it.
    pub(crate) child: Child,
    supervisors: &'a Supervisors,
    started: Arc<StartedSupervisor>,
    valid_for: &'a (dyn Fn() -> Duration + Sync),
}

impl RunningCommand<'_> {
    /// Extends its validity until all its processes are gone, and returns its exit status. Cancel safe.
    pub(crate) async fn exited(&self) -> Result<u8, KillCause> {
        let StartedSupervisor { status, validity, .. } = &*self.started;
        let status = tokio::select! {
            status = status.wait() => *status,
            never = validity.keep(self.valid_for, || self.signal(Signal::CONT)) => match never {},
        };
        validity.kill_cause().await.map_or(Ok(status), Err)
    }

    /// Sends a signal to the supervisor, unless that has exited.
    pub(crate) fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(&self.child);
        if self.supervisors.children().get(&pid).is_some_and(|started| Arc::ptr_eq(started, &self.started)) {
            let _ = kill_process(pid, signal);
        }
    }
}

impl Drop for RunningCommand<'_> {
    fn drop(&mut self) {
        self.signal(supervisor::KILL);
        self.signal(Signal::CONT);
    }
}
