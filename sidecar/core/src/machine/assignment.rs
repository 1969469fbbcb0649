//! Assigns the shards of one group to its members. docs/design/shards.md has the reasons.
//!
//! ```text
//!          a member has room: a new token           a lower maximum, an eviction, or balance
//!   free ─────────────────────────────────► owned ──────────────────────────────────────────► releasing
//!    ▲                                        │                                                   │
//!    └────────────────────────────────────────┴──── the owner releases it, or leaves ─────────────┘
//! ```
//! A shard is free only within one command, or while no member has room. A move has no fixed target: the next owner is
//! chosen at the release.

use std::collections::{BTreeMap, BTreeSet};

use coterie_mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use crate::command::{ShardChange, ShardRelease, ShardView};
use crate::ids::{MemberId, Token};
use crate::limits::{REBALANCE_DELAY_MS_DEFAULT, SHARDS_MAX};

mod takers;

pub(super) use takers::Taker;
use takers::Takers;

/// The shards of a group and their owners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Assignment {
    pub(super) rebalance_delay_ms: u64,
    shards: Vec<ShardView>,
    /// The releasing shards that were requested for settled takers.
    rebalancing: BTreeSet<u32>,
    /// A snapshot stores them as separate parts.
    #[serde(skip)]
    takers: Takers,
    #[serde(skip)]
    free: BTreeSet<u32>,
}

/// One command's change of an [`Assignment`].
pub(super) struct Reassignment<'a> {
    state: &'a mut Assignment,
    /// The token of its grants.
    token: Token,
    time_ms: u64,
    release: ShardRelease,
    /// The former owners of the shards that it reports.
    changed: BTreeMap<u32, Option<MemberId>>,
    have_takers_changed: bool,
}

impl Assignment {
    pub(super) fn new(count: u32) -> Self {
        Self {
            rebalance_delay_ms: REBALANCE_DELAY_MS_DEFAULT,
            shards: (0..count).map(|shard| ShardView { shard, ..ShardView::default() }).collect(),
            rebalancing: BTreeSet::new(),
            takers: Takers::default(),
            free: (0..count).collect(),
        }
    }

    pub(super) fn count(&self) -> u32 {
        self.shards.len() as u32
    }

    pub(super) fn shards(&self) -> &[ShardView] {
        &self.shards
    }

    pub(super) fn takers(&self) -> &BTreeMap<MemberId, Taker> {
        self.takers.all()
    }

    pub(super) fn unowned(&self) -> usize {
        self.free.len()
    }

    pub(super) fn releasing(&self) -> usize {
        self.takers.releasing()
    }

    /// Iterates over a member's shards, ordered by index.
    pub(super) fn owned_by(&self, member: MemberId) -> impl Iterator<Item = ShardView> {
        self.takers().get(&member).into_iter().flat_map(Taker::owned).map(|shard| self.shards[shard as usize])
    }

    /// Returns whether a member owns a shard under this token.
    pub(super) fn owns(&self, member: MemberId, (shard, token): (u32, Token)) -> bool {
        self.shards.get(shard as usize).is_some_and(|shard| (shard.owner, shard.token) == (Some(member), token))
    }

    /// Returns whether a member has a maximum above 0.
    pub(super) fn accepts_shards(&self, member: MemberId) -> bool {
        self.takers().get(&member).is_some_and(|taker| taker.max > 0)
    }

    /// Returns the reason of a member's eviction, once it owns no shard.
    pub(super) fn due_eviction(&self, member: MemberId) -> Option<String> {
        self.takers().get(&member).filter(|taker| taker.owned().next().is_none())?.evicted.clone()
    }

    /// Returns the partition time at which the next taker settles, unless that could move nothing.
    pub(super) fn rebalance_due_ms(&self) -> Option<u64> {
        let (since_ms, _) = self.takers.oldest_new().filter(|_| self.takers.is_uneven())?;
        Some(since_ms.saturating_add(self.rebalance_delay_ms))
    }

    pub(super) fn begin(&mut self, token: Token, time_ms: u64, release: ShardRelease) -> Reassignment<'_> {
        Reassignment { state: self, token, time_ms, release, changed: BTreeMap::new(), have_takers_changed: false }
    }

    /// Restores the next taker of a snapshot. Returns `None` if it is out of order.
    pub(super) fn restore_taker(&mut self, id: MemberId, taker: Taker) -> Option<()> {
        let is_next = self.takers().last_key_value().is_none_or(|(last, _)| *last < id);
        is_next.then(|| self.takers.insert(id, taker))
    }

    /// Rebuilds the indexes after the last taker of a snapshot. Returns `None` if the shards contradict the takers.
    pub(super) fn restored(&mut self) -> Option<()> {
        (1..=SHARDS_MAX).contains(&self.count()).then_some(())?;
        for (index, &ShardView { shard, owner, token: _, release }) in (0..).zip(&self.shards) {
            (shard == index).then_some(())?;
            match (owner, release) {
                (None, None) => self.free.insert(shard),
                (None, Some(_)) => return None,
                (Some(owner), None) => self.takers.update(owner, |taker| taker.kept.insert(shard))?,
                (Some(owner), Some(_)) => self.takers.update(owner, |taker| taker.releasing.insert(shard))?,
            };
        }
        Some(())
    }
}

