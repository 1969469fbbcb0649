//! Sequences: their tasks are delivered one at a time, in the order of acceptance, with a token that rises.
//!
//! A delivery may reach its consumer long after its attempt has ended. So tokens order the deliveries, and an arrival
//! can be too early but never too late. Times are numbers of [`History::next`](crate::history::History::next).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Result, ensure};

/// The sequence in which some tasks are delayed beyond the run. The others must finish without it.
pub const STUCK: &str = "stuck";

/// The observations of one task of a sequence.
#[derive(Clone, Debug, Default)]
pub struct OrderedTask {
    /// The times of its submission and of the response, if that arrived.
    pub accepted: Option<Range<u64>>,
    /// The token and the attempt of each delivery.
    pub deliveries: BTreeSet<(u64, u32)>,
    /// When a consumer first received it.
    pub received: Option<u64>,
    /// When a client first asked to ack, fail or cancel it. It cannot have ended earlier.
    pub ending: Option<u64>,
}

/// The tasks of a run, by sequence and ID.
#[derive(Clone, Debug, Default)]
pub struct Sequences(BTreeMap<String, BTreeMap<u64, OrderedTask>>);

impl Sequences {
    /// Returns the record of a task.
    pub fn task(&mut self, sequence: &str, task: u64) -> &mut OrderedTask {
        self.0.entry(sequence.to_owned()).or_default().entry(task).or_default()
    }

    /// Counts the tasks outside [`STUCK`] that no client has tried to end.
    pub fn open(&self) -> usize {
        let moving = self.0.iter().filter(|(sequence, _)| *sequence != STUCK);
        moving.flat_map(|(_, tasks)| tasks.values()).filter(|task| task.ending.is_none()).count()
    }

    /// Iterates over the tokens of all deliveries.
    pub fn tokens(&self) -> impl Iterator<Item = u64> {
        self.0.values().flat_map(BTreeMap::values).flat_map(|task| &task.deliveries).map(|(token, _)| *token)
    }
}

/// Checks all sequences of a run.
///
/// # Errors
/// The first violation.
pub fn check(sequences: &Sequences) -> Result<()> {
    for (name, tasks) in &sequences.0 {
        // Among the tasks with lower IDs: the latest submission, and the task that ends last.
        let (mut submitted, mut last_ending) = (0, (0, 0));
        for (id, task) in tasks {
            if let Some(accepted) = &task.accepted {
                ensure!(submitted < accepted.end, "sequence {name}: task {id} is behind one that was submitted later");
                submitted = submitted.max(accepted.start);
            }

            let (ending, earlier) = last_ending;
            ensure!(
                task.received.is_none_or(|received| ending < received),
                "sequence {name}: task {id} overtook task {earlier}, which had not ended"
            );
            last_ending = last_ending.max((task.ending.unwrap_or(u64::MAX), *id));
        }

        let deliveries = tasks.iter().flat_map(|(id, task)| task.deliveries.iter().map(move |it| (id, *it)));
        for ((former, (lower, before)), (id, (token, attempt))) in deliveries.clone().zip(deliveries.skip(1)) {
            ensure!(
                lower < token && (former, before) <= (id, attempt),
                "sequence {name}: tokens do not rise with deliveries: attempt {before} of task {former} has {lower}, and \
                 attempt {attempt} of task {id} has {token}"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first() -> OrderedTask {
        OrderedTask { accepted: Some(3..4), deliveries: [(10, 1), (20, 2)].into(), received: Some(7), ending: Some(8) }
    }

    fn second() -> OrderedTask {
        OrderedTask { accepted: Some(5..6), deliveries: [(30, 1)].into(), received: Some(9), ending: None }
    }

    fn check_both(first: OrderedTask, second: OrderedTask) -> Result<()> {
        check(&Sequences([("ann".to_owned(), [(1, first), (2, second)].into())].into()))
    }

    #[test]
    fn retries_concurrent_submissions_and_late_arrivals_keep_the_order() {
        check_both(first(), second()).expect("one after the other");
        check_both(first(), OrderedTask { accepted: Some(1..6), ..second() }).expect("either may be accepted first");
        check_both(OrderedTask { received: Some(12), ..first() }, second()).expect("cancelled after a lost delivery");
    }

    #[test]
    fn an_early_task_and_a_token_that_does_not_rise_are_found() {
        for (first, second, what) in [
            (OrderedTask { ending: None, ..first() }, second(), "task 2 overtook task 1"),
            (OrderedTask { ending: Some(11), ..first() }, second(), "task 2 overtook task 1"),
            (first(), OrderedTask { accepted: Some(1..2), ..second() }, "submitted later"),
            (first(), OrderedTask { deliveries: [(15, 1)].into(), ..second() }, "do not rise"),
            (first(), OrderedTask { deliveries: [(30, 1), (30, 2)].into(), ..second() }, "do not rise"),
            (first(), OrderedTask { deliveries: [(40, 1), (30, 2)].into(), ..second() }, "do not rise"),
        ] {
            let error = check_both(first, second).expect_err("the history is invalid");
            assert!(error.to_string().contains(what), "{error}");
        }
    }
}
