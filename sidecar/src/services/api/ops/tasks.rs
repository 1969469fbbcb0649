//! Operations on task queues.

use coterie_core::command::{
    DeadLetter, DeadLetterSelection, Delivery, DeliveryDetails, MemberResult, Query, QueryResult, QueueOp,
    QueueSettings, Reply, TaskResult, TaskSequence, TaskStatus,
};
use coterie_core::limits::{CANCELLATIONS_PER_COMMAND_MAX, CREDIT_MAX, DEAD_LETTERS_PER_COMMAND_MAX, TASKS_MAX};
use coterie_core::{ErrorCode, MemberId, QueueId, QueueName, Rejection, TaskId, names, validate};
use coterie_proto::v1;
use coterie_proto::v1::consume_response::Kind;
use coterie_replication::ReadKind;
use futures_util::stream::BoxStream;
use uuid::Uuid;

use super::{Caller, OperationClass, Ops, Result, is_unanswered, page_limit, read_kind, unexpected_reply};
use crate::applications::tasks::{Consumer, Heartbeat, QueueAddress};
use crate::base::rejections::invalid;
use crate::routing::location::PrimitiveLocation;
use crate::services::api::backend::Backend;
use crate::services::api::call::{ParsedMetadata, parse_uuid};
use crate::services::api::convert;

mod schedules;
pub(in crate::services::api) mod settlements;
pub(in crate::services::api) mod submissions;
mod waiting;

impl Ops {
    /// Waits for the result of an earlier task. Like [`Ops::submit`], frees the request's permit first.
    pub async fn wait_task(self, call: ParsedMetadata, request: v1::WaitTaskRequest) -> Result<v1::TaskState> {
        let found = self.run("wait_task", call, OperationClass::Ordinary, async |caller| {
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            let (task, permit) = (task(request.task)?, self.watch_permit()?);
            let status = self.backend().tasks.status(&address, task, caller.deadline).await?;
            Ok((address, task, caller.deadline, status, permit))
        });
        let (address, task, deadline, status, _permit) = found.await?;
        let backend = self.backend().clone();
        drop(self);
        if matches!(status, TaskStatus::Settled(_)) {
            return Ok(read_state(&backend, &address, task, status));
        }

        let status = match backend.tasks.wait(&address, task, deadline).await {
            // The last read has only the end of the deadline. The first one was made during this call too.
            Err(rejection) if is_unanswered(&rejection) => status,
            waited => waited?,
        };
        Ok(read_state(&backend, &address, task, status))
    }

