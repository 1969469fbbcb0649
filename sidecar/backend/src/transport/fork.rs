//! Keeps apart the sidecars of two management groups: the forks of an in-memory one, or a cluster and its re-creation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The management group that this process follows. Its ID on the wire is the leader epoch if the group is in memory, and
/// otherwise the folded cluster ID. The ID 0 is accepted by every fork.
#[derive(Clone, Debug, Default)]
pub struct Fork(Arc<State>);

#[derive(Debug, Default)]
struct State {
    epoch_id: AtomicU64,
    folded_cluster_id: AtomicU64,
    sends_cluster_id: AtomicBool,
}

impl Fork {
    /// Returns the ID of the leader epoch. 0 means none, or a management group on disks.
    pub fn epoch_id(&self) -> u64 {
        self.0.epoch_id.load(Ordering::Acquire)
    }

    /// Switches to the fork of this leader epoch. Traffic of other forks is dropped from then on.
    pub(crate) fn follow_epoch(&self, epoch_id: u64) {
        self.0.epoch_id.store(epoch_id, Ordering::Release);
    }

    /// Records the ID of a cluster whose management group is on disks. Only a sidecar without a data directory sends it.
    /// The others are checked by their hellos, and change their ID together when they continue from copied volumes.
    pub(crate) fn follow_cluster(&self, cluster_id: u128, has_data_dir: bool) {
        let (high, low) = ((cluster_id >> 64) as u64, cluster_id as u64);
        self.0.folded_cluster_id.store(high ^ low, Ordering::Release);
        self.0.sends_cluster_id.store(!has_data_dir, Ordering::Release);
    }

    /// Returns the ID that this process sends with its traffic.
    pub fn wire_id(&self) -> u64 {
        if self.0.sends_cluster_id.load(Ordering::Acquire) { self.id() } else { self.epoch_id() }
    }

    /// Returns whether traffic from the fork `other` may pass.
    pub fn accepts(&self, other: u64) -> bool {
        let own = self.id();
        own == other || own == 0 || other == 0
    }

    fn id(&self) -> u64 {
        match self.epoch_id() {
            0 => self.0.folded_cluster_id.load(Ordering::Acquire),
            epoch_id => epoch_id,
        }
    }
}
