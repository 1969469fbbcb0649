//! Protects the groups and maps that exist without a record, because it was evicted or a client's cache outlived it.
//!
//! A partition group with a [watermark](coterie_core::registry::PrimitiveRegistry::watermark) is empty only if its partitions
//! are. The registry itself keeps such a name in its default partition.

use coterie_core::command::listing::{ListKind, ListQuery};
use coterie_core::command::{NameUsage, Query, QueryResult, RegistryOp};
use coterie_core::registry::{PartitionGroupRecord, ReplicationOptions};
use coterie_core::{ErrorCode, PartitionId, Primitive, Rejection};
use coterie_replication::ReadKind;

use super::Router;
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::routing::location::PrimitiveLocation;

impl Router {
    /// Returns what a partition holds under each name.
    pub(crate) async fn read_usage(
        &self,
        partition: &PartitionId,
        primitives: Vec<Primitive>,
        deadline: Deadline,
    ) -> Result<Vec<NameUsage>, Rejection> {
        match self.read(partition, Query::Usage(primitives), ReadKind::Linearizable, deadline).await?.answer {
            QueryResult::Usage(names) => Ok(names),
            _ => Err(unexpected_reply("reading the usage of names")),
        }
    }

    /// Records a map for a command that stores a fence and no entry. A map that exists needs no room among the names.
    /// A new one does: without a record it could be created in another partition, which lacks the fence.
    pub async fn record_for_fence(
        &self,
        location: PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let refusal = match self.record(location.clone(), deadline).await {
            Err(rejection) if rejection.code == ErrorCode::LimitReached => rejection,
            recorded => return recorded,
        };

        let location = self.confirm_location(location, deadline).await?;
        let usage = Box::pin(self.read_usage(&location.partition, vec![location.primitive.clone()], deadline)).await?;
        if usage == [NameUsage::Absent] { Err(refusal) } else { Ok(location) }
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

    /// Checks that no partition of a partition group holds a group or a map.
    pub(super) async fn check_partitions_empty(
        &self,
        group: &PartitionGroupRecord,
        deadline: Deadline,
    ) -> Result<(), Rejection> {
        let partitions = u32::try_from(group.partitions.len()).unwrap_or(u32::MAX);
        for (kind, label) in [(ListKind::PagedGroups, "group"), (ListKind::Maps, "map")] {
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