    /// Consumes tasks until the returned stream is dropped.
    pub async fn consume(
        &self,
        call: ParsedMetadata,
        request: v1::ConsumeRequest,
    ) -> Result<BoxStream<'static, v1::ConsumeResponse>> {
        let consumer = self.run("consume_tasks", call, OperationClass::NewClaim, async |caller| {
            let permit = self.claim_permit()?;
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            self.backend().router.check_queue_name(&address.partition, &address.queue, caller.deadline).await?;
            let credit = match request.credit {
                0 => 1,
                credit @ 1..=CREDIT_MAX => credit,
                credit => return Err(invalid("credit", format_args!("is {credit}; choose 1 to {CREDIT_MAX}"))),
            };
            let member = Some(MemberId(request.member)).filter(|member| member.0 != 0);
            let tag = (!request.tag.is_empty()).then(|| tag(&request.tag)).transpose()?;
            validate::confirm_timeout_ms(request.confirm_timeout_ms)?;

            let consuming = self.backend().tasks.consume(
                &address,
                member,
                credit,
                tag,
                request.confirm_timeout_ms,
                caller.deadline,
            );
            Ok((consuming.await?, permit))
        });
        let (consumer, permit) = consumer.await?;
        let session_timeout_ms = self.backend().session_timeout_ms;
        let confirm_timeout_ms = request.confirm_timeout_ms.filter(|ms| *ms > 0).unwrap_or(u64::MAX);
        let wrap = |kind| v1::ConsumeResponse { kind: Some(kind) };
        let tasks = futures_util::stream::unfold(consumer, move |mut consumer: Consumer| async move {
            let (Delivery { consumer: _, task, attempt, value, sequence }, details) = consumer.next().await?;
            let DeliveryDetails { attempts_used, attempts_max: max_attempts, hold_ms, due } = details;
            let (schedule, due_ms) = due.map_or((String::new(), 0), |due| (due.schedule.to_string(), due.due_ms));
            let heartbeat_timeout_ms = session_timeout_ms.min(if hold_ms == 0 { confirm_timeout_ms } else { hold_ms });
            let task = v1::Task {
                task: task.0,
                attempt,
                value,
                schedule,
                due_ms,
                attempts_used,
                max_attempts,
                hold_ms,
                heartbeat_timeout_ms,
                sequence: sequence_name(sequence.as_deref()),
                sequence_token: sequence.map_or(0, |sequence| sequence.token.0),
            };
            Some((wrap(Kind::Task(task)), consumer))
        });
        let lost = wrap(Kind::Session(v1::SessionState::Lost.into()));
        Ok(self.stream_until_lost(tasks, lost, permit))
    }

    /// Extends the holds of the tasks that the consumers with a tag have started.
    pub async fn heartbeat(
        &self,
        call: ParsedMetadata,
        request: v1::HeartbeatRequest,
    ) -> Result<v1::HeartbeatResponse> {
        self.run_without_id("heartbeat", call, OperationClass::Upkeep, async |_, _| {
            let Heartbeat { consumers, lost } = self.backend().tasks.heartbeat(tag(&request.tag)?).await;
            let lost = lost.into_iter().map(|(QueueId { group, queue }, task, attempt)| v1::LostTask {
                group: group.to_string(),
                queue: queue.to_string(),
                task: task.0,
                attempt,
            });
            Ok(v1::HeartbeatResponse { lost: lost.collect(), consumers: consumers.try_into().unwrap_or(u32::MAX) })
        })
        .await
    }

    /// Begins the graceful stop of the consumers with a tag.
    pub async fn drain_consumers(&self, call: ParsedMetadata, request: v1::DrainRequest) -> Result<v1::DrainResponse> {
        self.run("drain_consumers", call, OperationClass::Ordinary, async |caller| {
            let consumers = self.backend().tasks.drain(tag(&request.tag)?, caller.deadline).await?;
            Ok(v1::DrainResponse { consumers: consumers.try_into().unwrap_or(u32::MAX) })
        })
        .await
    }

    /// Returns a queue's status.
    pub async fn get_queue(&self, call: ParsedMetadata, request: v1::GetQueueRequest) -> Result<v1::Queue> {
        self.run("get_queue", call, OperationClass::Ordinary, async |caller| {
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            self.read_queue(address, read_kind(request.consistency)?, &caller).await
        })
        .await
    }

    /// Changes a queue's settings.
    pub async fn configure_queue(&self, call: ParsedMetadata, request: v1::ConfigureQueueRequest) -> Result<v1::Queue> {
        self.run("configure_queue", call, OperationClass::Ordinary, async |caller| {
            let v1::ConfigureQueueRequest { group, partition_group, queue, halt_on_dead_letter } = request;
            let address = self.locate_queue(&group, &partition_group, &queue, &caller).await?;

            if let Some(halts_on_dead_letter) = halt_on_dead_letter {
                self.backend().router.check_queue_name(&address.partition, &address.queue, caller.deadline).await?;
                let op = QueueOp::Configure(QueueSettings { halts_on_dead_letter });
                self.backend().tasks.write(&address, caller.request, op, caller.deadline).await?;
            }
            self.read_queue(address, ReadKind::Linearizable, &caller).await
        })
        .await
    }

    async fn read_queue(&self, address: QueueAddress, kind: ReadKind, caller: &Caller) -> Result<v1::Queue> {
        let query = Query::Queue(address.queue.clone());
        let read = self.backend().router.read(&address.partition, query, kind, caller.deadline).await?;
        let QueryResult::Queue(status) = read.answer else { return Err(unexpected_reply()) };
        let queue = convert::queue(address.queue, status, address.partition.group.0, read.revision);
        Ok(v1::Queue { stale_ms: read.stale_ms, ..queue })
    }

    /// Lists one page of dead letters.
    pub async fn list_dead(&self, call: ParsedMetadata, request: v1::ListDeadRequest) -> Result<v1::ListDeadResponse> {
        self.run("list_dead", call, OperationClass::Ordinary, async |caller| {
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            let limit = page_limit(request.limit)?;
            let query = Query::DeadLetters { queue: address.queue, after: TaskId(request.after), limit };
            let router = &self.backend().router;
            let read = router.read(&address.partition, query, ReadKind::Linearizable, caller.deadline).await?;
            let QueryResult::DeadLetters(page) = read.answer else { return Err(unexpected_reply()) };
            let letter = |DeadLetter { task, value, attempts, reason, member, sequence, halts_sequence }| {
                let member = member.map_or(0, |member| member.0);
                v1::DeadLetter {
                    task: task.0,
                    value,
                    attempts,
                    reason,
                    halts_sequence,
                    member,
                    sequence: sequence_name(sequence.as_deref()),
                }
            };
            Ok(v1::ListDeadResponse { letters: page.letters.into_iter().map(letter).collect(), more: page.more })
        })
        .await
    }

    /// Turns dead letters back into tasks.
    pub async fn redrive(&self, call: ParsedMetadata, request: v1::DeadRequest) -> Result<v1::DeadResponse> {
        self.change_dead_letters("redrive_dead", call, request, QueueOp::Redrive).await
    }

    /// Deletes dead letters.
    pub async fn purge(&self, call: ParsedMetadata, request: v1::DeadRequest) -> Result<v1::DeadResponse> {
        self.change_dead_letters("purge_dead", call, request, QueueOp::Purge).await
    }

    async fn change_dead_letters(
        &self,
        name: &'static str,
        call: ParsedMetadata,
        request: v1::DeadRequest,
        op: fn(DeadLetterSelection) -> QueueOp,
    ) -> Result<v1::DeadResponse> {
        self.run(name, call, OperationClass::Ordinary, async |caller| {
            let address = self.locate_queue(&request.group, &request.partition_group, &request.queue, &caller).await?;
            let which = match (request.task, request.all) {
                (0, false) => return Err(invalid("task", "is missing; give the ID of a dead letter, or set `all`")),
                (0, true) => DeadLetterSelection::All,
                (task, false) => DeadLetterSelection::One(TaskId(task)),
                (_, true) => return Err(invalid("all", "excludes `task`; give one of them")),
            };
            Ok(v1::DeadResponse { count: self.change_tasks(&address, &caller, op(which)).await? })
        })
        .await
    }

    /// Repeats an operation until it has changed all selected tasks, and returns their number.
    async fn change_tasks(&self, address: &QueueAddress, caller: &Caller, op: QueueOp) -> Result<u64> {
        /// Enough for a full partition. Tasks that keep arriving must not keep the call from ending.
        const STEPS_MAX: u32 = TASKS_MAX.div_ceil(DEAD_LETTERS_PER_COMMAND_MAX) as u32;
        const _: () = assert!(CANCELLATIONS_PER_COMMAND_MAX == DEAD_LETTERS_PER_COMMAND_MAX);

        let mut changed = 0;
        for step in 0..STEPS_MAX {
            let written =
                self.backend().tasks.write(address, caller.request.of_step(step), op.clone(), caller.deadline);
            let count = match written.await {
                Ok(Reply::Count(count)) => count,
                Ok(_) => return Err(unexpected_reply()),
                Err(rejection) if changed == 0 => return Err(rejection),
                // Any other code would say that nothing was applied.
                Err(Rejection { message, .. }) => {
                    let message =
                        format!("{changed} tasks are changed, and more may remain; repeat the call: {message}");
                    return Err(Rejection::new(ErrorCode::Unknown, message));
                }
            };

            changed += count;
            if count < DEAD_LETTERS_PER_COMMAND_MAX as u64 {
                break;
            }
        }
        Ok(changed)
    }

    /// Returns a queue's address, in its group's confirmed location.
    async fn locate_queue(
        &self,
        group: &str,
        partition_group: &str,
        queue: &str,
        caller: &Caller,
    ) -> Result<QueueAddress> {
        validate::name("queue", queue)?;
        Ok(self.queue_address(&self.locate_group(group, partition_group, caller.deadline).await?, queue))
    }

    /// Returns a queue's address if that takes no request to another member, so that a write to it can join a batch.
    pub(in crate::services::api) fn batchable_queue(
        &self,
        group: &PrimitiveLocation,
        queue: &str,
    ) -> Option<QueueAddress> {
        let is_valid = validate::name("queue", queue).is_ok() && names::is_canonical(queue);
        (group.is_settled && is_valid).then(|| self.queue_address(group, queue))
    }

    fn queue_address(&self, location: &PrimitiveLocation, queue: &str) -> QueueAddress {
        let (group, partition) = (location.group_name(), location.partition.clone());
        let generation = self.backend().cluster_view.generation(&partition);
        QueueAddress { partition, generation, queue: QueueId { group, queue: QueueName::from(queue) } }
    }
}

