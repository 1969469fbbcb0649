//! Lets a producer wait for the result of its task.

use coterie_core::command::{Query, QueryResult, TaskResult, TaskStatus};
use coterie_core::{ErrorCode, Rejection, TaskId};
use coterie_replication::ReadKind;
use tokio::sync::oneshot;

use super::{QueueAddress, Tasks};
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;

/// A wait for a result keeps this fraction of its time to read the status of an unfinished task.
const STATUS_READ_DIVISOR: u32 = 10;

impl Tasks {
    /// Returns the status of an existing task once it is settled, or shortly before the deadline.
    ///
    /// # Errors
    /// `task_unknown`; any rejection from the partition.
    pub async fn wait(
        &self,
        address: &QueueAddress,
        task: TaskId,
        deadline: Deadline,
    ) -> Result<TaskStatus, Rejection> {
        let left = deadline.remaining(&self.0.env);
        let timeout = left - left / STATUS_READ_DIVISOR;
        let until = Deadline::after_ms(&self.0.env, u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
        let mut has_missed = false;
        loop {
            let (notify, waiting) = oneshot::channel();
            let (ended, is_complete) = self.with_feed(address, task.revision(), |feed| {
                let ended = feed.result_of(task);
                let is_complete = ended.is_none() && task > feed.complete_after;
                let ended = ended.filter(is_final);
                if ended.is_none() {
                    feed.waiting.entry(task).or_default().push(notify);
                }
                (ended, is_complete)
            });
            if let Some(result) = ended {
                return Ok(TaskStatus::Settled(result));
            }
            if has_missed || !is_complete {
                let status = Box::pin(self.status(address, task, deadline)).await?;
                if matches!(status, TaskStatus::Settled(_)) {
                    return Ok(status);
                }
            }
            match tokio::time::timeout(until.remaining(&self.0.env), waiting).await {
                Ok(Ok(result)) => return Ok(TaskStatus::Settled(result)),
                Ok(Err(_)) if !until.passed(&self.0.env) => has_missed = true,
                Ok(Err(_)) | Err(_) => {
                    self.mark_awaited(address, task);
                    return Box::pin(self.status(address, task, deadline)).await;
                }
            }
        }
    }

    /// Returns the status of a task.
    ///
    /// # Errors
    /// `task_unknown`; any rejection from the partition.
    pub async fn status(
        &self,
        address: &QueueAddress,
        task: TaskId,
        deadline: Deadline,
    ) -> Result<TaskStatus, Rejection> {
        // The partition may have dropped the result for lack of capacity.
        let mut ended = self.feeds().get(address).and_then(|feed| feed.result_of(task));
        if let Some(result) = ended.take_if(|result| is_final(result)) {
            return Ok(TaskStatus::Settled(result));
        }
        let query = Query::Task { queue: address.queue.clone(), task };
        match self.0.router.read(&address.partition, query, ReadKind::Linearizable, deadline).await?.answer {
            QueryResult::Task(TaskStatus::Unknown) => ended.map(TaskStatus::Settled).ok_or_else(|| unknown(task)),
            QueryResult::Task(status) => Ok(status),
            _ => Err(unexpected_reply("reading a task")),
        }
    }
}

/// Returns whether a result is final. A failed task may be redriven.
fn is_final(result: &TaskResult) -> bool {
    !matches!(result, TaskResult::Failed(_))
}

/// Returns `task_unknown` for a producer that waits for a result.
fn unknown(task: TaskId) -> Rejection {
    let message = format!("task: there is no {task}, or its result was dropped, or its producer did not ask for one");
    Rejection::new(ErrorCode::TaskUnknown, message)
}
