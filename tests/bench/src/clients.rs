//! The table of clients: the same writes and reads through each SDK and protocol, and through etcd's own Go client.

mod programs;
mod slots;

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use tokio::task::JoinSet;

use crate::load::{LoadShare, MEMBERS, Samples, Window, Workload};
use crate::measure::{self, Settings};
use crate::results::{Op, Run};
use crate::system::{Cluster, Setup, System, coterie, etcd};
pub use programs::{Program, Programs};

/// The operations of the table.
pub const OPS: [Op; 2] = [Op::Write, Op::ReadLinearizable];
/// The operations in flight when a rate is measured. A latency is measured with one.
pub const IN_FLIGHT: usize = 64;

/// A library or protocol that sends the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Client {
    /// The operation stream, without an SDK.
    Stream,
    /// The Rust SDK.
    Rust,
    /// The operation stream with grpc-go, without an SDK: what Go and its gRPC library alone cost.
    GoStream,
    /// The Go SDK.
    Go,
    /// The Python SDK, with asyncio.
    Python,
    /// The Java SDK.
    Java,
    /// The TypeScript SDK, on Node.js.
    #[value(name = "typescript")]
    TypeScript,
    /// Unary gRPC calls, without an SDK.
    Unary,
    /// HTTP/1.1 with keep-alive.
    Http,
    /// etcd's own Go client.
    EtcdGo,
}

impl Client {
    /// Returns the name in result files.
    pub fn label(self) -> &'static str {
        match self {
            Self::Stream => "stream",
            Self::Rust => "rust",
            Self::GoStream => "go_stream",
            Self::Go => "go",
            Self::Python => "python",
            Self::Java => "java",
            Self::TypeScript => "typescript",
            Self::Unary => "unary",
            Self::Http => "http",
            Self::EtcdGo => "etcd_go",
        }
    }

    /// Returns how many times the usual warm-up the client gets. A JIT compiler shares the cores with the load.
    fn warm_ups(self) -> u32 {
        match self {
            Self::Java => 15,
            Self::TypeScript => 4,
            Self::Stream | Self::Rust | Self::GoStream | Self::Go => 1,
            Self::Python | Self::Unary | Self::Http | Self::EtcdGo => 1,
        }
    }

    /// Returns the system that the client calls.
    pub fn system(self) -> System {
        if self == Self::EtcdGo { System::Etcd } else { System::Coterie }
    }
}

/// Where a client's connections go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum Route {
    /// To the members.
    Members,
    /// To one client sidecar.
    ClientSidecar,
}

impl Route {
    /// Returns the name in result files.
    pub fn label(self) -> &'static str {
        match self {
            Self::Members => "members",
            Self::ClientSidecar => "client_sidecar",
        }
    }
}

/// A client on a route: one row for each operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Caller {
    /// The client.
    pub client: Client,
    /// The route.
    pub route: Route,
    /// Whether the SDK comes from the source tree of `--baseline`.
    pub is_baseline: bool,
}

impl Caller {
    /// Returns a client of this source tree that calls the members.
    pub fn direct(client: Client) -> Self {
        Self { client, route: Route::Members, is_baseline: false }
    }

    /// Returns every caller that exists, in the order of the table.
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for &client in Client::value_variants() {
            for &route in Route::value_variants() {
                all.extend([false, true].map(|is_baseline| Self { client, route, is_baseline }));
            }
        }
        all.retain(|caller| caller.route == Route::Members || caller.client.system() == System::Coterie);
        all.retain(|caller| {
            !caller.is_baseline
                || matches!(caller.client, Client::Go | Client::Python | Client::Java | Client::TypeScript)
        });
        all
    }

    /// Returns the client's name in the table.
    pub fn name(self) -> String {
        format!("{}{}", self.client.label(), if self.is_baseline { " (baseline)" } else { "" })
    }
}

/// One load of the table.
#[derive(Clone, Copy, Debug)]
pub struct ClientLoad {
    /// The client and its route.
    pub caller: Caller,
    /// One of [`OPS`].
    pub op: Op,
    /// The operations in flight.
    pub in_flight: usize,
}

/// A system that clients call, with all keys written. Coterie has a client sidecar beside its members.
pub struct Target {
    cluster: Box<dyn Cluster>,
    members: Vec<String>,
    client_sidecar: Option<String>,
}

impl Target {
    /// Starts the system, and writes every key.
    pub async fn start(system: System, setup: &Setup, settings: &Settings) -> Result<Self> {
        let target = match system {
            System::Coterie => {
                let cluster = coterie::Members::start(setup).await?;
                let client_sidecar = Some(cluster.add_client_sidecar(setup).await?);
                Self { members: cluster.endpoints(), client_sidecar, cluster: Box::new(cluster) }
            }
            System::Etcd => {
                let cluster = etcd::Members::start(setup).await?;
                Self { members: cluster.endpoints(), client_sidecar: None, cluster: Box::new(cluster) }
            }
            System::Nats => bail!("no client of NATS is measured"),
        };
        measure::fill(&*target.cluster, settings).await?;
        Ok(target)
    }

    /// Measures a load. Fails if any operation fails.
    pub async fn measure(&self, load: ClientLoad, programs: &Programs, settings: &Settings) -> Result<Run> {
        // The result depends on which connections go to the leader. A single one goes to a follower.
        let first = (self.cluster.leader().await? + 1) % MEMBERS;
        let work = if load.op == Op::Write { Workload::Write } else { Workload::Read };
        let settings = &Settings { warm_up: settings.warm_up * load.caller.client.warm_ups(), ..settings.clone() };
        let window = Window::after(settings.warm_up, settings.length);
        let shares = measure::shares(settings, window, work, load.in_flight, first);
        let endpoints = shares.iter().map(|share| self.endpoint(load.caller.route, share.index));
        let endpoints = endpoints.collect::<Result<Vec<String>>>()?;

        let run = if let Some(program) = programs.get(load.caller) {
            program.measure(&*self.cluster, load, &endpoints, settings).await?
        } else {
            let mut loops = JoinSet::new();
            for (endpoint, share) in endpoints.into_iter().zip(shares) {
                loops.spawn(drive(load.caller.client, endpoint, share));
            }
            measure::observe(&*self.cluster, settings, window, std::process::id(), measure::merged(loops)).await?
        };

        ensure!(run.failed == 0, "{} operations failed: {}", run.failed, run.failure.unwrap_or_default());
        ensure!(run.ops_per_s > 0.0, "no operation completed");
        Ok(run)
    }

    /// Ends all processes.
    pub async fn shut_down(self) -> Result<()> {
        self.cluster.shut_down().await
    }

    fn endpoint(&self, route: Route, index: usize) -> Result<String> {
        match route {
            Route::Members => Ok(self.members[index].clone()),
            Route::ClientSidecar => self.client_sidecar.clone().context("the system has no client sidecar"),
        }
    }
}

/// Runs one connection's share of a load in this process.
async fn drive(client: Client, endpoint: String, share: LoadShare) -> Result<Samples> {
    match client {
        Client::Stream => coterie::connect(endpoint).await?.drive(share).await,
        Client::Rust => share.run(slots::sdk(&endpoint, share.slots.len())?).await,
        Client::Unary => share.run(slots::unary(endpoint, share.slots.len()).await?).await,
        Client::Http => share.run(slots::http(&endpoint, share.slots.len()).await?).await,
        Client::GoStream | Client::Go | Client::Python | Client::Java | Client::TypeScript | Client::EtcdGo => {
            bail!("the generator of {} was not built", client.label())
        }
    }
}
