//! Submits tasks. The steps before and after the write are separate, so that a stream can write many at once.

use std::sync::Arc;

use coterie_core::command::{
    Addressee, AwaitMode, Command, QueueOp, Refusal, Reply, Submission, TaskResult, TaskStatus, TaskTimes,
};
use coterie_core::limits::{ATTEMPTS_DEFAULT, SEQUENCE_ATTEMPTS_DEFAULT};
use coterie_core::{ErrorCode, MemberId, Rejection, TaskId, names, validate};
use coterie_proto::v1;

use super::{OperationClass, Ops, Result, read_state, unexpected_reply};
use crate::applications::tasks::QueueAddress;
use crate::base::deadline::Deadline;
use crate::base::rejections::invalid;
use crate::services::api::backend::Backend;
use crate::services::api::call::ParsedMetadata;
use crate::services::api::convert;
use crate::services::api::watch_permit::WatchPermit;

/// A submission whose command is being written.
pub(in crate::services::api) struct PendingSubmission {
    address: QueueAddress,
    /// Whether the producer waits for the result.
    waits: bool,
    wants_reply: bool,
    is_delayed: bool,
}

impl PendingSubmission {
    /// The operation's label in metrics.
    pub(in crate::services::api) const OPERATION: &str = "submit_task";

    /// Validates a request and returns its command.
    pub(in crate::services::api) fn prepare(
        address: QueueAddress,
        request: v1::SubmitRequest,
    ) -> Result<(Command, Self)> {
        let (detached, sequence) = (request.detached, sequence(&request)?);
        let submission = submission(request)?;
        let waits = !detached && submission.awaits != AwaitMode::Nothing;
        let (wants_reply, is_delayed) = (submission.awaits == AwaitMode::Reply, submission.times.delay_ms > 0);

        let op = match sequence {
            Some(sequence) => QueueOp::SubmitInSequence(Box::new(submission), sequence),
            None => QueueOp::Submit(submission),
        };
        Ok((address.command(op), Self { address, waits, wants_reply, is_delayed }))
    }

    /// Completes the submission of a new task.
    pub(in crate::services::api) fn accept(self, ops: &Ops, task: TaskId, deadline: Deadline) -> SubmittedTask {
        let status = if self.is_delayed { TaskStatus::Delayed } else { TaskStatus::Ready };
        self.with_status(ops, task, status, deadline)
    }

