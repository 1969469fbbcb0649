//! Continues a cluster from copies of its volumes, in a new timeline; see docs/design/backup-and-recovery.md.
//!
//! ```text
//! the voter with the newest copy              every other member
//! continues the management group,
//! records a new cluster ID, restarts ── hello ──▶ discards its replica, records that ID, restarts
//!
//! then, for each Raft partition: the newest replica continues, and afterwards the others discard theirs
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::generation::{above, is_dated};
use coterie_core::machine::Machine;
use coterie_core::timeline::Timeline;
use coterie_core::{MemberName, PartitionId, Revision};
use coterie_env::thread::run_on_thread;
use coterie_proto::peer;
use coterie_replication::{Target, continue_replica, discard_replica, storage_key};
use coterie_store::data_dir::{Continuation, Volume};

use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::voters;
use crate::base::identity::IdentityStore as _;
use crate::base::limits;
use crate::base::state::SidecarState;
use crate::membership::copies::{self, Decision};
use crate::routing::cluster_view::ClusterView;
use crate::storage::{self, Storage};
use crate::transport::client::to_wire;

/// The reasons why copied replicas are not open yet.
#[derive(Default)]
pub(crate) struct AwaitedCopies(Mutex<BTreeMap<PartitionId, String>>);

impl AwaitedCopies {
    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeMap<PartitionId, String>> {
        self.0.lock().expect("no panic while the lock is held")
    }

    /// Explains why a copied replica is still closed, if one is.
    pub(super) fn reason(&self) -> Option<String> {
        self.lock().first_key_value().map(|(id, reason)| format!("the copy of partition {id} waits: {reason}"))
    }
}

/// Returns true once this member may join the cluster that its data directory names. Returns false if the process stops,
/// or restarts as a member of a new cluster.
pub(crate) async fn settle(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    network: &PeerNetwork,
    cluster_view: &ClusterView,
) -> bool {
    let Some((store, volume)) = sidecar.store().and_then(|store| Some((store, store.origin.copy()?))) else {
        return true;
    };
    let (mut changes, stop) = (network.peer_monitor.changes(), sidecar.stopping());
    let mut has_outwaited = false;
    let continued = loop {
        match decide(sidecar, network, cluster_view, store) {
            Decision::Wait(reason) => {
                let reason = format!("this volume is a copy: {reason}");
                sidecar.set_waiting(SidecarState::WaitingForManagementGroup { reason });
            }
            Decision::Rejoin => {
                tracing::info!("copy takes the place of its original, the other members' volumes are unchanged");
                store.origin.accept_move();
                return true;
            }
            Decision::Continue if !std::mem::replace(&mut has_outwaited, true) => {
                let reason = "this volume is a copy: waiting until the claims of its original have expired".to_owned();
                sidecar.set_waiting(SidecarState::WaitingForManagementGroup { reason });
                if stop.run_until_cancelled(network.peer_monitor.outwait_promises()).await.is_none() {
                    return false;
                }
                continue;
            }
            Decision::Continue => break continue_management_group(sidecar, host, network, store, &volume).await,
            Decision::Follow(continuation) => {
                let options = host.replica_options(store, &PartitionId::system(), 0);
                break discard_replica(options, Timeline(continuation.timeline)).await.map(|()| continuation);
            }
        }
        if !matches!(stop.run_until_cancelled(changes.changed()).await, Some(Ok(()))) {
            return false;
        }
    };
    match continued.and_then(|it| store.origin.record_continuation(volume, it).map(|()| it)) {
        Ok(Continuation { cluster_id, timeline, .. }) => {
            let why = format!("copied volumes continue as cluster {cluster_id:032x} in timeline {timeline}");
            tracing::warn!(why, "sidecar restarts with the data of the copies");
            sidecar.restart(&why);
        }
        Err(error) => sidecar.fail(format!("continue from the copied volume: {:#}", anyhow::Error::from(error))),
    }
    false
}

