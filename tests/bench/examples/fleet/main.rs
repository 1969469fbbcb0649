//! What a fleet of client sidecars costs: `make bench-fleet`.
//!
//! Three voters and their clients run on this machine, with mTLS. Each client has one application in the group `workers`.

mod pods;
mod usage;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use coterie_bench::machine;
use coterie_core::limits::{PRIMITIVES_MAX, RESULT_AGE_MS_MAX, SESSION_TTL_MS_DEFAULT};
use coterie_proto::v1;
use coterie_proto::v1::groups_client::GroupsClient;

use crate::pods::Fleet;
use crate::usage::Usage;

/// Each has three connections, and a process has a limit of open files.
const PODS_PER_PROCESS: usize = 2_500;
const CHURN_BATCH: usize = 1_000;
/// What departed pods may leave on a voter that is in use.
const LEFT_MIB_MAX: f64 = 5.0;

#[derive(Parser)]
struct Options {
    #[arg(default_values = ["processes", "large", "unused-names", "churn"])]
    parts: Vec<Part>,
    /// The pods of `processes`.
    #[arg(long, default_value_t = 1_000)]
    processes: usize,
    /// The pods that `processes` replaces at each size.
    #[arg(long, default_value_t = 100)]
    replaced: usize,
    /// The names that `processes` ends with.
    #[arg(long, default_value_t = PRIMITIVES_MAX)]
    names: usize,
    /// The pods of `large`.
    #[arg(long, default_value_t = 10_000)]
    large: usize,
    /// The session timeout of `large`.
    #[arg(long, default_value_t = 30_000)]
    session_timeout_ms: u64,
    /// The memory that a voter of `large` may take.
    #[arg(long, default_value_t = 1_024.0)]
    memory_limit_mib: f64,
    /// The pods of `churn`.
    #[arg(long, default_value_t = 100_000)]
    churn: usize,
    /// The faults of `processes` and `large`. A lost session fails the command.
    #[arg(long, value_delimiter = ',', default_value = "crash,silence,rollout")]
    faults: Vec<Fault>,
    /// The duration of each measurement at rest.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// The sidecar binary.
    #[arg(long, default_value = "target/release/coterie-sidecar")]
    sidecar: PathBuf,
    /// The directory of `coterie-pods`.
    #[arg(long, default_value = "target/release")]
    programs: PathBuf,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// A process for each sidecar: at rest, in a rollout and in a failover.
    Processes,
    /// Many sidecars in few processes: the voters at rest and in a failover.
    Large,
    /// More unused names than the cluster's limit.
    UnusedNames,
    /// The voters' memory after many pods have come and gone. Half of them crash.
    Churn,
}

#[derive(Clone, Copy, ValueEnum)]
enum Fault {
    /// Kills the Raft leader.
    Crash,
    /// Freezes the Raft leader, as a failed node would.
    Silence,
    /// Restarts each voter in turn.
    Rollout,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let options = Options::parse();
    coterie_env::real::raise_open_files_limit()?;
    println!("{}\n\n| pods | what | result |\n|---|---|---|", machine::describe());
    for part in &options.parts {
        match part {
            Part::Processes => processes(&options).await?,
            Part::Large => large(&options).await?,
            Part::UnusedNames => unused_names(&options).await?,
            Part::Churn => churn(&options).await?,
        }
    }
    Ok(())
}

async fn pass(time: Duration) {
    // plays the time that is measured
    tokio::time::sleep(time).await;
}

async fn at_rest(fleet: &Fleet, options: &Options) -> Result<Usage> {
    pass(Duration::from_secs(options.seconds / 4)).await;
    let started = usage::Sample::take(fleet)?;
    pass(Duration::from_secs(options.seconds)).await;
    started.usage_since(fleet)
}

async fn processes(options: &Options) -> Result<()> {
    let mut fleet = Fleet::start(&options.sidecar, &options.programs, SESSION_TTL_MS_DEFAULT).await?;
    let alone = at_rest(&fleet, options).await?;
    for pods in [options.processes.div_ceil(10), options.processes] {
        while fleet.len() < pods {
            fleet.add_pod().await?;
        }
        let idle = at_rest(&fleet, options).await?;
        println!("| {pods} | an idle client | {} |", idle.of_a_client());
        println!("| {pods} | the busiest voter, for each idle client | {} |", idle.of_the_busiest_voter(&alone, pods));

        let started = usage::Sample::take(&fleet)?;
        for _ in 0..options.replaced {
            fleet.replace_pod().await?;
        }
        let cost = started.usage_since(&fleet)?.beyond(&idle, options.replaced);
        println!("| {pods} | replacing one pod | {cost} |");
    }
    for fault in &options.faults {
        inject(&fleet, *fault).await?;
    }

    fleet.create_maps(options.names.saturating_sub(1), false).await?;
    let idle = at_rest(&fleet, options).await?.of_a_client();
    println!("| {} | an idle client after that, with {} names | {idle} |", fleet.len(), options.names);
    Ok(())
}

