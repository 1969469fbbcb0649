//! The free memory and disk space of each replica, as its leader knows it.
//!
//! ```text
//!  follower ── every response to a heartbeat or an append carries its FreeSpace ──▶ leader: FollowerSpace
//!      one replica lacks memory, or a majority lacks disk space   ─▶ the leader rejects writes
//!      the leader lacks disk space and a follower does not        ─▶ the leader transfers leadership
//! ```
//!
//! A follower reports a shortage as soon as its own volume would reject growth. It still accepts the leader's entries
//! from its reserve. So commands that end sessions still fit, and no accepted write waits for a majority that cannot
//! form. A single replica that is short of memory stops writes, because it must apply every committed entry and would
//! be killed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

use coterie_core::MemberName;
use coterie_core::capacity::{Shortage, WriteClass};
use serde::{Deserialize, Serialize};

use crate::transport::Target;

/// How long a follower's report counts: several heartbeats. A follower that is silent for longer is unreachable, not
/// full.
const REPORT_TTL_MS: u64 = 2_000;

/// Whether a replica has the capacity for applications' writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FreeSpace {
    /// The replica accepts all writes.
    Ample,
    /// The replica accepts only essential commands. The text describes the shortage.
    Short(String),
    /// The replica accepts some classes of commands.
    Limited { memory: Option<Shortage>, volume: Option<Shortage> },
}

impl FreeSpace {
    /// Returns why the replica lacks memory for this class of commands.
    pub(crate) fn memory_shortage(&self, class: WriteClass) -> Option<&str> {
        match self {
            Self::Ample | Self::Short(_) => None,
            Self::Limited { memory, volume: _ } => memory.as_ref()?.rejection_reason(class),
        }
    }

    /// Returns why the replica lacks disk space for this class of commands.
    pub(crate) fn volume_shortage(&self, class: WriteClass) -> Option<&str> {
        match self {
            Self::Ample => None,
            Self::Short(reason) => (class < WriteClass::Essential).then_some(reason),
            Self::Limited { memory: _, volume } => volume.as_ref()?.rejection_reason(class),
        }
    }
}

/// A response to an append or a heartbeat, with the follower's free space.
#[derive(Serialize, Deserialize)]
pub(crate) struct WithFreeSpace<A> {
    /// Raft's response.
    pub(crate) response: A,
    /// The free space of the follower.
    pub(crate) free_space: FreeSpace,
}

/// The latest free-space report of each follower.
#[derive(Debug, Default)]
pub(crate) struct FollowerSpace {
    reports: Mutex<BTreeMap<u64, Report>>,
    rejected: AtomicBool,
}

#[derive(Debug)]
struct Report {
    member: MemberName,
    free_space: FreeSpace,
    at_ms: u64,
}

impl FollowerSpace {
    /// Records a follower's report at this monotonic time.
    pub(crate) fn note(&self, from: &Target, free_space: FreeSpace, at_ms: u64) {
        self.reports().insert(from.node.0, Report { member: from.member.clone(), free_space, at_ms });
    }

    /// Returns why the followers cannot accept this class of commands, with their names. Returns `None` if they can.
    pub(crate) fn shortage(
        &self,
        class: WriteClass,
        voters: impl FnOnce() -> BTreeSet<u64>,
        now_ms: u64,
    ) -> Option<String> {
        let reports = self.reports();
        let fresh = || reports.iter().filter(|(_, report)| report.is_fresh(now_ms));
        if let Some((member, reason)) =
            fresh().find_map(|(_, it)| Some((&it.member, it.free_space.memory_shortage(class)?)))
        {
            return Some(format!("a replica lacks memory: {member}: {reason}"));
        }
        let short: Vec<_> =
            fresh().filter_map(|(node, report)| Some((node, report.free_space.volume_shortage(class)?))).collect();
        if short.is_empty() {
            return None;
        }
        let voters = voters();
        let short: Vec<_> = short.into_iter().filter(|(node, _)| voters.contains(node)).collect();
        if 2 * (voters.len() - short.len()) > voters.len() {
            return None;
        }
        let reasons = short.iter().map(|(node, reason)| format!("{}: {reason}", reports[node].member));
        Some(format!("a majority of its replicas lacks disk space: {}", reasons.collect::<Vec<_>>().join("; ")))
    }

    /// Returns whether a follower has recently reported free disk space.
    pub(crate) fn is_ample(&self, node: u64, now_ms: u64) -> bool {
        self.reports().get(&node).is_some_and(|report| {
            report.is_fresh(now_ms) && report.free_space.volume_shortage(WriteClass::Data).is_none()
        })
    }

    /// Records that a command was rejected because this replica's own volume is full.
    pub(crate) fn note_rejected(&self) {
        self.rejected.store(true, Ordering::Relaxed);
    }

    /// Returns whether such a rejection happened since the last call.
    pub(crate) fn take_rejected(&self) -> bool {
        self.rejected.swap(false, Ordering::Relaxed)
    }

    fn reports(&self) -> MutexGuard<'_, BTreeMap<u64, Report>> {
        self.reports.lock().expect("the lock is not poisoned")
    }
}

impl Report {
    fn is_fresh(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.at_ms) < REPORT_TTL_MS
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use coterie_core::NodeId;

    use super::*;

    fn target(node: u64) -> Target {
        Target { node: NodeId(node), member: MemberName(format!("member-{node}")) }
    }

    fn short() -> FreeSpace {
        FreeSpace::Short("7 bytes left".to_owned())
    }

    #[test]
    fn writes_stop_when_the_voters_with_free_space_are_not_a_majority() {
        // Voters, followers with a shortage, and whether writes are rejected.
        for (voters, short_count, is_rejected) in
            [(1, 0, false), (2, 0, false), (2, 1, true), (3, 1, false), (3, 2, true), (5, 2, false), (5, 3, true)]
        {
            let follower_space = FollowerSpace::default();
            for node in 2..=voters {
                follower_space.note(
                    &target(node),
                    if node < 2 + short_count { short() } else { FreeSpace::Ample },
                    100,
                );
            }
            let reason = follower_space.shortage(WriteClass::Data, || (1..=voters).collect(), 100);
            assert_eq!(reason.is_some(), is_rejected, "{voters} {short_count}");
            assert!(reason.is_none_or(|reason| reason.contains("member-2: 7 bytes left")));
        }
    }

    #[test]
    fn a_shortage_report_expires_or_is_replaced_by_a_newer_one() {
        let follower_space = FollowerSpace::default();
        let voters = || BTreeSet::from([1, 2]);
        follower_space.note(&target(2), short(), 100);
        assert!(follower_space.shortage(WriteClass::Data, voters, 100 + REPORT_TTL_MS - 1).is_some());
        assert!(follower_space.shortage(WriteClass::Data, voters, 100 + REPORT_TTL_MS).is_none());
        assert!(!follower_space.is_ample(2, 100));
        follower_space.note(&target(2), FreeSpace::Ample, 200);
        assert!(follower_space.shortage(WriteClass::Data, voters, 200).is_none());
        assert!(follower_space.is_ample(2, 200) && !follower_space.is_ample(2, 200 + REPORT_TTL_MS));
        // A replica that is not a voter does not count.
        follower_space.note(&target(9), short(), 300);
        assert!(follower_space.shortage(WriteClass::Data, voters, 300).is_none());
    }
}
