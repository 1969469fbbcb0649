//! Runs many seeds in parallel, one process each, sums up the results, and checks that the runs exercised enough.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use coterie_mutants::{Mutant, Point};
use coterie_sim::cluster::StorageMode;
use coterie_sim::faults::FaultKind;
use coterie_sim::summary::Summary;
use coterie_sim::{expected, histories, slow};

/// The minimum of acknowledged writes in the median run. Below it, the batch proves too little.
const ACKNOWLEDGED_MIN: u64 = 200;
/// The minimums of lock grants, group terms, watch events, finished tasks and answered messages in the median run.
const GRANTS_MIN: u64 = 5;
const TERMS_MIN: u64 = 2;
const EVENTS_MIN: u64 = 500;
const TASKS_MIN: u64 = 20;
const MESSAGES_MIN: u64 = 20;
/// The minimums of granted shares, applied transactions, ended entries and due times in the median run.
const SHARES_MIN: u64 = 10;
const TRANSACTIONS_MIN: u64 = 50;
const ENDED_MIN: u64 = 10;
const DUE_TIMES_MIN: u64 = 10;
/// The minimums of granted shards and of deliveries in sequences in the median run.
const SHARD_GRANTS_MIN: u64 = 30;
const ORDERED_DELIVERIES_MIN: u64 = 20;
/// The minimum of leader changes in the median run.
const CHANGES_MIN: u64 = 2;
/// The minimum of faults in the median run.
const FAULTS_MIN: u64 = 5;
/// Seeds that have found a bug without client sidecars. Every batch runs them too.
const REGRESSION_SEEDS: [u64; 18] = [
    2, 3, 11, 35, 49, 64, 114, 120, 1036, 31416135, 82926196, 987654486, 1309530926, 1407602449, 1797527079,
    1797528353, 1797538442, 4240214358,
];
/// The flag that selects primary-backup partitions.
const IN_MEMORY: &str = "--in-memory";
/// The regression seeds for `--in-memory`. Seed 2 adds a torn crash, so that these alone have every kind of fault.
const REGRESSION_SEEDS_IN_MEMORY: [u64; 7] = [2, 1011, 1014, 1122, 61037, 306534, 20261250];
/// The flag that adds client sidecars. A fresh seed of a batch has it, or [`TENANTS`].
const CLIENTS: &str = "--clients";
/// The regression seeds for `--clients`. Each list alone has every kind of fault of client sidecars.
const CLIENT_REGRESSION_SEEDS: &[u64] = &[1, 2, 4, 2452867537, 3852840118, 20270110010];
const CLIENT_REGRESSION_SEEDS_IN_MEMORY: &[u64] = &[1, 2, 4, 20270149];
/// The flag that adds client sidecars whose rights change. One fresh seed in so many has it.
const TENANTS: &str = "--tenants";
const TENANTS_ONE_OF: u64 = 3;
/// The seeds for `--tenants` that every batch runs.
const TENANT_REGRESSION_SEEDS: [u64; 2] = [2, 63072];
/// The flag that selects the slow scenario.
const SLOW: &str = "--slow";
/// The regression seeds for `--slow`. The sessions of the first two take most of a timeout to open.
/// The third forms a partition with a split vote. In the fourth, a follower sends bytes while the leader's answer is late.
const SLOW_REGRESSION_SEEDS: [u64; 4] = [61000098, 61000225, 3983260773, 3852840307];
/// The flag that selects the scenario of frozen applications. One fresh seed in so many also runs it.
const FROZEN: &str = "--frozen";
const FROZEN_ONE_OF: usize = 4;
/// The timeout of one seed. Most take a second or two, but CI runs them with the CPU time that other tests leave.
const SEED_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The interval between checks whether a child process has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Makes the allocator keep a run's memory until exit. Its timer follows simulated time, so it would return pages far too often.
const KEEP_MEMORY: [(&str, &str); 1] = [("MIMALLOC_PURGE_DELAY", "-1")];
/// How many lines of a failing seed's stderr are shown. The first lines name the violation.
const STDERR_LINES_MAX: usize = 12;
/// How many characters of a failure are shown in the table of seeded bugs.
const MESSAGE_CHARS_MAX: usize = 140;

