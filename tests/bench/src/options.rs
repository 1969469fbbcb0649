//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use coterie_core::config::builder;

use crate::results::Op;
use crate::system::{Storage, System};

/// Puts the same load on Coterie, etcd and NATS, in alternating rounds, and compares them.
#[derive(Parser)]
// The last of a repeated option counts, so `BENCH` can name another sidecar than the Makefile does.
#[command(name = "coterie-bench", version, args_override_self = true)]
pub struct Options {
    /// The number of rounds. Each starts fresh clusters, and the median is reported.
    #[arg(long, default_value_t = 3)]
    pub rounds: u32,
    /// How long each load is measured, after one second of warm-up.
    #[arg(long, default_value_t = 5.0)]
    pub seconds: f64,
    /// Runs only this measurement. May be repeated.
    #[arg(long)]
    pub only: Vec<Measurement>,
    /// Runs only the loads with this many operations in flight. May be repeated.
    #[arg(long)]
    pub in_flight: Vec<usize>,
    /// The systems to measure.
    #[arg(long, default_value = "all")]
    pub system: SystemChoice,
    /// Whether peers use mTLS.
    #[arg(long, default_value = "both")]
    pub tls: Tls,
    /// The `timing` of Coterie's members. The other systems use their defaults.
    #[arg(long, default_value = "normal")]
    pub timing: Timing,
    /// Where Coterie keeps its partitions.
    #[arg(long, default_value = "disks")]
    pub kept: Storage,
    /// The number of Coterie's partitions. Default: as many as `coterie up` creates.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=128))]
    pub partitions: Option<u32>,
    /// How often the leader is killed, and how often it is stopped.
    #[arg(long, default_value_t = 20)]
    pub failovers: u32,
    /// The seed for keys and values.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// One short round without TLS, for development: its numbers mean little.
    #[arg(long)]
    pub quick: bool,
    /// A release build of coterie-sidecar. Default: the one next to this binary.
    #[arg(long)]
    pub sidecar: Option<PathBuf>,
    /// The etcd binary. Default: built from its Go module into the cache directory.
    #[arg(long)]
    pub etcd: Option<PathBuf>,
    /// The NATS server's binary. Default: built from its Go module into the cache directory.
    #[arg(long)]
    pub nats_server: Option<PathBuf>,
    /// The directory for results and for the members' data. Choose one on the disk to measure.
    #[arg(long, default_value = "target/bench")]
    pub directory: PathBuf,
}

/// The systems to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SystemChoice {
    /// etcd alone.
    Etcd,
    /// NATS alone.
    Nats,
    /// Coterie alone.
    Coterie,
    /// Coterie and etcd, alternating.
    Both,
    /// All three, alternating.
    All,
}

/// The transport between peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Tls {
    /// With mTLS.
    On,
    /// Plain.
    Off,
    /// Plain, then with mTLS.
    Both,
}

/// The `timing` of the members' configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Timing {
    /// The default.
    Normal,
    /// For machines that nothing else keeps busy.
    Fast,
}

impl From<Timing> for builder::Timing {
    fn from(timing: Timing) -> Self {
        match timing {
            Timing::Normal => Self::Normal,
            Timing::Fast => Self::Fast,
        }
    }
}

/// A measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Measurement {
    /// Durable writes.
    Write,
    /// Linearizable reads.
    ReadLinearizable,
    /// Leased reads.
    ReadLeased,
    /// Watchers.
    WatchFanout,
    /// Locks.
    LockCycle,
    /// Tasks.
    TaskCycle,
    /// Messages.
    RequestReply,
    /// Kills of the leader.
    Failover,
    /// Stops of the leader.
    Handover,
    /// Memory and CPU without load.
    Idle,
    /// Memory over ten minutes of writes and five idle minutes. Runs only on request.
    Memory,
}

impl Options {
    /// Applies `--quick` to the other options.
    #[must_use]
    pub fn resolved(self) -> Self {
        if !self.quick {
            return self;
        }
        let tls = if self.tls == Tls::Both { Tls::Off } else { self.tls };
        Self { rounds: 1, seconds: self.seconds.min(1.5), failovers: self.failovers.min(3), tls, ..self }
    }

    /// Returns how long a load is measured.
    pub fn length(&self) -> Duration {
        Duration::from_secs_f64(self.seconds.max(0.1))
    }

    /// Returns the unmeasured time before each load.
    pub fn warm_up(&self) -> Duration {
        Duration::from_millis(if self.quick { 300 } else { 1_000 })
    }

    /// Returns how long an idle member settles, and then how long it is measured.
    pub fn idle(&self) -> Duration {
        Duration::from_secs(if self.quick { 3 } else { 10 })
    }

    /// Returns the duration of the writes in the memory measurement.
    pub fn memory_load(&self) -> Duration {
        Duration::from_secs(if self.quick { 20 } else { 600 })
    }

    /// Returns the systems of a round. They take turns at being first.
    pub fn systems(&self, round: u32) -> Vec<System> {
        let mut systems = match self.system {
            SystemChoice::Etcd => vec![System::Etcd],
            SystemChoice::Nats => vec![System::Nats],
            SystemChoice::Coterie => vec![System::Coterie],
            SystemChoice::Both => vec![System::Coterie, System::Etcd],
            SystemChoice::All => System::ALL.to_vec(),
        };
        let first = round as usize % systems.len();
        systems.rotate_left(first);
        systems
    }

    /// Returns the TLS settings to measure.
    pub fn peer_tls(&self) -> &'static [bool] {
        match self.tls {
            Tls::Off => &[false],
            Tls::On => &[true],
            Tls::Both => &[false, true],
        }
    }

    /// Returns whether this measurement is selected.
    pub fn wants(&self, only: Measurement) -> bool {
        (self.only.is_empty() && only != Measurement::Memory) || self.only.contains(&only)
    }

    /// Returns whether this load is selected.
    pub fn wants_load(&self, op: Op, in_flight: usize) -> bool {
        (self.in_flight.is_empty() || self.in_flight.contains(&in_flight))
            && self.wants(match op {
                Op::Write => Measurement::Write,
                Op::ReadLinearizable => Measurement::ReadLinearizable,
                Op::ReadLeased => Measurement::ReadLeased,
                Op::WatchFanout => Measurement::WatchFanout,
                Op::LockCycle => Measurement::LockCycle,
                Op::TaskCycle => Measurement::TaskCycle,
                Op::RequestReply => Measurement::RequestReply,
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_system_is_first_in_one_of_three_rounds() {
        let options = Options::parse_from(["coterie-bench"]);
        assert_eq!([0, 1, 2].map(|round| options.systems(round)[0]), System::ALL);
    }

    #[test]
    fn the_options_on_the_benchmark_page_are_accepted() {
        let page = include_str!("../../../docs/benchmarks.md");
        let documented: Vec<&str> = page.split("BENCH='").skip(1).filter_map(|rest| rest.split('\'').next()).collect();
        assert!(!documented.is_empty(), "the page has no options");
        for options in documented {
            let parsed = Options::try_parse_from(["coterie-bench"].into_iter().chain(options.split_whitespace()));
            assert_eq!(parsed.err().map(|error| error.to_string()), None, "{options}");
        }
    }
}
