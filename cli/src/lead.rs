//! `coterie lead`: a command that runs in one place at a time.
//!
//! ```text
//!  join ─► wait ─► lead, the command runs ─► it exits ─► record the run (--once) ─► leave, exit with its status
//!           ▲                 │
//!           │                 ├─ asked to release: SIGTERM, SIGKILL after the grace period, release
//!           └─────────────────┴─ leadership lost, or the command stays stopped: SIGKILL, release
//! ```

use std::cell::Cell;
use std::convert::Infallible;
use std::ffi::OsString;
use std::time::{Duration, Instant};

use coterie_client::{Client, Fence, Group, JoinOptions, Member, Retry, SessionState, Term};
use rustix::process::Signal;
use tokio::sync::watch;

use crate::exit::TEMPORARY_FAILURE;
use crate::output::log;
use crate::signals::{self, SHUTDOWN, Signals};
use crate::{fence, parse};
use once::RunRecord;
use supervised::Interruption;
use supervisor::SupervisorOptions;
use validity::ValidityFile;

pub(crate) mod descendants;
pub(crate) mod losses;
pub(crate) mod program;
pub(crate) mod state;
pub(crate) mod supervised;
pub mod supervisor;
pub(crate) mod supervisors;
pub(crate) mod validity;

mod once;
mod terminal;

/// The delay before a failed call is retried.
const BACKOFF: Duration = Duration::from_millis(500);
/// How long `--no-wait` tries to find the leader. It outlasts the failover of a partition.
const NO_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a finished run tries to record itself. It outlasts the restart of a sidecar.
const RECORD_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a killed command may take to be gone, before it counts as hanging.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a command in one place at a time: wherever the group's leader is.
///
/// It joins the group and runs the command while it leads. When the command exits, its remaining processes are stopped,
/// and `coterie lead` exits with the command's status.
#[derive(clap::Args, Debug)]
#[command(override_usage = "coterie lead [OPTIONS] <GROUP> -- <COMMAND>...")]
pub struct Args {
    /// The group to join.
    group: String,
    /// The partition group. Default: the cluster's.
    #[arg(long)]
    partition_group: Option<String>,
    /// How long the command may take to exit after SIGTERM.
    #[arg(long, default_value = "4s", value_parser = parse::duration, value_name = "DURATION")]
    grace: Duration,
    /// How long `coterie lead` may be frozen, or its command stopped, before another member leads: 1s to 1h. Default: 5s.
    #[arg(long, value_parser = parse::confirm_timeout, value_name = "DURATION")]
    confirm_timeout: Option<Duration>,
    /// Skips the command if another member leads.
    #[arg(long, short)]
    no_wait: bool,
    /// Skips the command if a run with this key has finished, for example "$(date +%F)".
    #[arg(long, group = "due", value_parser = once::parse_key, value_name = "KEY")]
    once: Option<String>,
    /// Like --once, with the start of the current period in UTC as key: 5m, 1h, 1d.
    #[arg(long, group = "due", value_parser = once::parse_period, value_name = "PERIOD")]
    once_per: Option<Duration>,
    /// Repeats a run that finished with a status other than 0.
    #[arg(long, requires = "due")]
    retry_failed: bool,
    /// The exit status when the command is skipped. Default: 0, or the status of the finished run.
    #[arg(long, value_name = "STATUS")]
    skip_status: Option<u8>,
    /// The command with its arguments.
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
}

/// Runs until the command has exited or is skipped, or a shutdown signal arrives. Returns the exit status.
pub async fn run(client: &Client, args: Args) -> anyhow::Result<u8> {
    // In `coterie lead -- sudo backup`, clap takes `sudo` for the group.
    let lacks_group = std::env::args_os().nth_back(args.command.len() + 1).is_some_and(|word| word == "--");
    anyhow::ensure!(!lacks_group, "the group is missing; use `coterie lead GROUP -- COMMAND`");
    program::check(&args.command[0])?;
    let mut shutdown = supervised::prepare()?;

    let partition_group = args.partition_group.as_deref().unwrap_or_default();
    let group =
        client.group(&args.group).in_partition_group(partition_group).with_confirm_timeout(args.confirm_timeout);
    let map = client.map(once::MAP).in_partition_group(partition_group);
    let key = args.once_per.map(|period| once::period_key(jiff::Timestamp::now(), period)).or(args.once.clone());
    let record = key.map(|key| RunRecord { map, group: args.group.clone(), key });
    let candidate = Candidate { args, group, record, started: watch::Sender::new(None), has_hung: Cell::new(false) };
    state::serve(candidate.started.subscribe()).await?;

    let mut membership = None;
    let status = candidate.run(&mut membership, &mut shutdown).await;
    if let Some(member) = membership {
        // If this fails, the membership ends with the connection.
        let _ = unless_lost(member.session(), member.leave()).await;
    }
    status
}

