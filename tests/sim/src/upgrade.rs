//! A rolling upgrade from the previous machine version, the way back, and the upgrade again, under the clients of the chaos
//! scenario. Nothing else fails, so no write through a running member may take long.

use std::time::Duration;

use anyhow::{Result, ensure};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_sidecar::SidecarState;

use crate::cluster::Release::{Older, Previous};
use crate::cluster::{Cluster, HostRun, StorageMode};
use crate::world::HOSTS;
use crate::{application, chaos};

/// The limit on simulated time.
const SIMULATED_TIME_MAX: Duration = Duration::from_secs(300);
/// How many writes must be acknowledged on each host after each step.
const WRITES_MIN: usize = 10;
/// The longest time that a write may take, with its retries.
const WRITE_MS_MAX: u64 = 1_000;
/// The timed writes go to so many maps in turn, and so to every partition.
const MAPS: u32 = 12;
const INTERVAL: Duration = Duration::from_millis(20);

/// Runs the scenario. Returns its trace and the duration of the slowest write, in milliseconds.
pub fn run(seed: u64) -> Result<(String, u64)> {
    let mut cluster = Cluster::start(seed, SIMULATED_TIME_MAX, StorageMode::OnDisk, applications);
    cluster.sim_hosts().for_each(|sim_host| sim_host.install(Previous));
    let history = cluster.history.clone();
    wait_for_writes(&mut cluster)?;
    // In the first pass the last member is capped, which keeps the way back open.
    for releases in [[Older, Older, Previous], [Previous; 3], [Older; 3]] {
        for (host, release) in HOSTS.into_iter().zip(releases) {
            history.note(host, &format!("REPLACED by {release:?}"));
            let runs = cluster.sim_host(host).run_count();
            cluster.sim_host(host).install(release);
            cluster.stop(host);
            while cluster.sim_host(host).run_count() == runs || !cluster.sim_host(host).is_ready() {
                ensure!(cluster.sim.elapsed() < SIMULATED_TIME_MAX, "{host} did not become ready with {release:?}");
                cluster.advance(INTERVAL)?;
            }
            wait_for_writes(&mut cluster)?;
        }
    }
    chaos::finish(seed, &mut cluster, Older)?;
    let slowest_ms = history.observations().slowest_write_ms;
    ensure!(slowest_ms > 0, "no write was timed");
    ensure!(slowest_ms <= WRITE_MS_MAX, "a write through a running member took {slowest_ms} ms");
    let trace = history.clients.observations().trace.clone();
    Ok((trace, slowest_ms))
}

fn wait_for_writes(cluster: &mut Cluster<'_>) -> Result<()> {
    let clients = cluster.history.clients.clone();
    let before = clients.observations().acknowledged_writes.clone();
    cluster.wait_for("writes on every host", || clients.have_acknowledged_writes(&HOSTS, WRITES_MIN, &before))
}

fn applications(host_run: HostRun) {
    tokio::spawn(time_writes(host_run.clone()));
    chaos::applications(host_run);
}

/// Times one write after the other, from when the sidecar is ready until it or the other clients stop.
async fn time_writes(HostRun { host, node, history, .. }: HostRun) {
    while node.ready().is_err() {
        tokio::time::sleep(INTERVAL).await;
    }
    let (mut maps, state) = (MapsClient::new(application::channel()), node.sidecar().state());
    let (mut written, mut started_ms) = (0, history.now_ms());
    while !history.clients.observations().is_stopping {
        let request =
            v1::PutRequest { map: format!("timed-{}", written % MAPS), key: host.into(), ..Default::default() };
        let result = maps.put(request).await;
        if matches!(*state.borrow(), SidecarState::Draining) {
            return;
        }
        {
            let mut seen = history.observations();
            seen.slowest_write_ms = seen.slowest_write_ms.max(history.now_ms() - started_ms);
        }
        tokio::time::sleep(INTERVAL).await;
        if result.is_ok() {
            (written, started_ms) = (written + 1, history.now_ms());
        }
    }
}
