//! What a leader has heard from its followers. Pure: callers pass the time.
//!
//! A response says two things, which differ by its round trip:
//!
//! | it proves | as of | used for |
//! |---|---|---|
//! | that the follower has voted for no other leader | when the request was *sent* | the lease, and confirmations of reads |
//! | that the leader is in *contact* with the follower | when it *arrived* | admitting writes, running timers, the status |
//!
//! Only the first matters for safety. A leader whose round trips outlast the lease never holds one, but stays in contact.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::raft::{AppendError, ConflictHint};
use tokio::time::Instant;

use crate::timing::with_round_trips;
use crate::types::{AppendResult, LogId};

/// The longest round trip of a heartbeat that extends the contact. Several are in flight, so even their late responses arrive
/// often, and one that an outage has delayed must not hide the next outage.
const HEARTBEAT_ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// The kind of request that a follower has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AckKind {
    /// A vote grants no lease. It includes a flush, like the first response of a term, and so shows how long that may take.
    Vote {
        last_log_id: Option<LogId>,
    },
    Heartbeat,
    Append,
}

/// The acks of the newest term in which this replica has campaigned.
#[derive(Debug, Default)]
pub(super) struct Acks {
    term: u64,
    followers: BTreeMap<u64, FollowerAcks>,
}

/// The acks of one follower.
#[derive(Clone, Copy, Debug)]
pub(super) struct FollowerAcks {
    /// When the newest heartbeat or append that it has acknowledged was sent.
    pub(super) sent: Option<Instant>,
    arrived: Instant,
    /// The duration of its last heartbeat or vote.
    pub(super) round_trip: Duration,
    /// The duration of its last append, which includes the transfer and the flush.
    append_time: Duration,
    /// The end of its log when it voted, until it has answered an append.
    last_log_id: Option<LogId>,
}

impl FollowerAcks {
    /// Returns whether the follower has responded within `silence_max`, extended by its round trips.
    pub(super) fn is_in_contact(&self, silence_max: Duration, now: Instant) -> bool {
        now < self.arrived + with_round_trips(silence_max, self.round_trip)
    }
}

impl Acks {
    pub(super) fn record(&mut self, term: u64, node: u64, kind: AckKind, sent: Instant, now: Instant) {
        if term < self.term {
            return;
        }
        if term > self.term {
            *self = Self { term, followers: BTreeMap::new() };
        }

        let first = FollowerAcks {
            sent: None,
            arrived: now,
            round_trip: now - sent,
            append_time: Duration::ZERO,
            last_log_id: None,
        };
        let follower = self.followers.entry(node).or_insert(first);
        follower.arrived = now;
        follower.sent = follower.sent.max((!matches!(kind, AckKind::Vote { .. })).then_some(sent));
        match kind {
            AckKind::Vote { last_log_id } => (follower.round_trip, follower.last_log_id) = (now - sent, last_log_id),
            AckKind::Heartbeat => follower.round_trip = HEARTBEAT_ROUND_TRIP_MAX.min(now - sent),
            AckKind::Append => (follower.append_time, follower.last_log_id) = (now - sent, None),
        }
    }

    pub(super) fn of(&self, term: u64, node: u64) -> Option<&FollowerAcks> {
        self.followers.get(&node).filter(|_| term == self.term)
    }

    /// Adds the end of a voter's log to its first conflict. The wire carries no such hint, and without one a new leader
    /// commits only after a binary search of a lagging follower's log, with a round trip for each step.
    pub(super) fn add_conflict_hint(&self, term: u64, node: u64, result: &mut AppendResult) {
        if let Err(AppendError::Conflict { hint, .. }) = result {
            *hint = self.of(term, node).and_then(|it| it.last_log_id).map(|last| ConflictHint::new(vec![last]));
        }
    }

    /// Returns how long the slowest of these followers took for its last append.
    pub(super) fn append_time(&self, nodes: impl IntoIterator<Item = u64>) -> Duration {
        nodes.into_iter().filter_map(|node| Some(self.followers.get(&node)?.append_time)).max().unwrap_or_default()
    }

