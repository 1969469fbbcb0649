//! The summary line of a chaos run. People read it, and the batch runner parses it.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use coterie_mutants::Point;
use coterie_workloads::totals::Totals;

use crate::chaos::Report;
use crate::faults::FaultKind;
use crate::history::SnapshotOrigin;

/// The counts of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The run's seed.
    pub seed: u64,
    /// Counts of what the clients observed.
    pub totals: Totals,
    /// Grants of shards that were promised to their owners.
    pub shard_grants: u64,
    /// Deliveries of tasks in sequences.
    pub ordered_deliveries: u64,
    /// Leader changes, summed over all partitions.
    pub changes: u64,
    /// Snapshots that replicas wrote.
    pub written: u64,
    /// Snapshots that replicas received.
    pub installed: u64,
    /// Disk writes that failed for lack of space.
    pub failed_writes: u64,
    /// How often each kind of fault was injected.
    pub faults: BTreeMap<FaultKind, u64>,
    /// How often each rare branch was taken.
    pub points: BTreeMap<Point, u64>,
}

impl Summary {
    /// Summarizes a run's report.
    pub fn from_report(seed: u64, report: &Report) -> Self {
        let snapshots = |kind| report.snapshots.get(&kind).copied().unwrap_or_default().into();
        Self {
            seed,
            totals: report.totals,
            shard_grants: report.shard_grants as u64,
            ordered_deliveries: report.ordered_deliveries as u64,
            changes: report.changes as u64,
            written: snapshots(SnapshotOrigin::Written),
            installed: snapshots(SnapshotOrigin::Installed),
            failed_writes: report.failed_writes.into(),
            faults: report.faults.iter().map(|(kind, count)| (*kind, (*count).into())).collect(),
            points: report.points.iter().map(|(point, count)| (*point, (*count).into())).collect(),
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            seed,
            totals,
            shard_grants,
            ordered_deliveries,
            changes,
            written,
            installed,
            failed_writes,
            faults,
            points,
        } = self;
        let faults: Vec<String> = faults.iter().map(|(kind, count)| format!("{kind:?} {count}")).collect();
        let points: Vec<String> = points.iter().map(|(point, count)| format!("{point:?} {count}")).collect();
        write!(
            f,
            "seed {seed}: {totals}, {shard_grants} shards granted, {ordered_deliveries} ordered deliveries, \
             {changes} leader changes, {written} snapshots written, \
             {installed} installed, {failed_writes} writes on a full disk; {}; {}",
            faults.join(", "),
            points.join(", ")
        )
    }
}

/// The line is not a summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParseSummaryError;

impl FromStr for Summary {
    type Err = ParseSummaryError;

    fn from_str(line: &str) -> Result<Self, ParseSummaryError> {
        let (numbers, counted) =
            line.strip_prefix("seed ").and_then(|rest| rest.split_once(';')).ok_or(ParseSummaryError)?;
        let numbers = numbers.split(|it: char| !it.is_ascii_digit()).filter(|digits| !digits.is_empty());
        let numbers: Vec<u64> = numbers.map(str::parse).collect::<Result<_, _>>().map_err(|_| ParseSummaryError)?;
        let [seed, ref totals @ .., shard_grants, ordered_deliveries, changes, written, installed, failed_writes] =
            numbers[..]
        else {
            return Err(ParseSummaryError);
        };
        let totals = Totals::from_numbers(totals).ok_or(ParseSummaryError)?;
        let (faults, points) = counted.split_once(';').ok_or(ParseSummaryError)?;
        let faults = counts(faults, &FaultKind::ALL).ok_or(ParseSummaryError)?;
        let points = counts(points, &Point::ALL).ok_or(ParseSummaryError)?;
        Ok(Self {
            seed,
            totals,
            shard_grants,
            ordered_deliveries,
            changes,
            written,
            installed,
            failed_writes,
            faults,
            points,
        })
    }
}

/// Parses a comma-separated list of names with counts.
fn counts<T: Copy + Ord + fmt::Debug>(text: &str, names: &[T]) -> Option<BTreeMap<T, u64>> {
    let count = |word: &str| {
        let (name, count) = word.trim().split_once(' ')?;
        let known = names.iter().find(|known| format!("{known:?}") == name)?;
        Some((*known, count.parse().ok()?))
    };
    text.split(',').filter(|it| !it.trim().is_empty()).map(count).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_is_read_as_it_was_printed() {
        let faults = BTreeMap::from([(FaultKind::Crash, 3), (FaultKind::TightDisk, 12)]);
        let summary = Summary {
            seed: 7,
            totals: Totals {
                acknowledged: 812,
                unknown: 9,
                grants: 31,
                terms: 40,
                events: 5_000,
                tasks: 70,
                messages: 80,
                shares: 21,
                transactions: 90,
                ended: 33,
                due_times: 60,
                closest_ms: 17,
            },
            shard_grants: 55,
            ordered_deliveries: 44,
            changes: 14,
            written: 20,
            installed: 1,
            failed_writes: 2,
            faults,
            points: BTreeMap::from([(Point::LinkEnds, 2), (Point::CutBatch, 40)]),
        };
        assert_eq!(summary.to_string().parse(), Ok(summary.clone()));
        let without_faults = Summary { faults: BTreeMap::new(), points: BTreeMap::new(), ..summary };
        assert_eq!(without_faults.to_string().parse(), Ok(without_faults));
        for line in [
            "",
            "seed 7: 812 acknowledged",
            "seed 7: 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12; Flood 3;",
            "waited 60s for answers; none",
        ] {
            assert_eq!(line.parse::<Summary>(), Err(ParseSummaryError), "{line}");
        }
    }
}
