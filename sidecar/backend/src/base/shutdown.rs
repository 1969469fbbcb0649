//! The signal that stops the process, and the connections that it waits for.

use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::base::limits::CONNECTION_END_MS_MAX;

/// Signals connections to close, and waits for them.
#[derive(Clone, Debug, Default)]
pub struct Shutdown {
    /// Cancelled when the process stops.
    pub stopping: CancellationToken,
    /// The open connections.
    pub open: TaskTracker,
}

impl Shutdown {
    /// Waits until all connections have closed, for [`CONNECTION_END_MS_MAX`] at most.
    pub async fn wait(&self) {
        self.open.close();
        let limit = Duration::from_millis(CONNECTION_END_MS_MAX);
        if tokio::time::timeout(limit, self.open.wait()).await.is_err() {
            tracing::info!("shutdown timed out waiting for application connections to close");
        }
    }
}
