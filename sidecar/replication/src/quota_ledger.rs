//! Counts what admitted commands add to a partition group, until a measurement has seen it.

use std::sync::{Arc, Mutex, MutexGuard};

use coterie_core::quota::ChargedMemory;

/// The ledger that the local replicas of one partition group share.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuotaLedger(Arc<Mutex<Balance>>);

#[derive(Debug, Default)]
struct Balance {
    in_flight: ChargedMemory,
    applied_bytes: u64,
    has_reserved: bool,
}

/// What some commands in flight add. It is dropped once they are applied or lost.
#[derive(Debug)]
pub(crate) struct QuotaReservation {
    ledger: QuotaLedger,
    added: ChargedMemory,
}

impl QuotaLedger {
    pub(crate) fn in_flight(&self) -> ChargedMemory {
        self.balance().in_flight
    }

    pub(crate) fn has_reserved(&self) -> bool {
        self.balance().has_reserved
    }

    pub(crate) fn reserve(&self, added: ChargedMemory) -> QuotaReservation {
        let mut balance = self.balance();
        balance.in_flight = balance.in_flight + added;
        balance.has_reserved = true;
        QuotaReservation { ledger: self.clone(), added }
    }

    /// Returns true each time that commands have added so many bytes.
    pub(crate) fn has_grown_by(&self, bytes: u64) -> bool {
        let mut balance = self.balance();
        let has_grown = balance.applied_bytes >= bytes;
        if has_grown {
            balance.applied_bytes = 0;
        }
        has_grown
    }

    fn balance(&self) -> MutexGuard<'_, Balance> {
        self.0.lock().expect("the lock is not poisoned")
    }
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        let mut balance = self.ledger.balance();
        balance.in_flight = balance.in_flight - self.added;
        balance.applied_bytes += self.added.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reservation_is_in_flight_until_it_is_dropped_and_then_asks_for_one_measurement() {
        let (ledger, added) = (QuotaLedger::default(), ChargedMemory { bytes: 100, coordination_bytes: 40 });
        assert!(!ledger.has_reserved());
        let (first, second) = (ledger.reserve(added), ledger.reserve(added));
        assert_eq!(ledger.in_flight(), added + added);

        drop(first);
        assert_eq!((ledger.in_flight(), ledger.has_grown_by(200)), (added, false));
        drop(second);
        assert_eq!([ledger.has_grown_by(200), ledger.has_grown_by(200)], [true, false]);
        assert!(ledger.has_reserved());
    }
}
