//! `coterie queue schedule`.

use std::ffi::OsString;
use std::time::Duration;

use coterie_client::{Missed, Queue, Schedule, ScheduleOptions};
use coterie_core::limits::INTERVAL_MS_MIN;
use serde_json::{Value, json};

use super::{QueueName, TaskOptions};
use crate::output::Format;
use crate::table::table;
use crate::{exit, parse, value};

const EXAMPLE: &str =
    "Example:\n  $ coterie queue schedule set workers reports nightly --cron '30 2 * * *' --time-zone Europe/Berlin";

#[derive(clap::Subcommand, Debug)]
pub(super) enum Command {
    #[command(after_long_help = EXAMPLE)]
    Set(Box<Set>),
    /// Lists the schedules of a queue.
    #[command(visible_alias = "ls", after_long_help = "Example:\n  $ coterie queue schedule list workers reports")]
    List(QueueName),
    /// Deletes a schedule, or exits with status 3. The tasks that it has submitted stay.
    #[command(after_long_help = "Example:\n  $ coterie queue schedule delete workers reports nightly")]
    Delete {
        #[command(flatten)]
        name: QueueName,
        /// The schedule's name.
        schedule: String,
    },
}

/// Creates or replaces a schedule. Setting it again with the same times neither repeats nor skips a due time.
#[derive(clap::Args, Debug)]
#[command(group(clap::ArgGroup::new("times").required(true)))]
pub(super) struct Set {
    #[command(flatten)]
    name: QueueName,
    /// The schedule's name.
    schedule: String,
    /// The payload of each task, or `-` for standard input. Default: empty.
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Minute, hour, day, month and weekday, or a name such as `@daily`. With six fields, the first is the second.
    #[arg(long, group = "times", value_name = "EXPRESSION")]
    cron: Option<String>,
    /// The IANA time zone of --cron. Default: UTC.
    #[arg(long, conflicts_with = "every", value_name = "ZONE")]
    time_zone: Option<String>,
    /// Due at each multiple of this interval in Unix time.
    #[arg(long, group = "times", value_parser = parse::duration, value_name = "DURATION")]
    every: Option<Duration>,
    /// How many tasks to submit for all due times of an outage.
    #[arg(long, value_parser = ["one", "none"], ignore_case = true, default_value = "one")]
    missed: String,
    /// How late a task may be before the delay counts as an outage. Default: until the next due time, at most 1m.
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    grace: Option<Duration>,
    /// Skips a due time while an earlier task of this schedule waits or is held.
    #[arg(long)]
    forbid_overlap: bool,
    #[command(flatten)]
    options: TaskOptions,
}

pub(super) async fn run(open: impl Fn(&QueueName) -> Queue, command: Command, format: Format) -> anyhow::Result<()> {
    match command {
        Command::Set(args) => {
            let Set { name, schedule, value, cron, time_zone, every, missed, grace, forbid_overlap, options: task } =
                *args;
            let every = value::at_least("--every", every, INTERVAL_MS_MIN)?;
            let mut options =
                every.map_or_else(|| ScheduleOptions::cron(cron.unwrap_or_default()), ScheduleOptions::every);
            (options.time_zone, options.grace, options.forbid_overlap) = (time_zone, grace, forbid_overlap);
            options.missed = if missed.eq_ignore_ascii_case("none") { Missed::None } else { Missed::One };
            let value = value::read(Some(value.unwrap_or_default()))?;
            let schedule = open(&name).with_options(task.into()).set_schedule(&schedule, options, value).await?;
            format.result(render(std::slice::from_ref(&schedule)), &json(&schedule))?;
        }
        Command::List(name) => {
            let schedules = open(&name).schedules().await?;
            format.result(render(&schedules), &schedules.iter().map(json).collect())?;
        }
        Command::Delete { name, schedule } => {
            if !open(&name).delete_schedule(&schedule).await? {
                return Err(exit::with(exit::NOT_FOUND, format!("{} has no schedule `{schedule}`", name.queue)));
            }
            format.result(format_args!("deleted {schedule}"), &json!({"deleted": true}))?;
        }
    }
    Ok(())
}

fn render(schedules: &[Schedule]) -> String {
    let mut table = table(&["NAME", "DUE", "NEXT", "LAST", "VALUE"]);
    for Schedule { name, options, value, next_due, last_due, .. } in schedules {
        let due = match (options.interval, &options.cron) {
            (Some(interval), _) => format!("every {}", value::duration(interval)),
            (None, cron) => {
                format!("{} ({})", cron.as_deref().unwrap_or_default(), options.time_zone.as_deref().unwrap_or("UTC"))
            }
        };
        let due = if options.forbid_overlap { due + ", no overlap" } else { due };
        table.add_row([name.clone(), due, value::time(*next_due), value::time(*last_due), value::cell(value)]);
    }
    table.trim_fmt()
}

fn json(Schedule { name, options, value, task_options: task, next_due, last_due, last_task, .. }: &Schedule) -> Value {
    let schedule = json!({
        "name": name, "cron": options.cron.as_deref().unwrap_or_default(),
        "time_zone": options.time_zone.as_deref().unwrap_or_default(), "interval_ms": value::ms(options.interval),
        "missed": if options.missed == Missed::None { "none" } else { "one" }, "grace_ms": value::ms(options.grace),
        "max_attempts": task.max_attempts, "priority": task.priority, "retention_ms": value::ms(task.retention),
        "hold_ms": value::ms(task.hold), "next_due_ms": value::unix_ms(*next_due),
        "last_due_ms": value::unix_ms(*last_due), "last_task": last_task.unwrap_or_default().to_string(),
        "forbid_overlap": options.forbid_overlap,
    });
    value::with_value(schedule, value)
}
