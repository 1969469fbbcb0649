//! `coterie-neighbour` plays a careless tenant against real sidecars in memory cgroups. It fails if a sidecar dies, if
//! load causes a Raft election, if another tenant loses a claim, a write or an event, or if a kind of call never succeeds.
//!
//! ```text
//! neighbour (bursts of calls) ── client sidecar, 128 MiB ──┐
//!                                                          ├── three members, 256 MiB each
//! other tenant (Rust SDK) ────── client sidecar, 128 MiB ──┘
//! ```
//! | module | subject |
//! |---|---|
//! | [`calls`], [`bursts`] | the table of all calls; how many of them, how large, on which wire |
//! | [`request`], [`connection`] | from a row of the table to bytes on a wire |
//! | [`scene`], [`load`] | the state that calls need; the calls themselves |
//! | [`cgroup`], [`cluster`], [`memory`], [`tenant`] | the sidecars, and the other tenant |
//! | [`trial`], [`report`] | the verdict, and the table of results |

mod bursts;
mod calls;
mod cgroup;
mod cluster;
mod connection;
mod load;
mod memory;
mod report;
mod request;
mod scene;
mod tenant;
mod trial;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

use bursts::Burst;
use report::Row;
use trial::Trial;

/// Runs the named bursts and then drawn ones, beside another tenant.
#[derive(Parser)]
struct Arguments {
    /// Decides the drawn bursts. Default: the current time.
    #[arg(long)]
    seed: Option<u64>,
    /// Runs only these bursts: a name, `drawn-NUMBER`, or the start of names, such as `gets`. `call` makes a few small
    /// calls of every kind, and `drawn` leaves out the named bursts.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    only: Vec<String>,
    /// Draws bursts for so long.
    #[arg(long, default_value_t = 120)]
    seconds: u64,
    /// Draws so many bursts instead.
    #[arg(long, conflicts_with = "seconds")]
    bursts: Option<usize>,
    /// The sidecar binary. Default: COTERIE_SIDECAR, or the one beside this program.
    #[arg(long, value_name = "PROGRAM")]
    sidecar: Option<PathBuf>,
    /// Uses no cgroups, to measure how far the memory grows. It needs no root.
    #[arg(long)]
    no_limits: bool,
    /// The folder for data and logs. Those of a cluster that fails are kept.
    #[arg(long, default_value = "target/neighbour")]
    folder: PathBuf,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("coterie-neighbour: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments) -> Result<()> {
    let seed = match arguments.seed {
        Some(seed) => seed,
        None => SystemTime::now().duration_since(UNIX_EPOCH).context("read the clock")?.as_secs(),
    };
    let bursts = select(arguments, seed)?;
    // The sidecars inherit the limit. A container's is as high.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).context("raise the limit of open files")?;

    // One thread leaves the other cores to the sidecars.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("start a runtime")?;
    let mut rows = Vec::new();
    let outcome = tokio::task::LocalSet::new().block_on(&runtime, async {
        // A signal drops the cluster, which removes its cgroups.
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        tokio::select! {
            outcome = Box::pin(run_bursts(arguments, seed, bursts, &mut rows)) => outcome,
            _ = interrupt.recv() => bail!("interrupted"),
            _ = terminate.recv() => bail!("terminated"),
        }
    });

    if !rows.is_empty() {
        report::print(&rows);
    }
    let failed: Vec<&Row> = rows.iter().filter(|row| !row.failures.is_empty()).collect();
    for Row { name, failures, .. } in &failed {
        println!("FAILED --seed {seed} --only {name}: {}", failures.join("; "));
    }
    outcome?;
    ensure!(!rows.is_empty(), "no burst has run");
    ensure!(failed.is_empty(), "{} bursts failed; the logs are in {}", failed.len(), arguments.folder.display());
    Ok(())
}

/// Returns the bursts to run. The time for drawn ones starts with the first of them.
fn select(arguments: &Arguments, seed: u64) -> Result<impl Iterator<Item = Burst>> {
    let mut listed = if arguments.only.is_empty() { bursts::named() } else { Vec::new() };
    for name in arguments.only.iter().filter(|name| *name != "drawn") {
        if let Some(number) = name.strip_prefix("drawn-") {
            listed.push(bursts::drawn(seed, number.parse().context("--only drawn-NUMBER needs a number")?));
            continue;
        }
        let known = bursts::named().into_iter().chain(bursts::each_call());
        let (exact, others): (Vec<_>, Vec<_>) = known.partition(|burst| burst.name == *name);
        let similar = others.into_iter().filter(|burst| burst.name.starts_with(name)).collect();
        let found = if exact.is_empty() { similar } else { exact };

        let names: Vec<String> = bursts::named().into_iter().map(|burst| burst.name).collect();
        ensure!(!found.is_empty(), "no burst is named {name}; choose call, drawn, {}", names.join(", "));
        listed.extend(found);
    }

    let draws = arguments.only.is_empty() || arguments.only.iter().any(|name| name == "drawn");
    let (count, length, mut start) = (arguments.bursts, Duration::from_secs(arguments.seconds), None);
    let is_wanted = move |number: &usize| match count {
        Some(count) => draws && *number <= count,
        None => draws && start.get_or_insert_with(Instant::now).elapsed() < length,
    };
    Ok(listed.into_iter().chain((1..).take_while(is_wanted).map(move |number| bursts::drawn(seed, number))))
}

/// Runs the bursts on one cluster. After a failure, the next burst gets a new cluster.
async fn run_bursts(
    arguments: &Arguments,
    seed: u64,
    bursts: impl Iterator<Item = Burst>,
    rows: &mut Vec<Row>,
) -> Result<()> {
    let mut running: Option<(Trial, PathBuf)> = None;
    for (number, burst) in bursts.enumerate() {
        let (mut trial, folder) = match running.take() {
            Some(running) => running,
            None => {
                let folder = arguments.folder.join(format!("cluster-{number}"));
                if folder.exists() {
                    std::fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
                }
                (Trial::start(&folder, arguments.sidecar.clone(), !arguments.no_limits).await?, folder)
            }
        };

        println!("--seed {seed} --only {}{}", burst.name, if burst.has_rollout { ", with a rollout" } else { "" });
        burst.loads.iter().for_each(|load| println!("    {load}"));
        let row = trial.run(&burst, &format!("burst-{number}")).await;
        if row.failures.is_empty() {
            running = Some((trial, folder));
        } else {
            println!("    FAILED in {}: {}", folder.display(), row.failures.join("; "));
        }
        rows.push(row);
    }

    if let (Some((trial, folder)), Some(row)) = (running, rows.last_mut()) {
        trial.finish(row).await;
        if row.failures.is_empty() {
            std::fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
        }
    }
    Ok(())
}
