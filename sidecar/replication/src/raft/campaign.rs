//! Gives an election the time that it needs, and backs off after failed ones. Pure: callers pass the time.
//!
//! openraft starts the next campaign after a fixed timeout, which a slow flush of the vote uses up. Every campaign begins
//! with a pre-vote. So a replica neither requests nor grants one while it flushes a vote, and for a pause afterwards. The
//! pause doubles with each term that elects no leader. A voter waits a round trip longer before it requests one, because
//! only then can the winner's first append arrive.

use std::time::Duration;

use tokio::time::Instant;

/// How often the pause doubles at most. With the default timing it then lasts 2 s.
const DOUBLINGS_MAX: u32 = 3;

/// The election in which a replica has last voted.
#[derive(Debug, Default)]
pub(super) struct CampaignBackoff {
    is_flushing: bool,
    /// The term and the time of the last stored vote, unless its leader is known.
    undecided: Option<(u64, Instant)>,
    failed_terms: u32,
}

impl CampaignBackoff {
    pub(super) fn begin_flush(&mut self) {
        self.is_flushing = true;
    }

    pub(super) fn record_vote(&mut self, term: u64, has_leader: bool, now: Instant) {
        let has_failed = self.undecided.is_some_and(|(earlier, _)| earlier < term);
        let failed_terms = if has_leader { 0 } else { DOUBLINGS_MAX.min(self.failed_terms + u32::from(has_failed)) };
        *self = Self { is_flushing: false, undecided: (!has_leader).then_some((term, now)), failed_terms };
    }

    /// Returns whether that election may still succeed.
    pub(super) fn is_active(&self, first_pause: Duration, round_trip: Duration, now: Instant) -> bool {
        let pause = first_pause * (1 << self.failed_terms) + round_trip;
        self.is_flushing || self.undecided.is_some_and(|(_, voted)| now < voted + pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_with_each_term_without_a_leader() {
        let (now, first, mut backoff) = (Instant::now(), Duration::from_millis(250), CampaignBackoff::default());
        let mut pauses_after = |term, has_leader| {
            backoff.begin_flush();
            assert!(backoff.is_active(first, Duration::ZERO, now + 100 * first), "a flush takes as long as it takes");
            backoff.record_vote(term, has_leader, now);
            (0..100).filter(|pauses| backoff.is_active(first, Duration::ZERO, now + first * *pauses)).count()
        };
        assert_eq!([1, 1, 2, 3, 4, 5].map(|term| pauses_after(term, false)), [1, 1, 2, 4, 8, 8]);
        assert_eq!([pauses_after(5, true), pauses_after(6, false)], [0, 1]);
    }
}
