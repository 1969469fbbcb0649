//! Shards: grants, moves, balance, tokens and fences.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::capacity::WriteClass;
use crate::command::{Fence, FenceSource, ShardOp, ShardSelection, ShardView, ShardsView, WatchScope, shard_of};
use crate::limits::{FENCES_OF_MAP_MAX, REBALANCE_DELAY_MS_DEFAULT as DELAY_MS, SHARDS_MAX, SHARDS_OF_PARTITION_MAX};

mod failures;

const GROUP: &str = "workers";

/// A group with shards, and a watcher that checks each of its events.
struct Workers {
    partition: Partition,
    count: u32,
    watched: BTreeMap<u32, ShardView>,
    /// The grants of shards that had an owner before.
    moves: usize,
}

fn take(group: &str, member: MemberId, count: u32, max: Option<u32>) -> Command {
    op(group, GroupOp::Shards(ShardOp::Take { member, count, max, rebalance_delay_ms: None }))
}

fn release(member: MemberId, shards: &[ShardView]) -> Command {
    let shards = shards.iter().map(|view| (view.shard, view.token)).collect();
    op(GROUP, GroupOp::Shards(ShardOp::Release { member, shards }))
}

impl Workers {
    fn new(count: u32) -> Self {
        Self { partition: Partition::newest(), count, watched: BTreeMap::new(), moves: 0 }
    }

    fn balanced(count: u32, members: usize) -> (Self, Vec<MemberId>) {
        let mut workers = Self::new(count);
        let members = (0..members).map(|_| workers.start(None)).collect();
        workers.run_for(DELAY_MS);
        (Self { moves: 0, ..workers }, members)
    }

    fn send(&mut self, command: Command) -> Vec<Event> {
        let Applied { outcome, mut events } = self.partition.send(command.clone());
        outcome.unwrap();
        events.retain(|event| matches!(event.kind, EventKind::Shards(_)));
        assert!(events.len() <= 1, "a command has one event");

        let Some(EventKind::Shards(event)) = events.first().map(|event| &event.kind) else { return events };
        let members = self.members();
        for change in &event.changes {
            let (before, after) = (self.watched.insert(change.shard.shard, change.shard), change.shard);
            let before = before.unwrap_or_default();
            assert_eq!(change.former, before.owner);
            if (before.owner, before.token) == (after.owner, after.token) {
                assert!(before.release.is_none(), "a request to release stays as it is");
                continue;
            }

            let is_released = matches!(&command, Command::Group { op: GroupOp::Shards(ShardOp::Release { shards, .. }), .. }
                if shards.contains(&(before.shard, before.token)));
            let is_given_up = matches!(&command, Command::Group { op: GroupOp::Shards(ShardOp::GiveUp { shards, .. }), .. }
                if shards.iter().any(|failed| (failed.shard, failed.token) == (before.shard, before.token)));
            assert!(
                is_released || is_given_up || before.owner.is_none_or(|owner| !members.contains(&owner)),
                "{before:?} was taken"
            );
            assert!(after.owner.is_none_or(|owner| members.contains(&owner) && after.token > before.token));
            self.moves += usize::from(after.owner.is_some() && before.token > Token(0));
        }
        assert!(self.watched.values().eq(&self.read(ShardSelection::All).shards), "the events add up to the view");
        events
    }

    fn read(&self, selection: ShardSelection) -> ShardsView {
        match self.partition.machine.query(&Query::Shards { group: GROUP.into(), selection }) {
            Ok(QueryResult::Shards(view)) => *view,
            other => panic!("{other:?} is not a view of shards"),
        }
    }

    fn members(&self) -> Vec<MemberId> {
        self.partition.view(GROUP).members.iter().map(|member| member.id).collect()
    }

    fn owned(&self, member: MemberId) -> Vec<ShardView> {
        self.read(ShardSelection::Member(member)).shards
    }

    fn requested(&self, member: MemberId) -> Vec<ShardView> {
        self.owned(member).into_iter().filter(|shard| shard.release.is_some()).collect()
    }

