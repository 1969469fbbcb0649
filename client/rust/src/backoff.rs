//! Exponential backoff between the SDK's own retries.

use std::time::Duration;

use crate::error::{Error, Retry};
use crate::retry::RetryPolicy;

/// The first backoff on the shared stream. It doubles up to [`STREAM_BACKOFF_MAX`].
pub(crate) const STREAM_BACKOFF_MIN: Duration = Duration::from_millis(10);
const STREAM_BACKOFF_MAX: Duration = Duration::from_millis(250);

const MIN: Duration = Duration::from_millis(20);
const MAX: Duration = Duration::from_secs(1);

/// A delay that doubles, by default from 20 ms up to 1 s. Assign a new one to reset it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    policy: &'static RetryPolicy,
    failures: u32,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { policy: &const { RetryPolicy::doubling(MIN, MAX) }, failures: 0 }
    }
}

impl Backoff {
    /// The shorter backoff of the shared stream and of its operations.
    pub(crate) const STREAM: Self =
        Self { policy: &RetryPolicy::doubling(STREAM_BACKOFF_MIN, STREAM_BACKOFF_MAX), failures: 0 };

    /// Sleeps for the current delay, and doubles it.
    pub(crate) async fn wait(&mut self) {
        let failures = self.failures.saturating_add(1);
        tokio::time::sleep(self.policy.pause(failures)).await;
        self.failures = failures;
    }
}

/// Repeats a write through an outage. A second one must have no effect, as when it names a task's attempt or a token.
pub(crate) async fn repeat<T, F: Future<Output = Result<T, Error>>>(send: impl Fn() -> F) -> Result<T, Error> {
    let mut backoff = Backoff::default();
    loop {
        match send().await {
            Err(error) if error.retry() != Retry::Never || error.code() == "expired" => backoff.wait().await,
            result => return result,
        }
    }
}
