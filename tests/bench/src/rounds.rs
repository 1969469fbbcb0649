//! Runs the measurements in order.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::clients::{ClientLoad, Programs, Target};
use crate::load::{MEMBERS, Workload};
use crate::machine::{self, Device};
use crate::measure::{self, Settings};
use crate::memory::Curve;
use crate::options::{Measurement, Options, Tls};
use crate::progress::Progress;
use crate::results::{Figure, FigureKind, Op, Results, Row, Run};
use crate::system::{Cluster, Setup, System, coterie, etcd, nats};
use crate::table::thousands;

/// Watchers in `watch_fanout`.
const WATCHERS: usize = 64;
/// Writers in `watch_fanout`: enough to keep the log busy, and few enough that the watchers dominate the cost.
const WATCHED_WRITERS: usize = 16;
/// Clients in `lock_cycle`, each with a lock of its own.
const LOCKERS: usize = 16;

/// A load of a round.
#[derive(Clone, Copy)]
struct Step {
    op: Op,
    in_flight: usize,
    /// The member that the first connection goes to.
    first: usize,
}

/// The binaries of the members.
pub type Binaries = BTreeMap<System, PathBuf>;

/// All rounds.
pub struct Rounds<'a> {
    options: &'a Options,
    binaries: Binaries,
    programs: Programs,
    settings: Settings,
    progress: Progress,
    results: Results,
    curves: Vec<Curve>,
}

impl<'a> Rounds<'a> {
    /// Plans the rounds, without starting anything.
    pub fn new(options: &'a Options, binaries: Binaries, programs: Programs) -> Result<Self> {
        let device = Device::under(&options.directory)?;
        let settings = Settings { warm_up: options.warm_up(), length: options.length(), seed: options.seed, device };
        let with_start = |steps: usize| steps + usize::from(steps > 0);
        let steps = |system| with_start(steps(options, system).len() + usize::from(options.wants(Measurement::Idle)));
        let per_round: usize = options.systems(0).into_iter().map(steps).sum();
        let stops =
            [Measurement::Failover, Measurement::Handover].into_iter().filter(|only| options.wants(*only)).count();
        let all = per_round * options.rounds as usize + stops * options.systems(0).len();
        let curves = if options.wants(Measurement::Memory) { options.systems(0).len() } else { 0 };
        let clients: usize = System::ALL.map(|system| with_start(options.client_loads(system, 0).len())).iter().sum();
        let progress = Progress::new(all * options.peer_tls().len() + clients * options.rounds as usize + curves);
        Ok(Self { options, binaries, programs, settings, progress, results: Results::default(), curves: Vec::new() })
    }

    /// Returns the results so far.
    pub fn results(&self) -> &Results {
        &self.results
    }

    /// Returns the memory curves.
    pub fn curves(&self) -> &[Curve] {
        &self.curves
    }

    /// Returns the name of the device whose flushes are counted.
    pub fn device(&self) -> Result<String> {
        self.settings.device.name()
    }

    /// Runs all measurements. An error keeps the earlier results.
    pub async fn run(&mut self) -> Result<()> {
        for peer_tls in self.options.peer_tls() {
            let mut last = Vec::new();
            for round in 0..self.options.rounds {
                last = self.options.systems(round);
                for system in last.clone() {
                    self.round(system, *peer_tls, round).await.with_context(|| format!("round {}", round + 1))?;
                }
            }
            for system in last {
                self.stops(system, *peer_tls).await?;
            }
        }
        for round in 0..self.options.rounds {
            for system in self.options.systems(round) {
                self.client_round(system, round).await.with_context(|| format!("round {}", round + 1))?;
            }
        }
        if self.options.wants(Measurement::Memory) {
            for system in self.options.systems(0) {
                self.curve(system).await?;
            }
        }
        Ok(())
    }

    async fn curve(&mut self, system: System) -> Result<()> {
        let setup = self.setup(system, false)?;
        let cluster = start(system, &setup).await.with_context(|| format!("start {}", system.label()))?;
        self.progress.begin(format!("{}, no TLS, memory", system.label()));
        let curve = Curve::record(system, &*cluster, &self.settings, self.options.memory_load()).await?;
        let (largest, last, growth) = curve.figures();
        self.progress.end(&format!(
            "{} writes; {largest:.1} MiB at most, {last:.1} MiB at the end, {growth:+.1} MiB while idle",
            thousands(curve.writes)
        ));
        self.curves.push(curve);
        cluster.shut_down().await?;
        std::fs::remove_dir_all(&setup.directory).context("remove the members' data")
    }

