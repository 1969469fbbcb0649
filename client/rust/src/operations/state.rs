//! The queued and pending operations of the shared stream, and their batching.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::result::Response;
use futures_util::Stream;
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot, watch};
use tokio::time::Instant;

use crate::clock::sidecar_timeout_ms;
use crate::error::{Error, Refusal, Retry};

/// The most operations in one batch.
const BATCH_MAX: usize = 1_024;
/// A batch is closed once it reaches this size. With one more value, it stays well below a sidecar's read limit (4
/// MiB).
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// A share of the in-flight limits. It is returned when all clones are dropped.
#[derive(Clone, Debug)]
pub(crate) struct Permit(#[expect(dead_code, reason = "held, not read")] pub(super) Arc<Vec<OwnedSemaphorePermit>>);

/// Why the stream broke.
#[derive(Clone, Debug)]
pub(super) struct StreamBroken(pub(super) String);

/// Receives an operation's response, with the generation of the stream that delivered it.
pub(super) type ResponseReceiver = oneshot::Receiver<Result<(Response, u64), StreamBroken>>;

/// The state that callers, the driver and the outgoing stream share.
#[derive(Debug)]
pub(super) struct StreamState {
    state: Mutex<OperationTable>,
    generation: watch::Sender<u64>,
    /// Wakes the driver when an operation is queued.
    queued: Notify,
}

#[derive(Debug, Default)]
struct OperationTable {
    next: u64,
    /// Unsent operations, in call order. Each has a caller, or cancels a pending operation.
    queue: BTreeMap<u64, QueuedOperation>,
    pending: BTreeMap<u64, PendingOperation>,
    /// Wakes the outgoing stream.
    waker: Option<Waker>,
    /// Why the last attempt to open a stream failed.
    unreachable: Option<Error>,
}

#[derive(Debug)]
struct QueuedOperation {
    operation: v1::Operation,
    deadline: Instant,
}

#[derive(Debug)]
struct PendingOperation {
    sender: oneshot::Sender<Result<(Response, u64), StreamBroken>>,
    sent: bool,
    _permit: Permit,
}

impl StreamState {
    pub(super) fn new() -> Self {
        Self { state: Mutex::default(), generation: watch::Sender::new(1), queued: Notify::new() }
    }

    pub(super) fn generation(&self) -> watch::Receiver<u64> {
        self.generation.subscribe()
    }

    /// Queues an operation. Returns its ID and the receiver of its response.
    pub(super) fn push(&self, operation: v1::Operation, deadline: Instant, permit: Permit) -> (u64, ResponseReceiver) {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.lock();
        let id = state.enqueue(None, operation, deadline);
        state.pending.insert(id, PendingOperation { sender, sent: false, _permit: permit });
        self.wake(state);
        (id, receiver)
    }

    /// Withdraws an unsent operation, or cancels a sent one if `cancel` is set. Returns whether the operation was sent.
    pub(super) fn abandon(&self, id: u64, cancel: bool) -> bool {
        let mut state = self.lock();
        match state.pending.get(&id) {
            Some(pending) if !pending.sent => {
                state.pending.remove(&id);
                state.queue.remove(&id);
                return false;
            }
            Some(_) if cancel => {
                let request = Some(Request::Cancel(v1::Cancel {}));
                let operation = v1::Operation { request, ..v1::Operation::default() };
                state.enqueue(Some(id), operation, Instant::now());
                self.wake(state);
            }
            Some(_) | None => {}
        }
        true
    }

    /// Returns why the last attempt to open a stream failed; `None` if it succeeded.
    pub(super) fn unreachable(&self) -> Option<Error> {
        self.lock().unreachable.clone()
    }

    /// Waits until an operation is queued.
    pub(super) async fn wait_for_work(&self) {
        while self.lock().queue.is_empty() {
            self.queued.notified().await;
        }
    }

    /// Returns the request stream for the current generation.
    pub(super) fn outgoing(self: &Arc<Self>) -> OutgoingBatches {
        OutgoingBatches { shared: self.clone(), generation: *self.generation.borrow() }
    }

    /// Records that the current stream is open.
    pub(super) fn on_opened(&self) {
        self.lock().unreachable = None;
    }

    /// Passes each result to its caller.
    pub(super) fn on_results(&self, results: Vec<v1::Result>) {
        let generation = *self.generation.borrow();
        let mut state = self.lock();
        for v1::Result { id, response } in results {
            let Some(response) = response else { continue };
            if let Some(pending) = state.pending.remove(&id) {
                // The caller may have stopped waiting.
                let _ = pending.sender.send(Ok((response, generation)));
            }
        }
    }

    /// Starts the next generation, and fails all sent operations. The sidecar is about to release what the stream held.
    pub(super) fn on_broken(&self, reason: &str, unreachable: Option<Error>) {
        // This comes first, so that lock guards are invalid before this side closes the stream.
        self.generation.send_modify(|generation| *generation += 1);
        // A stream that the sidecar has rejected for good, as for a wrong token, has carried no operation.
        let rejection = match &unreachable {
            Some(Error::Refused(Refusal { code, message, retry: Retry::Never })) => Some(v1::Failure {
                code: code.clone(),
                message: message.clone(),
                retry: "never".to_owned(),
                next_number: 0,
            }),
            _ => None,
        };

        let mut state = self.lock();
        state.unreachable = unreachable;
        // The operations that these cancellations refer to ended with the stream.
        state.queue.retain(|_, queued| !matches!(queued.operation.request, Some(Request::Cancel(_))));
        if rejection.is_some() {
            state.queue.clear();
        }
        for (_, pending) in state.pending.extract_if(.., |_, pending| pending.sent || rejection.is_some()) {
            let rejected = rejection.clone().map(|failure| (Response::Failure(failure), 0));
            let _ = pending.sender.send(rejected.ok_or_else(|| StreamBroken(reason.to_owned())));
        }
        self.wake(state);
    }

    fn wake(&self, mut state: MutexGuard<'_, OperationTable>) {
        let waker = state.waker.take();
        drop(state);
        self.queued.notify_one();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn lock(&self) -> MutexGuard<'_, OperationTable> {
        self.state.lock().expect("no panic while the lock is held")
    }
}

impl OperationTable {
    /// Appends an operation and returns its queue position. That position is also its ID, unless it refers to the
    /// operation `target`.
    fn enqueue(&mut self, target: Option<u64>, mut operation: v1::Operation, deadline: Instant) -> u64 {
        self.next += 1;
        let position = self.next;
        operation.id = target.unwrap_or(position);
        self.queue.insert(position, QueuedOperation { operation, deadline });
        position
    }

    /// Removes as many queued operations as fit into one batch.
    fn take_batch(&mut self) -> Vec<v1::Operation> {
        let (mut operations, mut bytes) = (Vec::new(), 0);
        let now = Instant::now();
        while operations.len() < BATCH_MAX && bytes < BATCH_BYTES_MAX {
            let Some((position, QueuedOperation { mut operation, deadline })) = self.queue.pop_first() else { break };
            operation.timeout_ms = sidecar_timeout_ms(deadline.saturating_duration_since(now));
            if let Some(pending) = self.pending.get_mut(&position) {
                pending.sent = true;
            }
            bytes += estimated_size(&operation);
            operations.push(operation);
        }
        operations
    }
}

/// Estimates the size of an operation on the wire.
fn estimated_size(operation: &v1::Operation) -> usize {
    const OVERHEAD: usize = 64;
    operation.request.as_ref().map_or(0, Request::encoded_len) + OVERHEAD
}

/// The request side of one stream. It yields the queued operations whenever the connection is writable.
#[derive(Debug)]
pub(super) struct OutgoingBatches {
    shared: Arc<StreamState>,
    generation: u64,
}

impl Stream for OutgoingBatches {
    type Item = v1::OperationBatch;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.shared.lock();
        if *self.shared.generation.borrow() != self.generation {
            return Poll::Ready(None);
        }
        let operations = state.take_batch();
        if operations.is_empty() {
            state.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Some(v1::OperationBatch { operations }))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::StreamExt as _;

    use super::*;

    fn permit() -> Permit {
        Permit(Arc::new(Vec::new()))
    }

    fn push(shared: &StreamState, request: Request) -> (u64, ResponseReceiver) {
        let operation = v1::Operation { request: Some(request), ..v1::Operation::default() };
        shared.push(operation, Instant::now() + Duration::from_secs(5), permit())
    }

    fn get() -> Request {
        Request::Get(v1::GetEntryRequest::default())
    }

    fn put(bytes: usize) -> Request {
        Request::Put(v1::PutRequest { value: vec![0; bytes].into(), ..v1::PutRequest::default() })
    }

    async fn ids(outgoing: &mut OutgoingBatches) -> Vec<u64> {
        outgoing.next().await.expect("the stream is open").operations.iter().map(|operation| operation.id).collect()
    }

    #[tokio::test]
    async fn queued_operations_are_sent_in_one_batch_in_call_order() {
        let shared = Arc::new(StreamState::new());
        let mut outgoing = shared.outgoing();
        let pending: Vec<_> = (0..100).map(|_| push(&shared, get())).collect();
        assert_eq!(ids(&mut outgoing).await, pending.iter().map(|(id, _)| *id).collect::<Vec<_>>());
        assert!(futures_util::poll!(outgoing.next()).is_pending(), "the queue is empty");
        let (id, _answer) = push(&shared, get());
        assert_eq!(ids(&mut outgoing).await, [id]);
    }

    #[tokio::test]
    async fn a_batch_stays_below_the_read_limit_of_a_sidecar() {
        let shared = Arc::new(StreamState::new());
        let mut outgoing = shared.outgoing();
        let _asked: Vec<_> = (0..8).map(|_| push(&shared, put(1024 * 1024))).collect();
        for _ in 0..8 {
            assert_eq!(ids(&mut outgoing).await.len(), 1);
        }
    }

    #[tokio::test]
    async fn a_broken_stream_fails_sent_operations_and_keeps_unsent_ones_for_the_next() {
        let shared = Arc::new(StreamState::new());
        let mut first = shared.outgoing();
        let (_, sent) = push(&shared, get());
        ids(&mut first).await;
        let (queued_id, mut queued) = push(&shared, get());
        let mut generation = shared.generation();
        shared.on_broken("it ended", None);
        assert!(generation.has_changed().expect("the sender is there"));
        assert_eq!(sent.await.expect("a result").expect_err("the stream broke").0, "it ended");
        assert!(queued.try_recv().is_err(), "the unsent operation still waits");
        assert!(first.next().await.is_none(), "the old stream has ended");
        assert_eq!(ids(&mut shared.outgoing()).await, [queued_id]);
        let response = Response::Ended(v1::Ended {});
        shared.on_results(vec![v1::Result { id: queued_id, response: Some(response) }]);
        let (_, delivered_in) = queued.await.expect("a result").expect("a response");
        assert_eq!(delivered_in, *generation.borrow_and_update());
    }

    #[tokio::test]
    async fn an_abandoned_operation_is_withdrawn_or_cancelled_by_its_id() {
        let shared = Arc::new(StreamState::new());
        let mut outgoing = shared.outgoing();
        let (id, _) = push(&shared, get());
        assert!(!shared.abandon(id, true), "it was not sent");
        let (waits, receiver) = push(&shared, Request::Acquire(v1::AcquireRequest::default()));
        assert_eq!(ids(&mut outgoing).await, [waits]);
        assert!(shared.abandon(waits, true));
        let cancel = outgoing.next().await.expect("the stream is open").operations.remove(0);
        assert_eq!((cancel.id, cancel.request), (waits, Some(Request::Cancel(v1::Cancel {}))));
        shared.on_results(vec![v1::Result { id: waits, response: Some(Response::Ended(v1::Ended {})) }]);
        assert!(receiver.await.is_ok());
        let state = shared.lock();
        assert!(state.pending.is_empty() && state.queue.is_empty());
    }
}
