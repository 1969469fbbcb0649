//! The simulated hosts, each with a disk, a clock, a sidecar and its applications, and the driver that steps them.

mod settings;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, bail};
use coterie_core::config::Config;
use coterie_core::version;
use coterie_env::mem::{MemDisk, SeededRandom, SilentSync};
use coterie_sidecar::Node;
use coterie_sidecar::base::versions::{Versions, WireVersions};
use coterie_sidecar::node::{Options, Sizes};
use tokio::sync::watch;

use self::settings::{Settings, add_neighbour, config, drift, sizes};
pub use self::settings::{is_asynchronous, partitions, register_partition};
use crate::certificates;
use crate::history::{ClusterObservations, History};
use crate::process::Process;
use crate::slow_network::SlowNetwork;
use crate::volume::Volume;
use crate::world::{self, CLIENT_HOSTS, ClockSkew, HOSTS, SimNetwork};

/// The simulated time after which a wait fails.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum latency of a healthy link.
pub const LATENCY_MAX: Duration = Duration::from_millis(3);
/// The delay before an exited process is restarted.
const RESTART_DELAY: Duration = Duration::from_millis(500);
/// The time limit of a graceful stop, after which Kubernetes would kill the sidecar.
const STOP_MAX: Duration = Duration::from_secs(30);
/// Part of the error message of a write to a full disk.
const DISK_FULL_MESSAGE: &str = "the disk is full";
/// Part of the error message of a sidecar that exits in order to be restarted.
const RESTART_MESSAGE: &str = "this process must restart";
/// The interval between readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How many trace lines an error shows.
const TRACE_TAIL_LINES: usize = 40;

/// An idle partition group with one partition, in a run with rules. Members pace their log entries only beside one.
pub(crate) const NEIGHBOUR: &str = "spare";

/// The release that a host runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// This source tree, capped at the machine version of the previous release.
    Previous,
    /// The release in this source tree.
    Older,
    /// A next release that exists only in the simulator: see `Machine::count` in `sidecar/core`.
    Newer,
}

impl Release {
    /// Returns the machine and wire versions that the release supports.
    pub fn versions(self) -> Versions {
        let older = Versions::default();
        match self {
            Self::Previous => older.capped(version::OLDEST_SERVED),
            Self::Older => older,
            Self::Newer => Versions {
                machine: older.machine + 1,
                wire: WireVersions { newest: older.wire.newest + 1, ..older.wire },
            },
        }
    }
}

/// How partitions store application data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageMode {
    /// Raft, on disk.
    OnDisk,
    /// A primary and two backups, with the management group on disk. Data lasts as long as one in-sync replica does.
    InMemory,
    /// Primary-backup for the management group too, as in the profile `data-grid`.
    DataGrid,
}

/// One simulated host. Its disk and clock outlive its processes.
pub struct SimHost {
    /// The name of the host and of its member.
    pub host: &'static str,
    /// The host's disk.
    pub disk: MemDisk,
    volume_id: String,
    /// The errors of the host's clocks.
    pub skew: ClockSkew,
    /// Injects faults into the sidecar's process.
    pub process: Process,
    /// The segment size and snapshot interval.
    pub sizes: Sizes,
    settings: Settings,
    slow_network: Option<SlowNetwork>,
    storage: StorageMode,
    random: Arc<SeededRandom>,
    /// The release of the next process.
    release: Mutex<Release>,
    run_count: AtomicU32,
    /// Runs with a number below this one are to stop gracefully.
    stops: watch::Sender<u32>,
    /// Whether the sidecar is ready.
    is_ready: AtomicBool,
    /// Whether the process has exited by itself.
    has_exited: AtomicBool,
}

impl SimHost {
    /// Creates a host with an empty disk. Hosts with different numbers draw different IDs.
    fn new(seed: u64, number: u64, host: &'static str, storage: StorageMode) -> Self {
        Self {
            host,
            disk: MemDisk::default(),
            volume_id: String::new(),
            skew: ClockSkew::new(drift(seed, host)),
            process: Process::new(seed, host),
            sizes: sizes(seed),
            settings: Settings::from_seed(seed, storage),
            slow_network: None,
            storage,
            random: Arc::new(SeededRandom::new(seed.wrapping_mul(31).wrapping_add(number))),
            release: Mutex::new(Release::Older),
            run_count: AtomicU32::new(0),
            stops: watch::Sender::new(0),
            is_ready: AtomicBool::default(),
            has_exited: AtomicBool::default(),
        }
    }

    /// Returns how often the sidecar was started.
    pub fn run_count(&self) -> u32 {
        self.run_count.load(Ordering::Relaxed)
    }