async fn large(options: &Options) -> Result<()> {
    let mut fleet = Fleet::start(&options.sidecar, &options.programs, options.session_timeout_ms).await?;
    let alone = at_rest(&fleet, options).await?;
    while fleet.len() < options.large {
        fleet.add_batch(PODS_PER_PROCESS.min(options.large - fleet.len())).await?;
    }

    let (idle, pods) = (at_rest(&fleet, options).await?, fleet.len());
    println!("| {pods} | an idle client | {:.3} kB/s |", idle.clients_kb_per_second() / pods as f64);
    println!("| {pods} | the busiest voter, for each idle client | {} |", idle.of_the_busiest_voter(&alone, pods));
    let peak_mib = usage::voters_peak_mib(&fleet)?;
    for fault in &options.faults {
        inject(&fleet, *fault).await?;
    }
    let peak_mib = usage::voters_peak_mib(&fleet)?.max(peak_mib);
    println!("| {pods} | a voter's highest memory | {peak_mib:.0} MiB |");
    ensure!(peak_mib < options.memory_limit_mib, "a voter has exceeded {} MiB", options.memory_limit_mib);
    Ok(())
}

async fn inject(fleet: &Fleet, fault: Fault) -> Result<()> {
    let session_timeout = Duration::from_millis(fleet.session_timeout_ms);
    let crash = async {
        let (leader, _) = fleet.raft_leader().await?;
        fleet.cluster.kill(leader)?;
        pass(2 * session_timeout).await;
        fleet.restart_voter(leader).await
    };
    let silence = async {
        let (leader, _) = fleet.raft_leader().await?;
        fleet.cluster.pause(leader)?;
        pass(2 * session_timeout).await;
        fleet.cluster.kill(leader)?;
        fleet.restart_voter(leader).await
    };
    let rollout = async {
        for voter in 0..pods::VOTERS {
            fleet.cluster.stop(voter).await?;
            fleet.restart_voter(voter).await?;
        }
        Ok(())
    };

    match fault {
        Fault::Crash => report_losses(fleet, "kill -9 of the Raft leader, and its return", crash).await,
        Fault::Silence => report_losses(fleet, "the Raft leader goes silent, and returns", silence).await,
        Fault::Rollout => report_losses(fleet, "a rolling restart of the voters", rollout).await,
    }
}

async fn report_losses(fleet: &Fleet, what: &str, fault: impl Future<Output = Result<()>>) -> Result<()> {
    let (before, (_, raft_term), suspended) = (fleet.group().await?, fleet.raft_leader().await?, fleet.suspensions());
    fault.await?;
    pass(Duration::from_millis(2 * fleet.session_timeout_ms)).await;

    // No application joins again, so this also counts the sessions that were lost earlier.
    let after = fleet.group().await?;
    let (lost, terms) = (fleet.len() - after.members.len(), after.term - before.term);
    let (suspended, raft_terms) = (fleet.suspensions() - suspended, fleet.raft_leader().await?.1 - raft_term);
    println!(
        "| {} | {what} | {lost} sessions lost, {suspended} suspended, {terms} changes of the group's leader, {raft_terms} Raft terms |",
        fleet.len(),
    );
    ensure!(lost == 0, "healthy pods have lost {lost} sessions");
    Ok(())
}

async fn unused_names(options: &Options) -> Result<()> {
    let mut fleet = Fleet::start(&options.sidecar, &options.programs, SESSION_TTL_MS_DEFAULT).await?;
    fleet.add_pod().await?;
    let mut groups = GroupsClient::new(fleet.channel(pods::VOTERS)?);
    groups.create(v1::CreateGroupRequest { group: "empty".into(), ..Default::default() }).await?;

    let names = PRIMITIVES_MAX + PRIMITIVES_MAX / 10;
    fleet.create_maps(names, true).await?;
    groups.get(v1::GetGroupRequest { group: "empty".into(), ..Default::default() }).await?;
    ensure!(fleet.group().await?.members.len() == 1, "the group that is in use has lost its member");
    println!("| 1 | the voters' memory after {names} empty maps | {:.0?} MiB |", usage::voters_mib(&fleet)?);
    Ok(())
}

/// Compares with two other clusters: one whose only pod stays and writes, and one that sees only the first batch.
async fn churn(options: &Options) -> Result<()> {
    let mut fleet = Fleet::start(&options.sidecar, &options.programs, SESSION_TTL_MS_DEFAULT).await?;
    let before = usage::voters_mib(&fleet)?;
    fleet.add_pod().await?;
    fleet.overwrite_one_entry(options.churn).await?;
    let mut rows = vec![(format!("1 | {} writes of one entry", options.churn), before, fleet)];

    for pods in [CHURN_BATCH, options.churn] {
        let mut fleet = Fleet::start(&options.sidecar, &options.programs, SESSION_TTL_MS_DEFAULT).await?;
        let before = usage::voters_mib(&fleet)?;
        for (round, done) in (0..pods).step_by(CHURN_BATCH).enumerate() {
            fleet.add_batch(CHURN_BATCH.min(pods - done)).await?;
            fleet.remove_batch(round % 2 == 0).await?;
        }
        rows.push((format!("{pods} | they come and go"), before, fleet));
    }

    // Crashed sidecars are unregistered within twelve session timeouts, and those requests are remembered too. Freed memory is
    // returned once a minute.
    pass(Duration::from_millis(12 * SESSION_TTL_MS_DEFAULT + RESULT_AGE_MS_MAX + 120_000)).await;
    let mut highest_mib = Vec::new();
    for (row, before, fleet) in rows {
        let after = usage::voters_mib(&fleet)?;
        println!("| {row}: the voters' memory before and after | {before:.1?}, {after:.1?} MiB |");
        highest_mib.push(after.into_iter().fold(0.0, f64::max));
    }

    let left_mib = highest_mib[2] - highest_mib[0];
    ensure!(left_mib <= LEFT_MIB_MAX, "the pods have left {left_mib:.1} MiB more than the writes");
    Ok(())
}
