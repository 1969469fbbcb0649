//! The open replicas of this member.

use std::collections::BTreeMap;
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use coterie_core::PartitionId;
use coterie_replication::Partition;

/// The replicas of this member, by partition. Cheap to clone.
#[derive(Clone, Default)]
pub struct Partitions(Arc<RwLock<OpenReplicas>>);

#[derive(Default)]
struct OpenReplicas {
    partitions: BTreeMap<PartitionId, Partition>,
    is_closed: bool,
}

impl Partitions {
    fn read(&self) -> RwLockReadGuard<'_, OpenReplicas> {
        self.0.read().expect("no panic while the lock is held")
    }

    fn write(&self) -> RwLockWriteGuard<'_, OpenReplicas> {
        self.0.write().expect("no panic while the lock is held")
    }

    /// Returns the local replica of a partition, if there is one.
    pub fn get(&self, id: &PartitionId) -> Option<Partition> {
        self.read().partitions.get(id).cloned()
    }

    /// Returns whether the local replica has heard from its leader, which then outranks any hint from a peer.
    pub fn knows_leader(&self, id: &PartitionId) -> bool {
        self.get(id).is_some_and(|local| local.leadership().borrow().leader.is_some())
    }

    /// Returns whether the local replica is part of a formed partition. A newly opened one is not.
    pub fn is_formed(&self, id: &PartitionId) -> bool {
        self.get(id).is_some_and(|local| local.is_formed())
    }

    /// Returns all replicas, ordered by partition.
    pub fn all(&self) -> Vec<(PartitionId, Partition)> {
        self.read().partitions.iter().map(|(id, partition)| (id.clone(), partition.clone())).collect()
    }

    /// Adds a replica. Returns false after [`Partitions::close`].
    pub fn insert(&self, id: PartitionId, partition: Partition) -> bool {
        let mut open = self.write();
        if !open.is_closed {
            open.partitions.insert(id, partition);
        }
        !open.is_closed
    }

    /// Removes a replica.
    pub fn remove(&self, id: &PartitionId) -> Option<Partition> {
        self.write().partitions.remove(id)
    }

    /// Removes all replicas and accepts no more. An in-memory replica that this process reopened would be empty, yet
    /// pass for the one that was in sync.
    pub fn close(&self) -> Vec<Partition> {
        let mut open = self.write();
        open.is_closed = true;
        std::mem::take(&mut open.partitions).into_values().collect()
    }

    /// Returns whether [`Partitions::close`] was called.
    pub fn is_closed(&self) -> bool {
        self.read().is_closed
    }
}