/// Records what the operator has said about this running member's volume.
pub(super) fn record_volume(sidecar: &LocalSidecar) {
    if let Some((store, volume)) = sidecar.store().zip(sidecar.issued.as_ref().and_then(|issued| issued.take_volume()))
    {
        store.origin.refresh(volume);
    }
}

/// Renews the origin whenever the replicas have changed, until the process stops.
pub(crate) async fn renew_origin_after_changes(sidecar: Arc<LocalSidecar>, host: Arc<ReplicaHost>) {
    if !sidecar.store().is_some_and(|store| store.origin.is_renewable()) {
        return;
    }

    let mut renewed_at: Vec<Revision> = Vec::new();
    loop {
        sidecar.ticker.next_multiple(Duration::from_millis(limits::ORIGIN_RENEWAL_MS)).await;
        let durable = host.partitions.all().into_iter().filter(|(_, partition)| partition.is_durable());
        let revisions: Vec<Revision> = durable.map(|(_, it)| it.with_machine(Machine::revision)).collect();
        if revisions != renewed_at {
            renew_origin(&sidecar).await;
            renewed_at = revisions;
        }
    }
}

/// Outdates the copies of this data directory, so that they are recognized when they overwrite it.
pub(crate) async fn renew_origin(sidecar: &LocalSidecar) {
    let Some(store) = sidecar.store.clone().filter(|store| store.origin.is_renewable()) else { return };
    // The thread ends without a result only together with the process.
    let _ = run_on_thread(&sidecar.env, "origin-write", async move { store.origin.renew() }).await;
}

fn decide(sidecar: &LocalSidecar, network: &PeerNetwork, cluster_view: &ClusterView, store: &Storage) -> Decision {
    // Only a member that has settled serves the registry, and this one may not know the present voters.
    if !voters::is_voter(sidecar)
        && cluster_view.view().is_ok_and(|view| Some(view.cluster_id) == sidecar.identity().cluster_id)
    {
        return Decision::Rejoin;
    }
    let mut voters = BTreeSet::from_iter(voters::known_voters(sidecar, network, &sidecar.identity(), store.has_log()));
    // A copy from before the cluster grew must not continue alone. Only an operator keeps the founders current.
    if sidecar.issued.is_some() {
        voters.extend(sidecar.founders());
    }
    voters.iter().for_each(|member| network.dial_as_configured(member));
    let (monitor, now_ms) = (&network.peer_monitor, sidecar.env.clock.monotonic_ms());
    let has_sent_hellos = monitor.rounds() > 0;
    let mut peers = monitor.peer_states();
    peers.retain(|_, peer| peer.identity.voter && peer.is_recent(now_ms));
    match copies::decide(&monitor.hello().from.unwrap_or_default(), &voters, &peers) {
        Decision::Continue if !has_sent_hellos => Decision::Wait("asking the other members".to_owned()),
        decision => decision,
    }
}

async fn continue_management_group(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    network: &PeerNetwork,
    store: &Storage,
    volume: &Volume,
) -> io::Result<Continuation> {
    let former_cluster_id = sidecar.identity().cluster_id.ok_or_else(|| io::Error::other("it has no cluster ID"))?;
    let voters = voters::recorded_directories(sidecar, network, store);
    let used = sidecar.issued.as_ref().map(|issued| issued.timeline()).unwrap_or_default();
    let lowest = used.next().max(Timeline(volume.min_timeline));
    let wall_ms = sidecar.env.clock.wall_ms();
    let choose = |machine: &Machine| {
        let own = Timeline::of(machine.revision());
        let known = lowest.generation_of_predecessor(machine.version());
        (own.next().max(lowest), machine.generation_of_successor(known, wall_ms))
    };
    let options = host.replica_options(store, &PartitionId::system(), 0);
    let (Timeline(timeline), generation) = continue_replica(options, voters, &choose).await?;
    let cluster_id = coterie_env::random::uuid_v7(&*sidecar.env.random, wall_ms);
    Ok(Continuation { former_cluster_id, cluster_id, timeline, generation })
}

