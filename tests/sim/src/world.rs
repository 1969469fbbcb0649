//! The simulated environment of one sidecar: turmoil's network and time, a disk that loses unflushed data, and seeded
//! randomness.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use coterie_core::tenancy::ClientIdentity;
use coterie_env::mem::SeededRandom;
use coterie_env::spawn::BoxFuture;
use coterie_env::{Clock, Disk, Env, Listener, Network, Spawn, Stream};

use crate::process::Process;
use crate::slow_disk;
use crate::slow_network::SlowNetwork;

/// The cluster's members. Each runs on a host of the same name.
pub const HOSTS: [&str; 3] = ["member-1", "member-2", "member-3"];
/// The hosts of the client sidecars, in a simulation that has them.
pub const CLIENT_HOSTS: [&str; 3] = ["client-1", "client-2", QUIET_HOST];
/// The client host whose applications make few requests, so that no traffic hides what an idle sidecar misses.
pub const QUIET_HOST: &str = "client-3";
/// The application API port of every simulated sidecar.
pub const API_PORT: u16 = 7300;
/// Unix time at the start of every simulation.
const EPOCH_MS: u64 = 1_800_000_000_000;

/// Returns the identity of a client sidecar's host. The two busy ones share a namespace.
pub fn identity(host: &str) -> ClientIdentity {
    ClientIdentity::new(if host == QUIET_HOST { "reports" } else { "shop" }, host)
}

/// Returns the environment of one host.
pub fn env(disk: impl Disk, random: &Arc<SeededRandom>, skew: &ClockSkew, network: SimNetwork) -> Env {
    Env {
        clock: Arc::new(SimClock(skew.clone())),
        random: random.clone(),
        disk: Arc::new(disk),
        memory: Arc::new(coterie_env::FixedMemory(None)),
        spawn: Arc::new(SimSpawn(network.process.clone())),
        network: Arc::new(network),
        latencies: Arc::default(),
        majority_clock: Arc::default(),
        budgets: Arc::default(),
        causes: Arc::default(),
    }
}

/// Returns the milliseconds since the start of the simulation.
pub fn now_ms() -> u64 {
    u64::try_from(slow_disk::elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// How a host's clocks differ from simulated time. Clones share the state.
#[derive(Clone, Default)]
pub struct ClockSkew {
    drift: ClockDrift,
    stepped_ms: Arc<AtomicI64>,
}

/// The constant errors of a host's clocks. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockDrift {
    /// How much slower the monotonic clock runs, in ppm. Two hosts differ by less than the sessions' margin
    /// (`sessions::RATE_MARGIN`), and no sidecar's clock is faster than the applications' clocks.
    pub slow_ppm: u64,
    /// How much faster the wall clock runs, in ppm.
    pub wall_ppm: i64,
    /// The wall clock's initial offset.
    pub wall_off_ms: i64,
}

impl ClockSkew {
    /// Creates clocks with this drift.
    pub fn new(drift: ClockDrift) -> Self {
        Self { drift, ..Self::default() }
    }

    /// Returns the drift.
    pub fn drift(&self) -> ClockDrift {
        self.drift
    }

    /// Offsets the wall clock by `ms`, replacing any earlier step.
    pub fn step(&self, ms: i64) {
        self.stepped_ms.store(ms, Ordering::Relaxed);
    }
}

/// Returns the time on a host's wall clock.
pub fn wall_ms(skew: &ClockSkew) -> u64 {
    let now_ms = now_ms();
    let ClockDrift { wall_ppm, wall_off_ms, .. } = skew.drift;
    let ahead_ms = i64::try_from(now_ms).expect("a short simulation") * wall_ppm / 1_000_000;
    (EPOCH_MS + now_ms).saturating_add_signed(ahead_ms + wall_off_ms + skew.stepped_ms.load(Ordering::Relaxed))
}

/// The clocks of a sidecar.
struct SimClock(ClockSkew);

impl Clock for SimClock {
    fn monotonic_ms(&self) -> u64 {
        let now_ms = now_ms();
        now_ms - now_ms * self.0.drift.slow_ppm / 1_000_000
    }

    fn wall_ms(&self) -> u64 {
        wall_ms(&self.0)
    }
}

/// The clocks of the test clients: the host's wall clock, and exact simulated time as the monotonic clock.
pub struct ObserversClock(pub ClockSkew);

impl Clock for ObserversClock {
    fn monotonic_ms(&self) -> u64 {
        now_ms()
    }

    fn wall_ms(&self) -> u64 {
        wall_ms(&self.0)
    }
}

tokio::task_local! {
    /// The name that the task's dedicated thread would have.
    static THREAD: &'static str;
}

/// Returns the name of the current task's dedicated thread, if it would have one in a real process.
pub fn thread() -> Option<&'static str> {
    THREAD.try_with(|name| *name).ok()
}

struct SimSpawn(Process);

impl Spawn for SimSpawn {
    fn spawn(&self, _name: &'static str, task: BoxFuture) {
        tokio::spawn(self.0.task(task));
    }

    fn dedicated(&self, name: &'static str, task: BoxFuture) {
        tokio::spawn(self.0.with_disk(Box::pin(THREAD.scope(name, task))));
    }
}

/// The network, as the process of one host uses it.
#[derive(Clone)]
pub struct SimNetwork {
    /// The host's name.
    pub host: &'static str,
    /// The process that owns the connections.
    pub process: Process,
    /// Carries the bytes between hosts in place of turmoil, in the slow scenario.
    pub slow: Option<SlowNetwork>,
}

impl SimNetwork {
    /// Resolves `host:port`. A name takes as long as the name server does, and an IP address takes no time.
    async fn look_up(&self, address: &str) -> io::Result<SocketAddr> {
        if let Ok(literal) = address.parse() {
            return Ok(literal);
        }
        if let Some(slow) = &self.slow {
            slow.ask_dns().await?;
        }

        let (name, port) = address.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
        // Only members listen, and turmoil would invent an address for any other name.
        if !HOSTS.contains(&name) {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("no address for {name}")));
        }
        Ok(SocketAddr::new(turmoil::lookup(name), port.parse().map_err(io::Error::other)?))
    }
}

#[async_trait::async_trait]
impl Network for SimNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        let to = self.look_up(address).await?;
        let connection = match self.slow.as_ref().filter(|_| !to.ip().is_loopback()) {
            Some(slow) => self.process.connection(slow.connect(turmoil::lookup(self.host), to).await?),
            None => self.process.connection(turmoil::net::TcpStream::connect(to).await?),
        };
        Ok(Box::new(connection))
    }

    async fn resolve(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        Ok(vec![self.look_up(address).await?])
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let address: SocketAddr = address.parse().map_err(io::Error::other)?;
        if address.is_ipv6() {
            return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, "the simulated network is IPv4"));
        }
        Ok(Box::new(SimListener(turmoil::net::TcpListener::bind(address).await?, self.clone())))
    }
}

struct SimListener(turmoil::net::TcpListener, SimNetwork);

#[async_trait::async_trait]
impl Listener for SimListener {
    async fn accept(&mut self) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        let (stream, from) = self.0.accept().await?;
        let SimNetwork { process, slow, .. } = &self.1;
        let connection = match slow {
            _ if from.ip().is_loopback() => process.local_connection(stream),
            Some(slow) => process.connection(slow.attach(stream)?),
            None => process.connection(stream),
        };
        Ok((Box::new(connection), from))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
