//! The bidirectional stream that all maps, locks, queues and messages of a client share.
//!
//! ```text
//!  callers ─ permit ─▶ queue ─▶ OutgoingBatches: drains the queue when the connection is writable ─▶ sidecar
//!     ▲                             │ a drained operation counts as sent                                │
//!     └──────── pending: the caller of each ID ◀──────── driver: reads and reconnects ◀──── responses ──┘
//! ```
//! Batching adds no delay: a batch is whatever is queued when the connection is writable. When the stream breaks,
//! callers retry their sent operations with the same request ID until their deadline (D11). Unsent operations wait for
//! the next stream.
//!
//! Each stream has a number, its *generation*. The sidecar releases what a stream holds when that stream ends, so a
//! lock guard compares generations to detect the loss.
//!
//! Watches do not use this stream, because one slow watcher would block it or need an unbounded queue. Each watch has
//! its own HTTP/2 stream, with its own flow control, on the same connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_proto::v1;
use coterie_proto::v1::operation::Request;
use coterie_proto::v1::operations_client::OperationsClient;
use coterie_proto::v1::result::Response;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::auth::AuthChannel;
use crate::backoff::Backoff;
use crate::client_id_slots::{ClientIdSlots, InFlightId};
use crate::clock::DURATION_MAX;
use crate::error::{CallKind, Error, Refusal, Retry};
use crate::request_id::RequestId;
use crate::resend;
use crate::traces::CallSpan;
use state::{Permit, StreamBroken, StreamState};

mod driver;
mod state;

/// The limit on ordinary calls in flight. With the other classes, it stays below a sidecar's limit per stream (1,024).
const CALLS_MAX: usize = 576;
/// The limit on the values of those calls. With [`SETTLES_KIB_MAX`] it stays below a sidecar's limit per stream (4
/// MiB), so the sidecar never stops reading.
const VALUES_KIB_MAX: usize = 2_560;
/// The limits on task settlements and message replies in flight. They are separate, so that calls to an unavailable
/// partition cannot block them.
const SETTLES_MAX: usize = 128;
const SETTLES_KIB_MAX: usize = 1_024;
/// The limits on messages that await replies. They equal the sidecar's, and do not count against its limit per stream.
/// Further messages are rejected, because blocking could deadlock two applications that send to each other.
const MESSAGES_MAX: usize = 512;
const MESSAGES_KIB_MAX: usize = 8 * 1024;
/// The size limit of one operation. Added to an almost full batch, it stays below the largest message that a sidecar
/// reads.
const OPERATION_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The limit on lock renewals and releases in flight. It is separate, so that they never wait behind other operations.
const URGENT_MAX: usize = 64;

/// A client's shared stream. Cheap to clone; the stream closes when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Operations(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    shared: Arc<StreamState>,
    slots: ClientIdSlots,
    timeout: Duration,
    calls: Arc<Semaphore>,
    values: Arc<Semaphore>,
    urgent: Arc<Semaphore>,
    settles: Arc<Semaphore>,
    settle_bytes: Arc<Semaphore>,
    messages: Arc<Semaphore>,
    message_bytes: Arc<Semaphore>,
    runtime: Handle,
    _driver: AbortOnDropHandle<()>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        // The connection owns the request side of the stream, and stays open until that side ends.
        self.shared.on_broken("the client has shut down", None);
    }
}

/// The in-flight limit that an operation counts against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperationClass {
    /// An ordinary call with a value of this many bytes.
    Call(usize),
    /// The renewal or release of a lock.
    Urgent,
    /// A task settlement or message reply of this many bytes.
    Settle(usize),
    /// A message of this many bytes, which waits for another application's reply.
    Message(usize),
    /// A wait, which the sidecar does not count, or a consumer's heartbeat or drain, of which it has one at a time.
    Unlimited,
}

/// One attempt of an operation.
pub(crate) struct Attempt {
    pub(crate) request: Request,
    /// The request ID, for a write.
    pub(crate) identity: Option<RequestId>,
    /// Kept until the response arrives, even if the caller has stopped waiting.
    pub(crate) permit: Permit,
    /// The attempt is withdrawn if it is still unsent at this time. The sidecar gets a slightly earlier deadline.
    pub(crate) send_by: Instant,
    /// The attempt fails if no response has arrived by this time.
    pub(crate) deadline: Instant,
    /// Makes the operation cancellable, and receives a response that arrives after the cancellation.
    pub(crate) undo: Option<Undo>,
}

