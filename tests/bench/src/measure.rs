//! One function for each measurement. They treat all systems alike.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use tokio::task::JoinSet;

use crate::fanout::Fanout;
use crate::load::{CONNECTIONS_MAX, KEYS, LoadShare, MEMBERS, Rng, Samples, Values, Window, Workload};
use crate::machine::{self, Device};
use crate::results::Run;
use crate::system::{Cluster, Connection, SHARDS};

/// The interval between two writes of a probe key during a failover, and so the resolution of its duration.
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// The timeout of one such write.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A failover that takes longer is a failure.
const FAILOVER_MAX: Duration = Duration::from_secs(60);
/// Writes run for this long before and after a graceful stop of the leader.
const HANDOVER_MARGIN: Duration = Duration::from_millis(500);
/// How long a put may take to reach all watchers.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a load's last operations may take after its window.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The writes in flight while the keys are filled.
const FILLERS: usize = 256;

/// The settings that all measurements share.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The unmeasured time before a measurement.
    pub warm_up: Duration,
    /// The measured time.
    pub length: Duration,
    /// The seed for keys and values.
    pub seed: u64,
    /// The device whose flushes are counted.
    pub device: Device,
}

/// Measures `in_flight` closed loops, over connections that start at the member `first`.
pub async fn throughput(
    cluster: &dyn Cluster,
    settings: &Settings,
    work: Workload,
    in_flight: usize,
    first: usize,
) -> Result<Run> {
    let window = Window::after(settings.warm_up, settings.length);
    let mut parts = JoinSet::new();
    for part in shares(settings, window, work, in_flight, first) {
        let connection = cluster.connect(part.index).await?;
        parts.spawn(async move { connection.drive(part).await });
    }
    observe(cluster, settings, window, std::process::id(), merged(parts)).await
}

/// Divides a load among connections that start at the member `first`.
pub(crate) fn shares(
    settings: &Settings,
    window: Window,
    work: Workload,
    in_flight: usize,
    first: usize,
) -> Vec<LoadShare> {
    let part =
        LoadShare { work, slots: 0..0, index: 0, window, seed: settings.seed, values: Values::new(settings.seed) };
    LoadShare::split(&part, in_flight, first)
}

/// Waits for the loops of all connections, and returns their samples.
pub(crate) async fn merged(mut parts: JoinSet<Result<Samples>>) -> Result<Samples> {
    let mut samples = Samples::default();
    while let Some(part) = parts.join_next().await {
        samples.merge(part.context("a connection's loop panicked")??);
    }
    Ok(samples)
}

/// Measures the load that the process `generator` is running. It polls `samples` only after the window.
pub(crate) async fn observe(
    cluster: &dyn Cluster,
    settings: &Settings,
    window: Window,
    generator: u32,
    samples: impl Future<Output = Result<Samples>>,
) -> Result<Run> {
    let usage = Usage::within(cluster, &settings.device, window, generator).await?;
    let samples = tokio::time::timeout(DRAIN_TIMEOUT, samples).await.context("an operation does not end")??;
    summarize(samples, window, usage, 1)
}

/// Like [`throughput`], with a consumer or receiver running on every member.
pub async fn throughput_with_workers(
    cluster: &dyn Cluster,
    settings: &Settings,
    work: Workload,
    in_flight: usize,
    first: usize,
) -> Result<Run> {
    let mut workers = Vec::new();
    for index in 0..MEMBERS {
        let worker = cluster.connect(index).await?;
        worker.work(work, index).await.context("start a worker")?;
        workers.push(worker);
    }
    throughput(cluster, settings, work, in_flight, first).await
}

