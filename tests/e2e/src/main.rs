//! Scenarios on a real Kubernetes cluster: `coterie-e2e list`, `coterie-e2e run [OPTIONS] [NAME…]`.
//!
//! Each scenario has its own namespace with the Pod Security level `restricted`. It asserts what a user sees through
//! kubectl, helm and the sidecar's API. [`environment`] chooses the cluster. A failed scenario prints objects, events
//! and logs. The run ends with a table and the line `N passed, N failed`.

mod api;
mod context;
mod diagnose;
mod environment;
mod fixture;
mod http;
mod install;
mod kube;
mod logs;
mod manifests;
mod object_storage;
mod objects;
mod output;
mod page;
mod poll;
mod process;
mod progress;
mod prometheus;
mod report;
mod runner;
mod scenarios;
mod tunnel;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};

use environment::Environment;
use progress::Progress;
use report::Outcome;
use scenarios::{SCENARIOS, Scenario};

/// Runs scenarios on a real Kubernetes cluster.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Prints every scenario with its expected time.
    List,
    /// Runs the core set, all scenarios, or the named ones.
    Run(RunOptions),
}

#[derive(clap::Args)]
struct RunOptions {
    /// Runs all scenarios instead of the core set.
    #[arg(long)]
    all: bool,
    /// Starts with this scenario of the set, counted from 1.
    #[arg(long, conflicts_with = "names", default_value = "1")]
    first: NonZeroUsize,
    /// Runs only one in this many scenarios of the set.
    #[arg(long, conflicts_with = "names", default_value = "1")]
    every: NonZeroUsize,
    /// Moves this many scenarios from the start to the end, modulo their number. The last one stays last.
    #[arg(long, default_value_t = 0)]
    rotate: usize,
    /// Leaves out the scenarios that are expected to end after this time. One short scenario always runs.
    #[arg(long)]
    seconds: Option<u64>,
    /// Runs so many shared scenarios at once. The default is 3 with --all, and 1 otherwise or with --rotate or --seconds.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=i64::from(JOBS_MAX)))]
    jobs: Option<u8>,
    /// Records in this file which scenarios pass, and leaves out those that it has recorded.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
    /// Keeps the Kubernetes cluster and the namespaces of failed scenarios.
    #[arg(long)]
    keep: bool,
    /// Names of scenarios.
    names: Vec<String>,
}

impl RunOptions {
    /// Returns how many shared scenarios run at once.
    fn jobs(&self) -> usize {
        let is_whole_run = self.all && self.seconds.is_none() && self.rotate == 0;
        self.jobs.map_or(if is_whole_run { WHOLE_RUN_JOBS } else { 1 }, usize::from)
    }
}

/// The default of `--jobs` for a run of all scenarios, chosen for two cores.
const WHOLE_RUN_JOBS: usize = 3;
/// The most scenarios that the nodes have free volumes for.
const JOBS_MAX: u8 = 4;

fn main() -> ExitCode {
    let result = match Arguments::parse().command {
        Action::List => {
            report::list();
            Ok(true)
        }
        Action::Run(options) => select_scenarios(&options).and_then(|scenarios| run(scenarios, &options)),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(reason) => {
            eprintln!("e2e: {reason:#}");
            ExitCode::FAILURE
        }
    }
}

fn select_scenarios(options: &RunOptions) -> Result<Vec<&'static Scenario>> {
    let RunOptions { all, first, every, names, .. } = options;
    if names.is_empty() {
        let set = SCENARIOS.iter().filter(|scenario| *all || scenario.core);
        return Ok(set.skip(first.get() - 1).step_by(every.get()).collect());
    }
    let find = |name: &String| {
        SCENARIOS
            .iter()
            .find(|s| s.name == name)
            .with_context(|| format!("there is no scenario {name}; see `coterie-e2e list`"))
    };
    names.iter().map(find).collect()
}

/// Runs the scenarios, and returns whether none failed.
fn run(mut scenarios: Vec<&'static Scenario>, options: &RunOptions) -> Result<bool> {
    let (_, others) = scenarios.split_last_mut().context("--first selects no scenario")?;
    others.rotate_left(options.rotate % others.len().max(1));

    let progress = Progress::load(options.resume.as_deref())?;
    scenarios.retain(|scenario| !progress.passed.contains(scenario.name));
    if scenarios.is_empty() {
        println!("every scenario has passed in an earlier run");
        return Ok(true);
    }

    let started = Instant::now();
    let environment = Environment::start(options.keep).context("find or start a Kubernetes")?;
    println!("Kubernetes: {} ({:.0} s)", environment.describe(), started.elapsed().as_secs_f64());
    let rows = runner::run(&environment, &scenarios, options, progress);
    let cleaned = context::wait_namespaces_gone(&environment);
    let stopped = environment.stop().context("stop the Kubernetes");
    let rows = rows?;
    report::table(&rows, started.elapsed());
    cleaned.and(stopped)?;
    Ok(!rows.is_empty() && rows.iter().all(|row| !matches!(row.outcome, Outcome::Failed(_))))
}
