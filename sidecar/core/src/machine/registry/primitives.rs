//! Records primitives: the partition group of each, and its replication (S94, S116, S118, S120, D15).
//!
//! Most primitives use the replication of their partition group. Others live in an extra partition set of the group,
//! which is created for the first primitive that needs it.

use super::{check_not_reserved, validate_replicas};
use crate::code::{ErrorCode, Rejection, limit_reached};
use crate::command::{Outcome, Reply};
use crate::ids::{PartitionGroupName, Revision};
use crate::limits::{EXTRA_PARTITION_SETS_MAX, PRIMITIVES_MAX};
use crate::machine::context::ApplyContext;
use crate::registry::{
    ClusterRegistry, PartitionGroupRecord, PartitionRecord, PartitionSet, PrimitiveAddress, PrimitiveRecord, Protocol,
    Replication, ReplicationOptions,
};
use crate::{validate, version};

impl ClusterRegistry {
    pub(super) fn record_primitive(
        &mut self,
        address: &PrimitiveAddress,
        options: ReplicationOptions,
        new_partitions: &[PartitionRecord],
        context: &ApplyContext,
    ) -> Outcome {
        let since = context.revision;
        let PrimitiveAddress { partition_group, kind, name } = address;
        check_not_reserved("partition_group", partition_group)?;
        validate::name("kind", kind)?;
        validate::name("name", name)?;
        let Some(group) = self.partition_groups.get(partition_group) else {
            return Err(crate::routing::partition_group_unknown(self, partition_group));
        };
        let partition_set = validate::replication_options(address, group, options)?;
        if let Some(recorded) = self.primitives.get(address).copied() {
            // The recorded options stay acceptable even if the group has changed since, and empty options accept any
            // record.
            let is_same = options == recorded.options
                || options == ReplicationOptions::default()
                || replication(group, recorded) == group.replication(partition_set);
            if !is_same {
                return Err(replicated_differently(address, group, recorded));
            }
            if !recorded.is_deleted {
                return Ok(Reply::Primitive(recorded));
            }
            self.check_names_quota(address)?;
            // The record keeps its set, so it must not become ordinary.
            let keeps_options = context.version >= version::UNUSED_NAMES && options == ReplicationOptions::default();
            let options = if keeps_options { recorded.options } else { options };
            let record = PrimitiveRecord { since, options, is_deleted: false, ..recorded };
            self.primitives.insert(address.clone(), record);
            return Ok(Reply::Primitive(record));
        }
        let partition_set = self.pin_if_record_was_lost(address, group, partition_set)?;
        let existing_set = group.find_set(partition_set);
        self.check_names_quota(address)?;
        self.evict_tombstones_if_full(context)?;
        let set = match existing_set {
            Some(set) => set,
            None => self.add_set(partition_group, partition_set, new_partitions, context)?,
        };
        let record = PrimitiveRecord { since, options, set, is_deleted: false };
        self.primitives.insert(address.clone(), record);
        Ok(Reply::Primitive(record))
    }

    /// Returns the set of a name without a record. One that may have lost its record is treated as if it still had it.
    fn pin_if_record_was_lost(
        &self,
        address: &PrimitiveAddress,
        group: &PartitionGroupRecord,
        wanted: PartitionSet,
    ) -> Result<PartitionSet, Rejection> {
        let default = ReplicationOptions::default().resolve(group, &address.kind);
        if wanted == default || !self.may_have_lost_record(address) {
            return Ok(wanted);
        }
        if group.replication(wanted) == group.replication(default) {
            return Ok(default);
        }

        let PrimitiveAddress { partition_group, kind, name } = address;
        let message = format!(
            "replication: the {kind} `{name}` may exist with the replication of partition group `{partition_group}`, which has \
             dropped the records of unused names like it; leave it out, or choose a name that starts differently or another \
             partition group"
        );
        Err(Rejection::new(ErrorCode::ExistsDifferently, message))
    }

    /// Drops the tombstones of a full registry, and checks that one more primitive fits.
    fn evict_tombstones_if_full(&mut self, context: &ApplyContext) -> Result<(), Rejection> {
        if self.primitives.name_count() >= PRIMITIVES_MAX {
            let tombstones: Vec<_> = self.primitives.tombstones().cloned().collect();
            tombstones.iter().for_each(|address| self.evict_record(address, context));
        }
        self.primitives.check_capacity()
    }

