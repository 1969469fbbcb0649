//! `coterie-processes [--seed S] [--rounds N]` runs the clients of `tests/workloads` against real processes: three
//! members, each on its own small file system, and two client sidecars. It kills and pauses the processes, fills the
//! volumes and cuts off the client sidecars. Then it heals all faults and checks the clients' history.
//!
//! The file systems are ext4 when run as root, and tmpfs otherwise. They live in a private mount namespace and vanish
//! with this process.
//!
//! With `--upgrade-from PROGRAM`, the same clients run through a rolling upgrade instead ([`upgrade`]).
//! `coterie-processes bench-faults` measures availability beside etcd ([`mod@bench`]).

mod bench;
mod driver;
mod faults;
mod links;
mod upgrade;
mod volume;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};

/// Runs workloads against real sidecar processes under faults.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    benchmark: Option<Benchmark>,
    /// Decides the faults and the clients' requests. Default: the current time.
    #[arg(long)]
    seed: Option<u64>,
    /// How often each kind of fault happens.
    #[arg(long, default_value_t = 2)]
    rounds: usize,
    /// The folder for data, logs and the trace. It is kept after a failure.
    #[arg(long, default_value = "target/chaos")]
    folder: PathBuf,
    /// Starts this sidecar binary and replaces it member by member, and back, without faults.
    #[arg(long, value_name = "PROGRAM")]
    upgrade_from: Option<PathBuf>,
    /// Upgrades a partition group with primary-backup instead of Raft.
    #[arg(long, requires = "upgrade_from")]
    in_memory: bool,
    /// At how many revisions the replicas are compared after each step of an upgrade.
    #[arg(long, default_value_t = 5, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    revisions: usize,
}

#[derive(Subcommand)]
enum Benchmark {
    /// Measures Coterie and etcd while disks, links and DNS are slow or half broken.
    BenchFaults(bench::Options),
    /// One run of `bench-faults`, inside its namespaces.
    #[command(hide = true)]
    BenchRun(bench::Run),
}

fn main() -> ExitCode {
    match run() {
        Ok(code) => code,
        Err(error) => {
            eprintln!("coterie-processes: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    match &arguments.benchmark {
        Some(Benchmark::BenchFaults(options)) => return bench::compare(options).map(|()| ExitCode::SUCCESS),
        Some(Benchmark::BenchRun(run)) => return run.measure().map(|()| ExitCode::SUCCESS),
        None => {}
    }

    if arguments.upgrade_from.is_none()
        && let Some(code) = volume::rerun_in_mount_namespace()?
    {
        return Ok(code);
    }
    let seed = match arguments.seed {
        Some(seed) => seed,
        None => SystemTime::now().duration_since(UNIX_EPOCH).context("read the clock")?.as_secs(),
    };
    let Arguments { benchmark: _, seed: _, rounds, folder, upgrade_from, in_memory, revisions } = arguments;
    if folder.exists() {
        std::fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
    }
    let runtime = tokio::runtime::Runtime::new().context("start a runtime")?;
    if let Some(released) = upgrade_from {
        println!("seed {seed}, upgrade from {}", released.display());
        runtime.block_on(upgrade::run(seed, &released, &folder, in_memory, revisions))?;
    } else {
        println!("seed {seed}, {rounds} rounds; replay: coterie-processes --seed {seed} --rounds {rounds}");
        runtime.block_on(driver::run(seed, rounds, &folder))?;
    }
    Ok(ExitCode::SUCCESS)
}
