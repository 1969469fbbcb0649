//! Balances replicas and leaderships among the members. The leader of the management group moves one partition at a
//! time.
//!
//! ```text
//! management group's leader        partition's leader                       former host
//! records the new placement ─────▶ in memory: sends the state to the new ─▶ transfers leadership and leaves
//!                                  replica, then adds it to the in-sync set
//!                                  Raft: sends the state, changes the
//!                                  voters jointly, reports the result ────▶ deletes its data but keeps its vote
//! ```
//!
//! The placement is recorded before any step is taken, so the next leader can continue after a crash at any step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coterie_core::command::{RegistryOp, ReplicaMove};
use coterie_core::registry::ClusterRegistry;
use coterie_core::{MemberName, PartitionId, placement};
use coterie_mutants::{Point, rarely};
use coterie_replication::Partition;

use super::diagnosis::Diagnosis;
use super::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use super::registry::{propose_as_leader, view_as_leader};
use super::voters;
use crate::base::limits;
use crate::routing::cluster_view::ClusterView;

/// The session timeouts for which a move waits for an unreachable member. One that restarts keeps what it has received.
const DEAD_SESSION_TIMEOUTS: u64 = 10;

/// Starts and cancels the moves of replicas.
#[derive(Default)]
pub(super) struct ReplicaBalancer {
    /// When this leader first saw each moving partition.
    moving_since_ms: BTreeMap<PartitionId, u64>,
    /// When this leader first missed each member that is down.
    down_since_ms: BTreeMap<MemberName, u64>,
}

impl ReplicaBalancer {
    /// Records the next move, if the placement needs one.
    pub(super) async fn step(
        &mut self,
        sidecar: &LocalSidecar,
        network: &PeerNetwork,
        cluster_view: &ClusterView,
        management: &Partition,
    ) {
        let Some((term, view)) = view_as_leader(cluster_view, management) else { return };
        let is_up = |member: &MemberName| network.is_up(member);
        let now_ms = sidecar.env.clock.monotonic_ms();
        self.track_moving(&view.registry, now_ms);
        let down = view.registry.members.keys().filter(|name| !is_up(name));
        self.down_since_ms =
            down.map(|name| (name.clone(), *self.down_since_ms.get(name).unwrap_or(&now_ms))).collect();

        let dead_after_ms = DEAD_SESSION_TIMEOUTS * sidecar.config.session_timeout_ms;
        let is_dead =
            |name: &MemberName| self.down_since_ms.get(name).is_some_and(|since_ms| now_ms >= since_ms + dead_after_ms);
        let cancellation = placement::next_cancellation(&view.registry, &is_dead).filter(|_| view.is_serving());
        let cancels = cancellation.is_some();

        let is_late =
            |id: &_| self.moving_since_ms.get(id).is_some_and(|since_ms| now_ms >= since_ms + limits::MOVE_MS_MAX);
        let Some(moved) = cancellation.or_else(|| placement::next_move(&view.registry, &is_up, &is_late)) else {
            return;
        };
        let ReplicaMove { partition, from, to } = moved.clone();
        match propose_as_leader(management, term, RegistryOp::MoveReplicas(moved)).await {
            Ok(Ok(_)) if cancels => tracing::warn!(%partition, ?from, ?to, "replica move cancelled, a member is down"),
            Ok(Ok(_)) => tracing::info!(%partition, ?from, ?to, "replica move recorded"),
            Ok(Err(why)) => tracing::warn!(%partition, reason = %why.message, "replica move rejected"),
            Err(error) => tracing::debug!(%partition, %error, "replica move not proposed"),
        }
    }

    fn track_moving(&mut self, registry: &ClusterRegistry, now_ms: u64) {
        let moving = registry.partitions().filter(|(.., partition)| !partition.is_settled(&registry.members));
        self.moving_since_ms =
            moving.map(|(id, ..)| (id.clone(), self.moving_since_ms.get(&id).copied().unwrap_or(now_ms))).collect();
    }
}

/// Spreads the leadership of partitions over the members.
pub(super) struct LeaderBalancer<'a> {
    sidecar: &'a LocalSidecar,
    host: &'a ReplicaHost,
    network: &'a PeerNetwork,
    cluster_view: &'a ClusterView,
    diagnosis: &'a Diagnosis,
    /// When to check the balance again.
    due_ms: u64,
    /// Targets that lagged or lacked free space. They are tried again once no other target remains.
    unfit: BTreeSet<(PartitionId, MemberName)>,
}

