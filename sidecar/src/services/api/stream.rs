//! The stream of operations: one gRPC stream that carries many requests, for applications that need speed.
//!
//! ```text
//!   OperationBatch ─► backlog ─► in flight (at most one window) ─► completed ─► ResultBatch
//!                                     ▲ watches stay here until they end, outside the window
//! ```
//! A stream runs entirely in the task that writes its results; nothing is spawned per operation. Results that complete
//! while the task runs are sent together, and `coalescing` lets some wait briefly for more. The stream is not read
//! while its window is full or its results are not being read.
//!
//! A cancelled operation gets the result `ended`. Reads and writes cannot be cancelled, since they complete soon. When
//! the stream ends, its watches end, its lock waiters leave their queues, and its locks are released.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use coterie_core::{PrimitiveKind, Rejection};
use coterie_env::budget::SMALL_BYTES;
use coterie_env::{Budget, Charge};
use coterie_proto::v1::result::Response;
use coterie_proto::{shared, v1};
use futures_util::future::{AbortHandle, Abortable, BoxFuture, Pending, abortable, pending, poll_immediate};
use futures_util::stream::{BoxStream, Fuse, FuturesUnordered, Stream, StreamExt as _};
use tokio::time::Instant;
use tonic::Status;

use super::call::RequestMetadata;
use super::ops::entries::EntryWrite;
use super::ops::tasks::submissions::SubmittedTask;
use super::ops::{OperationClass, Ops};
use crate::applications::locks::Requester;
use crate::base::buffers::trim_drained;
use crate::base::grpc_streams::MessageReader;
use crate::base::limits::{
    EVENTS_AT_ONCE, RESULT_BYTES_MAX, RESULTS_BYTES, STREAM_ANSWERS_DIVISOR, STREAM_WINDOW, STREAM_WINDOW_BYTES,
};
use crate::base::rejections::invalid;
use crate::base::traces::{Span, SpanContext};
use crate::routing::router::reads::within_part;

mod batching;
mod coalescing;
mod dispatch;
mod encoding;
mod incoming;
mod locations;
mod locks;
mod reads;
mod tasks;

use batching::{CompletedOperation, Completion, OperationTicket, PendingBatches};
use coalescing::ResultCoalescer;
use dispatch::value_bytes;
use encoding::{RESULT_OVERHEAD_BYTES, encoded_size, failure, response, too_large};
use incoming::IncomingOperations;
use locations::LocationCache;
use locks::{LockGrant, OwnedLock};

/// One message of a watch.
enum WatchMessage {
    /// An encoded message of a map's feed, which many streams may share.
    Map(Bytes),
    Other(Response),
}

impl WatchMessage {
    fn bytes(&self) -> usize {
        match self {
            Self::Map(event) => event.len(),
            Self::Other(response) => encoded_size(response),
        }
    }
}

/// Completes when the application cancels the operation. Every message has one, and a `CancellationToken` would take
/// several locks for each.
type Cancelled = Abortable<Pending<()>>;

/// What an operation in flight has produced.
enum Progress {
    /// An operation completed. `bytes` is its share of the window.
    Completed { id: u64, response: Response, bytes: usize },
    /// A batch completed.
    BatchCompleted(Vec<CompletedOperation>),
    /// An acquire completed, or was cancelled and has no outcome.
    AcquireEnded { id: u64, is_in_window: bool, outcome: Option<Result<LockGrant, Rejection>> },
    /// A watch continues. `messages` is `None` when it has just started.
    WatchMessages { messages: Option<Vec<WatchMessage>>, watching: ActiveWatch },
    /// A task was accepted, and its producer may wait for the result.
    TaskSubmitted { id: u64, submitted: SubmittedTask, bytes: usize },
    /// An operation completed outside the window: a started watch, or one that waited for another application.
    WaitCompleted { id: u64, response: Response },
}

/// A running watch of a stream.
struct ActiveWatch {
    id: u64,
    events: Fuse<BoxStream<'static, WatchMessage>>,
    cancelled: Cancelled,
}

