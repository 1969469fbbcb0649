//! Samples the sidecars' resident anonymous memory, on a thread that the neighbour's work does not delay.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Gauge {
    /// 0 before the process starts.
    pid: AtomicU32,
    peak_kib: AtomicU64,
}

/// The peak of each sidecar, by index. Dropping it ends the thread.
pub(crate) struct MemoryPeaks(Arc<[Gauge]>);

impl MemoryPeaks {
    pub(crate) fn start(sidecars: usize) -> Self {
        let gauges: Arc<[Gauge]> = (0..sidecars).map(|_| Gauge::default()).collect();
        let weak = Arc::downgrade(&gauges);
        std::thread::spawn(move || {
            while let Some(gauges) = weak.upgrade() {
                for gauge in gauges.iter() {
                    gauge.peak_kib.fetch_max(anonymous_kib(gauge.pid.load(Relaxed)).unwrap_or(0), Relaxed);
                }
                std::thread::sleep(SAMPLE_INTERVAL); // plays a profiler
            }
        });
        Self(gauges)
    }

    pub(crate) fn follow(&self, index: usize, pid: u32) {
        self.0[index].pid.store(pid, Relaxed);
    }

    /// Returns a sidecar's peak since the last call.
    pub(crate) fn take_kib(&self, index: usize) -> u64 {
        self.0[index].peak_kib.swap(0, Relaxed)
    }
}

fn anonymous_kib(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()
}
