//! Keeps apart the members of two in-memory management groups.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The leader epoch of this process's fork of an in-memory management group. 0 means none, or a management group on
/// disks.
#[derive(Clone, Debug, Default)]
pub struct Fork(pub(super) Arc<AtomicU64>);

impl Fork {
    /// Returns the ID of the leader epoch.
    pub fn epoch_id(&self) -> u64 {
        self.0.load(Ordering::Acquire)
    }

    /// Returns whether traffic from the fork `other` may pass.
    pub fn accepts(&self, other: u64) -> bool {
        let own = self.epoch_id();
        own == other || own == 0 || other == 0
    }
}