    /// Returns whether the current process was asked to stop.
    pub fn is_stopping(&self) -> bool {
        *self.stops.borrow() == self.run_count()
    }

    /// Returns the release of the next process.
    pub fn release(&self) -> Release {
        *self.release.lock().expect("no panic while the lock is held")
    }

    /// Sets the release of the next process.
    pub fn install(&self, release: Release) {
        *self.release.lock().expect("no panic while the lock is held") = release;
    }

    /// Returns whether the sidecar is ready to serve.
    pub fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Relaxed)
    }
}

/// One run of a host's sidecar, as its applications see it.
#[derive(Clone)]
pub struct HostRun {
    /// The host's name.
    pub host: &'static str,
    /// The number of the run on this host, from 0.
    pub number: u32,
    /// The simulation's seed.
    pub seed: u64,
    /// How partitions store their data.
    pub storage: StorageMode,
    /// The errors of the host's clocks.
    pub skew: ClockSkew,
    /// The local sidecar.
    pub node: Node,
    /// Records what the applications observe.
    pub history: History,
}

/// Starts the applications of one run as tasks of their host.
pub type Applications = fn(HostRun);

/// How a disk handles a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushMode {
    /// The disk flushes.
    Honest,
    /// Once the cluster has formed, the disk reports success without flushing. This models a sidecar that omits its
    /// flush.
    Removed,
}

/// What a host's disk loses in a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashLoss {
    /// All unflushed data.
    Unflushed,
    /// A part of the unflushed data, chosen by this seed: writes are torn.
    Torn(u64),
    /// The whole volume.
    Volume,
}

/// The simulated cluster.
pub struct Cluster<'a> {
    /// The simulated network and time.
    pub sim: turmoil::Sim<'a>,
    /// How partitions store their data.
    pub storage: StorageMode,
    /// The observations so far.
    pub history: History,
    sim_hosts: BTreeMap<&'static str, Arc<SimHost>>,
    /// The network of a cluster with default settings.
    slow_network: Option<SlowNetwork>,
    /// The restart time and host of each process that exited by itself.
    ended: Vec<(Duration, &'static str)>,
}