    /// Returns the number of each member's shards, in join order.
    fn loads(&self) -> Vec<usize> {
        self.members().into_iter().map(|member| self.owned(member).len()).collect()
    }

    fn start(&mut self, max: Option<u32>) -> MemberId {
        let session = self.partition.session(&format!("pod-{}", self.partition.revision));
        let member = self.partition.join(GROUP, session);
        self.limit(member, max);
        member
    }

    fn limit(&mut self, member: MemberId, max: Option<u32>) -> Vec<Event> {
        self.send(take(GROUP, member, self.count, max))
    }

    fn release_requested(&mut self, member: MemberId) -> Vec<Event> {
        self.send(release(member, &self.requested(member)))
    }

    fn stop(&mut self, members: &[MemberId]) {
        members.iter().for_each(|member| _ = self.limit(*member, Some(0)));
        for &member in members {
            self.release_requested(member);
            self.send(leave(GROUP, member));
        }
    }

    fn crash(&mut self, members: &[MemberId]) {
        let crashed = self.partition.view(GROUP).members.into_iter().filter(|member| members.contains(&member.id));
        self.send(Command::ExpireSessions(crashed.map(|member| member.session).collect()));
    }

    /// Lets time pass, and acts as the partition's leader.
    fn advance(&mut self, elapsed_ms: u64) {
        self.partition.now_ms += elapsed_ms;
        if self.is_due(self.partition.now_ms) {
            self.send(op(GROUP, GroupOp::Shards(ShardOp::Rebalance)));
        }
        assert!(!self.is_due(self.partition.now_ms));
    }

    fn is_due(&self, time_ms: u64) -> bool {
        self.partition.machine.rebalances_due(time_ms).next().is_some()
    }

    /// Like [`Workers::advance`], with owners that release when they are asked.
    fn run_for(&mut self, elapsed_ms: u64) {
        self.advance(elapsed_ms);
        let moves_max = self.moves + 3 * self.count as usize;
        while let Some(owner) = self.watched.values().find_map(|shard| shard.release.and(shard.owner)) {
            self.release_requested(owner);
            assert!(self.moves <= moves_max, "the moves do not end");
        }
    }
}

#[test]
fn a_key_belongs_to_the_shard_of_its_crc_32() {
    const CHECK_VALUE: u32 = 0xcbf4_3926;
    assert_eq!(shard_of("123456789", u32::MAX), CHECK_VALUE);

    let (workers, _) = Workers::balanced(1_000, 3);
    let view = workers.read(ShardSelection::Key("123456789".to_owned()));
    assert_eq!(view.shards, [workers.watched[&(CHECK_VALUE % 1_000)]]);
    assert_eq!(Vec::from_iter(view.member(view.shards[0].owner.unwrap()).cloned()), view.members);
}

#[test]
fn after_a_restart_only_the_shards_of_that_member_move_again() {
    for (count, restarted, crashes) in (37..44).flat_map(|count| (0..8).map(move |it| (count, it / 2, it % 2 == 0))) {
        let (mut workers, mut members) = Workers::balanced(count, 4);
        let restarted = members.remove(restarted);
        let kept: Vec<_> = members.iter().flat_map(|member| workers.owned(*member)).collect();

        if crashes {
            workers.crash(&[restarted])
        } else {
            workers.stop(&[restarted])
        }
        let new = workers.start(None);
        workers.run_for(DELAY_MS);

        assert_eq!(workers.owned(new).len(), count as usize / 4);
        assert!(
            kept.iter().all(|shard| workers.watched[&shard.shard] == *shard),
            "{count} shards, without {restarted}"
        );
    }
}

#[test]
fn a_new_member_gets_shards_after_the_delay_and_after_their_release() {
    let mut workers = Workers::new(10);
    let [first, _] = [(); 2].map(|()| workers.start(None));
    workers.advance(DELAY_MS - 1);
    assert_eq!(workers.requested(first), []);

    workers.advance(1);
    assert_eq!((workers.loads(), workers.requested(first).len()), (vec![10, 0], 5));
    workers.release_requested(first);
    assert_eq!(workers.loads(), [5, 5]);
}

