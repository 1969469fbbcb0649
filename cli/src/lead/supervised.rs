//! Runs a command under the supervisor for as long as this process has the right to: a leadership or a lock.

use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};

use super::supervisor::{self, SupervisorCommand};
use super::{descendants, losses};
use crate::output::log;
use crate::signals::{self, SHUTDOWN, Signals};

/// Why the command was stopped before it finished.
#[derive(Clone, Copy)]
pub(crate) enum Interruption {
    Shutdown(Signal),
    /// This process is asked to give up its right. The command gets SIGTERM, and SIGKILL after the grace period.
    Release,
    /// This process has lost its right, or the command cannot use it. The command gets SIGKILL.
    Lost,
}

/// Makes this process fit to supervise, before it waits for its turn. Returns the shutdown signals.
pub(crate) fn prepare() -> anyhow::Result<Signals> {
    let shutdown = Signals::listen(&SHUTDOWN)?;
    let mut others = Signals::listen(&[&supervisor::FORWARDED[..], &[Signal::TSTP]].concat())?;
    tokio::spawn(async move {
        loop {
            if others.next().await == Signal::TSTP {
                log(supervisor::NOT_SUSPENDED);
            }
        }
    });
    descendants::adopt();
    losses::print();
    Ok(shutdown)
}

/// Runs a command from [`supervisor::command`], and returns its exit status once all its processes are gone.
/// `interrupted` waits for the next reason to stop it, and must be cancel safe.
pub(crate) async fn run(
    SupervisorCommand { process, validity }: SupervisorCommand,
    valid_for: impl Fn() -> Duration,
    shutdown: &mut Signals,
    mut interrupted: impl AsyncFnMut() -> Interruption,
) -> anyhow::Result<(u8, Option<Interruption>)> {
    let (mut forwarded, mut exits) = (Signals::listen(&supervisor::FORWARDED)?, Signals::listen(&[Signal::CHILD])?);
    validity.write(&valid_for);
    let mut child = tokio::process::Command::from(process).spawn().context("start the command's supervisor")?;
    let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed())).expect("the child has not been reaped");

    let (mut interruption, mut is_killed) = (None, false);
    let exited = loop {
        tokio::select! {
            biased;
            // This comes first, because systemd signals all processes at once: the command may have exited without
            // finishing.
            signal = shutdown.next() => {
                interruption = Some(Interruption::Shutdown(signal));
                let _ = kill_process(pid, Signal::TERM);
            }
            status = child.wait() => break status.context("wait for the command")?,
            cause = interrupted(), if !is_killed => {
                interruption.get_or_insert(cause);
                is_killed = matches!(cause, Interruption::Lost);
                let _ = kill_process(pid, if is_killed { supervisor::KILL } else { Signal::TERM });
            }
            signal = forwarded.next() => { let _ = kill_process(pid, signal); }
            // The first process of a container inherits the orphans of probes and of `kubectl exec`.
            _ = exits.next() => { let _ = descendants::reap(Some(pid)); }
            never = validity.keep(&valid_for, || _ = kill_process(pid, Signal::CONT)) => match never {},
        }
    };

    let status = match exited.signal() {
        Some(signal) => {
            descendants::stop(Signal::KILL).await;
            signals::exit_status(signal)
        }
        None => exited.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX),
    };
    if let Some(cause) = validity.kill_cause().await {
        log(cause);
        interruption.get_or_insert(Interruption::Lost);
    }

    match interruption {
        // A command that SIGTERM killed has no status of its own. The caller expects 130 after Ctrl-C.
        Some(Interruption::Shutdown(signal)) if status == signals::exit_status(Signal::TERM.as_raw()) => {
            Ok((signals::exit_status(signal.as_raw()), interruption))
        }
        _ => Ok((status, interruption)),
    }
}
