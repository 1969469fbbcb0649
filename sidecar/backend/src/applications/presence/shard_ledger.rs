//! The shards of one local member, and what was promised of them. Pure: callers pass the time.
//!
//! ```text
//!   grant ──▶ owned ── request to release ──▶ releasing ── release, or timeout ──▶ ended
//!               └───────────────────────── release ───────────────────────────────▶┘
//! ```
//!
//! A shard's token only rises, and under one token it only moves to the right. So events and views may arrive late,
//! twice and in any order: none brings an ended ownership back.

use std::collections::{BTreeMap, BTreeSet};

use coterie_core::command::{FailedShard, ShardOp, ShardView};
use coterie_core::limits::SHARDS_MAX;
use coterie_core::{MemberId, Token};
use coterie_mutants::{Mutant, is_on};

use crate::applications::sessions::RATE_MARGIN;
use crate::base::session_state::SessionState;

#[cfg(test)]
mod tests;

/// The pause before work that has failed starts again.
const RETRY_MS: u64 = 1_000;
/// The failures in a row after which a member gives a shard up.
const FAILURES_MAX: u32 = 3;
/// A failure after so long a time is the first in a row. It exceeds the usual timeouts of connections.
const FAILURES_APART_MS: u64 = 300_000;
/// The shards of one command that gives them up. Each has the text of an error.
const GIVE_UPS_PER_COMMAND_MAX: usize = 512;

/// The shards that a member owns, or their changes. Durations count from when it was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnedShards {
    /// The position after these changes.
    pub cursor: u64,
    /// Whether `shards` lists all that the member owns.
    pub is_whole: bool,
    /// The shards that are new or have changed, ordered by index.
    pub shards: Vec<OwnedShard>,
    /// The shards that the member has stopped owning.
    pub lost: Vec<u32>,
    /// For how long all shards of the member are promised.
    pub valid_ms: u64,
    /// The state of the member's session.
    pub session: SessionState,
    /// On how many shards work may start, if the application has asked.
    pub starts: Option<u32>,
}

impl OwnedShards {
    /// Returns the report for a member that takes no shards, or has left.
    pub(super) fn none(session: SessionState) -> Self {
        Self { cursor: 0, is_whole: true, shards: Vec::new(), lost: Vec::new(), valid_ms: 0, session, starts: None }
    }
}

/// A shard as its owner sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnedShard {
    /// Its index.
    pub shard: u32,
    /// The token of its grant.
    pub token: Token,
    /// The time that is left to release it, if the owner was asked to.
    pub release_ms: Option<u64>,
}

/// The state of a member's session, and until when its shards may be promised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShardValidity {
    pub(super) session: SessionState,
    pub(super) until_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GrantPhase {
    Owned,
    /// The shard is promised until `until_ms` at most. Earlier promises have ended too by `timeout_ms`.
    Releasing {
        until_ms: u64,
        timeout_ms: u64,
    },
    Ended,
}

/// The member's latest grant of one shard.
#[derive(Clone, Copy, Debug)]
struct Grant {
    token: Token,
    phase: GrantPhase,
    /// The position of its last change.
    cursor: u64,
}

/// The failures in a row under one grant.
#[derive(Clone, Copy, Debug)]
struct FailureStreak {
    count: u32,
    first_ms: u64,
    last_ms: u64,
}

/// The shards of one local member. It has at most one entry for each shard of the group.
#[derive(Debug, Default)]
pub(super) struct ShardLedger {
    member: MemberId,
    grants: BTreeMap<u32, Grant>,
    /// The shards by the position of their last change.
    changes: BTreeMap<u64, u32>,
    /// The releasing shards by their timeouts.
    timeouts: BTreeSet<(u64, u32)>,
    owned_count: usize,
    first_cursor: u64,
    cursor: u64,
    promised_until_ms: u64,
    /// The releases that the partition has yet to commit, oldest first.
    uncommitted: Vec<(u32, Token)>,
    committed_count: usize,
    streaks: BTreeMap<u32, FailureStreak>,
    /// Those of `uncommitted` that the member gives up.
    given_up: BTreeMap<(u32, Token), FailedShard>,
}

