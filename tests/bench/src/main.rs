//! Runs the benchmark; see the library.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser as _;

use coterie_bench::clients::Programs;
use coterie_bench::memory::Curve;
use coterie_bench::options::Options;
use coterie_bench::rounds::{Binaries, Rounds};
use coterie_bench::system::{System, etcd, nats};
use coterie_bench::{machine, memory, plot, table};

fn main() -> ExitCode {
    let options = Options::parse().resolved();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let done = runtime.context("start the runtime").and_then(|runtime| {
        runtime.block_on(async {
            tokio::select! {
                done = run(&options) => done,
                _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
            }
        })
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("coterie-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(options: &Options) -> Result<()> {
    std::fs::create_dir_all(&options.directory).with_context(|| format!("create {}", options.directory.display()))?;
    let mut binaries = Binaries::default();
    for system in options.systems(0).into_iter().filter(|system| options.starts(*system)) {
        let binary = match system {
            System::Etcd => etcd::BINARY.find(options.etcd.as_deref()),
            System::Nats => nats::BINARY.find(options.nats_server.as_deref()),
            System::Coterie => sidecar(options.sidecar.as_deref()),
        }?;
        machine::evict(&binary)?;
        binaries.insert(system, binary);
    }
    let programs = Programs::build(options)?;
    let started = machine::describe();
    let mut rounds = Rounds::new(options, binaries, programs)?;
    let failed = rounds.run().await;
    // The results are written even if a later measurement failed.
    let version = |named: &Option<PathBuf>, default: &str| {
        named.as_ref().map_or(default.to_owned(), |path| path.display().to_string())
    };
    let machine = format!(
        "{}, flushes of {}; etcd {}, NATS {}; at the beginning: {started}; at the end: {}",
        kernel(),
        rounds.device()?,
        version(&options.etcd, etcd::BINARY.version),
        version(&options.nats_server, nats::BINARY.version),
        machine::describe(),
    );
    write(options, &rounds, &machine)?;
    failed
}

fn write(options: &Options, rounds: &Rounds<'_>, machine: &str) -> Result<()> {
    let results = rounds.results();
    let mut files = Vec::new();
    if !rounds.curves().is_empty() {
        let curves: Vec<_> = rounds.curves().iter().map(Curve::to_json).collect();
        files.push(("memory.json", serde_json::to_string(&curves).context("write JSON")?));
        files.push(("memory.svg", memory::render(rounds.curves(), machine)));
    }
    let table = format!("{machine}\n{}", table::render(results));
    println!("{table}");
    let json = serde_json::to_string_pretty(&results.to_json()).context("write JSON")?;
    if !results.rows().is_empty() || !results.client_rows().is_empty() || files.is_empty() {
        let plot = plot::render(results, machine);
        files.extend([("results.json", json), ("table.md", table), ("results.svg", plot)]);
    }
    for (name, text) in files {
        let path = options.directory.join(name);
        std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
        eprintln!("wrote {}", path.display());
    }
    Ok(())
}

fn sidecar(named: Option<&Path>) -> Result<PathBuf> {
    let default_path = std::env::current_exe().context("find this binary")?.with_file_name("coterie-sidecar");
    let path = named.map_or(default_path, Path::to_owned);
    anyhow::ensure!(path.is_file(), "there is no {}: cargo build --release --package coterie-sidecar", path.display());
    Ok(path)
}

fn kernel() -> String {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    format!("Linux {}", release.trim())
}
