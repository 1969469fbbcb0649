//! Retries a task after its handler has failed, and keeps that error for its dead letter.

use super::Queue;
use crate::command::AttemptError;
use crate::ids::{ConsumerId, QueueId, TaskId};
use crate::limits::NAME_BYTES_MAX;
use crate::machine::context::ApplyContext;

/// The odd multiplier of Fibonacci hashing, which spreads consecutive revisions.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

impl Queue {
    /// Requeues a held task by its retry policy, or makes it a dead letter if that was its last attempt.
    pub(super) fn retry_after_error(
        &mut self,
        context: &mut ApplyContext,
        id: &QueueId,
        task_id: TaskId,
        by: ConsumerId,
        AttemptError { reason, retry }: &AttemptError,
    ) {
        let task = self.tasks.get(&task_id).expect("the task is held");
        let used = task.attempts_used();
        let is_last = used >= task.attempts_max || retry.is_some_and(|retry| (1..=used).contains(&retry.attempts_max));
        if is_last {
            self.unassign(context, task_id);
            let reason = if reason.is_empty() { self.out_of_attempts_reason(task_id) } else { reason.clone() };
            return self.dead_letter(context, id, task_id, reason);
        }

        let chance = context.revision.0.wrapping_mul(GOLDEN_RATIO) >> 8;
        let pause_ms = retry.map_or_else(|| task.backoff_ms(), |retry| retry.pause_ms(used, chance));
        if !reason.is_empty() {
            self.forget_last_error(task_id);
            self.bytes += reason.len();
            self.last_errors.insert(task_id, reason.clone());
        }
        self.requeue(context, id, task_id, by, pause_ms);
    }

    /// Returns the reason of a dead letter that no handler has failed in its last attempt.
    pub(super) fn with_last_error(&self, task_id: TaskId, cause: &str) -> String {
        let Some(error) = self.last_errors.get(&task_id) else { return cause.to_owned() };
        let mut reason = format!("{cause}; last error: {error}");
        reason.truncate(reason.floor_char_boundary(NAME_BYTES_MAX));
        reason
    }

    pub(super) fn forget_last_error(&mut self, task_id: TaskId) {
        self.bytes -= self.last_errors.remove(&task_id).map_or(0, |error| error.len());
    }

    /// Restores the next last error of a snapshot. Returns `None` if there is no such task, or it is out of order.
    pub(in crate::machine) fn restore_last_error(&mut self, task_id: TaskId, error: String) -> Option<()> {
        self.bytes += error.len();
        (self.tasks.contains_key(&task_id) && self.last_errors.push(task_id, error)).then_some(())
    }
}
