//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use coterie_core::config::builder;

use crate::clients::{self, Caller, Client, ClientLoad, Route};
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
    /// Measures only this client in the table of clients. May be repeated. Without `--only`, nothing else runs.
    #[arg(long)]
    pub client: Vec<Client>,
    /// Measures only this route in the table of clients.
    #[arg(long)]
    pub through: Option<Route>,
    /// Measures only this operation in the table of clients.
    #[arg(long, value_parser = clients::OPS.map(Op::label))]
    pub operation: Option<String>,
    /// Another source tree of Coterie. The table of clients also measures its SDKs, except Rust's.
    #[arg(long, value_name = "DIRECTORY")]
    pub baseline: Option<PathBuf>,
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
    /// How many quiet prefix watches one pod has while the leader is killed or stopped. NATS is measured without them.
    #[arg(long, default_value_t = 0)]
    pub quiet_watches: usize,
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
    /// Writes and reads through each SDK and protocol. Runs only on request unless both Coterie and etcd are measured.
    Clients,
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
    /// Applies `--client` and `--quick` to the other options.
    #[must_use]
    pub fn resolved(mut self) -> Self {
        if self.only.is_empty() && !self.client.is_empty() {
            self.only.push(Measurement::Clients);
        }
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
        let compares = matches!(self.system, SystemChoice::Both | SystemChoice::All);
        let by_default = only != Measurement::Memory && (only != Measurement::Clients || compares);
        (self.only.is_empty() && by_default) || self.only.contains(&only)
    }

    /// Returns whether any selected measurement starts this system.
    pub fn starts(&self, system: System) -> bool {
        self.only != [Measurement::Clients] || !self.client_loads(system, 0).is_empty()
    }

    /// Returns the selected rows of the table of clients.
    pub fn callers(&self) -> Vec<Caller> {
        let is_selected = |caller: &Caller| {
            self.wants(Measurement::Clients)
                && self.systems(0).contains(&caller.client.system())
                && (self.client.is_empty() || self.client.contains(&caller.client))
                && self.through.is_none_or(|route| route == caller.route)
                && (self.baseline.is_some() || !caller.is_baseline)
        };
        Caller::all().into_iter().filter(is_selected).collect()
    }

    /// Returns a system's loads in a round of the table of clients. Every second round reverses the callers.
    pub fn client_loads(&self, system: System, round: u32) -> Vec<ClientLoad> {
        let mut callers = self.callers();
        callers.retain(|caller| caller.client.system() == system);
        if !round.is_multiple_of(2) {
            callers.reverse();
        }

        let mut loads = Vec::new();
        for op in clients::OPS {
            for in_flight in [clients::IN_FLIGHT, 1] {
                loads.extend(callers.iter().map(|&caller| ClientLoad { caller, op, in_flight }));
            }
        }
        loads.retain(|load| self.operation.as_deref().is_none_or(|label| label == load.op.label()));
        loads.retain(|load| self.in_flight.is_empty() || self.in_flight.contains(&load.in_flight));
        loads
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

    fn parsed(options: &str) -> Options {
        Options::parse_from(["coterie-bench"].into_iter().chain(options.split_whitespace())).resolved()
    }

    #[test]
    fn one_load_of_one_client_can_run_alone() {
        let options = parsed("--client http --through client_sidecar --operation write --in-flight 64");
        let loads = options.client_loads(System::Coterie, 0);
        let loads: Vec<_> = loads.iter().map(|load| (load.caller, load.op, load.in_flight)).collect();
        let caller = Caller { route: Route::ClientSidecar, ..Caller::direct(Client::Http) };
        assert_eq!(loads, [(caller, Op::Write, 64)]);
        assert!(!options.wants(Measurement::Write));
        assert_eq!(System::ALL.map(|system| options.starts(system)), [true, false, false]);
    }

    #[test]
    fn a_baseline_adds_rows_for_the_sdks_outside_this_program() {
        let baselines = |options| {
            let callers = parsed(options).callers().into_iter().filter(|caller| caller.is_baseline);
            callers.map(|caller| caller.client).collect::<Vec<_>>()
        };
        assert_eq!(
            baselines("--through members --baseline tree"),
            [Client::Go, Client::Python, Client::Java, Client::TypeScript]
        );
        assert!(baselines("--through members").is_empty());
    }

    // release/pgo.sh runs Coterie alone, in an image that has no Go.
    #[test]
    fn the_clients_run_by_default_only_beside_etcd() {
        let runs = |options| !parsed(options).callers().is_empty();
        assert_eq!(["", "--system coterie", "--system coterie --only clients"].map(runs), [true, false, true]);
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
