//! Opens and closes the replicas that the registry assigns to this member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_core::primary_backup::Configuration;
use coterie_core::registry::{ClusterRegistry, PartitionRecord};
use coterie_core::{ErrorCode, MemberName, NodeId, PartitionId, Rejection, Run};
use coterie_replication::{InitialState, MemoryOptions, Partition, Target, storage_key};

use super::copies::{AwaitedCopies, prepare_replica};
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::reconfiguration::keep_voters_current;
use super::staging::Staging;
use super::voters::is_elsewhere;
use crate::applications::sessions::claim_gate::ClaimGate;
use crate::routing::cluster_view::{ClusterView, PartitionLeader};
use crate::routing::management_client::ManagementClient;
use crate::routing::router::Router;
use crate::storage::Storage;

/// Returns the partitions of which this member must host a replica, including the management group's.
pub(crate) fn replicas_of(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    cluster_view: &ClusterView,
) -> BTreeSet<PartitionId> {
    let desired = desired(sidecar, cluster_view).into_iter().filter(|(_, desired)| !desired.is_leaving);
    let mut replicas: BTreeSet<PartitionId> = desired.map(|(id, _)| id).collect();
    if host.management_replica().is_some() {
        replicas.insert(PartitionId::system());
    }
    replicas
}

/// Keeps the local replicas in step with the cluster view.
pub(crate) struct ReplicaReconciler {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) router: Router,
    pub(crate) management_client: Arc<ManagementClient>,
    pub(crate) staging: Arc<Staging>,
    pub(crate) awaited_copies: Arc<AwaitedCopies>,
}

/// A replica that this member should host.
struct DesiredReplica {
    generation: u64,
    /// The replica is moving away, and stays until all new replicas count.
    is_leaving: bool,
    kind: ReplicaKind,
}

enum ReplicaKind {
    /// The founders form the partition once; later replicas receive its state.
    Raft(Vec<Target>),
    /// The recorded configuration, the processes that host a replica, and how many must be in sync.
    InMemory { recorded: Configuration, replicas: BTreeMap<Run, Target>, min_in_sync: u32, is_asynchronous: bool },
}

fn desired(sidecar: &LocalSidecar, cluster_view: &ClusterView) -> BTreeMap<PartitionId, DesiredReplica> {
    let own = sidecar.own_replica();
    let Ok(view) = cluster_view.view() else { return BTreeMap::new() };
    let members = &view.registry.members;
    let mut desired = BTreeMap::new();
    for (id, record, partition) in view.registry.partitions() {
        let is_leaving = !partition.replicas.contains(&own);
        let is_hosted = match &partition.configuration {
            None => {
                let generation = record.generation_of(partition);
                let has_data = || sidecar.store().is_some_and(|store| has_data(store, &storage_key(&id, generation)));
                partition.initial_voters().contains(&own)
                    || is_unsure(&view.registry, partition, generation) && has_data()
            }
            Some(recorded) => recorded.in_sync.contains(&Run(sidecar.run)),
        };
        if is_leaving && !is_hosted {
            continue;
        }
        let target = |(member, node): &(MemberName, NodeId)| Target { node: *node, member: member.clone() };
        let kind = match &partition.configuration {
            None => ReplicaKind::Raft(partition.initial_voters().iter().map(target).collect()),
            Some(recorded) => {
                let leaving = partition.leaving_members(members).into_iter().filter_map(|name| members.get(name));
                let leaving = leaving.map(|member| (member.name.clone(), member.node));
                let replicas = partition.replicas.iter().cloned().chain(leaving);
                let run = |voter: &Target| members.get(&voter.member).map(|record| Run(record.run));
                let replicas = replicas.map(|it| target(&it)).filter_map(|voter| Some((run(&voter)?, voter))).collect();
                let (recorded, min_in_sync) = (recorded.clone(), record.min_in_sync_of(id.index));
                let is_asynchronous = record.replication_of(id.index).is_asynchronous;
                ReplicaKind::InMemory { recorded, replicas, min_in_sync, is_asynchronous }
            }
        };
        desired.insert(id, DesiredReplica { generation: record.generation_of(partition), is_leaving, kind });
    }
    desired
}

