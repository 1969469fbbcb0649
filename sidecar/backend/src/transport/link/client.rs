//! The client side of the link to one peer.
//!
//! ```text
//! call ──────────┐                                      ┌─▶ the pending call, by ID
//! call ──────────┼─▶ queue ─▶ Frames ─▶ peer ─▶ Frames ─┤
//! append stream ─┘                                      └─▶ the stream's responses, in order
//! ```
//!
//! Frames that are queued while a message is being written go with the next one. So heartbeats of many partitions and
//! requests of many callers share messages without any delay. A broken link fails what was sent (`Unanswered`: the peer
//! may have acted) and what was not (`NeverSent`), and reconnects for the next frame. Nothing is sent twice.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use coterie_core::{ErrorCode, Rejection};
use coterie_env::Budget;
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::{self, Frame, Frames, Opening};
use futures_util::{Stream, TryStreamExt as _};
use tokio::sync::{mpsc, oneshot};
use tonic::transport::Channel;

use crate::base::grpc_streams::{self, Messages};
use crate::base::limits;
use crate::base::metering::admit_reply;
use crate::transport::LINK_PATH;
use crate::transport::fork::Fork;
use crate::transport::link::failures::not_delivered;
use crate::transport::link::queue::{Class, Queue, Reader};
use crate::transport::link::upload::{Uploads, as_upload, may_be_outdated};
use crate::transport::spread::Spread;

/// Why a call has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// It never left this process.
    #[error("{0}")]
    NeverSent(String),
    /// It may have arrived, and the peer may have acted on it.
    #[error("{0}")]
    Unanswered(String),
}

/// The client side of a link. Clones are the same link.
#[derive(Clone)]
pub(in crate::transport) struct Link(Arc<Shared>);

struct Shared {
    fork: Fork,
    /// The replies to messages count against it.
    answers: Budget,
    queue: Queue<Frame>,
    pending: Mutex<BTreeMap<u64, PendingRequest>>,
    next_id: AtomicU64,
    /// The peer has answered on the current connection.
    connected: AtomicBool,
    /// Gains and loses entries only under the lock of `pending`.
    uploads: Mutex<Uploads>,
}

/// A call or an append stream that awaits responses.
struct PendingRequest {
    recipient: Recipient,
    /// A connection has taken its frame, so the peer may receive it.
    taken: bool,
}

enum Recipient {
    Call {
        answer: oneshot::Sender<Result<Body, CallError>>,
        /// The peer holds resources for the call until it is answered or cancelled, as for a message or a read.
        must_notify_cancel: bool,
    },
    /// The stream's owner bounds its messages in flight, and so the responses queued here.
    AppendStream(mpsc::UnboundedSender<Result<Bytes, String>>),
}

/// Returns whether a request is small, and must not wait behind others.
pub(in crate::transport) fn is_urgent(request: &Body) -> bool {
    matches!(request, Body::Raft(_) | Body::KeepAlive(_))
}

/// Returns whether the peer drops a call whose caller has given up.
pub(super) fn is_cancellable(request: &Body) -> bool {
    matches!(request, Body::Message(_) | Body::Query(_))
}