/// Serves one stream of operations, and yields its results.
pub struct OperationStream {
    ops: Ops,
    incoming: IncomingOperations,
    /// Reads and writes that have not been sent to their partitions.
    batches: PendingBatches,
    running: FuturesUnordered<BoxFuture<'static, Progress>>,
    /// The number of operations in the window, and the bytes of their values.
    window: usize,
    window_bytes: usize,
    /// Counts those values as requests.
    window_charge: Charge,
    /// The operations that can be cancelled, by ID.
    cancels: BTreeMap<u64, AbortHandle>,
    owned_locks: Vec<OwnedLock>,
    requester: Arc<Requester>,
    locations: LocationCache,
    /// Unsent results, each with its approximate size.
    ready: VecDeque<(shared::Result, usize)>,
    ready_bytes: usize,
    /// Counts those results as answers.
    ready_charge: Charge,
    /// Its part of the budget for answers, so that a frozen process leaves room for the others of its pod.
    answers: Budget,
    _open: Charge,
    coalescer: ResultCoalescer,
    stopped: BoxFuture<'static, ()>,
    /// Set when the process stops or the incoming stream fails.
    outcome: Option<Result<(), Status>>,
}

impl OperationStream {
    /// Starts to serve `incoming`.
    pub fn new(ops: Ops, incoming: MessageReader, open: Charge) -> Self {
        let budgets = Arc::clone(&ops.backend().env.budgets);
        let answers = budgets.answers.part(budgets.answers.size() / STREAM_ANSWERS_DIVISOR);
        let stopped = Box::pin(ops.backend().stopping.clone().cancelled_owned());
        Self {
            ops: ops.for_stream(),
            incoming: IncomingOperations::new(incoming, budgets.requests.clone()),
            window_charge: budgets.requests.charge(0),
            ready_charge: answers.charge(0),
            answers,
            _open: open,
            batches: PendingBatches::default(),
            running: FuturesUnordered::new(),
            window: 0,
            window_bytes: 0,
            cancels: BTreeMap::new(),
            owned_locks: Vec::new(),
            requester: Arc::default(),
            locations: LocationCache::default(),
            ready: VecDeque::new(),
            ready_bytes: 0,
            coalescer: ResultCoalescer::default(),
            stopped,
            outcome: None,
        }
    }

    fn has_capacity(&self) -> bool {
        self.window < STREAM_WINDOW && self.window_bytes < STREAM_WINDOW_BYTES && self.ready_bytes < RESULTS_BYTES
    }

    /// Reads and starts operations while the window has capacity.
    fn read_operations(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        while self.has_capacity() {
            if let Some(operation) = self.incoming.next_of_batch()? {
                self.start(operation);
                continue;
            }

            self.window_charge.resize(self.window_bytes);
            if !self.incoming.poll_batch(cx)? {
                break;
            }
            self.locations.refresh(&self.ops);
        }
        Ok(())
    }

    /// Brings the charges up to date. Call it before anything that may wait for their budgets.
    fn charge(&mut self) {
        self.window_charge.resize(self.window_bytes);
        self.ready_charge.resize(self.ready_bytes);
    }

    fn start(&mut self, operation: v1::Operation) {
        let id = operation.id;
        let bytes = operation.request.as_ref().map_or(0, value_bytes);
        self.window += 1;
        self.window_bytes += bytes;
        let trace = SpanContext::from_traceparent(operation.traceparent.as_bytes());
        if let Err(rejection) = self.try_start(operation, bytes, trace) {
            self.reject(id, bytes, "stream", trace, rejection);
        }
    }

    /// Completes an operation that could not start, and counts it under this label.
    fn reject(
        &mut self,
        id: u64,
        bytes: usize,
        operation: &'static str,
        trace: Option<SpanContext>,
        rejection: Rejection,
    ) {
        self.ops.tracer().request(operation, trace).finish(&rejection);
        self.complete(id, failure(&rejection), bytes);
        self.ops.count_unstarted(operation, rejection);
    }

