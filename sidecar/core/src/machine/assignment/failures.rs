//! The shards that owners have given up, and the probation of those owners.
//!
//! ```text
//!   shard:   given up ──► backoff, without an owner ──► trial with the next owner ──► healthy
//!   member:  gives up ──► keeps its load ─────────────► trial with one more shard ──► healthy
//! ```
//! A failure during a trial doubles the next wait. Nobody knows whether the shard or the member is at fault, so both wait.
//! All times are partition time.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::command::{FailedShard, MemberView, ShardFailure};
use crate::ids::MemberId;
use crate::limits::{
    PROBATION_MS_FIRST, PROBATION_MS_MAX, SHARD_BACKOFF_MS_FIRST, SHARD_BACKOFF_MS_MAX, SHARD_TRIAL_MS_MIN,
};

/// How many of its former owners a failing shard avoids.
const FORMER_OWNERS_KEPT: usize = 8;

/// A wait, and the trial that follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Penalty {
    wait_ms: u64,
    trial_ms: u64,
    is_on_trial: bool,
    /// The end of the wait, or of the trial.
    pub(super) due_ms: u64,
}

impl Penalty {
    fn new(wait_ms: u64, failed: &FailedShard, time_ms: u64) -> Self {
        let trial_ms = failed.failing_ms.saturating_mul(2).saturating_add(SHARD_TRIAL_MS_MIN);
        Self { wait_ms, trial_ms, is_on_trial: false, due_ms: time_ms.saturating_add(wait_ms) }
    }

    /// Returns the trial after the wait, and `None` after the trial.
    fn advance(self, time_ms: u64) -> Option<Self> {
        (!self.is_on_trial).then(|| Self { is_on_trial: true, due_ms: time_ms.saturating_add(self.trial_ms), ..self })
    }
}

/// The limit of a member that has given up a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct Probation {
    /// It gets more shards than this only if no other member has room.
    pub(super) load_max: usize,
    pub(super) penalty: Penalty,
}

impl Probation {
    pub(super) fn after_failure(earlier: Option<Self>, load: usize, failed: &FailedShard, time_ms: u64) -> Self {
        let wait_ms = match earlier.map(|earlier| earlier.penalty) {
            None => PROBATION_MS_FIRST,
            Some(penalty) if penalty.is_on_trial => penalty.wait_ms.saturating_mul(2).min(PROBATION_MS_MAX),
            Some(penalty) => penalty.wait_ms,
        };
        Self { load_max: load, penalty: Penalty::new(wait_ms, failed, time_ms) }
    }

    /// Returns the next stage of a probation that is due.
    pub(super) fn advance(self, time_ms: u64) -> Option<Self> {
        Some(Self { load_max: self.load_max.saturating_add(1), penalty: self.penalty.advance(time_ms)? })
    }
}

/// A shard that was given up lately.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct FailingShard {
    pub(super) last: ShardFailure,
    /// The members that have given it up, the latest last.
    pub(super) former_owners: Vec<MemberId>,
    penalty: Penalty,
}

/// The failing shards of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct FailingShards {
    by_shard: BTreeMap<u32, FailingShard>,
    by_due_time: BTreeSet<(u64, u32)>,
    backing_off: usize,
}

impl FailingShards {
    pub(super) fn all(&self) -> &BTreeMap<u32, FailingShard> {
        &self.by_shard
    }

    pub(super) fn backing_off(&self) -> usize {
        self.backing_off
    }

    pub(super) fn is_backing_off(&self, shard: u32) -> bool {
        self.by_shard.get(&shard).is_some_and(|failing| !failing.penalty.is_on_trial)
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.by_due_time.first().map(|(due_ms, _)| *due_ms)
    }

    /// Begins the backoff of a shard. `failed_ms` is Unix time.
    pub(super) fn record(&mut self, owner: &MemberView, failed: &FailedShard, failed_ms: u64, time_ms: u64) {
        let (count, wait_ms, mut former_owners) = match self.remove(failed.shard) {
            None => (1, SHARD_BACKOFF_MS_FIRST, Vec::new()),
            Some(it) => (it.last.count.saturating_add(1), it.penalty.wait_ms.saturating_mul(2), it.former_owners),
        };
        former_owners.retain(|member| *member != owner.id);
        former_owners.push(owner.id);
        former_owners.drain(..former_owners.len().saturating_sub(FORMER_OWNERS_KEPT));

        let (shard, sidecar, error) = (failed.shard, owner.sidecar.clone(), failed.error.clone());
        let last = ShardFailure { shard, member: owner.id, sidecar, error, count, failed_ms };
        let penalty = Penalty::new(wait_ms.min(SHARD_BACKOFF_MS_MAX), failed, time_ms);
        self.insert(FailingShard { last, former_owners, penalty });
    }

    /// Forgets the shards that have passed their trials, and returns those whose backoff has ended.
    pub(super) fn advance(&mut self, time_ms: u64) -> Vec<u32> {
        let mut due: Vec<u32> = self.by_due_time.range(..=(time_ms, u32::MAX)).map(|(_, shard)| *shard).collect();
        due.retain(|shard| {
            let failing = self.remove(*shard).expect("the index names failing shards");
            let Some(penalty) = failing.penalty.advance(time_ms) else { return false };
            self.insert(FailingShard { penalty, ..failing });
            true
        });
        due
    }

    pub(super) fn insert(&mut self, failing: FailingShard) {
        self.by_due_time.insert((failing.penalty.due_ms, failing.last.shard));
        self.backing_off += usize::from(!failing.penalty.is_on_trial);
        self.by_shard.insert(failing.last.shard, failing);
    }

    fn remove(&mut self, shard: u32) -> Option<FailingShard> {
        let failing = self.by_shard.remove(&shard)?;
        self.by_due_time.remove(&(failing.penalty.due_ms, shard));
        self.backing_off -= usize::from(!failing.penalty.is_on_trial);
        Some(failing)
    }
}