#[test]
fn members_that_start_one_by_one_get_only_the_shards_that_they_keep() {
    let mut workers = Workers::new(1_005);
    for _ in 0..10 {
        workers.start(None);
        workers.run_for(1_000);
    }
    (0..DELAY_MS / 1_000).for_each(|_| workers.run_for(1_000));

    assert!(workers.loads().iter().all(|load| (100..=101).contains(load)), "{:?}", workers.loads());
    assert_eq!(workers.moves, 1_005 - 101);
}

#[test]
fn a_crash_looping_member_gets_no_shards_and_keeps_nobody_else_waiting() {
    let mut workers = Workers::new(3);
    (0..3).for_each(|_| _ = workers.start(None));
    let mut looping = workers.start(None);
    for _ in 0..8 {
        workers.run_for(DELAY_MS / 2);
        let restarted = workers.start(None);
        workers.crash(&[std::mem::replace(&mut looping, restarted)]);
    }
    assert_eq!((workers.loads(), workers.moves), (vec![1, 1, 1, 0], 2));
}

/// Replaces ten pods, in a rollout that takes longer than the delay. Each step starts and then stops so many.
fn moves_in_rollout(steps: &[(usize, usize)]) -> usize {
    let (mut workers, mut old) = Workers::balanced(1_000, 10);
    for &(starts, stops) in steps {
        (0..starts).for_each(|_| _ = workers.start(None));
        workers.run_for(DELAY_MS / 3);
        workers.stop(&old.split_off(old.len() - stops));
        workers.run_for(DELAY_MS / 3);
    }

    workers.run_for(DELAY_MS);
    assert_eq!((old.len(), workers.loads()), (0, vec![100; 10]));
    workers.moves
}

#[test]
fn a_rollout_that_starts_pods_first_moves_each_shard_once() {
    assert_eq!(moves_in_rollout(&[(1, 1); 10]), 1_000);
    assert_eq!(moves_in_rollout(&[(3, 3), (3, 3), (3, 3), (1, 1)]), 1_000);
}

#[test]
fn each_unavailable_pod_of_a_rollout_costs_at_most_twice_its_share() {
    assert_eq!(moves_in_rollout(&[&[(0, 1)][..], &[(1, 1); 9], &[(1, 0)]].concat()), 1_200);
    // A Deployment's defaults allow two unavailable pods and three extra ones. Pods start together, or one by one.
    assert_eq!(moves_in_rollout(&[(0, 2), (5, 5), (5, 3)]), 1_325);
    assert_eq!(moves_in_rollout(&[&[(0, 2)][..], &[(1, 1); 8], &[(2, 0)]].concat()), 1_400);
}

#[test]
fn a_balanced_group_has_no_timer_even_with_a_new_member() {
    let (mut workers, members) = Workers::balanced(10, 2);
    workers.start(None);
    assert!(workers.is_due(u64::MAX));
    workers.stop(&members[..1]);
    assert!(!workers.is_due(u64::MAX));
}

#[test]
fn the_command_that_removes_owners_grants_their_shards_to_those_that_stay() {
    let (mut workers, members) = Workers::balanced(20, 5);
    workers.limit(members[2], Some(0));
    workers.crash(&members[..2]);
    assert_eq!((workers.loads(), workers.moves), (vec![4, 8, 8], 8));

    workers.send(leave(GROUP, members[2]));
    assert_eq!(workers.loads(), [10, 10]);
}

#[test]
fn a_hung_owner_delays_only_its_own_shards() {
    let (mut workers, members) = Workers::balanced(12, 2);
    workers.start(None);
    workers.advance(DELAY_MS);
    workers.release_requested(members[1]);
    assert_eq!(workers.loads(), [6, 4, 2]);
}

#[test]
fn a_late_or_foreign_release_frees_nothing() {
    let (mut workers, members) = Workers::balanced(2, 2);
    let owned = workers.owned(members[0]);
    assert_eq!(workers.send(release(members[1], &owned)), []);

    workers.send(release(members[0], &owned));
    assert!(workers.owned(members[0])[0].token > owned[0].token);
    assert_eq!(workers.send(release(members[0], &[owned[0], ShardView { shard: u32::MAX, ..owned[0] }])), []);

    workers.send(op(GROUP, GroupOp::Delete));
    assert_eq!(workers.send(release(members[0], &owned)), []);
}

