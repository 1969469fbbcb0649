//! Places locks. Using a lock records nothing: a lock without a record lives in its *default partition*, which
//! follows from its name.
//!
//! Two changes of the registry move a lock out of that partition. Each first reserves the name there, which succeeds
//! only while the lock is free:
//!
//! ```text
//!   create with another replication   Reserve ─► RaiseTokens in the new partition ─► RecordLock
//!   delete the partition group        ReserveAll in every partition ─► DeletePartitionGroup
//!   acquire a reserved lock           RecordLock in the default partition ─┬─ first:  Unreserve; the change is rejected
//!                                                                          └─ second: follow the registry
//! ```
//! The registry orders the two sides, so a change that stops halfway blocks no acquisition.
//!
//! A partition in memory loses its reservations with its data, and starts a new generation. The registry accepts a
//! record only in the generation of its reservation, so a view that knows a later generation knows the record. A
//! sidecar therefore confirms each grant with a view that knows the generation that has granted it. From machine version 14
//! on, no other generation serves the sidecar's request. Until then, the token shows the generation.

use coterie_core::command::{Command, LockOp, Query, QueryResult, RegistryOp, Reply};
use coterie_core::machine::lock;
use coterie_core::registry::{PartitionGroupRecord, Protocol, ReplicationOptions};
use coterie_core::{
    ErrorCode, PartitionGroupName, PartitionId, Rejection, Token, generation, placement, routing, version,
};
use coterie_replication::ReadKind;
use futures_util::future::try_join_all;
use tokio_util::sync::CancellationToken;

use super::Router;
use super::record_cache::FetchedRecord;
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::base::retry::Backoff;
use crate::routing::cluster_view::RegistryView;
use crate::routing::location::PrimitiveLocation;

impl Router {
    /// Returns where to acquire a lock. [`Router::locate_granted_lock`] confirms the grant.
    ///
    /// # Errors
    /// `invalid_argument` if the name breaks the rule for new names, and the lock is neither held nor recorded.
    pub async fn place_lock(
        &self,
        location: &PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        self.check_name(location, deadline).await?;
        self.retry_while_outdated(deadline, || async {
            let view = self.0.cluster_view.view()?;
            let (location, group) = self.locate_lock(&view, location)?;
            if location.is_recorded || group.default_lock_set().is_some() {
                Ok(location)
            } else {
                // The record creates the synchronous partitions that later locks use without one.
                Box::pin(self.record_lock(&location, ReplicationOptions::default(), None, deadline)).await
            }
        })
        .await
    }

    /// Returns a lock's location in a view that knows the generation of `token`. A grant from another partition is
    /// void.
    pub async fn locate_granted_lock(
        &self,
        location: &PrimitiveLocation,
        token: Token,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let knows_generation = |view: &RegistryView| {
            view.machine_version >= version::DATED_GENERATIONS
                || view.registry.ended_generations >= lock::generation_of(token)
        };
        self.locate_when(knows_generation, location, deadline).await
    }

    /// Lets the registry decide the location of a lock that its partition has reserved.
    pub async fn resolve_reserved_lock(
        &self,
        location: &PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let recorded = self.record_lock(location, ReplicationOptions::default(), None, deadline).await?;
        if recorded.partition == location.partition {
            self.change_lock(&location.partition, &location.primitive.name, LockOp::Unreserve, deadline).await?;
        }
        Ok(recorded)
    }

    /// Sets how a lock is replicated.
    ///
    /// # Errors
    /// `exists_differently` if the lock was created, or is held, with another replication.
    pub async fn create_lock(
        &self,
        location: &PrimitiveLocation,
        wanted: ReplicationOptions,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        self.check_name(location, deadline).await?;
        self.retry_while_outdated(deadline, || self.try_create_lock(location, wanted, deadline)).await
    }

    async fn try_create_lock(
        &self,
        location: &PrimitiveLocation,
        wanted: ReplicationOptions,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let view = self.0.cluster_view.view()?;
        let (location, group) = self.locate_lock(&view, location)?;
        if location.is_recorded {
            return self.record_as(&location, wanted, deadline).await;
        }
        // Reserve nothing for a request that the registry is known to reject.
        placement::place_partition_set(&view.registry, &location.address(), wanted)?;
        if group.protocol == Protocol::Raft {
            // A Raft group offers no choice, so there is nothing to record.
            return Ok(location);
        }
        view.registry.primitives.check_capacity()?;
        view.registry.check_names_quota(&location.address())?;
        let moves = group.default_lock_set().is_some_and(|set| Some(set) != wanted_set(group, &location, wanted));
        let reserved_in = if moves { self.prepare_move(&location, wanted, deadline).await? } else { None };
        self.record_lock(&location, wanted, reserved_in, deadline).await
    }