/// Reverts a cancelled operation, given its late response and the generation of the stream that delivered it.
pub(crate) type Undo = Box<dyn FnOnce(Response, u64) + Send>;

/// The outcome of one attempt.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The sidecar's response, and the generation of the stream that delivered it.
    Response(Response, u64),
    /// The operation was sent, and then the stream broke.
    Broken(String),
    /// The operation was never sent.
    NotSent,
    /// The operation was sent, and no response arrived in time.
    TimedOut,
}

impl Outcome {
    fn error_code(&self) -> Option<&str> {
        match self {
            Self::Response(Response::Failure(failure), _) => Some(&failure.code),
            Self::Response(..) => None,
            Self::Broken(_) => Some("disconnected"),
            Self::NotSent | Self::TimedOut => Some("deadline_exceeded"),
        }
    }
}

impl Operations {
    /// Starts the driver, which opens the stream on demand. Must be called within a Tokio runtime.
    pub(crate) fn start(
        api: OperationsClient<AuthChannel>,
        endpoint: Arc<str>,
        slots: ClientIdSlots,
        timeout: Duration,
    ) -> Self {
        let shared = Arc::new(StreamState::new());
        let driver = tokio::spawn(driver::run(shared.clone(), api, endpoint, timeout));
        Self(Arc::new(Inner {
            shared,
            slots,
            timeout,
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            values: Arc::new(Semaphore::new(VALUES_KIB_MAX)),
            urgent: Arc::new(Semaphore::new(URGENT_MAX)),
            settles: Arc::new(Semaphore::new(SETTLES_MAX)),
            settle_bytes: Arc::new(Semaphore::new(SETTLES_KIB_MAX)),
            messages: Arc::new(Semaphore::new(MESSAGES_MAX)),
            message_bytes: Arc::new(Semaphore::new(MESSAGES_KIB_MAX)),
            runtime: Handle::current(),
            _driver: AbortOnDropHandle::new(driver),
        }))
    }

    /// Returns a receiver of the generation of the current stream, or of the next one if none is open.
    pub(crate) fn generation(&self) -> watch::Receiver<u64> {
        self.0.shared.generation()
    }

    /// Returns the timeout of a call.
    pub(crate) fn timeout(&self) -> Duration {
        self.0.timeout
    }

    /// Returns why the last attempt to open a stream failed; `None` if it succeeded.
    pub(crate) fn unreachable(&self) -> Option<Error> {
        self.0.shared.unreachable()
    }