#[test]
fn an_evicted_leader_leaves_once_it_has_released_its_term_and_its_shards() {
    for releases_term_first in [true, false] {
        let (mut workers, members) = Workers::balanced(4, 2);
        workers.send(evict(GROUP, members[0]));
        workers.limit(members[0], None);

        let mut releases = [release(members[0], &workers.requested(members[0])), op(GROUP, GroupOp::Release(Term(1)))];
        releases.rotate_left(releases_term_first.into());
        for command in releases {
            assert_eq!(workers.members(), members);
            workers.send(command);
        }
        assert_eq!((workers.loads(), workers.moves), (vec![4], 2));
        workers.partition.assert_restorable();
    }
}

#[test]
fn a_stop_and_its_releases_are_accepted_once_on_a_full_volume() {
    let (mut workers, members) = Workers::balanced(4, 2);
    for command in [take(GROUP, members[0], 4, Some(0)), release(members[0], &workers.owned(members[0]))] {
        assert_eq!(WriteClass::classify(&command, &workers.partition.machine), WriteClass::Essential);
        workers.send(command.clone());
        assert_eq!(WriteClass::classify(&command, &workers.partition.machine), WriteClass::Coordination);
    }
}

#[test]
fn only_watchers_of_shards_are_sent_them_and_a_member_only_its_own() {
    let (mut workers, members) = Workers::balanced(6, 3);
    let request = workers.limit(members[0], Some(0)).remove(0);
    let others = [WatchScope::Whole, WatchScope::Election, WatchScope::Sidecar("pod-1".into())];
    assert!(!others.iter().chain([&WatchScope::ShardsOf(members[1])]).any(|scope| scope.may_include(&request)));
    assert!(WatchScope::Shards.may_include(&request) && WatchScope::ShardsOf(members[0]).may_include(&request));

    let grants = workers.release_requested(members[0]).remove(0);
    for (member, changes) in members.into_iter().zip([2, 1, 1]) {
        let narrowed = WatchScope::ShardsOf(member).narrow_event(grants.clone());
        assert!(matches!(narrowed.kind, EventKind::Shards(event) if event.changes.len() == changes));
    }
}

#[test]
fn watchers_of_shards_learn_the_new_metadata_of_an_owner() {
    let (mut workers, members) = Workers::balanced(4, 2);
    let metadata = metadata(&[("port", "8080")]);
    let set = GroupOp::SetMetadata { member: members[1], metadata: metadata.clone(), if_term: None };
    let EventKind::Shards(event) = workers.send(op(GROUP, set)).remove(0).kind else { panic!("not of shards") };
    assert_eq!((event.changes.len(), &*event.members[0].metadata, workers.moves), (2, &metadata, 0));
}

#[test]
fn the_count_is_fixed_even_while_the_group_has_no_members() {
    let (mut workers, members) = Workers::balanced(8, 1);
    let other = workers.partition.rejected(take(GROUP, members[0], 9, None));
    assert_eq!(other.code, ErrorCode::ExistsDifferently);
    assert!(other.message.starts_with("shards: is 9, and group `workers` has 8"), "{other}");
    for count in [0, SHARDS_MAX + 1] {
        let rejection = workers.partition.rejected(take(GROUP, members[0], count, None));
        assert_eq!(rejection.message, format!("shards: is {count}; choose 1 to 4096"));
    }

    workers.stop(&members);
    assert_eq!(workers.partition.machine.trim_due(0, 0), None);
    let status =
        ShardStatus { group: GROUP.into(), count: 8, unowned: 8, releasing: 0, backing_off: 0, failing: 0, takers: 0 };
    assert_eq!(Vec::from_iter(workers.partition.machine.shard_statuses()), [status]);
}

