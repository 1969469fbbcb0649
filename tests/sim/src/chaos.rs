//! The chaos scenario has two phases. In the first, anything may fail and every safety guarantee must hold. In the
//! second, all faults are healed: the cluster must serve, the replicas must agree, and a final read of every key must
//! find all acknowledged writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use coterie_mutants::points::{self, Point};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_workloads::checkers::linearizability::Operation;
use coterie_workloads::context::ClientContext;
use coterie_workloads::progress::Activity;
use coterie_workloads::rng::SeededRng;
use coterie_workloads::totals::Totals;
use coterie_workloads::{locks, removals, sequences, shards};

use crate::cluster::{self, Cluster, CrashLoss, FlushMode, HostRun, Release, StorageMode};
use crate::faults::{FaultKind, Faults};
use crate::history::SnapshotOrigin;
use crate::invariants::states::StateDigest;
use crate::world::{CLIENT_HOSTS, HOSTS, QUIET_HOST};
use crate::{application, inspector, tenants, world};

/// The duration of the fault phase.
const FAULT_PHASE: Duration = Duration::from_secs(15);
/// The limit on simulated time.
const SIMULATED_TIME_MAX: Duration = Duration::from_secs(300);
/// How many writes must be acknowledged on each host, both before the faults and after healing.
const WRITES_MIN: usize = 10;

/// The sidecars of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sidecars {
    /// Three members.
    Members,
    /// Also three client sidecars with faults of their own. Applications remove each other's claims by force.
    WithClients,
    /// Also three client sidecars with faults of their own, whose rights are withdrawn and restored.
    WithTenants,
}

/// The result of a run that passed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Everything that happened, one event a line.
    pub trace: String,
    /// The operations on registers.
    pub operations: Vec<Operation>,
    /// Counts of what the clients observed.
    pub totals: Totals,
    /// Grants of shards that were promised to their owners.
    pub shard_grants: usize,
    /// Deliveries of tasks in sequences.
    pub ordered_deliveries: usize,
    /// Leader changes, summed over all partitions.
    pub changes: usize,
    /// Snapshots published on volumes, by origin.
    pub snapshots: BTreeMap<SnapshotOrigin, u32>,
    /// Disk writes that failed for lack of space.
    pub failed_writes: u32,
    /// How often each kind of fault was injected.
    pub faults: BTreeMap<FaultKind, u32>,
    /// How often each rare branch was taken.
    pub points: BTreeMap<Point, u32>,
}

/// A run that failed.
#[derive(Debug)]
pub struct Failure {
    /// Everything that happened up to the failure, one event a line.
    pub trace: String,
    /// The operations on registers up to the failure.
    pub operations: Vec<Operation>,
    /// The violated guarantee, or the lack of progress.
    pub cause: anyhow::Error,
}

/// Runs the simulation of this seed.
pub fn run(seed: u64, storage: StorageMode, sidecars: Sidecars, flush: FlushMode) -> Result<Report, Failure> {
    let applications = match sidecars {
        Sidecars::Members => applications,
        Sidecars::WithClients => applications_with_removals,
        Sidecars::WithTenants => applications_with_rules,
    };
    let mut cluster = Cluster::start(seed, SIMULATED_TIME_MAX, storage, applications);
    let ran = simulate(seed, &mut cluster, sidecars, flush);
    ran.map_err(|cause| {
        let seen = cluster.history.clients.observations();
        // Put the first recorded violation in front: it is the likely cause.
        let cause = match seen.violations.first() {
            Some(violation) if cause.to_string() != *violation => cause.context(violation.clone()),
            Some(_) | None => cause,
        };
        Failure { trace: seen.trace.clone(), operations: seen.known_operations(), cause }
    })
}