    /// Spawns a background task. Also works outside the runtime, for example in `Drop`.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.runtime.spawn(task);
    }

    /// Mints a request ID, which occupies its client ID slot until it is dropped.
    pub(crate) fn mint(&self) -> InFlightId {
        self.0.slots.mint()
    }

    /// Sends a read, and retries it until it gets a response or times out.
    pub(crate) async fn read(&self, request: Request) -> Result<Response, Error> {
        self.call(&request, CallKind::Read, OperationClass::Call(0), self.deadline()).await
    }

    /// Sends a write, and retries it with the same request ID while its outcome is unknown, until it times out.
    pub(crate) async fn write(
        &self,
        request: Request,
        request_id: Option<RequestId>,
        class: OperationClass,
    ) -> Result<Response, Error> {
        let deadline = self.deadline();
        if let Some(id) = request_id {
            return self.call(&request, CallKind::Write(id), class, deadline).await.map_err(resend::with_fixed_id);
        }

        let call = || async {
            let minted = self.mint();
            self.call(&request, CallKind::Write(minted.request), class, deadline).await
        };
        resend::with_new_ids(call).await
    }

    /// Sends an operation without a request ID and without retries. Messages go out in the order in which their futures
    /// are first polled. Dropping the future cancels a message.
    pub(crate) async fn send_at_most_once(&self, request: Request, class: OperationClass) -> Result<Response, Error> {
        check_size(&request)?;
        let deadline = self.deadline();
        let permit = self.permit(class, deadline).await?;
        let undo = matches!(class, OperationClass::Message(_)).then(nothing_to_undo);
        let attempt = Attempt { request, identity: None, permit, send_by: deadline, deadline, undo };
        match self.attempt(attempt).await {
            Outcome::Response(Response::Failure(failure), _) => Err(Error::from_failure(failure)),
            Outcome::Response(response, _) => Ok(response),
            Outcome::Broken(message) => Err(Error::Disconnected { message }),
            Outcome::NotSent => Err(self.timeout_error(CallKind::Read, None)),
            Outcome::TimedOut => Err(Error::timeout(CallKind::Read)),
        }
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.0.timeout
    }

    /// Sends a read or a write, with the SDK's own retries until `deadline`.
    pub(crate) async fn call(
        &self,
        request: &Request,
        kind: CallKind,
        class: OperationClass,
        deadline: Instant,
    ) -> Result<Response, Error> {
        check_size(request)?;
        let permit = self.permit(class, deadline).await?;
        let identity = match kind {
            CallKind::Read => None,
            CallKind::Write(id) => Some(id),
        };

        let attempt = || async {
            let (request, permit) = (request.clone(), permit.clone());
            let attempt = Attempt { request, identity, permit, send_by: deadline, deadline, undo: None };
            self.result(self.attempt(attempt).await, kind)
        };
        resend::until(deadline, attempt).await
    }

    /// Sends a wait without a time limit, and repeats it after each transient error. Dropping the future cancels it.
    pub(crate) async fn wait(&self, request: Request) -> Result<(), Error> {
        self.wait_while_readable(request, None).await
    }

    /// Waits like [`Operations::wait`]. After a transient error it sends `read`, and fails if that does.
    pub(crate) async fn wait_while_readable(&self, request: Request, read: Option<Request>) -> Result<(), Error> {
        check_size(&request)?;
        let mut backoff = Backoff::default();
        loop {
            let send_by = self.deadline();
            let permit = self.permit(OperationClass::Unlimited, send_by).await?;
            let (deadline, undo) = (send_by + DURATION_MAX, Some(nothing_to_undo()));
            let attempt = Attempt { request: request.clone(), identity: None, permit, send_by, deadline, undo };

            match self.result(self.attempt(attempt).await, CallKind::Read) {
                Ok(Response::TakePermits(_) | Response::WaitForNumber(_) | Response::WaitForMembers(_)) => {
                    return Ok(());
                }
                Ok(_) => return Err(Error::Protocol { missing: "end of the wait" }),
                Err(error) if error.retry() == Retry::Never => return Err(error),
                Err(_) => backoff.wait().await,
            }
            if let Some(read) = &read {
                self.read(read.clone()).await?;
            }
        }
    }

    /// Returns the result of one attempt of a call.
    fn result(&self, outcome: Outcome, kind: CallKind) -> Result<Response, Error> {
        match outcome {
            Outcome::Response(Response::Failure(failure), _) if failure.code == "unknown" => {
                Err(self.timeout_error(kind, Some(failure.message)))
            }
            Outcome::Response(Response::Failure(failure), _) => Err(Error::from_failure(failure)),
            Outcome::Response(response, _) => Ok(response),
            Outcome::Broken(reason) => Err(self.timeout_error(kind, Some(reason))),
            Outcome::NotSent => Err(self.timeout_error(kind, None)),
            Outcome::TimedOut => Err(Error::timeout(kind)),
        }
    }

    /// Acquires a permit for an operation of this class.
    pub(crate) async fn permit(&self, class: OperationClass, deadline: Instant) -> Result<Permit, Error> {
        let Inner { calls, values, urgent, settles, settle_bytes, messages, message_bytes, .. } = &*self.0;
        let kib =
            |bytes: usize, max: usize| u32::try_from(bytes.div_ceil(1024).min(max)).expect("the limits fit in a u32");
        let both = async |count: &Arc<Semaphore>, bytes: &Arc<Semaphore>, kib: u32| {
            let bytes = bytes.clone().acquire_many_owned(kib).await.map_err(closed)?;
            Ok::<_, Error>(vec![count.clone().acquire_owned().await.map_err(closed)?, bytes])
        };
        let take = async {
            Ok(Permit(Arc::new(match class {
                OperationClass::Call(bytes) => both(calls, values, kib(bytes, VALUES_KIB_MAX)).await?,
                OperationClass::Settle(bytes) => both(settles, settle_bytes, kib(bytes, SETTLES_KIB_MAX)).await?,
                OperationClass::Message(bytes) => {
                    let bytes = message_bytes.clone().try_acquire_many_owned(kib(bytes, MESSAGES_KIB_MAX));
                    let (count, bytes) = (messages.clone().try_acquire_owned(), bytes);
                    vec![count.map_err(|_| too_many_messages())?, bytes.map_err(|_| too_many_messages())?]
                }
                OperationClass::Urgent => vec![urgent.clone().acquire_owned().await.map_err(closed)?],
                OperationClass::Unlimited => Vec::new(),
            })))
        };
        tokio::time::timeout_at(deadline, take).await.map_err(|_| self.timeout_error(CallKind::Read, None))?
    }

    /// Makes one attempt. Dropping the future withdraws an unsent operation, and cancels a sent one if it is
    /// cancellable.
    pub(crate) async fn attempt(&self, attempt: Attempt) -> Outcome {
        let Attempt { request, identity, permit, send_by, deadline, undo } = attempt;
        let mut operation = v1::Operation { request: Some(request), ..v1::Operation::default() };
        if let Some(request) = identity {
            operation.client_id = Bytes::copy_from_slice(self.0.slots.client_id_for(request).as_bytes());
            operation.request_id = Bytes::copy_from_slice(request.0.as_bytes());
        }
        let span = CallSpan::for_operation(&mut operation);
        let (id, receiver) = self.0.shared.push(operation, send_by, permit);
        let mut pending = PendingOperation { operations: self, id, receiver: Some(receiver), undo };
        let outcome = pending.outcome(send_by, deadline).await;
        span.finish(outcome.error_code());
        outcome
    }

    /// Builds the error for a call that ran out of time. `uncertain` says why a sent attempt has no known outcome.
    pub(crate) fn timeout_error(&self, kind: CallKind, uncertain: Option<String>) -> Error {
        match (kind, uncertain) {
            (CallKind::Write(request), Some(message)) => Error::Unknown { request, message },
            (CallKind::Read, Some(message)) => Error::DeadlineExceeded { message },
            (_, None) => self.0.shared.unreachable().unwrap_or_else(|| Error::DeadlineExceeded {
                message: "the request was not sent: earlier requests of this client fill its in-flight limit"
                    .to_owned(),
            }),
        }
    }
}

