//! Assigns the shards of one group to its members. docs/design/shards.md has the reasons.
//!
//! ```text
//!          a member has room: a new token           a lower maximum, an eviction, or balance
//!   free ─────────────────────────────────► owned ──────────────────────────────────────────► releasing
//!    ▲                                        │                                                   │
//!    └────────────────────────────────────────┴──── the owner releases it, or leaves ─────────────┘
//! ```
//! A shard is free only within one command, or while no member has room. A move has no fixed target: the next owner is
//! chosen at the release. A shard that its owner [gives up](failures) becomes free only after a backoff.

use std::collections::{BTreeMap, BTreeSet};

use coterie_mutants::{Mutant, is_on};
use serde::{Deserialize, Serialize};

use super::context::ApplyContext;
use crate::command::{FailedShard, MemberView, ShardChange, ShardFailure, ShardRelease, ShardView};
use crate::ids::{MemberId, Token};
use crate::limits::{REBALANCE_DELAY_MS_DEFAULT, SHARDS_MAX};
use crate::version;

mod failures;
mod takers;

use failures::FailingShards;
pub(super) use failures::{FailingShard, Probation};
pub(super) use takers::Taker;
use takers::{FairShare, Takers};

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
    /// A snapshot stores them as separate parts.
    #[serde(skip)]
    failing: FailingShards,
}