/// Returns whether a recovery may have lost a move of this Raft partition. A member with data of it takes part until
/// its leader has reported the actual placement.
pub(super) fn is_unsure(registry: &ClusterRegistry, partition: &PartitionRecord, generation: u64) -> bool {
    partition.previous_voters.is_some() && registry.may_be_unrecorded(generation)
}

pub(super) fn has_data(store: &Storage, key: &str) -> bool {
    store.log.partition(key).state().has_log() || store.snapshots.exists(key).unwrap_or(true)
}

/// Paces the local data partitions if tenants share this member. A partition group on its own members delays no other.
fn pace_tenants(host: &ReplicaHost, cluster_view: &ClusterView) {
    let Ok(view) = cluster_view.view() else { return };
    let replicas: Vec<_> = host.partitions.all().into_iter().filter(|(id, _)| !id.group.is_system()).collect();
    let is_shared = view.registry.has_rules() && replicas.windows(2).any(|pair| pair[0].0.group != pair[1].0.group);
    replicas.iter().for_each(|(_, replica)| replica.set_paced(is_shared));
}

impl ReplicaReconciler {
    /// Opens and closes replicas to match the cluster view.
    pub(super) async fn reconcile(&self, store: &Storage) {
        let Self { sidecar, host, network, router, staging, awaited_copies, .. } = self;
        let cluster_view = router.cluster_view();
        if host.partitions.is_closed() {
            return;
        }
        super::quotas::apply(host, cluster_view);
        pace_tenants(host, cluster_view);
        let desired = desired(sidecar, cluster_view);
        awaited_copies.lock().retain(|id, _| desired.contains_key(id));
        let is_desired =
            |id: &PartitionId, open: &Partition| desired.get(id).is_some_and(|it| it.generation == open.generation());
        let view = cluster_view.view().ok();
        let recorded = |id: &PartitionId, open: &Partition| {
            let (group, partition) = view.as_ref()?.registry.partition(id)?;
            partition.configuration.clone().filter(|_| group.generation_of(partition) == open.generation())
        };
        for (id, open) in host.partitions.all() {
            let may_close =
                !id.group.is_system() || view.as_ref().is_some_and(|view| is_elsewhere(sidecar, &view.registry));
            if may_close && !is_desired(&id, &open) && open.try_retire(recorded(&id, &open).as_ref()) {
                host.close_replica(&id, open).await;
            }
        }
        for (id, DesiredReplica { generation, is_leaving, kind }) in &desired {
            match (host.partitions.get(id), kind) {
                (Some(_), ReplicaKind::Raft(_)) => {}
                // The state was lost when the replica closed.
                (None, ReplicaKind::InMemory { .. }) if *is_leaving => {}
                (None, ReplicaKind::Raft(founders)) => {
                    if let Err(reason) =
                        Box::pin(prepare_replica(sidecar, host, network, cluster_view, store, id, *generation)).await
                    {
                        if awaited_copies.lock().insert(id.clone(), reason.clone()).as_ref() != Some(&reason) {
                            tracing::info!(partition = %id, reason, "copied replica stays closed");
                        }
                        continue;
                    }
                    awaited_copies.lock().remove(id);
                    let Some(partition) = open_partition(sidecar, host, network, router, store, id, *generation).await
                    else {
                        return;
                    };
                    if id.group.is_system() {
                        super::registry::spawn_view_updates(sidecar, network, cluster_view, partition);
                        continue;
                    }
                    let is_founder = founders.iter().any(|founder| founder.node.0 == sidecar.identity().node_id);
                    if is_founder && let Err(error) = partition.form(founders.clone()).await {
                        sidecar.fail(format!("form partition {id}: {error}"));
                        return;
                    }
                }
                (open, ReplicaKind::InMemory { recorded, replicas, min_in_sync, is_asynchronous }) => {
                    let open = match open {
                        None => self.open_in_memory(id, *generation, *min_in_sync, *is_asynchronous).await,
                        open => open,
                    };
                    let Some(partition) = open else { return };
                    partition.configure(recorded, replicas);
                    let mut placed = replicas.keys().filter(|run| **run != Run(sidecar.run));
                    if *is_leaving && placed.all(|run| recorded.in_sync.contains(run)) {
                        partition.withdraw();
                    }
                }
            }
        }
        if let Some(generation) = desired.values().map(|replica| replica.generation).max() {
            staging.lock().release(generation);
        }
    }

