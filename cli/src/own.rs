//! `coterie own`: a command for each shard that this process owns.

use std::collections::HashMap;
use std::ffi::OsString;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use coterie_client::{Client, HandlerError, Shard, Token};
use coterie_core::limits::SHARDS_MAX;
use rustix::process::Signal;

use crate::lead::supervisor::{self, SupervisorCommand, SupervisorOptions};
use crate::lead::supervisors::Supervisors;
use crate::lead::validity::KillCause;
use crate::lead::{program, supervised};
use crate::output::log;
use crate::{fence, parse};

/// For how long the work fails at once after its command was stopped. It covers the failures after which a sidecar gives a
/// shard up.
const STOPPED_FAILS_FOR: Duration = Duration::from_secs(10);

pub(crate) const HELP: &str = "\
Environment of the command:
  COTERIE_GROUP        the group's name
  COTERIE_SHARD        the shard's index, from 0
  COTERIE_SHARDS       the group's number of shards
  COTERIE_SHARD_TOKEN  the fencing token. If the whole machine is frozen, the command can outlast
                       its shard.
  COTERIE_FENCE        the same as a fence for `coterie map`: shard/GROUP/SHARD/TOKEN

Signals:
  EVENT                        THE COMMAND GETS                        THEN `coterie own`
  the command exits            its remaining processes get SIGTERM,    starts it again after 1 s
                               and SIGKILL after --grace
  it exits with a status       the same                                gives the shard up
  other than 0, three times
  it stays stopped (SIGSTOP)   SIGKILL after --confirm-timeout         gives the shard up
  the shard moves              SIGTERM, and SIGKILL after --grace or   releases the shard
                               the group's release timeout (5 s)
  SIGTERM, SIGINT, SIGQUIT;    the same                                exits
  SIGHUP unless under nohup
  the shard is lost            SIGKILL                                 waits for shards
  `coterie own` is frozen      SIGKILL before the shard can move       continues when it wakes
  `coterie own` is killed      SIGKILL
  SIGUSR1, SIGUSR2             that signal                             continues

  Signals reach descendants as under `coterie lead`. The commands share standard output, and have no
  standard input.

Exit status:
  0         a signal has stopped it, and all commands have ended
  126, 127  the program is not executable, or not found. This is checked before joining.
  1, 2      the cluster rejected a request, or the arguments are invalid";

/// Divides work among the members of a group: runs a command for each shard that this member owns.
///
/// Start the same line on several machines or pods. Each shard takes two processes, and the first member owns all shards
/// for the rebalance delay unless you give --max-shards.
#[derive(clap::Args, Debug)]
#[command(override_usage = "coterie own [OPTIONS] <GROUP> --shards <COUNT> -- <COMMAND>...")]
pub struct Args {
    /// The group to join.
    group: String,
    /// The group's number of shards, 1 to 4,096. The first member fixes it until the group is deleted.
    #[arg(long, value_name = "COUNT", value_parser = shard_count())]
    shards: u32,
    /// How many shards this member owns at most. Default: no limit.
    #[arg(long, value_name = "COUNT", value_parser = shard_count())]
    max_shards: Option<u32>,
    /// Sets how long a new member waits before shards are taken from living owners. Default: the group's, at first 30s.
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    rebalance_delay: Option<Duration>,
    /// The partition group. Default: the cluster's.
    #[arg(long)]
    partition_group: Option<String>,
    /// How long a command may take to exit after SIGTERM.
    #[arg(long, default_value = "4s", value_parser = parse::duration, value_name = "DURATION")]
    grace: Duration,
    /// How long `coterie own` may be frozen, or a command stopped, before the shard moves: 1s to 1h. Default: 15s, which
    /// is also the least for `coterie own` itself.
    #[arg(long, value_parser = parse::confirm_timeout, value_name = "DURATION")]
    confirm_timeout: Option<Duration>,
    /// The command with its arguments.
    #[arg(required = true, last = true)]
    command: Vec<OsString>,
}