    fn setup(&self, system: System, peer_tls: bool) -> Result<Setup> {
        let directory = self.options.directory.join("data").join(system.label());
        if directory.exists() {
            std::fs::remove_dir_all(&directory).with_context(|| format!("remove {}", directory.display()))?;
        }
        std::fs::create_dir_all(&directory).with_context(|| format!("create {}", directory.display()))?;
        let directory = directory.canonicalize().context("find the directory of the members")?;
        let binary = self.binaries.get(&system).context("the system has no binary")?.clone();
        let (timing, kept) = (self.options.timing.into(), self.options.kept);
        Ok(Setup { directory, peer_tls, timing, kept, partitions: self.options.partitions, binary })
    }

    async fn round(&mut self, system: System, peer_tls: bool, round: u32) -> Result<()> {
        let tls = if peer_tls { "mTLS" } else { "no TLS" };
        let title = move |what: &str| format!("{} round {}, {tls}, {what}", system.label(), round + 1);
        let steps = steps(self.options, system);
        if steps.is_empty() && !self.options.wants(Measurement::Idle) {
            return Ok(());
        }
        let setup = self.setup(system, peer_tls)?;
        self.progress.begin(title("start"));
        let started = Instant::now();
        let cluster = start(system, &setup).await.with_context(|| format!("start {}", system.label()))?;
        let took = started.elapsed();
        self.add_figure(system, peer_tls, FigureKind::ColdStart, took.as_secs_f64() * 1_000.0);
        self.progress.end(&format!("{} ms; {}", took.as_millis(), machine::describe()));
        if self.options.wants(Measurement::Idle) {
            self.progress.begin(title("idle"));
            let outcome = self.idle(&*cluster, system, peer_tls).await?;
            self.progress.end(&outcome);
        }
        if steps.iter().any(|step| matches!(step.op, Op::ReadLinearizable | Op::ReadLeased)) {
            measure::fill(&*cluster, &self.settings).await?;
        }
        for step in &steps {
            let from = if step.in_flight == 1 { format!(" at member {}", step.first + 1) } else { String::new() };
            self.progress.begin(title(&format!("{} {}{from}", step.op.label(), step.in_flight)));
            let run = self.load(&*cluster, *step, round).await?;
            self.progress.end(&outcome(&run));
            self.results.add(Row { peer_tls, op: step.op, in_flight: step.in_flight }, system, run);
        }
        if !steps.is_empty() {
            self.add_figure(system, peer_tls, FigureKind::LoadedRss, measure::rss_mib(&*cluster)?);
        }
        cluster.shut_down().await?;
        std::fs::remove_dir_all(&setup.directory).context("remove the members' data")
    }

    /// Runs a round of the table of clients. Its peers use mTLS only with `--tls on`.
    async fn client_round(&mut self, system: System, round: u32) -> Result<()> {
        let loads = self.options.client_loads(system, round);
        if loads.is_empty() {
            return Ok(());
        }
        let peer_tls = self.options.tls == Tls::On;
        let title = |what: &str| format!("{} round {}, clients, {what}", system.label(), round + 1);

        let setup = self.setup(system, peer_tls)?;
        self.progress.begin(title("start"));
        let target = Target::start(system, &setup, &self.settings).await;
        let target = target.with_context(|| format!("start {}", system.label()))?;
        self.progress.end(&machine::describe());

        for load @ ClientLoad { caller, op, in_flight } in loads {
            let what = format!("{} {in_flight}, {} through {}", op.label(), caller.name(), caller.route.label());
            self.progress.begin(title(&what));
            let mut settings = self.settings_of(round);
            // A median latency settles sooner than a rate.
            if in_flight == 1 {
                settings.warm_up /= 2;
                settings.length /= 2;
            }
            let run = target.measure(load, &self.programs, &settings).await.context(what)?;
            self.progress.end(&outcome(&run));
            self.results.add_client(Row { peer_tls, op, in_flight }, caller, run);
        }

        target.shut_down().await?;
        std::fs::remove_dir_all(&setup.directory).context("remove the members' data")
    }

    /// Returns the settings with a round's own seed.
    fn settings_of(&self, round: u32) -> Settings {
        Settings { seed: self.settings.seed.wrapping_add(u64::from(round) << 32), ..self.settings.clone() }
    }

    async fn idle(&mut self, cluster: &dyn Cluster, system: System, peer_tls: bool) -> Result<String> {
        // The first period lets the startup work finish.
        measure::cpu_percent(cluster, self.options.idle()).await?;
        let cpu = measure::cpu_percent(cluster, self.options.idle()).await?;
        let rss = measure::rss_mib(cluster)?;
        self.add_figure(system, peer_tls, FigureKind::IdleCpu, cpu);
        self.add_figure(system, peer_tls, FigureKind::IdleRss, rss);
        Ok(format!("{rss:.1} MiB, {cpu:.1} % of a core"))
    }