/// Runs a call of a member until its membership is lost. The call would go on waiting for a sidecar that is gone.
async fn unless_lost<T>(mut session: watch::Receiver<SessionState>, call: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        result = call => Some(result),
        Ok(_) = session.wait_for(|state| *state == SessionState::Lost) => None,
    }
}

/// How the wait for leadership ended.
enum Election {
    Won(Term),
    Skipped { status: u8 },
}

struct Candidate {
    args: Args,
    group: Group,
    record: Option<RunRecord>,
    /// When the command started; `None` unless it should pass its probes.
    started: watch::Sender<Option<Instant>>,
    /// Whether the last command has hung, so that the removal of its member may be in flight.
    has_hung: Cell<bool>,
}

impl Candidate {
    async fn run(&self, membership: &mut Option<Member>, shutdown: &mut Signals) -> anyhow::Result<u8> {
        let Args { group, no_wait, skip_status, .. } = &self.args;
        let action = format!("join group {group:?}");
        loop {
            let term = tokio::select! {
                biased;
                signal = shutdown.next() => return Ok(signals::exit_status(signal.as_raw())),
                election = retry(&action, async || self.campaign(membership).await) => match election? {
                    Election::Won(term) => term,
                    Election::Skipped { status } => return Ok(skip_status.unwrap_or(status)),
                },
                () = tokio::time::sleep(NO_WAIT_TIMEOUT), if *no_wait => {
                    log(format_args!("the command did not run: the cluster was unavailable for {NO_WAIT_TIMEOUT:?}"));
                    return Ok(TEMPORARY_FAILURE);
                }
            };
            let member = membership.as_ref().expect("only a member wins an election");
            let (status, interruption) = self.run_command(member, term, shutdown).await?;
            match interruption {
                None => {
                    // Ctrl-C goes to a command that has the terminal, and the out-of-memory killer picks the command too.
                    let mut interrupts = SHUTDOWN.into_iter().chain([Signal::KILL]);
                    if interrupts.all(|signal| status != signals::exit_status(signal.as_raw())) {
                        self.record(member, status, shutdown).await;
                    }
                    return Ok(status);
                }
                Some(Interruption::Shutdown(_)) => return Ok(status),
                Some(Interruption::Release) => {
                    log(format_args!("asked to release {group:?} in term {term}; stopped the command"));
                }
                Some(Interruption::Lost) => {
                    log(format_args!("lost leadership of {group:?} in term {term}; killed the command"));
                }
            }

            // No term runs twice, even if the sidecar confirms it again. If this fails, the SDK repeats it.
            let _ = unless_lost(member.session(), member.release(term)).await;
            if self.has_hung.take() {
                *membership = None;
            }
            if *no_wait {
                return Ok(TEMPORARY_FAILURE);
            }
        }
    }

    /// Joins if necessary, and waits until the command may run or must be skipped.
    async fn campaign(&self, membership: &mut Option<Member>) -> anyhow::Result<Election> {
        loop {
            // Read before the record, so that no other leader can finish the run in between.
            let term = membership.as_ref().and_then(active_term);
            if let Some(status) = self.finished_status().await? {
                return Ok(Election::Skipped { status });
            }
            let member = match membership {
                Some(member) => member,
                None => membership.insert(self.group.join(JoinOptions::default()).await?),
            };
            let mut leadership = member.leadership();
            leadership.mark_unchanged();
            match active_term(member) {
                Some(current) if term == Some(current) => return Ok(Election::Won(current)),
                Some(_) => continue,
                None => {}
            }
            if self.args.no_wait
                && let Some(leader) = self.group.leader().await?.filter(|leader| leader.id != member.id())
            {
                log(format_args!("skipped: member {} on {:?} leads {:?}", leader.id, leader.sidecar, self.args.group));
                return Ok(Election::Skipped { status: 0 });
            }
            if leadership.changed().await.is_err() {
                *membership = None;
            }
        }
    }

