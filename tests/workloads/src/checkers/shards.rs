//! Shards: a token has one owner, and every promise of a shard ends before one with a higher token begins. After the
//! faults, the shards spread evenly, and all watchers know their owners.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context as _, Result, ensure};

use super::messages::{self, Messages};

/// The number of shards. Neither three nor five owners divide it.
pub const SHARDS: u32 = 11;

/// One ownership of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShardGrant {
    /// The shard's index.
    pub shard: u32,
    /// The fencing token.
    pub token: u64,
    /// The owner.
    pub member: u64,
}

/// The observations of one group's shards.
#[derive(Clone, Debug, Default)]
pub struct Shards {
    /// The grants that an owner, a watcher or a message has shown.
    pub grants: BTreeSet<ShardGrant>,
    /// When the owner could work, from its first promise to the end of its longest, in milliseconds of the run.
    pub promises: BTreeMap<ShardGrant, Range<u64>>,
    /// The messages to the owners of keys.
    pub messages: Messages,
    /// What each sidecar's last member owns. It joins when the run stops, has no maximum, and stays.
    pub finally_owned: BTreeMap<String, BTreeSet<ShardGrant>>,
    /// The owners that each sidecar's watcher knows, without those that are asked to release.
    pub watched: BTreeMap<String, BTreeSet<ShardGrant>>,
}

impl Shards {
    /// Records a promise. One that ended before it arrived allows no work.
    pub fn record_promise(&mut self, grant: ShardGrant, period: Range<u64>) {
        self.grants.insert(grant);
        if !period.is_empty() {
            let known = self.promises.entry(grant).or_insert(period.clone());
            known.end = known.end.max(period.end);
        }
    }

    /// Records that an owner has stopped working of its own accord.
    pub fn record_stop(&mut self, grant: ShardGrant, now_ms: u64) {
        if let Some(period) = self.promises.get_mut(&grant) {
            period.end = period.end.min(now_ms);
        }
    }

    /// Returns whether the last members of these sidecars own all shards, in counts that differ by at most one, and each
    /// watcher agrees.
    pub fn have_settled(&self, sidecars: &[&str]) -> bool {
        let owned: Vec<_> = sidecars.iter().filter_map(|sidecar| self.finally_owned.get(*sidecar)).collect();
        let is_even = owned.iter().all(|one| owned.iter().all(|other| one.len() <= other.len() + 1));
        let all: BTreeSet<_> = owned.iter().copied().flatten().copied().collect();

        owned.len() == sidecars.len()
            && is_even
            && all.iter().map(|grant| grant.shard).eq(0..SHARDS)
            && sidecars.iter().all(|sidecar| self.watched.get(*sidecar) == Some(&all))
    }
}

/// Checks the shards of a run.
///
/// # Errors
/// The first violation.
pub fn check(Shards { grants, promises, messages, .. }: &Shards) -> Result<()> {
    for (&ShardGrant { shard, token, member }, next) in grants.iter().zip(grants.iter().skip(1)) {
        ensure!(
            (shard, token) != (next.shard, next.token),
            "shard {shard}: members {member} and {} both owned it under token {token}",
            next.member
        );
    }

    for ((earlier, ends), (later, begins)) in promises.iter().zip(promises.iter().skip(1)) {
        ensure!(
            earlier.shard != later.shard || ends.end <= begins.start,
            "shard {}: a promise outlasts the start of a higher token\n{earlier:?} {ends:?}\n{later:?} {begins:?}",
            earlier.shard
        );
    }

    messages::check(messages).context("to the owner of a key")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: ShardGrant = ShardGrant { shard: 3, token: 10, member: 1 };
    const SECOND: ShardGrant = ShardGrant { shard: 3, token: 20, member: 2 };

    fn promised<const N: usize>(promises: [(ShardGrant, Range<u64>); N]) -> Shards {
        let mut shards = Shards::default();
        promises.into_iter().for_each(|(grant, period)| shards.record_promise(grant, period));
        shards
    }

    #[test]
    fn a_promise_binds_until_its_end_unless_the_owner_stops() {
        let mut shards = promised([(FIRST, 0..90), (FIRST, 20..30), (SECOND, 50..120)]);
        assert!(check(&shards).is_err_and(|error| error.to_string().contains("a promise outlasts")));
        shards.record_stop(FIRST, 50);
        check(&shards).expect("the first owner has released");
    }

    #[test]
    fn other_shards_and_promises_that_arrive_too_late_do_not_overlap() {
        let other = ShardGrant { shard: 4, ..FIRST };
        check(&promised([(SECOND, 0..90), (other, 0..90), (FIRST, 60..60)])).expect("the history is valid");
    }

    #[test]
    fn a_token_that_falls_or_repeats_is_found() {
        for (next, what) in [(FIRST, "a higher token"), (ShardGrant { member: 3, ..SECOND }, "both owned")] {
            let error = check(&promised([(SECOND, 0..50), (next, 60..90)])).expect_err("the history is invalid");
            assert!(error.to_string().contains(what), "{error}");
        }
    }

    #[test]
    fn shards_have_settled_only_if_all_are_owned_evenly_and_the_watchers_agree() {
        let grants = |shards: Range<u32>| shards.map(|shard| ShardGrant { shard, ..FIRST }).collect::<BTreeSet<_>>();
        let of_both = |a, b| BTreeMap::from([("a".to_owned(), grants(a)), ("b".to_owned(), grants(b))]);
        let have_settled = |a, b, watched: Range<u32>| {
            let (finally_owned, watched) = (of_both(a, b), of_both(watched.clone(), watched));
            Shards { finally_owned, watched, ..Shards::default() }.have_settled(&["a", "b"])
        };

        assert!(have_settled(0..5, 5..11, 0..11));
        assert!(!have_settled(0..4, 4..11, 0..11), "uneven");
        assert!(!have_settled(0..5, 5..10, 0..10), "one has no owner");
        assert!(!have_settled(0..5, 5..11, 0..10), "the watchers lag");
    }
}
