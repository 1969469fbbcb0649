//! How long the log's disk takes at present.

use std::time::Duration;

use tokio::time::Instant;

/// How long a flush says something about the disk.
const FLUSH_LIFETIME: Duration = Duration::from_secs(2);
/// Any I/O of the writer that takes this long counts as a flush that hangs, because the next flush waits for it.
const HANG: Duration = Duration::from_secs(1);

/// Times the writer.
#[derive(Default)]
pub(super) struct FlushTimer {
    busy_since: Option<Instant>,
    /// The end and the duration of the last flush.
    last: Option<(Instant, Duration)>,
}

impl FlushTimer {
    pub(super) fn set_busy(&mut self, is_busy: bool) {
        self.busy_since = is_busy.then(Instant::now);
    }

    pub(super) fn record_flush(&mut self, started: Instant) {
        let now = Instant::now();
        *self = Self { busy_since: Some(now), last: Some((now, now - started)) };
    }

    pub(super) fn current(&self) -> Option<Duration> {
        let hanging = self.busy_since.map(|since| since.elapsed()).filter(|time| *time >= HANG);
        let recent = self.last.filter(|(ended, _)| ended.elapsed() < FLUSH_LIFETIME);
        hanging.max(recent.map(|(_, time)| time))
    }
}
