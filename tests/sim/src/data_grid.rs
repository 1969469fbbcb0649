//! A network partition under the profile `data-grid` (S125). One member is cut off, both forks continue, and one fork
//! survives the healing. With an even seed that member's host crashes instead, and with every second even seed it also
//! loses its volume. A crash must lose no acknowledged write. With every fourth odd seed the majority restarts as the
//! network heals, so the minority's fork survives.
//!
//! All hosts compete for one lock throughout. No two promises of it may overlap, and its tokens must rise.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use coterie_core::PartitionId;
use coterie_proto::v1;
use coterie_proto::v1::locks_client::LocksClient;
use coterie_proto::v1::maps_client::MapsClient;

use crate::application::channel;
use crate::cluster::{Cluster, CrashLoss, HostRun, StorageMode};
use crate::history::{History, LockPromise};
use crate::world::HOSTS;

/// The limit on simulated time.
const SIMULATED_TIME_MAX: Duration = Duration::from_secs(240);
/// How many keys each host writes before the fault.
const KEYS_BEFORE_FAULT: usize = 20;
/// The time after healing within which all members must converge.
const HEAL_TIME_MAX: Duration = Duration::from_secs(5);
/// The same limit after the loss of a volume.
const REJOIN_TIME_MAX: Duration = Duration::from_secs(20);
const INTERVAL: Duration = Duration::from_millis(50);
/// The pause between two writes of a host. All keys must fit in one page.
const WRITE_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a holder renews the lock before it releases it.
const RENEWALS: usize = 20;
const MAP: &str = "grid";
const LOCK: &str = "grid";

/// Runs the scenario and returns its trace. An error starts with the trace and reports a violation or a lack of
/// progress.
pub fn run(seed: u64) -> Result<String> {
    let mut cluster = Cluster::start(seed, SIMULATED_TIME_MAX, StorageMode::DataGrid, start);
    let ran = isolate_one_member(seed, &mut cluster);
    let ran = check_one_holder(&cluster.history.observations().data_grid.promises).and(ran);
    let trace = cluster.history.clients.observations().trace.clone();
    ran.map(|()| trace.clone()).context(trace)
}

fn check_one_holder(promises: &[LockPromise]) -> Result<()> {
    for (index, later) in promises.iter().enumerate() {
        for earlier in promises[..index].iter().filter(|it| (it.host, it.token) != (later.host, later.token)) {
            ensure!(earlier.until_ms <= later.from_ms, "the lock was promised to two hosts: {earlier:?}, {later:?}");
            ensure!(earlier.token < later.token, "the lock moved, and its tokens do not rise: {earlier:?}, {later:?}");
        }
    }
    Ok(())
}

/// Waits until one of these hosts is promised the lock.
fn wait_for_holder(cluster: &mut Cluster, hosts: &[&str]) -> Result<()> {
    let history = cluster.history.clone();
    let known = history.observations().data_grid.promises.len();
    cluster.wait_for(&format!("one of {hosts:?} to hold the lock"), || {
        history.observations().data_grid.promises[known..].iter().any(|promise| hosts.contains(&promise.host))
    })
}

fn isolate_one_member(seed: u64, cluster: &mut Cluster) -> Result<()> {
    let history = cluster.history.clone();
    let writes = |least: usize| HOSTS.iter().all(|host| history.observations().data_grid.count(host) >= least);
    cluster.wait_for("keys from all hosts", || {
        writes(KEYS_BEFORE_FAULT) && history.observations().data_grid.has_one_leader()
    })?;

    let index = usize::try_from(seed % 3)?;
    let (isolated, others) = (HOSTS[index], [HOSTS[(index + 1) % 3], HOSTS[(index + 2) % 3]]);
    let loss = match seed % 4 {
        0 => Some(CrashLoss::Volume),
        2 => Some(CrashLoss::Unflushed),
        _ => None,
    };
    let loses_majority = seed % 8 == 7;
    wait_for_holder(cluster, &[isolated])?;
    match loss {
        Some(loss) => cluster.crash(isolated, loss),
        None => others.iter().for_each(|other| cluster.sim.partition(isolated, *other)),
    }
    history.note(isolated, "ISOLATED");
    let before: BTreeSet<String> = history.observations().data_grid.written.values().flatten().cloned().collect();
    let count_before = HOSTS.map(|host| (host, history.observations().data_grid.count(host)));
    cluster.advance(Duration::from_secs(6 + seed % 5))?;
    for (host, count_before) in count_before.into_iter().filter(|(host, _)| loss.is_none() || *host != isolated) {
        ensure!(
            history.observations().data_grid.count(host) > count_before,
            "{host} could write nothing while {isolated} was isolated"
        );
    }
    wait_for_holder(cluster, &others)?;
    if loses_majority {
        for other in others {
            cluster.crash(other, CrashLoss::Unflushed);
            cluster.restart(other);
        }
    }
    history.observations().data_grid.leaders.clear();
    match loss {
        Some(_) => cluster.restart(isolated),
        None => others.iter().for_each(|other| cluster.sim.repair(isolated, *other)),
    }
    history.note(isolated, "RECONNECTED");
    let most = if loss == Some(CrashLoss::Volume) { REJOIN_TIME_MAX } else { HEAL_TIME_MAX };
    cluster.advance_until(most, |seen| seen.data_grid.has_one_leader())?;
    ensure!(
        history.observations().data_grid.has_one_leader(),
        "no common state {most:?} after: {:?}",
        history.observations().data_grid.leaders
    );
    let healed = HOSTS.map(|host| history.observations().data_grid.count(host));
    let continues =
        || HOSTS.iter().zip(healed).all(|(host, healed)| history.observations().data_grid.count(host) > healed);
    cluster.wait_for("further keys from all hosts", continues)?;
    wait_for_holder(cluster, &[isolated])?;

    history.observations().data_grid.is_over = true;
    cluster.wait_for("the key listings", || history.observations().data_grid.found.len() == HOSTS.len())?;
    let seen = history.observations();
    let is_kept = |key: &&String| seen.data_grid.found[HOSTS[0]].contains(*key);
    let is_lost = !seen.data_grid.written.values().flatten().all(|key| is_kept(&key));
    ensure!(
        !is_lost || loses_majority || seen.data_grid.losses > 0,
        "what {isolated} wrote in isolation is gone, and no data loss is counted"
    );
    let majority_keys = others.iter().filter(|_| !loses_majority).flat_map(|host| &seen.data_grid.written[host]);
    for host in HOSTS {
        let found = &seen.data_grid.found[host];
        let lost: Vec<_> = before.iter().chain(majority_keys.clone()).filter(|key| !found.contains(*key)).collect();
        ensure!(
            lost.is_empty(),
            "{host} lacks what was acknowledged before {isolated} was isolated, or by the others: {lost:?}"
        );
        ensure!(*found == seen.data_grid.found[HOSTS[0]], "{host} has other keys than {}", HOSTS[0]);
    }
    Ok(())
}

