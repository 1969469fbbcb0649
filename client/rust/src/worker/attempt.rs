//! One attempt of a task in a worker: starts the task, runs the handler, and settles the task.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::handler::{Handler, HandlerError};
use super::heartbeat::Heartbeat;
use crate::backoff::repeat;
use crate::error::{Error, panic_message};
use crate::loss::{self, LOSS_LOG_TARGET};
use crate::queue::Task;
use crate::retry::RetryPolicy;
use crate::supervisor::{RunOutcome, Scope};

type Report = dyn Fn(&Task, &HandlerError) + Send + Sync;

/// What a worker does when an attempt fails.
#[derive(Clone, Default)]
pub(super) struct FailurePolicy {
    pub(super) retry: Option<RetryPolicy>,
    pub(super) report: Option<Arc<Report>>,
}

impl FailurePolicy {
    fn report(&self, task: &Task, error: &HandlerError) {
        if let Some(report) = &self.report {
            // The task must be settled even if the callback panics.
            let _ = catch_unwind(AssertUnwindSafe(|| report(task, error)));
        }
    }

    /// Requeues a task whose attempt has failed, or makes it a dead letter.
    async fn settle(&self, task: Task, error: &HandlerError) -> Result<(), Error> {
        match error.is_permanent() {
            true => task.fail(error.short_reason()).await,
            false => task.requeue_under(self.retry, error.to_string()).await,
        }
    }
}

/// A task that was delivered to a worker.
pub(super) struct Delivery {
    pub(super) task: Task,
    /// Cancelled when the stream that delivered the task has ended. The task then goes to another consumer.
    pub(super) disconnected: CancellationToken,
}

/// Runs one attempt as `run`, until the task is settled or the consumer's stream has ended. Returns the run if it hangs.
pub(super) async fn run(
    delivery: Delivery,
    run: Scope,
    handler: Handler,
    heartbeat: Heartbeat,
    failures: FailurePolicy,
) -> Option<Scope> {
    let Delivery { mut task, disconnected } = delivery;
    if let Some(policy) = failures.retry {
        task.limit_attempts(policy);
    }

    // The heartbeats also cover a start and a settlement that wait for an election.
    let mut beats = heartbeat.subscribe();
    if let Err(error) = disconnected.run_until_cancelled(repeat(|| task.start())).await? {
        log(&task, &error, "task start failed, skipping the handler");
        give_back(&task, || task.clone().requeue()).await;
        return None;
    }

    // The handler has a task of its own, so that its loss is noticed while it blocks.
    let handling = handler.call(task.clone());
    let reply = tokio::select! {
        biased;
        outcome = tokio::spawn(run.clone().supervise(|| true, || handling)) => match outcome.ok()? {
            RunOutcome::Returned(reply) => reply.map_err(|error| failed(&task, error)),
            RunOutcome::Panicked(panic) => {
                Err(failed(&task, format!("the handler panicked: {}", panic_message(&*panic)).into()))
            }
            RunOutcome::Dropped => return None,
        },
        cause = beats.until_lost(&task, &disconnected) => Err(lost(&task, &cause)),
    };

    let hangs = !run.shut_down().await;
    if hangs {
        tracing::warn!(target: LOSS_LOG_TARGET, queue = task.queue(), task = task.id(), "cancelled work has not returned");
    }

    if let Err(error) = complete(&task, reply).await {
        failures.report(&task, &error);
        if !disconnected.is_cancelled() {
            give_back(&task, || failures.settle(task.clone(), &error)).await;
        }
    }
    hangs.then_some(run)
}

/// Sends the handler's reply, if it has one.
async fn complete(task: &Task, reply: Result<Bytes, HandlerError>) -> Result<(), HandlerError> {
    let reply = reply?;
    repeat(|| task.clone().reply(reply.clone())).await.map_err(|error| match error.is_task_lost() {
        true => lost(task, loss::HOLD_ENDED),
        false => failed(task, HandlerError::permanent(format_args!("the reply was rejected: {error}"))),
    })
}

/// Settles a task that is not done. A lost task needs that too, because it uses credit until then.
async fn give_back<F: Future<Output = Result<(), Error>>>(task: &Task, send: impl Fn() -> F) {
    if let Err(error) = repeat(send).await
        && !error.is_task_lost()
    {
        log(task, &error, "task settlement failed");
    }
}

/// Logs a loss, and returns it as the attempt's error.
fn lost(task: &Task, cause: &str) -> HandlerError {
    tracing::warn!(target: LOSS_LOG_TARGET, queue = task.queue(), task = task.id(), cause, "task lost");
    Error::rejected("task_unknown", format!("{cause}, so the task is lost")).into()
}

/// Logs the attempt's error, and returns it.
fn failed(task: &Task, error: HandlerError) -> HandlerError {
    log(task, &error, "task attempt failed");
    error
}

fn log(task: &Task, error: &impl std::fmt::Display, event: &str) {
    let (group, queue) = (task.group().name(), task.queue());
    tracing::warn!(group, queue, task = task.id(), attempt = task.attempt(), error = error.to_string(), "{event}");
}
