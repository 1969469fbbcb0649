//! One attempt of a task in a worker: starts the task, runs the handler, and settles the task.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::handler::{Handler, HandlerError};
use super::heartbeat::Heartbeat;
use crate::backoff::repeat;
use crate::error::Error;
use crate::queue::Task;
use crate::released;
use crate::retry::RetryPolicy;

/// The longest reason with which a task can be failed.
const REASON_BYTES_MAX: usize = 253;

type Report = dyn Fn(&Task, &HandlerError) + Send + Sync;

/// What a worker does when an attempt fails.
#[derive(Clone, Default)]
pub(super) struct FailurePolicy {
    pub(super) retry: Option<RetryPolicy>,
    pub(super) report: Option<Arc<Report>>,
}

impl FailurePolicy {
    fn report(&self, task: &Task, error: &HandlerError) {
        log(task, error, "task attempt failed");
        if let Some(report) = &self.report {
            // The task must be settled even if the callback panics.
            let _ = catch_unwind(AssertUnwindSafe(|| report(task, error)));
        }
    }

    /// Requeues a task whose attempt has failed, or makes it a dead letter.
    async fn settle(&self, task: Task, error: &HandlerError) -> Result<(), Error> {
        match self.retry {
            _ if error.is_permanent() => task.fail(reason(error)).await,
            Some(policy) if task.is_from_older_release() => released::retry_or_fail(task, policy, reason(error)).await,
            policy => task.requeue_under(policy, error.to_string()).await,
        }
    }
}

/// A task that was delivered to a worker.
pub(super) struct Delivery {
    pub(super) task: Task,
    /// Cancelled when the stream that delivered the task has ended. The task then goes to another consumer.
    pub(super) disconnected: CancellationToken,
}

/// Runs one attempt, until the task is settled or the consumer's stream has ended.
pub(super) async fn run(delivery: Delivery, handler: Handler, heartbeat: Heartbeat, failures: FailurePolicy) {
    let Delivery { mut task, disconnected } = delivery;
    if let Some(policy) = failures.retry {
        task.limit_attempts(policy);
    }

    let started = tokio::select! {
        biased;
        () = disconnected.cancelled() => return,
        started = repeat(|| task.start()) => started,
    };
    if let Err(error) = started {
        log(&task, &error, "task start failed, skipping the handler");
        return give_back(&task, || task.clone().requeue()).await;
    }

    let reply = tokio::select! {
        biased;
        reply = handler.call(task.clone()) => reply,
        () = disconnected.cancelled() => return failures.report(&task, &lost("the consumer's stream has ended")),
        () = keep_until_lost(&task, &heartbeat) => Err(lost("this consumer has lost the task or cannot confirm it")),
    };
    let error = match reply {
        Ok(reply) => match repeat(|| task.clone().reply(reply.clone())).await {
            Ok(()) => return,
            Err(error) if error.is_task_lost() => return failures.report(&task, &error.into()),
            Err(rejected) => HandlerError::permanent(format_args!("the reply was rejected: {rejected}")),
        },
        Err(error) => error,
    };

    failures.report(&task, &error);
    give_back(&task, || failures.settle(task.clone(), &error)).await;
}

/// Keeps the task's hold, and returns once this consumer has lost it anyway.
async fn keep_until_lost(task: &Task, heartbeat: &Heartbeat) {
    match task.is_from_older_release() {
        true => released::extend_until_lost(task).await,
        false => heartbeat.until_lost(task).await,
    }
}

/// Settles a task that is not done. A lost task needs that too, because it uses credit until then.
async fn give_back<F: Future<Output = Result<(), Error>>>(task: &Task, send: impl Fn() -> F) {
    if let Err(error) = repeat(send).await
        && !error.is_task_lost()
    {
        log(task, &error, "task settlement failed");
    }
}

fn lost(cause: &str) -> HandlerError {
    Error::rejected("task_unknown", format!("{cause}, so the handler was cancelled")).into()
}

fn log(task: &Task, error: &impl std::fmt::Display, event: &str) {
    let (group, queue) = (task.group().name(), task.queue());
    tracing::warn!(group, queue, task = task.id(), attempt = task.attempt(), %error, "{event}");
}

/// Returns the error as a reason with which a task can be failed: short, and without control characters.
fn reason(error: &HandlerError) -> String {
    let mut reason = error.to_string().replace(char::is_control, " ");
    reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
    reason
}