    /// Opens a primary-backup replica, empty unless it was restored. Returns `None` if the data directory is refused.
    async fn open_in_memory(
        &self,
        id: &PartitionId,
        generation: u64,
        min_in_sync: u32,
        is_asynchronous: bool,
    ) -> Option<Partition> {
        let Self { sidecar, host, network, router, management_client, staging, .. } = self;
        let options = host.memory_options(id, generation, management_client.clone());
        let restored = staging.lock().take(id, generation);
        let initial_state = restored.map_or(InitialState::Empty, |machine| InitialState::State(Box::new(machine)));
        let options = MemoryOptions { initial_state, min_in_sync: min_in_sync as usize, is_asynchronous, ..options };
        start_serving(sidecar, host, network, router.cluster_view(), Partition::in_memory(options)).await
    }
}

/// Opens a Raft replica. Returns `None` if that fails or if the data directory is refused: a refused member hosts no
/// replica.
pub(super) async fn open_partition(
    sidecar: &Arc<LocalSidecar>,
    host: &ReplicaHost,
    network: &Arc<PeerNetwork>,
    router: &Router,
    store: &Storage,
    id: &PartitionId,
    generation: u64,
) -> Option<Partition> {
    if sidecar.is_refused() {
        return None;
    }
    match Partition::open(host.replica_options(store, id, generation)).await {
        Ok(partition) => {
            let partition = start_serving(sidecar, host, network, router.cluster_view(), partition).await?;
            sidecar.spawn("reconfiguration", keep_voters_current(sidecar.clone(), router.clone(), partition.clone()));
            Some(partition)
        }
        Err(_) if host.partitions.is_closed() => None,
        Err(coterie_replication::Error::Unreadable(why)) => {
            network.peer_monitor.refuse_self(Rejection::new(ErrorCode::NotInThisVersion, why));
            None
        }
        Err(error) => {
            // Include the causes, so that a full volume does not read as corruption.
            sidecar.fail(format!("open the replica of partition {id}: {:#}", anyhow::Error::from(error)));
            None
        }
    }
}

/// Puts an open replica into service, unless the data directory is refused or the process stops.
pub(crate) async fn start_serving(
    sidecar: &Arc<LocalSidecar>,
    host: &ReplicaHost,
    network: &Arc<PeerNetwork>,
    cluster_view: &ClusterView,
    partition: Partition,
) -> Option<Partition> {
    let id = partition.id();
    if !host.partitions.insert(id.clone(), partition.clone()) || sidecar.is_refused() {
        host.partitions.remove(id);
        partition.shutdown().await;
        return None;
    }
    super::quotas::apply(host, cluster_view);
    pace_tenants(host, cluster_view);
    let gate =
        (!partition.is_durable() && !id.group.is_system()).then(|| claim_gate(network, cluster_view, &partition));
    host.session_trackers.start(&sidecar.env, sidecar.ticker.clone(), &partition, gate, sidecar.stopping());
    sidecar.spawn(
        "version",
        super::versions::follow(sidecar.clone(), network.clone(), cluster_view.clone(), partition.clone()),
    );
    sidecar.spawn("leader", follow_leader(cluster_view.clone(), partition.clone()));
    Some(partition)
}

fn claim_gate(network: &PeerNetwork, cluster_view: &ClusterView, partition: &Partition) -> ClaimGate {
    let view = cluster_view.view().ok();
    let records = view.as_ref().and_then(|view| view.registry.partition(partition.id()));
    // A dropped fork counts as a loss too, but starts no generation.
    let follows_loss = records.is_some_and(|(group, record)| {
        record.configuration.as_ref().is_some_and(|it| it.losses > 0 && it.generation > group.generation)
    });
    ClaimGate::new(network.peers.fork().clone(), network.peer_monitor.clone(), partition, follows_loss)
}

/// Copies the leader of a local replica into the cluster view.
async fn follow_leader(cluster_view: ClusterView, partition: Partition) {
    let mut leadership = partition.leadership();
    loop {
        let now = leadership.borrow_and_update().clone();
        if let Some(member) = now.leader {
            cluster_view.record_leader(partition.id(), PartitionLeader { member: member.clone(), term: now.term });
            if now.leading && now.has_quorum {
                // After a recovery, other members may have reported a lost leader of a higher term.
                cluster_view.record_leader_hint(partition.id(), &member);
            }
        }
        if leadership.changed().await.is_err() {
            return;
        }
    }
}
