//! One tenant's locks and sessions while another tenant writes as fast as it can.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use coterie_bench::load::{LoadShare, Rng, Samples, Slot, Values, Window, Workload};
use coterie_client::{Client, Map};
use coterie_core::limits::PARTITION_GROUPS_MAX;
use tokio::task::JoinSet;

use crate::cluster::{Rules, SharedCluster};

const P99_MS_MAX: f64 = 50.0;
const WARM_UP: Duration = Duration::from_secs(1);
/// Longer than a session's timeout.
const LENGTH: Duration = Duration::from_secs(12);
/// Lock cycles start on a schedule. A closed loop would count a stall of any length as one slow cycle.
const CYCLE_INTERVAL: Duration = Duration::from_millis(20);
/// The number of lock names that the cycles use in turn.
const LOCKS: u32 = 50;
const WRITER: usize = 0;
/// The tenants that use locks. The remaining ones are idle.
const LOCKERS: [usize; 3] = [1, 2, 3];

/// The writer's load. Each slot overwrites its own key.
#[derive(Clone, Copy)]
struct Flood {
    label: &'static str,
    value_bytes: usize,
    in_flight: usize,
}

/// Each load fills the window of an operation stream, in operations or in bytes.
const FLOODS: [Flood; 4] = [
    Flood { label: "nothing", value_bytes: 0, in_flight: 0 },
    Flood { label: "256 bytes, 1,024 in flight", value_bytes: 256, in_flight: 1_024 },
    Flood { label: "16 KiB, 256 in flight", value_bytes: 16 << 10, in_flight: 256 },
    Flood { label: "1 MiB, 8 in flight", value_bytes: 1 << 20, in_flight: 8 },
];

/// Prints the table, and returns the missed targets.
pub(crate) async fn measure(sidecar: &Path) -> Result<Vec<String>> {
    let cluster = SharedCluster::start(sidecar, PARTITION_GROUPS_MAX, Rules::Enforced).await?;
    let writer = cluster.start_pod(WRITER).await?;
    let mut lockers = Vec::new();
    for tenant in LOCKERS {
        lockers.push(Client::connect(&cluster.start_pod(tenant).await?)?);
    }

    println!("| one tenant writes | per second | MiB/s | others' lock cycle, p50 ms | p99 ms | sessions lost |");
    println!("|---|---|---|---|---|---|");
    let mut misses = Vec::new();
    for flood in FLOODS {
        misses.extend(measure_row(flood, writer.clone(), &lockers).await?);
    }
    Ok(misses)
}

async fn measure_row(flood: Flood, writer: String, lockers: &[Client]) -> Result<Option<String>> {
    // A lock lasts only as long as its session.
    let mut held = Vec::new();
    for locker in lockers {
        held.push(locker.lock(format!("held-{}", flood.value_bytes)).acquire().await?);
    }

    let window = Window::after(WARM_UP, LENGTH);
    let writes = tokio::task::spawn_blocking(move || flood.run(&writer, window));
    let cycles: JoinSet<_> = lockers.iter().map(|locker| cycle_locks(locker.clone(), window)).collect();
    let cycles = cycles.join_all().await;
    let writes = writes.await??;
    ensure!(writes.count() >= flood.in_flight, "the writer made no progress: {:?}", writes.failure);

    // The tenant that fares worst counts.
    let (mut p50_ms, mut p99_ms) = (0_f64, 0_f64);
    for samples in cycles {
        let [p50_us, p99_us] = samples.context("a lock cycle failed")?.percentiles_us([50.0, 99.0]);
        (p50_ms, p99_ms) = (p50_ms.max(p50_us / 1e3), p99_ms.max(p99_us / 1e3));
    }
    let lost = held.iter().filter(|lock| !lock.is_held()).count();

    let Flood { label, value_bytes, .. } = flood;
    let rate = writes.count() as f64 / LENGTH.as_secs_f64();
    let mib = rate * value_bytes as f64 / f64::from(1 << 20);
    println!("| {label} | {rate:.0} | {mib:.0} | {p50_ms:.1} | {p99_ms:.1} | {lost} |");
    let is_met = lost == 0 && p99_ms < P99_MS_MAX;
    Ok((!is_met).then(|| format!("beside writes of {label}, a session is lost or the p99 is {P99_MS_MAX} ms or more")))
}

/// Returns the time from when each cycle was due until its release.
async fn cycle_locks(client: Client, window: Window) -> Result<Samples> {
    let mut schedule = tokio::time::interval(CYCLE_INTERVAL);
    let mut cycles = JoinSet::new();
    for number in (0..LOCKS).cycle() {
        let due: Instant = schedule.tick().await.into_std();
        if window.is_over(due) {
            break;
        }

        let lock = client.lock(format!("lock-{number}"));
        cycles.spawn(async move {
            lock.acquire().await?.release().await?;
            let nanos = u64::try_from(due.elapsed().as_nanos())?;
            anyhow::Ok((due >= window.begin()).then_some(nanos))
        });
    }

    let nanos = cycles.join_all().await.into_iter().filter_map(Result::transpose);
    Ok(Samples::from_nanos(nanos.collect::<Result<_>>()?))
}

impl Flood {
    /// Writes on a runtime of its own, like another tenant's application.
    #[tokio::main(flavor = "current_thread")]
    async fn run(self, endpoint: &str, window: Window) -> Result<Samples> {
        let (map, value) = (Client::connect(endpoint)?.map("flood"), Bytes::from(vec![7; self.value_bytes]));
        let slots = 0..self.in_flight;
        let puts = slots.clone().map(|slot| Put { map: map.clone(), key: slot.to_string(), value: value.clone() });
        let load = LoadShare { work: Workload::Write, slots, index: 0, window, seed: 0, values: Values::new(0) };
        load.run(puts.collect()).await
    }
}

struct Put {
    map: Map,
    key: String,
    value: Bytes,
}

impl Slot for Put {
    async fn operate(&mut self, _: Workload, _: &Values, _: &mut Rng) -> Result<()> {
        self.map.put(&self.key, self.value.clone()).await?;
        Ok(())
    }
}