/// A range of seeds, and how to run them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The first seed.
    pub from: u64,
    /// The number of seeds.
    pub seeds: u64,
    /// The number of parallel processes.
    pub jobs: usize,
    /// How partitions store their data.
    pub storage: StorageMode,
}

/// Runs a batch and the regression seeds, and prints statistics. Fails if a seed fails or the batch exercised too
/// little.
pub fn run(batch: Batch) -> Result<()> {
    let binary = std::env::current_exe().context("find the simulator binary")?;
    let started = Instant::now();
    let end = batch.from.checked_add(batch.seeds).context("--from and --seeds")?;
    let (storage, of_members, with_clients) = match batch.storage {
        StorageMode::OnDisk => ("", &REGRESSION_SEEDS[..], CLIENT_REGRESSION_SEEDS),
        StorageMode::InMemory | StorageMode::DataGrid => {
            (IN_MEMORY, &REGRESSION_SEEDS_IN_MEMORY[..], CLIENT_REGRESSION_SEEDS_IN_MEMORY)
        }
    };
    println!(
        "regression seeds {of_members:?}; with clients, {with_clients:?}; with tenants, {TENANT_REGRESSION_SEEDS:?}; \
         fresh seeds {} to {}",
        batch.from,
        end.saturating_sub(1)
    );

    let of_members = of_members.iter().map(|seed| format!("{seed} {storage}"));
    let with_clients = with_clients.iter().map(|seed| format!("{seed} {CLIENTS} {storage}"));
    let with_tenants = TENANT_REGRESSION_SEEDS.map(|seed| format!("{seed} {TENANTS} {storage}"));
    let fresh = (batch.from..end).map(|seed| {
        let sidecars = if seed.is_multiple_of(TENANTS_ONE_OF) { TENANTS } else { CLIENTS };
        format!("{seed} {sidecars} {storage}")
    });
    let all = of_members.chain(with_clients).chain(with_tenants).chain(fresh);
    let seeds: Vec<String> = all.map(|words| words.trim_end().to_owned()).collect();
    let ran = in_parallel(batch.jobs, &seeds, |seed| {
        let ran = run_process(Command::new(&binary).args(seed.split(' ')));
        if let Err(error) = &ran {
            println!("seed {seed} FAILED: {error:#}\nreplay: cd tests/sim && cargo run --release -- {seed}\n");
        }
        ran
    });

    let (passed, failed): (Vec<_>, Vec<_>) = seeds.iter().zip(ran).partition(|(_, ran)| ran.is_ok());
    let passed: Vec<Summary> = passed.into_iter().filter_map(|(_, ran)| ran.ok()).collect();
    println!("{} seeds in {} s\n{}", seeds.len(), started.elapsed().as_secs(), format_statistics(&passed));
    let mut problems = coverage_gaps(&passed, batch.storage);
    if !failed.is_empty() {
        let failed: Vec<String> = failed.iter().map(|(seed, _)| seed.to_string()).collect();
        problems.insert(0, format!("seeds that failed: {}", failed.join(", ")));
    }
    problems.extend(drawn_conditions(batch).err().map(|error| error.to_string()));
    if batch.storage == StorageMode::OnDisk {
        let frozen = (batch.from..end).step_by(FROZEN_ONE_OF).map(|seed| format!("{seed} {FROZEN}"));
        problems.extend(run_with_bounds(batch, frozen.collect()).err().map(|error| error.to_string()));
    }
    if problems.is_empty() { Ok(()) } else { bail!("{}", problems.join("\n")) }
}

/// Runs every named slow condition with each seed of a batch, and prints a line for each run. Fails if one fails.
pub fn named_conditions(batch: Batch) -> Result<()> {
    let seeds = batch.from..batch.from.saturating_add(batch.seeds);
    let runs = slow::NAMED.iter().flat_map(|(name, _)| seeds.clone().map(move |seed| format!("{seed} {SLOW} {name}")));
    run_with_bounds(batch, runs.collect())
}

/// Like [`named_conditions`], with the condition that each seed draws.
pub fn drawn_conditions(batch: Batch) -> Result<()> {
    let seeds = SLOW_REGRESSION_SEEDS.into_iter().chain(batch.from..batch.from.saturating_add(batch.seeds));
    run_with_bounds(batch, seeds.map(|seed| format!("{seed} {SLOW}")).collect())
}