fn simulate(seed: u64, cluster: &mut Cluster<'_>, sidecars: Sidecars, flush: FlushMode) -> Result<Report> {
    let (history, clients) = (cluster.history.clone(), cluster.history.clients.clone());
    let mut faults = Faults::from_seed(seed, cluster.storage);
    faults.upgrade.begin(cluster);
    let last_release = if faults.upgrade.happens { Release::Newer } else { Release::Older };
    match sidecars {
        Sidecars::Members => {}
        Sidecars::WithClients => cluster.add_clients(seed, last_release, applications_with_removals),
        Sidecars::WithTenants => {
            tenants::grant_all(cluster);
            cluster.wait_for("the first rules on every member", || history.observations().rights.is_settled())?;
            cluster.add_clients(seed, last_release, applications_with_rules);
        }
    }

    let busy = busy_hosts(cluster);
    cluster.wait_for("the first writes", || clients.have_acknowledged_writes(&busy, WRITES_MIN, &BTreeMap::new()))?;
    if flush == FlushMode::Removed {
        cluster.remove_flush();
    }
    points::begin(SeededRng::new(seed, "points").next_u64());
    faults.inject_for(cluster, FAULT_PHASE)?;
    points::end();
    faults.end(cluster)?;
    history.note("all", "HEALED");
    if sidecars == Sidecars::WithTenants {
        tenants::grant_all(cluster);
    }

    let before = clients.observations().acknowledged_writes.clone();
    faults.shut_down_replica_if_due(cluster)?;
    if let Some(dead) = faults.dead(cluster) {
        // The process keeps running until a request reaches the dead replica. The other hosts must do without it.
        let others: Vec<_> = busy.iter().copied().filter(|host| *host != dead.host).collect();
        cluster.wait_for("a new leader after a dead replica", || history.has_new_leader(dead))?;
        cluster.wait_for("writes without a dead replica", || {
            clients.have_acknowledged_writes(&others, WRITES_MIN, &before)
        })?;
        cluster.crash(dead.host, CrashLoss::Unflushed);
        cluster.restart(dead.host);
    }
    faults.upgrade.end(cluster)?;
    // Earlier writes prove nothing about the processes that the upgrade has just started.
    let before = clients.observations().acknowledged_writes.clone();
    cluster.wait_for("writes after healing", || clients.have_acknowledged_writes(&busy, WRITES_MIN, &before))?;
    if sidecars != Sidecars::Members {
        wait_for_progress(cluster, sidecars)?;
    }
    cluster.wait_for("the last rules on every member", || history.observations().rights.is_settled())?;
    cluster.wait_for("the former voters", || history.observations().members.is_reached())?;
    let configured = finish(seed, cluster, last_release)?;

    let (seen, observed) = (history.observations(), clients.observations());
    Ok(Report {
        trace: observed.trace.clone(),
        totals: Totals::from_observations(&observed),
        operations: observed.known_operations(),
        shard_grants: observed.shards.promises.len(),
        ordered_deliveries: observed.sequences.tokens().count(),
        changes: seen.raft_leaders.len().saturating_sub(configured.len()),
        snapshots: seen.snapshots.clone(),
        failed_writes: seen.failed_writes.values().sum(),
        faults: faults.injected,
        points: Point::ALL
            .into_iter()
            .map(|point| (point, points::taken(point)))
            .filter(|(_, count)| *count > 0)
            .collect(),
    })
}