fn start(host_run: HostRun) {
    tokio::spawn(write(host_run.host, host_run.number, host_run.history.clone()));
    tokio::spawn(compete(host_run.host, host_run.history.clone()));
    tokio::spawn(observe(host_run));
}

fn timed<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(REQUEST_TIMEOUT);
    request
}

/// Acquires, renews and releases the lock again and again, and records its promises.
async fn compete(host: &'static str, history: History) {
    let mut locks = LocksClient::new(channel());
    let record = |token, sent_ms: u64, ttl_ms: u64| {
        let promise = LockPromise { host, token, from_ms: history.now_ms(), until_ms: sent_ms + ttl_ms };
        if promise.from_ms < promise.until_ms {
            history.observations().data_grid.promises.push(promise);
        }
    };
    loop {
        tokio::time::sleep(INTERVAL).await;
        let sent_ms = history.now_ms();
        let request = v1::AcquireRequest { lock: LOCK.into(), ..Default::default() };
        let Ok(granted) = locks.acquire(timed(request)).await else { continue };
        let v1::AcquireResponse { token, ttl_ms, .. } = granted.into_inner();
        history.note(host, &format!("holds the lock with token {token}"));
        record(token, sent_ms, ttl_ms);

        for _ in 0..RENEWALS {
            tokio::time::sleep(INTERVAL).await;
            let sent_ms = history.now_ms();
            let request = v1::RenewLockRequest { lock: LOCK.into(), token, ..Default::default() };
            if let Ok(renewed) = locks.renew(timed(request)).await {
                record(token, sent_ms, renewed.into_inner().ttl_ms);
            }
        }

        let now_ms = history.now_ms();
        for promise in history.observations().data_grid.promises.iter_mut().filter(|it| it.host == host) {
            promise.until_ms = promise.until_ms.min(now_ms);
        }
        let request = v1::ReleaseLockRequest { lock: LOCK.into(), token, ..Default::default() };
        if let Err(status) = locks.release(timed(request)).await {
            history.note(host, &format!("release {token}: {}", status.message()));
        }
        // The other hosts get their turns.
        tokio::time::sleep(INTERVAL * 2 * RENEWALS as u32).await;
    }
}

async fn write(host: &'static str, run_number: u32, history: History) {
    let mut maps = MapsClient::new(channel());
    for number in 0.. {
        if history.observations().data_grid.is_over {
            return;
        }
        let key = format!("{host}-{run_number}-{number}");
        let request = v1::PutRequest { map: MAP.into(), key: key.clone(), ..Default::default() };
        match maps.put(timed(request)).await {
            Ok(_) => _ = history.observations().data_grid.written.entry(host).or_default().insert(key),
            Err(status) => history.note(host, &format!("put {key}: {}", status.message())),
        }
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}

async fn observe(host_run: HostRun) {
    let HostRun { host, node, history, .. } = host_run;
    let mut maps = MapsClient::new(channel());
    loop {
        tokio::time::sleep(INTERVAL).await;
        let leader = node.router().cluster_view().leader(&PartitionId::system()).map(|leading| leading.member.0);
        history.observations().data_grid.leaders.insert(host, leader.unwrap_or_default());
        if !history.observations().data_grid.is_over {
            continue;
        }
        let request = v1::ListEntriesRequest { map: MAP.into(), limit: 1_000, ..Default::default() };
        if let Ok(page) = maps.list(request).await {
            let page = page.into_inner();
            assert!(!page.more, "all keys are in one page");
            let keys = page.entries.into_iter().map(|entry| entry.key).collect();
            let view = node.router().cluster_view().view().expect("the cluster view is known");
            let recorded = view.registry.partitions().filter_map(|(_, _, partition)| partition.configuration.as_ref());
            let losses = recorded.map(|configuration| configuration.losses).sum();
            let data_grid = &mut history.observations().data_grid;
            data_grid.losses = data_grid.losses.max(losses);
            data_grid.found.insert(host, keys);
            return;
        }
    }
}