#[test]
fn a_partition_with_the_most_shards_accepts_more_after_a_deletion() {
    let mut partition = Partition::newest();
    let session = partition.session("pod");
    let add = |partition: &mut Partition, group: &str| {
        let member = partition.join(group, session);
        partition.send(take(group, member, SHARDS_MAX, Some(1))).outcome
    };
    for group in 0..SHARDS_OF_PARTITION_MAX / u64::from(SHARDS_MAX) {
        add(&mut partition, &group.to_string()).unwrap();
    }

    assert_limit_reached(&add(&mut partition, GROUP).unwrap_err(), SHARDS_OF_PARTITION_MAX);
    partition.ok(op("0", GroupOp::Delete));
    assert_eq!(add(&mut partition, GROUP), Ok(Reply::Done));
}

#[test]
fn tokens_rise_above_lost_ones_after_a_recovery_or_a_restore_and_after_a_deletion() {
    let (mut workers, members) = Workers::balanced(1, 1);
    let backup = workers.partition.machine.clone();
    (0..20).for_each(|_| _ = workers.send(release(members[0], &workers.owned(members[0]))));
    let last = workers.owned(members[0])[0].token;

    let after = |machine, command| {
        let mut partition = Partition::with(machine);
        partition.unwitnessed(None, command).unwrap();
        partition.machine
    };
    for machine in [
        after(workers.partition.machine, op(GROUP, GroupOp::Delete)),
        after(backup.clone(), Command::Recover(1)),
        restored_at(backup, TODAY_MS),
    ] {
        let mut workers = Workers { partition: Partition::with(machine), ..Workers::new(1) };
        let member = workers.start(None);
        assert!(workers.owned(member)[0].token > last);
        workers.partition.assert_restorable();
    }
}

fn fenced(source: FenceSource, token: u64, op: MapOp) -> Command {
    Command::FencedMap { name: "checkpoints".into(), fence: Fence { source, token }, op }
}

fn checkpoint(source: FenceSource, token: u64) -> Command {
    fenced(source, token, MapOp::Put { key: "key".into(), value: "value".into(), condition: Condition::Always })
}

fn shard(group: &str, shard: u32) -> FenceSource {
    FenceSource::of_shard("data".into(), &group.into(), shard)
}

#[test]
fn a_map_keeps_a_token_for_each_shard_apart_from_the_term_of_their_group() {
    let mut partition = Partition::newest();
    let leader = FenceSource { primitive: (&GroupName::from(GROUP)).into(), ..shard(GROUP, 0) };
    partition.ok(checkpoint(shard(GROUP, 0), 9));
    partition.ok(checkpoint(leader.clone(), 7));
    partition.ok(fenced(shard(GROUP, 1), 5, MapOp::Drop));
    partition.assert_restorable();

    for (source, token) in [(shard(GROUP, 0), 9), (leader, 7), (shard(GROUP, 1), 5)] {
        assert_eq!(partition.rejected(checkpoint(source.clone(), token - 1)).code, ErrorCode::StaleTerm);
        partition.ok(checkpoint(source, token));
    }
    partition.ok(map("checkpoints", MapOp::Drop));
    assert_eq!(partition.rejected(checkpoint(shard(GROUP, 0), 8)).code, ErrorCode::StaleTerm);
    partition.assert_restorable();
}

#[test]
fn a_map_that_does_not_exist_records_the_token_of_a_command_that_stores_nothing() {
    let failing_put = MapOp::Put { key: "k".into(), value: "v".into(), condition: Condition::At(Revision(1)) };
    let deletion = MapOp::Delete { key: "k".into(), condition: Condition::Always };
    let of = |primitive| FenceSource { primitive, ..shard(GROUP, 0) };
    for source in [shard(GROUP, 0), of((&GroupName::from(GROUP)).into()), of((&LockName::from("l")).into())] {
        for op in [MapOp::RecordFence, MapOp::Drop, deletion.clone(), failing_put.clone()] {
            let mut partition = Partition::newest();
            partition.send(fenced(source.clone(), 9, op.clone()));
            assert_eq!(partition.rejected(checkpoint(source.clone(), 8)).code, ErrorCode::StaleTerm);
            partition.assert_restorable();

            let mut earlier = Partition::new();
            earlier.ok(Command::RaiseVersion(version::FENCED_READS - 1));
            earlier.send(fenced(source.clone(), 9, op));
            earlier.ok(checkpoint(source.clone(), 8));
        }
    }
}