/// Returns the hosts that run all workloads.
fn busy_hosts(cluster: &Cluster<'_>) -> Vec<&'static str> {
    cluster.hosts().filter(|host| *host != QUIET_HOST).collect()
}

/// Waits until each activity has taken place anew on every host that has its workload.
fn wait_for_progress(cluster: &mut Cluster<'_>, sidecars: Sidecars) -> Result<()> {
    let clients = cluster.history.clients.clone();
    clients.observations().progress.clear();

    let busy = busy_hosts(cluster).into_iter().flat_map(|host| Activity::ALL.map(|activity| (host, activity)));
    let all = busy.chain([(QUIET_HOST, Activity::RemovalNoticed)]);
    let has_removals = sidecars == Sidecars::WithClients;
    for (host, activity) in all.filter(|(_, activity)| has_removals || *activity != Activity::RemovalNoticed) {
        cluster.wait_for(&format!("{activity:?} on {host}"), || clients.has_progressed(host, activity))?;
    }
    Ok(())
}

/// Waits until every partition has the machine version of `release`, stops the clients, and checks the replicas and the
/// clients' history. Returns the names of the partitions.
pub(crate) fn finish(seed: u64, cluster: &mut Cluster<'_>, release: Release) -> Result<Vec<String>> {
    let (history, clients) = (cluster.history.clone(), cluster.history.clients.clone());
    let mut configured: Vec<String> =
        cluster::partitions(seed, cluster.storage)?.iter().map(ToString::to_string).collect();
    configured.extend(history.observations().rights.has_rules().then(|| format!("{}/1", cluster::NEIGHBOUR)));
    cluster.wait_for("the newest machine version in every partition", || {
        history.observations().versions.common(&configured, &HOSTS) == Some(release.versions().machine)
    })?;
    clients.stop_clients();
    let busy = busy_hosts(cluster);
    for (what, holds) in coterie_workloads::history::END_CONDITIONS {
        cluster.wait_for(what, || holds(&clients.observations(), &busy))?;
    }

    // A violation may keep them from settling, and says more than the timeout.
    let settled = cluster.wait_for("every sequence to drain", || clients.observations().are_sequences_drained());
    let settled = settled
        .and_then(|()| cluster.wait_for("shards to settle", || clients.observations().shards.have_settled(&busy)));
    settled.or_else(|timeout| coterie_workloads::check(&clients.observations()).and(Err(timeout)))?;

    let agree = || check_replicas_agree(&configured, &history.observations().digests);
    cluster.wait_for("replicas that agree", || agree().is_ok()).map_err(|error| match agree() {
        Err(cause) => error.context(cause),
        Ok(()) => error,
    })?;
    coterie_workloads::check(&clients.observations())?;
    Ok(configured)
}

/// Returns the context of a host's clients.
pub(crate) fn client_context(host_run: &HostRun) -> ClientContext {
    ClientContext {
        member: host_run.host.to_owned(),
        run: host_run.number,
        seed: host_run.seed,
        clock: Arc::new(world::ObserversClock(host_run.skew.clone())),
        connect: Arc::new(application::channel),
        history: host_run.history.clients.clone(),
    }
}

/// Starts the clients and the inspector of a host.
pub(crate) fn applications(host_run: HostRun) {
    let side = client_context(&host_run);
    let is_asynchronous = cluster::is_asynchronous(host_run.seed, host_run.storage);
    tokio::spawn(async move {
        if is_asynchronous {
            for map in coterie_workloads::MAPS {
                create_map(map).await;
            }
        }
        coterie_workloads::start(&side);
        shards::start(&side);
        sequences::start(&side);
    });
    tokio::spawn(inspector::inspect(host_run));
}

/// Like [`applications`], with forced removals. The quiet host has only those.
fn applications_with_removals(host_run: HostRun) {
    removals::start(&client_context(&host_run));
    if host_run.host != QUIET_HOST {
        applications(host_run);
    }
}

/// Like [`applications`], with the tasks of [`tenants`]. The quiet host has only those.
fn applications_with_rules(host_run: HostRun) {
    tenants::start(&host_run);
    if host_run.host == QUIET_HOST {
        return;
    }

    // No member competes for this lock, so about every second withdrawal hits its holder.
    if CLIENT_HOSTS.contains(&host_run.host) {
        locks::start_keeper(&client_context(&host_run), "tenant-keeper", "kept-by-tenants");
    }
    applications(host_run);
}

/// Creates a map with synchronous replication, so that no acknowledged write may be lost.
async fn create_map(map: &str) {
    let replication = v1::Replication { backups: None, mode: v1::ReplicationMode::Synchronous.into() };
    let request =
        v1::CreateMapRequest { map: map.to_owned(), replication: Some(replication), ..v1::CreateMapRequest::default() };
    while MapsClient::new(application::channel()).create(request.clone()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Checks that every configured partition has a replica on each host, that its replicas hold the same bytes at the same
/// revision, and that no other partition exists.
fn check_replicas_agree(
    configured: &[String],
    digests: &BTreeMap<(&'static str, String), StateDigest>,
) -> Result<(), String> {
    for partition in configured {
        let mut held = Vec::new();
        for host in HOSTS {
            let digest = digests.get(&(host, partition.clone()));
            held.push(digest.ok_or_else(|| format!("{partition} has no replica on {host}"))?);
        }
        if let Some(at) = held.windows(2).position(|two| two[0] != two[1]) {
            return Err(format!("{partition} differs on {} and {}", HOSTS[at], HOSTS[at + 1]));
        }
    }
    match digests.keys().find(|(_, partition)| !configured.contains(partition)) {
        Some((host, partition)) => Err(format!("{partition} must not be on {host}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_agree_only_if_every_configured_partition_is_on_every_host_with_the_same_bytes() {
        let configured = ["system/1", "raft/1"].map(str::to_owned);
        let digest = |revision| StateDigest { revision, state: 12 };
        let mut digests = BTreeMap::new();
        for host in HOSTS {
            digests.insert((host, "system/1".to_owned()), digest(7));
        }
        let nowhere = check_replicas_agree(&configured, &digests);
        assert_eq!(nowhere, Err("raft/1 has no replica on member-1".to_owned()), "no host has it");
        for host in HOSTS {
            digests.insert((host, "raft/1".to_owned()), digest(9));
        }
        assert_eq!(check_replicas_agree(&configured, &digests), Ok(()));
        digests.insert(("member-3", "raft/1".to_owned()), digest(8));
        assert_eq!(
            check_replicas_agree(&configured, &digests),
            Err("raft/1 differs on member-2 and member-3".to_owned())
        );
        digests.insert(("member-3", "raft/1".to_owned()), StateDigest { revision: 9, state: 13 });
        assert!(check_replicas_agree(&configured, &digests).is_err(), "same revision, other bytes");
        digests.remove(&("member-3", "raft/1".to_owned()));
        assert_eq!(check_replicas_agree(&configured, &digests), Err("raft/1 has no replica on member-3".to_owned()));
        assert!(check_replicas_agree(&configured[..1], &digests).is_err(), "one that is not configured");
    }
}