impl ShardLedger {
    /// Creates an empty ledger. `first_cursor` is above 0, and far from the cursors of other members.
    pub(super) fn new(member: MemberId, first_cursor: u64) -> Self {
        Self { member, first_cursor, cursor: first_cursor, ..Self::default() }
    }

    /// Takes in a state that a shard has had at some time.
    pub(super) fn learn(&mut self, view: &ShardView, now_ms: u64) {
        let ShardView { shard, owner, token, release } = *view;
        if owner != Some(self.member) {
            if let Some(grant) = self.live_grant(shard).filter(|grant| grant.token <= token) {
                self.set(shard, grant.token, GrantPhase::Ended);
            }
            return;
        }

        if self.is_unseen(shard, token) {
            self.set(shard, token, GrantPhase::Owned);
        }
        if let Some(release) = release.filter(|_| self.working_token(shard) == Some(token)) {
            let promised_ms = if is_on(Mutant::ReleaseShardEarly) { 0 } else { self.promise_left_ms(now_ms) };
            let wait_ms = release.timeout_ms.max(promised_ms);
            let timeout_ms = now_ms + wait_ms + wait_ms.div_ceil(RATE_MARGIN);
            self.set(shard, token, GrantPhase::Releasing { until_ms: now_ms + release.timeout_ms, timeout_ms });
        }
    }

    /// Ends an ownership, and queues its release. No effect for another token.
    pub(super) fn release(&mut self, shard: u32, token: Token) {
        if self.live_grant(shard).is_some_and(|grant| grant.token == token || is_on(Mutant::AcceptLateShardRelease)) {
            let phase = if is_on(Mutant::PromiseReleasedShard) { GrantPhase::Owned } else { GrantPhase::Ended };
            self.set(shard, token, phase);
            self.uncommitted.push((shard, token));
        }
    }

    /// Records that the work on a shard has failed and stopped. Returns when it should start again, unless the ownership is over.
    pub(super) fn fail(&mut self, (shard, token): (u32, Token), error: &str, now_ms: u64) -> Option<u64> {
        if self.working_token(shard) != Some(token) {
            self.release(shard, token);
            return None;
        }

        let earlier = self.streaks.get(&shard).filter(|streak| now_ms < streak.last_ms + FAILURES_APART_MS);
        let (count, first_ms) = earlier.map_or((1, now_ms), |streak| (streak.count + 1, streak.first_ms));
        if count < FAILURES_MAX {
            self.streaks.insert(shard, FailureStreak { count, first_ms, last_ms: now_ms });
        } else {
            let failed = FailedShard { shard, token, error: error.to_owned(), failing_ms: now_ms - first_ms };
            self.given_up.insert((shard, token), failed);
            self.release(shard, token);
            return None;
        }
        Some(RETRY_MS)
    }

    /// Releases the shards whose time is up, and returns them.
    pub(super) fn time_out(&mut self, now_ms: u64) -> Vec<u32> {
        let overdue: Vec<u32> = self.timeouts.range(..=(now_ms, u32::MAX)).map(|(_, shard)| *shard).collect();
        for shard in &overdue {
            self.release(*shard, self.grants[shard].token);
        }
        overdue
    }

    /// Returns when the next release times out, if one is pending.
    pub(super) fn next_timeout_ms(&self) -> Option<u64> {
        self.timeouts.first().map(|(at_ms, _)| *at_ms)
    }

