//! `coterie queue waiting`, `cancel`, `dead`, `redrive` and `purge`.

use coterie_client::Queue;
use serde_json::{Value, json};

use super::QueueName;
use crate::output::Format;
use crate::table::{Table, or_dash, table};
use crate::{exit, value};

/// One task of a queue, or all.
#[derive(clap::Args, Debug)]
pub(super) struct Selection {
    #[command(flatten)]
    pub(super) name: QueueName,
    /// The task's ID. Exits with status 3 if there is no such task in this state.
    #[arg(required_unless_present = "all", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) task: Option<u64>,
    /// Selects all such tasks.
    #[arg(long, conflicts_with = "task")]
    all: bool,
}

pub(super) async fn waiting(queue: Queue, format: Format) -> anyhow::Result<()> {
    let mut table = table(&["TASK", "STATUS", "PRIORITY", "ATTEMPTS", "SUBMITTED", "SEQUENCE", "VALUE"]);
    let (mut tasks, mut items) = (queue.waiting_tasks(), Vec::new());
    while let Some(task) = tasks.next().await.transpose()? {
        let (id, status) = (task.id.to_string(), if task.delayed { "delayed" } else { "ready" });
        let sequence = task.sequence.unwrap_or_default();
        let item = json!({
            "task": id, "status": status, "priority": task.priority, "attempts": task.attempts,
            "member": task.member.unwrap_or_default().to_string(), "submitted_ms": value::unix_ms(Some(task.submitted)),
            "sequence": sequence, "blocked": task.blocked,
        });
        items.push(value::with_value(item, &task.value));
        let (priority, attempts) = (task.priority.to_string(), task.attempts.to_string());
        table.add_row([
            id,
            if task.blocked { "blocked" } else { status }.to_owned(),
            priority,
            attempts,
            value::time(Some(task.submitted)),
            or_dash(&sequence).to_owned(),
            value::cell(&task.value),
        ]);
    }
    Ok(format.result(render(table, &items), &items.into())?)
}

/// Leaves out the column of sequences if no task has a sequence.
fn render(mut table: Table, items: &[Value]) -> String {
    if items.iter().all(|item| item["sequence"] == "") {
        table.hide_column("SEQUENCE");
    }
    table.trim_fmt()
}

pub(super) async fn dead(queue: Queue, format: Format) -> anyhow::Result<()> {
    let mut table = table(&["TASK", "ATTEMPTS", "REASON", "SEQUENCE", "VALUE"]);
    let (mut letters, mut items) = (queue.dead_letters(), Vec::new());
    while let Some(letter) = letters.next().await.transpose()? {
        let (id, member) = (letter.id.to_string(), letter.member.unwrap_or_default().to_string());
        let (sequence, halts_sequence) = (letter.sequence.unwrap_or_default(), letter.halts_sequence);
        let item = json!({
            "task": id, "attempts": letter.attempts, "reason": letter.reason, "member": member, "sequence": sequence,
            "halts_sequence": halts_sequence,
        });
        items.push(value::with_value(item, &letter.value));
        let sequence = if halts_sequence { format!("{sequence} (halted)") } else { or_dash(&sequence).to_owned() };
        table.add_row([id, letter.attempts.to_string(), letter.reason, sequence, value::cell(&letter.value)]);
    }
    Ok(format.result(render(table, &items), &items.into())?)
}

pub(super) async fn cancel(queue: Queue, task: Option<u64>, format: Format) -> anyhow::Result<()> {
    let count = match task {
        Some(task) => queue.cancel(task).await.map(u64::from),
        None => queue.purge_waiting().await,
    };
    print_count("cancelled", "waiting task", task, count?, format)
}

pub(super) async fn redrive(queue: Queue, task: Option<u64>, format: Format) -> anyhow::Result<()> {
    let count = match task {
        Some(task) => queue.redrive(task).await,
        None => queue.redrive_all().await,
    };
    print_count("redrove", "dead letter", task, count?, format)
}

pub(super) async fn purge(queue: Queue, task: Option<u64>, format: Format) -> anyhow::Result<()> {
    let count = match task {
        Some(task) => queue.purge(task).await,
        None => queue.purge_all().await,
    };
    print_count("purged", "dead letter", task, count?, format)
}

/// Prints how many tasks a call has changed.
fn print_count(verb: &str, noun: &str, task: Option<u64>, count: u64, format: Format) -> anyhow::Result<()> {
    if let Some(task) = task.filter(|_| count == 0) {
        return Err(exit::with(exit::NOT_FOUND, format!("there is no {noun} {task}")));
    }
    let plural = if count == 1 { "" } else { "s" };
    Ok(format.result(format_args!("{verb} {count} {noun}{plural}"), &json!({"count": count.to_string()}))?)
}