    /// Returns the exit status of the due run, if it has finished and is not to be repeated.
    async fn finished_status(&self) -> anyhow::Result<Option<u8>> {
        let Some(record) = &self.record else { return Ok(None) };
        let Some(run) = record.read().await?.filter(|run| run.status == 0 || !self.args.retry_failed) else {
            return Ok(None);
        };
        let hint = if run.status == 0 { "" } else { "; --retry-failed repeats it" };
        log(format_args!(
            "skipped: run {:?} finished on {:?} with status {}{hint}",
            record.key, run.sidecar, run.status
        ));
        Ok(Some(run.status))
    }

    async fn record(&self, member: &Member, status: u8, shutdown: &mut Signals) {
        let Some(record) = &self.record else { return };
        let write = retry("record the run", async || record.write(status, &member.info().sidecar).await);
        let deadline = async {
            if tokio::time::timeout(RECORD_TIMEOUT, shutdown.next()).await.is_ok() {
                tokio::time::sleep(self.args.grace).await;
            }
        };
        let written = tokio::select! {
            written = write => written,
            () = deadline => Err(anyhow::anyhow!("the cluster is unavailable")),
        };
        if let Err(error) = written {
            log(format_args!("run {:?} finished but is not recorded, so it may be repeated: {error:#}", record.key));
        }
    }

    /// Runs the command while the term lasts. When this returns, all of the command's processes are gone.
    async fn run_command(
        &self,
        member: &Member,
        term: Term,
        shutdown: &mut Signals,
    ) -> anyhow::Result<(u8, Option<Interruption>)> {
        let stopped_max = self.args.confirm_timeout.unwrap_or(supervisor::LEADER_CONFIRM_TIMEOUT);
        let options = SupervisorOptions { grace: self.args.grace, stopped_max, is_background: false };
        let mut command = supervisor::command(&self.args.command, options, ValidityFile::create()?.reserve()?)?;
        command.process.env("COTERIE_TERM", term.to_string()).env("COTERIE_GROUP", &self.args.group);
        command.process.envs(self.record.as_ref().map(|record| ("COTERIE_RUN", &record.key)));
        fence::export(&mut command.process, Some(Fence::leader(&self.group, term)));

        let valid_for = || match member.guard() == Some(term) {
            true => member.leadership().borrow().valid_until.remaining(),
            false => Duration::ZERO,
        };
        let mut leadership = member.leadership();
        leadership.mark_changed();
        let interrupted = async || loop {
            if leadership.changed().await.is_err() || member.guard() != Some(term) {
                return Interruption::Lost;
            } else if leadership.borrow().releasing {
                self.started.send_replace(None);
                return Interruption::Release;
            }
        };

        self.started.send_replace(Some(Instant::now()));
        let ended = tokio::select! {
            biased;
            ended = supervised::run(command, valid_for, shutdown, interrupted) => ended,
            never = leave_if_command_hangs(member, term, &self.has_hung) => match never {},
        };
        self.started.send_replace(None);
        ended
    }
}

/// Ends the candidacy if the command survives its SIGKILL, as in a hung mount, so that it wins no term for nothing.
async fn leave_if_command_hangs(member: &Member, term: Term, hangs: &Cell<bool>) -> Infallible {
    let _ = member.leadership().wait_for(|now| !now.leads || now.term != term).await;
    tokio::time::sleep(KILL_TIMEOUT).await;

    hangs.set(true);
    log(format_args!("cancelled work has not returned group={:?} term={term}", member.group().name()));
    let _ = retry("leave the group", async || Ok(member.group().remove(member.id()).await?)).await;
    std::future::pending().await
}

/// Returns the term in which the member leads, unless it was asked to release.
fn active_term(member: &Member) -> Option<Term> {
    member.guard().filter(|_| !member.leadership().borrow().releasing)
}

/// Retries a call while the cluster is unavailable, and logs each new cause.
async fn retry<T>(action: &str, mut call: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let is_transient = |error: &coterie_client::Error| error.retry() != Retry::Never;
    let mut logged = String::new();
    loop {
        let cause = match call().await {
            Err(error) if error.downcast_ref().is_some_and(is_transient) => error.to_string(),
            result => return result,
        };
        if cause != logged {
            log(format_args!("{action}: {cause}; retrying"));
            logged = cause;
        }
        tokio::time::sleep(BACKOFF).await;
    }
}
