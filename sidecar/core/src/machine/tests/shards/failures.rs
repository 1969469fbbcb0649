//! Shards whose work fails.

use super::*;
use crate::command::FailedShard;
use crate::limits::{PROBATION_MS_FIRST, PROBATION_MS_MAX, SHARD_BACKOFF_MS_MAX, SHARD_TRIAL_MS_MIN};

const SECOND_MS: u64 = 1_000;
const HOUR_MS: u64 = 3_600_000;

impl Workers {
    fn give_up(&mut self, view: ShardView) {
        let failed = FailedShard { shard: view.shard, token: view.token, error: "disk full".to_owned(), failing_ms: 0 };
        self.send(op(GROUP, GroupOp::Shards(ShardOp::GiveUp { member: view.owner.unwrap(), shards: vec![failed] })));
    }

    /// Lets time pass, while owners give up the shards on which they fail. Returns those owners in order.
    fn fail_for(&mut self, elapsed_ms: u64, fails: impl Fn(MemberId, u32) -> bool) -> Vec<MemberId> {
        let mut owners = Vec::new();
        for _ in 0..elapsed_ms / SECOND_MS {
            let failing = self.watched.values().filter(|view| view.owner.is_some_and(|owner| fails(owner, view.shard)));
            for view in failing.copied().collect::<Vec<_>>() {
                owners.extend(view.owner);
                self.give_up(view);
            }
            self.run_for(SECOND_MS);
        }
        self.partition.assert_restorable();
        owners
    }

    /// Asserts that the group returns to balance, and then has no timer.
    fn assert_recovers(&mut self) {
        for elapsed_ms in [PROBATION_MS_MAX, SHARD_TRIAL_MS_MIN] {
            self.run_for(elapsed_ms);
        }
        let loads = self.loads();
        assert_eq!(loads.iter().sum::<usize>(), self.count as usize);
        assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1, "{loads:?}");
        assert_eq!(self.read(ShardSelection::All).failures, []);
        assert!(!self.is_due(u64::MAX));
    }
}

#[test]
fn a_member_that_always_fails_loses_its_shards_and_tries_one_ever_more_rarely() {
    let (mut workers, members) = Workers::balanced(12, 3);
    let is_broken = |owner, _| owner == members[0];
    assert_eq!(workers.fail_for(SECOND_MS, is_broken).len(), 4);
    assert_eq!(workers.loads(), [0, 6, 6]);

    assert_eq!(workers.fail_for(PROBATION_MS_FIRST - SECOND_MS, is_broken), []);
    assert_eq!(workers.fail_for(HOUR_MS / 2, is_broken).len(), 5, "after 1, 2, 4, 8 and 15 minutes");
    workers.assert_recovers();
}

#[test]
fn a_shard_that_fails_everywhere_backs_off_and_moves_no_other() {
    for member_count in 1..6 {
        let (mut workers, members) = Workers::balanced(21, member_count);
        let others = |workers: &Workers| Vec::from_iter(workers.watched.values().skip(1).copied());
        let before = others(&workers);

        let owners = workers.fail_for(HOUR_MS / 4, |_, shard| shard == 0);
        assert!(owners.len() as u64 <= 5 + HOUR_MS / 4 / SHARD_BACKOFF_MS_MAX);
        let has_its_turn = |member| owners[..members.len()].contains(member);
        assert!(members.iter().all(has_its_turn), "{owners:?} of {members:?}");
        assert_eq!(others(&workers), before, "with {member_count} members");

        let [failure] = &workers.read(ShardSelection::All).failures[..] else { panic!("one shard fails") };
        assert_eq!((failure.shard, &*failure.error, failure.count as usize), (0, "disk full", owners.len()));
        workers.assert_recovers();
    }
}

#[test]
fn a_new_member_gets_its_share_beside_a_shard_that_fails_everywhere() {
    for member_count in 1..4 {
        let (mut workers, _) = Workers::balanced(61, member_count);
        workers.fail_for(2 * PROBATION_MS_FIRST, |_, shard| shard == 0);
        workers.start(None);
        workers.fail_for(3 * PROBATION_MS_FIRST, |_, shard| shard == 0);

        // The failing shard may count as one of a member's share.
        let loads = workers.loads();
        assert!(loads.iter().all(|load| load + 1 >= 61 / loads.len()), "{loads:?}");
    }
}

#[test]
fn an_outage_that_fails_all_shards_leaves_them_spread_over_the_members() {
    let (mut workers, _) = Workers::balanced(40, 4);
    workers.fail_for(20 * SECOND_MS, |_, _| true);
    workers.run_for(SHARD_BACKOFF_MS_MAX);
    assert!(workers.loads().iter().all(|load| (8..=12).contains(load)), "{:?}", workers.loads());
    workers.assert_recovers();
}

#[test]
fn a_late_report_of_a_failure_changes_nothing() {
    let (mut workers, _) = Workers::balanced(1, 1);
    let first = workers.watched[&0];
    workers.fail_for(SECOND_MS, |_, _| true);
    let second = workers.watched[&0];

    workers.give_up(first);
    assert_eq!((workers.watched[&0], second.owner), (second, first.owner));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_history_of_failures_leaves_no_shard_free_and_ends_in_balance(
        count in 1..20_u32,
        steps in vec((0..10, any::<prop::sample::Index>()), 1..50),
    ) {
        let (mut workers, _) = Workers::balanced(count, 2);
        for (kind, index) in steps {
            let (members, shard) = (workers.members(), workers.watched[&(index.index(count as usize) as u32)]);
            match kind {
                0 => _ = workers.start(None),
                1 if members.len() > 1 => workers.crash(&[*index.get(&members)]),
                2..=6 if shard.owner.is_some() => workers.give_up(shard),
                7 => workers.advance(PROBATION_MS_FIRST),
                _ => workers.run_for(index.index(40) as u64 * SECOND_MS),
            }
            prop_assert_eq!(workers.partition.machine.shard_statuses().next().unwrap().unowned, 0);
            workers.partition.assert_restorable();
        }
        workers.assert_recovers();
    }
}
