//! Finds and records the locations of primitives (D15).
//!
//! | step | what it does |
//! |---|---|
//! | `locate` | looks the primitive up in the cluster view, without a request |
//! | `confirm_location` | asks the management group whether an unsettled primitive was just created elsewhere (S120) |
//! | `record` | records the primitive in the registry before its first use (S94) |
//!
//! A recorded primitive stays in its partition, even if it is deleted and created again. Most locks have no record: see
//! [`super::lock_placement`].

use coterie_core::command::{Query, QueryResult, RegistryOp, Reply};
use coterie_core::registry::{PrimitiveAddress, PrimitiveRecord, Protocol, ReplicationOptions};
use coterie_core::{ErrorCode, PartitionGroupName, PartitionId, Primitive, Rejection, Revision, placement, routing};
use coterie_replication::ReadKind;

use super::Router;
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::routing::cluster_view::RegistryView;
use crate::routing::location::{PrimitiveLocation, address};

impl Router {
    /// Returns a primitive's location according to the cluster view.
    pub fn locate(&self, partition_group: Option<&str>, primitive: &Primitive) -> Result<PrimitiveLocation, Rejection> {
        let view = self.0.cluster_view.view()?;
        let requested = partition_group.filter(|name| !name.is_empty()).map(PartitionGroupName::from);
        let declared = &self.0.declared;
        let resolved = routing::resolve(&view.registry, declared.default.as_ref(), requested.as_ref());
        let name = resolved.map_err(|rejection| {
            let default = routing::default_group(&view.registry, declared.default.as_ref());
            let wanted = requested.as_ref().or(default).or(declared.names.first());
            match wanted.filter(|wanted| declared.names.contains(wanted)) {
                // A 404 would read as a missing key, and advises against a retry.
                _ if declared.awaits_restore && view.is_new() => {
                    Rejection::new(ErrorCode::NoQuorum, "the cluster waits for a backup; nothing was applied")
                }
                Some(wanted) if !view.registry.partition_groups.contains_key(wanted) => Rejection::new(
                    ErrorCode::NoQuorum,
                    format!("partition group {wanted} is declared, but not formed yet; nothing was applied"),
                ),
                _ => rejection,
            }
        })?;
        self.locate_in_view(&view, &name, primitive)
    }

    /// Looks a located primitive up again, in `view`.
    pub(super) fn relocate(
        &self,
        view: &RegistryView,
        known: &PrimitiveLocation,
    ) -> Result<PrimitiveLocation, Rejection> {
        self.locate_in_view(view, &known.partition.group, &known.primitive)
    }

    fn locate_in_view(
        &self,
        view: &RegistryView,
        name: &PartitionGroupName,
        primitive: &Primitive,
    ) -> Result<PrimitiveLocation, Rejection> {
        let group = view.registry.partition_groups.get(name).ok_or_else(|| {
            let message = format!("partition group {name} was just deleted; nothing was applied");
            Rejection::new(ErrorCode::PartitionGroupUnknown, message)
        })?;
        let address = address(name, primitive);
        let record = view.registry.primitives.get(&address);
        // The view may lag behind this sidecar's own record. Once it has caught up, only the view counts.
        let is_ahead = self.recorded().get(&address).is_some_and(|revision| *revision > view.revision);
        let default_set = || ReplicationOptions::default().set_index(group, primitive.kind.label());
        let set = record.map_or_else(default_set, |record| record.set);
        let index = routing::index_of(group, set, primitive);
        Ok(PrimitiveLocation {
            partition: PartitionId { group: name.clone(), index },
            primitive: primitive.clone(),
            is_recorded: is_ahead || record.is_some_and(|record| !record.is_deleted),
            is_settled: is_ahead || record.is_some() || group.protocol == Protocol::Raft,
            is_asynchronous: group.replication_of(index).is_asynchronous,
        })
    }

    /// Returns a primitive's current location. A settled location is returned as it is.
    ///
    /// # Errors
    /// `no_quorum` if the management group is needed and does not respond.
    pub async fn confirm_location(
        &self,
        location: PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        if location.is_settled {
            return Ok(location);
        }
        // Boxed, because every operation would otherwise carry the size of this rare path.
        Box::pin(self.settle_location(location, deadline)).await
    }