    fn try_start(
        &mut self,
        operation: v1::Operation,
        bytes: usize,
        trace: Option<SpanContext>,
    ) -> Result<(), Rejection> {
        let v1::Operation { id, timeout_ms, client_id, request_id, request, traceparent: _ } = operation;
        let request = request.ok_or_else(|| invalid("request", "is missing, or not known to this version"))?;
        let call = RequestMetadata { trace, ..RequestMetadata::from_fields(&client_id, &request_id, timeout_ms)? };
        self.dispatch(id, bytes, call, request)
    }

    fn cancel(&mut self, id: u64) {
        if let Some(cancel) = self.cancels.get(&id) {
            cancel.abort();
        }
        self.window -= 1;
    }

    /// Admits an operation that the stream serves without its unary call.
    fn admit(&self, id: u64, bytes: usize, call: RequestMetadata) -> Result<OperationTicket, Rejection> {
        self.ops.check_state(OperationClass::Ordinary)?;
        Ok(OperationTicket { id, bytes, call, _capacity: self.ops.admit_operation()? })
    }

    /// Adds a write to a batch. A write that needs the management group first runs as its unary call.
    fn start_write<W: EntryWrite>(&mut self, ticket: OperationTicket, mut request: W) -> Result<(), Rejection> {
        let (map, partition_group) = request.map();
        let location = self.locations.find(&self.ops, PrimitiveKind::Map, map, partition_group)?;
        if self.ops.can_batch(&location, &mut request)? {
            return self.batches.add_entry_write(&location, ticket, request);
        }
        let (ops, OperationTicket { id, bytes, call, .. }) = (self.ops.clone(), ticket);
        self.run_after_batches(async move {
            let written = ops.write_entry(Ok(call), request).await;
            Progress::Completed { id, response: response(written, W::to_stream), bytes }
        });
        Ok(())
    }

    /// Adds a get to a batch. A get that needs the management group first runs as its unary call.
    fn start_get(&mut self, ticket: OperationTicket, mut request: v1::GetEntryRequest) -> Result<(), Rejection> {
        let location = self.locations.find(&self.ops, PrimitiveKind::Map, &request.map, &request.partition_group)?;
        if self.ops.can_batch_get(&location, &mut request)? {
            return self.batches.add_get(&location, ticket, request);
        }
        let (ops, OperationTicket { id, bytes, call, .. }) = (self.ops.clone(), ticket);
        self.run_after_batches(async move {
            Progress::Completed { id, response: response(ops.get_entry(Ok(call), request).await, Response::Get), bytes }
        });
        Ok(())
    }

    /// Runs a request to a partition that is not part of a batch. The batches of earlier operations start first.
    fn run_after_batches(&mut self, operation: impl Future<Output = Progress> + Send + 'static) {
        self.dispatch_batches();
        self.running.push(Box::pin(operation));
    }

    /// Sends the pending batches.
    fn dispatch_batches(&mut self) {
        self.coalescer.started(self.batches.len());
        self.running.extend(self.batches.dispatch(&self.ops));
    }

    /// Runs an operation with a stream of results, until that ends or is cancelled.
    fn watch(
        &mut self,
        id: u64,
        bytes: usize,
        open: impl Future<Output = Result<BoxStream<'static, WatchMessage>, Rejection>> + Send + 'static,
    ) -> Result<(), Rejection> {
        let mut cancelled = self.cancellable(id)?;
        self.running.push(Box::pin(async move {
            let opened = tokio::select! {
                opened = open => opened,
                _ = &mut cancelled => return Progress::Completed { id, response: Response::Ended(v1::Ended {}), bytes },
            };
            match opened {
                Ok(events) => {
                    let events = events.fuse();
                    Progress::WatchMessages { messages: None, watching: ActiveWatch { id, events, cancelled } }
                }
                Err(rejection) => Progress::Completed { id, response: failure(&rejection), bytes },
            }
        }));
        Ok(())
    }

