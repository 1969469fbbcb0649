//! The replicas that this process has received for a restore, until the registry assigns them to it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use coterie_core::machine::Machine;
use coterie_core::{ErrorCode, PartitionId, Rejection};

/// Passes restored replicas from the backup service to the duty that opens them.
#[derive(Default)]
pub(crate) struct Staging(Mutex<StagedReplicas>);

impl Staging {
    pub(super) fn lock(&self) -> MutexGuard<'_, StagedReplicas> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

/// The replicas of the latest attempt to restore a backup. Those of Raft are on the volume.
#[derive(Default)]
pub(super) struct StagedReplicas {
    generation: Option<u64>,
    memory_bytes: u64,
    in_memory: BTreeMap<PartitionId, Machine>,
}

impl StagedReplicas {
    /// Counts a replica of the attempt with this generation, and discards earlier attempts. Returns the memory that the
    /// attempt's replicas need together.
    pub(super) fn reserve(&mut self, generation: u64, memory_bytes: u64) -> Result<u64, Rejection> {
        if self.generation < Some(generation) {
            *self = Self { generation: Some(generation), ..Self::default() };
        }
        self.check(generation)?;
        self.memory_bytes = self.memory_bytes.saturating_add(memory_bytes);
        Ok(self.memory_bytes)
    }

    /// Returns whether data of this generation must stay on the volume, although the registry does not list it.
    pub(super) fn holds(&self, generation: u64) -> bool {
        self.generation == Some(generation)
    }

    pub(super) fn insert(&mut self, id: PartitionId, generation: u64, machine: Machine) -> Result<(), Rejection> {
        self.check(generation)?;
        self.in_memory.insert(id, machine);
        Ok(())
    }

    /// Takes the first state of an in-memory replica, if it was restored.
    pub(super) fn take(&mut self, id: &PartitionId, generation: u64) -> Option<Machine> {
        self.holds(generation).then(|| self.in_memory.remove(id))?
    }

    /// Drops what is left once the replicas of this generation are open. The registry alone decides from then on.
    pub(super) fn release(&mut self, generation: u64) {
        if self.generation.is_some_and(|staged| staged <= generation) {
            *self = Self::default();
        }
    }

    fn check(&self, generation: u64) -> Result<(), Rejection> {
        let superseded = || Rejection::new(ErrorCode::ExistsDifferently, "another restore has superseded this one");
        self.holds(generation).then_some(()).ok_or_else(superseded)
    }
}
