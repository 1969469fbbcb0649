//! The measured values, and their medians and spread over the rounds.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::clients::Caller;
use crate::load::nearest_rank;
use crate::system::System;

/// A measured operation, in the order of the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Op {
    /// A durable write.
    Write,
    /// A linearizable read.
    ReadLinearizable,
    /// A read from the leader, which asks no quorum.
    ReadLeased,
    /// The delivery of an event to one of many watchers.
    WatchFanout,
    /// An acquire and a release of a lock.
    LockCycle,
    /// A task, from submission to ack.
    TaskCycle,
    /// A message to an application on another member, and its reply.
    RequestReply,
}

impl Op {
    /// Returns the name in result files.
    pub fn label(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::ReadLinearizable => "read_linearizable",
            Self::ReadLeased => "read_leased",
            Self::WatchFanout => "watch_fanout",
            Self::LockCycle => "lock_cycle",
            Self::TaskCycle => "task_cycle",
            Self::RequestReply => "request_reply",
        }
    }

    /// Returns whether the operation is measured on a system.
    pub fn runs_on(self, system: System) -> bool {
        match self {
            Self::Write => true,
            Self::ReadLinearizable | Self::WatchFanout | Self::LockCycle => system != System::Nats,
            Self::ReadLeased | Self::TaskCycle | Self::RequestReply => system != System::Etcd,
        }
    }
}

/// A row: one operation at one number in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    /// Whether peers used mTLS.
    pub peer_tls: bool,
    /// The operation.
    pub op: Op,
    /// The operations in flight or, for watches, the number of watchers.
    pub in_flight: usize,
}

/// The key of a single figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Figure {
    /// Whether peers used mTLS.
    pub peer_tls: bool,
    /// The kind of figure.
    pub what: FigureKind,
}

/// A kind of single figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FigureKind {
    /// From SIGKILL of the leader until every key can be written.
    Failover,
    /// The slowest write while the leader stops after SIGTERM.
    Handover,
    /// Writes that failed in one such stop.
    HandoverFailed,
    /// From the start of three fresh processes until every key can be written.
    ColdStart,
    /// The largest resident memory of an idle member.
    IdleRss,
    /// The largest CPU use of an idle member.
    IdleCpu,
    /// The largest resident memory of a member after all load.
    LoadedRss,
}

impl FigureKind {
    /// Returns the name in result files.
    pub fn label(self) -> &'static str {
        match self {
            Self::Failover => "failover",
            Self::Handover => "handover",
            Self::HandoverFailed => "handover_failed_writes",
            Self::ColdStart => "cold_start",
            Self::IdleRss => "idle_rss",
            Self::IdleCpu => "idle_cpu",
            Self::LoadedRss => "rss_after_load",
        }
    }

    /// Returns the unit.
    pub fn unit(self) -> &'static str {
        match self {
            Self::Failover | Self::Handover | Self::ColdStart => "ms",
            Self::HandoverFailed => "writes",
            Self::IdleRss | Self::LoadedRss => "MiB",
            Self::IdleCpu => "percent of a core",
        }
    }
}

/// One measurement of a row.
#[derive(Clone, Debug)]
pub struct Run {
    /// Operations per second.
    pub ops_per_s: f64,
    /// The median latency, in microseconds.
    pub p50_us: f64,
    /// The 99th percentile of the latency, in microseconds.
    pub p99_us: f64,
    /// Flushes of the block device, all members together, for each operation.
    pub flushes_per_op: f64,
    /// CPU time of all members for each operation, in microseconds, without the load generator.
    pub cpu_us_per_op: f64,
    /// CPU time of the load generator for each operation, in microseconds.
    pub generator_cpu_us_per_op: f64,
    /// Operations that failed.
    pub failed: u64,
    /// The error of the first failed operation.
    pub failure: Option<String>,
    /// The machine's load average at the end of the run.
    pub load: String,
}

/// Everything that was measured.
#[derive(Debug, Default)]
pub struct Results {
    rows: BTreeMap<(Row, System), Vec<Run>>,
    clients: BTreeMap<(Row, Caller), Vec<Run>>,
    figures: BTreeMap<(Figure, System), Vec<f64>>,
}

