//! Compares this tree with another one, on the path from the Go SDK through a client sidecar: `make bench-compare`.
//!
//! A shared host changes its speed by more than two builds differ. So both clusters run at once, and the load
//! alternates between them in short slices. Each side has its own sidecar and its own SDK.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use clap::Parser;
use comfy_table::Table;
use comfy_table::presets::ASCII_MARKDOWN;
use coterie_bench::clients::{IN_FLIGHT, Program};
use coterie_bench::load::MEMBERS;
use coterie_bench::machine::{self, Device};
use coterie_bench::measure::{self, Settings};
use coterie_bench::results::{self, Op};
use coterie_bench::system::coterie::Members;
use coterie_bench::system::{Cluster, Setup, Storage};
use coterie_core::config::builder::Timing;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Child;

const SLICE: Duration = Duration::from_millis(150);
const WARM_UP_SLICES: usize = 4;
const SLICES: usize = 40;
/// How long the sidecars rest before their memory is read.
const IDLE: Duration = Duration::from_secs(10);

#[derive(Parser)]
struct Options {
    /// This tree's sidecar.
    #[arg(long)]
    sidecar: PathBuf,
    /// The other source tree.
    #[arg(long)]
    baseline: PathBuf,
    /// The other tree's sidecar, built in the same way.
    #[arg(long)]
    baseline_sidecar: PathBuf,
    /// The number of rounds. Each starts fresh clusters, and the median is reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
}

/// A source tree's programs.
struct Build {
    setup: Setup,
    generator: Program,
}

impl Build {
    fn new(name: &str, tree: &Path, sidecar: &Path) -> Result<Self> {
        let directory = std::path::absolute("target/bench/compare")?.join(name);
        let generator = Program::go(tree, &directory)?;
        machine::evict(sidecar)?;
        let setup = Setup {
            directory: directory.join("data"),
            peer_tls: true,
            timing: Timing::Normal,
            kept: Storage::Disks,
            partitions: None,
            binary: sidecar.to_owned(),
        };
        Ok(Self { setup, generator })
    }

    /// Starts three members and a client sidecar on empty directories.
    async fn start(&self) -> Result<Side<'_>> {
        if self.setup.directory.exists() {
            std::fs::remove_dir_all(&self.setup.directory)?;
        }
        std::fs::create_dir_all(&self.setup.directory)?;
        let cluster = Members::start(&self.setup).await?;
        let endpoint = cluster.add_client_sidecar(&self.setup).await?;
        Ok(Side { build: self, cluster, endpoint })
    }
}

/// The running cluster of a build.
struct Side<'a> {
    build: &'a Build,
    cluster: Members,
    endpoint: String,
}

impl Side<'_> {
    /// Returns the memory of the largest member and of the client sidecar.
    fn memory_mib(&self, read: fn(u32) -> Result<f64>) -> Result<[f64; 2]> {
        let sizes: Vec<f64> = self.cluster.processes()?.into_iter().map(read).collect::<Result<_>>()?;
        Ok([sizes[..MEMBERS].iter().copied().fold(0.0, f64::max), sizes[MEMBERS]])
    }

    async fn fill(&self) -> Result<()> {
        let device = Device::under(&self.build.setup.directory)?;
        measure::fill(&self.cluster, &Settings { warm_up: Duration::ZERO, length: SLICE, seed: 1, device }).await
    }

    async fn load(&self, op: Op) -> Result<Load> {
        let options = [
            "--slices".to_owned(),
            format!("--operation={}", op.label()),
            format!("--in-flight={IN_FLIGHT}"),
            format!("--seconds={}", SLICE.as_secs_f64()),
        ];
        let generator = self.build.generator.start(&options, std::slice::from_ref(&self.endpoint)).await?;
        let mut processes = self.cluster.processes()?;
        processes.push(generator.id().context("the generator has no process ID")?);
        Ok(Load { generator, processes })
    }
}

/// A generator that waits for its next slice.
struct Load {
    generator: Child,
    /// The generator and all sidecars.
    processes: Vec<u32>,
}

