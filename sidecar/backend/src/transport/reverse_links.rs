//! Counts the reverse links over which members call a sidecar that has no address, and the receivers that need them.

use std::time::Duration;

use tokio::sync::watch;

/// The reverse links of this sidecar.
#[derive(Clone, Debug, Default)]
pub struct ReverseLinks {
    open: watch::Sender<usize>,
    receivers: watch::Sender<usize>,
}

impl ReverseLinks {
    /// Waits until a reverse link is open, or until the timeout.
    pub async fn wait_until_open(&self, timeout: Duration) {
        // Without a link, senders learn that this sidecar is unreachable, and it keeps trying to open one.
        let _ = tokio::time::timeout(timeout, self.open.subscribe().wait_for(|open| *open > 0)).await;
    }

    /// Counts an open link.
    pub(crate) fn count_link(&self) -> CountGuard {
        CountGuard::new(&self.open)
    }

    /// Counts a receiver of messages.
    pub fn count_receiver(&self) -> CountGuard {
        CountGuard::new(&self.receivers)
    }

    /// Subscribes to the number of receivers.
    pub(crate) fn receivers(&self) -> watch::Receiver<usize> {
        self.receivers.subscribe()
    }
}

/// Adds one to a count until it is dropped.
pub struct CountGuard(watch::Sender<usize>);

impl CountGuard {
    fn new(count: &watch::Sender<usize>) -> Self {
        count.send_modify(|count| *count += 1);
        Self(count.clone())
    }
}

impl Drop for CountGuard {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}