fn shard_count() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX))
}

/// Runs until a shutdown signal or a permanent error. Returns the exit status.
pub async fn run(client: &Client, args: Args) -> anyhow::Result<u8> {
    program::check(&args.command[0])?;
    let mut shutdown = supervised::prepare()?;
    let owner = Arc::new(ShardCommands { args, supervisors: Supervisors::start()?, stopped: Mutex::default() });
    let (args, commands) = (&owner.args, owner.clone());

    let group = client.group(&args.group).in_partition_group(args.partition_group.as_deref().unwrap_or_default());
    let group = group.with_confirm_timeout(args.confirm_timeout);
    let worker = group.own_shards(args.shards, move |shard| commands.clone().execute(shard));
    let worker = worker.max_shards(args.max_shards).rebalance_delay(args.rebalance_delay);

    worker.on_error(logger(args.group.clone())).run_until(shutdown.next()).await?;
    Ok(0)
}

/// Logs each failure of a command, and each new cause of a failed join.
fn logger(group: String) -> impl Fn(Option<&Shard>, &HandlerError) {
    let logged = Mutex::new(None);
    move |shard, error| {
        if let Some(shard) = shard {
            log(format_args!("shard {}: {error}", shard.index()));
        } else if logged.lock().is_ok_and(|mut logged| logged.replace(error.clone()).as_ref() != Some(error)) {
            log(format_args!("join group {group:?}: {error}; retrying"));
        }
    }
}

struct ShardCommands {
    args: Args,
    supervisors: Arc<Supervisors>,
    /// Under which token, and when, each shard's command was last killed for being stopped.
    stopped: Mutex<HashMap<u32, (Token, Instant)>>,
}

impl ShardCommands {
    /// Runs the command once. The SDK drops this future when the shard is lost, which kills the command.
    async fn execute(self: Arc<Self>, shard: Shard) -> Result<(), HandlerError> {
        let stopped = self.stopped().get(&shard.index()).copied();
        if stopped.is_some_and(|(token, at)| token == shard.token() && at.elapsed() < STOPPED_FAILS_FOR) {
            return Err(KillCause::Stopped.into());
        }

        let (command, valid_for) = (self.command(&shard)?, || shard.valid_for());
        let running = tokio::select! {
            biased;
            () = shard.cancelled() => return Ok(()),
            spawned = self.supervisors.spawn(command, &valid_for) => spawned?,
        };

        let exited = tokio::select! {
            biased;
            () = shard.cancelled() => {
                running.signal(Signal::TERM);
                running.exited().await?;
                return Ok(());
            }
            exited = running.exited() => exited,
        };
        if exited == Err(KillCause::Stopped) {
            self.stopped().insert(shard.index(), (shard.token(), Instant::now()));
        }
        match exited? {
            0 => Ok(()),
            status => Err(format!("the command exited with status {status}").into()),
        }
    }

    fn command(&self, shard: &Shard) -> std::io::Result<SupervisorCommand> {
        let Args { group, shards, grace, confirm_timeout, command, .. } = &self.args;
        let stopped_max = confirm_timeout.unwrap_or(supervisor::WORKER_CONFIRM_TIMEOUT);
        let options = SupervisorOptions { grace: *grace, stopped_max, is_background: true };
        let mut command = self.supervisors.command(command, options)?;

        let process = command.process.stdin(Stdio::null());
        process.env("COTERIE_GROUP", group).env("COTERIE_SHARDS", shards.to_string());
        process.env("COTERIE_SHARD", shard.index().to_string()).env("COTERIE_SHARD_TOKEN", shard.token().to_string());
        fence::export(process, Some(shard.fence()));
        Ok(command)
    }

    fn stopped(&self) -> MutexGuard<'_, HashMap<u32, (Token, Instant)>> {
        self.stopped.lock().expect("nothing panics under this lock")
    }
}
