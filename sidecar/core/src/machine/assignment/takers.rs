//! The members that take shards, indexed by load, so that a grant visits no other member.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::failures::Probation;
use crate::ids::{MemberId, Token};

/// A group member that takes shards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct Taker {
    /// The most shards that it accepts.
    pub(super) max: usize,
    /// The partition time at which it began to take shards, until the rebalance delay has passed. Then it is *settled*.
    pub(super) new_since_ms: Option<u64>,
    /// The reason, if it is evicted once it has released all shards.
    pub(super) evicted: Option<String>,
    /// The shards that it is not asked to release. Their number is its *load*.
    #[serde(skip)]
    pub(super) kept: BTreeSet<u32>,
    /// The same shards, in the order of their grants.
    #[serde(skip)]
    pub(super) grants: BTreeSet<(Token, u32)>,
    #[serde(skip)]
    pub(super) releasing: BTreeSet<u32>,
    /// A snapshot stores it as a separate part.
    #[serde(skip)]
    pub(in crate::machine) probation: Option<Probation>,
}

impl Taker {
    pub(super) fn owned(&self) -> impl Iterator<Item = u32> {
        self.kept.union(&self.releasing).copied()
    }

    pub(super) fn keep(&mut self, shard: u32, token: Token) {
        self.kept.insert(shard);
        self.grants.insert((token, shard));
        if let Some(probation) = &mut self.probation {
            probation.load_max = probation.load_max.max(self.kept.len());
        }
    }

    pub(super) fn forget(&mut self, shard: u32, token: Token) {
        self.kept.remove(&shard);
        self.grants.remove(&(token, shard));
        self.releasing.remove(&shard);
    }

    /// Returns the maximum that counts for balance.
    fn limit(&self) -> usize {
        self.probation.map_or(self.max, |probation| probation.load_max.min(self.max))
    }

    fn has_room(&self) -> bool {
        self.kept.len() + self.releasing.len() < self.limit()
    }

    fn is_below_max(&self) -> bool {
        self.kept.len() + self.releasing.len() < self.max
    }

    fn last_grant_rank(&self, id: MemberId) -> (usize, Option<Token>, Reverse<MemberId>) {
        (self.kept.len(), self.grants.last().map(|(token, _)| *token), Reverse(id))
    }
}

/// Sorts by load, and then the newest first: a rollout replaces the oldest members next.
type LoadRank = (usize, Reverse<MemberId>);

/// The loads of a balanced group.
#[derive(Clone, Copy)]
pub(super) struct FairShare {
    /// The load of each member whose maximum allows it.
    load: usize,
    /// The number of members that own one more.
    remainder: usize,
}

/// The takers of a group. Everything but `by_id` is an index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Takers {
    by_id: BTreeMap<MemberId, Taker>,
    by_load: BTreeSet<LoadRank>,
    by_load_and_last_grant: BTreeSet<(usize, Option<Token>, Reverse<MemberId>)>,
    on_probation_below_max: BTreeSet<LoadRank>,
    probations_by_due_time: BTreeSet<(u64, MemberId)>,
    with_room: BTreeSet<LoadRank>,
    settled_with_room: BTreeSet<LoadRank>,
    new_by_age: BTreeSet<(u64, MemberId)>,
    /// The number of takers with each maximum.
    maxima: BTreeMap<usize, usize>,
    releasing: usize,
}

impl Takers {
    pub(super) fn all(&self) -> &BTreeMap<MemberId, Taker> {
        &self.by_id
    }

    /// Returns the number of shards whose release is pending.
    pub(super) fn releasing(&self) -> usize {
        self.releasing
    }

    pub(super) fn insert(&mut self, id: MemberId, taker: Taker) {
        let rank = (taker.kept.len(), Reverse(id));
        self.by_load.insert(rank);
        self.by_load_and_last_grant.insert(taker.last_grant_rank(id));
        self.with_room.extend(taker.has_room().then_some(rank));
        match taker.new_since_ms {
            Some(since_ms) => _ = self.new_by_age.insert((since_ms, id)),
            None => self.settled_with_room.extend(taker.has_room().then_some(rank)),
        }
        if let Some(probation) = taker.probation {
            self.on_probation_below_max.extend(taker.is_below_max().then_some(rank));
            self.probations_by_due_time.insert((probation.penalty.due_ms, id));
        }

        *self.maxima.entry(taker.limit()).or_default() += 1;
        self.releasing += taker.releasing.len();
        self.by_id.insert(id, taker);
    }

