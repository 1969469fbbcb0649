//! Routes every request from a primitive's name to the leader of its partition, and back.
//!
//! A local replica that leads serves the request. Otherwise the encoded command goes to the leader's member, which
//! never forwards it: if leadership has moved, the response says so and this router retries with the same request ID
//! until the deadline. So a request takes at most one hop, and is applied once however often it is sent.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use coterie_core::command::{Command, Envelope, Query, RegistryOp, Reply};
use coterie_core::machine::{Machine, Ownership};
use coterie_core::placement::zone;
use coterie_core::routing::primitive_of_command;
use coterie_core::{ErrorCode, EventId, MemberName, PartitionGroupName, PartitionId, Rejection, RequestId, Revision};
use coterie_env::{Env, OpaqueArc};
use coterie_mutants::{Point, rarely};
use coterie_replication::ReadKind;
use tokio_util::sync::CancellationToken;

use crate::base::audit::AuditLog;
use crate::base::deadline::Deadline;
use crate::base::lineage::{self, Lineage};
use crate::base::partitions::Partitions;
use crate::base::retry::{Backoff, is_transient, may_be_stale_request_id};
use crate::base::traces::Tracer;
use crate::routing::cluster_view::ClusterView;
use crate::routing::watch_sources::remote::RemoteWatches;
use crate::routing::watch_sources::replica::ReplicaWatches;
use crate::transport::client::Peers;

mod audit;
mod generations;
pub mod group_reads;
mod group_turns;
mod ids;
pub mod listing;
mod locations;
mod lock_placement;
mod names;
pub mod reads;
mod record_cache;
mod route;
mod unrecorded;
mod views;
mod writes;

use generations::RouteGeneration;
use ids::RequestIdGenerator;
use record_cache::RecordCache;

/// The delay that the simulator injects into late responses.
const LATE: Duration = Duration::from_millis(500);

/// Routes requests. Cheap to clone.
#[derive(Clone)]
pub struct Router(pub(super) OpaqueArc<Inner>);

pub(super) struct Inner {
    pub(super) env: Env,
    pub(super) own: MemberName,
    ids: RequestIdGenerator,
    declared: DeclaredPartitionGroups,
    pub(super) partitions: Partitions,
    pub(super) peers: Peers,
    pub(super) cluster_view: ClusterView,
    pub(super) replica_watches: ReplicaWatches,
    pub(super) remote_watches: RemoteWatches,
    tracer: Tracer,
    audit_log: AuditLog,
    records: Mutex<RecordCache>,
    group_turns: group_turns::GroupTurns,
}

/// The partition groups that the configuration file declares.
#[derive(Clone, Debug, Default)]
pub struct DeclaredPartitionGroups {
    /// The partition group of primitives that name none.
    pub default: Option<coterie_core::routing::FileDefault>,
    /// The partition groups that the management group's leader creates.
    pub names: BTreeSet<PartitionGroupName>,
    /// Whether a restore brings the first partition groups.
    pub awaits_restore: bool,
}

impl Router {
    /// Creates the router of member `own`.
    pub fn new(
        env: &Env,
        own: MemberName,
        declared: DeclaredPartitionGroups,
        partitions: Partitions,
        peers: Peers,
        cluster_view: ClusterView,
        tracer: Tracer,
    ) -> Self {
        let ids = RequestIdGenerator::new(&*env.random, &*env.clock);
        let records = Mutex::default();
        let replica_watches = ReplicaWatches::new(env, peers.fork().clone());
        let remote_watches = RemoteWatches::new(env, own.clone(), peers.clone(), cluster_view.clone());
        let audit_log = AuditLog::new(env);
        let env = env.clone();
        Self(OpaqueArc::new(Inner {
            group_turns: Default::default(),
            env,
            own,
            ids,
            declared,
            partitions,
            peers,
            cluster_view,
            replica_watches,
            remote_watches,
            tracer,
            audit_log,
            records,
        }))
    }