/// The medians of a row's runs.
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    /// The median rate.
    pub ops_per_s: f64,
    /// The slowest run's rate.
    pub least_ops_per_s: f64,
    /// The fastest run's rate.
    pub most_ops_per_s: f64,
    /// Median of the runs' medians.
    pub p50_us: f64,
    /// Median of the runs' 99th percentiles.
    pub p99_us: f64,
    /// The median flushes for each operation.
    pub flushes_per_op: f64,
    /// The median CPU time for each operation, in microseconds.
    pub cpu_us_per_op: f64,
    /// The same for the load generator.
    pub generator_cpu_us_per_op: f64,
    /// The total of failed operations.
    pub failed: u64,
}

impl Results {
    /// Adds a run to a row.
    pub fn add(&mut self, row: Row, system: System, run: Run) {
        self.rows.entry((row, system)).or_default().push(run);
    }

    /// Adds a run to the table of clients.
    pub fn add_client(&mut self, row: Row, caller: Caller, run: Run) {
        self.clients.entry((row, caller)).or_default().push(run);
    }

    /// Adds a sample to a figure.
    pub fn add_figure(&mut self, figure: Figure, system: System, sample: f64) {
        self.figures.entry((figure, system)).or_default().push(sample);
    }

    /// Returns the rows of all systems.
    pub fn rows(&self) -> Vec<Row> {
        let mut rows: Vec<Row> = self.rows.keys().map(|(row, _)| *row).collect();
        rows.dedup();
        rows
    }

    /// Returns what was measured for the table of clients.
    pub fn client_rows(&self) -> Vec<Row> {
        let mut rows: Vec<Row> = self.clients.keys().map(|(row, _)| *row).collect();
        rows.dedup();
        rows
    }

    /// Returns the figures of all systems.
    pub fn figures(&self) -> Vec<Figure> {
        let mut figures: Vec<Figure> = self.figures.keys().map(|(figure, _)| *figure).collect();
        figures.dedup();
        figures
    }

    /// Returns the runs of a row.
    pub fn runs(&self, row: Row, system: System) -> &[Run] {
        self.rows.get(&(row, system)).map_or(&[], Vec::as_slice)
    }

    /// Returns the medians of a row.
    pub fn summary(&self, row: Row, system: System) -> Option<Summary> {
        Summary::of(self.runs(row, system))
    }

    /// Returns the medians of a caller's runs.
    pub fn client_summary(&self, row: Row, caller: Caller) -> Option<Summary> {
        Summary::of(self.clients.get(&(row, caller))?)
    }

    /// Returns the median and the 99th percentile of a figure.
    pub fn figure(&self, figure: Figure, system: System) -> Option<(f64, f64)> {
        let samples = sorted(self.figures.get(&(figure, system))?.clone());
        Some((median(&samples)?, *nearest_rank(&samples, 99.0)?))
    }

    /// Returns the content of `results.json`.
    pub fn to_json(&self) -> Value {
        let rows = self.rows.iter().filter_map(|((row, system), runs)| load_json(*row, *system, runs));
        let clients = self.clients.iter().filter_map(|((row, caller), runs)| {
            let mut load = load_json(*row, caller.client.system(), runs)?;
            load["client"] = caller.client.label().into();
            load["through"] = caller.route.label().into();
            load["baseline"] = caller.is_baseline.into();
            Some(load)
        });
        let figures = self.figures.iter().filter_map(|((figure, system), samples)| {
            let (median, p99) = self.figure(*figure, *system)?;
            Some(json!({
                "op": figure.what.label(), "system": system.label(), "peer_tls": figure.peer_tls,
                "median": median, "p99": p99, "unit": figure.what.unit(), "samples": samples,
            }))
        });
        Value::Array(rows.chain(clients).chain(figures).collect())
    }
}

