//! Pipelines the appends to one follower.
//!
//! The follower flushes one batch while the next ones arrive. Without pipelining, every append would wait for a round
//! trip and a flush. The append stream keeps the order, so the follower sees no gap.
//!
//! After each batch, openraft sends the new commit index in an append without entries. No writer waits for this commit
//! notice, and under load the next batch soon carries the same index. So the notice is delayed by up to
//! [`COMMIT_NOTICE_DELAY_MAX`]. If no batch arrives in that time, the following notices are sent at once. A client on
//! the follower, such as a task consumer, may be waiting for the change before it writes.

use std::collections::VecDeque;

use bytes::Bytes;
use coterie_mutants::{Mutant, is_on};
use futures_util::stream::{Fuse, Stream, StreamExt as _, unfold};
use openraft::errors::RPCError;
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use super::acks::AckKind;
use super::response_observer::{ResponseObserver, unreachable};
use crate::codec;
use crate::layout::Encoded;
use crate::timing::{COMMIT_NOTICE_DELAY_MAX, PIPELINE_BYTES_MAX, PIPELINE_MAX, Timing, append_timeout};
use crate::transport::{AppendStream, Error};
use crate::types::{AppendResult, LogId, TypeConfig};

/// The number of commit notices that are sent at once after a delay that saved nothing.
const UNDELAYED_NOTICES: usize = 64;

/// The response to one append, or why there is none.
type Response = Result<AppendResult, RPCError<TypeConfig>>;

struct SentAppend {
    term: u64,
    sent: Instant,
    bytes: usize,
}

/// The appends of one replication session.
pub(crate) struct Pipeline<S: Stream> {
    stream: Box<dyn AppendStream>,
    requests: Fuse<S>,
    generation: u64,
    in_flight: VecDeque<SentAppend>,
    last_response: Instant,
    bytes: usize,
    /// The delayed commit notice and its deadline.
    delayed: Option<(Instant, AppendEntriesRequest<TypeConfig>)>,
    /// The number of commit notices that are still to be sent without delay.
    undelayed_left: usize,
    /// The last log ID that was sent.
    last_sent: Option<LogId>,
    exhausted: bool,
    observer: ResponseObserver,
}

impl<S> Pipeline<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    pub(crate) fn new(stream: Box<dyn AppendStream>, requests: S, generation: u64, observer: ResponseObserver) -> Self {
        let (requests, in_flight) = (requests.fuse(), VecDeque::new());
        Self {
            stream,
            requests,
            generation,
            in_flight,
            last_response: Instant::now(),
            bytes: 0,
            delayed: None,
            undelayed_left: 0,
            last_sent: None,
            exhausted: false,
            observer,
        }
    }

    /// Returns the responses in order. The response to a request also stands for the commit notices that the request
    /// replaced. The stream ends with the first error.
    pub(crate) fn into_stream(self) -> impl Stream<Item = Response> + Send + 'static {
        unfold(Some(self), |pipeline| async {
            let mut pipeline = pipeline?;
            match pipeline.next().await? {
                response @ Ok(Ok(_)) => Some((response, Some(pipeline))),
                last => Some((last, None)),
            }
        })
    }

    async fn next(&mut self) -> Option<Response> {
        loop {
            let can_send = self.in_flight.len() < PIPELINE_MAX && self.bytes < PIPELINE_BYTES_MAX;
            let oldest = self.in_flight.front().map(|append| self.deadline(append));
            let delayed = self.delayed.as_ref().map(|(until, _)| *until);
            if self.exhausted && oldest.is_none() && delayed.is_none() {
                return None;
            }
            let wake = oldest.into_iter().chain(delayed).min();
            tokio::select! {
                biased;
                response = self.stream.next_response(), if oldest.is_some() => return Some(self.receive(response)),
                request = self.requests.next(), if can_send && !self.exhausted => {
                    let sent = match request {
                        Some(request) if request.entries.is_empty() => self.delay(request),
                        Some(request) => {
                            // This request carries the commit index too, and its response stands for both.
                            self.delayed = None;
                            self.send(&request)
                        }
                        None => {
                            self.exhausted = true;
                            self.send_delayed()
                        }
                    };
                    if let Err(error) = sent {
                        return Some(Err(unreachable(error)));
                    }
                }
                () = tokio::time::sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {
                    let now = Instant::now();
                    if oldest.is_some_and(|deadline| deadline <= now) {
                        return Some(Err(unreachable("the append stream makes no progress")));
                    }
                    if delayed.is_some_and(|until| until <= now) {
                        self.undelayed_left = UNDELAYED_NOTICES;
                        if let Err(error) = self.send_delayed() {
                            return Some(Err(unreachable(error)));
                        }
                    }
                }
            }
        }
    }

    /// Returns when the oldest append is given up. Each response is progress, and restarts the wait.
    fn deadline(&self, oldest: &SentAppend) -> Instant {
        if is_on(Mutant::DropLateAppend) {
            return oldest.sent + Timing::NORMAL.lease();
        }
        oldest.sent.max(self.last_response) + append_timeout(oldest.bytes)
    }

    /// Handles the response to the oldest append in flight.
    fn receive(&mut self, response: Result<Bytes, Error>) -> Response {
        let SentAppend { term, sent, bytes } =
            self.in_flight.pop_front().expect("a response is awaited only while an append is in flight");
        self.bytes -= bytes;
        self.last_response = Instant::now();

        let response = codec::decode_message(self.generation, &response.map_err(unreachable)?).map_err(unreachable)?;
        let Encoded(mut result) = self.observer.record_free_space(response);
        self.observer.lease.acks.borrow().add_conflict_hint(term, self.observer.from.node.0, &mut result);
        self.observer.record_result(term, AckKind::Append, sent, &result);
        Ok(result)
    }

    /// Delays a request without entries if it is a commit notice. A probe for the follower's position is sent at once.
    fn delay(&mut self, request: AppendEntriesRequest<TypeConfig>) -> Result<(), Error> {
        if self.last_sent.is_none() || self.last_sent != request.prev_log_id {
            self.delayed = None;
            return self.send(&request);
        }
        if self.undelayed_left > 0 {
            self.undelayed_left -= 1;
            return self.send(&request);
        }
        let until = self.delayed.take().map_or_else(|| Instant::now() + COMMIT_NOTICE_DELAY_MAX, |(until, _)| until);
        self.delayed = Some((until, request));
        Ok(())
    }

    fn send_delayed(&mut self) -> Result<(), Error> {
        self.delayed.take().map_or(Ok(()), |(_, request)| self.send(&request))
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), Error> {
        let payload = codec::encode_append(self.generation, request);
        self.last_sent = request.last_log_id();
        self.observer.record_send(request);
        self.in_flight.push_back(SentAppend {
            term: request.vote.leader_id.term,
            sent: Instant::now(),
            bytes: payload.len(),
        });
        self.bytes += payload.len();
        self.stream.send(payload)
    }
}
