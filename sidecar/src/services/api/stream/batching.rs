//! Batches the reads and writes of a stream by partition: one request to the leader, one wait, one response.
//!
//! ```text
//!   put a ─┐                    ┌─► partition 1: put a, ack c
//!   get b ─┼─► one message ─────┼─► partition 1: get b
//!   ack c ─┘                    └─► partition 2: …
//! ```
//! A batch never waits to fill: it is sent as soon as the stream has nothing more to read. Each operation has its own
//! result.

use std::time::Duration;

use coterie_core::command::{Command, Envelope, Query, QueryResult, Reply};
use coterie_core::{ErrorCode, PartitionId, Rejection, Revision};
use coterie_proto::v1;
use coterie_proto::v1::result::Response;
use coterie_replication::ReadKind;
use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::time::Instant;

use super::Progress;
use super::encoding::{failure, response};
use crate::base::deadline::Deadline;
use crate::base::limits::{PARTITION_BATCH_BYTES_MAX, PARTITION_BATCH_MAX};
use crate::base::traces::{Span, SpanOutcome};
use crate::routing::location::PrimitiveLocation;
use crate::services::api::call::RequestMetadata;
use crate::services::api::ops::entries::{self, EntryWrite};
use crate::services::api::ops::tasks::settlements::PendingSettlement;
use crate::services::api::ops::tasks::submissions::{PendingSubmission, SubmittedTask};
use crate::services::api::ops::{OperationPermit, Ops};

/// The bookkeeping of one operation of a stream.
pub(super) struct OperationTicket {
    pub(super) id: u64,
    /// Its share of the window.
    pub(super) bytes: usize,
    pub(super) call: RequestMetadata,
    pub(super) _capacity: OperationPermit,
}

impl OperationTicket {
    /// The operations of a batch must complete in order, because `spans` finishes in order.
    fn complete(self, completion: Completion, spans: &Span) -> CompletedOperation {
        if self.call.trace.is_some() {
            spans.finish_next(&completion);
        }
        CompletedOperation { id: self.id, completion, bytes: self.bytes }
    }
}

/// The result of one operation of a batch.
pub(super) struct CompletedOperation {
    pub(super) id: u64,
    pub(super) completion: Completion,
    pub(super) bytes: usize,
}