impl Load {
    /// Returns the number of operations in one slice.
    async fn run_slice(&mut self) -> Result<f64> {
        self.generator.stdin.as_mut().context("the generator has no input")?.write_all(b"\n").await?;
        let output = self.generator.stdout.as_mut().context("the generator has no output")?;
        let line = BufReader::new(output).lines().next_line().await?;
        Ok(line.context("the generator failed; its error is above")?.parse()?)
    }

    fn cpu(&self) -> Result<Duration> {
        self.processes.iter().map(|pid| machine::cpu(*pid)).sum()
    }
}

/// Runs so many slices of each load, and returns the operations and the seconds of each. They take turns at being first.
async fn alternate(loads: &mut [Load; 2], slices: usize) -> Result<[(f64, f64); 2]> {
    let mut totals = [(0.0, 0.0); 2];
    for side in (0..slices).flat_map(|slice| [slice % 2, 1 - slice % 2]) {
        let started = Instant::now();
        totals[side].0 += loads[side].run_slice().await?;
        totals[side].1 += started.elapsed().as_secs_f64();
    }
    Ok(totals)
}

/// A name, and the value of each build.
type Figure = (String, [f64; 2]);

async fn round(builds: [&Build; 2]) -> Result<Vec<Figure>> {
    let sides = [builds[0].start().await?, builds[1].start().await?];
    // plays an idle period
    tokio::time::sleep(IDLE).await;
    let mut figures = Vec::new();
    for (what, read) in [("resident", machine::rss_mib as fn(_) -> _), ("without its program", machine::anonymous_mib)]
    {
        let memory = [sides[0].memory_mib(read)?, sides[1].memory_mib(read)?];
        figures.push((format!("idle member, MiB {what}"), memory.map(|[member, _]| member)));
        figures.push((format!("idle client sidecar, MiB {what}"), memory.map(|[_, client]| client)));
    }

    tokio::try_join!(sides[0].fill(), sides[1].fill())?;
    for op in [Op::Write, Op::ReadLinearizable, Op::TaskCycle] {
        let mut loads = [sides[0].load(op).await?, sides[1].load(op).await?];
        alternate(&mut loads, WARM_UP_SLICES).await?;

        let before = [loads[0].cpu()?, loads[1].cpu()?];
        let totals = alternate(&mut loads, SLICES).await?;
        let cpu = [loads[0].cpu()? - before[0], loads[1].cpu()? - before[1]];

        let cpu_us = [0, 1].map(|side| cpu[side].as_secs_f64() * 1e6 / totals[side].0);
        figures.push((format!("{}, µs of CPU", op.label()), cpu_us));
        figures.push((format!("{}, each second", op.label()), totals.map(|(count, seconds)| count / seconds)));
    }
    Ok(figures)
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    results::median(&values).expect("there is at least one round")
}

fn table(rounds: &[Vec<Figure>]) -> Table {
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN).set_header(["", "baseline", "this tree", "median ratio", "each round's ratio"]);
    for (row, (name, _)) in rounds[0].iter().enumerate() {
        let pairs = || rounds.iter().map(|figures| figures[row].1);
        let ratios = || pairs().map(|[baseline, current]| current / baseline);
        table.add_row([
            name.clone(),
            format!("{:.1}", median(pairs().map(|[baseline, _]| baseline))),
            format!("{:.1}", median(pairs().map(|[_, current]| current))),
            format!("{:.3}", median(ratios())),
            ratios().map(|ratio| format!("{ratio:.2}")).collect::<Vec<_>>().join(" "),
        ]);
    }
    table
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let options = Options::parse();
    let baseline = Build::new("baseline", &options.baseline, &options.baseline_sidecar)?;
    let current = Build::new("current", Path::new("."), &options.sidecar)?;

    let mut rounds = Vec::new();
    for number in 1..=options.rounds {
        eprintln!("round {number}; {}", machine::describe());
        rounds.push(round([&baseline, &current]).await?);
    }
    println!("{}", table(&rounds));
    Ok(())
}
