//! The attempts that one consumer has started and not settled, and when the partition must hear of them. Pure: callers pass
//! the time, in monotonic milliseconds.
//!
//! | report | is due | names |
//! |---|---|---|
//! | of starts | once a start is [`START_REPORT_DELAY_MS`] old, and when the consumer ends | the unreported attempts |
//! | of a heartbeat | once a quarter of a hold time, or [`HEARTBEAT_WRITE_MS_MAX`], has passed since the last | all attempts |

use std::collections::{BTreeMap, BTreeSet};

use coterie_core::TaskId;

use crate::base::limits::{DELIVERIES_KEPT, HEARTBEAT_WRITE_MS_MAX, START_REPORT_DELAY_MS};

/// A task and its attempt number.
pub(super) type Attempt = (TaskId, u32);

/// What the partition knows of a started attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Unreported,
    /// Unreported, and its consumer may have given up. Its report counts the attempt, and no heartbeat extends it.
    Abandoned,
    Held,
    Lost,
}

impl Standing {
    fn is_unreported(self) -> bool {
        matches!(self, Self::Unreported | Self::Abandoned)
    }
}

#[derive(Clone, Copy, Debug)]
struct StartedAttempt {
    standing: Standing,
    /// When it started, or when the last successful report of it was sent.
    since_ms: u64,
    /// 0 for none.
    hold_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct StartedAttempts {
    attempts: BTreeMap<Attempt, StartedAttempt>,
    has_started: bool,
    /// Whether the partition has had a report. Until then it infers the consumer's starts.
    has_reported: bool,
    /// Whether a task runs that sends the reports of starts.
    pub(super) has_reporter: bool,
}

impl StartedAttempts {
    pub(super) fn start(&mut self, attempt: Attempt, hold_ms: u64, now_ms: u64) {
        self.has_started = true;
        self.attempts.entry(attempt).or_insert(StartedAttempt {
            standing: Standing::Unreported,
            since_ms: now_ms,
            hold_ms,
        });

        // Attempts that are settled through another sidecar stay here.
        if self.attempts.len() > DELIVERIES_KEPT {
            let oldest = self.attempts.iter().min_by_key(|(_, it)| (it.standing != Standing::Lost, it.since_ms));
            let oldest = *oldest.expect("there are attempts").0;
            self.attempts.remove(&oldest);
        }
    }

    pub(super) fn settle(&mut self, attempt: Attempt) {
        self.attempts.remove(&attempt);
    }

    /// Stops extending an attempt. Its start is still reported.
    pub(super) fn abandon(&mut self, attempt: Attempt) {
        match self.attempts.get_mut(&attempt) {
            Some(started) if started.standing.is_unreported() => started.standing = Standing::Abandoned,
            _ => self.settle(attempt),
        }
    }

    /// Returns the report that the partition lacks, if any. The first one may be empty.
    pub(super) fn unreported(&self) -> Option<BTreeSet<Attempt>> {
        let unreported: BTreeSet<_> = self.with(Standing::is_unreported).map(|(attempt, _)| attempt).collect();
        (!unreported.is_empty() || (self.has_started && !self.has_reported)).then_some(unreported)
    }

    pub(super) fn is_start_report_due(&self, now_ms: u64) -> bool {
        !self.has_reported
            || self.with(Standing::is_unreported).any(|(_, it)| now_ms >= it.since_ms + START_REPORT_DELAY_MS)
    }

    /// Returns the report of a heartbeat, if one is due.
    pub(super) fn due_at_heartbeat(&self, now_ms: u64) -> Option<BTreeSet<Attempt>> {
        let running = || self.with(|standing| matches!(standing, Standing::Unreported | Standing::Held));
        let is_due = running().any(|(_, it)| {
            let period_ms =
                if it.hold_ms == 0 { HEARTBEAT_WRITE_MS_MAX } else { HEARTBEAT_WRITE_MS_MAX.min(it.hold_ms / 4) };
            now_ms >= it.since_ms + period_ms
        });
        is_due.then(|| running().map(|(attempt, _)| attempt).collect())
    }

    /// Records the partition's reply to a report that was sent at `sent_ms`.
    pub(super) fn record_reply(&mut self, reported: &BTreeSet<Attempt>, lost: &[Attempt], sent_ms: u64) {
        self.has_reported = true;
        for attempt in reported {
            let Some(started) = self.attempts.get_mut(attempt) else { continue };
            match started.standing {
                Standing::Unreported | Standing::Held => {
                    started.standing = if lost.contains(attempt) { Standing::Lost } else { Standing::Held };
                    started.since_ms = started.since_ms.max(sent_ms);
                }
                Standing::Abandoned => self.settle(*attempt),
                Standing::Lost => {}
            }
        }
    }