/// An operation that awaits its response. Dropping it withdraws or cancels the operation.
struct PendingOperation<'a> {
    operations: &'a Operations,
    id: u64,
    receiver: Option<state::ResponseReceiver>,
    undo: Option<Undo>,
}

impl PendingOperation<'_> {
    async fn outcome(&mut self, send_by: Instant, deadline: Instant) -> Outcome {
        let receiver = self.receiver.as_mut().expect("the outcome is awaited once");
        let result = match tokio::time::timeout_at(send_by, &mut *receiver).await {
            Ok(result) => result,
            Err(_) if !self.operations.0.shared.abandon(self.id, false) => {
                self.receiver = None;
                return Outcome::NotSent;
            }
            Err(_) => match tokio::time::timeout_at(deadline, receiver).await {
                Ok(result) => result,
                Err(_) => return Outcome::TimedOut,
            },
        };
        self.receiver = None;
        match result {
            Ok(Ok((response, generation))) => Outcome::Response(response, generation),
            Ok(Err(StreamBroken(reason))) => Outcome::Broken(reason),
            Err(_) => Outcome::Broken("the client has shut down".to_owned()),
        }
    }
}

impl Drop for PendingOperation<'_> {
    fn drop(&mut self) {
        let Some(receiver) = self.receiver.take() else { return };
        let cancel = self.undo.is_some();
        let was_sent = self.operations.0.shared.abandon(self.id, cancel);
        let Some(undo) = self.undo.take().filter(|_| was_sent) else { return };
        // The operation may have completed before the cancellation arrived.
        self.operations.spawn(async move {
            if let Ok(Ok((response, generation))) = receiver.await {
                undo(response, generation);
            }
        });
    }
}

/// Makes an operation cancellable whose late response needs no reaction.
fn nothing_to_undo() -> Undo {
    Box::new(|_, _| ())
}

fn too_many_messages() -> Error {
    let message = format!(
        "this client has reached its limit of {MESSAGES_MAX} messages or {MESSAGES_KIB_MAX} KiB that await replies"
    );
    Error::Refused(Refusal { code: "overloaded".to_owned(), message, retry: Retry::Later })
}

/// Rejects a request that is too large for the sidecar to read, since it would break the stream for all callers. The
/// sidecar enforces the exact limits.
fn check_size(request: &Request) -> Result<(), Error> {
    let bytes = request.encoded_len();
    if bytes <= OPERATION_BYTES_MAX {
        return Ok(());
    }
    Err(Error::rejected("too_large", format!("the request has {bytes} bytes; a value may have at most 1 MiB")))
}

fn closed(_: tokio::sync::AcquireError) -> Error {
    Error::Disconnected { message: "the client has shut down".to_owned() }
}
