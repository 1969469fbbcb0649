//! This sidecar's cached view of the cluster: the registry, and the leader of each partition.
//!
//! A member with a replica of the management group updates the view from that replica. Every other sidecar has it
//! from its peers, so it finds and uses partition groups that it does not host (S91). The view is only a hint: the partition's
//! leader decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coterie_core::registry::ClusterRegistry;
use coterie_core::timeline::Timeline;
use coterie_core::{ErrorCode, MemberName, PartitionGroupName, PartitionId, Rejection, Revision, version};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::base::leader_epoch::LeaderEpoch;
use crate::base::limits;
use crate::base::lineage::Lineage;

/// How many sidecars an error names.
const NAMED_SIDECARS_MAX: usize = 10;

/// The registry at one revision.
#[derive(Clone, Debug, Default)]
pub struct RegistryView {
    /// The registry.
    pub registry: ClusterRegistry,
    /// Its revision in the management group.
    pub revision: Revision,
    /// The cluster's ID.
    pub cluster_id: u128,
    /// The management group's active machine version.
    pub machine_version: u32,
    /// The leader epoch, if the management group is in memory.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Whether this is a client sidecar's view. It has only the primitives of
    /// [`coterie_core::registry::PrimitiveRegistry::for_clients`], and other names do not advance its revision.
    pub is_partial: bool,
}

impl RegistryView {
    /// Returns a value that changes when the registry may have lost records that nobody deleted.
    pub(crate) fn history(&self) -> (u64, Timeline) {
        (self.registry.unknown_generations, Timeline::of(self.revision))
    }

    /// Returns whether the machine version has risen far enough to serve applications.
    pub fn is_serving(&self) -> bool {
        self.machine_version >= version::OLDEST_SERVED
    }

    /// Checks that the cluster [is serving](Self::is_serving).
    ///
    /// # Errors
    /// `no_quorum`, with the sidecars that the raise may be waiting for.
    pub(crate) fn check_serving(&self) -> Result<(), Rejection> {
        if self.is_serving() {
            return Ok(());
        }

        let older = self.registry.sidecars().filter(|sidecar| sidecar.machine_version < version::OLDEST_SERVED);
        let names: Vec<_> = older.take(NAMED_SIDECARS_MAX).map(|sidecar| sidecar.name.as_str()).collect();
        let cause = match names.is_empty() {
            true => "it rises once all voters have registered".to_owned(),
            false => format!("start {} with this release, and unset COTERIE_MAX_MACHINE_VERSION", names.join(", ")),
        };
        let message = format!(
            "the machine version is {}, and applications need {}: {cause}; nothing was applied",
            self.machine_version,
            version::OLDEST_SERVED
        );
        Err(Rejection::new(ErrorCode::NoQuorum, message))
    }

    /// Returns whether the cluster has no partition group, and was never restored.
    pub(crate) fn is_new(&self) -> bool {
        self.registry.partition_groups.is_empty() && Timeline::of(self.revision) == Timeline::default()
    }

    /// Returns the generation of a partition, or `None` if it does not exist.
    pub fn generation(&self, partition: &PartitionId) -> Option<u64> {
        self.registry.partition(partition).map(|(group, partition)| group.generation_of(partition))
    }
}

/// A leader and its Raft term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLeader {
    /// The leader.
    pub member: MemberName,
    /// The term, or the epoch of an in-memory partition.
    pub term: u64,
}

/// The last change of a partition's leader. Hints do not affect it.
struct Succession {
    leader: PartitionLeader,
    predecessor: Option<MemberName>,
    at: Instant,
}

/// The cached registry and partition leaders. Cheap to clone.
#[derive(Clone, Default)]
pub struct ClusterView {
    view: Arc<watch::Sender<Option<Arc<RegistryView>>>>,
    leaders: Arc<watch::Sender<BTreeMap<PartitionId, PartitionLeader>>>,
    successions: Arc<Mutex<BTreeMap<PartitionId, Succession>>>,
    reported_down: Arc<Mutex<BTreeSet<MemberName>>>,
    /// For each member, the partitions in which it was named as leader after its connection ended.
    disconnected: Arc<Mutex<BTreeMap<MemberName, BTreeSet<PartitionId>>>>,
}

