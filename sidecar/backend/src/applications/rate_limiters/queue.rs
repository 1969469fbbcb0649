//! The waiters of one rate limiter, in the order of their arrival. Pure: callers pass the time and the count.

use std::collections::BTreeMap;

use coterie_core::command::Fence;

/// What the waiters that one addition serves have in common.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AdditionOptions {
    /// The permits of one window.
    pub(super) limit: i64,
    /// The length of a window.
    pub(super) period_ms: u64,
    pub(super) fence: Option<Fence>,
}

/// A waiter's position: when it began to wait, which may precede this process, and a number that breaks ties.
pub(super) type Ticket = (i128, u64);

/// The first waiters of a queue, which one addition serves.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Grant {
    pub(super) tickets: Vec<Ticket>,
    /// Their permits in total.
    pub(super) permits: i64,
    pub(super) options: AdditionOptions,
}

/// The waiters. `T` is what tells a waiter its result.
pub(super) struct WaiterQueue<T> {
    waiters: BTreeMap<Ticket, (i64, AdditionOptions, T)>,
}

impl<T> WaiterQueue<T> {
    pub(super) fn new() -> Self {
        Self { waiters: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    pub(super) fn insert(&mut self, ticket: Ticket, permits: i64, options: AdditionOptions, responder: T) {
        self.waiters.insert(ticket, (permits, options, responder));
    }

    pub(super) fn remove(&mut self, ticket: &Ticket) -> Option<T> {
        self.waiters.remove(ticket).map(|(.., responder)| responder)
    }

    pub(super) fn into_responders(self) -> impl Iterator<Item = T> {
        self.waiters.into_values().map(|(.., responder)| responder)
    }

    /// Returns the waiters that fit a window of which so many permits are `taken`. Nobody overtakes one that does not fit.
    pub(super) fn next_grant(&self, taken: i64) -> Option<Grant> {
        let (_, first, _) = self.waiters.values().next()?;
        let mut grant = Grant { tickets: Vec::new(), permits: 0, options: first.clone() };
        for (ticket, (permits, options, _)) in &self.waiters {
            let total = grant.permits.checked_add(*permits);
            let fits = |total: &i64| options == first && i128::from(taken) + i128::from(*total) <= first.limit.into();
            let Some(total) = total.filter(fits) else { break };
            grant.permits = total;
            grant.tickets.push(*ticket);
        }
        Some(grant).filter(|grant| !grant.tickets.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEN_A_SECOND: AdditionOptions = AdditionOptions { limit: 10, period_ms: 1_000, fence: None };

    /// Returns a queue whose waiters arrived one a millisecond.
    fn queue(waiters: &[(i64, AdditionOptions)]) -> WaiterQueue<()> {
        let mut queue = WaiterQueue::new();
        for (arrived_ms, (permits, options)) in (0..).zip(waiters) {
            queue.insert((arrived_ms, 0), *permits, options.clone(), ());
        }
        queue
    }

    fn granted(queue: &WaiterQueue<()>, taken: i64) -> Option<(usize, i64)> {
        queue.next_grant(taken).map(|grant| (grant.tickets.len(), grant.permits))
    }

    #[test]
    fn nobody_overtakes_a_waiter_that_does_not_fit_until_it_leaves() {
        let mut queue = queue(&[3, 4, 5, 1].map(|permits| (permits, TEN_A_SECOND)));
        assert_eq!([0, 6, 8].map(|taken| granted(&queue, taken)), [Some((2, 7)), Some((1, 3)), None]);

        queue.remove(&(2, 0));
        assert_eq!(granted(&queue, 0), Some((3, 8)));
    }

    #[test]
    fn a_waiter_that_comes_from_an_earlier_leader_keeps_its_place() {
        let mut queue = queue(&[(10, TEN_A_SECOND)]);
        queue.insert((-5_000, 1), 10, TEN_A_SECOND, ());
        assert_eq!(queue.next_grant(0).unwrap().tickets, [(-5_000, 1)]);
    }

    #[test]
    fn a_waiter_with_another_rate_gets_an_addition_of_its_own() {
        let other = AdditionOptions { limit: 20, ..TEN_A_SECOND };
        assert_eq!(granted(&queue(&[(1, TEN_A_SECOND), (1, other)]), 0), Some((1, 1)));
    }

    #[test]
    fn the_largest_numbers_do_not_overflow() {
        let largest = AdditionOptions { limit: i64::MAX, ..TEN_A_SECOND };
        let queue = queue(&[(i64::MAX, largest.clone()), (i64::MAX, largest)]);
        assert_eq!(
            [i64::MIN, 0, i64::MAX].map(|taken| granted(&queue, taken)),
            [Some((1, i64::MAX)), Some((1, i64::MAX)), None]
        );
    }
}