    /// Completes the submission with any reply. The status of a duplicate takes a read.
    pub(in crate::services::api) async fn finish(
        self,
        ops: &Ops,
        reply: Reply,
        deadline: Deadline,
    ) -> Result<SubmittedTask> {
        match reply {
            Reply::Task(task) => Ok(self.accept(ops, task, deadline)),
            Reply::DuplicateTask(task) => {
                let status = self.status_by_key(ops, task, deadline).await?;
                Ok(self.with_status(ops, task, status, deadline))
            }
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the status of a task that was submitted earlier with the same key. An unknown task was done and its
    /// result dropped: a dead letter would stay, and its key is removed with it.
    async fn status_by_key(&self, ops: &Ops, task: TaskId, deadline: Deadline) -> Result<TaskStatus> {
        match ops.backend().tasks.status(&self.address, task, deadline).await {
            Err(rejection) if rejection.code == ErrorCode::TaskUnknown && self.wants_reply => {
                let message = format!(
                    "key: task {task} has this key and is done, but its reply is not kept; use a new key to run it again"
                );
                Err(Rejection::new(ErrorCode::TaskUnknown, message))
            }
            Err(rejection) if rejection.code == ErrorCode::TaskUnknown => {
                Ok(TaskStatus::Settled(TaskResult::Done(None)))
            }
            status => status,
        }
    }

    fn with_status(self, ops: &Ops, task: TaskId, status: TaskStatus, deadline: Deadline) -> SubmittedTask {
        let waits = self.waits && !matches!(status, TaskStatus::Settled(_));
        let waiting = if waits { ops.watch_permit().ok() } else { None };
        SubmittedTask { backend: ops.backend().clone(), address: self.address, task, status, deadline, waiting }
    }
}

/// A task that the partition has accepted, and its status.
pub(in crate::services::api) struct SubmittedTask {
    backend: Arc<Backend>,
    address: QueueAddress,
    task: TaskId,
    status: TaskStatus,
    deadline: Deadline,
    /// Set if the producer waits for the result: its permit among the watches.
    waiting: Option<WatchPermit>,
}

impl SubmittedTask {
    /// Returns whether the producer waits for the result.
    pub(in crate::services::api) fn waits(&self) -> bool {
        self.waiting.is_some()
    }

    /// Returns the state at submission.
    pub(in crate::services::api) fn state(self) -> v1::TaskState {
        read_state(&self.backend, &self.address, self.task, self.status)
    }

    /// Returns the state once the task is settled, or shortly before the deadline. Never fails, because the task is
    /// accepted.
    pub(in crate::services::api) async fn wait_for_result(self) -> v1::TaskState {
        let Self { backend, address, task, status, deadline, waiting } = self;
        let status = match waiting {
            Some(_permit) => backend.tasks.wait(&address, task, deadline).await.unwrap_or(status),
            None => status,
        };
        read_state(&backend, &address, task, status)
    }
}

impl Ops {
    /// Submits a task and waits for the completion that the producer requested. The request's permit is freed before
    /// the wait, because consumers need permits to settle tasks.
    pub async fn submit(self, call: ParsedMetadata, request: v1::SubmitRequest) -> Result<v1::TaskState> {
        let submitted = self.submit_task(call, request).await?;
        drop(self);
        Ok(submitted.wait_for_result().await)
    }

    /// Submits a task without waiting for its result.
    pub(in crate::services::api) async fn submit_task(
        &self,
        call: ParsedMetadata,
        request: v1::SubmitRequest,
    ) -> Result<SubmittedTask> {
        self.run(PendingSubmission::OPERATION, call, OperationClass::Ordinary, async |caller| {
            let Backend { router, tasks, .. } = &**self.backend();
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            router.check_queue_name(&address.partition, &address.queue, caller.deadline).await?;
            let (command, pending) = PendingSubmission::prepare(address, request)?;
            tasks.await_departures(&pending.address, caller.deadline).await;
            let (_, reply) = router.write(caller.request, &pending.address.partition, command, caller.deadline).await?;
            pending.finish(self, reply, caller.deadline).await
        })
        .await
    }
}

/// Validates the `max_attempts` of a request, where 0 means the default.
pub(super) fn attempts_max(given: u32, default: u32) -> Result<u32> {
    let attempts_max = if given == 0 { default } else { given };
    validate::attempts(attempts_max).map(|()| attempts_max)
}

/// Validates the `priority` of a request.
pub(super) fn priority(given: u32) -> Result<u8> {
    u8::try_from(given).map_err(|_| invalid("priority", format_args!("is {given}; choose 0 to 255")))
}

/// Validates the `sequence` of a request. Two spellings of one name would be two sequences, whose tasks run side by side.
fn sequence(request: &v1::SubmitRequest) -> Result<Option<Arc<str>>> {
    if request.sequence.is_empty() {
        return Ok(None);
    }

    validate::sequence("sequence", &request.sequence)?;
    names::check_new("sequence", &request.sequence)?;
    if request.everyone {
        return Err(Refusal::BroadcastInSequence.into());
    }
    Ok(Some(request.sequence.as_str().into()))
}

fn submission(request: v1::SubmitRequest) -> Result<Submission> {
    let complete_when = request.complete_when();
    let v1::SubmitRequest { group: _, partition_group: _, queue: _, value, complete_when: number, .. } = &request;
    let awaits = match complete_when {
        v1::CompleteWhen::Unspecified if *number != 0 => {
            let problem = format_args!("is {number}; choose accepted, acknowledged or replied");
            return Err(invalid("complete_when", problem));
        }
        v1::CompleteWhen::Unspecified | v1::CompleteWhen::Acknowledged => AwaitMode::Completion,
        v1::CompleteWhen::Accepted => AwaitMode::Nothing,
        v1::CompleteWhen::Replied => AwaitMode::Reply,
    };
    validate::value(value.len())?;
    let attempts_default = if request.sequence.is_empty() { ATTEMPTS_DEFAULT } else { SEQUENCE_ATTEMPTS_DEFAULT };
    let (attempts_max, priority) = (attempts_max(request.max_attempts, attempts_default)?, priority(request.priority)?);
    let times = TaskTimes { delay_ms: request.delay_ms, retention_ms: request.retention_ms, hold_ms: request.hold_ms };
    validate::times(&times)?;
    validate::label("key", &request.key)?;
    let to = match (convert::nonzero("member", request.member)?, request.everyone) {
        (None, false) => Addressee::Anyone,
        (Some(member), false) => Addressee::Member(MemberId(member)),
        (None, true) => Addressee::Everyone,
        (Some(_), true) => return Err(invalid("member", "is given together with `everyone`; choose one of them")),
    };
    Ok(Submission { to, value: request.value, priority, attempts_max, awaits, times, key: request.key.into() })
}