    pub(super) fn longest_hold_ms(&self) -> u64 {
        self.attempts.values().map(|started| started.hold_ms).max().unwrap_or(0)
    }

    pub(super) fn lost(&self) -> impl Iterator<Item = Attempt> {
        self.with(|standing| standing == Standing::Lost).map(|(attempt, _)| attempt)
    }

    fn with(&self, matches: fn(Standing) -> bool) -> impl Iterator<Item = (Attempt, &StartedAttempt)> {
        self.attempts.iter().filter(move |(_, it)| matches(it.standing)).map(|(attempt, it)| (*attempt, it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Attempt = (TaskId(1), 1);
    const SECOND: Attempt = (TaskId(2), 1);
    const HOLD_MS: u64 = 2_000;
    const NO_HOLD: u64 = 0;

    #[test]
    fn tasks_that_are_settled_quickly_cost_one_report_in_all() {
        let mut started = StartedAttempts::default();
        assert_eq!(started.unreported(), None, "the partition keeps inferring");
        started.start(FIRST, NO_HOLD, 0);
        started.settle(FIRST);
        assert_eq!(started.unreported(), Some(BTreeSet::new()));
        started.record_reply(&BTreeSet::new(), &[], START_REPORT_DELAY_MS);

        started.start(SECOND, NO_HOLD, 1_000);
        let due_ms = 1_000 + START_REPORT_DELAY_MS;
        assert_eq!([due_ms - 1, due_ms].map(|now_ms| started.is_start_report_due(now_ms)), [false, true]);
        started.settle(SECOND);
        assert_eq!(started.unreported(), None);
    }

    #[test]
    fn a_heartbeat_writes_once_a_quarter_of_the_shortest_hold_has_passed() {
        let mut started = StartedAttempts::default();
        started.start(FIRST, NO_HOLD, 0);
        assert_eq!(started.due_at_heartbeat(HEARTBEAT_WRITE_MS_MAX - 1), None);
        assert_eq!(started.due_at_heartbeat(HEARTBEAT_WRITE_MS_MAX), Some([FIRST].into()));

        started.start(SECOND, HOLD_MS, 0);
        assert_eq!(started.due_at_heartbeat(HOLD_MS / 4), Some([FIRST, SECOND].into()));
        started.record_reply(&[FIRST, SECOND].into(), &[], HOLD_MS / 4);
        assert_eq!(started.due_at_heartbeat(HOLD_MS / 2 - 1), None);
    }

    #[test]
    fn a_lost_attempt_is_listed_until_it_is_settled_and_not_reported_again() {
        let mut started = StartedAttempts::default();
        started.start(FIRST, HOLD_MS, 0);
        started.record_reply(&[FIRST].into(), &[FIRST], 200);
        // The reply to an earlier report comes late.
        started.record_reply(&[FIRST].into(), &[], 100);
        assert_eq!((started.lost().collect(), started.due_at_heartbeat(10 * HOLD_MS)), (vec![FIRST], None));

        started.settle(FIRST);
        assert_eq!(started.lost().count(), 0);
    }

    #[test]
    fn an_abandoned_attempt_is_reported_once_and_never_extended() {
        let mut started = StartedAttempts::default();
        started.start(FIRST, HOLD_MS, 0);
        started.record_reply(&[FIRST].into(), &[], 0);
        started.start(SECOND, HOLD_MS, 0);
        started.abandon(FIRST);
        started.abandon(SECOND);
        assert_eq!((started.unreported(), started.due_at_heartbeat(HOLD_MS)), (Some([SECOND].into()), None));

        started.record_reply(&[SECOND].into(), &[], 0);
        assert_eq!((started.unreported(), started.due_at_heartbeat(HOLD_MS)), (None, None));
    }

    #[test]
    fn attempts_that_are_never_settled_here_are_bounded() {
        let mut started = StartedAttempts::default();
        (0..2 * DELIVERIES_KEPT as u64).for_each(|number| started.start((TaskId(number), 1), NO_HOLD, number));
        assert_eq!(started.unreported().unwrap().first(), Some(&(TaskId(DELIVERIES_KEPT as u64), 1)));
    }
}