    async fn settle_location(
        &self,
        location: PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let known = self.relocate(&*self.0.cluster_view.view()?, &location)?;
        if known.is_settled {
            return Ok(known);
        }
        let query = Query::Primitive(known.address());
        let read = self.read(&PartitionId::system(), query, ReadKind::Linearizable, deadline).await?;
        match read.answer {
            QueryResult::Primitive(Some(record)) => self.locate_recorded(&known, record, deadline).await,
            _ => Ok(known),
        }
    }

    /// Returns a primitive's location once the cluster view includes `record`.
    pub(super) async fn locate_recorded(
        &self,
        location: &PrimitiveLocation,
        record: PrimitiveRecord,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        self.locate_when(|view| view.revision >= record.since, location, deadline).await
    }

    /// Waits for a cluster view that meets a condition, and returns the primitive's location in it.
    pub(super) async fn locate_when(
        &self,
        condition: impl Fn(&RegistryView) -> bool,
        location: &PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let view = self.0.cluster_view.wait_for(condition);
        let view = tokio::time::timeout(deadline.remaining(&self.0.env), view).await.map_err(|_| {
            let message =
                format!("this sidecar does not know the location of {} yet; nothing was applied", location.primitive);
            Rejection::new(ErrorCode::NoQuorum, message)
        })?;
        self.relocate(&view, location)
    }

    /// Records a primitive in the registry before its first use (S94). Costs nothing if it is known to be recorded.
    pub async fn record(
        &self,
        location: PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        if location.is_recorded {
            return Ok(location);
        }
        self.record_as(&location, ReplicationOptions::default(), deadline).await
    }

    /// Records a primitive with a given replication (S116, S118, S120). The default keeps the existing replication.
    pub async fn record_as(
        &self,
        location: &PrimitiveLocation,
        wanted: ReplicationOptions,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let view = self.0.cluster_view.view()?;
        let location = self.relocate(&view, location)?;
        if location.is_recorded && wanted == ReplicationOptions::default() {
            return Ok(location);
        }
        let address = location.address();
        if location.is_recorded && view.registry.primitives.get(&address).is_some_and(|record| record.options == wanted)
        {
            return Ok(location);
        }
        self.check_name(&location, deadline).await?;
        let placed = placement::place_partition_set(&view.registry, &address, wanted)?;
        let op = RegistryOp::RecordPrimitive { address: address.clone(), options: wanted, new_partitions: placed };
        let (revision, reply) = self.write_registry(op, deadline).await?;
        let Reply::Primitive(record) = reply else {
            return Err(unexpected_reply("recording a primitive"));
        };
        let group = view.registry.partition_groups.get(&location.partition.group);
        if group
            .is_none_or(|group| routing::index_of(group, record.set, &location.primitive) != location.partition.index)
        {
            return self.locate_recorded(&location, record, deadline).await;
        }
        // The location is as expected, so there is no need to wait for the view.
        let mut recorded = self.recorded();
        recorded.retain(|_, revision| *revision > view.revision);
        recorded.insert(address, revision);
        Ok(PrimitiveLocation { is_recorded: true, is_settled: true, ..location })
    }

    /// Completes if an unsettled primitive turns out to be in another partition.
    pub async fn lives_elsewhere(&self, location: PrimitiveLocation) {
        let mut views = self.0.cluster_view.subscribe();
        let mut is_elsewhere = false;
        let is_known = views.wait_for(|view| {
            let now = view.as_ref().and_then(|view| self.relocate(view, &location).ok());
            is_elsewhere = now.as_ref().is_some_and(|now| now.partition != location.partition);
            is_elsewhere || now.is_some_and(|now| now.is_settled)
        });
        if is_known.await.is_err() || !is_elsewhere {
            std::future::pending::<()>().await;
        }
    }

    /// Marks a deleted primitive as gone in the registry.
    pub async fn forget(&self, location: &PrimitiveLocation, deadline: Deadline) -> Result<(), Rejection> {
        self.write_registry(RegistryOp::ForgetPrimitive(location.address()), deadline).await.map(drop)
    }

    fn recorded(&self) -> std::sync::MutexGuard<'_, std::collections::BTreeMap<PrimitiveAddress, Revision>> {
        self.0.recorded.lock().expect("no panic while the lock is held")
    }
}
