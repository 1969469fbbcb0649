//! Pending releases of group leaders, and the promises made to those leaders.
//!
//! The partition deposes a leader that does not release in time only after its sidecar has acked the release and
//! reported how long its promise lasts. The ack travels with the session's keep-alives. So no successor is elected
//! during a promise, even if this sidecar's replica lags.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use coterie_core::machine::PendingRelease;
use coterie_core::{GroupName, Term};

use crate::applications::sessions::tracker::ReleaseAck;
use crate::base::limits;

/// Expired promises are swept only once the table has this many entries.
const SWEEP_MIN: usize = 64;

/// The pending releases and promises of one session.
#[derive(Debug, Default)]
pub struct Releases(Mutex<ReleasesState>);

#[derive(Debug, Default)]
struct ReleasesState {
    /// When the keep-alive with the latest applied response was sent.
    sent_ms: u64,
    /// Until when each leader that was asked to release may be promised its term.
    until_ms: BTreeMap<(GroupName, Term), u64>,
    /// The latest promise in each group: the term, and until when.
    promises: BTreeMap<GroupName, (Term, u64)>,
}

impl Releases {
    /// Runs `decide` with the release deadline of each term, and records the promise that `promised` finds in its
    /// result. Both happen under one lock, so an ack never misses a promise.
    pub(crate) fn promise<T>(
        &self,
        group: &GroupName,
        decide: impl FnOnce(&dyn Fn(Term) -> Option<u64>) -> T,
        promised: impl FnOnce(&T) -> Option<(Term, u64)>,
        now_ms: u64,
    ) -> T {
        let mut state = self.lock();
        let answer = decide(&|term| state.until_ms.get(&(group.clone(), term)).copied());
        if let Some((term, until_ms)) = promised(&answer) {
            if state.promises.len() >= SWEEP_MIN && !state.promises.contains_key(group) {
                state.promises.retain(|_, (_, until_ms)| now_ms < *until_ms);
            }
            let promise = state.promises.entry(group.clone()).or_insert((term, until_ms));
            *promise = if promise.0 == term { (term, promise.1.max(until_ms)) } else { (term, until_ms) };
        }
        answer
    }

    /// Sets the pending releases from the response to a keep-alive sent at `sent_ms`. Returns whether one of them is
    /// new.
    pub(super) fn set_pending(&self, releases: &[PendingRelease], sent_ms: u64, now_ms: u64) -> bool {
        let mut state = self.lock();
        if sent_ms < state.sent_ms {
            // A newer response has overtaken this one.
            return false;
        }
        state.sent_ms = sent_ms;
        let before = std::mem::take(&mut state.until_ms);
        if releases.len() >= limits::RELEASES_MAX {
            // The list may be truncated.
            state.until_ms.clone_from(&before);
        }
        for PendingRelease { group, term, timeout_ms, .. } in releases {
            let of = (group.clone(), *term);
            let until_ms = before.get(&of).copied().unwrap_or(now_ms.saturating_add(*timeout_ms));
            state.until_ms.insert(of, until_ms);
        }
        state.until_ms.keys().any(|of| !before.contains_key(of))
    }

    /// Returns the acks for the next keep-alive.
    pub(super) fn acks(&self, now_ms: u64) -> Vec<ReleaseAck> {
        let state = self.lock();
        let ack = |((group, term), until_ms): (&(GroupName, Term), &u64)| {
            let promised_until_ms =
                state.promises.get(group).filter(|(promised, _)| promised == term).map_or(0, |(_, until_ms)| *until_ms);
            let left_ms = promised_until_ms.max(*until_ms).saturating_sub(now_ms);
            ReleaseAck { group: group.clone(), term: *term, left_ms }
        };
        state.until_ms.iter().map(ack).collect()
    }

    fn lock(&self) -> MutexGuard<'_, ReleasesState> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

#[cfg(test)]
mod tests {
    use coterie_core::SessionId;

    use super::*;

    fn release(group: &str, term: u64, timeout_ms: u64) -> PendingRelease {
        PendingRelease { group: group.into(), term: Term(term), timeout_ms, session: SessionId(1) }
    }

    /// Promises term 3 of `g` until `until_ms`, or less after a request to release.
    fn promise(releases: &Releases, until_ms: u64, now_ms: u64) -> u64 {
        let decide = |limit: &dyn Fn(Term) -> Option<u64>| until_ms.min(limit(Term(3)).unwrap_or(u64::MAX));
        releases.promise(&"g".into(), decide, |until_ms| Some((Term(3), *until_ms)), now_ms)
    }

    #[test]
    fn an_ack_covers_both_the_release_timeout_and_earlier_promises() {
        let releases = Releases::default();
        assert_eq!(promise(&releases, 900, 0), 900);
        assert!(releases.set_pending(&[release("g", 3, 100), release("h", 1, 50)], 5, 10));
        let left = |now_ms| releases.acks(now_ms).iter().map(|ack| ack.left_ms).collect::<Vec<_>>();
        assert_eq!(left(20), [880, 40]);
        assert_eq!(promise(&releases, 950, 30), 110, "no promise passes the release deadline");
        assert_eq!(left(30), [870, 30]);
        assert_eq!(left(2_000), [0, 0]);
    }

    #[test]
    fn the_first_notice_of_a_release_starts_its_timeout_and_a_finished_one_is_dropped() {
        let releases = Releases::default();
        assert!(releases.set_pending(&[release("g", 3, 100)], 5, 10));
        assert!(!releases.set_pending(&[release("g", 3, 100)], 50, 60), "the release is already known");
        assert_eq!(promise(&releases, 900, 60), 110);
        assert!(!releases.set_pending(&[], 40, 65), "an outdated response");
        assert_eq!(releases.acks(65).len(), 1);
        assert!(!releases.set_pending(&[], 60, 70));
        assert_eq!((releases.acks(70), promise(&releases, 900, 70)), (Vec::new(), 900));
        assert!(releases.set_pending(&[release("g", 4, 100)], 70, 80), "the release of a later term is new");
        assert_eq!(
            releases.acks(80),
            [ReleaseAck { group: "g".into(), term: Term(4), left_ms: 100 }],
            "the promise is for another term"
        );
    }

    #[test]
    fn expired_promises_are_swept() {
        let releases = Releases::default();
        for number in 0..2 * SWEEP_MIN as u64 {
            let promised = |(): &()| Some((Term(1), number + 1));
            releases.promise(&format!("g{number}").as_str().into(), |_| (), promised, number);
        }
        assert!(releases.lock().promises.len() <= SWEEP_MIN);
    }
}
