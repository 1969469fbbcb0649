//! Latency histograms. Every layer records into them, and only `/metrics` reads them, so they influence no decision.

use std::time::Duration;

use prometheus::core::Metric as _;
use prometheus::{Histogram, HistogramOpts, proto};

/// The upper bounds of the buckets: from a flush of a fast disk to a request that times out. Queries name them, so they
/// are part of the released metrics.
const BUCKETS_SECONDS: [f64; 15] =
    [0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// The latencies of one process, below its application API.
#[derive(Debug, Default)]
pub struct Latencies {
    /// From queueing commands on a leader until their outcome.
    pub proposal: LatencyHistogram,
    /// Writing one batch to the log and flushing it.
    pub log_flush: LatencyHistogram,
    /// From sending a hello until its response.
    pub peer_round_trip: LatencyHistogram,
}

/// A histogram of durations. Clones share their buckets.
#[derive(Clone, Debug)]
pub struct LatencyHistogram(Histogram);

impl Default for LatencyHistogram {
    fn default() -> Self {
        // A sample carries neither name nor help: the sidecar's catalog has them.
        let options = HistogramOpts::new("latency", "latency").buckets(BUCKETS_SECONDS.into());
        Self(Histogram::with_opts(options).expect("the name is valid and the bounds rise"))
    }
}

impl LatencyHistogram {
    /// Records a duration, without a lock or an allocation. Measure it with tokio's `Instant`, which is simulated.
    pub fn observe(&self, duration: Duration) {
        self.0.observe(duration.as_secs_f64());
    }

    /// Returns the buckets, the sum and the count, without labels.
    pub fn sample(&self) -> proto::Metric {
        self.0.metric()
    }
}
