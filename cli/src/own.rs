//! `coterie own`: a command for each shard that this process owns.

use std::ffi::OsString;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie_client::{Client, HandlerError, Shard};
use coterie_core::limits::SHARDS_MAX;
use rustix::process::Signal;

use crate::lead::{program, supervised, supervisor};
use crate::output::log;
use crate::parse;
use supervisors::Supervisors;

mod supervisors;

pub(crate) const HELP: &str = "\
Environment of the command:
  COTERIE_GROUP        the group's name
  COTERIE_SHARD        the shard's index, from 0
  COTERIE_SHARDS       the group's number of shards
  COTERIE_SHARD_TOKEN  the fencing token. If `coterie own` or its machine is frozen, the command can
                       outlast its shard.

Signals:
  EVENT                        THE COMMAND GETS                        THEN `coterie own`
  the command exits            its remaining processes get SIGTERM,    starts it again after 1 s
                               and SIGKILL after --grace
  the shard moves              SIGTERM, and SIGKILL after --grace or   releases the shard
                               the group's release timeout (5 s)
  SIGTERM, SIGINT, SIGQUIT;    the same                                exits
  SIGHUP unless under nohup
  the shard is lost            SIGKILL                                 waits for shards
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
    /// The command with its arguments.
    #[arg(required = true, last = true)]
    command: Vec<OsString>,
}

fn shard_count() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX))
}

/// Runs until a shutdown signal or a permanent error. Returns the exit status.
pub async fn run(client: &Client, args: Args) -> anyhow::Result<u8> {
    if let Err(error) = program::check(&args.command[0]) {
        return Ok(program::report(&args.command[0], &error));
    }
    let mut shutdown = supervised::prepare()?;
    let (args, supervisors) = (Arc::new(args), Supervisors::start()?);

    let work = {
        let (args, supervisors) = (args.clone(), supervisors.clone());
        move |shard| execute(args.clone(), supervisors.clone(), shard)
    };
    let group = client.group(&args.group).in_partition_group(args.partition_group.as_deref().unwrap_or_default());
    let worker = group.own_shards(args.shards, work).max_shards(args.max_shards).rebalance_delay(args.rebalance_delay);

    let stopped = worker.on_error(logger(args.group.clone())).run_until(shutdown.next()).await;
    supervisors.all_gone().await;
    stopped?;
    Ok(0)
}

/// Logs each failure of a command, and each new cause of a failed join.
fn logger(group: String) -> impl Fn(Option<&Shard>, &HandlerError) {
    let logged = Mutex::new(None);
    move |shard, error| {
        if let Some(shard) = shard {
            log(format_args!("shard {}: {error}", shard.index()));
        } else if logged.lock().is_ok_and(|mut logged| logged.replace(error.clone()).as_ref() != Some(error)) {
            log(format_args!("join group {group}: {error}; retrying"));
        }
    }
}

/// Runs the command once. The SDK drops this future when the shard is lost, which kills the command.
async fn execute(args: Arc<Args>, supervisors: Arc<Supervisors>, shard: Shard) -> Result<(), HandlerError> {
    let mut command = supervisor::background_command(&args.command, args.grace)?;
    command.env("COTERIE_GROUP", &args.group).env("COTERIE_SHARDS", args.shards.to_string());
    command.env("COTERIE_SHARD", shard.index().to_string()).env("COTERIE_SHARD_TOKEN", shard.token().to_string());
    command.stdin(Stdio::null());

    let running = tokio::select! {
        biased;
        () = shard.cancelled() => return Ok(()),
        spawned = supervisors.spawn(shard.index(), command.as_std_mut()) => {
            spawned.map_err(|error| format!("start the command's supervisor: {error}"))?
        }
    };

    tokio::select! {
        biased;
        () = shard.cancelled() => running.signal(Signal::TERM),
        status = running.exited() => {
            return if status == 0 { Ok(()) } else { Err(format!("the command exited with status {status}").into()) };
        }
    }
    running.exited().await;
    Ok(())
}
