//! The process between `coterie lead` and the command. It exits with the command's status once all descendants are gone.
//! `coterie own`, `coterie lock run` and `coterie queue consume` start their commands in the same way.
//!
//! | event | the command and its descendants get |
//! |---|---|
//! | the command exits, or a shutdown signal arrives | SIGTERM, and SIGKILL after the grace period |
//! | [`KILL`] arrives, or `coterie lead` dies | SIGKILL |
//! | the supervisor dies | SIGKILL from `coterie lead`, only on Linux |

use std::ffi::OsString;
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getppid, kill_process, kill_process_group, test_kill_process_group, waitid,
};

use super::terminal::TerminalLoan;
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
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Prepares a supervisor for `command`, as a child of this process.
pub(crate) fn command(command: &[OsString], grace: Duration) -> std::io::Result<tokio::process::Command> {
    prepare(&[], command, grace)
}

/// Prepares a supervisor that does not poll the processes for one that needs the terminal, so that many can run.
pub(crate) fn background_command(command: &[OsString], grace: Duration) -> std::io::Result<tokio::process::Command> {
    prepare(&["--background"], command, grace)
}

fn prepare(options: &[&str], command: &[OsString], grace: Duration) -> std::io::Result<tokio::process::Command> {
    let mut supervisor = tokio::process::Command::new(system::own_program()?);
    supervisor.arg0("coterie").arg(NAME).args(options);
    supervisor.args([&std::process::id().to_string(), &grace.as_secs_f64().to_string(), "--"]);
    // In its own process group it survives a SIGKILL to the group of `coterie lead`.
    supervisor.args(command).process_group(0);
    Ok(supervisor)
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
    let pid = match program::spawn(&args.command) {
        Ok(child) => Pid::from_child(&child),
        Err(error) => return Ok(program::report(&args.command[0], &error)),
    };
    let has_terminal = !args.background && std::fs::File::open("/dev/tty").is_ok();
    let mut tree = ProcessTree { pid, lead, signals, has_terminal, terminal: None, status: None };
    let graceful = async {
        tokio::select! {
            _ = tree.wait() => {}
            _ = shutdown.next() => {}
        }
        tokio::time::timeout(args.grace, tree.stop(Signal::TERM)).await
    };
    tokio::select! {
        stopped = graceful => if let Ok(status) = stopped { return status },
        _ = kill.next() => {}
        () = orphaned(lead, parent_poll) => {}
    }
    tree.stop(Signal::KILL).await
}

/// Waits until the parent has died. This covers a parent that died before its death signal was set, and systems without
/// that signal.
async fn orphaned(parent: Pid, interval: Duration) {
    while getppid() == Some(parent) {
        tokio::time::sleep(interval).await;
    }
}

/// The command and its descendants.
struct ProcessTree {
    /// The ID of the command and of its process group.
    pid: Pid,
    lead: Pid,
    signals: Signals,
    has_terminal: bool,
    terminal: Option<TerminalLoan>,
    /// Set once the command is reaped.
    status: Option<u8>,
}

impl ProcessTree {
    /// Waits for the command itself. Cancel safe.
    async fn wait(&mut self) -> anyhow::Result<u8> {
        let (has_terminal, mut needs_terminal, mut may_have_zombies) = (self.has_terminal, false, false);
        loop {
            if let Some(status) = self.status {
                return Ok(status);
            }
            let peek = WaitIdOptions::EXITED | WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            let may_lend = has_terminal && self.terminal.is_none();
            let is_blocked = match waitid(WaitId::Pid(self.pid), peek).context("wait for the command")? {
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
                () = tokio::time::sleep(POLL), if has_terminal || needs_terminal => if self.terminal.is_some() {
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
