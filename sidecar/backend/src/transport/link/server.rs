//! The server side of a link.
//!
//! ```text
//! Frames ─┬─ call ──────────▶ one of many futures in this link's task ─┐
//!         └─ append stream ─▶ a queue ─▶ the replica's own task ───────┴─▶ queue ─▶ Frames
//! ```
//!
//! Calls are answered as they complete, and the messages of an append stream in order. The server always reads the
//! link, because heartbeats and keep-alives arrive on it too. It rejects application requests beyond the limit at once,
//! and stops polling the accepted ones while too many responses wait to be sent.
//!
//! While a large request trickles in, the server sends *receipts*: empty frames that show the caller its progress.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use coterie_env::spawn::BoxFuture;
use coterie_mutants::{Point, rarely};
use coterie_proto::peer::frame::Body;
use coterie_proto::peer::{AppendStreamClosed, AppendStreamOpened, Frame, Frames, Opening, RaftAnswer};
use futures_util::stream::{BoxStream, FuturesUnordered};
use futures_util::{Stream, StreamExt as _};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::base::limits;
use crate::transport::connection::Caller;
use crate::transport::fork::Fork;
use crate::transport::link::client::is_cancellable;
use crate::transport::link::failures::too_busy;
use crate::transport::link::queue::{Class, Queue, Reader};

/// Handles what arrives on a link. The peer service implements it.
pub(crate) trait LinkHandler: Clone + Send + Sync + 'static {
    /// Handles one call. Returns `None` for a frame that is not a call.
    fn handle_call(
        &self,
        by: &Caller,
        opening: Option<&Opening>,
        call: Body,
    ) -> impl Future<Output = Option<Body>> + Send;

    /// Returns the replica that an append stream addresses, after checking the identities of both ends.
    fn replica(
        &self,
        by: &Caller,
        opening: Option<&Opening>,
        opened: &AppendStreamOpened,
    ) -> Result<AppendHandler, String>;

    /// Returns whether the link's other end is a member that passed the identity check.
    fn is_admitted(&self, opening: &Opening) -> bool;

    /// Returns the management group that this process follows.
    fn fork(&self) -> Fork;

    /// Runs a task.
    fn spawn(&self, name: &'static str, task: BoxFuture);

    /// Returns a token that is cancelled when the process stops.
    fn stopping(&self) -> CancellationToken;
}

/// Takes the messages of an append stream and returns its responses, in order.
pub(crate) type AppendHandler = Box<dyn FnOnce(mpsc::Receiver<Bytes>) -> AppendResponses + Send>;

type AppendResponses = futures_util::future::BoxFuture<'static, BoxStream<'static, Result<Bytes, String>>>;

/// The outgoing responses of one link.
pub(crate) struct Responses {
    fork: Fork,
    queue: Arc<Queue<Frame>>,
    reader: Reader,
}

impl Stream for Responses {
    type Item = Result<Frames, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let taken = self.queue.poll_take(self.reader, context, limits::LINK_BATCH_MAX, limits::LINK_BATCH_BYTES_MAX);
        taken.map(|frames| frames.map(|frames| Ok(Frames { opening: None, frames, fork_id: self.fork.wire_id() })))
    }
}

impl Drop for Responses {
    /// Closes the link, because the connection is gone.
    fn drop(&mut self) {
        self.queue.close();
    }
}

/// Serves one link in a task of its own.
pub(crate) fn serve<S: LinkHandler>(
    service: &S,
    by: Caller,
    requests: impl Stream<Item = Result<Frames, Status>> + Send + Unpin + 'static,
) -> Responses {
    let (link, answers) = LinkServer::new(service.clone(), by);
    service.spawn("link-server", Box::pin(link.run(requests)));
    answers
}