impl Cluster<'_> {
    /// Starts the cluster for a seed, with `applications` on every host. `simulated` limits the simulated time.
    pub fn start(seed: u64, simulated: Duration, storage: StorageMode, applications: Applications) -> Self {
        Self::start_on_copies(BTreeMap::new(), seed, simulated, storage, applications)
    }

    /// Like [`Cluster::start`], with default settings and sizes, on a network that can be slow.
    pub fn start_with_defaults(
        network: SlowNetwork,
        seed: u64,
        simulated: Duration,
        storage: StorageMode,
        applications: Applications,
    ) -> Self {
        let mut cluster = Self { slow_network: Some(network), ..Self::without_hosts(seed, simulated, storage) };
        for (number, host) in (1..).zip(HOSTS) {
            cluster.add(seed, SimHost::new(seed, number, host, storage), applications);
        }
        cluster
    }

    /// Like [`Cluster::start`], with copies of another cluster's disks for some hosts.
    pub fn start_on_copies(
        mut copies: BTreeMap<&str, MemDisk>,
        seed: u64,
        simulated: Duration,
        storage: StorageMode,
        applications: Applications,
    ) -> Self {
        // The processes must not draw the IDs of the other cluster again.
        let (volume_id, first_number) = if copies.is_empty() { ("original", 1) } else { ("copy", 11) };
        let mut cluster = Self::without_hosts(seed, simulated, storage);
        for (number, host) in (first_number..).zip(HOSTS) {
            let (disk, volume_id) = (copies.remove(host).unwrap_or_default(), volume_id.to_owned());
            cluster.add(seed, SimHost { disk, volume_id, ..SimHost::new(seed, number, host, storage) }, applications);
        }
        cluster
    }

    fn without_hosts(seed: u64, simulated: Duration, storage: StorageMode) -> Self {
        let history = History::default();
        let sim = turmoil::Builder::new()
            .rng_seed(seed)
            .simulation_duration(simulated)
            .tick_duration(Duration::from_millis(1))
            .min_message_latency(Duration::from_millis(0))
            .max_message_latency(LATENCY_MAX)
            .tcp_capacity(4096)
            .build();
        Self { sim, storage, history, sim_hosts: BTreeMap::new(), slow_network: None, ended: Vec::new() }
    }

    /// Adds the hosts of the client sidecars, which run `release` and `applications`.
    pub fn add_clients(&mut self, seed: u64, release: Release, applications: Applications) {
        for (number, host) in (1 + HOSTS.len() as u64..).zip(CLIENT_HOSTS) {
            self.add(seed, SimHost::new(seed, number, host, self.storage), applications);
            self.sim_host(host).install(release);
        }
    }

    fn add(&mut self, seed: u64, mut sim_host: SimHost, applications: Applications) {
        if let Some(network) = &self.slow_network {
            sim_host.slow_network = Some(network.clone());
            (sim_host.settings, sim_host.sizes) = (Settings::DEFAULT, Sizes::default());
        }

        let (sim_host, history) = (Arc::new(sim_host), self.history.clone());
        self.sim_hosts.insert(sim_host.host, sim_host.clone());
        self.sim.host(sim_host.host, move || run_host(seed, sim_host.clone(), history.clone(), applications));
    }

    /// Returns whether the cluster has client sidecars.
    pub fn has_clients(&self) -> bool {
        self.sim_hosts.len() > HOSTS.len()
    }

    /// Returns the names of the members' and the clients' hosts.
    pub fn hosts(&self) -> impl Iterator<Item = &'static str> + use<> {
        HOSTS.into_iter().chain(CLIENT_HOSTS).take(self.sim_hosts.len())
    }

    /// Returns whether a process can die without the loss of acknowledged data. With Raft, it always can.
    pub fn can_lose_process_safely(&self) -> bool {
        let stays = |sim_host: &SimHost| sim_host.is_ready() && !sim_host.is_stopping();
        self.storage == StorageMode::OnDisk
            || (self.sim_hosts().all(stays) && self.history.observations().in_sync.are_all_in_sync())
    }

    /// Returns the host with this name.
    pub fn sim_host(&self, host: &str) -> &SimHost {
        &self.sim_hosts[host]
    }

    /// Returns the members' hosts.
    pub fn sim_hosts(&self) -> impl Iterator<Item = &SimHost> {
        HOSTS.into_iter().map(|host| self.sim_host(host))
    }

    /// Makes every disk report successful flushes without flushing.
    pub fn remove_flush(&self) {
        self.sim_hosts().for_each(|sim_host| sim_host.disk.fail_sync_silently(SilentSync::On));
    }

    /// Kills every task on the host. `loss` says what its disk loses.
    pub fn crash(&mut self, host: &str, loss: CrashLoss) {
        self.history.note(host, "CRASH");
        self.sim.crash(host);
        self.sim_hosts[host].is_ready.store(false, Ordering::Relaxed);
        self.sim_hosts[host].process.gate().open();
        match loss {
            CrashLoss::Unflushed => self.sim_hosts[host].disk.crash(),
            CrashLoss::Torn(seed) => self.sim_hosts[host].disk.crash_torn(seed),
            CrashLoss::Volume => self.sim_hosts[host].disk.lose_volume(),
        }
    }

    /// Stops a host's sidecar gracefully, as `SIGTERM` does. The driver restarts it afterwards.
    pub fn stop(&self, host: &str) {
        let sim_host = &self.sim_hosts[host];
        sim_host.stops.send_replace(sim_host.run_count());
    }

    /// Restarts a crashed host.
    pub fn restart(&mut self, host: &str) {
        self.history.note(host, "START");
        self.sim.bounce(host);
    }

    /// Advances simulated time.
    pub fn advance(&mut self, time: Duration) -> Result<()> {
        let end = self.sim.elapsed() + time;
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Advances simulated time until `reached` holds, by `most` at most.
    pub fn advance_until(&mut self, most: Duration, reached: impl Fn(&ClusterObservations) -> bool) -> Result<()> {
        let end = self.sim.elapsed() + most;
        while self.sim.elapsed() < end && !reached(&self.history.observations()) {
            self.step()?;
        }
        Ok(())
    }

    /// Advances simulated time until `reached` holds. Fails after a timeout.
    pub fn wait_for(&mut self, what: &str, reached: impl Fn() -> bool) -> Result<()> {
        let end = self.sim.elapsed() + WAIT_TIMEOUT;
        while !reached() {
            if self.sim.elapsed() > end {
                bail!("waited {WAIT_TIMEOUT:?} of simulated time for {what}\n{}", self.tail());
            }
            self.step()?;
        }
        Ok(())
    }

    fn step(&mut self) -> Result<()> {
        self.history.set_now_ms(u64::try_from(self.sim.elapsed().as_millis()).unwrap_or(u64::MAX));
        if let Some(network) = &self.slow_network {
            network.tick();
        }
        let stepped = crate::std_clock::stopped_at(self.sim.elapsed(), || self.sim.step());
        stepped.map_err(|error| anyhow::anyhow!("{error}\n{}", self.tail()))?;
        for host in self.hosts() {
            if self.sim_hosts[host].has_exited.swap(false, Ordering::Relaxed) {
                // Harsher than a process exit, which loses no written data. The applications die too.
                self.crash(host, CrashLoss::Unflushed);
                self.ended.push((self.sim.elapsed() + RESTART_DELAY, host));
            }
        }
        while let Some(at) = self.ended.iter().position(|(due, _)| *due <= self.sim.elapsed()) {
            let (_, host) = self.ended.remove(at);
            if !self.sim.is_host_running(host) {
                self.restart(host);
            }
        }
        Ok(())
    }

    pub(crate) fn tail(&self) -> String {
        let seen = self.history.clients.observations();
        let lines: Vec<&str> = seen.trace.lines().collect();
        lines[lines.len().saturating_sub(TRACE_TAIL_LINES)..].join("\n")
    }
}