impl ClusterView {
    /// Returns the newest registry, or `waiting_for_management_group` until one is known (D22).
    pub fn view(&self) -> Result<Arc<RegistryView>, Rejection> {
        self.view.borrow().clone().ok_or_else(|| {
            Rejection::new(
                ErrorCode::WaitingForManagementGroup,
                "waiting for the management group: no member that has it has answered yet",
            )
        })
    }

    /// Waits for a registry that meets a condition, and returns it.
    pub async fn wait_for(&self, condition: impl Fn(&RegistryView) -> bool) -> Arc<RegistryView> {
        let mut views = self.view.subscribe();
        let view = views.wait_for(|view| view.as_deref().is_some_and(&condition)).await;
        view.ok().and_then(|view| view.clone()).expect("the sender lives as long as this, and there is a view")
    }

    /// Waits until the registry records this run of a member.
    pub async fn wait_for_run(&self, member: &MemberName, run: u64) {
        let is_recorded = |view: &RegistryView| view.registry.sidecar(member).is_some_and(|record| record.run == run);
        self.wait_for(is_recorded).await;
    }

    /// Subscribes to the registry.
    pub fn subscribe(&self) -> watch::Receiver<Option<Arc<RegistryView>>> {
        self.view.subscribe()
    }

    /// Stores a newer registry, and takes the primaries of in-memory partitions from it. Ignores an older one.
    pub fn update(&self, view: RegistryView) {
        if let Some(before) = self.view.borrow().clone() {
            if view.revision < before.revision {
                return;
            }
            // A re-created partition counts its terms from the start. The management group is never re-created.
            let is_same = |id: &PartitionId| id.group.is_system() || before.generation(id) == view.generation(id);
            self.successions().retain(|id, _| is_same(id));
            self.leaders.send_if_modified(|leaders| {
                let count = leaders.len();
                leaders.retain(|id, _| is_same(id));
                leaders.len() != count
            });
        }
        for (partition, leading) in primaries(&view.registry) {
            self.record_leader(&partition, leading);
        }
        self.view.send_if_modified(|present| {
            let newer = present.as_ref().is_none_or(|present| {
                (view.revision, view.is_partial) > (present.revision, present.is_partial)
                    || view.leader_epoch != present.leader_epoch
            });
            if newer {
                *present = Some(Arc::new(view));
            }
            newer
        });
    }

    /// Records a partition's leader, unless a later term is known.
    pub fn record_leader(&self, partition: &PartitionId, leading: PartitionLeader) {
        self.record_named(partition, &leading.member);
        self.leaders.send_if_modified(|leaders| {
            let present = leaders.get(partition);
            let is_changed = present.is_none_or(|present| leading.term >= present.term && leading != *present);
            if is_changed {
                self.record_succession(partition, &leading);
                leaders.insert(partition.clone(), leading);
            }
            is_changed
        });
    }

    /// Returns whether a member has just lost a partition's leadership. Peers that have not learned this still name it,
    /// even its successor, and a request to a dead member waits for [`limits::ATTEMPT_MS_MAX`].
    pub fn is_just_deposed(&self, partition: &PartitionId, member: &MemberName) -> bool {
        self.has_just_succeeded(partition, |last| last.predecessor.as_ref() == Some(member))
    }

    /// Returns whether the partition's leader has just changed in a way that meets a condition.
    fn has_just_succeeded(&self, partition: &PartitionId, condition: impl FnOnce(&Succession) -> bool) -> bool {
        let is_recent = |last: &&Succession| last.at.elapsed() < Duration::from_millis(limits::DEPOSED_MS);
        self.successions().get(partition).filter(is_recent).is_some_and(condition)
    }