    pub(super) fn remove(&mut self, id: MemberId) -> Option<Taker> {
        let taker = self.by_id.remove(&id)?;
        let rank = (taker.kept.len(), Reverse(id));
        self.by_load.remove(&rank);
        self.by_load_and_last_grant.remove(&taker.last_grant_rank(id));
        self.with_room.remove(&rank);
        match taker.new_since_ms {
            Some(since_ms) => self.new_by_age.remove(&(since_ms, id)),
            None => self.settled_with_room.remove(&rank),
        };
        if let Some(probation) = taker.probation {
            self.on_probation_below_max.remove(&rank);
            self.probations_by_due_time.remove(&(probation.penalty.due_ms, id));
        }

        if let Some(count @ 2..) = self.maxima.remove(&taker.limit()) {
            self.maxima.insert(taker.limit(), count - 1);
        }
        self.releasing -= taker.releasing.len();
        Some(taker)
    }

    /// Changes a taker and its place in the indexes. Returns `None` if the member takes no shards.
    pub(super) fn update<R>(&mut self, id: MemberId, change: impl FnOnce(&mut Taker) -> R) -> Option<R> {
        let mut taker = self.remove(id)?;
        let result = change(&mut taker);
        self.insert(id, taker);
        Some(result)
    }

    /// Returns the taker that settles next, and since when it takes shards.
    pub(super) fn oldest_new(&self) -> Option<(u64, MemberId)> {
        self.new_by_age.first().copied()
    }

    pub(super) fn most_loaded(&self) -> Option<MemberId> {
        self.by_load.last().map(|(_, id)| id.0)
    }

    /// Like [`Takers::most_loaded`]. On a tie, returns the taker that has gained a shard last.
    pub(super) fn most_loaded_lately(&self) -> Option<MemberId> {
        self.by_load_and_last_grant.last().map(|(.., id)| id.0)
    }

    /// Returns the next probation that is due, and when.
    pub(super) fn next_probation(&self) -> Option<(u64, MemberId)> {
        self.probations_by_due_time.first().copied()
    }

    /// Returns the least loaded taker on probation that is not avoided, or else the first avoided one.
    pub(super) fn last_resort(&self, avoided: &[MemberId]) -> Option<MemberId> {
        let other = self.on_probation_below_max.iter().map(|(_, id)| id.0).find(|id| !avoided.contains(id));
        other.or_else(|| avoided.iter().copied().find(|id| self.by_id.get(id).is_some_and(Taker::is_below_max)))
    }

    /// Returns the least loaded taker that has room.
    pub(super) fn least_loaded(&self) -> Option<MemberId> {
        self.with_room.first().map(|(_, id)| id.0)
    }

    /// Returns the least loaded settled taker that has room, unless it is above its share.
    pub(super) fn least_loaded_settled(&self, share: FairShare) -> Option<MemberId> {
        self.settled_with_room.first().filter(|(load, _)| *load <= share.load).map(|(_, id)| id.0)
    }

    /// Returns whether a move to any taker would make the loads more even.
    pub(super) fn is_uneven(&self) -> bool {
        self.is_underloaded(self.with_room.first())
    }

    fn is_underloaded(&self, taker: Option<&LoadRank>) -> bool {
        taker.zip(self.by_load.last()).is_some_and(|((load, _), (highest, _))| load + 1 < *highest)
    }

    /// Divides `count` shards among all takers. It visits only the distinct maxima below the share.
    pub(super) fn fair_share(&self, count: usize) -> FairShare {
        let (mut shards, mut takers) = (count, self.by_id.len());
        for (&max, &takers_with_max) in &self.maxima {
            if max > shards / takers {
                return FairShare { load: shards / takers, remainder: shards % takers };
            }
            shards -= max * takers_with_max;
            takers -= takers_with_max;
        }
        FairShare { load: count, remainder: 0 }
    }

    /// Returns how many shards the settled takers lack. It visits at most one taker for each shard.
    ///
    /// The share counts new takers too, or one that settles first would get shards only to pass them on.
    pub(super) fn shortfall(&self, FairShare { load: share, remainder }: FairShare) -> usize {
        if !self.is_underloaded(self.settled_with_room.first()) {
            return 0;
        }

        let settled = || self.settled_with_room.iter().map(|(load, id)| (*load, self.by_id[&id.0].limit()));
        let below_share = settled().take_while(|(load, _)| *load < share);
        let up_to_share: usize = below_share.map(|(load, max)| max.min(share) - load).sum();

        // The remainder stays with those that have it.
        let above_share = self.by_load.iter().rev().take_while(|(load, _)| *load > share).take(remainder).count();
        let may_exceed = settled().take_while(|(load, _)| *load <= share).filter(|(_, max)| *max > share);
        up_to_share + may_exceed.take(remainder - above_share).count()
    }
}