/// What an operation has once its batch is done.
pub(super) enum Completion {
    Response(Response),
    /// The task was accepted, and its producer may wait for the result.
    Submitted(SubmittedTask),
    /// The task is a duplicate, whose status must be read. The other operations of the batch do not wait for that.
    Duplicate(BoxFuture<'static, Result<SubmittedTask, Rejection>>),
    /// The get must record its token first, or wait for room for its value. The other operations of the batch do not wait for that.
    Deferred(BoxFuture<'static, Response>),
}

impl SpanOutcome for Completion {
    fn error_code(&self) -> Option<&'static str> {
        let Self::Response(Response::Failure(failure)) = self else { return None };
        ErrorCode::from_label(&failure.code).map(|code| code.label())
    }
}

/// What turns the result of a write into a [`Completion`].
pub(super) enum PendingWrite {
    Entry { operation: &'static str, answer: fn(u64, u64) -> Response },
    Submission(PendingSubmission),
    Settlement { operation: &'static str, pending: PendingSettlement, answer: fn(v1::SettleResponse) -> Response },
}

impl PendingWrite {
    fn operation(&self) -> &'static str {
        match self {
            Self::Entry { operation, .. } | Self::Settlement { operation, .. } => operation,
            Self::Submission(_) => PendingSubmission::OPERATION,
        }
    }

    fn complete(
        self,
        ops: &Ops,
        written: Result<(Revision, Reply), Rejection>,
        deadline: Deadline,
        latency: Duration,
    ) -> Completion {
        match (self, written) {
            (Self::Entry { operation, answer }, written) => {
                let written = entries::revisions(written);
                ops.count(operation, latency, &written);
                Completion::Response(response(written, |(revision, previous)| answer(revision, previous)))
            }
            (Self::Settlement { operation, pending, answer }, written) => {
                let settled = pending.finish(written);
                ops.count(operation, latency, &settled);
                Completion::Response(response(settled, answer))
            }
            (Self::Submission(pending), Ok((_, Reply::Task(task)))) => {
                ops.count(PendingSubmission::OPERATION, latency, &Ok(()));
                Completion::Submitted(pending.accept(ops, task, deadline))
            }
            (Self::Submission(pending), Ok((_, reply))) => {
                let (ops, resumed) = (ops.clone(), Instant::now());
                Completion::Duplicate(Box::pin(async move {
                    let submitted = pending.finish(&ops, reply, deadline).await;
                    ops.count(PendingSubmission::OPERATION, latency + resumed.elapsed(), &submitted);
                    submitted
                }))
            }
            (Self::Submission(_), Err(rejection)) => {
                let response = failure(&rejection);
                ops.count::<()>(PendingSubmission::OPERATION, latency, &Err(rejection));
                Completion::Response(response)
            }
        }
    }
}

/// The batches that have not been sent.
#[derive(Default)]
pub(super) struct PendingBatches {
    writes: Vec<Batch<BatchedWrite>>,
    reads: Vec<Batch<BatchedRead>>,
}

struct Batch<T> {
    partition: PartitionId,
    timeout_ms: u64,
    /// Used for reads only.
    kind: ReadKind,
    bytes: usize,
    operations: Vec<(OperationTicket, T)>,
}

struct BatchedWrite {
    command: Command,
    pending: PendingWrite,
}

struct BatchedRead {
    key: String,
    query: Query,
    /// The whole request, if it has a fence.
    fenced: Option<Box<v1::GetEntryRequest>>,
}

impl<T> Batch<T> {
    /// Starts a span for each traced operation.
    fn start_spans(&self, ops: &Ops, name: fn(&T) -> &'static str) -> Span {
        let operations = self.operations.iter();
        ops.tracer()
            .requests(&mut operations.filter_map(|(ticket, operation)| Some((name(operation), ticket.call.trace?))))
    }

    /// Adds an operation to the last batch of its partition, so that submissions keep their order, or to a new one.
    fn add(batches: &mut Vec<Self>, partition: &PartitionId, kind: ReadKind, ticket: OperationTicket, operation: T) {
        let timeout_ms = ticket.call.timeout_ms;
        let matches = |batch: &&mut Self| batch.kind == kind && batch.partition == *partition;
        let fits = |batch: &&mut Self| {
            batch.timeout_ms == timeout_ms
                && batch.operations.len() < PARTITION_BATCH_MAX
                && batch.bytes + ticket.bytes <= PARTITION_BATCH_BYTES_MAX
        };
        if let Some(batch) = batches.iter_mut().rfind(matches).filter(fits) {
            batch.bytes += ticket.bytes;
            batch.operations.push((ticket, operation));
            return;
        }
        let (partition, bytes) = (partition.clone(), ticket.bytes);
        batches.push(Self { partition, timeout_ms, kind, bytes, operations: vec![(ticket, operation)] });
    }
}

impl PendingBatches {
    pub(super) fn add_entry_write<W: EntryWrite>(
        &mut self,
        location: &PrimitiveLocation,
        ticket: OperationTicket,
        request: W,
    ) -> Result<(), Rejection> {
        let answer = |revision, previous_revision| W::to_stream(W::response(revision, previous_revision));
        let command = entries::entry_command(location, request)?;
        self.add_write(&location.partition, ticket, command, PendingWrite::Entry { operation: W::OPERATION, answer });
        Ok(())
    }

    pub(super) fn add_write(
        &mut self,
        partition: &PartitionId,
        ticket: OperationTicket,
        command: Command,
        pending: PendingWrite,
    ) {
        Batch::add(&mut self.writes, partition, ReadKind::Linearizable, ticket, BatchedWrite { command, pending });
    }

    pub(super) fn add_get(
        &mut self,
        location: &PrimitiveLocation,
        ticket: OperationTicket,
        request: v1::GetEntryRequest,
    ) -> Result<(), Rejection> {
        let (query, kind) = entries::entry_query(location, &request)?;
        let read = match request.fence {
            Some(_) => BatchedRead { key: request.key.clone(), query, fenced: Some(Box::new(request)) },
            None => BatchedRead { key: request.key, query, fenced: None },
        };
        Batch::add(&mut self.reads, &location.partition, kind, ticket, read);
        Ok(())
    }

