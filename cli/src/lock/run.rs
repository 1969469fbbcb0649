//! `coterie lock run`: a command that runs while this process holds a lock or a share of it.

use std::ffi::OsString;
use std::time::Duration;

use coterie_client::{Client, Error, LockGuard, LossReason, Share};

use crate::lead::program;
use crate::lead::supervised::{self, Interruption};
use crate::lead::supervisor::{self, SupervisorOptions};
use crate::lead::validity::ValidityFile;
use crate::output::log;
use crate::{exit, fence, parse, signals};

pub(super) const HELP: &str = "\
Environment of the command:
  COTERIE_LOCK        the lock's name
  COTERIE_LOCK_TOKEN  the fencing token; unset for a share, which has none. If the whole machine is
                      frozen, the command can outlast the lock.
  COTERIE_FENCE       the same as a fence for `coterie map`: lock/LOCK/TOKEN

Signals reach the command and its descendants as under `coterie lead`. They get SIGKILL if the lock
is lost, `coterie lock run` is frozen until its lease ends, or the command stays stopped. The command
is not started again.

Exit status:
  the command's         the command exited, by itself or in response to a signal
  128 + N               signal N killed the command, or ended the wait. 137 after a lost lock.
  75, or --skip-status  the lock was not granted in time, so the command did not run
  126, 127              the program is not executable, or not found. This is checked before the wait.
  1, 2                  the cluster is unavailable or rejected the request, or the arguments are invalid";

/// Waits for a lock, runs a command, and releases the lock when the command's processes are gone.
///
/// It takes the whole lock, unless --permits or --of ask for a share. Requests are granted in order.
#[derive(clap::Args, Debug)]
pub(super) struct Args {
    /// The lock's name.
    lock: String,
    /// Takes a share of this many permits. Without --of, it is a reader, which excludes only the whole lock.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    permits: Option<u32>,
    /// Uses the lock as a semaphore of this many permits, and takes one or --permits of them.
    #[arg(long, value_name = "PERMITS", value_parser = clap::value_parser!(u32).range(1..))]
    of: Option<u32>,
    /// Skips the command if the lock is not granted within this time. Default: no limit.
    #[arg(long, visible_alias = "wait", value_parser = parse::duration, value_name = "DURATION")]
    timeout: Option<Duration>,
    /// Skips the command unless the lock is granted at once.
    #[arg(long, short, conflicts_with = "timeout")]
    no_wait: bool,
    /// The exit status when the command is skipped.
    #[arg(long, value_name = "STATUS", default_value_t = exit::TEMPORARY_FAILURE)]
    skip_status: u8,
    /// How long the command may take to exit after SIGTERM.
    #[arg(long, default_value = "4s", value_parser = parse::duration, value_name = "DURATION")]
    grace: Duration,
    /// How long the command may be stopped before it is killed and the lock is released: 1s to 1h.
    #[arg(long, default_value = "5s", value_parser = parse::confirm_timeout, value_name = "DURATION")]
    confirm_timeout: Duration,
    /// The command with its arguments.
    #[arg(required = true, last = true)]
    command: Vec<OsString>,
}

/// What this process holds of the lock.
enum Grant {
    Whole(LockGuard),
    Share(Share),
}

impl Grant {
    async fn acquire(client: &Client, partition_group: &str, args: &Args) -> Result<Option<Self>, Error> {
        let wait = if args.no_wait { Duration::ZERO } else { args.timeout.unwrap_or(Duration::MAX) };
        if args.permits.or(args.of).is_none() {
            let lock = client.lock(&args.lock).in_partition_group(partition_group);
            return Ok(lock.acquire_within(wait).await?.map(Self::Whole));
        }
        let semaphore = client.semaphore(&args.lock, args.of.unwrap_or(u32::MAX)).in_partition_group(partition_group);
        Ok(semaphore.acquire_within(args.permits.unwrap_or(1), wait).await?.map(Self::Share))
    }

    fn valid_for(&self) -> Duration {
        match self {
            Self::Whole(guard) => guard.valid_for(),
            Self::Share(share) => share.valid_for(),
        }
    }

    async fn lost(&self) -> LossReason {
        match self {
            Self::Whole(guard) => guard.lost().await,
            Self::Share(share) => share.lost().await,
        }
    }

    async fn release(self) -> Result<(), Error> {
        match self {
            Self::Whole(guard) => guard.release().await,
            Self::Share(share) => share.release().await,
        }
    }
}

/// Runs until the command has exited or is skipped, or a shutdown signal arrives. Returns the exit status.
pub(super) async fn run(client: &Client, partition_group: &str, args: Args) -> anyhow::Result<u8> {
    program::check(&args.command[0])?;
    let (mut shutdown, lock) = (supervised::prepare()?, &args.lock);
    let granted = tokio::select! {
        biased;
        signal = shutdown.next() => return Ok(signals::exit_status(signal.as_raw())),
        granted = Grant::acquire(client, partition_group, &args) => granted?,
    };
    let Some(grant) = granted else {
        log(format_args!("skipped: lock {lock:?} is held"));
        return Ok(args.skip_status);
    };

    let options = SupervisorOptions { grace: args.grace, stopped_max: args.confirm_timeout, is_background: false };
    let mut command = supervisor::command(&args.command, options, ValidityFile::create()?.reserve()?)?;
    let process = command.process.env("COTERIE_LOCK", lock);
    match &grant {
        Grant::Whole(guard) => {
            fence::export(process.env("COTERIE_LOCK_TOKEN", guard.token().to_string()), Some(guard.fence()))
        }
        // They may be set by an outer `coterie lock run`.
        Grant::Share(_) => fence::export(process.env_remove("COTERIE_LOCK_TOKEN"), None),
    }

    let lost = async || {
        log(format_args!("lost lock {lock:?}: {}; killing the command", grant.lost().await));
        Interruption::Lost
    };
    let (status, interruption) = supervised::run(command, || grant.valid_for(), &mut shutdown, lost).await?;

    let is_lost = matches!(interruption, Some(Interruption::Lost)) && grant.valid_for().is_zero();
    // After any other failure, the lock ends with the connection.
    if !is_lost && grant.release().await.is_err_and(|error| error.code() == "token_unknown") {
        log(format_args!(
            "lost lock {lock:?} before its release; the command may have overlapped with the next holder"
        ));
    }
    Ok(status)
}
