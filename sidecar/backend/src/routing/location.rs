//! The location of a primitive. The router finds and records it.

use coterie_core::registry::PrimitiveAddress;
use coterie_core::{GroupName, LockName, MapName, PartitionGroupName, PartitionId, Primitive};

/// Identifies a group: its partition and its name.
pub type GroupAddress = (PartitionId, GroupName);

/// A primitive and its partition.
#[derive(Clone, Debug)]
pub struct PrimitiveLocation {
    /// The partition.
    pub partition: PartitionId,
    /// The primitive.
    pub primitive: Primitive,
    /// Whether the registry is known to have a record of it (S94).
    pub is_recorded: bool,
    /// Whether the partition is final. If not, the primitive has no known use yet and may be created elsewhere.
    pub is_settled: bool,
    /// Whether it is replicated asynchronously, and so may lose its last acknowledged writes.
    pub is_asynchronous: bool,
}

impl PrimitiveLocation {
    /// Returns the primitive's key in the registry.
    pub(crate) fn address(&self) -> PrimitiveAddress {
        address(&self.partition.group, &self.primitive)
    }

    /// Returns the primitive's name as that of a group.
    pub fn group_name(&self) -> GroupName {
        GroupName::from(&*self.primitive.name)
    }

    /// Returns the address of the primitive as a group.
    pub fn group_address(&self) -> GroupAddress {
        (self.partition.clone(), self.group_name())
    }

    /// Returns the primitive's name as that of a map.
    pub fn map_name(&self) -> MapName {
        MapName::from(&*self.primitive.name)
    }

    /// Returns the primitive's name as that of a lock.
    pub fn lock_name(&self) -> LockName {
        LockName::from(&*self.primitive.name)
    }
}

/// Returns the registry's key for a primitive of a partition group.
pub(crate) fn address(group: &PartitionGroupName, primitive: &Primitive) -> PrimitiveAddress {
    let (partition_group, kind, name) = (group.clone(), primitive.kind.label().to_owned(), primitive.name.to_string());
    PrimitiveAddress { partition_group, kind, name }
}