    /// Returns the number of operations in all batches.
    pub(super) fn len(&self) -> usize {
        let writes: usize = self.writes.iter().map(|batch| batch.operations.len()).sum();
        writes + self.reads.iter().map(|batch| batch.operations.len()).sum::<usize>()
    }

    /// Takes all batches, and returns a future for each that sends it.
    pub(super) fn dispatch(&mut self, ops: &Ops) -> Vec<BoxFuture<'static, Progress>> {
        let writes = self.writes.drain(..).map(|batch| write(ops.clone(), batch).map(Progress::BatchCompleted).boxed());
        let reads = self.reads.drain(..).map(|batch| read(ops.clone(), batch).map(Progress::BatchCompleted).boxed());
        writes.chain(reads).collect()
    }
}

async fn write(ops: Ops, batch: Batch<BatchedWrite>) -> Vec<CompletedOperation> {
    let spans = batch.start_spans(&ops, |write| write.pending.operation());
    let deadline = Deadline::after_ms(&ops.backend().env, batch.timeout_ms).within(&spans);
    let router = &ops.backend().router;
    let mut requests = Vec::with_capacity(batch.operations.len());
    let mut writes = Vec::with_capacity(batch.operations.len());
    for (ticket, BatchedWrite { command, pending }) in batch.operations {
        let request = ticket.call.request.unwrap_or_else(|| router.mint());
        requests.push(Envelope { request: Some(request), command });
        writes.push((ticket, pending));
    }
    let started = Instant::now();
    let answers = router.write_all(&batch.partition, requests, deadline).await;
    // The operations of a batch share one reading of the clock.
    let latency = started.elapsed();
    let done = writes.into_iter().zip(answers).map(|((ticket, pending), written)| {
        ticket.complete(pending.complete(&ops, written, deadline, latency), &spans)
    });
    done.collect()
}

async fn read(ops: Ops, batch: Batch<BatchedRead>) -> Vec<CompletedOperation> {
    let spans = batch.start_spans(&ops, |_| "get_entry");
    let deadline = Deadline::after_ms(&ops.backend().env, batch.timeout_ms).within(&spans);
    let mut queries = Vec::with_capacity(batch.operations.len());
    let mut pending = Vec::with_capacity(batch.operations.len());
    for (ticket, BatchedRead { key, query, fenced }) in batch.operations {
        queries.push(query);
        pending.push((ticket, key, fenced));
    }
    let started = Instant::now();
    let answers = ops.backend().router.read_all(&batch.partition, &queries, batch.kind, deadline).await;
    let latency = started.elapsed();
    let done = pending.into_iter().zip(queries).zip(answers).map(|(((ticket, key, fenced), query), answer)| {
        match (answer.as_ref().map(|read| &read.answer), fenced) {
            (Ok(QueryResult::FenceUnrecorded | QueryResult::Withheld(_)), Some(request)) => {
                let (ops, call) = (ops.clone(), ticket.call);
                let recording = async move { response(ops.get_entry(Ok(call), *request).await, Response::Get) };
                return ticket.complete(Completion::Deferred(Box::pin(recording)), &spans);
            }
            (Ok(&QueryResult::Withheld(bytes)), None) => {
                let (ops, partition, kind) = (ops.clone(), batch.partition.clone(), batch.kind);
                let again = async move {
                    let read = ops.backend().router.read_withheld(&partition, query, kind, Some(bytes), deadline).await;
                    let entry = entries::entry_response(key, read);
                    ops.count("get_entry", started.elapsed(), &entry);
                    response(entry, Response::Get)
                };
                return ticket.complete(Completion::Deferred(Box::pin(again)), &spans);
            }
            _ => {}
        }

        let entry = entries::entry_response(key, answer);
        ops.count("get_entry", latency, &entry);
        ticket.complete(Completion::Response(response(entry, Response::Get)), &spans)
    });
    done.collect()
}
