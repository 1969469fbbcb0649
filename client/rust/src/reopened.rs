//! A stream of what is given to this process, which is opened again after it broke. Unlike a watch ([`crate::resume`]) it has no
//! place to go on from.

use tokio_util::task::AbortOnDropHandle;
use tonic::Streaming;

use crate::error::{Error, Retry};
use crate::pauses::Pauses;

/// Opened when it is first asked.
#[derive(Debug)]
pub(crate) struct Reopened<R> {
    stream: Option<Streaming<R>>,
    /// Outlives a cancelled `next`: the sidecar may already have delivered a task or a message on the new stream.
    opening: Option<AbortOnDropHandle<Result<Streaming<R>, Error>>>,
    was_open: bool,
    pauses: Pauses,
}

impl<R> Default for Reopened<R> {
    fn default() -> Self {
        Self { stream: None, opening: None, was_open: false, pauses: Pauses::default() }
    }
}

impl<R: Send + 'static> Reopened<R> {
    /// The next that `take` gives something for; after anything else the stream is opened again. `None`: it was open, and then was
    /// refused with one of the codes `ends`.
    ///
    /// # Errors
    /// Whatever cannot be cured by waiting.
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
                    Ok(stream) => (self.stream, self.was_open) = (Some(stream), true),
                    Err(error) if self.was_open && ends.contains(&error.code()) => return None,
                    Err(error) if error.retry() == Retry::Never => return Some(Err(error)),
                    Err(_) => self.pauses.wait().await,
                }
                continue;
            };
            if let Ok(Some(said)) = stream.message().await
                && let Some(taken) = take(said)
            {
                self.pauses = Pauses::default();
                return Some(Ok(taken));
            }
            self.stream = None;
            self.pauses.wait().await;
        }
    }
}
