//! Counts events by their cause. Several layers record, and only `/metrics` reads, so the counts influence no decision.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

/// The losses and elections of one process.
#[derive(Debug, Default)]
pub struct Causes {
    /// Sessions of this sidecar that were not confirmed in time.
    pub suspensions: CauseCounter,
    /// Sessions and single claims that this sidecar has lost.
    pub losses: CauseCounter,
    /// Sessions that this member has expired as a partition's leader.
    pub expiries: CauseCounter,
    /// Elections in the groups of the partitions that this member leads.
    pub elections: CauseCounter,
}

/// A counter for each cause.
#[derive(Debug, Default)]
pub struct CauseCounter(Mutex<BTreeMap<&'static str, u64>>);

impl CauseCounter {
    /// Counts one event.
    pub fn count(&self, cause: &'static str) {
        *self.lock().entry(cause).or_default() += 1;
    }

    /// Returns the number of events with this cause.
    pub fn get(&self, cause: &str) -> u64 {
        self.lock().get(cause).copied().unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, u64>> {
        self.0.lock().expect("no panic while the lock is held")
    }
}
