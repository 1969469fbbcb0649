//! Enforces the limits on results that all queues of a partition share.

use std::sync::Arc;

use super::{ResultClass, Results, StoredResult};
use crate::code::{Rejection, limit_reached};
use crate::command::{AwaitMode, QueueOp, Settlement, Submission};
use crate::ids::QueueId;
use crate::limits::{
    PROTECTED_BYTES_MAX, PROTECTED_SUBMIT_BYTES_MAX, READ_RESULTS_BYTES_MAX, SMALL_REPLY_BYTES_MAX,
    UNREAD_SMALL_BYTES_MAX,
};
use crate::machine::before_13::V1_PARTITION_RESULTS_BYTES_MAX;
use crate::machine::context::ApplyContext;
use crate::machine::queue::partition::Queues;
use crate::version;

/// The classes that may be dropped at any age.
const RETAINED: [ResultClass; 2] = [ResultClass::Read, ResultClass::UnreadSmall];

impl Queues {
    /// Drops read results and small ones beyond the limits of the partition.
    pub(in crate::machine::queue) fn trim_results(&mut self, context: &ApplyContext) {
        let read_max = if context.version >= version::UNREAD_RESULTS {
            READ_RESULTS_BYTES_MAX
        } else {
            V1_PARTITION_RESULTS_BYTES_MAX
        };
        self.trim(ResultClass::Read, read_max, |_| true);
        self.trim(ResultClass::UnreadSmall, UNREAD_SMALL_BYTES_MAX, |_| true);
    }

    /// Returns whether [`Queues::trim_results_to`] would drop anything.
    pub(in crate::machine) fn retains_results_beyond(&self, bytes: u64) -> bool {
        RETAINED.iter().any(|class| self.usage.result_sizes[*class as usize] as u64 > bytes)
    }

    /// Drops read results, and small ones, down to this size each.
    pub(in crate::machine) fn trim_results_to(&mut self, bytes: u64) {
        for class in RETAINED {
            self.trim(class, usize::try_from(bytes).unwrap_or(usize::MAX), |_| true);
        }
    }

    /// Checks that the result that a command asks for or carries will fit. Evicts abandoned results first, and then
    /// those that nobody has asked for.
    ///
    /// # Errors
    /// `limit_reached`.
    pub(in crate::machine::queue) fn reserve_result_space(
        &mut self,
        context: &ApplyContext,
        id: &QueueId,
        op: &QueueOp,
    ) -> Result<(), Rejection> {
        let Some(bytes_max) = self.exceeded_result_limit(id, op) else { return Ok(()) };
        self.trim(ResultClass::Protected, bytes_max, |stored| stored.is_abandoned(context.time_ms));
        if context.version >= version::UNREQUESTED_RESULTS {
            self.trim_unrequested(bytes_max);
        }
        let needs_no_room = context.version >= version::UNREQUESTED_RESULTS && self.is_unrequested_reply(id, op);
        if needs_no_room || self.exceeded_result_limit(id, op).is_none() {
            return Ok(());
        }
        let bytes = self.usage.result_sizes[ResultClass::Protected as usize];
        Err(limit_reached(format!(
            "the partition keeps {bytes} bytes of unread task results, and the limit is {bytes_max}; read results, and submit \
             tasks whose results are not needed with complete-when=accepted"
        )))
    }

    /// Returns the limit on protected results that blocks a command, if there is one.
    fn exceeded_result_limit(&self, id: &QueueId, op: &QueueOp) -> Option<usize> {
        let protected = ResultClass::Protected as usize;
        let exceeded = |bytes_max: usize| (self.usage.result_sizes[protected] > bytes_max).then_some(bytes_max);
        let exceeded_by = |submission: &Submission| {
            let (bytes_max, queue) = (exceeded(PROTECTED_SUBMIT_BYTES_MAX)?, self.by_id.get(id)?);
            // Other queues do not block a queue that has no such results.
            (queue.results.sizes[protected] > 0 && queue.keys.task(&submission.key).is_none()).then_some(bytes_max)
        };
        match op {
            QueueOp::Submit(submission) if submission.awaits != AwaitMode::Nothing => exceeded_by(submission),
            QueueOp::SubmitInSequence(submission, _) if submission.awaits != AwaitMode::Nothing => {
                exceeded_by(submission)
            }
            QueueOp::Settle { task, attempt, settlement: Settlement::Done(Some(reply)) } => {
                let bytes_max = exceeded(PROTECTED_BYTES_MAX)?;
                let (task, _) = self.by_id.get(id)?.held(*task, *attempt).ok()?;
                (task.awaits != AwaitMode::Nothing && reply.len() > SMALL_REPLY_BYTES_MAX).then_some(bytes_max)
            }
            _ => None,
        }
    }

    /// Returns whether a command settles a task whose result nobody has asked for. At the limit, the next command that needs
    /// room drops that result.
    fn is_unrequested_reply(&self, id: &QueueId, op: &QueueOp) -> bool {
        let QueueOp::Settle { task, attempt, .. } = op else { return false };
        let held = self.by_id.get(id).and_then(|queue| queue.held(*task, *attempt).ok());
        held.is_some_and(|(task, _)| task.awaits == AwaitMode::Completion)
    }

    /// Drops unrequested results until the protected ones fit `bytes_max`. The queue that has the most loses its oldest.
    fn trim_unrequested(&mut self, bytes_max: usize) {
        while let Some(excess @ 1..) = self.usage.result_sizes[ResultClass::Protected as usize].checked_sub(bytes_max) {
            let candidates = self.by_id.iter().filter(|(_, queue)| queue.results.unrequested_size > 0);
            let selected = candidates.max_by_key(|(_, queue)| queue.results.unrequested_size);
            let Some(id) = selected.map(|(id, _)| id.clone()) else { return };

            let before = self.usage(&id);
            Arc::make_mut(self.by_id.get_mut(&id).expect("the queue was just found")).results.drop_unrequested(excess);
            self.update_usage(before, self.usage(&id));
        }
    }

    /// Drops results of a class down to `bytes_max`, one queue at a time. Scans all queues once for each that it trims.
    fn trim(&mut self, class: ResultClass, bytes_max: usize, may_drop: impl Fn(&StoredResult) -> bool) {
        let size = |results: &Results| results.sizes[class as usize];
        while let Some(excess @ 1..) = self.usage.result_sizes[class as usize].checked_sub(bytes_max) {
            let candidates = self.by_id.iter().filter_map(|(id, queue)| {
                let (oldest, _) = queue.results.oldest(class).filter(|(_, stored)| may_drop(stored))?;
                Some((id, oldest, size(&queue.results)))
            });
            let selected = match class {
                ResultClass::Read => candidates.min_by_key(|(_, oldest, _)| **oldest),
                ResultClass::UnreadSmall | ResultClass::Protected => candidates.max_by_key(|(.., size)| *size),
            };
            let Some((id, kept)) = selected.map(|(id, _, size)| (id.clone(), size.saturating_sub(excess))) else {
                return;
            };
            let before = self.usage(&id);
            let queue = Arc::make_mut(self.by_id.get_mut(&id).expect("the queue was just found"));
            queue.results.drop_oldest_while(class, |results, stored| size(results) > kept && may_drop(stored));
            self.update_usage(before, self.usage(&id));
        }
    }
}
