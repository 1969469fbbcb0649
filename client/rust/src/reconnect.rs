//! A stream of tasks or messages that reopens after it breaks. Unlike a watch ([`crate::resume`]), it has no position
//! to resume from.

use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use crate::backoff::Backoff;
use crate::error::{Error, Retry};

/// A server stream that opens on first use and reopens with backoff.
#[derive(Debug)]
pub(crate) struct ReconnectingStream<R> {
    stream: Option<Streaming<R>>,
    /// Outlives a cancelled `next`: the sidecar may already have delivered a task or a message on the new stream.
    opening: Option<AbortOnDropHandle<Result<Streaming<R>, Error>>>,
    was_open: bool,
    /// Cancelled when the latest stream ends.
    ended: CancellationToken,
    backoff: Backoff,
}

impl<R> Default for ReconnectingStream<R> {
    fn default() -> Self {
        Self {
            stream: None,
            opening: None,
            was_open: false,
            ended: CancellationToken::new(),
            backoff: Backoff::default(),
        }
    }
}

impl<R: Send + 'static> ReconnectingStream<R> {
    /// Starts with a stream that is open.
    pub(crate) fn opened(stream: Streaming<R>) -> Self {
        Self { stream: Some(stream), was_open: true, ..Self::default() }
    }

    /// Returns a token that is cancelled once `next` has seen the end of the latest stream.
    pub(crate) fn ended(&self) -> CancellationToken {
        self.ended.clone()
    }

    /// Returns the next response for which `take` yields a value. Any other response reopens the stream. Returns `None`
    /// if reopening is rejected with one of the codes in `ends`.
    ///
    /// # Errors
    /// Permanent errors. Transient ones are retried.
    pub(crate) async fn next<T, F>(
        &mut self,
        open: impl Fn() -> F,
        ends: &[&str],
        take: impl Fn(R) -> Option<T>,
    ) -> Option<Result<T, Error>>
    where
        F: Future<Output = Result<Streaming<R>, Error>> + Send + 'static,
    {
        loop {
            let Some(stream) = &mut self.stream else {
                let opened = self.opening.get_or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(open()))).await;
                self.opening = None;
                match opened.unwrap_or_else(|error| Err(Error::Disconnected { message: error.to_string() })) {
                    Ok(stream) => {
                        (self.stream, self.was_open, self.ended) = (Some(stream), true, CancellationToken::new())
                    }
                    Err(error) if self.was_open && ends.contains(&error.code()) => return None,
                    Err(error) if error.retry() == Retry::Never => return Some(Err(error)),
                    Err(_) => self.backoff.wait().await,
                }
                continue;
            };
            if let Ok(Some(response)) = stream.message().await
                && let Some(taken) = take(response)
            {
                self.backoff = Backoff::default();
                return Some(Ok(taken));
            }
            self.ended.cancel();
            self.stream = None;
            self.backoff.wait().await;
        }
    }
}
