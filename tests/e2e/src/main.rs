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
mod page;
mod poll;
mod process;
mod progress;
mod prometheus;
mod report;
mod scenarios;
mod tunnel;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use clap::{Parser, Subcommand};

use context::Context;
use environment::Environment;
use install::Installation;
use progress::Progress;
use report::{Outcome, Row};
use scenarios::{Needs, SCENARIOS, Scenario};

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
    /// Records in this file which scenarios pass, and leaves out those that it has recorded.
    #[arg(long, value_name = "FILE")]
    resume: Option<PathBuf>,
    /// Keeps the Kubernetes cluster and the namespaces of failed scenarios.
    #[arg(long)]
    keep: bool,
    /// Names of scenarios.
    names: Vec<String>,
}

/// The longest scenario that runs although `--seconds` leaves no time for any.
const SHORT_SCENARIO_S: u64 = 90;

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

/// Runs the scenarios in order, and returns whether none failed.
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
    let rows = prepare_and_run(&environment, &scenarios, options, progress);
    let cleaned = context::wait_namespaces_gone(&environment);
    let stopped = environment.stop().context("stop the Kubernetes");
    let rows = rows?;
    report::table(&rows, started.elapsed());
    cleaned.and(stopped)?;
    Ok(!rows.is_empty() && rows.iter().all(|row| !matches!(row.outcome, Outcome::Failed(_))))
}

fn prepare_and_run(
    environment: &Environment,
    scenarios: &[&'static Scenario],
    options: &RunOptions,
    mut progress: Progress,
) -> Result<Vec<Row>> {
    let started = Instant::now();
    let installation = Installation::prepare(environment)?;
    println!("image: {} ({:.0} s)", installation.image(), started.elapsed().as_secs_f64());

    let passed_earlier = progress.passed.len();
    let mut rows = Vec::new();
    for scenario in scenarios {
        let ends_s = started.elapsed().as_secs() + scenario.expected_s;
        let must_run = rows.is_empty() && scenario.expected_s <= SHORT_SCENARIO_S;
        if !must_run && options.seconds.is_some_and(|limit_s| ends_s > limit_s) {
            continue;
        }

        let follows_all = passed_earlier + rows.len() + 1 == SCENARIOS.len();
        let row = run_one(&installation, scenario, options.keep, follows_all.then_some(&progress));
        if let (Some(file), Outcome::Passed) = (&options.resume, &row.outcome) {
            // The last scenario checks less unless it follows all others.
            if follows_all || SCENARIOS.last().is_some_and(|last| last.name != scenario.name) {
                progress.passed.insert(scenario.name.to_owned());
            }
            if environment.is_local() {
                let (used, denied) = scenarios::used_and_denied(environment)?;
                progress.used.extend(used);
                progress.denied.extend(denied);
            }
            progress.save(file)?;
        }
        rows.push(row);
    }
    Ok(rows)
}

fn run_one(
    installation: &Installation<'_>,
    scenario: &'static Scenario,
    keep: bool,
    full_run: Option<&Progress>,
) -> Row {
    println!("\n=== {}: {}", scenario.name, scenario.summary);
    let started = Instant::now();
    let environment = installation.environment();
    let skip_reason = match scenario.needs {
        Needs::Nodes if !environment.controls_nodes() => Some("nodes of an external cluster cannot be controlled"),
        Needs::Local if !environment.is_local() => Some("only tests/kube has routes to the pods and an audit log"),
        Needs::Operator | Needs::Nodes | Needs::Local | Needs::NoOperator => None,
    };
    if let Some(why) = skip_reason {
        return Row { scenario, outcome: Outcome::Skipped(why), duration: Duration::ZERO, measurements: Vec::new() };
    }
    let (result, measurements) = match Context::new(installation, scenario.name, full_run) {
        Ok(context) => {
            let result = prepare_cluster(installation, scenario).and_then(|()| (scenario.run)(&context));
            if let Err(reason) = &result {
                println!("--- FAILED: {reason:#}");
                diagnose::print(&context.kube, installation);
            }
            let cleaned = if keep && result.is_err() { Ok(()) } else { context.clean_up().context("clean up") };
            (result.and(cleaned), context.measurements())
        }
        Err(reason) => (Err(reason), Vec::new()),
    };
    let outcome = match result {
        Ok(()) => Outcome::Passed,
        Err(reason) => Outcome::Failed(format!("{reason:#}")),
    };
    println!("=== {}: {} ({:.0} s)", scenario.name, outcome.word(), started.elapsed().as_secs_f64());
    Row { scenario, outcome, duration: started.elapsed(), measurements }
}

/// Returns whether a node is ready, and has lost the taints of an outage. Pods are not spread to a node that has them.
fn is_ready(node: &serde_json::Value) -> bool {
    let of_outage = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];
    let mut taints = node["spec"]["taints"].as_array().into_iter().flatten();
    let is_tainted = taints.any(|taint| of_outage.iter().any(|key| taint["key"] == *key));

    !is_tainted && kube::condition(node, "Ready").is_some_and(|ready| ready["status"] == "True")
}

/// Waits until all nodes are ready, and installs the operator if the scenario needs it.
fn prepare_cluster(installation: &Installation<'_>, scenario: &Scenario) -> Result<()> {
    let kube = installation.environment().kubectl();
    poll::until("every node to be ready", poll::seconds(60), || {
        let nodes = kube.list("nodes", "")?;
        let unready = nodes.iter().filter(|node| !is_ready(node));
        let unready: Vec<_> = unready.map(|n| n["metadata"]["name"].to_string()).collect();
        if nodes.is_empty() || !unready.is_empty() { bail!("not ready: {unready:?}") } else { Ok(()) }
    })?;
    if scenario.needs == Needs::NoOperator { Ok(()) } else { installation.ensure() }
}
