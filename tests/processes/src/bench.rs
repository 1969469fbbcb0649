//! `make bench-faults`: how available Coterie and etcd are while disks, links and DNS are slow or half broken.
//!
//! Each run of one condition on one system is a child of this program, with its own mounts, network and process IDs.
//! When that child exits, the kernel ends all that it has started. `docs/benchmarks.md` describes the method.

mod conditions;
mod events;
mod network;
mod servers;
mod table;
mod testbed;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};
use coterie_bench::system::etcd;

use crate::volume::{run as execute, unshare};
use conditions::Condition;
use testbed::Testbed;

/// How long a run may take in addition to `--seconds`: for its start, its steps and its recovery.
const RUN_MARGIN_S: f64 = 400.0;
/// The variables that a run inherits. Others could name a proxy, or configure etcd or the SDK.
const INHERITED: [&str; 4] = ["PATH", "HOME", "COTERIE_LOG", "COTERIE_THREADS"];
const RESULT_FILE: &str = "result.json";
const ERRORS_FILE: &str = "harness.log";

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum System {
    Coterie,
    Etcd,
}

impl System {
    fn name(self) -> &'static str {
        match self {
            Self::Coterie => "coterie",
            Self::Etcd => "etcd",
        }
    }
}

#[derive(Args)]
#[command(after_help = conditions::help())]
pub(crate) struct Options {
    /// Names of conditions, or steps joined by `+`. Default: all named conditions.
    conditions: Vec<String>,
    /// Measures only this system.
    #[arg(long)]
    system: Option<System>,
    /// The sidecar binary. Repeat it to compare builds.
    #[arg(long, value_name = "PATH", default_value = "target/release/coterie-sidecar")]
    sidecar: Vec<PathBuf>,
    /// The etcd binary. Default: built from its Go module into the cache directory.
    #[arg(long, value_name = "PATH")]
    etcd: Option<PathBuf>,
    /// How many runs go side by side. A run that measures speed is always alone.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: u16,
    /// How long a condition lasts, unless it ends with `heal`.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u16).range(5..))]
    seconds: u16,
    /// The folder for the table, and for the logs, status and metrics of each run.
    #[arg(long, default_value = "target/bench-faults")]
    folder: PathBuf,
}

/// One condition on one system.
#[derive(Args)]
pub(crate) struct Run {
    condition: String,
    system: System,
    seconds: u16,
    program: PathBuf,
    tools: PathBuf,
    /// Its name is the label of the system or build.
    folder: PathBuf,
}

/// Runs the conditions, and prints the table.
///
/// # Errors
/// A tool is missing, or a run has no result. A bad result is no error.
pub(crate) fn compare(options: &Options) -> Result<()> {
    let names = if options.conditions.is_empty() { conditions::names() } else { options.conditions.clone() };
    let conditions: Vec<Condition> = names.iter().map(|name| Condition::parse(name)).collect::<Result<_>>()?;
    let programs = find_programs(options)?;
    let legend: Vec<String> = programs.iter().map(|(label, _, path)| describe(label, path)).collect::<Result<_>>()?;
    let home = std::path::absolute(&options.folder)?;
    let tools = home.join("tools");
    build_tools(&tools)?;

    let (mut together, mut alone) = (Vec::new(), Vec::new());
    for (index, (name, condition)) in names.iter().zip(conditions).enumerate() {
        ensure!(!names[..index].contains(name), "`{name}` is named twice; repeat it with another --folder");
        let runs = if condition.measures_speed { &mut alone } else { &mut together };
        for (label, system, program) in programs.iter().cloned() {
            let (condition, folder) = (name.clone(), home.join(name).join(label));
            if folder.exists() {
                fs::remove_dir_all(&folder).with_context(|| format!("remove {}", folder.display()))?;
            }
            runs.push(Run { condition, system, seconds: options.seconds, program, tools: tools.clone(), folder });
        }
    }
    run_all(&together, options.jobs);
    run_all(&alone, 1);

    let rows: Vec<_> = together.iter().chain(&alone).map(Run::row).collect();
    let table = format!("{}\n\n{}\n", table::render(&rows), legend.join("\n"));
    print!("{table}");
    fs::write(home.join("table.md"), table)?;
    ensure!(rows.iter().all(|row| !row.result.is_null()), "a run has no result; its logs are in {}", home.display());
    Ok(())
}