/// The server side of one link.
pub(crate) struct LinkServer<S> {
    /// Each call in flight shares it.
    service: Arc<S>,
    by: Arc<Caller>,
    opening: Option<Opening>,
    queue: Arc<Queue<Frame>>,
    append_streams: BTreeMap<u64, mpsc::Sender<Bytes>>,
    /// The messages and reads in flight. Dropping a sender cancels its call.
    cancels: BTreeMap<u64, oneshot::Sender<Infallible>>,
}

impl<S: LinkHandler> LinkServer<S> {
    /// Creates the server and the stream of its responses.
    pub(crate) fn new(service: S, by: Caller) -> (Self, Responses) {
        let queue = Arc::new(Queue::new(limits::LINK_QUEUE_MAX, limits::LINK_ANSWERS_BYTES_MAX));
        let answers = Responses { fork: service.fork(), reader: queue.reader(), queue: queue.clone() };
        let (append_streams, cancels) = (BTreeMap::new(), BTreeMap::new());
        (Self { service: Arc::new(service), by: Arc::new(by), opening: None, queue, append_streams, cancels }, answers)
    }

    /// Serves requests until either side ends the link.
    pub(crate) async fn run(mut self, mut requests: impl Stream<Item = Result<Frames, Status>> + Unpin) {
        let mut stopped = std::pin::pin!(self.service.stopping().cancelled_owned());
        // Raft calls and keep-alives: few and small, and never blocked by application requests.
        let mut urgent = FuturesUnordered::new();
        // Application requests.
        let mut calls = FuturesUnordered::new();
        let receipt_due = self.by.receipt_due.clone();
        let mut receipt = std::pin::pin!(receipt_due.notified());
        let mut busy = Duration::ZERO;
        loop {
            if busy >= limits::LINK_TURN {
                tokio::task::yield_now().await;
                busy = Duration::ZERO;
            }

            let has_capacity = self.queue.has_capacity();
            tokio::select! {
                biased;
                () = &mut stopped => break,
                Some(answer) = urgent.next(), if !urgent.is_empty() => {
                    if !queue_response(&self.queue, answer) {
                        break;
                    }
                }
                Some(Frame { id, body }) = timed(calls.next(), &mut busy), if has_capacity && !calls.is_empty() => {
                    self.cancels.remove(&id);
                    if !queue_response(&self.queue, Frame { id, body }) {
                        break;
                    }
                }
                () = &mut receipt, if has_capacity => {
                    receipt.set(receipt_due.notified());
                    queue_response(&self.queue, Frame::default());
                }
                () = self.queue.wait_for_capacity(), if !has_capacity => {}
                message = requests.next() => {
                    let Some(Ok(Frames { opening, frames, fork_id: fork })) = message else { break };
                    if frames.len() > limits::LINK_BATCH_MAX || !self.service.fork().accepts(fork) {
                        break;
                    }
                    if opening.is_some() {
                        self.opening = opening;
                    }
                    for Frame { id, body } in frames {
                        match body {
                            Some(Body::AppendStreamOpened(opened)) => self.open_append_stream(id, &opened),
                            Some(Body::Append(payload)) => self.on_append(id, payload),
                            Some(Body::AppendStreamClosed(_)) => drop((self.append_streams.remove(&id), self.cancels.remove(&id))),
                            Some(body @ (Body::Raft(_) | Body::KeepAlive(_))) => urgent.push(self.call(id, body)),
                            Some(body) if calls.len() < limits::LINK_CALLS_MAX => calls.push(self.call(id, body)),
                            Some(body) => {
                                let busy = Frame { id, body: too_busy(&body) };
                                queue_response(&self.queue, busy);
                            }
                            None => {}
                        }
                    }
                    if rarely(Point::LinkEnds) {
                        break;
                    }
                }
            }
        }
        self.queue.close();
    }

