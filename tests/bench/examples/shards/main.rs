//! What shards cost when they move and when they do not: `make bench-shards`. It fails if a figure misses its target.

mod pods;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use coterie_bench::machine;
use coterie_client::JoinOptions;
use coterie_core::limits::SHARDS_MAX;

use crate::pods::{Deployment, PODS, Sidecars, TIMEOUT};

const COUNTS: [u32; 3] = [400, 1_000, SHARDS_MAX];
/// The limit of the median gap, without the wait for a round of starts.
const MEDIAN_GAP_MAX: Duration = Duration::from_millis(50);
/// The pacing that the manual states: a pod starts so many shards at once, and twice as many after each round.
const STARTS_FIRST: u32 = 8;
const START_ROUND: Duration = Duration::from_millis(50);
const ROLLOUT_MOVES_MAX: f64 = 1.3;
/// The cost of a move among the most shards, relative to the fewest. A linear cost would give ten.
const COST_RATIO_MAX: f64 = 1.5;
/// How much later than its leadership a crashed pod's shards may move.
const CRASH_LAG_MAX: Duration = Duration::from_millis(100);

const ROLLOUT_STEP: Duration = Duration::from_millis(200);
const ROLLOUT_DELAY: Duration = Duration::from_secs(2);
const IDLE: Duration = Duration::from_secs(10);
/// The counts take turns, so that a change of the machine's speed affects all alike.
const ROUNDS: usize = 5;
const VISITS_PER_ROUND: usize = 40;

#[derive(Parser)]
struct Options {
    /// The sidecar binary.
    #[arg(long, default_value = "target/release/coterie-sidecar")]
    sidecar: PathBuf,
}

#[tokio::main]
async fn main() -> Result<()> {
    let sidecars = Sidecars::start(&Options::parse().sidecar).await?;
    println!("{}", machine::describe());

    let mut misses = rollouts(&sidecars).await?;
    misses.extend(single_moves(&sidecars).await?);
    misses.extend(idle(&sidecars).await?);
    misses.extend(crash(&sidecars).await?);
    ensure!(misses.is_empty(), "targets missed: {}", misses.join("; "));
    Ok(())
}

async fn rollouts(sidecars: &Sidecars) -> Result<Vec<String>> {
    println!(
        "\n| rollout | shards | moves of a shard | gap p50 ms | p99 ms | pacing in p50, ms |\n|---|---|---|---|---|---|"
    );
    let mut misses = Vec::new();
    for (count, starts_first) in COUNTS.map(|count| (count, true)).into_iter().chain([(1_000, false)]) {
        let mut deployment = Deployment::balanced(sidecars, &format!("rollout-{count}"), count).await?;
        deployment.rebalance_delay = ROLLOUT_DELAY;
        for old in (0..PODS).rev() {
            if !starts_first {
                deployment.stop(old).await?;
            }
            deployment.start(old + 1, count);
            // plays a pod that becomes ready
            tokio::time::sleep(ROLLOUT_STEP).await;
            if starts_first {
                deployment.stop(old).await?;
            }
        }
        deployment.until_balanced().await?;

        let gaps = deployment.take_gaps();
        let moves = gaps.len() as f64 / f64::from(count);
        let order = if starts_first { "a new pod starts first" } else { "an old pod stops first" };
        let paced = START_ROUND * (count / PODS as u32 / 2 / STARTS_FIRST + 1).ilog2();
        let cells = gap_cells(gaps, paced, count, &mut misses);
        println!("| {order} | {count} | {moves:.2} | {cells} | {} |", paced.as_millis());
        misses.extend((moves > ROLLOUT_MOVES_MAX).then(|| format!("a rollout moves a shard {moves:.2} times")));
        deployment.stop_all().await?;
    }
    Ok(misses)
}

