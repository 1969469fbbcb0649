//! `coterie queue`: the tree of its commands, and the arguments that they share.

use std::time::Duration;

use coterie_client::{Client, Queue, QueueConfig, SubmitOptions};

use crate::output::Format;
use crate::{list, parse};

mod backlog;
mod consume;
mod schedule;
mod submit;

/// Submits, consumes and inspects the tasks of a queue, and sets its schedules.
///
/// A queue belongs to a group, which must exist: `coterie group GROUP --create`.
#[derive(clap::Args, Debug)]
pub struct Args {
    /// The partition group. Default: the cluster's, and all for a list of queues.
    #[arg(long, global = true)]
    partition_group: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand, Debug)]
enum Command {
    #[command(after_long_help = "Example:\n  $ coterie queue submit workers mail 'to: ada' --delay 5m")]
    Submit(submit::Submit),
    Wait(submit::Wait),
    #[command(after_long_help = consume::HELP)]
    Consume(consume::Args),
    /// Shows how many tasks and consumers a queue has, and how many of its sequences are halted.
    #[command(after_long_help = "Example:\n  $ coterie queue get workers mail")]
    Get(QueueName),
    /// Changes the settings of a queue, and then shows it.
    #[command(after_long_help = "Example:\n  $ coterie queue configure workers mail --halt-on-dead-letter=false")]
    Configure {
        #[command(flatten)]
        name: QueueName,
        /// Whether a dead letter halts its sequence, until it is redriven in its place or purged. A new queue has it
        /// on, and `false` lets all sequences continue.
        #[arg(long, required = true, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true)]
        #[arg(default_missing_value = "true", value_name = "BOOL")]
        halt_on_dead_letter: bool,
    },
    /// Lists queues with their backlogs.
    #[command(visible_alias = "ls", after_long_help = "Example:\n  $ coterie queue list workers")]
    List {
        /// Lists only the queues of this group. Default: all.
        group: Option<String>,
        /// Lists only names that start with this prefix.
        #[arg(long)]
        prefix: Option<String>,
    },
    /// Lists the tasks that are ready, delayed, or blocked by an earlier task of their sequence.
    #[command(after_long_help = "Example:\n  $ coterie queue waiting workers mail")]
    Waiting(QueueName),
    /// Cancels tasks that are ready, delayed or blocked.
    #[command(after_long_help = "Example:\n  $ coterie queue cancel workers mail --all")]
    Cancel(backlog::Selection),
    /// Lists the dead letters with their reasons.
    #[command(after_long_help = "Example:\n  $ coterie queue dead workers mail")]
    Dead(QueueName),
    /// Returns dead letters to the queue, with their full number of attempts.
    #[command(after_long_help = "Example:\n  $ coterie queue redrive workers mail --all")]
    Redrive(backlog::Selection),
    /// Deletes dead letters. `cancel` deletes waiting tasks.
    #[command(after_long_help = "Example:\n  $ coterie queue purge workers mail --all")]
    Purge(backlog::Selection),
    /// Sets, lists and deletes schedules, which submit a task at each due time.
    #[command(subcommand, alias = "schedules")]
    Schedule(schedule::Command),
}

/// The address of a queue.
#[derive(clap::Args, Debug)]
struct QueueName {
    /// The group's name.
    group: String,
    /// The queue's name.
    queue: String,
}

/// The options that a submitted and a scheduled task share.
#[derive(clap::Args, Debug)]
struct TaskOptions {
    /// How often a task may start before it becomes a dead letter, 1 to 1,000. Default: 5, and 70 in a sequence.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    max_attempts: Option<u32>,
    /// Tasks with a higher priority, up to 255, are delivered first.
    #[arg(long, default_value_t = 0)]
    priority: u8,
    /// How long a task may wait for a consumer before it becomes a dead letter. Default: no limit.
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    retention: Option<Duration>,
    /// How long a consumer may hold a task without extending it, at least 1s. Default: no limit.
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    hold: Option<Duration>,
}

impl From<TaskOptions> for SubmitOptions {
    fn from(TaskOptions { max_attempts, priority, retention, hold }: TaskOptions) -> Self {
        Self { max_attempts, priority, retention, hold, ..Self::default() }
    }
}

/// Runs `coterie queue`, and returns the exit status.
pub async fn run(client: &Client, Args { partition_group, command }: Args, format: Format) -> anyhow::Result<u8> {
    let group =
        |name: &QueueName| client.group(&name.group).in_partition_group(partition_group.as_deref().unwrap_or_default());
    let open = |name: &QueueName| -> Queue { group(name).queue(&name.queue) };
    match command {
        Command::Submit(args) => submit::submit(open(&args.name), args, format).await?,
        Command::Wait(args) => {
            // The wait outlasts a missing sidecar, which would hide a wrong address.
            client.status().await?;
            submit::wait(&open(&args.name).submitted(args.task), args.timeout, format).await?;
        }
        Command::Consume(args) => return consume::run(group(&args.name), args, format).await,
        Command::Get(name) => show(&open(&name), format).await?,
        Command::Configure { name, halt_on_dead_letter } => {
            open(&name).configure(QueueConfig::default().halt_on_dead_letter(halt_on_dead_letter)).await?;
            show(&open(&name), format).await?;
        }
        Command::List { group, prefix } => {
            list::queues(client, group, list::Args { partition_group, prefix }, format).await?
        }
        Command::Waiting(name) => backlog::waiting(open(&name), format).await?,
        Command::Cancel(tasks) => backlog::cancel(open(&tasks.name), tasks.task, format).await?,
        Command::Dead(name) => backlog::dead(open(&name), format).await?,
        Command::Redrive(tasks) => backlog::redrive(open(&tasks.name), tasks.task, format).await?,
        Command::Purge(tasks) => backlog::purge(open(&tasks.name), tasks.task, format).await?,
        Command::Schedule(command) => schedule::run(open, command, format).await?,
    }
    Ok(0)
}

async fn show(queue: &Queue, format: Format) -> anyhow::Result<()> {
    let summary = queue.summary().await?;
    let mut header = vec!["NAME", "GROUP", "READY", "DELAYED", "HELD", "DEAD", "CONSUMERS", "BLOCKED"];
    header.extend(summary.halt_on_dead_letter.then_some(list::HALTED_SEQUENCES));

    let item = list::queue(&summary);
    Ok(format.result(list::render(&header, std::slice::from_ref(&item)), &item)?)
}
