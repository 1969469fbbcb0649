//! The locks that the registry records from machine version 2 on. [`crate::machine::lock`] has the partition's side.

use crate::code::{ErrorCode, Rejection};
use crate::ids::{Primitive, PrimitiveKind};
use crate::registry::{ClusterRegistry, PrimitiveAddress, ReplicationOptions};
use crate::{routing, validate, version};

impl ClusterRegistry {
    /// Rejects a new lock record from a sidecar that has not seen version 2 yet, and so has reserved nothing.
    pub(super) fn check_first_use(&self, address: &PrimitiveAddress, version: u32) -> Result<(), Rejection> {
        if version >= version::UNRECORDED_LOCKS && is_lock(address) && !self.primitives.contains_key(address) {
            return Err(outdated(address));
        }
        Ok(())
    }

    /// Lets a lock leave its default partition only if the current generation of that partition has reserved the name.
    pub(super) fn check_reservation(
        &self,
        address: &PrimitiveAddress,
        options: ReplicationOptions,
        reserved_in: Option<u64>,
        version: u32,
    ) -> Result<(), Rejection> {
        let Some(group) = self.partition_groups.get(&address.partition_group) else { return Ok(()) };
        let Some(default_set) = group.default_lock_set() else { return Ok(()) };
        let stays = group.find_set(validate::replication_options(address, group, options)?) == Some(default_set);
        if stays || self.primitives.contains_key(address) {
            return Ok(());
        }
        let lock = Primitive { kind: PrimitiveKind::Lock, name: address.name.as_str().into() };
        let partition = group.partition(routing::index_of(group, default_set, &lock));
        let generation = partition.map(|partition| group.generation_of(partition));
        // A move raises a partition's tokens above its own generation, but never to its next one.
        let is_raised = version >= version::NAMESPACE_MOVES && reserved_in > generation;
        if generation == reserved_in || is_raised { Ok(()) } else { Err(outdated(address)) }
    }
}

fn is_lock(address: &PrimitiveAddress) -> bool {
    address.kind == PrimitiveKind::Lock.label()
}

fn outdated(address: &PrimitiveAddress) -> Rejection {
    let message = format!("the cluster changed while lock `{}` was being recorded; retry", address.name);
    Rejection::new(ErrorCode::Overloaded, message)
}
