//! A rolling upgrade from the first machine version, the way back, and the upgrade again, under the clients of the chaos
//! scenario. Nothing else fails, so writes must hardly pause.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::chaos;
use crate::cluster::Release::{First, Older};
use crate::cluster::{Cluster, StorageMode};
use crate::history::History;
use crate::world::HOSTS;

/// The limit on simulated time.
const SIMULATED_TIME_MAX: Duration = Duration::from_secs(300);
/// How many writes must be acknowledged on each host after each step.
const WRITES_MIN: usize = 10;
/// The longest time without an acknowledged write.
const PAUSE_MS_MAX: u64 = 1_000;

/// Runs the scenario. Returns its trace and the longest pause of writes, in milliseconds.
pub fn run(seed: u64) -> Result<(String, u64)> {
    let mut cluster = Cluster::start(seed, SIMULATED_TIME_MAX, StorageMode::OnDisk, chaos::applications);
    cluster.sim_hosts().for_each(|sim_host| sim_host.install(First));
    let history = cluster.history.clone();
    wait_for_writes(&mut cluster, || ())?;
    let pauses = WritePauses::start(&history);
    // In the first pass the last member is capped, which keeps the way back open.
    for releases in [[Older, Older, First], [First; 3], [Older; 3]] {
        for (host, release) in HOSTS.into_iter().zip(releases) {
            history.note(host, &format!("REPLACED by {release:?}"));
            let runs = cluster.sim_host(host).run_count();
            cluster.sim_host(host).install(release);
            cluster.stop(host);
            while cluster.sim_host(host).run_count() == runs || !cluster.sim_host(host).is_ready() {
                ensure!(cluster.sim.elapsed() < SIMULATED_TIME_MAX, "{host} did not become ready with {release:?}");
                cluster.advance(Duration::from_millis(1))?;
                pauses.observe();
            }
            wait_for_writes(&mut cluster, || pauses.observe())?;
        }
    }
    let longest_ms = pauses.longest_ms.get();
    ensure!(longest_ms <= PAUSE_MS_MAX, "no write was acknowledged for {longest_ms} ms");
    chaos::finish(seed, &mut cluster, Older)?;
    let trace = history.clients.observations().trace.clone();
    Ok((trace, longest_ms))
}

fn wait_for_writes(cluster: &mut Cluster<'_>, on_step: impl Fn()) -> Result<()> {
    let clients = cluster.history.clients.clone();
    let before = clients.observations().acknowledged_writes.clone();
    cluster.wait_for("writes on every host", || {
        on_step();
        clients.have_acknowledged_writes(&HOSTS, WRITES_MIN, &before)
    })
}

/// Measures the time between acknowledged writes, on any host.
struct WritePauses<'a> {
    history: &'a History,
    writes: Cell<usize>,
    last_write_ms: Cell<u64>,
    longest_ms: Cell<u64>,
}

impl<'a> WritePauses<'a> {
    fn start(history: &'a History) -> Self {
        Self { history, writes: Cell::new(0), last_write_ms: Cell::new(history.now_ms()), longest_ms: Cell::new(0) }
    }

    fn observe(&self) {
        let now_ms = self.history.now_ms();
        self.longest_ms.set(self.longest_ms.get().max(now_ms - self.last_write_ms.get()));
        let writes = self.history.clients.observations().acknowledged_writes.values().sum();
        if self.writes.replace(writes) != writes {
            self.last_write_ms.set(now_ms);
        }
    }
}