    fn call(&mut self, id: u64, body: Body) -> impl Future<Output = Frame> + Send + use<S> {
        let (service, by, opening) = (Arc::clone(&self.service), Arc::clone(&self.by), self.opening);
        let awaited = is_cancellable(&body).then(|| {
            let (awaited, cancelled) = oneshot::channel();
            self.cancels.insert(id, awaited);
            cancelled
        });
        async move {
            let answer = service.handle_call(&by, opening.as_ref(), body);
            let Some(cancelled) = awaited else { return Frame { id, body: answer.await } };
            let body = tokio::select! {
                biased;
                _ = cancelled => None,
                body = answer => body,
            };
            Frame { id, body }
        }
    }

    fn open_append_stream(&mut self, id: u64, opened: &AppendStreamOpened) {
        match self.service.replica(&self.by, self.opening.as_ref(), opened) {
            Ok(replica) => {
                let (sender, messages) = mpsc::channel(limits::APPEND_STREAM_QUEUE_MAX);
                self.append_streams.insert(id, sender);
                let check = self.service.clone();
                let stream = serve_append_stream(check, self.opening, replica, id, messages, self.queue.clone());
                self.service.spawn("append-stream", Box::pin(stream));
            }
            Err(error) => self.close_append_stream(id, error),
        }
    }

    fn on_append(&mut self, id: u64, payload: Bytes) {
        // The peer may not know yet that this side has closed the stream.
        let Some(stream) = self.append_streams.get(&id) else { return };
        match stream.try_send(payload) {
            Ok(()) => {}
            // The replica has ended the stream and sent the reason.
            Err(TrySendError::Closed(_)) => drop(self.append_streams.remove(&id)),
            Err(TrySendError::Full(_)) => {
                self.append_streams.remove(&id);
                self.close_append_stream(id, "too many messages of one append stream are in flight".to_owned());
            }
        }
    }

    fn close_append_stream(&self, id: u64, error: String) {
        queue_response(&self.queue, Frame { id, body: Some(Body::AppendStreamClosed(AppendStreamClosed { error })) });
    }
}

/// Awaits a future, and adds the time for which it has occupied the thread to `busy`.
async fn timed<F: Future + Unpin>(mut future: F, busy: &mut Duration) -> F::Output {
    std::future::poll_fn(|context| {
        let since = tokio::time::Instant::now();
        let polled = Pin::new(&mut future).poll(context);
        *busy += since.elapsed();
        polled
    })
    .await
}

/// Feeds one append stream to its replica and queues the responses, until either side ends it.
async fn serve_append_stream(
    service: Arc<impl LinkHandler>,
    opening: Option<Opening>,
    replica: AppendHandler,
    id: u64,
    messages: mpsc::Receiver<Bytes>,
    queue: Arc<Queue<Frame>>,
) {
    let mut answers = replica(messages).await;
    while let Some(answer) = answers.next().await {
        // Check before every response: a data directory may be refused at any moment.
        let admitted = opening.is_some_and(|opening| service.is_admitted(&opening));
        let (body, is_last) = match answer {
            Ok(payload) if admitted => (Body::RaftAnswer(RaftAnswer { payload, error: String::new() }), false),
            Ok(_) => {
                (Body::AppendStreamClosed(AppendStreamClosed { error: "the sender is not admitted".to_owned() }), true)
            }
            Err(error) => (Body::AppendStreamClosed(AppendStreamClosed { error }), true),
        };
        if !queue_response(&queue, Frame { id, body: Some(body) }) || is_last {
            return;
        }
    }
}

