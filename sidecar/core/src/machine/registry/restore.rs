//! Replaces the unused partition groups of a cluster with those of a backup.
//!
//! Between `Begin` and `Finish` the cluster has no partition group and accepts none. So applications see all of a backup
//! or nothing, and a restore that failed never leaves an empty cluster in service.

use std::collections::{BTreeMap, BTreeSet};

use super::{check_generation, check_not_reserved, validate_replicas, validate_replication};
use crate::code::{ErrorCode, Rejection};
use crate::command::{Outcome, Reply, RestoreOp, RestorePlan, RestoredTenants};
use crate::ids::Revision;
use crate::limits::{EXTRA_PARTITION_SETS_MAX, PARTITION_GROUPS_MAX, PARTITIONS_MAX, PRIMITIVES_MAX};
use crate::machine::Machine;
use crate::machine::context::ApplyContext;
use crate::registry::{ClusterRegistry, PartitionGroupRecord, PrimitiveAddress, PrimitiveRecord};
use crate::serving::DefaultRecords as _;
use crate::timeline::Timeline;
use crate::{validate, version};

impl Machine {
    pub(super) fn restore(&mut self, op: &RestoreOp, context: &ApplyContext) -> Outcome {
        let counted = |plan: &RestorePlan| Timeline::of_generation(plan.generation);
        let (timeline, plan, tenants) = match op.clone() {
            RestoreOp::BeginDated(floor) => {
                validate::generation(floor)?;
                return self.registry.begin_restore(floor, context).map(Reply::Count);
            }
            RestoreOp::Begin(timeline) => {
                validate::in_range("timeline", timeline.0, Timeline::of(self.revision).next().0..=Timeline::MAX.0, "")?;
                return self.registry.begin_restore(timeline.first_generation(), context).map(Reply::Count);
            }
            RestoreOp::AddPrimitives { generation, primitives } => {
                return self.registry.add_restored_primitives(generation, &primitives, self.revision);
            }
            RestoreOp::FinishDated(timeline, plan, tenants) => (timeline, plan, Some(tenants)),
            RestoreOp::Finish(plan) => (counted(&plan), plan, None),
            RestoreOp::FinishWithTenancies(plan, tenancies, held_defaults) => {
                (counted(&plan), plan, Some(RestoredTenants { tenancies, held_defaults, users: BTreeSet::new() }))
            }
            RestoreOp::FinishWithUsers(plan, tenancies, held_defaults, users) => {
                (counted(&plan), plan, Some(RestoredTenants { tenancies, held_defaults, users }))
            }
        };

        self.registry.finish_restore(&plan)?;
        if let Some(RestoredTenants { tenancies, held_defaults, users }) = tenants {
            users.iter().for_each(|namespace| self.registry.remember_user(namespace));
            self.registry.restore_tenancies(&tenancies, &held_defaults, self.version);
        }
        if self.version >= version::UNUSED_NAMES {
            self.registry.complete_options();
        }
        self.revision = self.revision.max(timeline.min(Timeline::MAX).first_revision());
        Ok(Reply::Done)
    }
}

impl ClusterRegistry {
    pub(super) fn check_not_restoring(&self) -> Result<(), Rejection> {
        let message = "a restore has not finished; wait for it, or run `coterie restore` again if it has failed";
        self.restoring.map_or(Ok(()), |_| Err(Rejection::new(ErrorCode::Overloaded, message)))
    }

    fn begin_restore(&mut self, floor: u64, context: &ApplyContext) -> Result<u64, Rejection> {
        self.partition_groups.keys().try_for_each(|name| self.check_empty(name))?;
        // An unfinished attempt has issued no numbers. A margin for them could put this cluster ahead of the next restore.
        let next = if self.restoring.is_some() { self.ended_generations + 1 } else { self.next_generation(context) };
        // The counter skips this generation, so nothing but this attempt opens the replicas that it sends.
        let generation = floor.max(next);
        check_generation(generation + 1, context)?;
        self.partition_groups.clear();
        if context.version >= version::NAMESPACE_MOVES {
            self.retain_holds(|registry, namespace, _| registry.default_by_rule(namespace).is_none());
        } else {
            self.held_defaults = self.withdrawn_defaults();
        }
        self.primitives.retain(|_, _| false);
        self.restoring = Some(generation);
        self.end_generation(generation + 1, context);
        Ok(generation)
    }

    fn check_is_restoring(&self, generation: u64) -> Result<(), Rejection> {
        if self.restoring == Some(generation) {
            return Ok(());
        }
        Err(Rejection::new(ErrorCode::ExistsDifferently, "another restore has superseded this one"))
    }

    fn add_restored_primitives(
        &mut self,
        generation: u64,
        primitives: &[(PrimitiveAddress, PrimitiveRecord)],
        since: Revision,
    ) -> Outcome {
        self.check_is_restoring(generation)?;
        let added = primitives.iter().filter(|(address, _)| !address.is_marker()).count();
        validate::in_range("primitives", self.primitives.name_count() + added, 0..=PRIMITIVES_MAX, "")?;
        for (address, record) in primitives {
            self.primitives.insert(address.clone(), PrimitiveRecord { since, ..*record });
        }
        Ok(Reply::Done)
    }

    fn finish_restore(&mut self, plan: &RestorePlan) -> Result<(), Rejection> {
        let RestorePlan { generation, groups, runs, default_group } = plan;
        self.check_is_restoring(*generation)?;
        if let Some((member, _)) = runs.iter().find(|(member, run)| self.run_of(member).ok() != Some(**run)) {
            let message = format!("member `{member}` has restarted during the restore; restore again");
            return Err(Rejection::new(ErrorCode::ExistsDifferently, message));
        }
        validate::in_range("groups", groups.len(), 0..=PARTITION_GROUPS_MAX, "")?;
        let mut records = BTreeMap::new();
        for group in groups {
            validate_restored_group(group)?;
            let record = self.initial_record(PartitionGroupRecord { generation: *generation, ..group.clone() })?;
            records.insert(group.name.clone(), record);
        }
        self.primitives.retain(|address, record| {
            records.get(&address.partition_group).is_some_and(|group| record.set as usize <= group.extra_sets.len())
        });
        (self.partition_groups, self.default_group, self.restoring) = (records, default_group.clone(), None);
        Ok(())
    }
}

fn validate_restored_group(group: &PartitionGroupRecord) -> Result<(), Rejection> {
    check_not_reserved("name", &group.name)?;
    validate::in_range("extra_sets", group.extra_sets.len(), 0..=EXTRA_PARTITION_SETS_MAX, "")?;
    validate::in_range("partitions", group.partitions_per_set(), 1..=PARTITIONS_MAX, "")?;
    for (partition, index) in group.partitions.iter().zip(1..) {
        validate_replicas(&partition.replicas, index, group.replication_of(index).replicas as usize)?;
    }
    validate_replication(group)
}