fn run_with_bounds(batch: Batch, runs: Vec<String>) -> Result<()> {
    let binary = std::env::current_exe().context("find the simulator binary")?;
    let storage = if batch.storage == StorageMode::OnDisk { "" } else { IN_MEMORY };
    let width = runs.iter().map(String::len).max().unwrap_or_default();

    let passed = in_parallel(batch.jobs, &runs, |run| {
        let arguments = format!("{run:<width$} {storage}");
        let ran = run_for_last_line(Command::new(&binary).args(arguments.split_whitespace()));
        match &ran {
            Ok(measures) => println!("{arguments} passed {measures}"),
            Err(error) => println!("{arguments} FAILED {}", error.to_string().trim_start_matches("exit status: 1: ")),
        }
        ran.is_ok()
    });

    let failed = passed.iter().filter(|passed| !**passed).count();
    ensure!(failed == 0, "{failed} of {} runs failed; each line begins with the arguments that replay it", runs.len());
    Ok(())
}

/// Writes the histories of a batch to `folder`, including those of failing seeds, which [`run`] reports. Fails if a
/// seed wrote no histories.
pub fn histories(batch: Batch, folder: &Path) -> Result<()> {
    let binary = std::env::current_exe().context("find the simulator binary")?;
    let seeds: Vec<u64> = (batch.from..).take(usize::try_from(batch.seeds)?).collect();
    in_parallel(batch.jobs, &seeds, |seed| {
        if let Err(error) = run_process(Command::new(&binary).arg(seed.to_string()).arg("--histories").arg(folder)) {
            println!("seed {seed} FAILED, its histories are checked all the same: {error:#}");
        }
    });
    let missing = seeds.iter().filter(|seed| !histories::manifest(folder, **seed).exists());
    let missing: Vec<String> = missing.map(ToString::to_string).collect();
    if missing.is_empty() { Ok(()) } else { bail!("seeds without histories: {}", missing.join(" ")) }
}

/// Runs each seeded bug with one seed after another until the expected check detects it, and prints that seed. Fails if
/// no seed detects a bug, or a seed also fails without the bug.
pub fn mutants(batch: Batch, mutants: &[Mutant]) -> Result<()> {
    println!("{:<24}{:>5}  {:>6}  failure", "seeded bug", "seed", "tries");
    let controls = ControlRuns::default();
    let found = in_parallel(batch.jobs, mutants, |mutant| {
        let found = (batch.from..batch.from + batch.seeds)
            .find_map(|seed| try_detect(*mutant, seed, &controls).map(|stderr| (seed, stderr)));
        let name = format!("{mutant:?}");
        match &found {
            Some((seed, Ok(stderr))) => println!("{name:<24}{seed:>5}  {:>6}  {stderr}", seed - batch.from + 1),
            Some((seed, Err(problems))) => {
                println!("{name:<24}{seed:>5}  {:>6}  WRONG {problems}", seed - batch.from + 1)
            }
            None => println!("{name:<24}    -  {:>6}  NOTHING", batch.seeds),
        }
        matches!(found, Some((_, Ok(_))))
    });
    let undetected = mutants.iter().zip(found).filter(|(_, found)| !found);
    let undetected: Vec<String> = undetected.map(|(mutant, _)| format!("{mutant:?}")).collect();
    if undetected.is_empty() { Ok(()) } else { bail!("not found: {}", undetected.join(", ")) }
}

/// The runs without a seeded bug, by their arguments, each with its failure. Most bugs are found by the same few seeds.
type ControlRuns = Mutex<BTreeMap<Vec<String>, Arc<OnceLock<Option<String>>>>>;

