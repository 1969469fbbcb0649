//! A client sidecar is served only while some member may grant it the right, and denied only while some member may not.
//!
//! A set of rules may be in force from when the driver requests it until every member has had a later one. So a member
//! that returns to earlier rules, or to none, after a restart or a snapshot is a violation.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use coterie_core::tenancy::Access;
use coterie_workloads::checkers::locks::Hold;

use crate::world::HOSTS;

/// How far a promise may reach beyond the last confirmed keep-alive: the session timeout.
const PROMISE_MS_MAX: u64 = 5_000;

/// The access of each client host.
pub type Grants = BTreeMap<&'static str, Access>;

#[derive(Debug)]
struct RuleSet {
    grants: Grants,
    requested_ms: u64,
    superseded_ms: Option<u64>,
}

/// The rules of a run over time. A set's number is its position.
#[derive(Debug, Default)]
pub struct Rights {
    sets: Vec<RuleSet>,
    /// The latest set that each member has had.
    known: BTreeMap<&'static str, usize>,
    /// The map and key of each write that was denied.
    pub denied_writes: BTreeSet<(String, String)>,
}

impl Rights {
    /// Returns whether the run has rules.
    pub fn has_rules(&self) -> bool {
        !self.sets.is_empty()
    }

    /// Returns the latest set and its number.
    pub fn latest(&self) -> Option<(usize, Grants)> {
        self.sets.last().map(|set| (self.sets.len() - 1, set.grants.clone()))
    }

    /// Requests a set that differs from the latest in these grants.
    pub fn request(&mut self, changes: impl IntoIterator<Item = (&'static str, Access)>, now_ms: u64) {
        let (_, mut grants) = self.latest().unwrap_or_default();
        grants.extend(changes);
        self.sets.push(RuleSet { grants, requested_ms: now_ms, superseded_ms: None });
    }

    /// Records that a member has this set.
    pub fn record_known(&mut self, member: &'static str, number: usize, now_ms: u64) {
        let known = self.known.entry(member).or_default();
        *known = number.max(*known);

        let oldest = self.oldest_known().unwrap_or_default();
        for set in &mut self.sets[..oldest] {
            set.superseded_ms.get_or_insert(now_ms);
        }
    }

    /// Returns whether every member has had the latest set.
    pub fn is_settled(&self) -> bool {
        self.oldest_known() == self.sets.len().checked_sub(1)
    }

    fn oldest_known(&self) -> Option<usize> {
        HOSTS.iter().map(|member| self.known.get(member).copied()).min().flatten()
    }

    /// Returns each access that some member may have granted a host during this time.
    pub fn possible(&self, host: &str, during_ms: RangeInclusive<u64>) -> Vec<Access> {
        let overlaps = |set: &&RuleSet| {
            set.requested_ms <= *during_ms.end() && set.superseded_ms.is_none_or(|end_ms| end_ms >= *during_ms.start())
        };
        self.sets.iter().filter(overlaps).map(|set| set.grants[host]).collect()
    }

    /// Checks a grant of a lock against the rules so far.
    ///
    /// # Errors
    /// Its promise rests on a keep-alive that no member should have confirmed.
    pub fn check_hold(&self, host: &str, hold: &Hold) -> Result<(), String> {
        let during_ms = hold.until_ms.saturating_sub(PROMISE_MS_MAX)..=u64::MAX;
        if self.possible(host, during_ms).iter().all(|access| *access < Access::Use) {
            return Err(format!(
                "lock {}: {host} kept it beyond a session timeout after its withdrawal\n{hold:?}",
                hold.lock
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOST: &str = "client-1";

    /// Returns a withdrawal at 100 ms that reaches the last member at 300 ms.
    fn withdrawal() -> Rights {
        let mut rights = Rights::default();
        rights.request([(HOST, Access::Use)], 0);
        rights.request([(HOST, Access::Read)], 100);
        for (member, now_ms) in HOSTS.into_iter().zip([110, 120, 300]) {
            assert!(!rights.is_settled());
            rights.record_known(member, 1, now_ms);
        }
        assert!(rights.is_settled());
        rights
    }

    #[test]
    fn former_rules_count_until_the_last_member_has_later_ones_and_never_again() {
        let mut rights = withdrawal();
        rights.record_known(HOSTS[0], 0, 400);
        assert_eq!(rights.possible(HOST, 0..=99), [Access::Use]);
        assert_eq!(rights.possible(HOST, 300..=500), [Access::Use, Access::Read]);
        assert_eq!(rights.possible(HOST, 301..=500), [Access::Read]);
    }

    #[test]
    fn a_promise_may_outlast_a_withdrawal_by_one_session_timeout() {
        let hold = |until_ms| Hold {
            lock: "kept".to_owned(),
            client: format!("{HOST}.keeper"),
            token: 1,
            share: None,
            granted_ms: 50,
            until_ms,
            released_ms: None,
            had_zero_ttl: false,
        };
        assert_eq!(withdrawal().check_hold(HOST, &hold(300 + PROMISE_MS_MAX)), Ok(()));
        assert!(withdrawal().check_hold(HOST, &hold(301 + PROMISE_MS_MAX)).is_err());
    }
}
