//! The cost of rules and quotas to a writer.
//!
//! The machine's speed drifts by more than that cost. So a cluster with rules and one without take short turns. Two equal
//! clusters differ too, so each round starts new ones, and the spread of the rounds gives the error.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use coterie_bench::load::{LoadShare, Values, Window, Workload};
use coterie_bench::system::{Connection, coterie};

use crate::cluster::{Rules, SharedCluster};

const COST_PERCENT_MAX: f64 = 3.0;
/// Only one writes. With a second tenant on its members, its writes are paced too.
const TENANTS: usize = 2;
const IN_FLIGHT: usize = 64;
const ROUNDS: u32 = 12;
/// Student's t for a confidence of 95% and [`ROUNDS`] samples.
const STUDENT_T: f64 = 2.201;
/// The turns of each cluster in a round.
const TURNS: u32 = 30;
const TURN: Duration = Duration::from_millis(100);
/// Long enough to create the maps and most keys.
const WARM_UP: Duration = Duration::from_millis(500);

/// A cluster, and a connection to its one client sidecar.
struct Writer {
    cluster: SharedCluster,
    connection: Arc<dyn Connection>,
}

/// What a cluster did in one round.
#[derive(Clone, Copy, Default)]
struct Work {
    writes: f64,
    cpu: Duration,
}

/// Prints the table, and returns the missed targets.
pub(crate) async fn measure(sidecar: &Path) -> Result<Vec<String>> {
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS / 2 {
        rounds.push(run_round(sidecar, [Rules::Absent, Rules::Enforced]).await?);
        let [with, without] = run_round(sidecar, [Rules::Enforced, Rules::Absent]).await?;
        rounds.push([without, with]);
    }

    println!("| {IN_FLIGHT} writes in flight | per second | members' CPU µs |\n|---|---|---|");
    for (side, label) in ["without rules", "with rules and quotas"].into_iter().enumerate() {
        let writes: f64 = rounds.iter().map(|round| round[side].writes).sum();
        let cpu: Duration = rounds.iter().map(|round| round[side].cpu).sum();
        let rate = writes / (TURN * TURNS * ROUNDS).as_secs_f64();
        println!("| {label} | {rate:.0} | {:.1} |", cpu.as_secs_f64() * 1e6 / writes);
    }

    let costs = rounds.iter().map(|[without, with]| 100.0 * (1.0 - with.writes / without.writes));
    let mean = costs.clone().sum::<f64>() / f64::from(ROUNDS);
    let variance = costs.map(|cost| (cost - mean).powi(2)).sum::<f64>() / f64::from(ROUNDS - 1);
    let error = STUDENT_T * (variance / f64::from(ROUNDS)).sqrt();
    println!("\nThe checks cost {mean:.1}% of the write rate, ±{error:.1} at a confidence of 95%.");

    let is_met = mean < COST_PERCENT_MAX;
    Ok(Vec::from_iter((!is_met).then(|| format!("the checks cost {COST_PERCENT_MAX}% or more"))))
}

async fn run_round(sidecar: &Path, [first, second]: [Rules; 2]) -> Result<[Work; 2]> {
    let writers = [Writer::start(sidecar, first).await?, Writer::start(sidecar, second).await?];
    let cpu_before = [writers[0].cpu()?, writers[1].cpu()?];

    let mut round = [Work::default(); 2];
    for turn in 1..=TURNS {
        // The order alternates, so that the members' periodic work does not always fall into one cluster's turns.
        for side in if turn % 2 == 0 { [0, 1] } else { [1, 0] } {
            round[side].writes += writers[side].write_for(TURN, turn.into()).await? as f64;
        }
    }

    for (side, work) in round.iter_mut().enumerate() {
        work.cpu = writers[side].cpu()? - cpu_before[side];
    }
    Ok(round)
}

impl Writer {
    async fn start(sidecar: &Path, rules: Rules) -> Result<Self> {
        let cluster = SharedCluster::start(sidecar, TENANTS, rules).await?;
        if rules == Rules::Enforced {
            cluster.ensure_rules_are_enforced().await?;
        }

        let writer = Self { connection: coterie::connect(cluster.start_pod(0).await?).await?, cluster };
        writer.write_for(WARM_UP, 0).await?;
        Ok(writer)
    }

    /// Returns the number of completed writes.
    async fn write_for(&self, length: Duration, seed: u64) -> Result<usize> {
        let (values, window) = (Values::new(seed), Window::after(Duration::ZERO, length));
        let load = LoadShare { work: Workload::Write, slots: 0..IN_FLIGHT, index: 0, window, seed, values };
        let samples = self.connection.drive(load).await?;
        match &samples.failure {
            Some(failure) => bail!("a write failed: {failure}"),
            None => Ok(samples.count()),
        }
    }

    fn cpu(&self) -> Result<Duration> {
        Ok(self.cluster.cpu()?.into_iter().sum())
    }
}