/// Brings a closed Raft replica into the cluster's timeline, if it is a copy from an earlier one.
///
/// # Errors
/// Why the replica must stay closed. The caller tries again.
pub(super) async fn prepare_replica(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    network: &PeerNetwork,
    cluster_view: &ClusterView,
    store: &Storage,
    id: &PartitionId,
    generation: u64,
) -> Result<(), String> {
    let Some(continuation) = store.continuation() else { return Ok(()) };
    let timeline = Timeline(continuation.timeline);
    let first_generation = continuation.generation.max(timeline.first_generation());
    if generation >= first_generation {
        return Ok(());
    }
    let failed = |error: io::Error| format!("{:#}", anyhow::Error::from(error));
    let own = describe_replica(sidecar, id, generation).map_err(failed)?;
    if own.timeline >= timeline.0 {
        return Ok(());
    }
    // The record cannot change its members until the partition has a leader, so all of them choose the same copy.
    let view = cluster_view.view().map_err(|rejection| rejection.message)?;
    let (_, record) = view.registry.partition(id).ok_or("the partition is deleted")?;
    let hosts: BTreeSet<_> = record.replicas.iter().chain(record.initial_voters()).map(|(member, _)| member).collect();
    let (mut replicas, mut missing) = (Vec::new(), Vec::new());
    for member in hosts {
        match if member == sidecar.name() { Some(own) } else { ask(network, member, id, generation).await } {
            Some(replica) => replicas.push((member, replica)),
            None => missing.push(member),
        }
    }
    let options = host.replica_options(store, id, generation);
    if replicas.iter().any(|(_, replica)| replica.timeline >= timeline.0) {
        return discard_replica(options, timeline).await.map_err(failed);
    }
    if !missing.is_empty() {
        return Err(copies::awaiting(&missing));
    }
    let newest = copies::newest(replicas.into_iter());
    let newest = newest.ok_or("no volume has a copy of it; restore other copies, or delete its partition group")?;
    if newest != sidecar.name() {
        return Err(format!("{newest} has the newest copy, and continues it"));
    }
    let has_voted = record.initial_voters().contains(&sidecar.own_replica());
    let voters = if has_voted { record.initial_voters() } else { &record.replicas };
    let voters = voters.iter().map(|(member, node)| Target { node: *node, member: member.clone() });
    let dated = match is_dated(first_generation) {
        true => first_generation,
        false => above(first_generation, sidecar.env.clock.wall_ms()),
    };
    continue_replica(options, voters.collect(), &|_| (timeline, dated)).await.map_err(failed)?;
    tracing::info!(partition = %id, %timeline, index = own.last_index, "partition continues from this member's copy");
    Ok(())
}

/// Describes this member's stored replica of a partition.
pub(crate) fn describe_replica(
    sidecar: &LocalSidecar,
    id: &PartitionId,
    generation: u64,
) -> io::Result<peer::StoredReplica> {
    let store = sidecar.store().ok_or_else(|| io::Error::other("this sidecar has no usable volume"))?;
    storage::describe_replica(&store.log, &store.snapshots, &storage_key(id, generation))
}

/// Asks a member of the new cluster for its replica. Returns `None` if it does not answer.
async fn ask(
    network: &PeerNetwork,
    member: &MemberName,
    id: &PartitionId,
    generation: u64,
) -> Option<peer::StoredReplica> {
    network.dial_as_configured(member);
    if !network.is_up(member) {
        // An empty directory stays refused until this partition has a leader.
        let is_empty = network.peer_monitor.empty_directories().iter().any(|hello| hello.member == member.0);
        return is_empty.then(peer::StoredReplica::default);
    }
    let mut client = network.peers.client(member).ok()?;
    let call = client.describe_replica(peer::DescribeReplicaRequest { partition: Some(to_wire(id)), generation });
    Some(network.peers.unless_silent(member, call).await.ok()?.into_inner())
}