    fn record_succession(&self, partition: &PartitionId, leader: &PartitionLeader) {
        let mut successions = self.successions();
        let last = successions.get(partition).map(|last| &last.leader);
        if last.is_none_or(|last| last.term < leader.term) {
            let predecessor = last.map(|last| last.member.clone()).filter(|member| *member != leader.member);
            successions
                .insert(partition.clone(), Succession { leader: leader.clone(), predecessor, at: Instant::now() });
        }
    }

    fn successions(&self) -> MutexGuard<'_, BTreeMap<PartitionId, Succession>> {
        self.successions.lock().expect("no panic while the lock is held")
    }

    /// Records a hint about the leader, which carries no term.
    pub fn record_leader_hint(&self, partition: &PartitionId, member: &MemberName) {
        if self.is_just_deposed(partition, member) {
            return;
        }
        self.record_named(partition, member);
        self.leaders.send_if_modified(|leaders| {
            let term = leaders.get(partition).map_or(0, |present| present.term);
            let leading = PartitionLeader { member: member.clone(), term };
            leaders.insert(partition.clone(), leading.clone()) != Some(leading)
        });
    }

    /// Forgets the leader of a partition, if it is still this member. A new leader is kept: it serves nothing until its
    /// predecessor's lease has ended, and without it requests would try the predecessor, which may be dead.
    pub fn forget_leader(&self, partition: &PartitionId, member: &MemberName) {
        if self.has_just_succeeded(partition, |last| last.predecessor.is_some() && last.leader.member == *member) {
            return;
        }
        self.leaders.send_if_modified(|leaders| {
            let matches = leaders.get(partition).is_some_and(|present| present.member == *member);
            if matches {
                leaders.remove(partition);
            }
            matches
        });
    }

    /// Returns a partition's leader, if it is known.
    pub fn leader(&self, partition: &PartitionId) -> Option<PartitionLeader> {
        self.leaders.borrow().get(partition).cloned()
    }

    /// Waits until a leader of a later term than `known` is recorded. Hints do not end the wait, because two members
    /// may name each other.
    pub async fn leader_after(&self, partition: &PartitionId, known: Option<&PartitionLeader>) {
        let term = known.map(|known| known.term);
        let is_another = |leaders: &BTreeMap<PartitionId, PartitionLeader>| {
            leaders.get(partition).is_some_and(|leading| Some(leading.term) > term)
        };
        // The sender lives as long as `self`.
        let _ = self.leaders.subscribe().wait_for(is_another).await;
    }

    /// Subscribes to the known leaders.
    pub fn subscribe_to_leaders(&self) -> watch::Receiver<BTreeMap<PartitionId, PartitionLeader>> {
        self.leaders.subscribe()
    }

    /// Waits until a partition has a known leader that meets `condition`, and returns it.
    pub async fn wait_for_leader(
        &self,
        partition: &PartitionId,
        condition: impl Fn(&MemberName) -> bool,
    ) -> MemberName {
        let mut leaders = self.leaders.subscribe();
        let found =
            leaders.wait_for(|leaders| leaders.get(partition).is_some_and(|leading| condition(&leading.member)));
        found.await.expect("the sender lives as long as `self`")[partition].member.clone()
    }

    /// Returns all known leaders.
    pub fn leaders(&self) -> BTreeMap<PartitionId, PartitionLeader> {
        self.leaders.borrow().clone()
    }

    /// Returns the generation of a partition, or `None` if it is unknown or does not exist.
    pub fn generation(&self, partition: &PartitionId) -> Option<u64> {
        self.view.borrow().as_ref()?.generation(partition)
    }

    /// Returns the generation in which a partition group was created, or `None` if it is unknown or does not exist.
    pub fn group_generation(&self, group: &PartitionGroupName) -> Option<u64> {
        Some(self.view.borrow().as_ref()?.registry.partition_groups.get(group)?.generation)
    }

    /// Returns the lineage of one generation of a partition. It includes the leader epoch, because two forks of an
    /// in-memory management group can continue the same generation.
    pub fn lineage(&self, partition: &PartitionId, generation: u64) -> Lineage {
        let view = self.view.borrow();
        let epoch_id = view.as_ref().and_then(|view| view.leader_epoch).map_or(0, |epoch| epoch.id);
        let cluster_id = view.as_ref().map_or(0, |view| view.cluster_id);
        Lineage::new(cluster_id ^ u128::from(epoch_id), partition, generation)
    }

    /// Notes which members the topology reports as down. A client sidecar does not try them, which its whole fleet would.
    pub(crate) fn set_reported_down(&self, down: BTreeSet<MemberName>) {
        *self.reported_down() = down;
    }

    fn reported_down(&self) -> MutexGuard<'_, BTreeSet<MemberName>> {
        self.reported_down.lock().expect("no panic while the lock is held")
    }

    /// Notes that a client sidecar of a fleet has lost its connection to a member. The member may have restarted, and a call
    /// would then wait behind the handshakes of the whole fleet. So it is called only once another member names it as leader.
    pub(crate) fn record_disconnected(&self, member: &MemberName) {
        self.disconnected().insert(member.clone(), BTreeSet::new());
    }

    fn record_named(&self, partition: &PartitionId, leader: &MemberName) {
        if let Some(named) = self.disconnected().get_mut(leader) {
            named.insert(partition.clone());
        }
    }

    pub(crate) fn record_connected(&self, member: &MemberName) {
        self.disconnected().remove(member);
    }

    fn disconnected(&self) -> MutexGuard<'_, BTreeMap<MemberName, BTreeSet<PartitionId>>> {
        self.disconnected.lock().expect("no panic while the lock is held")
    }

    /// Returns the members that host a replica of a partition and are worth a try, or none if it is unknown.
    pub fn replicas(&self, partition: &PartitionId) -> Vec<MemberName> {
        self.replicas_and_avoided(partition).0
    }

    /// Sets apart the replicas that are reported as down or are disconnected, as far as a majority remains. Only a majority
    /// is sure to know the leader, and a reporter that misses half of the replicas may be cut off itself.
    fn replicas_and_avoided(&self, id: &PartitionId) -> (Vec<MemberName>, Vec<MemberName>) {
        let Some(view) = self.view.borrow().clone() else { return Default::default() };
        let Some((_, partition)) = view.registry.partition(id) else { return Default::default() };
        let all = partition.replicas.iter().map(|(member, _)| member.clone());
        let majority = |is_tried: &dyn Fn(&MemberName) -> bool| {
            let (tried, avoided): (Vec<_>, Vec<_>) = all.clone().partition(is_tried);
            (tried.len() > avoided.len()).then_some((tried, avoided))
        };

        let is_up = |member: &MemberName| !self.reported_down().contains(member);
        let may_dial = |member: &MemberName| self.disconnected().get(member).is_none_or(|named| named.contains(id));
        majority(&|member| is_up(member) && may_dial(member))
            .or_else(|| majority(&is_up))
            .unwrap_or_else(|| (all.collect(), Vec::new()))
    }

    fn avoids(&self, partition: &PartitionId, member: &MemberName) -> bool {
        let is_suspect = self.reported_down().contains(member) || self.disconnected().contains_key(member);
        is_suspect && self.replicas_and_avoided(partition).1.contains(member)
    }

    /// Picks the member for this attempt: the known leader on even rounds, otherwise the replicas in turn. Without
    /// known replicas, as for the management group at the start, it picks this member.
    pub fn candidate(&self, partition: &PartitionId, own: &MemberName, round: usize) -> MemberName {
        if round.is_multiple_of(2)
            && let Some(leading) = self.leader(partition)
            && !self.avoids(partition, &leading.member)
        {
            return leading.member;
        }
        let mut replicas = self.replicas(partition);
        replicas.retain(|member| !self.is_just_deposed(partition, member));
        if replicas.is_empty() {
            return own.clone();
        }
        replicas[(round / 2) % replicas.len()].clone()
    }
}

