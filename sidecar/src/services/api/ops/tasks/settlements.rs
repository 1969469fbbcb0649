//! The operations of a task's holder. The steps before and after the write of a settlement are separate, so that a
//! stream can write many at once.

use coterie_core::command::{Command, QueueOp, Reply, Settlement};
use coterie_core::{ErrorCode, Revision, TaskId, validate};
use coterie_proto::v1;

use super::{OperationClass, Ops, Result, task, unexpected_reply};
use crate::applications::sessions::RATE_MARGIN;
use crate::applications::tasks::QueueAddress;
use crate::base::rejections::invalid;
use crate::services::api::call::ParsedMetadata;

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
        let v1::RequeueRequest { group, partition_group, queue, task, attempt, delay_ms } = request;
        let settlement = Ok(delay_ms.map_or(Settlement::Requeued, |delay_ms| Settlement::Delayed { delay_ms }));
        Self { operation: "requeue_task", group, partition_group, queue, task, attempt, settlement }
    }
}

/// A settlement whose command is being written.
pub(in crate::services::api) struct PendingSettlement {
    address: QueueAddress,
    task: TaskId,
    attempt: u32,
}

impl PendingSettlement {
    /// Validates a request and returns its command.
    pub(in crate::services::api) fn prepare(address: QueueAddress, request: SettleRequest) -> Result<(Command, Self)> {
        let (task, attempt) = (held_task(request.task, request.attempt)?, request.attempt);
        let command = address.command(QueueOp::Settle { task, attempt, settlement: request.settlement? });
        Ok((command, Self { address, task, attempt }))
    }

    /// Completes the settlement with the result of its write.
    pub(in crate::services::api) fn finish(
        self,
        ops: &Ops,
        written: Result<(Revision, Reply)>,
    ) -> Result<v1::SettleResponse> {
        let settled = written.and_then(|(revision, reply)| match reply {
            Reply::SettledTooLate(rejection) => Err(rejection),
            _ => Ok(v1::SettleResponse { revision: revision.0, valid_ms: 0 }),
        });
        // The holder also stops working on a task that another consumer has taken over.
        if settled.as_ref().err().is_none_or(|rejection| rejection.code == ErrorCode::TaskUnknown) {
            ops.backend().tasks.mark_settled(&self.address, self.task, self.attempt);
        }
        settled
    }
}

impl Ops {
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
            let (command, pending) = PendingSettlement::prepare(address, request)?;
            let router = &self.backend().router;
            let written = router.write(caller.request, &pending.address.partition, command, caller.deadline).await;
            pending.finish(self, written)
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
