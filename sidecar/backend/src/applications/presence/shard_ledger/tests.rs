//! Tests of the ledger, with scripted inputs.

use coterie_core::command::ShardRelease;
use coterie_core::limits::SHARDS_MAX;

use super::*;

const OWN: MemberId = MemberId(5);
const FIRST_CURSOR: u64 = 1_000;
const TIMEOUT_MS: u64 = 100;

fn granted(shard: u32, token: u64) -> ShardView {
    ShardView { shard, owner: Some(OWN), token: Token(token), release: None }
}

fn asked(shard: u32, token: u64) -> ShardView {
    ShardView { release: Some(ShardRelease { timeout_ms: TIMEOUT_MS }), ..granted(shard, token) }
}

fn until(until_ms: u64) -> ShardValidity {
    ShardValidity { session: SessionState::Live, until_ms }
}

/// Returns a ledger with `count` shards under token 1.
fn owning(count: u32) -> ShardLedger {
    let mut ledger = ShardLedger::new(OWN, FIRST_CURSOR);
    (0..count).for_each(|shard| ledger.learn(&granted(shard, 1), 0));
    ledger
}

#[test]
fn a_release_times_out_after_earlier_promises_and_later_ones_do_not_postpone_it() {
    let mut ledger = owning(2);
    let first = ledger.promise(0, until(1_000), 0);
    ledger.learn(&asked(0, 1), 0);
    ledger.learn(&asked(0, 1), 30);

    let second = ledger.promise(first.cursor, until(5_000), 40);
    assert_eq!(second.shards, [OwnedShard { shard: 0, token: Token(1), release_ms: Some(TIMEOUT_MS - 40) }]);
    assert!(ledger.time_out(1_009).is_empty(), "clocks may run at different rates");
    assert_eq!(ledger.time_out(1_010), [0]);
    assert_eq!((ledger.uncommitted(), ledger.working_token(1)), (&[(0, Token(1))][..], Some(Token(1))));
}

#[test]
fn an_owner_without_a_promise_still_has_the_release_timeout() {
    let mut ledger = owning(0);
    ledger.learn(&asked(0, 1), 0);
    assert_eq!((ledger.next_timeout_ms(), ledger.working_token(0)), (Some(TIMEOUT_MS + 1), None));
}

#[test]
fn a_lagging_replica_neither_brings_a_released_shard_back_nor_ends_its_next_grant() {
    let mut ledger = owning(1);
    ledger.release(0, Token(1));
    for late in [granted(0, 1), asked(0, 1)] {
        ledger.learn(&late, 0);
        assert_eq!(ledger.promise(0, until(1_000), 0).shards, []);
    }
    assert_eq!(ledger.promise_left_ms(0), 0);

    ledger.learn(&granted(0, 2), 0);
    for late in [granted(0, 1), asked(0, 1), ShardView { owner: None, ..granted(0, 1) }] {
        ledger.learn(&late, 0);
    }
    ledger.release(0, Token(1));
    assert_eq!((ledger.working_token(0), ledger.uncommitted().len()), (Some(Token(2)), 1));
}

#[test]
fn a_report_lists_only_what_changed_after_a_cursor_of_this_member() {
    let mut ledger = owning(SHARDS_MAX);
    let cursor = ledger.cursor();
    ledger.release(7, Token(1));
    ledger.learn(&ShardView { owner: Some(MemberId(9)), ..granted(3, 2) }, 0);

    let changes = ledger.promise(cursor, until(1_000), 400);
    assert_eq!((changes.is_whole, changes.shards, changes.lost, changes.valid_ms), (false, vec![], vec![3, 7], 600));
    for foreign in [0, FIRST_CURSOR - 1, changes.cursor + 1, u64::MAX] {
        let whole = ledger.promise(foreign, until(1_000), 400);
        assert_eq!((whole.is_whole, whole.shards.len(), whole.lost.len()), (true, SHARDS_MAX as usize - 2, 0));
    }
}

#[test]
fn moves_leave_nothing_behind() {
    let mut ledger = owning(0);
    for token in 1..=1_000 {
        ledger.learn(&asked(0, token), 0);
        ledger.release(0, Token(token));
        ledger.commit(1);
    }
    assert_eq!([ledger.changes.len(), ledger.timeouts.len(), ledger.uncommitted.len()], [1, 0, 0]);
}