impl Shared {
    fn pending(&self) -> MutexGuard<'_, BTreeMap<u64, PendingRequest>> {
        self.pending.lock().expect("no panic while the lock is held")
    }

    fn uploads(&self) -> MutexGuard<'_, Uploads> {
        self.uploads.lock().expect("no panic while the lock is held")
    }

    fn push(&self, id: u64, body: Body) -> Result<(), CallError> {
        let bytes = body.encoded_len();
        // All frames of an append stream use one class, which keeps their order.
        let class = if is_urgent(&body) { Class::Urgent } else { Class::Bulk };
        // A sidecar has few keep-alives in flight, and requests that fill the queue must not cost it its sessions.
        let push = if matches!(body, Body::KeepAlive(_)) { Queue::push_always } else { Queue::push };
        push(&self.queue, class, Frame { id, body: Some(body) }, bytes)
            .map_err(|_| CallError::NeverSent("the send queue to this peer is full".to_owned()))
    }

    /// Fails everything that is pending, because the connection broke or never opened.
    fn fail(&self, why: &str) {
        drop(self.queue.drain());
        let pending = {
            let mut pending = self.pending();
            *self.uploads() = Uploads::default();
            std::mem::take(&mut *pending)
        };
        for PendingRequest { recipient, taken } in pending.into_values() {
            // A dropped receiver needs no error.
            match recipient {
                Recipient::Call { answer, .. } => {
                    let failed = if taken { CallError::Unanswered } else { CallError::NeverSent };
                    drop(answer.send(Err(failed(why.to_owned()))));
                }
                Recipient::AppendStream(answers) => drop(answers.send(Err(why.to_owned()))),
            }
        }
    }

    /// Charges the reply to a message, or drops it if the senders read too slowly. A read has reserved its room.
    fn admit(&self, mut response: Body) -> Body {
        if let Body::Messaged(peer::Messaged { result: Some(peer::messaged::Result::Reply(reply)) }) = &mut response
            && let Some(value) = reply.value.take()
        {
            reply.value = admit_reply(value, &self.answers);
            if reply.value.is_none() {
                let why = "the message was delivered, and its reply was dropped: more large replies arrive than their \
                           senders read; send fewer at once";
                return Body::Messaged(not_delivered(&Rejection::new(ErrorCode::Unknown, why)));
            }
        }
        response
    }

    /// Delivers the peer's frames to the pending calls and append streams.
    fn deliver(&self, frames: Vec<Frame>) {
        let (mut pending, mut uploads) = (self.pending(), self.uploads());
        for Frame { id, body } in frames {
            uploads.remove(id);
            let Some(body) = body else { continue };
            match (pending.get(&id).map(|pending| &pending.recipient), body) {
                (Some(Recipient::AppendStream(answers)), Body::RaftAnswer(peer::RaftAnswer { payload, error })) => {
                    let answer = if error.is_empty() { Ok(payload) } else { Err(error) };
                    drop(answers.send(answer));
                }
                (
                    Some(Recipient::AppendStream(answers)),
                    Body::AppendStreamClosed(peer::AppendStreamClosed { error }),
                ) => {
                    drop(answers.send(Err(error)));
                    pending.remove(&id);
                }
                (Some(Recipient::Call { .. }), body) => {
                    if let Some(PendingRequest { recipient: Recipient::Call { answer, .. }, .. }) = pending.remove(&id)
                    {
                        drop(answer.send(Ok(self.admit(body))));
                    }
                }
                // The caller is gone, or the frame is of a kind that no peer sends on an append stream.
                (Some(Recipient::AppendStream(_)) | None, _) => {}
            }
        }
    }
}

impl Link {
    pub(in crate::transport) fn new(fork: Fork, answers: Budget) -> Self {
        Self(Arc::new(Shared {
            fork,
            answers,
            queue: Queue::new(limits::LINK_QUEUE_MAX, limits::LINK_QUEUE_BYTES_MAX),
            pending: Mutex::default(),
            next_id: AtomicU64::new(1),
            connected: AtomicBool::new(false),
            uploads: Mutex::default(),
        }))
    }

    /// Sends one request and waits for its response. Dropping the future cancels the call; the peer is notified only
    /// for an application's message, and for a read.
    pub(in crate::transport) async fn call(&self, body: Body, timeout: Duration) -> Result<Body, CallError> {
        self.call_until(body, tokio::time::sleep(timeout)).await
    }