    /// Reserves a lock and returns the reservation's generation. Returns `None` for a held lock, which is recorded in
    /// place.
    async fn prepare_move(
        &self,
        location: &PrimitiveLocation,
        wanted: ReplicationOptions,
        deadline: Deadline,
    ) -> Result<Option<u64>, Rejection> {
        let name = &location.primitive.name;
        let before = self.0.cluster_view.view()?;
        let reserve = Command::Lock { name: (&**name).into(), op: LockOp::Reserve };
        let (floor, is_dated) = match self.write(self.mint(), &location.partition, reserve, deadline).await {
            Ok((revision, Reply::Count(floor))) => (Token(floor), generation::has_dated_numbers(floor, revision)),
            Ok(_) => return Err(unexpected_reply("reserving a lock")),
            Err(rejection) if rejection.code == ErrorCode::LockHeld => {
                return self.record_lock(location, ReplicationOptions::default(), None, deadline).await.map(|_| None);
            }
            Err(rejection) => return Err(rejection),
        };
        if self.locate_granted_lock(location, floor, deadline).await?.partition != location.partition {
            return Err(Rejection::new(ErrorCode::Overloaded, format!("{} has just moved; retry", location.primitive)));
        }
        let view = self.0.cluster_view.view()?;
        let (_, group) = self.locate_lock(&view, location)?;
        // Partitions that this view lacks start with a later generation than that of `floor`.
        if let Some(set) = wanted_set(group, location, wanted) {
            let target =
                PartitionId { group: group.name.clone(), index: routing::index_of(group, set, &location.primitive) };
            if is_dated {
                self.change_lock(&target, name, LockOp::RaiseDatedTokens(floor), deadline).await?;
            } else if view.generation(&target) <= Some(lock::generation_of(floor)) {
                self.change_lock(&target, name, LockOp::RaiseTokens(floor), deadline).await?;
            }
        }

        // If a later generation has served the reservation, the registry rejects the record, and the move is repeated.
        Ok(if is_dated { before.generation(&location.partition) } else { Some(lock::generation_of(floor)) })
    }

    /// Reserves all locks of a partition group that is about to be deleted without force.
    ///
    /// # Errors
    /// `not_empty` if a lock is held; `no_quorum` if a partition does not respond.
    pub async fn reserve_all_locks(&self, name: &PartitionGroupName, deadline: Deadline) -> Result<(), Rejection> {
        // Reading first keeps a rejected deletion from leaving reservations, each of which would cost a record.
        let partitions = self.check_unused(name, deadline).await?;
        let reserve = |id| self.change_lock(id, name.as_str(), LockOp::ReserveAll, deadline);
        let reservations = partitions.iter().map(|id| self.retry_while_outdated(deadline, move || reserve(id)));
        try_join_all(reservations).await.map(drop)
    }

    /// Checks that a partition group holds no primitive and no lock. Returns the partitions of locks without a record.
    ///
    /// # Errors
    /// `not_empty`.
    pub async fn check_unused(
        &self,
        name: &PartitionGroupName,
        deadline: Deadline,
    ) -> Result<Vec<PartitionId>, Rejection> {
        let read = self.read(&PartitionId::system(), Query::Registry, ReadKind::Linearizable, deadline).await?;
        let QueryResult::Registry(registry) = read.answer else {
            return Err(unexpected_reply("reading the registry"));
        };
        let Some(group) = registry.partition_groups.get(name) else { return Ok(Vec::new()) };
        registry.check_empty(name)?;
        if registry.primitives.watermark(name).is_some() {
            self.check_partitions_empty(group, deadline).await?;
        }
        let Some(set) = group.default_lock_set() else { return Ok(Vec::new()) };
        let id = |index| PartitionId { group: name.clone(), index: group.partitions_per_set() * set + index };
        let partitions: Vec<PartitionId> = (1..=group.partitions_per_set()).map(id).collect();
        let reads = partitions.iter().map(|id| self.read(id, Query::LocksFree, ReadKind::Linearizable, deadline));
        try_join_all(reads).await?;
        Ok(partitions)
    }

    /// Records a lock. Always writes to the registry, because the view may be behind.
    async fn record_lock(
        &self,
        location: &PrimitiveLocation,
        wanted: ReplicationOptions,
        reserved_in: Option<u64>,
        deadline: Deadline,
    ) -> Result<PrimitiveLocation, Rejection> {
        let (view, address) = (self.0.cluster_view.view()?, location.address());
        let placed = placement::place_partition_set(&view.registry, &address, wanted)?;
        let op =
            RegistryOp::RecordLock { address: address.clone(), options: wanted, new_partitions: placed, reserved_in };
        match self.write_registry(op, deadline).await? {
            (revision, Reply::Primitive(record)) => {
                self.locate_recorded(location, FetchedRecord::new(&view, &address, record, revision), deadline).await
            }
            _ => Err(unexpected_reply("recording a lock")),
        }
    }

    async fn change_lock(
        &self,
        partition: &PartitionId,
        name: &str,
        op: LockOp,
        deadline: Deadline,
    ) -> Result<Reply, Rejection> {
        let command = Command::Lock { name: name.into(), op };
        self.write(self.mint(), partition, command, deadline).await.map(|(_, reply)| reply)
    }

    /// Returns a lock's location in `view`, and its partition group.
    fn locate_lock<'a>(
        &self,
        view: &'a RegistryView,
        location: &PrimitiveLocation,
    ) -> Result<(PrimitiveLocation, &'a PartitionGroupRecord), Rejection> {
        Ok((self.relocate(view, location)?, &view.registry.partition_groups[&location.partition.group]))
    }

    /// Repeats an attempt while this sidecar's view lags behind the management group.
    pub(crate) async fn retry_while_outdated<T, F>(
        &self,
        deadline: Deadline,
        attempt: impl Fn() -> F,
    ) -> Result<T, Rejection>
    where
        F: Future<Output = Result<T, Rejection>>,
    {
        let mut backoff = Backoff::default();
        loop {
            let rejection = match attempt().await {
                Err(rejection) if rejection.code == ErrorCode::Overloaded => rejection,
                outcome => return outcome,
            };
            backoff.wait(&CancellationToken::new()).await;
            if deadline.passed(&self.0.env) {
                return Err(rejection);
            }
        }
    }
}

/// Returns the set of partitions with the wanted replication, if the partition group has one.
fn wanted_set(group: &PartitionGroupRecord, location: &PrimitiveLocation, wanted: ReplicationOptions) -> Option<u32> {
    group.find_set(wanted.resolve(group, location.primitive.kind.label()))
}