    /// Returns the tracer of this sidecar's requests.
    pub fn tracer(&self) -> &Tracer {
        &self.0.tracer
    }

    /// Returns the cached view of the cluster, by which it routes.
    pub fn cluster_view(&self) -> &ClusterView {
        &self.0.cluster_view
    }

    /// Returns whether the local replica leads a partition.
    pub(crate) fn leads(&self, id: &PartitionId) -> bool {
        self.0.partitions.get(id).is_some_and(|local| local.is_leading())
    }

    /// Returns the deadline of a request that starts now.
    pub(crate) fn request_deadline(&self) -> Deadline {
        Deadline::for_request(&self.0.env)
    }

    /// Returns the deadline of one attempt that starts now.
    pub(crate) fn attempt_deadline(&self) -> Deadline {
        Deadline::for_attempt(&self.0.env)
    }

    /// Returns the partition groups that hold primitives, each with its number of partitions.
    pub fn partition_groups(&self) -> Result<Vec<(PartitionGroupName, u32)>, Rejection> {
        let view = self.0.cluster_view.view()?;
        view.check_serving()?;
        let groups = view.registry.partition_groups.iter();
        Ok(groups.map(|(name, group)| (name.clone(), group.partitions.len().try_into().unwrap_or(u32::MAX))).collect())
    }

    /// Returns this sidecar's zone, its outermost failure domain. It is the default zone of group members.
    pub fn zone(&self) -> String {
        let view = self.0.cluster_view.view().ok();
        let own = view.as_ref().and_then(|view| view.registry.sidecar(&self.0.own));
        own.map(|record| zone::outermost(&record.zone).to_owned()).unwrap_or_default()
    }

    /// Returns the management group's active machine version. It is 0 while this sidecar has no view.
    pub fn machine_version(&self) -> u32 {
        self.0.cluster_view.view().map_or(0, |view| view.machine_version)
    }

    /// Returns a new request ID.
    pub fn mint(&self) -> RequestId {
        self.0.ids.mint(&*self.0.env.random, &*self.0.env.clock, self.machine_version())
    }

    /// Writes to a partition. The command is committed, rejected with a code, or its outcome is `unknown` (D11).
    pub async fn write(
        &self,
        request: RequestId,
        partition: &PartitionId,
        command: Command,
        deadline: Deadline,
    ) -> Result<(Revision, Reply), Rejection> {
        self.write_as(Some(request), partition, command, deadline).await
    }

    /// Changes the registry under a new request ID.
    pub(crate) async fn write_registry(
        &self,
        op: RegistryOp,
        deadline: Deadline,
    ) -> Result<(Revision, Reply), Rejection> {
        self.write(self.mint(), &PartitionId::system(), Command::Registry(op), deadline).await
    }

    /// Writes with an optional request ID. Without one, the command must be idempotent.
    pub(crate) async fn write_as(
        &self,
        request: Option<RequestId>,
        partition: &PartitionId,
        command: Command,
        deadline: Deadline,
    ) -> Result<(Revision, Reply), Rejection> {
        let turn = match group_turns::viewed_group(&command) {
            Some(group) => Some(self.group_turn((partition.clone(), group.clone()), deadline).await?),
            None => None,
        };

        let requests = vec![Envelope { request, command }];
        let mut answers = Box::pin(self.write_all(partition, requests, deadline)).await;
        let (revision, reply) = answers.pop().expect("one result for each request")?;
        if let (Some(turn), Reply::Group(view)) = (turn, &reply) {
            turn.finish(view);
        }
        Ok((revision, reply))
    }

    /// Retries a write under one ID while it fails transiently. Returns `None` if the process stops first.
    async fn write_until_answered(
        &self,
        request: Option<RequestId>,
        partition: &PartitionId,
        command: &Command,
        stopping: &CancellationToken,
    ) -> Option<Result<Reply, Rejection>> {
        let (route, mut backoff) = (RouteGeneration::default(), Backoff::default());
        while !stopping.is_cancelled() {
            if let Err(ended) = self.name_generation(&route, partition, primitive_of_command(command).into_iter()) {
                return Some(Err(ended));
            }

            let deadline = Deadline::for_request(&self.0.env);
            match self.write_as(request, partition, command.clone(), deadline).await {
                Err(rejection) if is_transient(rejection.code) => backoff.wait(stopping).await,
                answer => return Some(answer.map(|(_, reply)| reply)),
            }
        }
        None
    }