impl Reassignment<'_> {
    pub(super) fn set_rebalance_delay(&mut self, delay_ms: u64) {
        self.state.rebalance_delay_ms = delay_ms;
    }

    /// Lets a member take up to `max` shards, and asks it to release those beyond. An evicted member takes none.
    pub(super) fn take(&mut self, member: MemberId, max: u32) {
        let new = || Taker { new_since_ms: Some(self.time_ms), ..Taker::default() };
        let mut taker = self.state.takers.remove(member).unwrap_or_else(new);
        taker.max = if taker.evicted.is_some() { 0 } else { max as usize };
        let surplus = taker.kept.len().saturating_sub(taker.max);
        self.state.takers.insert(member, taker);
        self.have_takers_changed = true;

        for _ in 0..surplus {
            self.request_release(member);
        }
    }

    /// Asks a member to release all its shards, for good.
    pub(super) fn evict(&mut self, member: MemberId, reason: &str) {
        let mark = |taker: &mut Taker| _ = taker.evicted.get_or_insert_with(|| reason.to_owned());
        if self.state.takers.update(member, mark).is_some() {
            self.take(member, 0);
        }
    }

    /// Frees a shard if the member owns it under this token.
    pub(super) fn release(&mut self, member: MemberId, (shard, token): (u32, Token)) {
        let accepts_any = is_on(Mutant::AcceptLateShardRelease) && shard < self.state.count();
        if self.state.owns(member, (shard, token)) || accepts_any {
            self.free(shard);
        }
    }

    /// Frees the shards of a member that has left.
    pub(super) fn remove(&mut self, member: MemberId) {
        let Some(taker) = self.state.takers.remove(member) else { return };
        self.have_takers_changed |= taker.max > 0;
        taker.owned().for_each(|shard| self.free(shard));
    }

    /// Reports shards to the watchers even if they do not change.
    pub(super) fn report(&mut self, shards: impl IntoIterator<Item = u32>) {
        shards.into_iter().for_each(|shard| _ = self.change(shard));
    }

    /// Grants the free shards, requests the releases that balance needs, and returns all changes.
    pub(super) fn finish(mut self) -> Vec<ShardChange> {
        self.settle_takers();
        self.grant_free_shards();
        // A release amid others only carries out the last plan, so its cost does not depend on the takers.
        if (self.have_takers_changed || self.state.releasing() == 0) && !is_on(Mutant::SkipRebalance) {
            self.request_balance();
        }
        if is_on(Mutant::GrantBeforeRelease) {
            let releasing: Vec<_> = self.state.shards.iter().filter_map(|it| it.release.map(|_| it.shard)).collect();
            releasing.into_iter().for_each(|shard| self.free(shard));
            self.grant_free_shards();
        }

        let change = |(shard, former): (u32, _)| ShardChange { shard: self.state.shards[shard as usize], former };
        self.changed.into_iter().map(change).collect()
    }

    fn settle_takers(&mut self) {
        while let Some((since_ms, member)) = self.state.takers.oldest_new()
            && since_ms.saturating_add(self.state.rebalance_delay_ms) <= self.time_ms
        {
            self.state.takers.update(member, |taker| taker.new_since_ms = None);
            self.have_takers_changed = true;
        }
    }

    fn grant_free_shards(&mut self) {
        let (share, token) = (self.state.takers.fair_share(self.state.shards.len()), self.token);
        while let Some(least_loaded) = self.state.takers.least_loaded()
            && let Some(shard) = self.state.free.pop_first()
        {
            let is_for_settled = self.state.rebalancing.remove(&shard);
            let settled = self.state.takers.least_loaded_settled(share).filter(|_| is_for_settled);
            let owner = settled.unwrap_or(least_loaded);
            self.state.takers.update(owner, |taker| taker.kept.insert(shard));

            let granted = self.change(shard);
            granted.owner = Some(owner);
            if !is_on(Mutant::ReuseShardToken) || granted.token == Token(0) {
                granted.token = token;
            }
        }
    }

    fn request_balance(&mut self) {
        let shortfall = self.state.takers.shortfall(self.state.takers.fair_share(self.state.shards.len()));
        for _ in self.state.releasing()..shortfall {
            let shard = self.state.takers.most_loaded().and_then(|member| self.request_release(member));
            self.state.rebalancing.extend(shard);
        }
    }

    /// Asks a member to release one more shard, and returns it.
    fn request_release(&mut self, member: MemberId) -> Option<u32> {
        let pick = |taker: &mut Taker| taker.kept.pop_last().inspect(|shard| _ = taker.releasing.insert(*shard));
        let shard = self.state.takers.update(member, pick)??;
        self.change(shard).release = Some(self.release);
        Some(shard)
    }

    fn free(&mut self, shard: u32) {
        let freed = self.change(shard);
        freed.release = None;
        if let Some(owner) = freed.owner.take() {
            self.state.takers.update(owner, |taker| taker.kept.remove(&shard) || taker.releasing.remove(&shard));
        }
        self.state.free.insert(shard);
    }

    fn change(&mut self, shard: u32) -> &mut ShardView {
        let view = &mut self.state.shards[shard as usize];
        self.changed.entry(shard).or_insert(view.owner);
        view
    }
}
