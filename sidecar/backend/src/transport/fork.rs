//! Keeps apart the sidecars of two management groups: the forks of an in-memory one, or a cluster and its re-creation.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;

use crate::base::leader_epoch::LeaderEpoch;

/// The management group that this process follows. Its ID on the wire is the leader epoch if the group is in memory, and
/// otherwise the folded cluster ID. The ID 0 is accepted by every fork.
#[derive(Clone, Default)]
pub struct Fork(Arc<State>);

#[derive(Default)]
struct State {
    epoch: watch::Sender<LeaderEpoch>,
    before_minority: OnceLock<Box<dyn Fn() + Send + Sync>>,
    epoch_id: AtomicU64,
    folded_cluster_id: AtomicU64,
    sends_cluster_id: AtomicBool,
}

impl Fork {
    /// Returns the ID of the leader epoch. 0 means none, or a management group on disks.
    pub fn epoch_id(&self) -> u64 {
        self.0.epoch_id.load(Ordering::Acquire)
    }

    /// Returns the leader epoch.
    pub(crate) fn epoch(&self) -> LeaderEpoch {
        *self.0.epoch.borrow()
    }

    /// Subscribes to the leader epoch.
    pub(crate) fn epochs(&self) -> watch::Receiver<LeaderEpoch> {
        self.0.epoch.subscribe()
    }

    /// Sets what runs before any traffic of an epoch without a majority passes.
    ///
    /// # Panics
    /// If that is set already.
    pub(crate) fn before_minority(&self, action: impl Fn() + Send + Sync + 'static) {
        assert!(self.0.before_minority.set(Box::new(action)).is_ok(), "a sidecar has one table of sessions");
    }

    /// Switches to the fork of this leader epoch. Traffic of other forks is dropped from then on.
    pub(crate) fn follow_epoch(&self, epoch: LeaderEpoch) {
        // A member of the previous release passes an epoch on without its quorum.
        let known = self.epoch();
        if known.id == epoch.id && known.quorum >= epoch.quorum {
            return;
        }

        self.0.epoch.send_replace(epoch);
        if let Some(action) = self.0.before_minority.get().filter(|_| epoch.lacks_majority) {
            action();
        }
        self.0.epoch_id.store(epoch.id, Ordering::Release);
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