    fn evict_record(&mut self, address: &PrimitiveAddress, context: &ApplyContext) {
        if context.version >= version::UNUSED_NAMES {
            if self.primitives.get(address).is_some_and(|record| record.is_default(address)) {
                self.remember_stem(address, context.revision);
            }
            self.primitives.set_watermark(&address.partition_group, context.revision);
        }
        self.primitives.remove(address);
    }

    /// Adds a partition set with a replication that the group does not have yet. Returns its index.
    fn add_set(
        &mut self,
        name: &PartitionGroupName,
        set: PartitionSet,
        new_partitions: &[PartitionRecord],
        context: &ApplyContext,
    ) -> Result<u32, Rejection> {
        let group = &self.partition_groups[name];
        let replicas = group.replication(set).replicas;
        if new_partitions.len() != group.partitions_per_set() as usize {
            let message = format!("partition group `{name}` has changed since its partitions were placed; retry");
            return Err(Rejection::new(ErrorCode::Overloaded, message));
        }
        if group.extra_sets.len() >= EXTRA_PARTITION_SETS_MAX {
            let message = format!(
                "primitives of partition group `{name}` are replicated in {} ways, which is the limit; ask for one of those",
                1 + EXTRA_PARTITION_SETS_MAX
            );
            return Err(limit_reached(message));
        }
        // Start above every generation in which a name that may move here has lived.
        let generation = self.next_generation(context);
        super::check_generation(generation, context)?;
        let mut partitions = Vec::with_capacity(new_partitions.len());
        for (partition, index) in new_partitions.iter().zip(1..) {
            validate_replicas(&partition.replicas, index, replicas as usize)?;
            self.check_replicas(&partition.replicas, index)?;
            let configuration = Some(self.first_configuration(partition, generation)?);
            partitions.push(PartitionRecord { previous_voters: None, configuration, ..partition.clone() });
        }
        let group = self.partition_groups.get_mut(name).expect("the record was checked above");
        group.partitions.extend(partitions);
        group.extra_sets.push(set);
        self.end_generation(generation, context);
        Ok(u32::try_from(self.partition_groups[name].extra_sets.len()).expect("bounded by EXTRA_PARTITION_SETS_MAX"))
    }

    pub(super) fn evict_primitives(&mut self, addresses: &[PrimitiveAddress], as_of: Revision, context: &ApplyContext) {
        for address in addresses {
            if self.primitives.get(address).is_some_and(|record| record.since <= as_of && record.is_default(address)) {
                self.evict_record(address, context);
            }
        }
    }

    pub(super) fn forget_primitive(&mut self, address: &PrimitiveAddress, context: &ApplyContext) {
        let Some(record) = self.primitives.get(address).copied().filter(|_| !address.is_marker()) else { return };
        let name = &address.partition_group;
        if self.partition_groups.get(name).is_some_and(|group| group.protocol == Protocol::PrimaryBackup) {
            // Keep a tombstone. Other sidecars may not know of the deletion yet, and terms and tokens must keep rising.
            self.primitives.insert(address.clone(), PrimitiveRecord { is_deleted: true, ..record });
        } else {
            self.primitives.remove(address);
        }

        // The partition group can be deleted as empty, so no client may go on writing under a cached record.
        if context.version >= version::UNUSED_NAMES && !record.is_deleted && self.primitive_count(name) == 0 {
            self.primitives.set_watermark(name, context.revision);
        }
    }
}

fn replication(group: &PartitionGroupRecord, recorded: PrimitiveRecord) -> Replication {
    group.replication_of(group.partitions_per_set() * recorded.set + 1)
}

fn replicated_differently(
    address: &PrimitiveAddress,
    group: &PartitionGroupRecord,
    recorded: PrimitiveRecord,
) -> Rejection {
    let PrimitiveAddress { partition_group, kind, name } = address;
    let Replication { replicas, is_asynchronous } = replication(group, recorded);
    let (backups, how) = (replicas - 1, if is_asynchronous { "asynchronous" } else { "synchronous" });
    let has = if recorded.is_deleted { "was deleted and had" } else { "has" };
    Rejection::new(
        ErrorCode::ExistsDifferently,
        format!(
            "replication: the {kind} `{name}` in partition group `{partition_group}` {has} {backups} backups, {how}; ask for the \
             same, or choose another name"
        ),
    )
}
