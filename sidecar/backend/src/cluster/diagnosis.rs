//! What is slow, stalled or wrong in the cluster. A member finds that itself, and a client sidecar has it from a member.

use std::sync::{Mutex, MutexGuard};

use coterie_core::slowness::SlownessDetector;
use coterie_proto::peer;

/// The latest findings.
#[derive(Default)]
pub(crate) struct Diagnosis {
    slowness: Mutex<SlownessDetector>,
    findings: Mutex<peer::Diagnosis>,
}

impl Diagnosis {
    /// Locks this member's verdicts on which members are slow.
    pub(super) fn slowness(&self) -> MutexGuard<'_, SlownessDetector> {
        self.slowness.lock().expect("no panic while the lock is held")
    }

    /// Locks the slow parts, the stalled partitions and the wrong clocks.
    pub(super) fn findings(&self) -> MutexGuard<'_, peer::Diagnosis> {
        self.findings.lock().expect("no panic while the lock is held")
    }
}
