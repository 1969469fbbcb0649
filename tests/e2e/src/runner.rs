//! Runs scenarios, alone or side by side, and records their results.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};

use crate::context::Context;
use crate::environment::Environment;
use crate::install::Installation;
use crate::progress::Progress;
use crate::report::{Outcome, Row};
use crate::scenarios::{self, Needs, SCENARIOS, Scenario};
use crate::{RunOptions, diagnose, kube, output, poll};

/// The longest scenario that runs although `--seconds` leaves no time for any.
const SHORT_SCENARIO_S: u64 = 90;
/// The interval between two checks of a scenario that runs beside others. Many checks start a program, and at the usual
/// interval several scenarios would take the CPUs from their pods.
const SHARED_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// As much as the main thread has, on which the other scenarios run.
const STACK_BYTES: usize = 8 << 20;

/// Builds the image, runs the scenarios, and returns their rows in the order of their ends.
pub(crate) fn run(
    environment: &Environment,
    scenarios: &[&'static Scenario],
    options: &RunOptions,
    progress: Progress,
) -> Result<Vec<Row>> {
    let started = Instant::now();
    let installation = Installation::prepare(environment)?;
    println!("image: {} ({:.0} s)", installation.image(), started.elapsed().as_secs_f64());

    let passed_earlier = progress.passed.len();
    let results = Mutex::new(Results { rows: Vec::new(), progress, audited_bytes: 0 });
    let runner = Runner { installation, options, started, passed_earlier, results };
    for batch in batches(scenarios, options.jobs()) {
        runner.run_batch(&batch)?;
    }
    Ok(runner.results.into_inner().unwrap_or_else(PoisonError::into_inner).rows)
}

/// Divides scenarios into batches, which run one after the other. With several jobs, all shared scenarios form one
/// batch, at the place of the first. The longest start first, so that the jobs end at about the same time.
fn batches(scenarios: &[&'static Scenario], jobs: usize) -> Vec<Vec<&'static Scenario>> {
    let (mut shared, alone): (Vec<&'static Scenario>, Vec<&'static Scenario>) =
        scenarios.iter().copied().partition(|scenario| jobs > 1 && scenario.shared);
    shared.sort_by_key(|scenario| Reverse(scenario.expected_s));

    let mut batches: Vec<_> = alone.into_iter().map(|scenario| vec![scenario]).collect();
    if !shared.is_empty() {
        batches.insert(scenarios.iter().take_while(|scenario| !scenario.shared).count(), shared);
    }
    batches
}

struct Runner<'a> {
    installation: Installation<'a>,
    options: &'a RunOptions,
    started: Instant,
    /// The number of scenarios that `--resume` leaves out.
    passed_earlier: usize,
    results: Mutex<Results>,
}

struct Results {
    rows: Vec<Row>,
    progress: Progress,
    /// How much of the audit log `progress` covers.
    audited_bytes: usize,
}

impl Runner<'_> {
    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run_batch(&self, batch: &[&'static Scenario]) -> Result<()> {
        if let &[scenario] = batch {
            return self.run_and_record(scenario, false);
        }

        let next = AtomicUsize::new(0);
        let work = || -> Result<()> {
            poll::set_interval(SHARED_POLL_INTERVAL);
            while let Some(&scenario) = batch.get(next.fetch_add(1, Ordering::Relaxed)) {
                self.run_and_record(scenario, true)?;
            }
            Ok(())
        };
        std::thread::scope(|scope| -> Result<()> {
            let mut jobs = Vec::new();
            for _ in 0..self.options.jobs() {
                jobs.push(std::thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work)?);
            }
            jobs.into_iter().try_for_each(|job| job.join().map_err(|_| anyhow!("a scenario panicked"))?)
        })
    }

    /// Runs a scenario, unless `--seconds` leaves no time for it.
    fn run_and_record(&self, scenario: &'static Scenario, has_neighbours: bool) -> Result<()> {
        let finished = self.results().rows.len();
        let ends_s = self.started.elapsed().as_secs() + scenario.expected_s;
        let must_run = finished == 0 && scenario.expected_s <= SHORT_SCENARIO_S;
        if !must_run && self.options.seconds.is_some_and(|limit_s| ends_s > limit_s) {
            return Ok(());
        }

        let follows_all = self.passed_earlier + finished + 1 == SCENARIOS.len();
        let full_run = follows_all.then(|| self.results().progress.clone());
        let buffer = has_neighbours.then(|| output::Buffer::start(scenario.name));
        let row = run_one(&self.installation, scenario, self.options.keep, full_run.as_ref());
        drop(buffer);

        let mut results = self.results();
        if let (Some(file), Outcome::Passed) = (&self.options.resume, &row.outcome) {
            // The last scenario checks less unless it follows all others.
            if follows_all || SCENARIOS.last().is_some_and(|last| last.name != scenario.name) {
                results.progress.passed.insert(scenario.name.to_owned());
            }
            if self.installation.environment().is_local() {
                results.record_permissions(&self.installation.environment().audit_log()?);
            }
            results.progress.save(file)?;
        }
        results.rows.push(row);
        Ok(())
    }
}

impl Results {
    /// Adds the permissions in the new lines of the audit log.
    fn record_permissions(&mut self, audit_log: &str) {
        let (used, denied) = scenarios::used_and_denied(audit_log.get(self.audited_bytes..).unwrap_or(audit_log));
        self.progress.used.extend(used);
        self.progress.denied.extend(denied);
        // The last line may be incomplete.
        self.audited_bytes = audit_log.rfind('\n').unwrap_or_default();
    }
}

fn run_one(
    installation: &Installation<'_>,
    scenario: &'static Scenario,
    keep: bool,
    full_run: Option<&Progress>,
) -> Row {
    output::print(&format!("\n=== {}: {}", scenario.name, scenario.summary));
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
                output::print(&format!("--- FAILED: {reason:#}"));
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
    output::print(&format!("=== {}: {} ({:.0} s)", scenario.name, outcome.word(), started.elapsed().as_secs_f64()));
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

#[cfg(test)]
mod tests {
    use super::*;

    fn all_in_batches(jobs: usize) -> Vec<Vec<&'static Scenario>> {
        batches(&Vec::from_iter(SCENARIOS), jobs)
    }

    #[test]
    fn one_job_runs_every_scenario_alone_and_in_order() {
        let batches = all_in_batches(1);

        assert_eq!(batches.len(), SCENARIOS.len());
        assert!(batches.iter().zip(SCENARIOS).all(|(batch, scenario)| batch[0].name == scenario.name));
    }

    #[test]
    fn only_shared_scenarios_have_neighbours_and_they_follow_the_installation() {
        let batches = all_in_batches(3);

        assert_eq!(batches.concat().len(), SCENARIOS.len());
        assert!(batches.iter().all(|batch| batch.len() == 1 || batch.iter().all(|scenario| scenario.shared)));
        assert_eq!(batches[0][0].needs, Needs::NoOperator);
        assert_eq!(batches[1][0].name, "patroni");
        assert_eq!(batches[batches.len() - 1][0].name, "rights_are_needed");
    }
}
