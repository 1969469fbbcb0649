//! Searches for a sequential order of operations that explains every response and respects real time.
//!
//! The search is Wing and Gong's, with Lowe's memoization ("Testing for linearizability", 2017). It repeatedly
//! linearizes an operation that was called before the earliest pending response, and never revisits a set of linearized
//! operations with the same state. An operation with an unknown outcome may take effect at any time after its call, or
//! never.

use std::collections::HashSet;
use std::hash::Hash;

use pending::{Event, PendingEvents};

mod pending;

/// How many states the search visits before it gives up. They take some hundred megabytes.
const SEARCHED_MAX: usize = 1_000_000;

/// The positions of an operation's call and response, in the order of all calls and responses.
pub(super) struct Span {
    pub(super) called: u64,
    /// `None` if the outcome is unknown.
    pub(super) answered: Option<u64>,
}

pub(super) enum SearchFailure {
    /// The longest valid order has `explained` operations, and cannot explain the one with this index.
    Unexplained { explained: usize, number: usize },
    /// The search gave up.
    Undecided,
}

/// Searches from the default state. `step` returns the state after the operation with an index, or `None` if that
/// operation is impossible in the given state.
pub(super) fn search<S: Clone + Default + Eq + Hash>(
    spans: &[Span],
    step: impl Fn(&S, usize) -> Option<S>,
) -> Result<(), SearchFailure> {
    // Each unknown operation doubles the states, though few of them usually take effect. So orders with few come first.
    let unknown = spans.iter().filter(|span| span.answered.is_none()).count();
    let mut limits = std::iter::successors(Some(1), |limit| Some(2 * limit)).take_while(|limit| *limit < unknown);
    if limits.any(|limit| search_within(spans, &step, limit).is_ok()) {
        return Ok(());
    }

    search_within(spans, &step, unknown)
}

/// Like [`search`], among the orders in which at most `unknown_left` unknown operations take effect.
fn search_within<S: Clone + Default + Eq + Hash>(
    spans: &[Span],
    step: &impl Fn(&S, usize) -> Option<S>,
    mut unknown_left: usize,
) -> Result<(), SearchFailure> {
    let mut events: Vec<(u64, Event)> = Vec::new();
    for (number, span) in spans.iter().enumerate() {
        events.push((span.called, Event::Call(number)));
        events.extend(span.answered.map(|at| (at, Event::Response(number))));
    }
    events.sort_by_key(|(at, _)| *at);
    let events: Vec<Event> = events.into_iter().map(|(_, event)| event).collect();
    let mut pending = PendingEvents::new(&events, spans.len());
    let mut awaited = spans.iter().filter(|span| span.answered.is_some()).count();
    let (mut state, mut linearized): (S, Vec<(usize, S)>) = (S::default(), Vec::new());
    let mut seen: HashSet<(Vec<u64>, S)> = HashSet::new();
    let (mut set, mut at) = (vec![0_u64; spans.len().div_ceil(64)], pending.first());
    let mut stuck = (0, 0);
    while awaited > 0 {
        if seen.len() > SEARCHED_MAX {
            return Err(SearchFailure::Undecided);
        }
        match at.map(|position| (position, events[position])) {
            Some((position, Event::Call(number))) if unknown_left == 0 && spans[number].answered.is_none() => {
                at = pending.after(position);
            }
            Some((position, Event::Call(number))) => {
                let next_state = step(&state, number).filter(|next| {
                    set[number / 64] |= 1 << (number % 64);
                    let is_new = seen.insert((set.clone(), next.clone()));
                    if !is_new {
                        set[number / 64] &= !(1 << (number % 64));
                    }
                    is_new
                });
                match next_state {
                    Some(next) => {
                        linearized.push((number, std::mem::replace(&mut state, next)));
                        pending.take(number);
                        awaited -= usize::from(spans[number].answered.is_some());
                        unknown_left -= usize::from(spans[number].answered.is_none());
                        at = pending.first();
                    }
                    None => at = pending.after(position),
                }
            }
            // All pending calls come after this response, and no choice explains it. Backtrack.
            last @ (Some((_, Event::Response(_))) | None) => {
                if let Some((_, Event::Response(number))) = last
                    && linearized.len() >= stuck.0
                {
                    stuck = (linearized.len(), number);
                }
                let Some((number, before)) = linearized.pop() else {
                    return Err(SearchFailure::Unexplained { explained: stuck.0, number: stuck.1 });
                };
                set[number / 64] &= !(1 << (number % 64));
                pending.restore(number);
                awaited += usize::from(spans[number].answered.is_some());
                unknown_left += usize::from(spans[number].answered.is_none());
                state = before;
                at = pending.after(pending.calls[number]);
            }
        }
    }
    Ok(())
}