/// Runs a host's sidecar and applications until the host crashes. The sidecar may exit only after a stop request, on a
/// full disk, or to be restarted. The host then waits for the driver to crash it.
async fn run_host(seed: u64, sim_host: Arc<SimHost>, history: History, applications: Applications) -> turmoil::Result {
    let failed_writes = || history.observations().failed_writes.get(sim_host.host).copied();
    let before = failed_writes();
    match sim_host.process.task(run_sidecar(seed, &sim_host, &history, applications)).await {
        Ok(()) => history.note(sim_host.host, "STOPPED"),
        Err(error) if failed_writes() > before && error.contains(DISK_FULL_MESSAGE) => {
            history.note(sim_host.host, &format!("EXITS {error}"))
        }
        Err(error) if error.contains(RESTART_MESSAGE) => history.note(sim_host.host, &format!("EXITS {error}")),
        Err(error) => return Err(error.into()),
    }
    sim_host.has_exited.store(true, Ordering::Relaxed);
    std::future::pending().await
}

async fn run_sidecar(
    seed: u64,
    sim_host: &SimHost,
    history: &History,
    applications: Applications,
) -> Result<(), String> {
    let (host, number) = (sim_host.host, sim_host.run_count.fetch_add(1, Ordering::Relaxed));
    let release = sim_host.release();
    history.note(host, &format!("STARTS {release:?} {:?} timing={}", sim_host.sizes, sim_host.settings.timing));
    history.observations().versions.record_start(host, release.versions().machine);
    // A client's container restarts under its name, and every second time a new pod takes its place.
    let name = if HOSTS.contains(&host) { host.to_owned() } else { format!("{host}-{}", number / 2) };

    let mut config = config(&name, sim_host.settings, sim_host.storage).map_err(format_with_causes)?;
    let mut volume = Volume { host, disk: sim_host.disk.clone(), secrets: BTreeMap::new(), history: history.clone() };
    if history.observations().rights.has_rules() {
        let identity = CLIENT_HOSTS.contains(&host).then(|| world::identity(host));
        volume.secrets = certificates::issue(&name, identity.as_ref());
        config.security = certificates::security();
        add_neighbour(&mut config);
    }

    let network = SimNetwork { host, process: sim_host.process.clone(), slow: sim_host.slow_network.clone() };
    let options = Options {
        env: world::env(volume, &sim_host.random, &sim_host.skew, network),
        config: Config { volume_id: sim_host.volume_id.clone(), ..config },
        data_directory: PathBuf::from("/data"),
        api_socket: None,
        api_token: None,
        metrics_token: None,
    };
    let node = Node::start_with(options, sim_host.sizes, release.versions()).await.map_err(format_with_causes)?;
    let (mut state, mut stops) = (node.sidecar().state(), sim_host.stops.subscribe());
    applications(HostRun {
        host,
        number,
        seed,
        storage: sim_host.storage,
        skew: sim_host.skew.clone(),
        node: node.clone(),
        history: history.clone(),
    });
    state.mark_changed();
    loop {
        sim_host.is_ready.store(node.ready().is_ok(), Ordering::Relaxed);
        tokio::select! {
            ended = node.wait() => return ended.map_err(format_with_causes),
            changed = state.changed() => {
                changed.map_err(format_with_causes)?;
                let now = state.borrow_and_update().clone();
                history.note(host, &format!("state {} {}", now.label(), now.reason()));
            }
            // Drop the guard at once: it locks the value against writers.
            () = async { drop(stops.wait_for(|run_count| *run_count > number).await) } => {
                let stopped = tokio::time::timeout(STOP_MAX, node.stop()).await;
                return stopped.map_err(|_| format!("the sidecar did not stop in {STOP_MAX:?}"));
            }
            // Poll readiness.
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Formats an error with its causes, because turmoil shows only the top message.
fn format_with_causes(error: impl Into<anyhow::Error>) -> String {
    format!("{:#}", error.into())
}