/// Runs one seed with a seeded bug and returns the expected check's message, or `None` if that check does not fail. A bug
/// may end the run in another check first, which proves nothing. Returns an error if the seed also fails without the bug.
fn try_detect(mutant: Mutant, seed: u64, controls: &ControlRuns) -> Option<Result<String, String>> {
    let clients = Mutant::CLIENTS.contains(&mutant).then_some(CLIENTS);
    let sidecars = clients.or(Mutant::TENANTS.contains(&mutant).then_some(TENANTS));
    let condition = expected::slow_condition(mutant).map_or(Vec::new(), |name| vec![SLOW, name]);
    let frozen = Mutant::FROZEN.contains(&mutant).then_some(FROZEN);
    let flags = sidecars.or(frozen).into_iter().chain(condition).map(str::to_owned);
    let arguments: Vec<String> = std::iter::once(seed.to_string()).chain(flags).collect();

    let run = |extra_args: &[&str]| {
        let binary = std::env::current_exe().context("find the simulator binary")?;
        run_for_last_line(Command::new(binary).args(&arguments).args(extra_args))
    };
    let first_line =
        |stderr: &str| stderr.lines().next().unwrap_or_default().chars().take(MESSAGE_CHARS_MAX).collect::<String>();
    let stderr = run(&["--mutant", &format!("{mutant:?}")]).err()?.to_string();

    let control = controls.lock().unwrap_or_else(PoisonError::into_inner).entry(arguments.clone()).or_default().clone();
    match control.get_or_init(|| run(&[]).err().map(|error| error.to_string())) {
        None => expected::is_found_by(mutant, &stderr).then(|| Ok(first_line(&stderr))),
        Some(failure) => Some(Err(format!("also without the bug: {}", first_line(failure)))),
    }
}

/// Calls `run` on each item from `jobs` threads, and returns the results in the items' order.
fn in_parallel<T: Sync, R: Send>(jobs: usize, of: &[T], run: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let (next, ran) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(one) = of.get(at) else { return };
                    let result = run(one);
                    ran.lock().unwrap_or_else(PoisonError::into_inner).insert(at, result);
                }
            });
        }
    });
    ran.into_inner().unwrap_or_else(PoisonError::into_inner).into_values().collect()
}

/// Runs one chaos process, and returns its summary.
fn run_process(command: &mut Command) -> Result<Summary> {
    let line = run_for_last_line(command)?;
    line.parse().ok().with_context(|| format!("{line:?} is not a summary"))
}

/// Runs one simulation process until it exits or times out, and returns the last line of its stderr.
fn run_for_last_line(command: &mut Command) -> Result<String> {
    let mut child = command
        .envs(KEEP_MEMORY)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .context("start the simulation")?;
    let mut pipe = child.stderr.take().context("open its stderr")?;
    // Read concurrently, or a child that fills the pipe would block.
    let stderr = std::thread::spawn(move || {
        let mut stderr = Vec::new();
        pipe.read_to_end(&mut stderr).map(|_| String::from_utf8_lossy(&stderr).into_owned())
    });
    let ended = wait(&mut child)?;
    let stderr = stderr.join().expect("reading does not panic").context("read its stderr")?;
    let summary = stderr.lines().last().map(str::to_owned);
    match (ended, summary) {
        (Some(status), Some(summary)) if status.success() => Ok(summary),
        (None, _) => bail!("the simulation did not finish in {SEED_TIMEOUT:?}"),
        (Some(status), _) => {
            let stderr: Vec<&str> = stderr.lines().take(STDERR_LINES_MAX).collect();
            bail!("{status}: {}", stderr.join("\n"))
        }
    }
}