    /// Runs an operation with one result.
    fn run<T: 'static>(
        &mut self,
        id: u64,
        bytes: usize,
        name: &'static str,
        span: Span,
        of: fn(T) -> Response,
        serve: impl Future<Output = (Result<T, Rejection>, Ops)> + Send + 'static,
    ) {
        self.run_after_batches(async move {
            let started = Instant::now();
            let (result, ops) = serve.await;
            span.finish(&result);
            ops.count(name, started.elapsed(), &result);
            Progress::Completed { id, response: response(result, of), bytes }
        });
    }

    fn cancellable(&mut self, id: u64) -> Result<Cancelled, Rejection> {
        if self.cancels.contains_key(&id) {
            return Err(invalid("id", format_args!("{id} belongs to an open operation; choose another")));
        }
        let (cancelled, cancel) = abortable(pending());
        self.cancels.insert(id, cancel);
        Ok(cancelled)
    }

    fn handle_progress(&mut self, update: Progress) {
        match update {
            Progress::Completed { id, response, bytes } => self.complete_cancellable(id, response, bytes),
            Progress::BatchCompleted(done) => {
                let (operations, ready) = (done.len(), self.ready.len());
                for CompletedOperation { id, completion, bytes } in done {
                    match completion {
                        Completion::Response(response) => self.complete(id, response, bytes),
                        Completion::Submitted(submitted) => self.handle_submitted(id, bytes, submitted),
                        Completion::Duplicate(submission) => self.await_submission(id, bytes, submission),
                        Completion::Deferred(response) => {
                            self.running.push(Box::pin(async move {
                                Progress::Completed { id, response: response.await, bytes }
                            }));
                        }
                    }
                }
                let results = self.ready.len() - ready;
                self.coalescer.completed(results);
                self.coalescer.left(operations - results);
            }
            Progress::AcquireEnded { id, is_in_window, outcome } => {
                self.window -= usize::from(is_in_window);
                let response = outcome.map_or(Response::Ended(v1::Ended {}), |acquired| self.accept_grant(acquired));
                self.complete_outside_window(id, response);
            }
            Progress::WatchMessages { messages, watching } => {
                let id = watching.id;
                if messages.is_none() {
                    // A started watch leaves the window.
                    self.window -= 1;
                    self.push_result(id, Response::Begun(v1::Begun {}));
                }
                for message in messages.into_iter().flatten() {
                    match message {
                        WatchMessage::Map(event) => {
                            let bytes = RESULT_OVERHEAD_BYTES + event.len();
                            self.push_encoded(shared::Result::Event { id, event }, bytes);
                        }
                        WatchMessage::Other(response) => {
                            if !self.push_result(id, response) {
                                self.cancels.remove(&id);
                                return;
                            }
                        }
                    }
                }
                self.running.push(Box::pin(next_event(watching)));
            }
            Progress::TaskSubmitted { id, submitted, bytes } => self.handle_submitted(id, bytes, submitted),
            Progress::WaitCompleted { id, response } => self.complete_outside_window(id, response),
        }
    }

    /// Completes a cancellable operation that is in the window.
    fn complete_cancellable(&mut self, id: u64, response: Response, bytes: usize) {
        self.leave_window(bytes);
        self.complete_outside_window(id, response);
    }

    /// Completes a cancellable operation that is outside the window.
    fn complete_outside_window(&mut self, id: u64, response: Response) {
        if !self.cancels.is_empty() {
            self.cancels.remove(&id);
        }
        self.push_result(id, response);
    }

    fn complete(&mut self, id: u64, response: Response, bytes: usize) {
        self.leave_window(bytes);
        self.push_result(id, response);
    }

    fn leave_window(&mut self, bytes: usize) {
        self.window -= 1;
        self.window_bytes -= bytes;
    }

    /// Queues a result. One that is too large for a message becomes a failure, and false is returned: sending it would
    /// end the stream and all its claims.
    fn push_result(&mut self, id: u64, response: Response) -> bool {
        let bytes = encoded_size(&response);
        let (fits, response) = match bytes {
            ..=RESULT_BYTES_MAX => (true, response),
            _ => (false, failure(&too_large(bytes))),
        };
        let result = v1::Result { id, response: Some(response) };
        self.push_encoded(shared::Result::Plain(result), if fits { bytes } else { RESULT_OVERHEAD_BYTES });
        fits
    }

    fn push_encoded(&mut self, result: shared::Result, bytes: usize) {
        self.ready_bytes += bytes;
        self.ready.push_back((result, bytes));
    }

    /// Takes as many ready results as fit one message, if there are any.
    fn batch(&mut self) -> Option<shared::ResultBatch> {
        let (mut results, mut total_bytes) = (Vec::with_capacity(self.ready.len()), 0);
        while total_bytes < RESULTS_BYTES
            && let Some((result, bytes)) = self.ready.pop_front()
        {
            total_bytes += bytes;
            results.push(result);
        }
        self.ready_bytes -= total_bytes;
        self.charge();
        trim_drained(&mut self.ready, results.len());
        (!results.is_empty()).then_some(shared::ResultBatch { results })
    }
}

