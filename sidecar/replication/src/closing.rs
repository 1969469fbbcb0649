//! Ends the background tasks of a partition that is shut down.

use tokio::sync::watch;

/// Waits for `work`. Returns `None` if the partition is closed first, or was closed before. `closed` changes only once, so the
/// caller must end at the first `None`.
pub(crate) async fn unless_closed<T>(closed: &mut watch::Receiver<bool>, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        _ = closed.changed() => None,
        done = work => Some(done),
    }
}