#[test]
fn all_shards_of_a_group_are_one_source_of_a_map() {
    let mut partition = Partition::newest();
    (0..FENCES_OF_MAP_MAX).for_each(|group| _ = partition.ok(checkpoint(shard(&group.to_string(), 0), 1)));
    (0..SHARDS_MAX).for_each(|index| _ = partition.ok(checkpoint(shard("0", index), 1)));

    assert_eq!(partition.rejected(checkpoint(shard("0", SHARDS_MAX), 1)).code, ErrorCode::InvalidArgument);
    assert_eq!(partition.rejected(checkpoint(shard(GROUP, 0), 1)).code, ErrorCode::LimitReached);
}

#[test]
fn an_earlier_machine_version_rejects_shards_and_their_fences() {
    let mut partition = Partition::new();
    partition.ok(Command::RaiseVersion(version::SHARDS - 1));
    for command in [take(GROUP, MemberId(1), 1, None), checkpoint(shard(GROUP, 0), 1)] {
        assert_eq!(partition.rejected(command).code, ErrorCode::NotInThisVersion);
    }
}

/// Returns the fewest moves that balance members with these loads and maxima.
fn fewest_moves(mut members: Vec<(usize, usize)>) -> usize {
    let mut moves = 0;
    loop {
        members.sort_unstable();
        let highest = members.last().map_or(0, |(load, _)| *load);
        let Some((load, _)) = members.iter_mut().find(|(load, max)| load < max && *load + 1 < highest) else {
            return moves;
        };
        *load += 1;
        members.last_mut().unwrap().0 -= 1;
        moves += 1;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_history_keeps_shards_owned_and_ends_in_balance_with_the_fewest_moves(
        count in 1..40_u32,
        steps in vec((0..12, any::<prop::sample::Index>(), proptest::option::of(0..12_u32)), 1..50),
    ) {
        let (mut workers, mut maxima, mut evicted) = (Workers::new(count), BTreeMap::new(), BTreeSet::new());
        workers.send(create(GROUP));
        for (kind, index, max) in steps {
            let members = workers.members();
            match (kind, members.get(index.index(members.len().max(1))).copied()) {
                (0..=2, _) | (_, None) => _ = maxima.insert(workers.start(max), max),
                (3 | 4, Some(member)) => {
                    workers.limit(member, max);
                    maxima.insert(member, max);
                }
                (5, Some(member)) => workers.crash(&[member]),
                (6, Some(member)) => {
                    workers.send(evict(GROUP, member));
                    evicted.insert(member);
                }
                (7, Some(member)) => _ = workers.release_requested(member),
                (8, Some(member)) => _ = workers.send(release(member, workers.owned(member).pop().as_slice())),
                _ => workers.advance(DELAY_MS / 2),
            }
            maxima.extend(evicted.iter().map(|member| (*member, Some(0))));

            let is_all_owned = workers.watched.values().all(|shard| shard.owner.is_some());
            for (member, load) in workers.members().into_iter().zip(workers.loads()) {
                let max = maxima[&member].unwrap_or(count) as usize;
                prop_assert!(is_all_owned || load >= max, "a shard is free while {member} has room");
                prop_assert!(load - workers.requested(member).len() <= max);
            }
            workers.partition.assert_restorable();
        }

        let moves_needed = |workers: &Workers| {
            let maxima = workers.members().into_iter().map(|member| maxima[&member].unwrap_or(count) as usize);
            fewest_moves(workers.loads().into_iter().zip(maxima).collect())
        };
        workers.run_for(0);
        let expected = workers.moves + moves_needed(&workers);
        (0..2).for_each(|_| workers.run_for(DELAY_MS / 2));
        prop_assert_eq!((moves_needed(&workers), workers.moves), (0, expected));
        prop_assert!(!workers.is_due(u64::MAX));
    }
}
