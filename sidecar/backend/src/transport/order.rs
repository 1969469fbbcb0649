//! Keeps a sender's messages, or its writes, in order when its route changes, by rejecting one that a later one has overtaken.

use std::collections::BTreeMap;
use std::sync::Mutex;

use coterie_proto::peer::Opening;

use crate::base::limits;
use crate::transport::connection::Caller;

/// The newest route on which each sender has delivered anything.
#[derive(Default)]
pub(crate) struct RouteOrder(Mutex<BTreeMap<Sender, (Caller, u64)>>);

/// A run, and what it has dialled.
type Sender = (u64, u64);

impl RouteOrder {
    /// Returns whether a message on the link with this opening may be delivered.
    pub(crate) fn admits(&self, by: &Caller, opening: &Opening) -> bool {
        let sender = (opening.from_run, opening.dialled);
        let mut newest = self.0.lock().expect("no panic while the lock is held");
        // A caller that claims the run of another one must not block that one's messages.
        match newest.get(&sender).filter(|(caller, _)| caller.has_certificate_of(by)) {
            Some((_, route)) if *route >= opening.route => *route == opening.route,
            _ => {
                if newest.len() >= limits::SENDERS_KEPT {
                    newest.clear();
                }
                newest.insert(sender, (by.clone(), opening.route));
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_on_a_former_route_is_refused_once_a_later_route_has_delivered_one() {
        let order = RouteOrder::default();
        let admits =
            |from_run, route| order.admits(&Caller::default(), &Opening { from_run, route, ..Opening::default() });
        assert!(admits(7, 1) && admits(7, 1) && admits(7, 4));
        assert!(!admits(7, 1));
        assert!(admits(7, 4) && admits(8, 1));
    }
}