    /// Returns the changes after a cursor, or all shards if it is not one of this ledger. Records that as a promise.
    pub(super) fn promise(&mut self, after: u64, validity: ShardValidity, now_ms: u64) -> OwnedShards {
        self.promised_until_ms = self.promised_until_ms.max(validity.until_ms);

        let is_whole = !(self.first_cursor..=self.cursor).contains(&after);
        let from = if is_whole { 0 } else { after + 1 };
        let mut changed: Vec<u32> = self.changes.range(from..).map(|(_, shard)| *shard).collect();
        changed.sort_unstable();

        let (mut shards, mut lost) = (Vec::new(), Vec::new());
        for shard in changed {
            let Grant { token, phase, cursor: _ } = self.grants[&shard];
            match phase {
                GrantPhase::Owned => shards.push(OwnedShard { shard, token, release_ms: None }),
                GrantPhase::Releasing { until_ms, timeout_ms: _ } => {
                    shards.push(OwnedShard { shard, token, release_ms: Some(until_ms.saturating_sub(now_ms)) });
                }
                GrantPhase::Ended if is_whole => {}
                GrantPhase::Ended => lost.push(shard),
            }
        }

        let valid_ms = validity.until_ms.saturating_sub(now_ms);
        OwnedShards { cursor: self.cursor, is_whole, shards, lost, valid_ms, session: validity.session, starts: None }
    }

    /// Returns for how many milliseconds the application may still work on a shard.
    pub(super) fn promise_left_ms(&self, now_ms: u64) -> u64 {
        if self.owned_count == 0 { 0 } else { self.promised_until_ms.saturating_sub(now_ms) }
    }

    /// Returns the token of a shard that the member owns and was not asked to release.
    pub(super) fn working_token(&self, shard: u32) -> Option<Token> {
        self.grants.get(&shard).filter(|grant| grant.phase == GrantPhase::Owned).map(|grant| grant.token)
    }

    /// Returns whether a token is newer than every known grant of its shard to the member.
    pub(super) fn is_unseen(&self, shard: u32, token: Token) -> bool {
        self.grants.get(&shard).is_none_or(|grant| grant.token < token)
    }

    /// Returns the number of shards that the member owns, including the releasing ones.
    pub(super) fn owned_count(&self) -> usize {
        self.owned_count
    }

    pub(super) fn cursor(&self) -> u64 {
        self.cursor
    }

    /// Returns the releases that the partition has yet to commit, oldest first.
    pub(super) fn uncommitted(&self) -> &[(u32, Token)] {
        &self.uncommitted
    }

    /// Returns the operation for the oldest of those releases, and their number.
    pub(super) fn next_release(&self) -> (ShardOp, usize) {
        let (member, uncommitted) = (self.member, self.uncommitted.iter());
        let given_up = uncommitted.clone().map_while(|grant| self.given_up.get(grant).cloned());
        let shards: Vec<_> = given_up.take(GIVE_UPS_PER_COMMAND_MAX).collect();
        if let count @ 1.. = shards.len() {
            return (ShardOp::GiveUp { member, shards }, count);
        }

        let released = uncommitted.take_while(|grant| !self.given_up.contains_key(grant));
        let shards: Vec<_> = released.copied().take(SHARDS_MAX as usize).collect();
        let count = shards.len();
        (ShardOp::Release { member, shards }, count)
    }

    /// Records that the oldest `count` of those releases are committed.
    pub(super) fn commit(&mut self, count: usize) {
        self.uncommitted.drain(..count).for_each(|grant| _ = self.given_up.remove(&grant));
        self.committed_count += count;
    }

    /// Returns the number of releases that were ever committed.
    pub(super) fn committed_count(&self) -> usize {
        self.committed_count
    }

    fn live_grant(&self, shard: u32) -> Option<Grant> {
        self.grants.get(&shard).copied().filter(|grant| grant.phase != GrantPhase::Ended)
    }

    fn set(&mut self, shard: u32, token: Token, phase: GrantPhase) {
        self.streaks.remove(&shard);
        self.cursor += 1;
        if let Some(before) = self.grants.insert(shard, Grant { token, phase, cursor: self.cursor }) {
            self.changes.remove(&before.cursor);
            self.owned_count -= usize::from(before.phase != GrantPhase::Ended);
            if let GrantPhase::Releasing { timeout_ms, until_ms: _ } = before.phase {
                self.timeouts.remove(&(timeout_ms, shard));
            }
        }

        self.changes.insert(self.cursor, shard);
        self.owned_count += usize::from(phase != GrantPhase::Ended);
        if let GrantPhase::Releasing { timeout_ms, until_ms: _ } = phase {
            self.timeouts.insert((timeout_ms, shard));
        }
    }
}