fn sequence_name(sequence: Option<&TaskSequence>) -> String {
    sequence.map(|sequence| sequence.name.to_string()).unwrap_or_default()
}

fn tag(text: &str) -> Result<Uuid> {
    validate::label("tag", text)?;
    parse_uuid("tag", text.trim())
}

fn task(number: u64) -> Result<TaskId> {
    match number {
        0 => Err(invalid("task", "is missing; give the ID that came with the task, or that the submit returned")),
        number => Ok(TaskId(number)),
    }
}

/// Returns the state for a producer, and marks a result in it as read.
fn read_state(backend: &Backend, address: &QueueAddress, task: TaskId, status: TaskStatus) -> v1::TaskState {
    if matches!(status, TaskStatus::Settled(_)) {
        backend.tasks.mark_read(address, task);
    }
    state(task, status)
}

fn state(task: TaskId, status: TaskStatus) -> v1::TaskState {
    let mut members = Vec::new();
    let (status, reply, reason) = match status {
        TaskStatus::Ready | TaskStatus::Unknown => (v1::TaskStatus::Ready, None, String::new()),
        TaskStatus::Delayed => (v1::TaskStatus::Delayed, None, String::new()),
        TaskStatus::Held => (v1::TaskStatus::Held, None, String::new()),
        TaskStatus::Settled(TaskResult::Done(reply)) => (v1::TaskStatus::Done, reply, String::new()),
        TaskStatus::Settled(TaskResult::Failed(reason)) => (v1::TaskStatus::Failed, None, reason),
        TaskStatus::Settled(TaskResult::Members(results)) => {
            members.extend(results.into_iter().map(|(member, result)| member_state(member, result)));
            let failed = members.iter().filter(|member| member.status() == v1::TaskStatus::Failed).count();
            match failed {
                0 => (v1::TaskStatus::Done, None, String::new()),
                _ => (v1::TaskStatus::Failed, None, format!("{failed} of {} members failed", members.len())),
            }
        }
    };
    v1::TaskState { task: task.0, status: status.into(), reply, reason, members }
}

fn member_state(member: MemberId, result: MemberResult) -> v1::MemberState {
    let (status, reply, reason) = match result {
        MemberResult::Done(reply) => (v1::TaskStatus::Done, reply, String::new()),
        MemberResult::Failed(reason) => (v1::TaskStatus::Failed, None, reason),
        MemberResult::Left => (v1::TaskStatus::Left, None, String::new()),
    };
    v1::MemberState { member: member.0, status: status.into(), reply, reason }
}
