//! The operations of a task's holder. The steps before and after the write of a settlement are separate, so that a
//! stream can write many at once.

use coterie_core::command::{AttemptError, Command, QueueOp, Reply, RetryPolicy, Settlement, TaskTimes};
use coterie_core::{ErrorCode, Revision, TaskId, validate};
use coterie_proto::v1;

use super::{OperationClass, Ops, Result, task, unexpected_reply};
use crate::applications::sessions::RATE_MARGIN;
use crate::applications::tasks::{QueueAddress, Tasks};
use crate::base::rejections::invalid;
use crate::services::api::call::ParsedMetadata;
use crate::services::api::ops::one_short_line;

/// The defaults of a request's retry policy. The SDKs have the same.
const DEFAULT_RETRY: RetryPolicy = RetryPolicy {
    first_pause_ms: 100,
    factor_percent: 200,
    longest_pause_ms: 10_000,
    jitter_percent: 20,
    attempts_max: 0,
};

/// An ack, a fail or a requeue.
pub(in crate::services::api) struct SettleRequest {
    /// The operation's label in metrics.
    pub(in crate::services::api) operation: &'static str,
    pub(in crate::services::api) group: String,
    pub(in crate::services::api) partition_group: String,
    pub(in crate::services::api) queue: String,
    task: u64,
    attempt: u32,
    /// An invalid settlement is rejected after the queue and the task are checked.
    settlement: Result<Settlement>,
}

impl From<v1::AckRequest> for SettleRequest {
    fn from(v1::AckRequest { group, partition_group, queue, task, attempt, reply }: v1::AckRequest) -> Self {
        let bytes = reply.as_ref().map_or(0, |reply| reply.len());
        let settlement = validate::value(bytes).map(|()| Settlement::Done(reply));
        Self { operation: "ack_task", group, partition_group, queue, task, attempt, settlement }
    }
}

impl From<v1::FailRequest> for SettleRequest {
    fn from(v1::FailRequest { group, partition_group, queue, task, attempt, reason }: v1::FailRequest) -> Self {
        let settlement = validate::label("reason", &reason).map(|()| Settlement::Failed(reason));
        Self { operation: "fail_task", group, partition_group, queue, task, attempt, settlement }
    }
}

impl From<v1::RequeueRequest> for SettleRequest {
    fn from(request: v1::RequeueRequest) -> Self {
        let v1::RequeueRequest { group, partition_group, queue, task, attempt, delay_ms, reason, retry } = request;
        let settlement = requeue_settlement(delay_ms, one_short_line(&reason), retry.map(retry_policy));
        Self { operation: "requeue_task", group, partition_group, queue, task, attempt, settlement }
    }
}

fn requeue_settlement(delay_ms: Option<u64>, reason: String, retry: Option<RetryPolicy>) -> Result<Settlement> {
    if reason.is_empty() && retry.is_none() {
        return Ok(delay_ms.map_or(Settlement::Requeued, |delay_ms| Settlement::Delayed { delay_ms }));
    }
    if delay_ms.is_some() && retry.is_some() {
        return Err(invalid("retry", "excludes delay_ms; send one of them"));
    }

    validate::times(&TaskTimes { delay_ms: delay_ms.unwrap_or_default(), ..TaskTimes::default() })?;
    let error = AttemptError { reason, retry: retry.or(delay_ms.map(RetryPolicy::fixed)) };
    validate::attempt_error(&error)?;
    Ok(Settlement::Errored(Box::new(error)))
}

fn retry_policy(requested: v1::RetryPolicy) -> RetryPolicy {
    let v1::RetryPolicy { first_pause_ms, factor_percent, longest_pause_ms, jitter_percent, max_attempts } = requested;
    let first_pause_ms = first_pause_ms.unwrap_or(DEFAULT_RETRY.first_pause_ms);
    RetryPolicy {
        first_pause_ms,
        factor_percent: if factor_percent == 0 { DEFAULT_RETRY.factor_percent } else { factor_percent },
        longest_pause_ms: longest_pause_ms.unwrap_or(DEFAULT_RETRY.longest_pause_ms.max(first_pause_ms)),
        jitter_percent: jitter_percent.unwrap_or(DEFAULT_RETRY.jitter_percent),
        attempts_max: max_attempts,
    }
}

/// A settlement whose command is being written. Dropping it tells the consumer's feed, so a cancelled call does that too.
pub(in crate::services::api) struct PendingSettlement {
    tasks: Tasks,
    address: QueueAddress,
    task: TaskId,
    attempt: u32,
    is_settled: bool,
}

