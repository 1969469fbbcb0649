//! Backoff, and which rejections are worth a retry.

use std::time::Duration;

use coterie_core::ErrorCode;
use coterie_core::code::Retry;
use coterie_env::Env;
use tokio_util::sync::CancellationToken;

use crate::base::limits::{BACKOFF_MS_MAX, BACKOFF_MS_MIN};

/// An exponential backoff with an upper bound.
#[derive(Debug)]
pub struct Backoff {
    next_ms: u64,
}

impl Default for Backoff {
    fn default() -> Self {
        Self { next_ms: BACKOFF_MS_MIN }
    }
}

impl Backoff {
    /// Waits for the next attempt, or until the process stops.
    pub async fn wait(&mut self, stopping: &CancellationToken) {
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(self.next_ms)) => {}
            // A loop that never yields could not be cancelled by its caller.
            () = stopping.cancelled() => tokio::task::yield_now().await,
        }
        self.next_ms = (self.next_ms * 2).min(BACKOFF_MS_MAX);
    }
}

/// Returns a random time from `min` up to `max`.
pub(crate) fn random_between(env: &Env, min: Duration, max: Duration) -> Duration {
    match (max - min).as_nanos() {
        0 => min,
        range => min + Duration::from_nanos_u128(u128::from(env.random.next_u64()) % range),
    }
}

/// Returns whether the same request may succeed later. `lock_held` is a final result, although a new request may get a
/// different one.
pub fn is_transient(code: ErrorCode) -> bool {
    code.retry() == Retry::Later && code != ErrorCode::LockHeld
}

/// Returns whether the request ID may have caused the rejection: it is too old, or the local clock was far ahead. The
/// sidecar's own requests cannot be invalid in any other way.
pub(crate) fn may_be_stale_request_id(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::Expired | ErrorCode::InvalidArgument)
}
