//! The table of one member's shards. A response costs what it lists, and a timer what it ends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_proto::v1;

use super::run::ShardRunner;
use super::shard::{Ownership, ShardMember};
use crate::clock::Deadline;
use crate::loss::{self, LOSS_LOG_TARGET, LastConfirmation};
use crate::types::Token;

const REVOKED: &str = "the sidecar has revoked them";

pub(super) struct ShardTable {
    member: Arc<ShardMember>,
    runner: Arc<ShardRunner>,
    /// A released shard stays until it is reported as lost, so that no response starts it again.
    shards: BTreeMap<u32, Arc<Ownership>>,
    /// When the shards that are asked for end.
    releases: BTreeSet<(Deadline, u32)>,
    /// The cursor of the last response. `None`: the table is empty, and needs a whole one.
    cursor: Option<u64>,
}

impl ShardTable {
    pub(super) fn new(member: Arc<ShardMember>, runner: Arc<ShardRunner>) -> Self {
        Self { member, runner, shards: BTreeMap::new(), releases: BTreeSet::new(), cursor: None }
    }

    pub(super) fn cursor(&self) -> Option<u64> {
        self.cursor
    }

    /// Applies the response to a `SelfShards` call that began at `asked`.
    pub(super) fn apply(&mut self, asked: Deadline, response: &v1::OwnedShards, last: &LastConfirmation) {
        // Under the lock, no work sees the new promise on a shard that it does not cover, or one that had run out.
        let member = self.member.clone();
        let mut valid_until = member.valid_until();
        let promised = asked.after(Duration::from_millis(response.valid_ms));
        if response.valid_ms == 0 && response.session() == v1::SessionState::Live {
            self.clear(&last.explain(REVOKED));
        } else if valid_until.is_past() || promised.is_past() {
            self.clear(&last.explain_lapse());
        }
        if promised.is_past() || (self.cursor.is_none() && !response.whole) {
            return;
        }

        let mut lost = response.lost.clone();
        if response.whole {
            let listed: BTreeSet<_> = response.shards.iter().map(|owned| owned.shard).collect();
            lost.extend(self.shards.keys().filter(|index| !listed.contains(index)));
        }
        let regranted = response.shards.iter().filter(|owned| self.get(owned.shard, Token(owned.token)).is_none());
        lost.extend(regranted.map(|owned| owned.shard));
        let lost: Vec<_> = lost.into_iter().filter_map(|index| self.remove(index)).collect();
        self.end(lost, REVOKED);

        for owned in &response.shards {
            self.update(asked, owned);
        }

        self.cursor = Some(response.cursor);
        *valid_until = promised;
    }

    /// Returns when [`ShardTable::expire`] is due.
    pub(super) fn next_expiry(&self) -> Option<Deadline> {
        let promise = self.cursor.map(|_| *self.member.valid_until());
        self.releases.first().map(|(deadline, _)| *deadline).into_iter().chain(promise).min()
    }

    /// Ends the shards whose time is up.
    pub(super) fn expire(&mut self, last: &LastConfirmation) {
        if self.member.valid_until().is_past() {
            self.clear(&last.explain_lapse());
        }

        let mut overdue = Vec::new();
        while let Some(&(deadline, index)) = self.releases.first()
            && deadline.is_past()
        {
            self.releases.pop_first();
            overdue.push(self.shards[&index].clone());
        }
        self.end(overdue, &last.explain(loss::RELEASE_TIMED_OUT));
    }

    /// Ends all shards. The next whole response starts those that are still owned.
    pub(super) fn clear(&mut self, cause: &str) {
        let all = std::mem::take(&mut self.shards).into_values();
        self.end(all, cause);
        self.releases.clear();
        self.cursor = None;
    }

    pub(super) fn get(&self, index: u32, token: Token) -> Option<&Arc<Ownership>> {
        self.shards.get(&index).filter(|ownership| ownership.token == token)
    }

    fn update(&mut self, asked: Deadline, owned: &v1::OwnedShard) {
        let (index, token) = (owned.shard, Token(owned.token));
        let ownership = self.shards.entry(index).or_insert_with(|| {
            let ownership = Arc::new(Ownership::new(self.member.clone(), index, token));
            self.runner.clone().start(ownership.clone());
            ownership
        });

        if owned.releasing {
            let deadline = ownership.release_by.get_or_init(|| asked.after(Duration::from_millis(owned.release_ms)));
            self.releases.insert((*deadline, index));
            ownership.scope.cancelled.cancel();
        }
    }

    fn remove(&mut self, index: u32) -> Option<Arc<Ownership>> {
        let ownership = self.shards.remove(&index)?;
        if let Some(deadline) = ownership.release_by.get() {
            self.releases.remove(&(*deadline, index));
        }
        Some(ownership)
    }

    /// Ends shards, and logs those that were neither released nor given up.
    fn end(&self, shards: impl IntoIterator<Item = Arc<Ownership>>, cause: &str) {
        let mut count = 0;
        for ownership in shards {
            count += u32::from(!ownership.scope.ended.is_cancelled() && !ownership.is_given_up.load(Ordering::Acquire));
            ownership.scope.end();
        }

        if count > 0 {
            tracing::warn!(target: LOSS_LOG_TARGET, group = self.member.group.name(), count, cause, "shards lost");
        }
    }
}