impl Drop for PendingSettlement {
    fn drop(&mut self) {
        if self.is_settled {
            self.tasks.mark_settled(&self.address, self.task, self.attempt);
        } else {
            self.tasks.abandon(&self.address, (self.task, self.attempt));
        }
    }
}

impl PendingSettlement {
    /// Validates a request and returns its command.
    pub(in crate::services::api) fn prepare(
        ops: &Ops,
        address: QueueAddress,
        request: SettleRequest,
    ) -> Result<(Command, Self)> {
        let (task, attempt, settlement) =
            (held_task(request.task, request.attempt)?, request.attempt, request.settlement?);
        let command = address.command(QueueOp::Settle { task, attempt, settlement });
        Ok((command, Self { tasks: ops.backend().tasks.clone(), address, task, attempt, is_settled: false }))
    }

    /// Completes the settlement with the result of its write.
    pub(in crate::services::api) fn finish(mut self, written: Result<(Revision, Reply)>) -> Result<v1::SettleResponse> {
        let settled = written.and_then(|(revision, reply)| match reply {
            Reply::SettledTooLate(rejection) => Err(rejection),
            _ => Ok(v1::SettleResponse { revision: revision.0, valid_ms: 0 }),
        });
        // The holder also stops working on a task that another consumer has taken over.
        self.is_settled = settled.as_ref().err().is_none_or(|rejection| rejection.code == ErrorCode::TaskUnknown);
        settled
    }
}

impl Ops {
    /// Records that a consumer begins a task.
    pub async fn start_task(&self, call: ParsedMetadata, request: v1::StartRequest) -> Result<v1::StartResponse> {
        self.run("start_task", call, OperationClass::Upkeep, async |caller| {
            let v1::StartRequest { group, partition_group, queue, task, attempt } = request;
            let address = self.locate_queue(&group, &partition_group, &queue, &caller).await?;
            self.backend().tasks.start(&address, (held_task(task, attempt)?, attempt), caller.deadline).await?;
            Ok(v1::StartResponse {})
        })
        .await
    }

    /// Acks a task as done.
    pub async fn ack(&self, call: ParsedMetadata, request: v1::AckRequest) -> Result<v1::SettleResponse> {
        self.settle(call, request.into()).await
    }

    /// Fails a task permanently.
    pub async fn fail(&self, call: ParsedMetadata, request: v1::FailRequest) -> Result<v1::SettleResponse> {
        self.settle(call, request.into()).await
    }

    /// Returns a task to its queue.
    pub async fn requeue(&self, call: ParsedMetadata, request: v1::RequeueRequest) -> Result<v1::SettleResponse> {
        self.settle(call, request.into()).await
    }

    /// Settles a held task.
    pub(in crate::services::api) async fn settle(
        &self,
        call: ParsedMetadata,
        request: SettleRequest,
    ) -> Result<v1::SettleResponse> {
        self.run(request.operation, call, OperationClass::Upkeep, async |caller| {
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            let (command, pending) = PendingSettlement::prepare(self, address, request)?;
            let router = &self.backend().router;
            let written = router.write(caller.request, &pending.address.partition, command, caller.deadline).await;
            pending.finish(written)
        })
        .await
    }

    /// Extends the time for which a consumer holds a task.
    pub async fn extend(&self, call: ParsedMetadata, request: v1::ExtendRequest) -> Result<v1::SettleResponse> {
        let requested_ms = self.backend().env.clock.monotonic_ms();
        self.run("extend_task", call, OperationClass::Upkeep, async |caller| {
            let v1::ExtendRequest { group, partition_group, queue, task, attempt, hold_ms } = request;
            let address = self.locate_queue(&group, &partition_group, &queue, &caller).await?;
            let task = held_task(task, attempt)?;
            let command = address.command(QueueOp::Extend { task, attempt, hold_ms });
            let router = &self.backend().router;
            let (revision, reply) = router.write(caller.request, &address.partition, command, caller.deadline).await?;
            let Reply::HoldExtended { until_ms, left_ms } = reply else { return Err(unexpected_reply()) };
            let until_ms =
                if until_ms == 0 { u64::MAX } else { requested_ms + left_ms - left_ms.div_ceil(RATE_MARGIN) };
            let valid_ms = self.backend().tasks.promise(&address, task, attempt, until_ms);
            Ok(v1::SettleResponse { revision: revision.0, valid_ms })
        })
        .await
    }
}

/// Validates the task and the attempt that a holder names.
fn held_task(number: u64, attempt: u32) -> Result<TaskId> {
    if attempt == 0 {
        return Err(invalid("attempt", "is missing; give the one that came with the task"));
    }
    task(number)
}