fn primaries(registry: &ClusterRegistry) -> impl Iterator<Item = (PartitionId, PartitionLeader)> {
    let runs: BTreeMap<u64, &MemberName> = registry.members.values().map(|record| (record.run, &record.name)).collect();
    registry.partitions().filter_map(move |(id, _, partition)| {
        let recorded = partition.configuration.as_ref()?;
        let member = (*runs.get(&recorded.primary.0)?).clone();
        Some((id, PartitionLeader { member, term: recorded.epoch }))
    })
}

#[cfg(test)]
mod tests {
    use coterie_core::primary_backup::Configuration;
    use coterie_core::registry::{MemberKind, MemberRecord, PartitionGroupRecord, PartitionRecord, Protocol};
    use coterie_core::{NodeId, Run};

    use super::*;

    /// Returns a view with one partition on `a`, `b` and `c` whose leader is `b`, and that partition.
    fn three_replicas() -> (ClusterView, PartitionId) {
        let (cluster_view, partition, _) = in_memory();
        let mut view = RegistryView { revision: Revision(6), ..(*cluster_view.view().expect("it is set")).clone() };
        let group = view.registry.partition_groups.get_mut(&partition.group).expect("it is set");
        group.partitions[0].replicas.push(("c".into(), NodeId(3)));
        cluster_view.update(view);
        (cluster_view, partition)
    }

