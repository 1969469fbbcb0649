//! `coterie queue consume`: prints each task, or runs a command for it.

use std::ffi::OsString;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_client::{Group, HandlerError, Raw, Task};
use rustix::fs::FileType;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{ChildStdin, ChildStdout};
use tokio::sync::{mpsc, oneshot};

use super::QueueName;
use crate::lead::supervisor::{self, SupervisorOptions};
use crate::lead::supervisors::Supervisors;
use crate::lead::{descendants, losses, program};
use crate::output::{self, Format, log};
use crate::signals::{SHUTDOWN, Signals};
use crate::{exit, fence, parse, value};

/// `EX_DATAERR` of sysexits.h: the command's input is wrong, so another attempt cannot succeed.
const BAD_INPUT: u8 = 65;
/// How long the processes that a command leaves behind may take to exit after SIGTERM.
const LEFTOVER_GRACE: Duration = Duration::from_secs(4);
/// The time between two heartbeats of the SDK.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);

const PIPE_LOSES_TASKS: &str = "standard output is a pipe, which loses acknowledged tasks if its reader ends; give a command \
    after `--` to run for each task, or accept the loss with --at-most-once, or of at most so many tasks with --count";

pub(super) const HELP: &str = "\
Environment of the command:
  COTERIE_TASK      the task's ID
  COTERIE_ATTEMPT   the number of this delivery, from 1. A task can start more than once.
  COTERIE_SCHEDULE  the schedule that submitted the task; empty if none did
  COTERIE_DUE_MS    its due time in Unix milliseconds; 0 without a schedule
  COTERIE_SEQUENCE  the task's sequence; empty if it has none
  COTERIE_SEQUENCE_TOKEN
                    a fencing token that rises with every delivery in the sequence; 0 without one
  COTERIE_FENCE     a fence for `coterie map put`: task/GROUP/TASK/ATTEMPT, or
                    sequence/GROUP/QUEUE/SEQUENCE/TOKEN

Exit status of the command:
  0      the task is done, and the command's standard output is its reply
  65     the task becomes a dead letter
  other  the task is delivered again after a growing pause, until its attempts are used up

The task's hold is extended while the command runs. If the task goes to another consumer anyway,
the command and its descendants get SIGKILL. If `consume` is frozen, they get it before the task can
move. A command that stays stopped (SIGSTOP) is killed, and its attempt has failed.

After SIGTERM or Ctrl-C, `consume` begins no new task, and exits with status 0 once its commands
have finished or --grace has passed.";

/// Consumes tasks until Ctrl-C. It runs a command for each, with the payload on standard input.
///
/// Without a command, it prints each payload as a line, and then acknowledges the task. A pipe does not tell whether its
/// reader has handled a line, so printing into one needs `--count` or `--at-most-once`.
#[derive(clap::Args, Debug)]
pub(super) struct Args {
    #[command(flatten)]
    pub(super) name: QueueName,
    /// Exits after this many deliveries.
    #[arg(long, conflicts_with = "concurrency", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Prints into a pipe without a count. The tasks that its reader leaves unhandled are lost.
    #[arg(long, conflicts_with = "command")]
    at_most_once: bool,
    /// How many commands may run at once, 1 to 256.
    #[arg(long, default_value_t = 1, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=256))]
    concurrency: u32,
    /// How long running tasks may take to finish when `consume` stops. They then go to other consumers.
    #[arg(long, default_value = "25s", value_parser = parse::duration, value_name = "DURATION")]
    grace: Duration,
    /// How long `consume` may be frozen, or a command stopped, before a task without a hold time is delivered again: 1s to
    /// 1h. Default: 15s.
    #[arg(long, value_parser = parse::confirm_timeout, value_name = "DURATION")]
    confirm_timeout: Option<Duration>,
    /// The command with its arguments.
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// Runs until a shutdown signal, the last of `--count`, or a failure. Returns the exit status.
pub(super) async fn run(group: Group, args: Args, format: Format) -> anyhow::Result<u8> {
    if let Some(program) = args.command.first() {
        program::check(program)?;
    }
    // A worker waits for a missing sidecar or group, which would hide a wrong address or name.
    group.client().status().await?;
    if let Err(error) = group.term().await
        && error.code() == "group_unknown"
    {
        return Err(error.into());
    }
    if args.command.is_empty() && args.count.is_none() && !args.at_most_once && prints_into_pipe()? {
        return Err(exit::with(exit::USAGE, PIPE_LOSES_TASKS));
    }

    let mut shutdown = Signals::listen(&SHUTDOWN)?;
    descendants::adopt();
    losses::print();

    let (group, supervisors) = (group.with_confirm_timeout(args.confirm_timeout), Supervisors::start()?);
    let confirm_timeout = args.confirm_timeout.unwrap_or(supervisor::WORKER_CONFIRM_TIMEOUT);

    // Each delivery reports its end here, with the error if standard output has failed.
    let (handled, mut deliveries) = mpsc::unbounded_channel();
    let command: Arc<[OsString]> = args.command.into();
    let printer = Printer::start(format);
    let handler = move |_: Bytes, task: Task| {
        let (command, handled, printer) = (command.clone(), handled.clone(), printer.clone());
        let supervisors = supervisors.clone();
        async move {
            let (reply, printed) = if command.is_empty() {
                let printed = printer.print(task).await;
                (printed.as_ref().map(|()| Bytes::new()).map_err(|error| error.to_string().into()), printed)
            } else {
                (execute(&supervisors, &command, &task, confirm_timeout).await, Ok(()))
            };
            // The receiver outlives the worker.
            let _ = handled.send(printed);
            reply
        }
    };
    let mut printed = Ok(());
    let stop = async {
        let mut left = args.count.unwrap_or(u64::MAX);
        while left > 0 && printed.is_ok() {
            tokio::select! {
                _ = shutdown.next() => return,
                Some(delivery) = deliveries.recv() => (left, printed) = (left - 1, delivery),
            }
        }
    };
    let worker = group.worker().handle_with(args.name.queue, args.concurrency, Raw, handler).grace(args.grace);
    let worker =
        worker.on_error(|task, error| log(format_args!("task {}, attempt {}: {error}", task.id(), task.attempt())));
    worker.run_until(stop).await?;
    printed?;
    Ok(0)
}

/// Some shells and runtimes connect their processes with sockets.
fn prints_into_pipe() -> io::Result<bool> {
    let kind = FileType::from_raw_mode(rustix::fs::fstat(io::stdout())?.st_mode);
    Ok(matches!(kind, FileType::Fifo | FileType::Socket))
}

/// Prints tasks in order on a thread of its own, so that a reader that stalls blocks neither signals nor extensions.
#[derive(Clone)]
struct Printer(mpsc::UnboundedSender<(Task, oneshot::Sender<io::Result<()>>)>);

impl Printer {
    fn start(format: Format) -> Self {
        let (sender, mut tasks) = mpsc::unbounded_channel::<(Task, oneshot::Sender<_>)>();
        // Not `spawn_blocking`, because the runtime would wait for it at the exit.
        std::thread::spawn(move || {
            while let Some((task, printed)) = tasks.blocking_recv() {
                // The handler is cancelled if its task has gone to another consumer.
                if !printed.is_closed() {
                    let _ = printed.send(print(&task, format));
                }
            }
        });
        Self(sender)
    }