    /// Retries an idempotent write, such as the release of a claim, until it has a final result. If this sidecar's
    /// clock is so wrong that its request IDs are rejected, sends the command without one, so that no waiter is blocked
    /// until a person sets the clock.
    pub(crate) async fn write_until_done(
        &self,
        partition: &PartitionId,
        command: &Command,
        stopping: &CancellationToken,
    ) -> Option<Result<Reply, Rejection>> {
        match self.write_until_answered(Some(self.mint()), partition, command, stopping).await? {
            Err(rejection) if may_be_stale_request_id(rejection.code) => {
                self.write_until_answered(None, partition, command, stopping).await
            }
            answer => Some(answer),
        }
    }

    /// Writes a batch to a partition. Returns the results in order, each as for [`Router::write`].
    pub async fn write_all(
        &self,
        partition: &PartitionId,
        requests: Vec<Envelope>,
        deadline: Deadline,
    ) -> Vec<Result<(Revision, Reply), Rejection>> {
        // The callers know whose a claim is, and audit the end of another sidecar's.
        let audits = requests.iter().enumerate().filter_map(|(index, request)| {
            Some((index, self.begin_audit(partition, &request.command, |_| Ownership::Own)?))
        });
        let audits: Vec<_> = audits.collect();

        let answers = self.send_writes(partition, requests, deadline).await;
        audits.into_iter().for_each(|(index, audit)| audit.finish(&answers[index]));

        if rarely(Point::LateReply) {
            tokio::time::sleep(LATE).await;
        }
        answers.into_iter().map(|answer| answer.and_then(|(revision, outcome)| Ok((revision, outcome?)))).collect()
    }

    /// Returns a partition's current lineage.
    ///
    /// # Errors
    /// `no_quorum` if the partition was just deleted or is not formed yet.
    pub fn lineage(&self, partition: &PartitionId) -> Result<Lineage, Rejection> {
        let cluster_view = &self.0.cluster_view;
        let generation = cluster_view.generation(partition).ok_or_else(|| {
            let message = format!("partition {partition} is not formed, or was just deleted; nothing was applied");
            Rejection::new(ErrorCode::NoQuorum, message)
        })?;
        Ok(cluster_view.lineage(partition, generation))
    }

    /// Returns the position after which a watch resumes, given its last event ID. Returns `None` if the partition never
    /// reached it, because the ID is from another lineage or the data was lost. So no watch waits for events that will
    /// never come.
    ///
    /// # Errors
    /// `invalid_argument` for a malformed ID; `no_quorum` if a replica is behind the ID and no quorum responds.
    pub async fn resume_position(
        &self,
        partition: &PartitionId,
        text: &str,
        deadline: Deadline,
    ) -> Result<Option<EventId>, Rejection> {
        let (after, lineage) = lineage::parse("after", text)?;
        let present = self.lineage(partition)?;
        if lineage.is_some_and(|lineage| lineage != present) {
            return Ok(None);
        }
        for kind in [ReadKind::Stale, ReadKind::Linearizable] {
            if self.read(partition, Query::Revision, kind, deadline).await?.revision >= after.revision {
                return Ok(Some(after));
            }
        }
        Ok(None)
    }

    /// Runs `read` on the local replica's state machine. Returns `None` without a replica of the current generation.
    pub fn with_local_machine<T>(&self, partition: &PartitionId, read: impl FnOnce(&Machine) -> T) -> Option<T> {
        let local = self.0.partitions.get(partition);
        let local = local.filter(|local| self.0.cluster_view.generation(partition) == Some(local.generation()));
        local.map(|local| local.with_machine(read))
    }
}