    #[test]
    fn a_disconnected_member_is_avoided_unless_it_is_named_as_leader_or_needed_for_a_majority() {
        let (cluster_view, partition) = three_replicas();
        let tried = || [0, 1, 3, 5].map(|round| cluster_view.candidate(&partition, &"own".into(), round).0);
        cluster_view.record_disconnected(&"b".into());
        assert_eq!(tried(), ["a", "a", "c", "a"]);
        assert!(cluster_view.leader(&partition).is_some(), "the status reports no lost quorum");

        cluster_view.record_disconnected(&"c".into());
        assert_eq!(tried(), ["b", "a", "b", "c"]);

        cluster_view.record_leader_hint(&partition, &"b".into());
        assert_eq!(tried(), ["b", "a", "b", "a"]);

        cluster_view.record_connected(&"c".into());
        assert_eq!(tried(), ["b", "a", "b", "c"]);
    }

    #[test]
    fn a_member_that_is_reported_as_down_is_avoided_unless_the_reporter_is_in_the_minority() {
        let (cluster_view, partition) = three_replicas();

        let tried = |down: &[&str]| {
            cluster_view.set_reported_down(down.iter().map(|member| (*member).into()).collect());
            BTreeSet::from_iter((0..6).map(|round| cluster_view.candidate(&partition, &"own".into(), round).0))
        };
        assert_eq!(Vec::from_iter(tried(&["b"])), ["a", "c"]);
        assert_eq!(Vec::from_iter(tried(&["a", "b"])), ["a", "b", "c"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_leader_wakes_a_waiter_and_a_hint_does_not() {
        let cluster_view = ClusterView::default();
        let partition = PartitionId { group: "data".into(), index: 1 };
        let leading = |member: &str, term| PartitionLeader { member: member.into(), term };
        let wakes = async |known: Option<&PartitionLeader>| {
            let wakes = cluster_view.leader_after(&partition, known);
            tokio::time::timeout(Duration::from_secs(1), wakes).await.is_ok()
        };
        assert!(!wakes(None).await, "nobody is known");
        cluster_view.record_leader(&partition, leading("a", 1));
        assert!(wakes(None).await);
        let known = cluster_view.leader(&partition);
        assert_eq!(known, Some(leading("a", 1)));
        cluster_view.record_leader_hint(&partition, &"b".into());
        assert_eq!(cluster_view.leader(&partition), Some(leading("b", 1)));
        assert!(!wakes(known.as_ref()).await, "two that name each other wake nobody");
        let later = async {
            tokio::task::yield_now().await;
            cluster_view.record_leader(&partition, leading("c", 2));
        };
        let (woken, ()) = tokio::join!(wakes(known.as_ref()), later);
        assert!(woken);
        cluster_view.record_leader(&partition, leading("a", 1));
        assert_eq!(cluster_view.leader(&partition), Some(leading("c", 2)), "an earlier one changes nothing");
    }

    /// Returns a view with one in-memory partition on `a` and `b` whose primary is `b`, that partition, and its epoch.
    fn in_memory() -> (ClusterView, PartitionId, u64) {
        let member = |name: &str, run| MemberRecord {
            name: name.into(),
            kind: MemberKind::Persistent,
            address: String::new(),
            zone: String::new(),
            node: NodeId(run),
            start_counter: 1,
            run,
            machine_version: 1,
            version: String::new(),
            lost_data_dirs: Vec::new(),
            is_retired: false,
            is_dedicated: false,
        };
        let members = [("a", 1), ("b", 2)].map(|(name, run)| (name.into(), member(name, run))).into();
        let mut known = ClusterRegistry { members, ..ClusterRegistry::default() };
        let recorded = Configuration::initial(0, Run(2), [Run(1), Run(2)]);
        let epoch = recorded.epoch;
        let partition = PartitionRecord {
            configuration: Some(recorded),
            ..PartitionRecord::new(vec![("a".into(), NodeId(1)), ("b".into(), NodeId(2))])
        };
        let (protocol, partitions) = (Protocol::PrimaryBackup, vec![partition]);
        let group = PartitionGroupRecord {
            name: "data".into(),
            protocol,
            partitions,
            replicas: 2,
            members: Vec::new(),
            is_asynchronous: false,
            extra_sets: Vec::new(),
            min_in_sync: 1,
            generation: 0,
        };
        known.partition_groups.insert(group.name.clone(), group);
        let cluster_view = ClusterView::default();
        cluster_view.update(RegistryView { registry: known, revision: Revision(5), ..RegistryView::default() });
        (cluster_view, PartitionId { group: "data".into(), index: 1 }, epoch)
    }

    #[test]
    fn s115_requests_go_to_the_primary_that_the_registry_records() {
        let (cluster_view, partition, epoch) = in_memory();
        assert_eq!(cluster_view.leader(&partition), Some(PartitionLeader { member: "b".into(), term: epoch }));
    }

    #[tokio::test(start_paused = true)]
    async fn a_deposed_leader_is_not_asked_until_the_other_members_can_know_its_successor() {
        let (cluster_view, partition, epoch) = in_memory();
        let asked = || [0, 1, 2, 3].map(|round| cluster_view.candidate(&partition, &"client".into(), round).0);
        cluster_view.forget_leader(&partition, &"b".into());
        cluster_view.record_leader(&partition, PartitionLeader { member: "a".into(), term: epoch + 1 });
        cluster_view.record_leader_hint(&partition, &"b".into());
        assert_eq!(asked(), ["a"; 4]);

        tokio::time::advance(Duration::from_millis(limits::DEPOSED_MS)).await;
        cluster_view.record_leader_hint(&partition, &"b".into());
        assert_eq!(asked(), ["b", "a", "b", "b"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_successor_that_does_not_serve_yet_is_not_forgotten() {
        let (cluster_view, partition, epoch) = in_memory();
        let successor = PartitionLeader { member: "a".into(), term: epoch + 1 };
        cluster_view.record_leader(&partition, successor.clone());
        cluster_view.forget_leader(&partition, &"a".into());
        tokio::time::advance(Duration::from_millis(limits::DEPOSED_MS)).await;
        assert_eq!(cluster_view.leader(&partition), Some(successor));

        cluster_view.forget_leader(&partition, &"a".into());
        assert_eq!(cluster_view.leader(&partition), None, "later it is forgotten like any other");
    }
}
