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
//!
//! The partial view of a client sidecar locates every live primitive, but lacks ordinary records and tombstones. The client
//! asks at its first use of a name, and [caches](super::record_cache) the record.

use coterie_core::command::{Query, QueryResult, RegistryOp, Reply};
use coterie_core::registry::{Protocol, ReplicationOptions};
use coterie_core::{ErrorCode, PartitionGroupName, PartitionId, Primitive, Rejection, placement, routing};
use coterie_replication::ReadKind;

use super::Router;
use super::record_cache::{FetchedRecord, RecordCache};
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::routing::cluster_view::RegistryView;
use crate::routing::location::{PrimitiveLocation, address};

impl Router {
    /// Returns a primitive's location according to the cluster view.
    pub fn locate(&self, partition_group: Option<&str>, primitive: &Primitive) -> Result<PrimitiveLocation, Rejection> {
        let view = self.0.cluster_view.view()?;
        view.check_serving()?;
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
        let cached = self.records().get(view, &address);
        let default_set = || ReplicationOptions::default().set_index(group, primitive.kind.label());
        let set = record.or(cached.as_ref()).map_or_else(default_set, |record| record.set);
        let index = routing::index_of(group, set, primitive);
        Ok(PrimitiveLocation {
            partition: PartitionId { group: name.clone(), index },
            primitive: primitive.clone(),
            is_recorded: cached.iter().chain(record).any(|record| !record.is_deleted),
            is_settled: cached.is_some() || record.is_some() || group.protocol == Protocol::Raft,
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
        let view = self.0.cluster_view.view()?;
        let mut known = self.relocate(&view, &location)?;
        if view.is_partial && !known.is_settled {
            // Only the absence of a record needs a quorum. That is the common answer, since a record is cached.
            let attempt = deadline.before_fallback(&self.0.env);
            if let Ok(confirmed) = self.look_up(&known, ReadKind::Linearizable, attempt).await {
                return Ok(confirmed);
            }
            known = self.look_up(&known, ReadKind::Stale, deadline).await?;
        }

        if known.is_settled { Ok(known) } else { self.look_up(&known, ReadKind::Linearizable, deadline).await }
    }

    /// Asks the management group for a primitive's record, and returns the location that follows from it.
    async fn look_up(
        &self,
        known: &PrimitiveLocation,
        kind: ReadKind,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let (view, address) = (self.0.cluster_view.view()?, known.address());
        let read = self.read(&PartitionId::system(), Query::Primitive(address.clone()), kind, deadline).await?;

        let is_outdated = kind == ReadKind::Stale && read.revision < view.revision;
        match read.answer {
            QueryResult::Primitive(Some(record)) if !is_outdated => {
                self.locate_recorded(known, FetchedRecord::new(&view, &address, record, read.revision), deadline).await
            }
            _ => Ok(known.clone()),
        }
    }

    /// Returns a primitive's location once the cluster view agrees with its record.
    pub(super) async fn locate_recorded(
        &self,
        location: &PrimitiveLocation,
        fetched: FetchedRecord,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let (record, address) = (fetched.record, location.address());
        let is_omitted = |view: &RegistryView| {
            let group = view.registry.partition_groups.get(&address.partition_group);
            let has_set = group.is_some_and(|group| record.set as usize <= group.extra_sets.len());
            view.is_partial && record.is_fetched_by_clients(&address) && has_set
        };
        self.locate_when(|view| view.revision >= record.since || is_omitted(view), location, deadline).await?;

        let view = self.0.cluster_view.view()?;
        if is_omitted(&view) {
            self.records().insert(&view, address, fetched);
        } else if view.is_partial && view.registry.primitives.get(&address).is_none() {
            // The primitive was deleted meanwhile. The view omits its tombstone, which keeps the name in its partition.
            self.records().insert(&view, address, fetched.deleted());
        }
        self.relocate(&view, location)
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

    /// Creates a map. Until its first write it is nothing but its record, so a cached one, which another sidecar may have
    /// removed, is not enough.
    pub async fn create_map(
        &self,
        location: &PrimitiveLocation,
        wanted: ReplicationOptions,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        self.records().remove(&location.address());
        self.record_as(location, wanted, deadline).await
    }

    /// Records a primitive with a given replication (S116, S118, S120). The default keeps the existing replication.
    pub async fn record_as(
        &self,
        location: &PrimitiveLocation,
        wanted: ReplicationOptions,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let view = self.0.cluster_view.view()?;
        let mut location = self.relocate(&view, location)?;
        if view.is_partial && !location.is_recorded {
            // Any replica may answer, so a fleet that starts writes nothing, and needs no quorum of the management group.
            location = Box::pin(self.look_up(&location, ReadKind::Stale, deadline)).await?;
        }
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

        let fetched = FetchedRecord::new(&view, &address, record, revision);
        let group = view.registry.partition_groups.get(&location.partition.group);
        if group
            .is_none_or(|group| routing::index_of(group, record.set, &location.primitive) != location.partition.index)
        {
            return self.locate_recorded(&location, fetched, deadline).await;
        }
        // The location is as expected, so there is no need to wait for the view.
        self.records().insert(&view, address, fetched);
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
        let forgotten = self.write_registry(RegistryOp::ForgetPrimitive(location.address()), deadline).await;
        self.records().remove(&location.address());
        forgotten.map(drop)
    }

    fn records(&self) -> std::sync::MutexGuard<'_, RecordCache> {
        self.0.records.lock().expect("no panic while the lock is held")
    }
}