    /// Returns whether the leader and the followers that meet `condition` are a quorum.
    pub(super) fn has_quorum(&self, of: Electorate<'_>, condition: impl Fn(&FollowerAcks) -> bool) -> bool {
        is_majority(of.voter_sets, |voter| voter == of.leader || self.of(of.term, voter).is_some_and(&condition))
    }

    /// Returns the latest time such that a quorum has acknowledged requests that were sent then or later.
    pub(super) fn quorum_sent(&self, of: Electorate<'_>, now: Instant) -> Option<Instant> {
        let times = self.followers.values().filter_map(|follower| follower.sent).chain([now]);
        times.filter(|time| self.has_quorum(of, |follower| follower.sent >= Some(*time))).max()
    }
}

/// A leader and its voters. A joint configuration has two sets.
#[derive(Clone, Copy)]
pub(super) struct Electorate<'a> {
    pub(super) term: u64,
    pub(super) leader: u64,
    pub(super) voter_sets: &'a [BTreeSet<u64>],
}

/// Returns whether a majority of each voter set `agrees`.
pub(super) fn is_majority(voter_sets: &[BTreeSet<u64>], agrees: impl Fn(u64) -> bool) -> bool {
    let has_majority = |voters: &BTreeSet<u64>| 2 * voters.iter().filter(|it| agrees(**it)).count() > voters.len();
    !voter_sets.is_empty() && voter_sets.iter().all(has_majority)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_joint_configuration_needs_a_majority_of_both_voter_sets() {
        let is_majority = |sets: &[BTreeSet<u64>], agreed: &[u64]| is_majority(sets, |voter| agreed.contains(&voter));
        let joint = [BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4, 5])];
        assert!(is_majority(&[BTreeSet::from([1])], &[1]));
        assert!(is_majority(&joint[..1], &[1, 2]));
        assert!(!is_majority(&joint[..1], &[1, 4]), "4 does not vote");
        assert!(!is_majority(&joint[..1], &[1, 1]), "a voter counts once");
        assert!(!is_majority(&joint, &[1, 3]), "the leader is not in the new set");
        assert!(is_majority(&joint, &[1, 3, 4]));
    }

    #[test]
    fn a_lease_counts_from_sending_and_contact_from_arrival() {
        let (start, mut acks) = (Instant::now(), Acks::default());
        let (arrival, lease) = (start + 500 * MS, 400 * MS);
        let five = Electorate { term: 7, leader: 1, voter_sets: &[BTreeSet::from([1, 2, 3, 4, 5])] };

        acks.record(7, 2, AckKind::Heartbeat, start + 100 * MS, arrival);
        acks.record(7, 3, AckKind::Vote { last_log_id: None }, start, arrival);
        acks.record(6, 4, AckKind::Heartbeat, start, arrival);
        assert_eq!(acks.quorum_sent(five, arrival), None, "neither a vote nor an earlier term grants a lease");
        assert!(acks.has_quorum(five, |follower| follower.is_in_contact(lease, arrival + lease)));
        assert!(!acks.has_quorum(five, |follower| follower.is_in_contact(lease, arrival + 3 * lease)));

        acks.record(7, 3, AckKind::Append, start, arrival);
        assert_eq!(acks.quorum_sent(five, arrival), Some(start));
        assert_eq!(acks.quorum_sent(Electorate { term: 8, ..five }, arrival), None);
    }

    #[test]
    fn only_the_first_conflict_of_a_voter_names_the_end_of_its_log() {
        let (mut acks, now, (term, voter)) = (Acks::default(), Instant::now(), (2, 3));
        let at = |index| LogId::new(crate::types::LeaderId { term: 1, node_id: 1 }, index);
        acks.record(term, voter, AckKind::Vote { last_log_id: Some(at(90)) }, now, now);
        acks.record(term, voter, AckKind::Heartbeat, now, now);

        for hint in [Some(ConflictHint::new(vec![at(90)])), None] {
            let mut result = Err(AppendError::Conflict { log_id: at(100), hint: None });
            acks.add_conflict_hint(term, voter, &mut result);
            assert_eq!(result, Err(AppendError::Conflict { log_id: at(100), hint }));
            acks.record(term, voter, AckKind::Append, now, now);
        }
    }
}