impl<'a> LeaderBalancer<'a> {
    pub(super) fn new(
        sidecar: &'a LocalSidecar,
        host: &'a ReplicaHost,
        network: &'a PeerNetwork,
        cluster_view: &'a ClusterView,
        diagnosis: &'a Diagnosis,
    ) -> Self {
        let due_ms = sidecar.env.clock.monotonic_ms() + limits::LEADER_BALANCE_INTERVAL_MS;
        Self { sidecar, host, network, cluster_view, diagnosis, due_ms, unfit: BTreeSet::new() }
    }

    /// Transfers leaderships if another member leads too few.
    pub(super) async fn step(&mut self) {
        let now_ms = self.sidecar.env.clock.monotonic_ms();
        let Ok(view) = self.cluster_view.view() else { return };
        if now_ms < self.due_ms && !rarely(Point::EarlyTimer) {
            if view.registry.has_rules() {
                self.spread_idle(&view.registry).await;
            }
            return;
        }

        let (own, leaders) = (self.sidecar.name(), known_leaders(self.cluster_view));
        // A new leader gives every session a full timeout, which would delay the successors of a failed pod.
        let is_fit =
            |id: &PartitionId, member: &MemberName| self.is_fit(id, member) && !has_silent_session(self.host, id);
        let Some((id, to)) = placement::next_leadership_transfer(&view.registry, &leaders, own, &is_fit) else {
            self.unfit.clear();
            self.due_ms = now_ms + limits::LEADER_BALANCE_INTERVAL_MS;
            return;
        };
        let Some(local) = self.host.partitions.get(&id).filter(Partition::is_leading) else { return };
        self.due_ms = now_ms + limits::LEADER_TRANSFER_PAUSE_MS;
        self.transfer(&local, &to).await;
    }

    /// Transfers a large surplus of partitions without sessions. One member tends to win the first election of every tenant.
    async fn spread_idle(&mut self, registry: &ClusterRegistry) {
        let (own, clock) = (self.sidecar.name(), &self.sidecar.env.clock);
        let is_idle = |local: &Partition| local.is_leading() && local.with_machine(|it| it.session_count() == 0);
        let idle = |id: &PartitionId| self.host.partitions.get(id).filter(is_idle);
        let mut leaders = known_leaders(self.cluster_view);

        // The other duties wait meanwhile.
        let until_ms = clock.monotonic_ms() + limits::REGISTRY_POLL_MS;
        while clock.monotonic_ms() < until_ms {
            let targets = leading_far_fewer(registry.members.keys(), leaders.values(), own);
            if targets.is_empty() {
                return;
            }

            let is_fit = |id: &PartitionId, member: &MemberName| {
                targets.contains(member) && self.is_fit(id, member) && idle(id).is_some()
            };
            let Some((id, to)) = placement::next_leadership_transfer(registry, &leaders, own, &is_fit) else { return };
            let Some(local) = idle(&id) else { return };
            if !self.transfer(&local, &to).await {
                return;
            }
            leaders.insert(id, to);
        }
    }

    fn is_fit(&self, id: &PartitionId, member: &MemberName) -> bool {
        self.network.peer_monitor.can_lead(member)
            && !self.diagnosis.slowness().is_quarantined(member)
            && !self.unfit.contains(&(id.clone(), member.clone()))
    }

    /// Returns whether the leadership has moved.
    async fn transfer(&mut self, local: &Partition, to: &MemberName) -> bool {
        let (id, has_moved) = (local.id(), local.transfer_leadership_to(to).await);
        if has_moved {
            tracing::info!(partition = %id, %to, "leadership transferred to balance the members");
        } else {
            tracing::debug!(partition = %id, %to, "leadership transfer skipped, the target lags or lacks free space");
            self.unfit.insert((id.clone(), to.clone()));
        }
        has_moved
    }
}

