//! Measures what an application beside a running member notices while another member is replaced.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const INTERVAL: Duration = Duration::from_millis(50);
/// The writes go to so many maps in turn, and so to every partition.
const MAPS: u32 = 12;

/// Writes one value after the other.
pub(super) struct Writer {
    endpoint: watch::Sender<String>,
    task: JoinHandle<WriteStats>,
}

/// The outcome of a writer's requests.
#[derive(Default)]
pub(super) struct WriteStats {
    acknowledged: u32,
    failed: u32,
    /// The longest write, with its retries, of those that had a failed attempt.
    pub(super) longest_failures: Duration,
    /// The longest write with its retries. It depends on the machine's load.
    slowest: Duration,
}

impl Writer {
    pub(super) fn start(http: reqwest::Client, endpoint: String) -> Self {
        let (endpoint, current) = watch::channel(endpoint);
        Self { endpoint, task: tokio::spawn(write(http, current)) }
    }

    /// Sends the next writes to another member.
    pub(super) fn write_through(&self, endpoint: String) {
        self.endpoint.send_replace(endpoint);
    }

    pub(super) async fn stop(self) -> Result<WriteStats> {
        drop(self.endpoint);
        Ok(self.task.await?)
    }
}

async fn write(http: reqwest::Client, endpoint: watch::Receiver<String>) -> WriteStats {
    let mut stats = WriteStats::default();
    let (mut write_started, mut has_failed) = (None, false);
    while endpoint.has_changed().is_ok() {
        let url = format!("{}/v1/maps/upgrade-{}/entries/key", *endpoint.borrow(), stats.acknowledged % MAPS);
        let started = *write_started.get_or_insert_with(Instant::now);
        let response = http.put(url).body(stats.acknowledged.to_string()).send().await;
        let is_acknowledged = response.is_ok_and(|response| response.status().is_success());
        has_failed |= !is_acknowledged;
        stats.slowest = stats.slowest.max(started.elapsed());
        if has_failed {
            stats.longest_failures = stats.longest_failures.max(started.elapsed());
        }
        if is_acknowledged {
            stats.acknowledged += 1;
            (write_started, has_failed) = (None, false);
        } else {
            stats.failed += 1;
        }
        tokio::time::sleep(INTERVAL).await; // plays a client at its own pace
    }
    stats
}

impl fmt::Display for WriteStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, failed, longest_failures, slowest } = self;
        write!(
            f,
            "through running members: {acknowledged} writes acknowledged, {failed} attempts failed; failures lasted at most {} ms, \
             and the slowest write took {} ms",
            longest_failures.as_millis(),
            slowest.as_millis()
        )
    }
}
