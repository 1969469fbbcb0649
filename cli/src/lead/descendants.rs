//! Tracks the processes that a command starts. On Linux a subreaper becomes the parent of its orphaned descendants, whatever
//! their process group or session.

use std::collections::HashSet;
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait, waitpid};

use crate::system::{self, processes};

/// No signal announces an adopted child, so children are polled while they are being stopped.
pub(super) const POLL: Duration = Duration::from_millis(10);

/// Makes this process a subreaper.
pub(crate) fn adopt() {
    if let Err(error) = system::adopt_orphans() {
        crate::output::log(format_args!("processes that the command leaves behind may outlive it: {error}"));
    }
}

fn children() -> impl Iterator<Item = Pid> {
    let own = rustix::process::getpid();
    processes().filter(move |process| process.parent == Some(own)).map(|process| process.pid)
}

/// Reaps the children that have exited, and returns the others. It leaves `except` alone.
pub(super) fn reap(except: Option<Pid>) -> Vec<Pid> {
    let others = children().filter(|child| Some(*child) != except);
    others.filter(|child| matches!(waitpid(Some(*child), WaitOptions::NOHANG), Ok(None))).collect()
}

/// Returns whether a signal has stopped a process of this process group.
pub(super) fn any_stopped(group: Pid) -> bool {
    processes().any(|process| process.group == Some(group) && process.is_stopped)
}

/// Kills and reaps the children that are not kept, and the orphans that they leave.
pub(crate) async fn kill_unless(is_kept: impl Fn(Pid) -> bool) {
    loop {
        let orphans: Vec<_> = children().filter(|child| !is_kept(*child)).collect();
        if orphans.is_empty() {
            return;
        }
        for orphan in orphans {
            let _ = kill_process(orphan, Signal::KILL);
            let _ = waitpid(Some(orphan), WaitOptions::NOHANG);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Sends `signal` once to each child, and to each orphan that is adopted meanwhile, until no child is left.
pub(super) async fn stop(signal: Signal) {
    let mut signalled = HashSet::new();
    // Only ECHILD proves that no child is left: a scan of /proc can miss a process that forks.
    while system::can_adopt_orphans() && wait(WaitOptions::NOHANG).is_ok() {
        for child in reap(None).into_iter().filter(|child| signalled.insert(*child)) {
            let _ = kill_process(child, signal);
        }
        tokio::time::sleep(POLL).await;
    }
}
