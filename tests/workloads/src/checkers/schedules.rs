//! Schedules: a due time has at most one task, and only an outage longer than the grace leaves due times without one.
//! The end of a run waits for [`Schedules::is_drained`].

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use coterie_core::TaskId;
use coterie_core::command::Schedule;

/// The names of the schedules, with the time between their due times.
pub const SCHEDULES: [(&str, u64); 2] = [("interval", 700), ("cron", 1_000)];
/// The grace of both. Most failovers are shorter, and most differences between wall clocks longer.
pub const GRACE_MS: u64 = 4_000;

/// What the clients know about the schedules.
#[derive(Debug, Default)]
pub struct Schedules {
    /// The IDs of the tasks that were delivered, by schedule and due time.
    pub tasks: BTreeMap<(String, u64), BTreeSet<u64>>,
    /// Whether a schedule was set, and has not been deleted at the end of the run.
    pub is_set: bool,
    /// How far each schedule had come, by the ID that a task of that revision would have. Only the simulator can see this.
    positions: BTreeMap<(String, u64), u64>,
}

impl Schedules {
    /// Returns whether the schedules are deleted, and each gap between delivered due times is longer than the grace.
    /// A shorter gap must come from leaps of the clock: the schedule has left, and served the gap's ends on separate visits.
    pub fn is_drained(&self) -> bool {
        let mut pairs = self.tasks.iter().zip(self.tasks.iter().skip(1));
        !self.is_set
            && pairs.all(|(((first, first_ms), first_tasks), ((next, next_ms), next_tasks))| {
                let gap_ms = next_ms.saturating_sub(*first_ms);
                let is_regular = first != next || Some(gap_ms) == period_ms(first) || gap_ms > GRACE_MS;
                is_regular
                    || !self.are_consecutive(first, first_tasks, next_tasks)
                    || self.positions_between(first, first_tasks, next_tasks).any(|at_ms| at_ms + GRACE_MS < *next_ms)
            })
    }

    /// Records a schedule as a replica has it. A brief leap back leaves no task that would show it.
    pub fn record_position(&mut self, name: &str, schedule: &Schedule) {
        self.positions.insert((name.to_owned(), TaskId::from_revision(schedule.revision).0), schedule.handled_ms);
    }

    fn positions_between(
        &self,
        schedule: &str,
        first: &BTreeSet<u64>,
        next: &BTreeSet<u64>,
    ) -> impl Iterator<Item = u64> {
        let is_between = move |id| first.first() < Some(id) && Some(id) < next.first();
        self.positions.iter().filter(move |((name, id), _)| name == schedule && is_between(id)).map(|(_, at_ms)| *at_ms)
    }

    /// Returns whether a schedule has submitted `next` after `first`, and nothing in between.
    fn are_consecutive(&self, schedule: &str, first: &BTreeSet<u64>, next: &BTreeSet<u64>) -> bool {
        let mut all = self.tasks.iter().filter(|((name, _), _)| name == schedule).map(|(_, tasks)| tasks);
        first < next && !all.any(|tasks| first < tasks && tasks < next)
    }
}

fn period_ms(schedule: &str) -> Option<u64> {
    SCHEDULES.into_iter().find(|(name, _)| *name == schedule).map(|(_, period_ms)| period_ms)
}

/// Checks all delivered tasks.
///
/// # Errors
/// The first violation.
pub fn check(schedules: &Schedules) -> Result<()> {
    for ((schedule, due_ms), tasks) in &schedules.tasks {
        if !period_ms(schedule).is_some_and(|period_ms| due_ms.is_multiple_of(period_ms)) {
            bail!("schedule `{schedule}`: {due_ms} is not a due time, and has the tasks {tasks:?}");
        }
        if tasks.len() > 1 {
            bail!("schedule `{schedule}`: the due time {due_ms} has more than one task: {tasks:?}");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivered(tasks: &[(u64, u64)]) -> Schedules {
        let mut schedules = Schedules::default();
        for (due_ms, task) in tasks {
            schedules.tasks.entry(("cron".into(), *due_ms)).or_default().insert(*task);
        }
        schedules
    }

    #[test]
    fn a_task_may_be_delivered_again_but_a_due_time_has_only_one() {
        check(&delivered(&[(1_000, 1), (1_000, 1), (2_000, 2)])).expect("the history is valid");
        let error = |tasks| check(&delivered(tasks)).expect_err("the history is invalid").to_string();
        assert!(error(&[(1_000, 1), (1_000, 2)]).contains("more than one task"));
        assert!(error(&[(1_500, 1)]).contains("not a due time"));
    }

    #[test]
    fn only_a_gap_longer_than_the_grace_is_an_outage() {
        assert!(delivered(&[(1_000, 1), (2_000, 2), (7_000, 3)]).is_drained());
        assert!(!delivered(&[(1_000, 1), (3_000, 2)]).is_drained());
        assert!(delivered(&[(3_000, 1), (1_000, 2)]).is_drained());
        assert!(delivered(&[(90_000, 1), (1_000, 2), (92_000, 3)]).is_drained(), "the clock has leapt there twice");

        let mut schedules = delivered(&[(90_000, 1), (92_000, 5)]);
        schedules.positions.insert(("cron".into(), 2), 91_000);
        assert!(!schedules.is_drained(), "it has passed over a due time");
        schedules.positions.insert(("cron".into(), 3), 1_000);
        assert!(schedules.is_drained(), "the clock has leapt back, and returned");
    }
}
