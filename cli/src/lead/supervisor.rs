//! The process between `coterie lead` and the command. It exits with the command's status once all descendants are gone.
//! `coterie own`, `coterie lock run` and `coterie queue consume` start their commands in the same way.
//!
//! | event | the command and its descendants get |
//! |---|---|
//! | the command exits, or a shutdown signal arrives | SIGTERM, and SIGKILL after the grace period |
//! | [`KILL`] arrives, or `coterie lead` dies | SIGKILL |
//! | the [validity](super::validity) ends, as when `coterie lead` is frozen | SIGKILL |
//! | the command stays stopped by SIGSTOP | SIGKILL |
//! | the supervisor dies | SIGKILL from `coterie lead`, only on Linux |

use std::cell::Cell;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getppid, kill_process, kill_process_group, test_kill_process_group, waitid,
};

use super::terminal::TerminalLoan;
use super::validity::{KillCause, ValidityReader, ValidityWriter};
use super::{descendants, program};
use crate::output::log;
use crate::signals::{self, SHUTDOWN, Signals};
use crate::{parse, system};

/// The name of the hidden subcommand.
pub const NAME: &str = "supervise";
/// Tells the supervisor to kill the command at once.
pub(crate) const KILL: Signal = Signal::ALARM;
/// The signals that are passed on to the command.
pub(crate) const FORWARDED: [Signal; 2] = [Signal::USR1, Signal::USR2];
/// The message for Ctrl-Z.
pub(super) const NOT_SUSPENDED: &str = "not suspended, since that would block the others; Ctrl-C stops it";
/// The default of `--confirm-timeout` for a leader, as a sidecar has it by default.
pub(crate) const LEADER_CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for shards and tasks.
pub(crate) const WORKER_CONFIRM_TIMEOUT: Duration = Duration::from_secs(15);
/// The interval of checks for events that no signal announces.
const POLL: Duration = Duration::from_millis(250);