    /// Like [`Link::call`], until `given_up` completes.
    pub(in crate::transport) async fn call_until(&self, body: Body, given_up: impl Future) -> Result<Body, CallError> {
        let (answer, answered) = oneshot::channel();
        let recipient = Recipient::Call { answer, must_notify_cancel: is_cancellable(&body) };
        let entry = self.send(recipient, body)?;
        tokio::select! {
            biased;
            result = answered => match result {
                Ok(Ok(response)) if entry.is_retry && may_be_outdated(&response) => {
                    Err(CallError::Unanswered("an earlier attempt was rejected".to_owned()))
                }
                Ok(result) => result,
                Err(_) => Err(CallError::Unanswered("the link has ended".to_owned())),
            },
            _ = given_up => match entry.cancel() {
                true => Err(CallError::Unanswered("the peer did not answer in time".to_owned())),
                false => Err(CallError::NeverSent("not connected in time".to_owned())),
            },
        }
    }

    /// Connects without sending anything: no call has the ID of this frame.
    pub(in crate::transport) fn open(&self) {
        if !self.is_connected() {
            _ = self.0.queue.push(Class::Bulk, Frame::default(), 0);
        }
    }

    /// Opens an append stream, whose messages arrive and are answered in order.
    pub(in crate::transport) fn open_append_stream(
        &self,
        opened: peer::AppendStreamOpened,
    ) -> Result<AppendStream, CallError> {
        let (sender, answers) = mpsc::unbounded_channel();
        let entry = self.send(Recipient::AppendStream(sender), Body::AppendStreamOpened(opened))?;
        Ok(AppendStream { entry, answers })
    }

    /// Queues a request. The retry of an upload that nobody awaits is not sent, and gets that upload's response.
    fn send(&self, recipient: Recipient, body: Body) -> Result<PendingGuard, CallError> {
        let mut pending = self.0.pending();
        let retried = as_upload(&body).and_then(|request| self.0.uploads().retried_by(request));
        let retried = retried.filter(|id| !pending.contains_key(id));
        let id = retried.unwrap_or_else(|| self.0.next_id.fetch_add(1, Ordering::Relaxed));
        pending.insert(id, PendingRequest { recipient, taken: retried.is_some() });
        if let Some(request) = as_upload(&body).filter(|_| retried.is_none()) {
            self.0.uploads().insert(id, request.clone());
        }
        drop(pending);

        let entry = PendingGuard { shared: self.0.clone(), id, is_retry: retried.is_some() };
        if retried.is_none() {
            self.0.push(id, body)?;
        }
        Ok(entry)
    }

    /// Closes the link and stops its task.
    pub(in crate::transport) fn close(&self) {
        self.0.queue.close();
    }

    /// Connects whenever there is something to send, until [`Link::close`].
    pub(in crate::transport) async fn run(self, channel: Channel, mut opening: Opening, spread: Spread) {
        while !self.0.queue.is_closed() {
            self.0.queue.ready().await;
            let why = self.connect(channel.clone(), opening, spread.stall_timeout()).await;
            self.0.connected.store(false, Ordering::Relaxed);
            // Replace the reader, so that the ended connection takes no more frames.
            self.0.queue.reader();
            self.0.fail(&why);
            opening.route += 1;
        }
        self.0.fail("the route to this peer has changed");
    }

    /// Runs one connection, and returns why it ended.
    async fn connect(&self, channel: Channel, opening: Opening, timeout: Duration) -> String {
        let outbound = Outbound { shared: self.0.clone(), reader: self.0.queue.reader(), opening: Some(opening) };
        let call = grpc_streams::call(channel, LINK_PATH, outbound, limits::PEER_MESSAGE_BYTES_MAX);
        let inbound = match tokio::time::timeout(timeout, call).await {
            Ok(Ok(inbound)) => inbound,
            Ok(Err(status)) => return status.message().to_owned(),
            Err(_) => return "not connected in time".to_owned(),
        };
        self.0.connected.store(true, Ordering::Relaxed);
        self.deliver_all(inbound).await
    }

    /// Returns whether the link is connected, as far as this side knows.
    pub(in crate::transport) fn is_connected(&self) -> bool {
        self.0.connected.load(Ordering::Relaxed)
    }

