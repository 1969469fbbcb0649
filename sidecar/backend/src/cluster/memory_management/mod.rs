//! An in-memory management group, which the profile `data-grid` creates when it stands alone (S125).
//!
//! ```text
//! hellos ─▶ election::decide ─▶ form │ follow │ take over ─▶ an in-memory replica of `system/1`
//!                        └────▶ restart: this process drops its state
//! ```
//!
//! No other group can record the in-sync replicas, so the primary records them itself. Each new leader starts a
//! partition of its own from the state that it has and sends that state to its followers. Nothing passes between the
//! followers of two leaders. Every listed member hosts a replica.
//!
//! Every fork serves maps. Only one with a majority of the listed members serves claims, and `tenure` decides which.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coterie_core::code::Retry;
use coterie_core::command::{self, Command, Envelope, RegistryOp, Reply};
use coterie_core::generation::{above, is_dated};
use coterie_core::machine::Machine;
use coterie_core::primary_backup::{Change, ChangeRequest, Configuration};
use coterie_core::{MemberName, NodeId, PartitionId, Rejection, Run, version};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use coterie_replication::{ConfigurationManager, InitialState, MemoryOptions, Partition, Target};
use tokio_util::sync::DropGuard;

use super::registry::{propose_as_leader, update_view};
use super::replicas;
use crate::base::leader_epoch::LeaderEpoch;
use crate::base::limits;
use crate::base::state::SidecarState;
use crate::cluster::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use crate::membership::identity_check;
use crate::routing::cluster_view::ClusterView;
use crate::routing::router::Router;
use election::{Decision, ElectionInput, ForkStatus, PeerReport};
use tenure::{EpochMember, Tenure, TenureInput};

pub mod election;
mod tenure;

/// This member's replica of the management group.
struct LocalReplica {
    partition: Partition,
    fork: ForkStatus,
    /// The in-sync replicas, as the leader has recorded them.
    registry: Arc<LocalRegistry>,
    /// `None` for a follower.
    tenure: Option<Tenure>,
    /// Stops the updates of the cluster view when it is dropped. `None` until they start.
    view_updates: Option<DropGuard>,
}

/// A leader's own record of the in-sync replicas. Followers record nothing.
struct LocalRegistry {
    recorded: Mutex<Configuration>,
    leads: bool,
}

#[async_trait::async_trait]
impl ConfigurationManager for LocalRegistry {
    async fn change(&self, _partition: &PartitionId, request: ChangeRequest) -> Option<Configuration> {
        let mut recorded = self.recorded.lock().expect("no panic while the lock is held");
        // A change of primary is never recorded: a new leader starts a partition of its own.
        if self.leads && matches!(request.change, Change::AddToInSync(_) | Change::RemoveFromInSync(_)) {
            let generation = recorded.generation;
            if let Ok(changed) = recorded.change(request, generation) {
                *recorded = changed;
            }
        }
        Some(recorded.clone())
    }

    fn run_confirmed_ms(&self) -> Option<u64> {
        // A primary without backups keeps serving, whatever other members do.
        Some(u64::MAX / 2)
    }

    async fn confirm_run(&self) -> bool {
        true
    }
}

/// This member's part in an in-memory management group.
pub(crate) struct MemoryManagement {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) router: Router,
}