/// Returns the programs to measure, each with its label.
fn find_programs(options: &Options) -> Result<Vec<(String, System, PathBuf)>> {
    let mut programs = Vec::new();
    if options.system != Some(System::Etcd) {
        for (number, path) in (1..).zip(&options.sidecar) {
            let label = if options.sidecar.len() == 1 { "coterie".to_owned() } else { format!("coterie-{number}") };
            let path = path.canonicalize().with_context(|| format!("find {}", path.display()))?;
            programs.push((label, System::Coterie, path));
        }
    }
    if options.system != Some(System::Coterie) {
        let path = etcd::BINARY.find(options.etcd.as_deref())?.canonicalize()?;
        programs.push((System::Etcd.name().to_owned(), System::Etcd, path));
    }
    Ok(programs)
}

fn describe(label: &str, program: &Path) -> Result<String> {
    let version = execute(Command::new(program).arg("--version"))?;
    Ok(format!("- {label}: `{}`, {}", program.display(), version.lines().next().unwrap_or_default()))
}

fn build_tools(tools: &Path) -> Result<()> {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    fs::create_dir_all(tools).with_context(|| format!("create {}", tools.display()))?;
    for tool in ["wire", "slowdisk"] {
        let source = sources.join(format!("tools/{tool}.c"));
        execute(Command::new("cc").args(["-O2", "-o"]).arg(tools.join(tool)).arg(source))?;
    }

    let package = sources.join("../bench/generators/go/pod");
    execute(Command::new("go").args(["build", "-buildvcs=false", "-o"]).arg(tools).current_dir(package))?;
    Ok(())
}

fn run_all(runs: &[Run], jobs: u16) {
    let queue = Mutex::new(runs.iter());
    let next = || queue.lock().expect("taking a run does not panic").next();
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(run) = next() {
                    let outcome = run.in_namespaces().unwrap_or_else(|error| format!("FAILED: {error:#}"));
                    eprintln!("{}: {outcome}", run.folder.display());
                }
            });
        }
    });
}

impl Run {
    /// Starts the child that calls [`Run::measure`], and returns its result.
    fn in_namespaces(&self) -> Result<String> {
        fs::create_dir_all(&self.folder)?;
        let errors = self.folder.join(ERRORS_FILE);
        let mut command = unshare();
        command.args(["--net", "--pid", "--kill-child", "--mount-proc", "--"]);
        // Unlike `current_exe`, this path stays valid when a build replaces the program.
        command.arg(std::env::args_os().next().context("the program has no name")?);
        command.args(["bench-run", &self.condition, self.system.name(), &self.seconds.to_string()]);
        command.args([&self.program, &self.tools, &self.folder]);
        command.env_clear().envs(INHERITED.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.stdin(Stdio::piped()).stderr(fs::File::create(&errors)?);

        let mut child = command.spawn().context("run unshare (of util-linux)")?;
        // The child exits when this pipe closes, so it never outlives this process.
        let _pipe = child.stdin.take();
        ensure!(child.wait()?.success(), "{}", fs::read_to_string(errors)?.trim());
        Ok(fs::read_to_string(self.folder.join(RESULT_FILE))?)
    }

    /// Measures the condition in this process, and writes the result.
    ///
    /// # Errors
    /// The cluster does not start, or a step cannot be taken.
    pub(crate) fn measure(&self) -> Result<()> {
        let has_routes = fs::read_to_string("/proc/net/route")?.lines().count() > 1;
        ensure!(std::process::id() == 1 && !has_routes, "a run needs the namespaces that `bench-faults` creates");

        let limit_s = f64::from(self.seconds) + RUN_MARGIN_S;
        thread::spawn(move || {
            pause(limit_s);
            eprintln!("the run did not end within {limit_s} s");
            std::process::exit(1)
        });
        thread::spawn(|| {
            let _ = std::io::stdin().read_line(&mut String::new());
            std::process::exit(1)
        });

        let mut testbed = Testbed::start(self)?;
        Condition::parse(&self.condition)?.apply(&mut testbed)?;
        Ok(fs::write(self.folder.join(RESULT_FILE), testbed.finish()?.to_string())?)
    }

    fn row(&self) -> table::Row {
        let result = fs::read(self.folder.join(RESULT_FILE)).unwrap_or_default();
        table::Row {
            condition: self.condition.clone(),
            label: self.folder.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            result: serde_json::from_slice(&result).unwrap_or_default(),
        }
    }
}

fn pause(seconds: f64) {
    thread::sleep(Duration::from_secs_f64(seconds.max(0.0))); // plays a fault that lasts
}
