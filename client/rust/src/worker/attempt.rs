//! One attempt of a task in a worker: runs the handler, extends the hold meanwhile, and settles the task.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use super::handler::{Handler, HandlerError};
use crate::backoff::Backoff;
use crate::error::{Error, Retry};
use crate::queue::Task;
use crate::retry::RetryPolicy;

/// The time until the first extension, and the shortest between two. A task does not say how long it may be held, so
/// this is a quarter of the shortest hold time.
const EXTEND_INTERVAL_MIN: Duration = Duration::from_millis(250);
/// The longest delay of a requeue that the queue accepts.
const DELAY_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);
/// The longest reason that a dead letter can have.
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
        if let Some(report) = &self.report {
            // The task must be settled even if the callback panics.
            let _ = catch_unwind(AssertUnwindSafe(|| report(task, error)));
        }
    }
}

/// Runs one attempt, until the task is settled or this consumer has lost it.
pub(super) async fn run(task: Task, handler: Handler, failures: FailurePolicy) {
    let reply = tokio::select! {
        biased;
        reply = handler.call(task.clone()) => reply,
        lost = extend_until_lost(&task) => Err(lost.into()),
    };
    let error = match reply {
        Ok(reply) => match settle(|| task.clone().reply(reply.clone())).await {
            Ok(()) => return,
            Err(lost) if is_lost(&lost) => return failures.report(&task, &lost.into()),
            Err(rejected) => HandlerError::permanent(format_args!("the reply was rejected: {rejected}")),
        },
        Err(error) => error,
    };
    failures.report(&task, &error);
    let is_last = error.is_permanent() || failures.retry.is_some_and(|retry| !retry.has_attempts_after(task.attempt()));
    // This is rejected if the task is lost. It is sent anyway, because an overdue task uses credit until it is settled.
    let _ = match failures.retry {
        _ if is_last => settle(|| task.clone().fail(reason(&error))).await,
        Some(retry) => settle(|| task.clone().requeue_after(retry.pause(task.attempt()).min(DELAY_MAX))).await,
        None => settle(|| task.clone().requeue()).await,
    };
}

/// Extends the hold, and returns the rejection once this consumer does not hold the task any more.
async fn extend_until_lost(task: &Task) -> Error {
    let mut interval = EXTEND_INTERVAL_MIN;
    loop {
        tokio::time::sleep(interval).await;
        interval = match task.extend(None).await {
            Ok(until) => (until.remaining() / 3).max(EXTEND_INTERVAL_MIN),
            Err(error) if is_lost(&error) => return error,
            Err(_) => EXTEND_INTERVAL_MIN,
        };
    }
}

fn is_lost(error: &Error) -> bool {
    matches!(error.code(), "task_unknown" | "group_unknown")
}

/// Repeats a settlement through an outage. A second one cannot apply, because each names its attempt.
async fn settle<F: Future<Output = Result<(), Error>>>(send: impl Fn() -> F) -> Result<(), Error> {
    let mut backoff = Backoff::default();
    loop {
        match send().await {
            Err(error) if error.retry() != Retry::Never || error.code() == "expired" => backoff.wait().await,
            settled => return settled,
        }
    }
}

/// Returns the error as a reason that the queue accepts: short, and without control characters.
fn reason(error: &HandlerError) -> String {
    let mut reason = error.to_string().replace(char::is_control, " ");
    reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
    reason
}