    pub(in crate::transport) fn uploads(&self) -> MutexGuard<'_, Uploads> {
        self.0.uploads()
    }

    /// Returns whether a call awaits its response.
    pub(in crate::transport) fn has_calls(&self) -> bool {
        self.0.pending().values().any(|pending| matches!(pending.recipient, Recipient::Call { .. }))
    }

    /// Returns the frames to send on a reverse link.
    pub(in crate::transport) fn outbound(&self) -> impl Stream<Item = Frames> + Send + use<> {
        Outbound { shared: self.0.clone(), reader: self.0.queue.reader(), opening: None }
    }

    /// Delivers the responses of a reverse link, and closes the link when they end.
    pub(in crate::transport) async fn answered_by(self, inbound: Messages<Frames>) {
        let why = self.deliver_all(inbound).await;
        self.close();
        self.0.fail(&why);
    }

    /// Delivers all responses, and returns why they ended.
    async fn deliver_all(&self, mut inbound: Messages<Frames>) -> String {
        loop {
            match inbound.try_next().await {
                Ok(Some(frames)) if !self.0.fork.accepts(frames.fork_id) => {
                    return "the peer belongs to another fork of the management group".to_owned();
                }
                Ok(Some(frames)) => self.0.deliver(frames.frames),
                Ok(None) => return "the peer has ended the link".to_owned(),
                Err(status) => return status.message().to_owned(),
            }
        }
    }

    /// Returns whether both are the same link.
    pub(in crate::transport) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// The registration of a pending call or append stream. Dropping it cancels that.
struct PendingGuard {
    shared: Arc<Shared>,
    id: u64,
    /// The call awaits the response to an earlier attempt.
    is_retry: bool,
}

impl PendingGuard {
    /// Cancels the call, which is never sent afterwards. Returns whether the peer may have received it.
    fn cancel(&self) -> bool {
        let mut pending = self.shared.pending();
        // A missing entry was failed or answered just now, after a connection took it.
        let cancelled = pending.remove(&self.id);
        if cancelled.as_ref().is_some_and(|request| !request.taken) {
            self.shared.uploads().remove(self.id);
        }
        drop(pending);

        if let Some(PendingRequest { recipient: Recipient::Call { must_notify_cancel: true, .. }, taken: true }) =
            cancelled
        {
            self.notify_closed();
        }
        cancelled.is_none_or(|pending| pending.taken)
    }

    /// Notifies the peer of the end, even if the queue is full, so that it frees its side. A closed queue has no peer.
    fn notify_closed(&self) {
        let frame = Frame { id: self.id, body: Some(Body::AppendStreamClosed(peer::AppendStreamClosed::default())) };
        let _ = self.shared.queue.push_always(Class::Bulk, frame, 0);
    }
}

impl Drop for PendingGuard {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// One append stream on a link. Dropping it closes it.
pub(in crate::transport) struct AppendStream {
    entry: PendingGuard,
    answers: mpsc::UnboundedReceiver<Result<Bytes, String>>,
}

impl AppendStream {
    /// Queues the next message.
    pub(in crate::transport) fn send(&self, payload: Bytes) -> Result<(), CallError> {
        self.entry.shared.push(self.entry.id, Body::Append(payload))
    }

