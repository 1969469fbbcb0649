//! Measures for how long the writes of applications fail while members are replaced.
//!
//! One writer for each sidecar sends a write after the other. An application stops before its sidecar and starts after it,
//! so a failure counts only between two acknowledgements over the same connection.
//!
//! The writers also fit the load to the machine. The other clients give up after a short timeout and try again, so they would keep
//! a slow machine's sidecars busy with calls that nobody awaits. They back off in proportion to the writers' latency instead.

use std::fmt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hyper_util::client::legacy::connect::HttpInfo;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::history::History;

/// The longest time for which writes through a running sidecar may fail.
const FAILURES_MAX: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(100);
/// Longer than the sidecar's own deadline, so that a write that hangs counts as a failure and keeps its connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);
/// The writes go to so many maps in turn, and so to every partition.
const MAPS: u32 = 12;
/// The clients' backoff, as a multiple of the writers' latency.
const BACKOFF_LATENCIES: u32 = 4;

/// The running writers of all sidecars.
pub struct Writers {
    running: watch::Sender<()>,
    tasks: JoinSet<WriteStats>,
}

/// The outcome of writes through running sidecars.
#[derive(Debug, Default, PartialEq)]
pub struct WriteStats {
    acknowledged: u32,
    failed: u32,
    /// The longest write, with its retries, of those that had a failed attempt.
    longest_failures: Duration,
    /// The longest write with its retries. It depends on the machine's load.
    slowest: Duration,
}

impl Writers {
    /// Starts a writer for each member, given as its name and API endpoint, as tasks of the current runtime.
    ///
    /// # Errors
    /// An HTTP client cannot be built.
    pub fn start(members: &[(String, String)], history: &History) -> Result<Self> {
        let (running, mut tasks) = (watch::Sender::new(()), JoinSet::new());
        for member in members {
            let http = crate::http::builder().timeout(REQUEST_TIMEOUT).build()?;
            tasks.spawn(write(http, member.clone(), history.clone(), running.subscribe()));
        }
        Ok(Self { running, tasks })
    }

    /// Stops the writers.
    ///
    /// # Errors
    /// Writes failed for too long, or none was acknowledged.
    pub async fn finish(self) -> Result<WriteStats> {
        drop(self.running);
        let mut total = WriteStats::default();
        for stats in self.tasks.join_all().await {
            total.add(&stats);
        }
        total.check()
    }
}

async fn write(
    http: reqwest::Client,
    (member, endpoint): (String, String),
    history: History,
    running: watch::Receiver<()>,
) -> WriteStats {
    let mut writer = Writer::default();
    let mut started = Instant::now();
    // A write that has failed is completed, so that an outage at the end counts too.
    while running.has_changed().is_ok() || (writer.failed > 0 && started.elapsed() < REQUEST_TIMEOUT) {
        let value = writer.stats.acknowledged;
        let url = format!("{endpoint}/v1/maps/upgrade-{}/entries/key", value % MAPS);
        if writer.failed == 0 {
            started = Instant::now();
        }
        let sent = Instant::now();
        let acknowledged_on = put(&http, url, value).await;
        adjust_backoff(&mut history.observations().backoff, sent.elapsed());
        if acknowledged_on.is_some() && acknowledged_on == writer.connection && started.elapsed() > FAILURES_MAX {
            println!("a write through {member} took {} ms", started.elapsed().as_millis());
        }
        writer.record(acknowledged_on, started.elapsed());
        tokio::time::sleep(INTERVAL).await; // plays a client at its own pace
    }
    writer.stats
}

/// Moves the backoff an eighth of the way to its aim, so that one write that waits for a handover changes little.
fn adjust_backoff(backoff: &mut Duration, latency: Duration) {
    *backoff = (*backoff * 7 + latency * BACKOFF_LATENCIES) / 8;
}

/// Returns the local address of the connection, if the write was acknowledged.
async fn put(http: &reqwest::Client, url: String, value: u32) -> Option<SocketAddr> {
    let response = http.put(url).body(value.to_string()).send().await.ok()?;
    let connection = response.extensions().get::<HttpInfo>().map(HttpInfo::local_addr);
    let is_acknowledged = response.status().is_success();
    // Only a response that is read to its end leaves its connection open.
    response.bytes().await.ok()?;
    connection.filter(|_| is_acknowledged)
}

#[derive(Default)]
struct Writer {
    stats: WriteStats,
    /// The connection of the last acknowledgement.
    connection: Option<SocketAddr>,
    /// The failed attempts of the current write.
    failed: u32,
}

impl Writer {
    /// Records an attempt. `elapsed` counts from the first attempt of the write.
    fn record(&mut self, acknowledged_on: Option<SocketAddr>, elapsed: Duration) {
        let Some(connection) = acknowledged_on else {
            self.failed += 1;
            return;
        };
        let failed = std::mem::take(&mut self.failed);
        if self.connection.replace(connection) == Some(connection) {
            let longest_failures = if failed > 0 { elapsed } else { Duration::ZERO };
            self.stats.add(&WriteStats { acknowledged: 1, failed, longest_failures, slowest: elapsed });
        }
    }
}

impl WriteStats {
    fn add(&mut self, other: &Self) {
        self.acknowledged += other.acknowledged;
        self.failed += other.failed;
        self.longest_failures = self.longest_failures.max(other.longest_failures);
        self.slowest = self.slowest.max(other.slowest);
    }

    fn check(self) -> Result<Self> {
        ensure!(self.acknowledged > 0, "no two writes were acknowledged over one connection");
        ensure!(self.longest_failures <= FAILURES_MAX, "writes failed for longer than {FAILURES_MAX:?}: {self}");
        Ok(self)
    }
}

impl fmt::Display for WriteStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, failed, longest_failures, slowest } = self;
        write!(
            f,
            "through running sidecars: {acknowledged} writes acknowledged, {failed} attempts failed; failures lasted at most {} ms, \
             and the slowest write took {} ms",
            longest_failures.as_millis(),
            slowest.as_millis()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges attempts, each with the local port of its acknowledgement and the seconds since the write began.
    fn judge(attempts: &[(Option<u16>, u64)]) -> Result<WriteStats> {
        let mut writer = Writer::default();
        for &(port, seconds) in attempts {
            writer.record(port.map(|port| ([127, 0, 0, 1], port).into()), Duration::from_secs(seconds));
        }
        writer.stats.check()
    }

    #[test]
    fn failures_count_only_while_the_sidecar_keeps_running() {
        let outage = judge(&[(Some(1), 0), (None, 1), (Some(1), 2)]).unwrap_err();
        assert!(outage.to_string().contains("failures lasted at most 2000 ms"), "{outage}");

        let restart = judge(&[(Some(1), 0), (None, 1), (Some(2), 2), (Some(2), 0)]).unwrap();
        assert_eq!(restart, WriteStats { acknowledged: 1, ..WriteStats::default() });
    }

    #[test]
    fn the_backoff_follows_the_latency_up_and_down() {
        let mut backoff = Duration::ZERO;
        for (latency_ms, backoff_ms) in [(500, 2_000), (10, 40)] {
            (0..100).for_each(|_| adjust_backoff(&mut backoff, Duration::from_millis(latency_ms)));
            assert!(backoff.as_millis().abs_diff(backoff_ms) <= 1, "{backoff:?}");
        }
    }

    #[test]
    fn a_run_that_measured_nothing_fails() {
        assert!(judge(&[(Some(1), 0), (Some(2), 0)]).is_err());
    }
}