    async fn print(&self, task: Task) -> io::Result<()> {
        let (printed, result) = oneshot::channel();
        // If the thread has ended, the result says so.
        let _ = self.0.send((task, printed));
        result.await.map_err(io::Error::other)?
    }
}

fn print(task: &Task, format: Format) -> io::Result<()> {
    if format == Format::Text {
        return output::raw_line(task.value());
    }
    let json = json!({
        "task": task.id().to_string(), "attempt": task.attempt(), "schedule": task.schedule().unwrap_or_default(),
        "due_ms": value::unix_ms(task.due()), "sequence": task.sequence().unwrap_or_default(),
        "sequence_token": task.sequence_token().unwrap_or_default().to_string(),
    });
    format.event("", &value::with_value(json, task.value()))
}

/// Runs the command for one task, and returns its output.
async fn execute(
    supervisors: &Supervisors,
    command: &[OsString],
    task: &Task,
    confirm_timeout: Duration,
) -> Result<Bytes, HandlerError> {
    let silence_max = task.hold().unwrap_or(confirm_timeout);
    let options = SupervisorOptions { grace: LEFTOVER_GRACE, stopped_max: silence_max, is_background: false };
    let mut command = supervisors.command(command, options)?;
    let process = command.process.stdin(Stdio::piped()).stdout(Stdio::piped());
    process.env("COTERIE_TASK", task.id().to_string()).env("COTERIE_ATTEMPT", task.attempt().to_string());
    process
        .env("COTERIE_SCHEDULE", task.schedule().unwrap_or_default())
        .env("COTERIE_DUE_MS", value::unix_ms(task.due()))
        .env("COTERIE_SEQUENCE", task.sequence().unwrap_or_default())
        .env("COTERIE_SEQUENCE_TOKEN", task.sequence_token().unwrap_or_default().to_string());
    fence::export(process, Some(task.fence()));

    // A heartbeat extends a hold only once a quarter of it has passed.
    let valid_for = || (silence_max * 3 / 4).saturating_sub(HEARTBEAT_INTERVAL);
    let mut running = supervisors.spawn(command, &valid_for).await?;
    let (input, output) = running.child.stdin.take().zip(running.child.stdout.take()).expect("both are piped");
    let (mut input, mut output) = (ChildStdin::from_std(input)?, ChildStdout::from_std(output)?);

    // A command need not read its input.
    let write = async move { input.write_all(task.value()).await.unwrap_or_default() };
    let read = async {
        let mut reply = Vec::new();
        (&mut output).take(value::BYTES_MAX as u64).read_to_end(&mut reply).await?;
        let excess = tokio::io::copy(&mut output, &mut tokio::io::sink()).await?;
        Ok::<_, io::Error>((reply, excess))
    };
    let ((), read, status) = tokio::join!(write, read, running.exited());

    let ((reply, excess), status) = (read?, status?);
    match status {
        0 if excess == 0 => Ok(reply.into()),
        0 => Err(HandlerError::permanent("the command printed more than 1 MiB, which is the limit of a reply")),
        BAD_INPUT => Err(HandlerError::permanent(format_args!("the command exited with status {BAD_INPUT}"))),
        _ => Err(format!("the command exited with status {status}").into()),
    }
}