/// One command's change of an [`Assignment`].
pub(super) struct Reassignment<'a> {
    state: &'a mut Assignment,
    /// The token of its grants.
    token: Token,
    time_ms: u64,
    release: ShardRelease,
    /// Whether owners release what they have gained last, so that a member that returns gets the shards that it had.
    is_sticky: bool,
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
            failing: FailingShards::default(),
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

    pub(super) fn backing_off(&self) -> usize {
        self.failing.backing_off()
    }

    pub(super) fn failing(&self) -> impl ExactSizeIterator<Item = &FailingShard> {
        self.failing.all().values()
    }

    pub(super) fn failures(&self) -> impl ExactSizeIterator<Item = &ShardFailure> {
        self.failing().map(|failing| &failing.last)
    }

    pub(super) fn failure(&self, shard: u32) -> Option<&ShardFailure> {
        self.failing.all().get(&shard).map(|failing| &failing.last)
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

    /// Returns the partition time of the next timer. A taker's rebalance delay has one only if its end could move a shard.
    pub(super) fn rebalance_due_ms(&self) -> Option<u64> {
        let settling = self.takers.oldest_new().filter(|_| self.takers.is_uneven());
        let settled_ms = settling.map(|(since_ms, _)| since_ms.saturating_add(self.rebalance_delay_ms));
        let probation_ms = self.takers.next_probation().map(|(due_ms, _)| due_ms);
        [settled_ms, probation_ms, self.failing.due_ms()].into_iter().flatten().min()
    }

    pub(super) fn begin(&mut self, token: Token, context: &ApplyContext, release: ShardRelease) -> Reassignment<'_> {
        let (time_ms, is_sticky) = (context.time_ms, context.version >= version::STICKY_SHARDS);
        Reassignment {
            state: self,
            token,
            time_ms,
            release,
            is_sticky,
            changed: BTreeMap::new(),
            have_takers_changed: false,
        }
    }

    fn fair_share(&self) -> FairShare {
        self.takers.fair_share(self.shards.len() - self.backing_off())
    }

    /// Restores a probation. Returns `None` if the member takes no shards, or has one.
    pub(super) fn restore_probation(&mut self, id: MemberId, probation: Probation) -> Option<()> {
        self.takers.update(id, |taker| taker.probation.replace(probation))?.is_none().then_some(())
    }

    /// Restores a failing shard. Returns `None` if there is no such shard, or it is repeated.
    pub(super) fn restore_failing(&mut self, failing: FailingShard) -> Option<()> {
        let shard = failing.last.shard;
        (shard < self.count() && self.failure(shard).is_none()).then(|| self.failing.insert(failing))
    }

    /// Restores the next taker of a snapshot. Returns `None` if it is out of order.
    pub(super) fn restore_taker(&mut self, id: MemberId, taker: Taker) -> Option<()> {
        let is_next = self.takers().last_key_value().is_none_or(|(last, _)| *last < id);
        is_next.then(|| self.takers.insert(id, taker))
    }

    /// Rebuilds the indexes after the last taker of a snapshot. Returns `None` if the shards contradict the takers.
    pub(super) fn restored(&mut self) -> Option<()> {
        (1..=SHARDS_MAX).contains(&self.count()).then_some(())?;
        for (index, &ShardView { shard, owner, token, release }) in (0..).zip(&self.shards) {
            (shard == index).then_some(())?;
            match (owner, release, self.failing.is_backing_off(shard)) {
                (None, None, true) => {}
                (None, None, false) => _ = self.free.insert(shard),
                (None, Some(_), _) | (Some(_), _, true) => return None,
                (Some(owner), None, false) => self.takers.update(owner, |taker| taker.keep(shard, token))?,
                (Some(owner), Some(_), false) => {
                    self.takers.update(owner, |taker| _ = taker.releasing.insert(shard))?
                }
            }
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

    /// Takes a shard from an owner whose work keeps failing, and puts that owner on probation.
    pub(super) fn give_up(&mut self, owner: &MemberView, failed: &FailedShard, failed_ms: u64) {
        if !self.state.owns(owner.id, (failed.shard, failed.token)) {
            return;
        }

        self.disown(failed.shard);
        self.state.rebalancing.remove(&failed.shard);
        self.state.failing.record(owner, failed, failed_ms, self.time_ms);

        let has_failed_elsewhere = self.state.failing.all()[&failed.shard].former_owners.len() > 1;
        self.state.takers.update(owner.id, |taker| {
            let load_max = taker.kept.len();
            taker.probation = Some(match taker.probation {
                // A shard that fails everywhere would otherwise keep all probations from ending.
                Some(probation) if has_failed_elsewhere => Probation { load_max, ..probation },
                earlier => Probation::after_failure(earlier, load_max, failed, self.time_ms),
            });
        });
        self.have_takers_changed = true;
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
        self.advance_penalties();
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

    fn advance_penalties(&mut self) {
        let time_ms = self.time_ms;
        self.state.free.extend(self.state.failing.advance(time_ms));

        while let Some((_, member)) = self.state.takers.next_probation().filter(|(due_ms, _)| *due_ms <= time_ms) {
            self.state
                .takers
                .update(member, |taker| taker.probation = taker.probation.and_then(|it| it.advance(time_ms)));
            self.have_takers_changed = true;
        }
    }

    fn grant_free_shards(&mut self) {
        let (share, token) = (self.state.fair_share(), self.token);
        while let Some(&shard) = self.state.free.first()
            && let Some(owner) = self.next_owner(shard, share)
        {
            self.state.free.remove(&shard);
            self.state.rebalancing.remove(&shard);

            let granted = self.change(shard);
            granted.owner = Some(owner);
            if !is_on(Mutant::ReuseShardToken) || granted.token == Token(0) {
                granted.token = token;
            }
            let token = granted.token;
            self.state.takers.update(owner, |taker| taker.keep(shard, token));
        }
    }

    /// Returns `None` if every member has its maximum.
    fn next_owner(&self, shard: u32, share: FairShare) -> Option<MemberId> {
        let Assignment { takers, rebalancing, failing, .. } = &*self.state;
        let settled = takers.least_loaded_settled(share).filter(|_| rebalancing.contains(&shard));
        let former_owners = failing.all().get(&shard).map_or(&[][..], |failing| &failing.former_owners);
        settled.or_else(|| takers.least_loaded()).or_else(|| takers.last_resort(former_owners))
    }

    fn request_balance(&mut self) {
        for _ in self.state.releasing()..self.state.takers.shortfall(self.state.fair_share()) {
            let takers = &self.state.takers;
            let member = if self.is_sticky { takers.most_loaded_lately() } else { takers.most_loaded() };
            let shard = member.and_then(|member| self.request_release(member));
            self.state.rebalancing.extend(shard);
        }
    }

    /// Asks a member to release one more shard, and returns it.
    fn request_release(&mut self, member: MemberId) -> Option<u32> {
        let taker = self.state.takers().get(&member)?;
        let shard = if self.is_sticky { taker.grants.last()?.1 } else { *taker.kept.last()? };

        let token = self.state.shards[shard as usize].token;
        self.state.takers.update(member, |taker| {
            taker.forget(shard, token);
            taker.releasing.insert(shard);
        });
        self.change(shard).release = Some(self.release);
        Some(shard)
    }

    fn free(&mut self, shard: u32) {
        self.disown(shard);
        self.state.free.insert(shard);
    }

    fn disown(&mut self, shard: u32) {
        let view = self.change(shard);
        view.release = None;
        let token = view.token;
        if let Some(owner) = view.owner.take() {
            self.state.takers.update(owner, |taker| taker.forget(shard, token));
        }
    }

    fn change(&mut self, shard: u32) -> &mut ShardView {
        let view = &mut self.state.shards[shard as usize];
        self.changed.entry(shard).or_insert(view.owner);
        view
    }
}
