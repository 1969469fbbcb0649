//! Keeps a sender's messages, or its writes, in order when its route changes, by rejecting one that a later one has overtaken.

use std::collections::HashMap;
use std::sync::Mutex;

use coterie_proto::peer::Opening;

use crate::base::limits;
use crate::transport::connection::Caller;

/// The newest route on which each recent sender has delivered anything.
#[derive(Default)]
pub(crate) struct RouteOrder(Mutex<Generations>);

/// `recent` replaces `earlier` when it is full, and periodically. Entries outlive their connections, so each table is one
/// allocation. Small allocations would keep the allocator's pages of departed pods resident.
#[derive(Default)]
struct Generations {
    recent: HashMap<Sender, u64>,
    earlier: HashMap<Sender, u64>,
}

#[derive(PartialEq, Eq, Hash)]
struct Sender {
    /// A caller that claims the run of another one must not block that one's messages.
    certificate_fingerprint: u64,
    run: u64,
    dialled: u64,
}

impl RouteOrder {
    /// Returns whether a message on the link with this opening may be delivered.
    pub(crate) fn admits(&self, by: &Caller, opening: &Opening) -> bool {
        let certificate_fingerprint = by.certificate_fingerprint();
        let sender = Sender { certificate_fingerprint, run: opening.from_run, dialled: opening.dialled };
        let Generations { recent, earlier } = &mut *self.0.lock().expect("no panic while the lock is held");

        let newest = recent.entry(sender).or_insert_with_key(|sender| earlier.get(sender).copied().unwrap_or_default());
        *newest = opening.route.max(*newest);
        let is_newest = *newest == opening.route;

        if recent.len() >= limits::SENDERS_KEPT {
            std::mem::swap(recent, earlier);
            recent.clear();
        }
        is_newest
    }

    /// Forgets the senders that have been silent since the previous call, and frees their table.
    pub(crate) fn forget_silent(&self) {
        let Generations { recent, earlier } = &mut *self.0.lock().expect("no panic while the lock is held");
        *earlier = std::mem::take(recent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admits(order: &RouteOrder, from_run: u64, route: u64) -> bool {
        order.admits(&Caller::default(), &Opening { from_run, route, ..Opening::default() })
    }

    #[test]
    fn a_message_on_a_former_route_is_refused_once_a_later_route_has_delivered_one() {
        let order = RouteOrder::default();
        assert!(admits(&order, 7, 1) && admits(&order, 7, 1) && admits(&order, 7, 4));
        assert!(!admits(&order, 7, 1));
        assert!(admits(&order, 7, 4) && admits(&order, 8, 1));
    }

    #[test]
    fn a_caller_that_claims_the_run_of_another_does_not_block_it() {
        let order = RouteOrder::default();
        let admits_caller = |certificate, route| {
            order.admits(&Caller::with_certificate(certificate), &Opening { from_run: 7, route, ..Opening::default() })
        };
        assert!(admits_caller(b"impostor", u64::MAX));
        assert!(admits_caller(b"owner", 2));
        assert!(!admits_caller(b"owner", 1));
    }

    #[test]
    fn a_sender_is_forgotten_only_after_a_whole_period_of_silence() {
        let order = RouteOrder::default();
        assert!(admits(&order, 7, 2) && admits(&order, 8, 2));

        order.forget_silent();
        assert!(!admits(&order, 7, 1));
        order.forget_silent();
        assert!(!admits(&order, 7, 1));
        assert!(admits(&order, 8, 1));
    }

    #[test]
    fn a_sender_is_remembered_while_a_whole_fleet_writes_and_is_forgotten_in_the_end() {
        const FLEET: u64 = 10_000;
        let order = RouteOrder::default();

        // Five fleets replace each other, so the tables fill at different moments.
        let runs = 0..5 * FLEET;
        for run in runs.clone() {
            assert!(admits(&order, run, 2));
            if run % FLEET == FLEET - 1 {
                assert!((run + 1 - FLEET..=run).all(|run| !admits(&order, run, 1)));
            }
        }
        assert!(admits(&order, runs.start, 1));
    }
}