/// An extra pod joins, gets one shard, and stops. Unlike in a rollout, no other move shares its commands.
async fn single_moves(sidecars: &Sidecars) -> Result<Vec<String>> {
    let mut deployments = Vec::new();
    for count in COUNTS {
        deployments.push((Deployment::balanced(sidecars, &format!("single-{count}"), count).await?, Duration::ZERO));
    }
    for _ in 0..ROUNDS {
        for (deployment, cpu) in &mut deployments {
            let before = sidecars.cpu()?;
            for _ in 0..VISITS_PER_ROUND {
                deployment.start(PODS, 1);
                deployment.until(|ledger| ledger.loads[PODS] == 1).await?;
                deployment.stop(PODS).await?;
            }
            *cpu += sidecars.cpu()? - before;
        }
    }

    println!("\n| one move at a time, of shards | sidecars' CPU ms | gap p50 ms | p99 ms |\n|---|---|---|---|");
    let (mut misses, mut costs_ms) = (Vec::new(), Vec::new());
    for ((deployment, cpu), count) in deployments.into_iter().zip(COUNTS) {
        let gaps = deployment.take_gaps();
        let cost_ms = milliseconds(cpu) / gaps.len() as f64;
        println!("| {count} | {cost_ms:.2} | {} |", gap_cells(gaps, Duration::ZERO, count, &mut misses));
        costs_ms.push(cost_ms);
        deployment.stop_all().await?;
    }

    let ratio = costs_ms[COUNTS.len() - 1] / costs_ms[0];
    misses.extend((ratio > COST_RATIO_MAX).then(|| format!("the cost of a move grows {ratio:.1} times")));
    Ok(misses)
}

async fn idle(sidecars: &Sidecars) -> Result<Vec<String>> {
    println!("\n| idle shards | writes in {} s | all sidecars, percent of a core |\n|---|---|---|", IDLE.as_secs());
    let mut misses = Vec::new();
    for count in [PODS as u32, SHARDS_MAX] {
        let deployment = Deployment::balanced(sidecars, &format!("idle-{count}"), count).await?;
        let (revision, cpu) = (deployment.groups[0].shards().await?.revision, sidecars.cpu()?);
        // plays pods that keep their shards
        tokio::time::sleep(IDLE).await;

        let percent = 100.0 * (sidecars.cpu()? - cpu).div_duration_f64(IDLE);
        let writes = deployment.groups[0].shards().await?.revision.0 - revision.0;
        println!("| {count} | {writes} | {percent:.1} |");
        misses.extend((writes > 0).then(|| format!("{count} idle shards cause {writes} writes")));
        deployment.stop_all().await?;
    }
    Ok(misses)
}

/// Kills the sidecar of a pod that owns shards and leads.
async fn crash(sidecars: &Sidecars) -> Result<Option<String>> {
    let deployment = Deployment::balanced(sidecars, "crash", 1_000).await?;
    let _leader = deployment.groups[0].join(JoinOptions::default()).await?;
    let successor = deployment.groups[1].join(JoinOptions::default()).await?;

    let killed = Instant::now();
    sidecars.kill(0)?;
    let elected =
        async { Ok(tokio::time::timeout(TIMEOUT, successor.lead(|_| std::future::ready(killed.elapsed()))).await??) };
    let moved = async { deployment.until(|ledger| ledger.loads[0] == 0).await.map(|()| killed.elapsed()) };
    let (elected, moved) = tokio::try_join!(elected, moved)?;

    let [elected_ms, moved_ms] = [elected, moved].map(|time| time.as_millis());
    println!(
        "\nAfter a sidecar is killed, its leadership moves in {elected_ms} ms, and all its shards in {moved_ms} ms."
    );
    Ok((moved > elected + CRASH_LAG_MAX).then(|| "a crashed pod's shards move later than its leadership".to_owned()))
}

/// Formats the median and the 99th percentile, and checks the median, which includes the wait `paced`.
fn gap_cells(mut gaps: Vec<Duration>, paced: Duration, count: u32, misses: &mut Vec<String>) -> String {
    gaps.sort_unstable();
    let [median, p99] = [50, 99].map(|percent| gaps[gaps.len() * percent / 100]);
    misses.extend(
        (median >= paced + MEDIAN_GAP_MAX).then(|| format!("the median gap with {count} shards is {median:.0?}")),
    );
    format!("{:.1} | {:.1}", milliseconds(median), milliseconds(p99))
}

fn milliseconds(time: Duration) -> f64 {
    1_000.0 * time.as_secs_f64()
}
