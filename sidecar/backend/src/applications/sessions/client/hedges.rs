//! Decides, without I/O, when a session gets hedged keep-alives beside its scheduled one.
//!
//! A guarantee counts from the sending of a keep-alive. On slow links much of it has passed when the confirmation arrives,
//! and a failover, followed by a search for the new leader, would outlast the rest. So a session whose keep-alive is not
//! confirmed within a short period is *hedged*: every replica gets a keep-alive in each period, however many are in flight.
//! The guarantee is then fresh when a leader dies, and the next leader confirms it as soon as it serves.

use std::collections::BTreeSet;
use std::time::Duration;

use coterie_core::PartitionId;
use tokio::time::Instant;

/// The periods in one interval of scheduled keep-alives.
const PERIODS: u32 = 5;
/// A busy machine alone may delay a confirmation for this long.
const PERIOD_MIN: Duration = Duration::from_millis(200);

/// The hedged keep-alives of all sessions of a sidecar.
#[derive(Debug)]
pub(super) struct HedgeSchedule {
    period: Duration,
    /// The partitions whose last scheduled keep-alive is in flight, has failed, or was confirmed late.
    partitions: BTreeSet<PartitionId>,
    due: Option<Instant>,
}

impl HedgeSchedule {
    pub(super) fn new(keep_alive_interval: Duration) -> Self {
        Self { period: PERIOD_MIN.max(keep_alive_interval / PERIODS), partitions: BTreeSet::new(), due: None }
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Records that a scheduled keep-alive is sent.
    pub(super) fn record_sent(&mut self, partition: &PartitionId, now: Instant) {
        self.partitions.insert(partition.clone());
        self.due.get_or_insert(now + self.period);
    }

    /// Records how long the confirmation of a scheduled keep-alive took.
    pub(super) fn record_confirmation(&mut self, partition: &PartitionId, took: Duration) {
        if took < self.period {
            self.partitions.remove(partition);
            self.due.take_if(|_| self.partitions.is_empty());
        }
    }

    /// Returns the partitions to hedge at this moment, and forgets those for which `is_needed` is false.
    pub(super) fn take_due(&mut self, now: Instant, is_needed: impl Fn(&PartitionId) -> bool) -> Vec<PartitionId> {
        if self.due.is_none_or(|due| now < due) {
            return Vec::new();
        }

        self.partitions.retain(is_needed);
        self.due = (!self.partitions.is_empty()).then_some(now + self.period);
        self.partitions.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_millis(300);

    fn partition(index: u32) -> PartitionId {
        PartitionId { group: "data".into(), index }
    }

    fn with_two_sent() -> (HedgeSchedule, Instant) {
        let (mut hedges, sent) = (HedgeSchedule::new(PERIOD * PERIODS), Instant::now());
        hedges.record_sent(&partition(1), sent);
        hedges.record_sent(&partition(2), sent);
        (hedges, sent)
    }

    #[test]
    fn only_a_keep_alive_that_is_unconfirmed_after_a_period_is_hedged() {
        let (mut hedges, sent) = with_two_sent();
        hedges.record_confirmation(&partition(1), PERIOD / 2);

        assert_eq!(hedges.take_due(sent + PERIOD / 2, |_| true), []);
        assert_eq!(hedges.take_due(sent + PERIOD, |_| true), [partition(2)]);
        assert_eq!(hedges.due(), Some(sent + 2 * PERIOD));
    }

    #[test]
    fn hedging_lasts_until_a_confirmation_is_quick_or_it_is_not_needed() {
        let (mut hedges, sent) = with_two_sent();
        hedges.record_confirmation(&partition(1), 2 * PERIOD);
        assert_eq!(hedges.take_due(sent + 2 * PERIOD, |it| it.index == 1), [partition(1)]);

        hedges.record_confirmation(&partition(1), PERIOD / 2);
        assert_eq!(hedges.due(), None);
    }
}
