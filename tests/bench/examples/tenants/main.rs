//! What tenants cost the members and each other: `make bench-tenants`. It fails if a figure misses its target.

mod checks;
mod cluster;
mod idle;
mod neighbour;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use coterie_bench::machine;

#[derive(Parser)]
struct Options {
    /// The measurements to run.
    #[arg(ignore_case = true, default_values = ["checks", "idle", "neighbour"])]
    parts: Vec<Part>,
    /// The sidecar binary.
    #[arg(long, default_value = "target/release/coterie-sidecar")]
    sidecar: PathBuf,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// The write rate with and without rules and quotas.
    Checks,
    /// A member's CPU time and memory with the most tenants that a cluster can have.
    Idle,
    /// One tenant's locks and sessions while another writes as fast as it can.
    #[value(alias = "neighbor")]
    Neighbour,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Options { parts, sidecar } = Options::parse();
    println!("{}", machine::describe());

    let mut misses = Vec::new();
    for part in parts {
        println!();
        misses.extend(match part {
            Part::Checks => checks::measure(&sidecar).await?,
            Part::Idle => idle::measure(&sidecar).await?,
            Part::Neighbour => neighbour::measure(&sidecar).await?,
        });
    }
    ensure!(misses.is_empty(), "targets missed: {}", misses.join("; "));
    Ok(())
}