/// Runs a command for `coterie lead`.
#[derive(clap::Args, Debug)]
pub struct Args {
    #[arg(long)]
    background: bool,
    lead: i32,
    #[arg(value_parser = parse::duration)]
    grace: Duration,
    #[arg(value_parser = parse::duration)]
    stopped_max: Duration,
    validity_file: PathBuf,
    validity_offset: u64,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// How a supervisor treats its command.
#[derive(Clone, Copy)]
pub(crate) struct SupervisorOptions {
    /// How long the command may take to exit after SIGTERM.
    pub(crate) grace: Duration,
    /// How long it may stay stopped.
    pub(crate) stopped_max: Duration,
    /// Whether the processes are not polled for one that needs the terminal, so that many supervisors can run.
    pub(crate) is_background: bool,
}

/// A supervisor that is yet to start. Its command inherits the environment and the standard streams.
pub(crate) struct SupervisorCommand {
    pub(crate) process: Command,
    pub(super) validity: ValidityWriter,
}

/// Prepares a supervisor for `command`, as a child of this process.
pub(crate) fn command(
    command: &[OsString],
    options: SupervisorOptions,
    validity: ValidityWriter,
) -> std::io::Result<SupervisorCommand> {
    let SupervisorOptions { grace, stopped_max, is_background } = options;
    let (file, offset) = validity.address();

    let mut process = Command::new(system::own_program()?);
    process.arg0("coterie").arg(NAME).args(is_background.then_some("--background"));
    process.arg(std::process::id().to_string()).args([grace, stopped_max].map(|time| time.as_secs_f64().to_string()));
    process.arg(file).arg(offset.to_string()).arg("--").args(command);
    // In its own process group it survives a SIGKILL or a SIGSTOP to the group of `coterie lead`.
    process.process_group(0);
    Ok(SupervisorCommand { process, validity })
}

/// Runs the supervisor, and returns the command's exit status.
pub async fn run(args: Args) -> anyhow::Result<u8> {
    let lead = Pid::from_raw(args.lead).context("0 is not a process ID")?;
    let (mut shutdown, mut kill) = (Signals::listen(&SHUTDOWN)?, Signals::listen(&[KILL])?);
    let signals = Signals::listen(&[&FORWARDED[..], &[Signal::CHILD]].concat())?;
    descendants::adopt();
    let has_death_signal = system::signal_parent_death(KILL).context("watch `coterie lead`")?;
    // The next leader starts as soon as `coterie lead` is dead, so without that signal the check must be frequent.
    let parent_poll = if has_death_signal { POLL } else { descendants::POLL };

    let validity = &ValidityReader::open(&args.validity_file, args.validity_offset)?;
    if validity.remaining().is_none() {
        validity.report(KillCause::Expired);
        return Ok(signals::exit_status(Signal::KILL.as_raw()));
    }

    let spawned = program::spawn(&args.command).map(|child| Pid::from_child(&child));
    let pid = spawned.map_err(|error| program::cannot_run(&args.command[0], &error))?;
    let has_terminal = !args.background && std::fs::File::open("/dev/tty").is_ok();
    let stopped_since = &Cell::new(None);
    let mut tree = ProcessTree { pid, lead, signals, has_terminal, terminal: None, stopped_since, status: None };

    let graceful = async {
        tokio::select! {
            _ = tree.wait() => {}
            _ = shutdown.next() => {}
        }
        tokio::time::timeout(args.grace, tree.stop(Signal::TERM)).await
    };
    let cause = tokio::select! {
        biased;
        stopped = graceful => if let Ok(status) = stopped { return status } else { None },
        _ = kill.next() => None,
        () = orphaned(lead, parent_poll) => {
            // A killed parent leaves the portable form of this file behind.
            let _ = std::fs::remove_file(&args.validity_file);
            None
        }
        () = validity.expired() => Some(KillCause::Expired),
        () = stopped_for(args.stopped_max, stopped_since) => Some(KillCause::Stopped),
    };

    // A command that has exited has finished, whatever happens to the processes that it has left.
    if let Some(cause) = cause.filter(|_| tree.status.is_none()) {
        validity.report(cause);
    }
    tree.stop(Signal::KILL).await
}

/// Waits until the command has been stopped for `limit`.
async fn stopped_for(limit: Duration, stopped_since: &Cell<Option<Instant>>) {
    while stopped_since.get().is_none_or(|since| since.elapsed() < limit) {
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the parent has died. This covers a parent that died before its death signal was set, and systems without
/// that signal.
async fn orphaned(parent: Pid, interval: Duration) {
    while getppid() == Some(parent) {
        tokio::time::sleep(interval).await;
    }
}

/// The command and its descendants.
struct ProcessTree<'a> {
    /// The ID of the command and of its process group.
    pid: Pid,
    lead: Pid,
    signals: Signals,
    has_terminal: bool,
    terminal: Option<TerminalLoan>,
    /// Since when SIGSTOP has stopped the command.
    stopped_since: &'a Cell<Option<Instant>>,
    /// Set once the command is reaped.
    status: Option<u8>,
}

impl ProcessTree<'_> {
    /// Waits for the command itself. Cancel safe.
    async fn wait(&mut self) -> anyhow::Result<u8> {
        let (has_terminal, mut needs_terminal, mut may_have_zombies) = (self.has_terminal, false, false);
        loop {
            if let Some(status) = self.status {
                return Ok(status);
            }
            let peek = WaitIdOptions::EXITED | WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            let may_lend = has_terminal && self.terminal.is_none();
            let state = waitid(WaitId::Pid(self.pid), peek).context("wait for the command")?;

            let is_stopped = state.is_some_and(|state| state.stopping_signal() == Some(Signal::STOP.as_raw()));
            self.stopped_since.set(is_stopped.then(|| self.stopped_since.get().unwrap_or_else(Instant::now)));

            let is_blocked = match state {
                Some(state) if state.stopped() => self.resume(state.stopping_signal().and_then(Signal::from_named_raw)),
                Some(state) => {
                    // If `coterie lead` is dead, its shell has taken the terminal back. The call fails if the terminal
                    // is closed.
                    let _ = self.terminal.take().filter(|_| getppid() == Some(self.lead)).map(TerminalLoan::end);
                    waitid(WaitId::Pid(self.pid), WaitIdOptions::EXITED).context("reap the command")?;
                    let exited = state.exit_status().and_then(|status| u8::try_from(status).ok());
                    self.status = exited.or(state.terminating_signal().map(signals::exit_status));
                    continue;
                }
                // A wrapper such as timeout(1) ignores SIGTTIN, so only its child stops.
                None => may_lend && descendants::any_stopped(self.pid) && self.resume(Some(Signal::TTIN)),
            };
            if is_blocked && !needs_terminal {
                log("the command waits for the terminal; use `fg`, or start it with `< /dev/null`");
            }
            needs_terminal = is_blocked;
            // This reads all processes, which the command's own exit does not need.
            if std::mem::take(&mut may_have_zombies) {
                descendants::reap(Some(self.pid));
            }
            tokio::select! {
                signal = self.signals.next() => match signal {
                    Signal::CHILD => may_have_zombies = true,
                    forwarded => _ = kill_process(self.pid, forwarded),
                },
                () = tokio::time::sleep(POLL), if has_terminal || needs_terminal || is_stopped => if self.terminal.is_some() {
                    // A pager that reads the lent terminal stops its whole pipeline, and a stopped lead cannot end the command.
                    let _ = kill_process(self.lead, Signal::CONT);
                },
            }
        }
    }

    /// Continues a command that job control has stopped. Returns true if it needs the terminal and cannot have it yet.
    fn resume(&mut self, stopped_by: Option<Signal>) -> bool {
        match stopped_by {
            Some(Signal::TTIN | Signal::TTOU) => match TerminalLoan::new(self.lead, self.pid) {
                Some(loan) => self.terminal = Some(loan),
                None => return true,
            },
            Some(Signal::TSTP) => log(NOT_SUSPENDED),
            // The process that sent SIGSTOP also sends SIGCONT.
            _ => return false,
        }
        let _ = kill_process_group(self.pid, Signal::CONT);
        false
    }

    /// Sends `signal` to the process group, then to the descendants outside it, and waits until all are gone.
    async fn stop(&mut self, signal: Signal) -> anyhow::Result<u8> {
        // The group may be empty. A stopped process handles no signal until it continues.
        let _ = kill_process_group(self.pid, signal).and(kill_process_group(self.pid, Signal::CONT));
        let status = self.wait().await?;
        descendants::stop(signal).await;
        // Without subreapers, the process group is all that can be tracked.
        while test_kill_process_group(self.pid).is_ok() {
            tokio::time::sleep(descendants::POLL).await;
        }
        Ok(status)
    }
}
