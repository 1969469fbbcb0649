//! Drives a watch, and resumes it from the last event ID after a broken connection.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use crate::backoff::Backoff;
use crate::connection::Client;
use crate::error::{CallKind, Error, Retry};
use crate::types::SessionState;

/// How many events are buffered for a slow reader. The sidecar buffers further ones, and finally sends a resync.
const EVENT_BUFFER: usize = 64;
/// A connection that lasts this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// The part of a watch that is specific to groups, maps or leases.
pub(crate) trait WatchSource: Send + 'static {
    /// An event as the sidecar sends it.
    type Wire: Send + 'static;
    /// An event as the reader receives it.
    type Event: Send + 'static;

    /// Opens a stream of the events after the given ID. An empty ID starts with the current state.
    fn open(&self, after: String) -> impl Future<Output = Result<Streaming<Self::Wire>, Error>> + Send;
    /// Resets the state that belongs to one stream.
    fn reset(&mut self) {}
    /// Decodes one event. Returns `None` for one that is held back, to be delivered with a later one.
    fn decode(&mut self, event: Self::Wire) -> Result<Option<Self::Event>, Error>;
    /// Returns how an event affects resumption.
    fn role(event: &Self::Event) -> EventRole<'_>;
    /// Builds the event that reports a connection state.
    fn connection(state: SessionState) -> Self::Event;
}

/// How an event affects resumption.
pub(crate) enum EventRole<'a> {
    /// The event reports the state of the connection.
    Connection(SessionState),
    /// The event is a change. The watch resumes after its ID, unless that is empty.
    Change(&'a str),
    /// The event ends the watch.
    End,
}

/// The receiving end of a watch.
pub(crate) type EventReceiver<E> = mpsc::Receiver<Result<E, Error>>;

/// Starts a task that reads the events after the given ID. It ends when the receiver is dropped, the watch ends or a
/// permanent error occurs. Must be called within a Tokio runtime.
pub(crate) fn start<S: WatchSource + Sync>(
    client: Client,
    source: S,
    after: String,
) -> (EventReceiver<S::Event>, AbortOnDropHandle<()>) {
    let (sender, events) = mpsc::channel(EVENT_BUFFER);
    let driver = WatchDriver { client, source, last: after, session: SessionState::Live, sender };
    (events, AbortOnDropHandle::new(tokio::spawn(driver.run())))
}

/// Why one stream of a watch ended.
enum StreamEnd {
    /// The receiver was dropped, or the watched object was deleted.
    Done,
    /// The connection broke, and the watch can resume.
    Broken,
}

struct WatchDriver<S: WatchSource> {
    client: Client,
    source: S,
    last: String,
    session: SessionState,
    sender: mpsc::Sender<Result<S::Event, Error>>,
}

impl<S: WatchSource> WatchDriver<S> {
    async fn run(mut self) {
        let mut backoff = Backoff::default();
        loop {
            let (before, opened) = (self.last.clone(), Instant::now());
            match self.read_stream().await {
                Ok(StreamEnd::Done) => return,
                Err(error) if error.retry() == Retry::Never => {
                    // The receiver may have been dropped.
                    let _ = self.sender.send(Err(error)).await;
                    return;
                }
                Ok(StreamEnd::Broken) | Err(_) => {}
            }
            // Events without IDs show no progress, so a long-lived connection also resets the backoff.
            if self.last != before || (self.session == SessionState::Live && opened.elapsed() >= STABLE_AFTER) {
                backoff = Backoff::default();
            }
            if !self.report_connection(SessionState::Suspended).await {
                return;
            }
            tokio::select! {
                () = backoff.wait() => {}
                () = self.sender.closed() => return,
            }
        }
    }

    /// Opens one stream and reads it until it ends.
    async fn read_stream(&mut self) -> Result<StreamEnd, Error> {
        let mut stream = self.source.open(self.last.clone()).await?;
        self.source.reset();
        loop {
            let event = tokio::select! {
                () = self.sender.closed() => return Ok(StreamEnd::Done),
                event = stream.message() => match event {
                    Ok(Some(event)) => self.source.decode(event)?,
                    Ok(None) => return Ok(StreamEnd::Broken),
                    Err(status) => return Err(self.client.error(&status, CallKind::Read)),
                },
            };
            if let Some(event) = event
                && !self.deliver(event).await
            {
                return Ok(StreamEnd::Done);
            }
        }
    }

    /// Delivers one event. Returns false if the watch has ended.
    async fn deliver(&mut self, event: S::Event) -> bool {
        let ends = match S::role(&event) {
            EventRole::Connection(state) => return self.report_connection(state).await,
            EventRole::Change(id) => {
                if !id.is_empty() {
                    id.clone_into(&mut self.last);
                }
                false
            }
            EventRole::End => true,
        };
        self.report_connection(SessionState::Live).await && self.sender.send(Ok(event)).await.is_ok() && !ends
    }

    /// Reports the connection state if it has changed. Returns false if the receiver was dropped.
    async fn report_connection(&mut self, state: SessionState) -> bool {
        if self.session == state {
            return true;
        }
        self.session = state;
        self.sender.send(Ok(S::connection(state))).await.is_ok()
    }
}