fn load_json(row: Row, system: System, runs: &[Run]) -> Option<Value> {
    let summary = Summary::of(runs)?;
    let runs = runs.iter().map(|run| {
        json!({"ops_per_s": run.ops_per_s, "p50_us": run.p50_us, "p99_us": run.p99_us,
            "flushes_per_op": run.flushes_per_op, "cpu_us_per_op": run.cpu_us_per_op,
            "generator_cpu_us_per_op": run.generator_cpu_us_per_op,
            "failed": run.failed, "failure": run.failure, "machine": run.load})
    });
    Some(json!({
        "op": row.op.label(), "in_flight": row.in_flight, "system": system.label(), "peer_tls": row.peer_tls,
        "ops_per_s": summary.ops_per_s, "p50_us": summary.p50_us, "p99_us": summary.p99_us,
        "flushes_per_op": summary.flushes_per_op, "cpu_us_per_op": summary.cpu_us_per_op, "failed": summary.failed,
        "generator_cpu_us_per_op": summary.generator_cpu_us_per_op,
        "durable": summary.is_durable(row.op), "runs": runs.collect::<Vec<Value>>(),
    }))
}

impl Summary {
    fn of(runs: &[Run]) -> Option<Self> {
        let all = |value: fn(&Run) -> f64| sorted(runs.iter().map(value).collect());
        let middle = |value| median(&all(value));
        let rates = all(|run| run.ops_per_s);
        Some(Self {
            ops_per_s: median(&rates)?,
            least_ops_per_s: *rates.first()?,
            most_ops_per_s: *rates.last()?,
            p50_us: middle(|run| run.p50_us)?,
            p99_us: middle(|run| run.p99_us)?,
            flushes_per_op: middle(|run| run.flushes_per_op)?,
            cpu_us_per_op: middle(|run| run.cpu_us_per_op)?,
            generator_cpu_us_per_op: middle(|run| run.generator_cpu_us_per_op)?,
            failed: runs.iter().map(|run| run.failed).sum(),
        })
    }

    /// Returns whether the run flushed anything, or `None` for an operation that does not write.
    pub fn is_durable(&self, op: Op) -> Option<bool> {
        match op {
            Op::Write | Op::LockCycle | Op::WatchFanout | Op::TaskCycle => Some(self.flushes_per_op > 0.0),
            Op::ReadLinearizable | Op::ReadLeased | Op::RequestReply => None,
        }
    }
}

fn sorted(mut values: Vec<f64>) -> Vec<f64> {
    values.sort_by(f64::total_cmp);
    values
}

/// Returns the median. For an even count, that is the mean of the two middle values.
pub fn median(sorted: &[f64]) -> Option<f64> {
    let half = sorted.len() / 2;
    match (sorted.len(), sorted.len() % 2) {
        (0, _) => None,
        (_, 1) => Some(sorted[half]),
        (_, _) => Some(f64::midpoint(sorted[half - 1], sorted[half])),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn run(ops_per_s: f64, flushes_per_op: f64) -> Run {
        let (p50_us, p99_us, load) = (1e6 / ops_per_s, 2e6 / ops_per_s, String::new());
        Run {
            ops_per_s,
            p50_us,
            p99_us,
            flushes_per_op,
            cpu_us_per_op: 10.0,
            generator_cpu_us_per_op: 4.0,
            failed: 0,
            failure: None,
            load,
        }
    }

    #[test]
    fn rounds_count_by_their_median_and_results_have_the_agreed_keys() {
        let mut results = Results::default();
        let row = Row { peer_tls: false, op: Op::Write, in_flight: 64 };
        for rate in [100.0, 900.0, 200.0] {
            results.add(row, System::Etcd, run(rate, 0.5));
        }
        results.add_figure(Figure { peer_tls: false, what: FigureKind::Failover }, System::Coterie, 600.0);
        let json = results.to_json();
        let (write, failover) = (&json[0], &json[1]);
        assert_eq!(
            (&write["op"], &write["in_flight"], &write["system"]),
            (&json!("write"), &json!(64), &json!("etcd"))
        );
        assert_eq!((&write["ops_per_s"], &write["flushes_per_op"]), (&json!(200.0), &json!(0.5)));
        assert_eq!((&write["p50_us"], &write["p99_us"]), (&json!(5_000.0), &json!(10_000.0)));
        assert_eq!(
            (&failover["op"], &failover["median"], &failover["unit"]),
            (&json!("failover"), &json!(600.0), &json!("ms"))
        );
    }

    #[test]
    fn a_run_without_flushes_is_not_durable() {
        let mut results = Results::default();
        let row = |op| Row { peer_tls: false, op, in_flight: 64 };
        results.add(row(Op::Write), System::Coterie, run(10.0, 0.0));
        assert_eq!(results.to_json()[0]["durable"], json!(false));
    }
}
