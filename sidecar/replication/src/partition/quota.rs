//! Holds the replicas of a partition group to its memory quota. [`coterie_core::quota`] decides which commands to reject.

use std::sync::{Arc, MutexGuard, OnceLock, Weak};

use bytes::Bytes;
use coterie_core::Rejection;
use coterie_core::command::{self, Envelope};
use coterie_core::machine::Breakdown;
use coterie_core::quota::ChargedMemory;

use super::Partition;
use crate::replica::Replica;

/// The memory quota that the replicas of one partition group share in this process.
pub struct MemoryQuota {
    /// The quota.
    pub bytes: u64,
    /// The last reported usage of the partitions without a local replica.
    pub remote: ChargedMemory,
    replicas: Vec<Weak<Replica>>,
    /// Finding what takes the space visits every primitive, so rejections share one text until the quota is set again.
    rejection: OnceLock<Rejection>,
}

impl MemoryQuota {
    /// Sets or removes the quota of all local replicas of a partition group.
    pub fn set(partitions: &[Partition], bytes: Option<u64>, remote: ChargedMemory) {
        let replicas = partitions.iter().map(|partition| Arc::downgrade(&partition.inner.replica)).collect();
        let quota = bytes.map(|bytes| Arc::new(Self { bytes, remote, replicas, rejection: OnceLock::new() }));
        partitions.iter().for_each(|partition| partition.quota_slot().clone_from(&quota));
    }

    /// Returns the usage of the whole partition group.
    pub fn used(&self) -> ChargedMemory {
        self.replicas().map(|replica| replica.meter.last().into()).chain([self.remote]).sum()
    }

    fn replicas(&self) -> impl Iterator<Item = Arc<Replica>> {
        self.replicas.iter().filter_map(Weak::upgrade)
    }
}

impl Partition {
    /// Returns the quota of this replica's partition group.
    pub fn memory_quota(&self) -> Option<Arc<MemoryQuota>> {
        self.quota_slot().clone()
    }

    /// Returns what this replica counts against a quota.
    pub fn charged_memory(&self) -> ChargedMemory {
        self.inner.replica.meter.last().into()
    }

    /// Rejects commands that the partition group has no memory left for. It decodes them only at the quota.
    pub(super) fn check_quota(&self, bodies: &[Bytes]) -> Result<(), Rejection> {
        let Some(quota) = self.memory_quota() else { return Ok(()) };
        let used = quota.used();
        let admits = |it: Envelope| self.with_machine(|machine| used.admits(quota.bytes, &it.command, machine));
        if used.bytes < quota.bytes || bodies.iter().all(|body| command::decode("command", body).is_ok_and(admits)) {
            return Ok(());
        }

        let rejection = quota.rejection.get_or_init(|| {
            let mut local = Breakdown::default();
            quota.replicas().for_each(|replica| local.add(&replica.state().machine));
            used.rejection(&self.inner.id.group, quota.bytes, &local, quota.remote.bytes)
        });
        Err(rejection.clone())
    }

    fn quota_slot(&self) -> MutexGuard<'_, Option<Arc<MemoryQuota>>> {
        self.inner.quota.lock().expect("the lock is not poisoned")
    }
}