    async fn load(&self, cluster: &dyn Cluster, step: Step, round: u32) -> Result<Run> {
        let settings = self.settings_of(round);
        let work = match step.op {
            Op::WatchFanout => return measure::watch_fanout(cluster, &settings, step.in_flight, WATCHED_WRITERS).await,
            Op::Write => Workload::Write,
            Op::ReadLinearizable => Workload::Read,
            Op::ReadLeased => Workload::LeasedRead,
            Op::LockCycle => Workload::Lock,
            Op::TaskCycle => {
                return measure::throughput_with_workers(
                    cluster,
                    &settings,
                    Workload::Task,
                    step.in_flight,
                    step.first,
                )
                .await;
            }
            Op::RequestReply => {
                return measure::throughput_with_workers(
                    cluster,
                    &settings,
                    Workload::Message,
                    step.in_flight,
                    step.first,
                )
                .await;
            }
        };
        measure::throughput(cluster, &settings, work, step.in_flight, step.first).await
    }

    async fn stops(&mut self, system: System, peer_tls: bool) -> Result<()> {
        let wanted = [Measurement::Failover, Measurement::Handover].map(|only| self.options.wants(only));
        if wanted == [false, false] {
            return Ok(());
        }
        let setup = self.setup(system, peer_tls)?;
        let cluster = start(system, &setup).await.with_context(|| format!("start {}", system.label()))?;
        let tls = if peer_tls { "mTLS" } else { "no TLS" };
        for (wanted, what) in wanted.into_iter().zip([FigureKind::Failover, FigureKind::Handover]) {
            if !wanted {
                continue;
            }
            self.progress.begin(format!(
                "{}, {tls}, {} {} times",
                system.label(),
                what.label(),
                self.options.failovers
            ));
            let mut all = Vec::new();
            for _ in 0..self.options.failovers {
                if self.options.quiet_watches > 0 {
                    cluster
                        .hold_quiet_watches(self.options.quiet_watches, &setup)
                        .await
                        .context("open quiet watches")?;
                }
                let ms = self.stop(&*cluster, system, peer_tls, what).await?;
                all.push(format!("{ms:.0}"));
            }
            self.progress.end(&format!("ms: {}", all.join(" ")));
        }
        cluster.shut_down().await?;
        std::fs::remove_dir_all(&setup.directory).context("remove the members' data")
    }

    async fn stop(&mut self, cluster: &dyn Cluster, system: System, peer_tls: bool, what: FigureKind) -> Result<f64> {
        // plays a member that has been up for a while
        tokio::time::sleep(Duration::from_secs(1)).await;
        let ms = if what == FigureKind::Failover {
            measure::failover(cluster).await?
        } else {
            let handover = measure::handover(cluster).await?;
            self.add_figure(system, peer_tls, FigureKind::HandoverFailed, handover.failed as f64);
            handover.longest_ms
        };
        self.add_figure(system, peer_tls, what, ms);
        Ok(ms)
    }

    fn add_figure(&mut self, system: System, peer_tls: bool, what: FigureKind, sample: f64) {
        self.results.add_figure(Figure { peer_tls, what }, system, sample);
    }
}

/// Starts a system, and returns when it serves.
async fn start(system: System, setup: &Setup) -> Result<Box<dyn Cluster>> {
    Ok(match system {
        System::Etcd => Box::new(etcd::Members::start(setup).await?),
        System::Nats => Box::new(nats::Members::start(setup).await?),
        System::Coterie => Box::new(coterie::Members::start(setup).await?),
    })
}

/// Returns the loads of a round.
fn steps(options: &Options, system: System) -> Vec<Step> {
    let many = |op, in_flight| Step { op, in_flight, first: 0 };
    // With one operation in flight, the result depends on the member, so each is measured.
    let one = |op| (0..MEMBERS).map(move |first| Step { op, in_flight: 1, first });
    let mut steps: Vec<Step> = one(Op::Write).collect();
    steps.extend([16, 64, 256].map(|in_flight| many(Op::Write, in_flight)));
    steps.extend(one(Op::ReadLinearizable));
    steps.push(many(Op::ReadLinearizable, 64));
    steps.extend([many(Op::ReadLeased, 64), many(Op::WatchFanout, WATCHERS), many(Op::LockCycle, LOCKERS)]);
    for op in [Op::TaskCycle, Op::RequestReply] {
        steps.extend(one(op).chain([many(op, 64)]));
    }
    steps.retain(|step| step.op.runs_on(system) && options.wants_load(step.op, step.in_flight));
    steps
}

fn outcome(run: &Run) -> String {
    let failed = run.failure.as_ref().map_or(String::new(), |why| format!("; {} FAILED: {why}", run.failed));
    format!(
        "{}/s, p50 {:.3} ms, p99 {:.3} ms, {:.3} flushes and {:.0} us of CPU each, {}{failed}",
        thousands(run.ops_per_s),
        run.p50_us / 1_000.0,
        run.p99_us / 1_000.0,
        run.flushes_per_op,
        run.cpu_us_per_op,
        run.load
    )
}
