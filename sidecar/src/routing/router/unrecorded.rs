//! Protects the groups and maps that exist without a record, because it was evicted or a client's cache outlived it.
//!
//! Two decisions rest on the absence of records: a name may choose its replication, and a partition group is empty. Once
//! a partition group has a [watermark](coterie_core::registry::PrimitiveRegistry::watermark), both ask the partitions.

use coterie_core::command::listing::{ListKind, ListQuery};
use coterie_core::command::{Command, NameUsage, Query, QueryResult, RegistryOp};
use coterie_core::registry::{PartitionGroupRecord, ReplicationOptions};
use coterie_core::{ErrorCode, PartitionId, Primitive, PrimitiveKind, Rejection, Term, routing};
use coterie_replication::ReadKind;

use super::Router;
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::routing::cluster_view::RegistryView;
use crate::routing::location::PrimitiveLocation;

impl Router {
    /// Returns what a partition holds under each name, and a term that no absent group has exceeded.
    pub(crate) async fn read_usage(
        &self,
        partition: &PartitionId,
        primitives: Vec<Primitive>,
        deadline: Deadline,
    ) -> Result<(Vec<NameUsage>, Term), Rejection> {
        match self.read(partition, Query::Usage(primitives), ReadKind::Linearizable, deadline).await?.answer {
            QueryResult::Usage { names, term_floor } => Ok((names, term_floor)),
            _ => Err(unexpected_reply("reading the usage of names")),
        }
    }

    /// Records a primitive that exists in its default partition.
    pub(crate) async fn record_in_place(
        &self,
        location: &PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<(), Rejection> {
        let (address, options) = (location.address(), ReplicationOptions::default());
        let op = RegistryOp::RecordPrimitive { address, options, new_partitions: Vec::new() };
        self.write_registry(op, deadline).await.map(drop)
    }

    /// Prepares a record that may take a name out of its default partition. A primitive that exists there is recorded in
    /// place first, so the registry answers as if it had never lost the record. A group that is gone takes its terms along.
    pub(super) async fn prepare_own_replication(
        &self,
        view: &RegistryView,
        location: &PrimitiveLocation,
        wanted: ReplicationOptions,
        deadline: Deadline,
    ) -> Result<(), Rejection> {
        let PrimitiveLocation { partition, primitive, .. } = location;
        let Some(group) = view.registry.partition_groups.get(&partition.group) else { return Ok(()) };
        let set = group.find_set(wanted.resolve(group, primitive.kind.label()));
        let target =
            set.map(|set| PartitionId { group: group.name.clone(), index: routing::index_of(group, set, primitive) });
        let stays = wanted == ReplicationOptions::default() || target.as_ref() == Some(partition);
        if stays || view.registry.primitives.watermark(&group.name).is_none() {
            return Ok(());
        }

        let (usage, term_floor) = self.read_usage(partition, vec![primitive.clone()], deadline).await?;
        if usage != [NameUsage::Absent] {
            return self.record_in_place(location, deadline).await;
        }

        // Partitions that do not exist yet start with a later generation.
        if let Some(target) = target.filter(|_| primitive.kind == PrimitiveKind::Group) {
            self.write(self.mint(), &target, Command::RaiseTerms(term_floor), deadline).await?;
        }
        Ok(())
    }

    /// Checks that no partition of a partition group holds a group or a map.
    pub(super) async fn check_partitions_empty(
        &self,
        group: &PartitionGroupRecord,
        deadline: Deadline,
    ) -> Result<(), Rejection> {
        let partitions = u32::try_from(group.partitions.len()).unwrap_or(u32::MAX);
        for (kind, label) in [(ListKind::Groups, "group"), (ListKind::Maps, "map")] {
            let query = ListQuery { kind, prefix: String::new(), after: Default::default(), limit: 1 };
            if let Some(item) = self.list(&group.name, partitions, &query, deadline).await?.items.first() {
                let (group, (_, name)) = (&group.name, item.key());
                let message = format!(
                    "partition group `{group}` holds the {label} `{name}`; delete that first, or force the deletion"
                );
                return Err(Rejection::new(ErrorCode::NotEmpty, message));
            }
        }
        Ok(())
    }
}