/// Returns the child's exit status, or `None` if it timed out and was killed.
fn wait(child: &mut Child) -> Result<Option<std::process::ExitStatus>> {
    let started = Instant::now();
    loop {
        if let Some(status) = child.try_wait().context("wait for the simulation")? {
            return Ok(Some(status));
        }
        if started.elapsed() > SEED_TIMEOUT {
            child.kill().context("kill the simulation")?;
            child.wait().context("wait for the killed simulation")?;
            return Ok(None);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn faults(run: &Summary) -> u64 {
    run.faults.values().sum()
}

fn median(runs: &[Summary], of: impl Fn(&Summary) -> u64) -> u64 {
    let mut numbers: Vec<u64> = runs.iter().map(of).collect();
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied().unwrap_or_default()
}

/// Sums the count of each key over all runs.
fn counted<T: Copy + Ord>(
    runs: &[Summary],
    of: &[T],
    counts: impl Fn(&Summary) -> &BTreeMap<T, u64>,
) -> BTreeMap<T, u64> {
    let mut counted: BTreeMap<T, u64> = of.iter().map(|it| (*it, 0)).collect();
    for (it, count) in runs.iter().flat_map(counts) {
        *counted.entry(*it).or_default() += count;
    }
    counted
}

/// Replaces each key with its name.
fn named<T: Copy + Ord + std::fmt::Debug>(counted: BTreeMap<T, u64>) -> impl Iterator<Item = (String, u64)> {
    counted.into_iter().map(|(it, count)| (format!("{it:?}"), count))
}

fn by_kind(runs: &[Summary]) -> impl Iterator<Item = (String, u64)> {
    named(counted(runs, &FaultKind::ALL, |run| &run.faults))
}

fn by_point(runs: &[Summary]) -> impl Iterator<Item = (String, u64)> {
    named(counted(runs, &Point::ALL, |run| &run.points))
}

/// Formats the statistics of the runs that passed.
fn format_statistics(runs: &[Summary]) -> String {
    let line = |what: &str, of: fn(&Summary) -> u64| {
        let (least, sum) = (runs.iter().map(of).min().unwrap_or_default(), runs.iter().map(of).sum::<u64>());
        format!("  {what:<24} median {:>5}, least {least:>5}, all {sum}", median(runs, of))
    };
    let listed = |counts: &mut dyn Iterator<Item = (String, u64)>| {
        counts.map(|(name, count)| format!("{name} {count}")).collect::<Vec<_>>().join(", ")
    };
    [
        format!("of {} that passed:", runs.len()),
        line("writes acknowledged", |run| run.totals.acknowledged),
        line("operations unknown", |run| run.totals.unknown),
        line("locks granted", |run| run.totals.grants),
        line("terms of groups", |run| run.totals.terms),
        line("events delivered", |run| run.totals.events),
        line("tasks done", |run| run.totals.tasks),
        line("messages answered", |run| run.totals.messages),
        line("shares granted", |run| run.totals.shares),
        line("transactions applied", |run| run.totals.transactions),
        line("entries ended", |run| run.totals.ended),
        line("due times", |run| run.totals.due_times),
        line("shards granted", |run| run.shard_grants),
        line("ordered deliveries", |run| run.ordered_deliveries),
        line("between two leaders, ms", |run| run.totals.closest_ms),
        line("leader changes", |run| run.changes),
        line("snapshots written", |run| run.written),
        line("snapshots installed", |run| run.installed),
        line("writes on a full disk", |run| run.failed_writes),
        line("faults", faults),
        format!("  {}", listed(&mut by_kind(runs))),
        format!("  rare branches: {}", listed(&mut by_point(runs))),
    ]
    .join("\n")
}

/// Lists what the runs exercised too little.
fn coverage_gaps(runs: &[Summary], storage: StorageMode) -> Vec<String> {
    let mut coverage_gaps = Vec::new();
    let medians = [
        ("writes acknowledged", median(runs, |run| run.totals.acknowledged), ACKNOWLEDGED_MIN),
        ("locks granted", median(runs, |run| run.totals.grants), GRANTS_MIN),
        ("terms of groups", median(runs, |run| run.totals.terms), TERMS_MIN),
        ("events delivered", median(runs, |run| run.totals.events), EVENTS_MIN),
        ("tasks done", median(runs, |run| run.totals.tasks), TASKS_MIN),
        ("messages answered", median(runs, |run| run.totals.messages), MESSAGES_MIN),
        ("shares granted", median(runs, |run| run.totals.shares), SHARES_MIN),
        ("transactions applied", median(runs, |run| run.totals.transactions), TRANSACTIONS_MIN),
        ("entries ended", median(runs, |run| run.totals.ended), ENDED_MIN),
        ("due times", median(runs, |run| run.totals.due_times), DUE_TIMES_MIN),
        ("shards granted", median(runs, |run| run.shard_grants), SHARD_GRANTS_MIN),
        ("ordered deliveries", median(runs, |run| run.ordered_deliveries), ORDERED_DELIVERIES_MIN),
        ("leader changes", median(runs, |run| run.changes), CHANGES_MIN),
        ("faults", median(runs, faults), FAULTS_MIN),
    ];
    for (what, median, least) in medians {
        if median < least {
            coverage_gaps.push(format!("{what}: the median is {median}, less than {least}"));
        }
    }
    if storage == StorageMode::InMemory {
        let possible = [FaultKind::drawn(storage), FaultKind::of_clients()].concat();
        let kinds = by_kind(runs).filter(|(name, _)| possible.iter().any(|kind| *name == format!("{kind:?}")));
        coverage_gaps.extend(kinds.filter(|(_, count)| *count == 0).map(|(what, _)| format!("{what}: never happened")));
        return coverage_gaps;
    }
    let snapshots = [
        ("a written snapshot", runs.iter().map(|run| run.written).sum()),
        ("an installed snapshot", runs.iter().map(|run| run.installed).sum::<u64>()),
    ];
    let happened = snapshots.map(|(what, count)| (what.to_owned(), count)).into_iter();
    let happened = happened.chain(by_kind(runs)).chain(by_point(runs));
    coverage_gaps.extend(happened.filter(|(_, count)| *count == 0).map(|(what, _)| format!("{what}: never happened")));
    coverage_gaps
}

#[cfg(test)]
mod tests {
    use coterie_workloads::totals::Totals;

    use super::*;

    /// Returns a summary that meets every minimum.
    fn sufficient() -> Summary {
        let faults = FaultKind::ALL.into_iter().map(|kind| (kind, 1)).collect();
        Summary {
            totals: Totals {
                acknowledged: ACKNOWLEDGED_MIN,
                grants: GRANTS_MIN,
                terms: TERMS_MIN,
                events: EVENTS_MIN,
                tasks: TASKS_MIN,
                messages: MESSAGES_MIN,
                shares: SHARES_MIN,
                transactions: TRANSACTIONS_MIN,
                ended: ENDED_MIN,
                due_times: DUE_TIMES_MIN,
                ..Totals::default()
            },
            shard_grants: SHARD_GRANTS_MIN,
            ordered_deliveries: ORDERED_DELIVERIES_MIN,
            changes: CHANGES_MIN,
            written: 1,
            installed: 1,
            faults,
            points: Point::ALL.into_iter().map(|point| (point, 1)).collect(),
            ..Summary::default()
        }
    }

    #[test]
    fn a_batch_that_exercises_too_little_reports_its_gaps() {
        assert!(coverage_gaps(&[sufficient(), sufficient(), sufficient()], StorageMode::OnDisk).is_empty());
        let totals = Totals { acknowledged: ACKNOWLEDGED_MIN - 1, events: 0, ..sufficient().totals };
        let idle = Summary { totals, changes: 1, ..sufficient() };
        assert!(
            coverage_gaps(&[sufficient(), idle.clone(), sufficient()], StorageMode::OnDisk).is_empty(),
            "one of three"
        );
        let gaps = coverage_gaps(&[sufficient(), idle.clone(), idle], StorageMode::OnDisk);
        assert_eq!(gaps.len(), 3, "{gaps:?}");
        let mut dry = sufficient();
        dry.faults.remove(&FaultKind::TightDisk);
        assert_eq!(coverage_gaps(&[dry.clone(), dry.clone()], StorageMode::OnDisk), ["TightDisk: never happened"]);
        assert!(coverage_gaps(&[dry, sufficient()], StorageMode::OnDisk).is_empty());
        let whole = Summary { installed: 0, ..sufficient() };
        assert_eq!(coverage_gaps(&[whole], StorageMode::OnDisk), ["an installed snapshot: never happened"]);
        assert!(!coverage_gaps(&[], StorageMode::OnDisk).is_empty(), "nothing passed");
    }

    #[test]
    fn a_run_that_fails_or_prints_no_summary_is_an_error() {
        let run = |script: &str| run_process(Command::new("sh").args(["-c", script]));
        assert_eq!(run(&format!("echo 'ready' >&2; echo '{}' >&2", sufficient())).ok(), Some(sufficient()));
        assert!(run(&format!("echo '{}' >&2; exit 1", sufficient())).is_err());
        assert!(run("true").is_err());
        let error = run("echo 'k is not linearizable' >&2; exit 1").expect_err("it failed").to_string();
        assert!(error.contains("k is not linearizable"), "{error}");
    }
}