/// Writes every key, so that every read finds a value. Not measured.
pub async fn fill(cluster: &dyn Cluster, settings: &Settings) -> Result<()> {
    let (connection, values) = (cluster.connect(0).await?, Values::new(settings.seed));
    let mut writers = JoinSet::new();
    for first in 0..FILLERS as u64 {
        let (connection, value) = (connection.clone(), values.choose(&mut Rng::new(first)));
        writers.spawn(async move {
            for number in (first..KEYS).step_by(FILLERS) {
                connection.write_key(number, value.clone()).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(writer) = writers.join_next().await {
        writer.context("a writer panicked")?.context("fill the keys")?;
    }
    Ok(())
}

/// The resources that a load used.
#[derive(Clone, Copy, Debug)]
struct Usage {
    flushes: u64,
    /// CPU time of all members together.
    cpu: Duration,
    generator_cpu: Duration,
}

impl Usage {
    /// Measures the usage from the start of the window to its end.
    async fn within(cluster: &dyn Cluster, device: &Device, window: Window, generator: u32) -> Result<Self> {
        let processes = cluster.processes()?;
        let now = || {
            let cpu = processes.iter().map(|pid| machine::cpu(*pid)).sum::<Result<Duration>>()?;
            anyhow::Ok((device.flushes()?, cpu, machine::cpu(generator)?))
        };
        // waits for a condition
        tokio::time::sleep_until(window.begin().into()).await;
        let before = now()?;
        // waits for a condition
        tokio::time::sleep_until((window.begin() + window.length()).into()).await;
        let after = now()?;
        Ok(Self {
            flushes: after.0 - before.0,
            cpu: after.1.saturating_sub(before.1),
            generator_cpu: after.2.saturating_sub(before.2),
        })
    }
}

/// Summarizes samples, each of which stands for `each` operations.
fn summarize(mut samples: Samples, window: Window, usage: Usage, each: u64) -> Result<Run> {
    let count = samples.count() as u64 * each;
    let [p50_us, p99_us] = samples.percentiles_us([50.0, 99.0]);
    let per_op = |all: f64| if count == 0 { 0.0 } else { all / count as f64 };
    Ok(Run {
        ops_per_s: count as f64 / window.length().as_secs_f64(),
        p50_us,
        p99_us,
        flushes_per_op: per_op(usage.flushes as f64),
        cpu_us_per_op: per_op(usage.cpu.as_secs_f64() * 1e6),
        generator_cpu_us_per_op: per_op(usage.generator_cpu.as_secs_f64() * 1e6),
        failed: samples.failed,
        failure: samples.failure,
        load: machine::describe(),
    })
}

/// Measures `slots` writers with one key each, and `watchers` watchers of all keys. A writer continues when all
/// watchers have received its put. The rate counts delivered events, and the latency runs from the put to the last
/// watcher.
pub async fn watch_fanout(cluster: &dyn Cluster, settings: &Settings, watchers: usize, slots: usize) -> Result<Run> {
    let fanout = Arc::new(Fanout::new(watchers, slots));
    let mut connections = Vec::new();
    for number in 0..CONNECTIONS_MAX.min(watchers) {
        connections.push(cluster.connect(number % MEMBERS).await?);
    }
    // The keys exist before the watches start.
    for slot in 0..slots {
        if let Err(why) = connections[0].write_watched(&fanout, slot, 0).await {
            bail!("a watched key cannot be written: {why}");
        }
    }
    let count = connections.len();
    for (number, connection) in connections.iter().enumerate() {
        let mine = (number + 1) * watchers / count - number * watchers / count;
        connection.watch(mine, fanout.clone()).await?;
    }
    let window = Window::after(settings.warm_up, settings.length);
    let mut writers = JoinSet::new();
    for slot in 0..slots {
        writers.spawn(write_watched_rounds(connections[slot % count].clone(), fanout.clone(), slot, window));
    }
    let usage = Usage::within(cluster, &settings.device, window, std::process::id()).await?;
    let mut samples = Samples::default();
    while let Some(writer) = writers.join_next().await {
        samples.merge(writer.context("a writer panicked")?);
    }
    summarize(samples, window, usage, watchers as u64)
}

async fn write_watched_rounds(
    connection: Arc<dyn Connection>,
    fanout: Arc<Fanout>,
    slot: usize,
    window: Window,
) -> Samples {
    let mut samples = Samples::default();
    for round in 1.. {
        let started = Instant::now();
        if window.is_over(started) {
            break;
        }
        fanout.begin(slot, round);
        if let Err(why) = connection.write_watched(&fanout, slot, round).await {
            samples.fail(why);
        } else if tokio::time::timeout(DELIVERY_TIMEOUT, fanout.seen_by_all(slot)).await.is_err() {
            samples.fail("a watcher did not receive a put");
        } else {
            samples.done(&window, started, Instant::now());
        }
    }
    samples
}

/// Measures the time from a SIGKILL of the leader until every probe key has been written, in milliseconds.
pub async fn failover(cluster: &dyn Cluster) -> Result<f64> {
    let leader = cluster.leader().await?;
    let connection = cluster.connect((leader + 1) % MEMBERS).await?;
    let started = Instant::now();
    cluster.kill(leader).await?;
    let mut shards = JoinSet::new();
    for shard in 0..SHARDS {
        shards.spawn(write_until_success(connection.clone(), shard));
    }
    let all = async {
        while let Some(shard) = shards.join_next().await {
            shard.context("a probe writer panicked")?;
        }
        anyhow::Ok(())
    };
    tokio::time::timeout(FAILOVER_MAX, all).await.context("some key could not be written again")??;
    let took = started.elapsed();
    cluster.restart(leader).await?;
    Ok(took.as_secs_f64() * 1_000.0)
}

/// Writes a probe key at a fixed interval until one write succeeds. It does not wait for earlier writes, because the
/// old leader may never respond.
async fn write_until_success(connection: Arc<dyn Connection>, shard: usize) {
    let mut tries = JoinSet::new();
    let mut tick = tokio::time::interval(PROBE_INTERVAL);
    loop {
        tokio::select! {
            _ = tick.tick() => {
                let connection = connection.clone();
                tries.spawn(async move { connection.write_probe(shard, PROBE_TIMEOUT).await });
            }
            Some(done) = tries.join_next() => if matches!(done, Ok(Ok(()))) { return },
        }
    }
}

/// The effect of a graceful stop of the leader.
#[derive(Clone, Copy, Debug)]
pub struct Handover {
    /// The duration of the slowest write, in milliseconds.
    pub longest_ms: f64,
    /// The number of writes that failed and were retried.
    pub failed: u64,
}

/// Stops the leader with SIGTERM while every probe key is written in a loop through the two other members.
pub async fn handover(cluster: &dyn Cluster) -> Result<Handover> {
    let leader = cluster.leader().await?;
    let others = [cluster.connect((leader + 1) % MEMBERS).await?, cluster.connect((leader + 2) % MEMBERS).await?];
    let over = Arc::new(AtomicBool::new(false));
    let counts = Arc::new(AtomicBool::new(false));
    let mut shards = JoinSet::new();
    for shard in 0..SHARDS {
        shards.spawn(write_continuously(others[shard % 2].clone(), shard, counts.clone(), over.clone()));
    }
    // plays the load before
    tokio::time::sleep(HANDOVER_MARGIN).await;
    counts.store(true, Ordering::SeqCst);
    cluster.stop(leader).await?;
    // plays the load after
    tokio::time::sleep(HANDOVER_MARGIN).await;
    over.store(true, Ordering::SeqCst);
    let mut all = Handover { longest_ms: 0.0, failed: 0 };
    while let Some(shard) = shards.join_next().await {
        let shard = shard.context("a probe writer panicked")?;
        all = Handover { longest_ms: all.longest_ms.max(shard.longest_ms), failed: all.failed + shard.failed };
    }
    cluster.restart(leader).await?;
    Ok(all)
}

async fn write_continuously(
    connection: Arc<dyn Connection>,
    shard: usize,
    counts: Arc<AtomicBool>,
    over: Arc<AtomicBool>,
) -> Handover {
    let mut seen = Handover { longest_ms: 0.0, failed: 0 };
    let mut started = Instant::now();
    while !over.load(Ordering::SeqCst) {
        match connection.write_probe(shard, FAILOVER_MAX).await {
            Ok(()) if counts.load(Ordering::SeqCst) => {
                seen.longest_ms = seen.longest_ms.max(started.elapsed().as_secs_f64() * 1_000.0);
                started = Instant::now();
            }
            Ok(()) => started = Instant::now(),
            Err(_) => {
                seen.failed += 1;
                // plays a client that does not retry at once
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    }
    seen
}

/// Returns the largest resident memory of any member, in MiB.
pub fn rss_mib(cluster: &dyn Cluster) -> Result<f64> {
    let sizes: Result<Vec<f64>> = cluster.processes()?.into_iter().map(machine::rss_mib).collect();
    Ok(sizes?.into_iter().fold(0.0, f64::max))
}

/// Returns the largest CPU usage of any member over `length`, in percent of a core.
pub async fn cpu_percent(cluster: &dyn Cluster, length: Duration) -> Result<f64> {
    let processes = cluster.processes()?;
    let used = || processes.iter().map(|pid| machine::cpu(*pid)).collect::<Result<Vec<Duration>>>();
    let (started, before) = (Instant::now(), used()?);
    // plays an idle period
    tokio::time::sleep(length).await;
    let (took, after) = (started.elapsed(), used()?);
    let shares = before.iter().zip(after).map(|(before, after)| (after - *before).as_secs_f64() / took.as_secs_f64());
    Ok(shares.fold(0.0, f64::max) * 100.0)
}
