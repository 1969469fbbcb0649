//! Counts requests by operation and error code, and records their latency by operation, for `/metrics`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use coterie_core::Rejection;
use coterie_env::LatencyHistogram;

/// The code label of a successful request.
pub const OK: &str = "ok";

/// The request counters of one process. Cheap to clone. Both labels come from fixed sets, so the table stays small.
#[derive(Clone, Debug, Default)]
pub struct RequestCounters(Arc<RwLock<BTreeMap<&'static str, OperationCounters>>>);

#[derive(Debug, Default)]
struct OperationCounters {
    by_code: BTreeMap<&'static str, AtomicU64>,
    latency: LatencyHistogram,
}

impl OperationCounters {
    /// Counts a request, unless its code has no counter yet.
    fn try_count(&self, code: &str, latency: Option<Duration>) -> bool {
        let Some(count) = self.by_code.get(code) else { return false };
        count.fetch_add(1, Ordering::Relaxed);
        if let Some(latency) = latency {
            self.latency.observe(latency);
        }
        true
    }
}

impl RequestCounters {
    /// Counts one request. A request that was rejected before its operation started has no latency.
    pub fn count<T>(&self, op: &'static str, latency: Option<Duration>, result: &Result<T, Rejection>) {
        self.count_code(op, result.as_ref().map_or_else(|rejection| rejection.code.label(), |_| OK), latency);
    }

    fn count_code(&self, op: &'static str, code: &'static str, latency: Option<Duration>) {
        let operations = self.0.read().expect("no panic while the lock is held");
        if operations.get(op).is_some_and(|counters| counters.try_count(code, latency)) {
            return;
        }
        drop(operations);
        let mut operations = self.0.write().expect("no panic while the lock is held");
        let counters = operations.entry(op).or_default();
        counters.by_code.entry(code).or_default();
        counters.try_count(code, latency);
    }

    /// Returns the operation, the code and the count of each counter, sorted.
    pub fn snapshot(&self) -> Vec<(&'static str, &'static str, u64)> {
        let operations = self.0.read().expect("no panic while the lock is held");
        let counts = operations.iter().flat_map(|(op, counters)| {
            counters.by_code.iter().map(|(code, count)| (*op, *code, count.load(Ordering::Relaxed)))
        });
        counts.collect()
    }

    /// Returns the latency of each operation that was requested, sorted.
    pub fn latencies(&self) -> Vec<(&'static str, LatencyHistogram)> {
        let operations = self.0.read().expect("no panic while the lock is held");
        operations.iter().map(|(op, counters)| (*op, counters.latency.clone())).collect()
    }
}
