//! A worker's handler with its codec, and the error that it returns.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::codec::{Decode, Encode};
use crate::queue::Task;

/// The longest reason that a sidecar stores.
const REASON_BYTES_MAX: usize = 253;

/// Why the handler of a [`crate::Worker`] failed. `?` turns any error or string into one after which the task is
/// requeued. A [`crate::ShardWorker`] takes the same errors, and treats a permanent one like any other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandlerError {
    reason: String,
    permanent: bool,
}

impl HandlerError {
    /// Returns an error that another attempt would not cure. The task becomes a dead letter, with the first 253 bytes
    /// of the reason.
    pub fn permanent(reason: impl fmt::Display) -> Self {
        Self { reason: reason.to_string(), permanent: true }
    }

    /// Returns whether the error rules out another attempt.
    pub fn is_permanent(&self) -> bool {
        self.permanent
    }

    /// Returns the reason as a sidecar accepts it: short, and without control characters.
    pub(crate) fn short_reason(&self) -> String {
        self.reason[..self.reason.floor_char_boundary(REASON_BYTES_MAX)].replace(char::is_control, " ")
    }
}

// This conversion is why the type cannot implement `std::error::Error`.
impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for HandlerError {
    fn from(error: E) -> Self {
        Self { reason: error.into().to_string(), permanent: false }
    }
}

impl fmt::Display for HandlerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

type Reply = Result<Bytes, HandlerError>;

/// A handler from bytes to bytes. Cheap to clone.
#[derive(Clone)]
pub(super) struct Handler(Arc<dyn Fn(Task) -> Result<BoxFuture<'static, Reply>, HandlerError> + Send + Sync>);

impl Handler {
    pub(super) fn new<T, R, F>(
        codec: impl Decode<T> + Encode<R> + Send + Sync + 'static,
        handler: impl Fn(T, Task) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<R, HandlerError>> + Send + 'static,
    {
        let codec = Arc::new(codec);
        Self(Arc::new(move |task| {
            let decoded = codec.decode(task.value().clone());
            let value =
                decoded.map_err(|cause| HandlerError::permanent(format_args!("cannot decode the value: {cause}")))?;
            let (running, codec) = (handler(value, task), codec.clone());
            Ok(Box::pin(async move {
                let encoded = codec.encode(&running.await?);
                encoded.map_err(|cause| HandlerError::permanent(format_args!("cannot encode the reply: {cause}")))
            }))
        }))
    }

    pub(super) async fn call(self, task: Task) -> Reply {
        (self.0)(task)?.await
    }
}