/// Transfers all leaderships of this member whenever it is much slower than others. The periodic duties cannot do this,
/// because they may wait for the slow part.
pub(crate) async fn transfer_while_slow(
    sidecar: Arc<LocalSidecar>,
    host: Arc<ReplicaHost>,
    network: Arc<PeerNetwork>,
    cluster_view: ClusterView,
    diagnosis: Arc<Diagnosis>,
) {
    let mut attempts = 0;
    loop {
        sidecar.ticker.next_multiple(Duration::from_millis(limits::REGISTRY_POLL_MS)).await;
        let transfers = transfers_to_faster(&sidecar, &host, &network, &cluster_view, &diagnosis, attempts);
        if transfers.is_empty() {
            continue;
        }

        let transfers = transfers.into_iter().map(|(local, to)| async move {
            if local.transfer_leadership_to(&to).await {
                tracing::info!(partition = %local.id(), %to, "leadership transferred because this member is slow");
            }
        });
        futures_util::future::join_all(transfers).await;
        attempts += 1;
        tokio::time::sleep(Duration::from_millis(limits::LEADER_TRANSFER_PAUSE_MS)).await;
    }
}

/// Returns a much faster member for each partition that this member leads. Partitions and attempts take them in turn.
fn transfers_to_faster(
    sidecar: &LocalSidecar,
    host: &ReplicaHost,
    network: &PeerNetwork,
    cluster_view: &ClusterView,
    diagnosis: &Diagnosis,
    attempts: usize,
) -> Vec<(Partition, MemberName)> {
    let successors = diagnosis.slowness().successors(sidecar.name());
    let Some(view) = cluster_view.view().ok().filter(|_| !successors.is_empty()) else { return Vec::new() };

    // A management group in memory has an election of its own.
    let is_movable = |id: &PartitionId| !(id.group.is_system() && voters::is_in_memory(sidecar, cluster_view));
    let led = host.partitions.all().into_iter().filter(|(id, local)| local.is_leading() && is_movable(id));
    let transfers = led.zip(attempts..).filter_map(|((id, local), turn)| {
        let (_, partition) = view.registry.partition(&id)?;
        let hosts = partition.replicas.iter().map(|(name, _)| name);
        let targets: Vec<_> =
            hosts.filter(|name| successors.contains(name) && network.peer_monitor.can_lead(name)).collect();
        Some((local, targets[turn.checked_rem(targets.len())?].clone()))
    });
    transfers.collect()
}

fn has_silent_session(host: &ReplicaHost, id: &PartitionId) -> bool {
    let replica = host.session_trackers.get(id).zip(host.partitions.get(id));
    replica.is_some_and(|(tracker, local)| tracker.has_silent_session(&local))
}

fn known_leaders(cluster_view: &ClusterView) -> BTreeMap<PartitionId, MemberName> {
    cluster_view.leaders().into_iter().map(|(id, leading)| (id, leading.member)).collect()
}

/// Returns the members that lead at least [`limits::IDLE_LEADER_SURPLUS_MIN`] fewer partitions than `own`.
fn leading_far_fewer<'a, 'b>(
    members: impl Iterator<Item = &'a MemberName>,
    leaders: impl Iterator<Item = &'b MemberName>,
    own: &MemberName,
) -> BTreeSet<&'a MemberName> {
    let mut counts = BTreeMap::<_, usize>::new();
    leaders.for_each(|leader| *counts.entry(leader).or_default() += 1);

    let count = |member: &MemberName| counts.get(member).copied().unwrap_or_default();
    members.filter(|member| count(member) + limits::IDLE_LEADER_SURPLUS_MIN <= count(own)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_partitions_go_only_to_members_that_lead_far_fewer() {
        let members = ["busy", "one", "none"].map(MemberName::from);
        let [busy, one, none] = &members;
        let targets = |led_by_busy, own| {
            leading_far_fewer(members.iter(), std::iter::repeat_n(busy, led_by_busy).chain([one]), own)
        };

        let surplus = limits::IDLE_LEADER_SURPLUS_MIN;
        assert_eq!(targets(surplus - 1, busy), BTreeSet::new());
        assert_eq!(targets(surplus, busy), BTreeSet::from([none]));
        assert_eq!(targets(surplus + 1, busy), BTreeSet::from([one, none]));
        assert_eq!(targets(surplus + 1, one), BTreeSet::new());
    }
}