    /// Returns the next response. An error ends the stream. It is cancel-safe.
    pub(in crate::transport) async fn answer(&mut self) -> Result<Bytes, String> {
        self.answers.recv().await.unwrap_or_else(|| Err("the append stream is closed".to_owned()))
    }
}

impl Drop for AppendStream {
    fn drop(&mut self) {
        self.entry.notify_closed();
    }
}

/// The outgoing messages of one connection.
struct Outbound {
    shared: Arc<Shared>,
    reader: Reader,
    opening: Option<Opening>,
}

impl Stream for Outbound {
    type Item = Frames;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Frames>> {
        if let Some(opening) = self.opening.take() {
            let fork_id = self.shared.fork.wire_id();
            return Poll::Ready(Some(Frames { opening: Some(opening), frames: Vec::new(), fork_id }));
        }
        loop {
            let queue = &self.shared.queue;
            let taken = queue.poll_take(self.reader, context, limits::LINK_BATCH_MAX, limits::LINK_BATCH_BYTES_MAX);
            let Some(mut frames) = std::task::ready!(taken) else { return Poll::Ready(None) };
            let mut pending = self.shared.pending();
            frames.retain(|frame| match pending.get_mut(&frame.id) {
                Some(pending) => {
                    pending.taken = true;
                    true
                }
                // Drop the frames of a cancelled call, but not the notice that a stream has closed.
                None => matches!(frame.body, Some(Body::AppendStreamClosed(_))),
            });
            drop(pending);
            if !frames.is_empty() {
                return Poll::Ready(Some(Frames { opening: None, frames, fork_id: self.shared.fork.wire_id() }));
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]
mod tests {
    use coterie_core::RequestId;
    use coterie_core::command::{self, Command, Envelope, MapOp, Outcome};
    use futures_util::StreamExt as _;

    use super::*;

    const SOON: Duration = Duration::from_millis(20);
    const LONG: Duration = Duration::from_secs(30);

    fn raft() -> Body {
        Body::Raft(peer::Raft::default())
    }

    /// Returns a connection of this link that has sent its opening.
    async fn connect(link: &Link) -> Outbound {
        let shared = link.0.clone();
        let mut outbound = Outbound { reader: shared.queue.reader(), shared, opening: Some(Opening::default()) };
        assert!(outbound.next().await.unwrap().opening.is_some());
        outbound
    }

    async fn sent(outbound: &mut Outbound) -> Vec<Frame> {
        outbound.next().await.unwrap().frames
    }

    #[tokio::test]
    async fn d11_a_call_that_no_connection_took_was_never_sent_and_never_will_be() {
        let link = Link::new(Fork::default(), Budget::default());
        assert!(matches!(link.call(raft(), SOON).await, Err(CallError::NeverSent(_))));
        let mut outbound = connect(&link).await;
        let next = link.call(raft(), LONG);
        let (frames, _) = tokio::join!(sent(&mut outbound), tokio::time::timeout(SOON, next));
        assert_eq!(frames.iter().map(|frame| frame.id).collect::<Vec<_>>(), [2], "the first call is not sent late");
    }

    #[tokio::test]
    async fn a_peer_is_notified_when_a_message_or_a_read_is_cancelled() {
        for call in [Body::Message(peer::Message::default()), Body::Query(peer::QueryRequest::default())] {
            let link = Link::new(Fork::default(), Budget::default());
            let mut outbound = connect(&link).await;
            // The peer is not notified of a call that was never sent.
            assert!(tokio::time::timeout(SOON, link.call(call.clone(), LONG)).await.is_err());
            let (frames, cancelled) =
                tokio::join!(sent(&mut outbound), tokio::time::timeout(SOON, link.call(call, LONG)));
            assert!(cancelled.is_err() && frames.len() == 1);
            let notices = tokio::time::timeout(LONG, sent(&mut outbound)).await.unwrap();
            assert_eq!(notices[0].id, frames[0].id);
            assert!(matches!(notices[..], [Frame { body: Some(Body::AppendStreamClosed(_)), .. }]), "{notices:?}");
        }
    }

    #[tokio::test]
    async fn d11_a_call_that_was_taken_may_have_arrived_whether_it_times_out_or_the_link_breaks() {
        let link = Link::new(Fork::default(), Budget::default());
        let mut outbound = connect(&link).await;
        let (_, timed_out) = tokio::join!(sent(&mut outbound), link.call(raft(), SOON));
        assert!(matches!(timed_out, Err(CallError::Unanswered(_))));
        let (_, broken) = tokio::join!(
            async {
                sent(&mut outbound).await;
                link.0.fail("the connection ended");
            },
            link.call(raft(), LONG)
        );
        assert_eq!(broken, Err(CallError::Unanswered("the connection ended".to_owned())));
    }

    #[tokio::test(start_paused = true)]
    async fn the_retry_of_an_upload_takes_only_a_final_rejection_from_the_first_attempt() {
        let (value, condition) = (vec![0; 256 * 1024].into(), command::Condition::Always);
        let command = Command::Map { name: "map".into(), op: MapOp::Put { key: "key".into(), value, condition } };
        let bodies = vec![Envelope { request: Some(RequestId { client: 1, request: 1 }), command }.encode().into()];
        let upload = Body::Propose(peer::ProposeRequest { bodies, ..Default::default() });

        for (code, is_final) in [(ErrorCode::InvalidArgument, true), (ErrorCode::Overloaded, false)] {
            let link = Link::new(Fork::default(), Budget::default());
            let mut outbound = connect(&link).await;
            let (frames, _) = tokio::join!(sent(&mut outbound), link.call(upload.clone(), SOON));

            let outcome: Outcome = Err(Rejection::new(code, "rejected"));
            let result = Some(peer::proposed::Result::Outcome(command::encode(&outcome).into()));
            let response = Body::Proposed(peer::ProposeResponse {
                answers: vec![peer::Proposed { revision: 1, result, omits_members: false }],
            });
            let respond = async { link.0.deliver(vec![Frame { id: frames[0].id, body: Some(response.clone()) }]) };
            let (retried, ()) = tokio::join!(biased; link.call(upload.clone(), LONG), respond);

            let outdated = CallError::Unanswered("an earlier attempt was rejected".to_owned());
            assert_eq!(retried, if is_final { Ok(response) } else { Err(outdated) });
        }
    }

    #[tokio::test]
    async fn each_call_gets_the_answer_that_has_its_id() {
        let link = Link::new(Fork::default(), Budget::default());
        let mut outbound = connect(&link).await;
        let answer = |payload: &'static [u8]| {
            Body::RaftAnswer(peer::RaftAnswer { payload: Bytes::from_static(payload), error: String::new() })
        };
        let peer = async {
            let mut frames = sent(&mut outbound).await;
            while frames.len() < 2 {
                frames.extend(sent(&mut outbound).await);
            }
            let answers = [(frames[1].id, answer(b"second")), (frames[0].id, answer(b"first"))];
            link.0.deliver(answers.map(|(id, body)| Frame { id, body: Some(body) }).into());
        };
        let (first, second, ()) = tokio::join!(link.call(raft(), LONG), link.call(raft(), LONG), peer);
        assert_eq!((first, second), (Ok(answer(b"first")), Ok(answer(b"second"))));
    }

    #[tokio::test]
    async fn an_append_stream_gets_its_responses_in_order_and_its_end_reaches_the_peer() {
        let link = Link::new(Fork::default(), Budget::default());
        let mut outbound = connect(&link).await;
        let mut stream = link.open_append_stream(peer::AppendStreamOpened::default()).unwrap();
        stream.send(Bytes::from_static(b"one")).unwrap();
        let frames = sent(&mut outbound).await;
        assert!(matches!(
            frames.iter().map(|frame| frame.body.as_ref().unwrap()).collect::<Vec<_>>()[..],
            [Body::AppendStreamOpened(_), Body::Append(_)]
        ));
        let id = frames[0].id;
        let answer = |number: u8| {
            let payload = Bytes::from(vec![number]);
            Frame { id, body: Some(Body::RaftAnswer(peer::RaftAnswer { payload, error: String::new() })) }
        };
        link.0.deliver(vec![answer(1), answer(2)]);
        assert_eq!((stream.answer().await.unwrap()[0], stream.answer().await.unwrap()[0]), (1, 2));
        link.0.fail("the connection ended");
        assert_eq!(stream.answer().await, Err("the connection ended".to_owned()));
        drop(stream);
        let frames = sent(&mut outbound).await;
        assert!(matches!(frames[..], [Frame { body: Some(Body::AppendStreamClosed(_)), .. }]));
    }
}