impl Stream for OperationStream {
    type Item = Result<shared::ResultBatch, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        within_part(self.answers.clone(), || self.poll_results(cx))
    }
}

impl OperationStream {
    fn poll_results(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<shared::ResultBatch, Status>>> {
        loop {
            if self.outcome.is_none() {
                self.outcome = match self.stopped.as_mut().poll(cx) {
                    Poll::Ready(()) => Some(Ok(())),
                    Poll::Pending => self.read_operations(cx).err().map(Err),
                };
            }
            if let Some(outcome) = self.outcome.clone() {
                // First send the completed results, including that local members have stopped leading.
                for _ in 0..self.running.len() {
                    let Poll::Ready(Some(update)) = self.running.poll_next_unpin(cx) else { break };
                    self.handle_progress(update);
                }
                let last = self.batch().map(Ok);
                return Poll::Ready(last.or_else(|| outcome.err().map(Err)));
            }
            self.dispatch_batches();
            self.charge();
            let mut progress = false;
            while self.ready_bytes < RESULTS_BYTES {
                match self.running.poll_next_unpin(cx) {
                    Poll::Ready(Some(update)) => {
                        progress = true;
                        self.handle_progress(update);
                        self.charge();
                    }
                    Poll::Ready(None) | Poll::Pending => break,
                }
            }
            // Freed capacity admits more operations, and those that complete at once share the message.
            if progress && self.ready_bytes < RESULTS_BYTES && (self.ready.is_empty() || self.incoming.has_backlog()) {
                continue;
            }
            if self.ready_bytes < RESULTS_BYTES && self.coalescer.waits(cx, self.ready.len()) {
                if progress {
                    continue;
                }
                return Poll::Pending;
            }
            if let Some(batch) = self.batch() {
                self.coalescer.sent();
                return Poll::Ready(Some(Ok(batch)));
            }
            let is_finished = self.incoming.has_ended() && self.running.is_empty();
            assert!(self.ready.is_empty(), "all ready results were sent");
            return if is_finished { Poll::Ready(None) } else { Poll::Pending };
        }
    }
}

/// Waits for a message of a watch, and adds those that are ready.
async fn next_event(mut watching: ActiveWatch) -> Progress {
    let first = tokio::select! {
        message = watching.events.next() => message,
        _ = &mut watching.cancelled => None,
    };
    let Some(first) = first else {
        return Progress::WaitCompleted { id: watching.id, response: Response::Ended(v1::Ended {}) };
    };

    let (mut bytes, mut messages) = (first.bytes(), vec![first]);
    while messages.len() < EVENTS_AT_ONCE
        && bytes <= SMALL_BYTES
        && let Some(Some(message)) = poll_immediate(watching.events.next()).await
    {
        bytes += message.bytes();
        messages.push(message);
    }
    Progress::WatchMessages { messages: Some(messages), watching }
}