impl MemoryManagement {
    /// Hosts a replica of the management group until the process stops.
    pub(crate) async fn run(self) {
        let Self { sidecar, host, network, router } = &self;
        let (stop, mut changes) = (sidecar.stopping(), network.peer_monitor.changes());
        let (mut local, mut outranked_since_ms): (Option<LocalReplica>, Option<u64>) = (None, None);
        let mut leaderless_since_ms = sidecar.env.clock.monotonic_ms();
        let mut decided_ms = leaderless_since_ms;
        if let Some(store) = sidecar.store() {
            network.peer_monitor.set_generation(store.generation());
        }
        loop {
            changes.mark_unchanged();
            if sidecar.is_refused() {
                network.peer_monitor.set_fork(None);
                return;
            }
            let reports = peer_reports(sidecar, network);
            let now_ms = sidecar.env.clock.monotonic_ms();
            if let Some(local) = &mut local {
                local.update(sidecar, network, router.cluster_view(), &reports);
            }
            let own = local.as_ref().map(|local| local.fork);
            let has_leader = |fork: ForkStatus| fork.leads && own.is_none_or(|own| !own.has_priority_over(&fork));
            // After a pause of this process, the reports are missing because it has read no hellos.
            let was_paused = now_ms >= std::mem::replace(&mut decided_ms, now_ms) + limits::MEMORY_MANAGEMENT_SETTLE_MS;
            if was_paused || reports.iter().map(|report| report.fork).chain([own]).flatten().any(has_leader) {
                leaderless_since_ms = now_ms;
            }
            let situation = ElectionInput {
                own: sidecar.name(),
                listed: sidecar.listed_voters(),
                fork: own,
                reports: &reports,
                is_settled: now_ms >= leaderless_since_ms + limits::MEMORY_MANAGEMENT_SETTLE_MS,
                has_waited: now_ms >= leaderless_since_ms + limits::MEMORY_MANAGEMENT_WAIT_MS,
            };
            let peers_not_accepting = peers_not_accepting(sidecar, network);
            // This process may run on a copy of a running member's data directory.
            let decision = match local.is_none() && !peers_not_accepting.is_empty() {
                true => Decision::Wait(peers_not_accepting),
                false => election::decide(&situation),
            };
            if decision != Decision::Restart {
                outranked_since_ms = None;
            }
            match decision {
                Decision::Stay => {
                    if let Some(former) =
                        local.as_ref().filter(|local| local.tenure.as_ref().is_some_and(Tenure::has_outwaited))
                        && let Some(generation) = self.reserve_generation(former).await
                    {
                        tracing::info!(generation, "in-memory management group has regained a majority, claims resume");
                        local = self.take_over(local, false, generation).await;
                    }
                }
                Decision::Wait(missing) if local.is_none() => {
                    sidecar.set_waiting(SidecarState::WaitingForMembers { missing })
                }
                Decision::Wait(_) => {}
                Decision::Form => {
                    let (id, quorum) = (sidecar.env.random.next_u64(), quorum(sidecar));
                    // Even empty data directories may follow a cluster whose promises still run.
                    let epoch =
                        LeaderEpoch { id, number: 1, quorum, lacks_majority: quorum > 0, ..LeaderEpoch::default() };
                    let cluster_id = coterie_env::random::uuid_v7(&*sidecar.env.random, sidecar.env.clock.wall_ms());
                    let machine = Machine::management_from(generation(sidecar, network), sidecar.env.clock.wall_ms());
                    tracing::info!(cluster_id = format!("{cluster_id:032x}"), "in-memory management group formed");
                    local = self.lead(local, cluster_id, epoch, machine).await;
                }
                Decision::TakeOver => {
                    let Some(own @ ForkStatus { epoch, .. }) = own else { continue };
                    let lacks_majority = epoch.lacks_majority || own.copies(&reports) < quorum(sidecar) as usize;
                    tracing::info!(
                        number = epoch.number + 1,
                        "took over the in-memory management group from a lost leader"
                    );
                    local = self.take_over(local, lacks_majority, epoch.generation).await;
                }
                Decision::Follow(member, fork) => local = self.follow(local, &member, fork).await,
                // The peers' hellos may be out of date, so wait before restarting.
                Decision::Restart
                    if now_ms < *outranked_since_ms.get_or_insert(now_ms) + limits::MEMORY_MANAGEMENT_SETTLE_MS => {}
                Decision::Restart => {
                    restart(sidecar, host, router, "a fork of the cluster that was unreachable outranks this one");
                    return;
                }
            }
            network.peer_monitor.set_fork(local.as_ref().map(|local| to_wire(&local.fork)));
            tokio::select! {
                _ = changes.changed() => {}
                () = tokio::time::sleep(Duration::from_millis(limits::HELLO_INTERVAL_MS)) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Returns a generation above the terms and tokens of all other forks, or `None` if the attempt has failed.
    async fn reserve_generation(&self, local: &LocalReplica) -> Option<u64> {
        let view = self.router.cluster_view().view().ok()?;
        if !view.is_serving() || is_on(Mutant::KeepTokensOfFork) {
            return Some(local.fork.epoch.generation);
        }

        // Another fork's clock may have been ahead of this one.
        let known = remembered_generation(&self.sidecar, &self.network);
        let is_behind = view.machine_version >= version::DATED_GENERATIONS && known > view.registry.ended_generations;
        let op = if is_behind { RegistryOp::Succeed { known } } else { RegistryOp::ReserveGeneration };
        match propose_as_leader(&local.partition, local.fork.epoch.number, op).await {
            Ok(Ok(Reply::Count(generation))) => Some(generation),
            failure => {
                tracing::debug!(?failure, "reserving a generation failed, retrying");
                None
            }
        }
    }

    /// Starts the next epoch with the local state.
    async fn take_over(
        &self,
        former: Option<LocalReplica>,
        lacks_majority: bool,
        generation: u64,
    ) -> Option<LocalReplica> {
        let mut former = former?;
        // The last entries may lack a majority, so the former epoch's view must not show them.
        former.view_updates = None;
        let machine = former.partition.finalize_state();

        let (ForkStatus { cluster_id, epoch, .. }, quorum) = (former.fork, quorum(&self.sidecar));
        let epoch = LeaderEpoch {
            id: self.sidecar.env.random.next_u64(),
            number: epoch.number + 1,
            predecessor: epoch.id,
            predecessor_index: former.partition.last_memory_index(),
            quorum,
            lacks_majority: lacks_majority && quorum > 0,
            generation,
        };
        self.lead(Some(former), cluster_id, epoch, machine).await
    }

    /// Starts leading with this state.
    async fn lead(
        &self,
        former: Option<LocalReplica>,
        cluster_id: u128,
        epoch: LeaderEpoch,
        machine: Machine,
    ) -> Option<LocalReplica> {
        let fork = ForkStatus { cluster_id, epoch, leads: true, last_index: 1, is_heir: true, members: 1 };
        self.open(former, Run(self.sidecar.run), fork, InitialState::State(Box::new(machine))).await
    }

    /// Starts following `leader`.
    async fn follow(
        &self,
        former: Option<LocalReplica>,
        leader: &MemberName,
        fork: ForkStatus,
    ) -> Option<LocalReplica> {
        let peers = self.network.peer_monitor.peer_states();
        let Some(run) = peers.get(leader).map(|peer| Run(peer.identity.run)) else { return former };
        tracing::info!(%leader, number = fork.epoch.number, "following the leader of the in-memory management group");
        let fork = ForkStatus { leads: false, last_index: 0, is_heir: fork.epoch.predecessor == 0, members: 0, ..fork };
        self.open(former, run, fork, InitialState::EmptyManagement).await
    }

    async fn open(
        &self,
        former: Option<LocalReplica>,
        leader: Run,
        mut fork: ForkStatus,
        initial_state: InitialState,
    ) -> Option<LocalReplica> {
        let Self { sidecar, host, network, router } = self;
        let id = PartitionId::system();
        if let Some(LocalReplica { partition, view_updates, .. }) = former {
            drop(view_updates);
            host.close_replica(&id, partition.clone()).await;
            // The log may have grown since the decision to follow.
            fork.is_heir = (1..=fork.epoch.predecessor_index).contains(&partition.last_memory_index());
        }
        if fork.epoch.lacks_majority {
            tracing::warn!(
                quorum = fork.epoch.quorum,
                "in-memory management group has no majority yet, claims are refused"
            );
        }
        // Switch forks before anything acts on the new replica's state.
        network.peers.fork().follow_epoch(fork.epoch);
        let first =
            Configuration { epoch: fork.epoch.number, ..Configuration::initial(fork.epoch.id, leader, [leader]) };
        let registry = Arc::new(LocalRegistry { recorded: Mutex::new(first), leads: fork.leads });
        let options = host.memory_options(&id, fork.epoch.id, registry.clone());
        let min_in_sync = if fork.epoch.lacks_majority { 1 } else { fork.epoch.quorum.max(1) as usize };
        let partition = Partition::in_memory(MemoryOptions { initial_state, min_in_sync, ..options });
        let partition = replicas::start_serving(sidecar, host, network, router.cluster_view(), partition).await?;
        let tenure = fork.leads.then(|| Tenure::start(fork.epoch, sidecar.env.clock.monotonic_ms()));
        let mut local = LocalReplica { partition, fork, registry, tenure, view_updates: None };
        // A member's own share of a majority counts from when it has a fork.
        network.peer_monitor.set_fork(Some(to_wire(&fork)));
        local.update(sidecar, network, router.cluster_view(), &peer_reports(sidecar, network));
        Some(local)
    }
}

/// Returns how many members the claims of an epoch need that this member starts.
fn quorum(sidecar: &LocalSidecar) -> u32 {
    if sidecar.config.claims_without_majority || is_on(Mutant::ClaimWithoutMajority) {
        return 0;
    }
    u32::try_from(sidecar.listed_voters().len() / 2 + 1).expect("a cluster has few members")
}

/// Returns whether this sidecar reaches a majority of the listed members, and its fork serves no claims yet.
pub(super) fn awaits_claims(sidecar: &LocalSidecar, network: &PeerNetwork) -> bool {
    let (epoch, monitor) = (network.peers.fork().epoch(), &network.peer_monitor);
    if !epoch.lacks_majority {
        return false;
    }

    // The file of a client sidecar does not list the members.
    let peers = monitor.peer_states();
    let others = peers.iter().filter(|(member, peer)| peer.identity.fork.is_some() && monitor.reachable(member));
    others.count() + usize::from(sidecar.listed_voters().contains(sidecar.name())) >= epoch.quorum as usize
}

/// Returns the listed members that are reachable and have not accepted this process.
fn peers_not_accepting(sidecar: &LocalSidecar, network: &PeerNetwork) -> Vec<String> {
    let peers = network.peer_monitor.peer_states();
    let doubts = |member: &&MemberName| {
        network.peer_monitor.reachable(member) && peers.get(*member).is_some_and(|peer| !peer.accepts)
    };
    sidecar.listed_voters().iter().filter(doubts).map(|member| member.0.clone()).collect()
}

/// Returns the other listed members that are reachable, with their last reports.
fn peer_reports(sidecar: &LocalSidecar, network: &PeerNetwork) -> Vec<PeerReport> {
    let peers = network.peer_monitor.peer_states();
    let is_reachable = |member: &&MemberName| *member != sidecar.name() && network.peer_monitor.reachable(member);
    let report = |member: &MemberName| {
        let fork = peers.get(member).and_then(|peer| peer.identity.fork.as_ref()).and_then(from_wire);
        PeerReport { member: member.clone(), fork }
    };
    sidecar.listed_voters().iter().filter(is_reachable).map(report).collect()
}

impl LocalReplica {
    /// Updates the tenure and the set of replicas from the peers' reports.
    fn update(
        &mut self,
        sidecar: &Arc<LocalSidecar>,
        network: &Arc<PeerNetwork>,
        cluster_view: &ClusterView,
        reports: &[PeerReport],
    ) {
        let peers = network.peer_monitor.peer_states();
        let same = reports.iter().filter(|report| report.fork.is_some_and(|fork| fork.epoch.id == self.fork.epoch.id));
        let targets = same.filter_map(|report| {
            let identity = &peers.get(&report.member)?.identity;
            let target = Target { node: NodeId(identity.node_id), member: report.member.clone() };
            Some((Run(identity.run), target, report.fork?))
        });
        let own = Target { node: NodeId(sidecar.identity().node_id), member: sidecar.name().clone() };
        let (mut replicas, mut members) = (BTreeMap::new(), Vec::new());
        for (run, target, fork) in targets.chain([(Run(sidecar.run), own, self.fork)]) {
            replicas.insert(run, target);
            members.push(EpochMember { run, is_heir: fork.is_heir, has_state: fork.last_index > 0 });
        }

        self.advance_tenure(sidecar, network, &members);
        if self.tenure.as_ref().is_none_or(Tenure::is_in_force) {
            let recorded = self.registry.recorded.lock().expect("no panic while the lock is held").clone();
            self.partition.configure(&recorded, &replicas);
            self.view_updates.get_or_insert_with(|| {
                let (stop, founded) = (sidecar.stopping().child_token(), Some((self.fork.cluster_id, self.fork.epoch)));
                let (view, partition) = (cluster_view.clone(), self.partition.clone());
                let updates = update_view(sidecar.clone(), network.clone(), view, partition, founded, stop.clone());
                sidecar.spawn("management", updates);
                stop.drop_guard()
            });
        }

        // Count the reachable replicas, not the recorded ones: this process may have been paused.
        self.fork.members = u32::try_from(replicas.len()).unwrap_or(u32::MAX);
        self.fork.last_index = self.partition.last_memory_index();
    }

    /// A leader whose lease has lapsed stops leading, and takes part in the next election.
    fn advance_tenure(&mut self, sidecar: &LocalSidecar, network: &PeerNetwork, members: &[EpochMember]) {
        let Some(tenure) = &self.tenure else { return };
        let (monitor, quorum) = (&network.peer_monitor, self.fork.epoch.quorum);
        let promises_ms = limits::REACHABLE_MS + monitor.longest_promise_ms();
        let tenure = tenure.advance(&TenureInput {
            now_ms: sidecar.env.clock.monotonic_ms(),
            quorum: quorum as usize,
            members,
            majority_until_ms: monitor.majority_until_ms(quorum),
            outwait_ms: if is_on(Mutant::SkipEarlierPromises) { 0 } else { promises_ms },
        });

        if tenure == Tenure::Lapsed && std::mem::take(&mut self.fork.leads) {
            tracing::warn!(quorum, "leader of the in-memory management group has lost its majority, stepping down");
        }
        self.tenure = Some(tenure);
    }
}

/// Returns whether a member without a replica of the management group may trust a peer of this leader epoch. The member
/// stays with the fork that it knows and its successors, and restarts once only other forks answer.
pub(crate) fn accepts_fork(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    network: &PeerNetwork,
    router: &Router,
    epoch: Option<&peer::LeaderEpoch>,
    other_fork_since_ms: &mut Option<u64>,
) -> bool {
    let (own, epoch) = (network.peers.fork().epoch_id(), epoch.copied().unwrap_or_default());
    if own == 0 || own == epoch.id || own == epoch.after {
        network.peers.fork().follow_epoch(epoch_from_wire(epoch));
        *other_fork_since_ms = None;
        return true;
    }
    let now_ms = sidecar.env.clock.monotonic_ms();
    if now_ms >= *other_fork_since_ms.get_or_insert(now_ms) + limits::MEMORY_MANAGEMENT_WAIT_MS {
        restart(sidecar, host, router, "the fork of the cluster that this sidecar followed is gone");
    }
    false
}

/// Restarts the process without its state, and leaves a note of the lost partitions for the next run to report.
fn restart(sidecar: &LocalSidecar, host: &ReplicaHost, router: &Router, why: &str) {
    let led = host.partitions.all().into_iter().filter(|(_, replica)| replica.is_leading());
    let led: Vec<PartitionId> = led.map(|(id, _)| id).filter(|id| !id.group.is_system()).collect();
    if let Some(store) = sidecar.store().filter(|_| !led.is_empty()) {
        let command = Command::Registry(RegistryOp::DiscardFork { run: Run(sidecar.run), led_partitions: led });
        // The request ID makes a repeated report count once.
        let note = command::encode(&Envelope { request: Some(router.mint()), command });
        if let Err(error) = store.data_dir.write_note(Some(&note)) {
            tracing::error!(%error, "writing the data loss note failed, data_losses will miss this loss");
        }
    }
    tracing::warn!(why, "sidecar drops its state and restarts");
    sidecar.restart(why);
}

/// Reports the partitions that the previous run dropped.
pub(crate) async fn report_dropped_fork(sidecar: &LocalSidecar, router: &Router) -> Result<(), Rejection> {
    let Some(store) = sidecar.store() else { return Ok(()) };
    let note = store.data_dir.read_note().unwrap_or_else(|error| {
        tracing::error!(%error, "reading the data loss note failed");
        None
    });
    let Some(note) = note else { return Ok(()) };
    if let Ok(Envelope { request: Some(request), command }) = command::decode("data loss note", &note) {
        let deadline = router.request_deadline();
        let reported = router.write(request, &PartitionId::system(), command, deadline).await;
        if let Some(rejection) = reported.err().filter(|rejection| rejection.code.retry() == Retry::Later) {
            return Err(rejection);
        }
    }
    if let Err(error) = store.data_dir.write_note(None) {
        tracing::warn!(%error, "removing the data loss note failed, the loss will be reported again");
    }
    Ok(())
}

/// Returns a generation above every one that a reachable member remembers (D4), and at least the one that the clock
/// gives.
fn generation(sidecar: &LocalSidecar, network: &PeerNetwork) -> u64 {
    let (peers, remembered) = (network.peer_monitor.peer_states(), remembered_generation(sidecar, network));
    let voters = peers.values().filter(|peer| peer.identity.voter);
    let supported = voters.map(|peer| peer.identity.machine_version).fold(sidecar.versions.machine, u32::min);
    let wall_ms = sidecar.env.clock.wall_ms();
    if supported >= version::DATED_GENERATIONS || is_dated(remembered) {
        return above(remembered, wall_ms);
    }
    // One generation per ten minutes lasts for centuries.
    (wall_ms / 600_000).max(remembered + 1)
}

/// Returns the last generation that this member or a peer has stored.
fn remembered_generation(sidecar: &LocalSidecar, network: &PeerNetwork) -> u64 {
    let own = sidecar.store().map_or(0, |store| store.generation());
    network.peer_monitor.peer_states().values().map(|peer| peer.identity.generation).fold(own, u64::max)
}

fn to_wire(fork: &ForkStatus) -> peer::Fork {
    let ForkStatus { cluster_id, epoch, leads, last_index: held, is_heir, members } = *fork;
    let cluster_id = cluster_id.to_be_bytes().to_vec().into();
    peer::Fork { cluster_id, leader_epoch: Some(epoch_to_wire(epoch)), leads, held, members, is_newcomer: !is_heir }
}

pub(crate) fn epoch_to_wire(epoch: LeaderEpoch) -> peer::LeaderEpoch {
    let LeaderEpoch { id, number, predecessor: after, predecessor_index: from, quorum, lacks_majority, generation } =
        epoch;
    peer::LeaderEpoch { id, number, after, from, quorum, lacks_majority, generation }
}

pub(crate) fn epoch_from_wire(epoch: peer::LeaderEpoch) -> LeaderEpoch {
    let peer::LeaderEpoch { id, number, after, from, quorum, lacks_majority, generation } = epoch;
    LeaderEpoch { id, number, predecessor: after, predecessor_index: from, quorum, lacks_majority, generation }
}

fn from_wire(fork: &peer::Fork) -> Option<ForkStatus> {
    let peer::Fork { cluster_id, leader_epoch: epoch, leads, held, members, is_newcomer } = fork;
    let (cluster_id, epoch) = (identity_check::cluster_id(cluster_id)?, epoch_from_wire((*epoch)?));
    Some(ForkStatus { cluster_id, epoch, leads: *leads, last_index: *held, is_heir: !is_newcomer, members: *members })
}
