//! Flow control: bounds the proposals that are in flight in one partition.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use coterie_mutants::{Point, rarely};

use crate::quota_ledger::QuotaReservation;

/// Proposals that may be in flight in one partition: ten round trips' worth at the highest measured rate.
pub(crate) const IN_FLIGHT_MAX: usize = 4_096;
/// Bytes of commands that may be in flight in one partition.
pub(crate) const IN_FLIGHT_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Counts the proposals in flight and their bytes.
#[derive(Debug, Default)]
pub(crate) struct FlowControl {
    proposals: AtomicUsize,
    bytes: AtomicUsize,
}

/// A reservation for proposals in flight. Dropping it releases the reservation.
#[derive(Debug)]
pub(crate) struct Permit {
    flow_control: Arc<FlowControl>,
    count: usize,
    bytes: usize,
    /// Their room in a memory quota.
    pub(crate) quota: Option<QuotaReservation>,
}

impl FlowControl {
    /// Reserves capacity for `count` proposals of `bytes` in total. Returns `None` if that would exceed a limit.
    pub(crate) fn try_acquire(self: &Arc<Self>, count: usize, bytes: usize) -> Option<Permit> {
        // The permit is created first, so that dropping it undoes both counts.
        let permit = Permit { flow_control: self.clone(), count, bytes, quota: None };
        let proposals = self.proposals.fetch_add(count, Ordering::Relaxed) + count;
        let total = self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let is_within_limits = proposals <= IN_FLIGHT_MAX && total <= IN_FLIGHT_BYTES_MAX;
        (is_within_limits && !rarely(Point::Overloaded)).then_some(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.flow_control.proposals.fetch_sub(self.count, Ordering::Relaxed);
        self.flow_control.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod tests {
    use super::*;

    #[test]
    fn proposals_beyond_the_limits_are_rejected_until_a_permit_is_dropped() {
        let flow_control = Arc::new(FlowControl::default());
        let mut permits: Vec<_> = (0..IN_FLIGHT_MAX).map(|_| flow_control.try_acquire(1, 1).unwrap()).collect();
        assert!(flow_control.try_acquire(1, 1).is_none());
        permits.pop();
        let permit = flow_control.try_acquire(1, 1).unwrap();
        drop((permits, permit));
        let half = flow_control.try_acquire(1, IN_FLIGHT_BYTES_MAX / 2).unwrap();
        assert!(flow_control.try_acquire(1, IN_FLIGHT_BYTES_MAX / 2 + 1).is_none());
        drop(half);
        assert!(flow_control.try_acquire(1, IN_FLIGHT_BYTES_MAX).is_some());
    }
}