/// Queues a response, whose request was bounded already. Returns false if the peer is gone.
fn queue_response(queue: &Queue<Frame>, frame: Frame) -> bool {
    let bytes = frame.body.as_ref().map_or(0, Body::encoded_len);
    let class = match frame.body {
        // All frames of an append stream use one class, which keeps their order.
        Some(Body::RaftAnswer(_) | Body::AppendStreamClosed(_) | Body::KeptAlive(_)) => Class::Urgent,
        _ => Class::Bulk,
    };
    queue.push_always(class, frame, bytes).is_ok()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use coterie_proto::peer;
    use tokio::sync::Semaphore;
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;

    /// The timeout for anything that must happen.
    const TIMEOUT: Duration = Duration::from_secs(20);

    /// A handler that the test controls.
    #[derive(Clone)]
    struct Fake {
        /// Each permit lets one proposal complete.
        gate: Arc<Semaphore>,
        /// The size of each response to a read.
        bytes: usize,
        reads: Arc<AtomicUsize>,
        keep_alives: Arc<AtomicUsize>,
        admitted: Arc<AtomicBool>,
        stopping: CancellationToken,
    }

    impl LinkHandler for Fake {
        async fn handle_call(&self, _: &Caller, _: Option<&Opening>, call: Body) -> Option<Body> {
            match call {
                Body::Propose(request) => {
                    self.gate.acquire().await.expect("it is never closed").forget();
                    let answers = vec![peer::Proposed { revision: request.timeout_ms, ..Default::default() }];
                    Some(Body::Proposed(peer::ProposeResponse { answers }))
                }
                Body::Query(_) => {
                    self.reads.fetch_add(1, Ordering::Relaxed);
                    let result = Some(peer::queried::Result::Answer(vec![0; self.bytes].into()));
                    let answers = peer::Answers { answers: vec![peer::Queried { result, ..peer::Queried::default() }] };
                    let result = Some(peer::query_response::Result::Answers(answers));
                    Some(Body::Queried(peer::QueryResponse { result, revision: 0, stale_ms: 0 }))
                }
                Body::KeepAlive(_) => {
                    self.keep_alives.fetch_add(1, Ordering::Relaxed);
                    Some(Body::KeptAlive(peer::KeepAliveResponse::default()))
                }
                Body::Message(_) => {
                    let _held = self.gate.acquire().await.expect("it is never closed");
                    std::future::pending().await
                }
                other => panic!("{other:?} is not a call of these tests"),
            }
        }

        /// Node 1 echoes every message, node 2 reads none, and no other node exists.
        fn replica(
            &self,
            _: &Caller,
            opening: Option<&Opening>,
            opened: &AppendStreamOpened,
        ) -> Result<AppendHandler, String> {
            opening.ok_or("a link begins with its opening")?;
            match opened.to_node {
                1 => Ok(Box::new(|messages| {
                    Box::pin(async move { ReceiverStream::new(messages).map(Ok::<_, String>).boxed() })
                })),
                2 => Ok(Box::new(|messages| {
                    Box::pin(async move {
                        let never = async move {
                            let _messages = messages;
                            std::future::pending().await
                        };
                        futures_util::stream::once(never).boxed()
                    })
                })),
                node => Err(format!("no replica {node}")),
            }
        }

        fn is_admitted(&self, _: &Opening) -> bool {
            self.admitted.load(Ordering::Relaxed)
        }

        fn fork(&self) -> Fork {
            Fork::default()
        }

        fn spawn(&self, _: &'static str, task: BoxFuture) {
            tokio::spawn(task);
        }

        fn stopping(&self) -> CancellationToken {
            self.stopping.clone()
        }
    }

    /// The client side of a link under test.
    struct Link {
        fake: Fake,
        requests: mpsc::Sender<Result<Frames, Status>>,
        answers: Responses,
    }

    impl Link {
        fn open() -> Self {
            Self::with_answers_of(0)
        }

        fn with_answers_of(bytes: usize) -> Self {
            let fake = Fake {
                gate: Arc::new(Semaphore::new(0)),
                bytes,
                reads: Arc::default(),
                keep_alives: Arc::default(),
                admitted: Arc::new(AtomicBool::new(true)),
                stopping: CancellationToken::new(),
            };
            let (requests, receiver) = mpsc::channel(1);
            let answers = serve(&fake, Caller::default(), ReceiverStream::new(receiver));
            Self { fake, requests, answers }
        }

        async fn send(&self, frames: impl IntoIterator<Item = (u64, Body)>) {
            let frame = |(id, body)| Frame { id, body: Some(body) };
            let frames: Vec<Frame> = frames.into_iter().map(frame).collect();
            for batch in frames.chunks(limits::LINK_BATCH_MAX) {
                let frames = Frames { opening: Some(Opening::default()), frames: batch.to_vec(), fork_id: 0 };
                self.requests.send(Ok(frames)).await.expect("the link is read");
            }
        }

        /// Returns the next batch of responses.
        async fn answers(&mut self) -> Vec<(u64, Body)> {
            let next = tokio::time::timeout(TIMEOUT, self.answers.next()).await.expect("it answers");
            let frames = next.expect("the link goes on").expect("without an error").frames;
            frames.into_iter().map(|frame| (frame.id, frame.body.expect("an answer"))).collect()
        }

        /// Returns exactly `count` responses.
        async fn take(&mut self, count: usize) -> Vec<(u64, Body)> {
            let mut taken = Vec::new();
            while taken.len() < count {
                taken.extend(self.answers().await);
            }
            assert_eq!(taken.len(), count);
            taken
        }
    }

    /// Yields to the link's tasks until a condition holds.
    async fn until(what: impl Fn() -> bool) {
        let waiting = async {
            while !what() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TIMEOUT, waiting).await.expect("it happens");
    }

    fn write(number: u64) -> Body {
        let bodies = vec![Bytes::new()];
        Body::Propose(peer::ProposeRequest { bodies, timeout_ms: number, ..peer::ProposeRequest::default() })
    }

    fn read() -> Body {
        Body::Query(peer::QueryRequest::default())
    }

    fn keep_alive() -> Body {
        Body::KeepAlive(peer::KeepAliveRequest::default())
    }

    fn append_stream_to(to_node: u64) -> Body {
        Body::AppendStreamOpened(AppendStreamOpened { to_node, ..AppendStreamOpened::default() })
    }

    fn message(number: u64) -> Body {
        Body::Append(Bytes::from(number.to_string()))
    }

    /// Returns the responses of one append stream as numbers.
    fn numbers(answers: &[(u64, Body)], stream: u64) -> Vec<u64> {
        let of_lane = answers.iter().filter(|(id, _)| *id == stream).map(|(_, body)| match body {
            Body::RaftAnswer(RaftAnswer { payload, error: _ }) => {
                std::str::from_utf8(payload).unwrap().parse().unwrap()
            }
            other => panic!("{other:?} is not from an append stream"),
        });
        of_lane.collect()
    }

    #[tokio::test]
    async fn calls_beyond_the_limit_of_a_link_are_rejected_at_once_with_a_code() {
        let mut link = Link::open();
        let most = limits::LINK_CALLS_MAX as u64;
        link.send((0..most + 3).map(|id| (id, write(id)))).await;
        link.send([(most + 3, read())]).await;
        let refused = link.take(4).await;
        assert_eq!(refused.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [most, most + 1, most + 2, most + 3]);
        for (_, body) in refused {
            let failure = match body {
                Body::Proposed(peer::ProposeResponse { mut answers }) => match answers.pop().and_then(|it| it.result) {
                    Some(peer::proposed::Result::Failure(failure)) => failure,
                    other => panic!("{other:?} is not a rejection"),
                },
                Body::Queried(peer::QueryResponse {
                    result: Some(peer::query_response::Result::Failure(failure)),
                    ..
                }) => failure,
                other => panic!("{other:?} is not a rejection"),
            };
            assert_eq!(failure.code, "overloaded");
        }
        // Keep-alives are still served.
        link.send([(most + 4, keep_alive())]).await;
        assert!(matches!(link.take(1).await[..], [(id, Body::KeptAlive(_))] if id == most + 4));
        // The accepted calls are answered, each under its ID.
        link.fake.gate.add_permits(limits::LINK_CALLS_MAX);
        let mut answered = Vec::new();
        for (id, body) in link.take(limits::LINK_CALLS_MAX).await {
            assert!(matches!(body, Body::Proposed(proposed) if proposed.answers[0].revision == id));
            answered.push(id);
        }
        answered.sort_unstable();
        assert_eq!(answered, (0..most).collect::<Vec<_>>());
        link.fake.gate.add_permits(1);
        link.send([(most + 5, write(0))]).await;
        assert_eq!(link.take(1).await[0].0, most + 5, "there is capacity again");
    }

    #[tokio::test]
    async fn a_cancelled_message_frees_its_resources() {
        let link = Link::open();
        link.fake.gate.add_permits(1);
        let message = || Body::Message(peer::Message::default());
        let is_held = |wanted| move |fake: &Fake| (fake.gate.available_permits() == 0) == wanted;
        for id in 1..3 {
            link.send([(id, message())]).await;
            until(|| is_held(true)(&link.fake)).await;
            link.send([(id, Body::AppendStreamClosed(AppendStreamClosed::default()))]).await;
            until(|| is_held(false)(&link.fake)).await;
        }
    }

    #[tokio::test]
    async fn an_append_stream_is_answered_in_order_beside_other_streams_and_calls() {
        let mut link = Link::open();
        link.send([(1, append_stream_to(1)), (2, append_stream_to(1))]).await;
        for number in 0..300 {
            let frames = [(1, message(number)), (2, message(1_000 + number)), (10_000 + number, write(0))];
            link.send(frames).await;
            // Keep fewer messages in flight than a stream holds.
            if number % 50 == 49 {
                let answers = link.take(100).await;
                assert_eq!(numbers(&answers, 1), (number - 49..=number).collect::<Vec<_>>());
                assert_eq!(numbers(&answers, 2), (number + 951..=number + 1_000).collect::<Vec<_>>());
            }
        }
    }

    #[tokio::test]
    async fn a_full_append_stream_is_closed_with_the_reason_and_the_others_continue() {
        let mut link = Link::open();
        link.send([(1, append_stream_to(2)), (2, append_stream_to(1))]).await;
        let most = limits::APPEND_STREAM_QUEUE_MAX as u64;
        link.send((0..most).map(|number| (1, message(number)))).await;
        link.send([(2, message(7))]).await;
        assert_eq!(numbers(&link.take(1).await, 2), [7], "a full stream does not block another");
        link.send([(1, message(most)), (1, message(most + 1)), (2, message(8))]).await;
        let mut answers = link.take(2).await;
        answers.sort_by_key(|(id, _)| *id);
        let [(1, Body::AppendStreamClosed(closed)), (2, Body::RaftAnswer(_))] = &answers[..] else {
            panic!("{answers:?}")
        };
        assert_eq!(closed.error, "too many messages of one append stream are in flight");
    }

    #[tokio::test]
    async fn an_append_stream_to_no_replica_or_from_a_refused_member_is_closed_with_the_reason() {
        let mut link = Link::open();
        link.send([(1, append_stream_to(9)), (1, message(1))]).await;
        let [(1, Body::AppendStreamClosed(closed))] = &link.take(1).await[..] else { panic!("it is not closed") };
        assert_eq!(closed.error, "no replica 9");
        link.send([(2, append_stream_to(1)), (2, message(1))]).await;
        assert_eq!(numbers(&link.take(1).await, 2), [1]);
        link.fake.admitted.store(false, Ordering::Relaxed);
        link.send([(2, message(2))]).await;
        let [(2, Body::AppendStreamClosed(closed))] = &link.take(1).await[..] else { panic!("it is not closed") };
        assert_eq!(closed.error, "the sender is not admitted");
    }

    #[tokio::test]
    async fn urgent_responses_overtake_earlier_bulk_responses() {
        const READS: usize = 100;
        let mut link = Link::with_answers_of(1_000);
        link.send((0..READS as u64).map(|id| (id, read()))).await;
        until(|| link.fake.reads.load(Ordering::Relaxed) == READS).await;
        link.send([(1_000, append_stream_to(1)), (1_000, message(5)), (1_001, keep_alive())]).await;
        until(|| link.fake.keep_alives.load(Ordering::Relaxed) == 1).await;
        // Let the append stream's task run too.
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        let mut order: Vec<u64> = link.take(READS + 2).await.into_iter().map(|(id, _)| id).collect();
        let urgent: Vec<u64> = order.drain(..2).collect();
        assert!(urgent.contains(&1_000) && urgent.contains(&1_001), "{urgent:?}");
    }

    #[tokio::test]
    async fn a_full_send_queue_pauses_reads_but_not_keep_alives() {
        let most = 32;
        let mut link = Link::with_answers_of(limits::LINK_ANSWERS_BYTES_MAX / most);
        link.send((0..2 * most as u64).map(|id| (id, read()))).await;
        link.send([(1_000, keep_alive())]).await;
        until(|| link.fake.keep_alives.load(Ordering::Relaxed) == 1).await;
        let done = link.fake.reads.load(Ordering::Relaxed);
        assert!((1..=most + 1).contains(&done), "{done} of {} reads are done", 2 * most);
        let answers = link.take(2 * most + 1).await;
        assert_eq!(answers[0].0, 1_000);
        assert!(answers[1..].iter().all(|(_, body)| matches!(body, Body::Queried(_))), "all are done in the end");
    }

    #[tokio::test]
    async fn a_waiting_read_whose_caller_has_given_up_is_not_served() {
        let mut link = Link::with_answers_of(limits::LINK_ANSWERS_BYTES_MAX);
        link.send([(1, read())]).await;
        until(|| link.fake.reads.load(Ordering::Relaxed) == 1).await;

        // That answer fills the queue, so these reads wait.
        let given_up = (2, Body::AppendStreamClosed(AppendStreamClosed::default()));
        link.send([(2, read()), (3, read()), given_up, (4, keep_alive())]).await;
        until(|| link.fake.keep_alives.load(Ordering::Relaxed) == 1).await;

        let mut answered = Vec::new();
        while !answered.contains(&3) {
            let frames = link.answers.next().await.expect("the link goes on").expect("without an error").frames;
            answered.extend(frames.iter().filter(|frame| frame.body.is_some()).map(|frame| frame.id));
        }
        assert_eq!((answered, link.fake.reads.load(Ordering::Relaxed)), (vec![4, 1, 3], 2));
    }

    #[tokio::test]
    async fn a_message_of_more_frames_than_a_link_takes_ends_it() {
        let mut link = Link::open();
        let frame = |id| Frame { id, body: Some(keep_alive()) };
        let frames = (0..=limits::LINK_BATCH_MAX as u64).map(frame).collect();
        link.requests.send(Ok(Frames { opening: None, frames, fork_id: 0 })).await.expect("the link is read");
        let ended = tokio::time::timeout(TIMEOUT, link.answers.next()).await.expect("it ends");
        assert!(ended.is_none() && link.fake.keep_alives.load(Ordering::Relaxed) == 0);
    }

    #[tokio::test]
    async fn a_link_ends_with_its_connection_and_with_the_process() {
        let link = Link::open();
        link.send([(1, keep_alive())]).await;
        drop(link.answers);
        let frames = Frames { opening: None, frames: vec![Frame { id: 2, body: Some(keep_alive()) }], fork_id: 0 };
        // It may have ended already.
        let _ = link.requests.send(Ok(frames)).await;
        tokio::time::timeout(TIMEOUT, link.requests.closed()).await.expect("it is read no more");
        let mut link = Link::open();
        link.fake.stopping.cancel();
        tokio::time::timeout(TIMEOUT, link.requests.closed()).await.expect("it is read no more");
        assert!(link.answers.next().await.is_none());
    }
}
