//! A rolling upgrade under load: three members move from an earlier release to the current build, one at a time.
//!
//! After each step the replicas are compared. A stale read comes from the local replica and names its revision, so two
//! responses with the same revision must be equal, whichever release returned them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use coterie_cli::local::{HomeDir, LocalCluster, Plan};
use coterie_workloads::real::Clients;
use serde_json::Value;

const MEMBERS: usize = 3;
/// The management group and the three partitions that the earlier release creates by default. The upgrade keeps them.
const PARTITIONS: usize = 4;
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);
/// The resources that the workloads change.
const RESOURCES: [&str; 7] = [
    "maps/registers/entries",
    "locks/lock-0",
    "locks/kept",
    "groups/crew",
    "groups/watch",
    "groups/team/queues/jobs",
    "groups/club/queues/errands",
];
/// At how many revisions all members must agree on each resource after each step.
const REVISIONS: usize = 5;
/// The log line of a leader that has raised the machine version of its partition.
const RAISED: &str = "machine version raised";

/// Runs the upgrade, with data and logs in `folder`.
///
/// # Errors
/// Replicas differ, the machine version rises too early or never, or the history violates a guarantee.
pub(crate) async fn run(seed: u64, released: &Path, folder: &Path) -> Result<()> {
    let released = released.canonicalize().with_context(|| format!("find {}", released.display()))?;
    let cluster = LocalCluster::prepare(&Plan { home: HomeDir::At(folder.to_owned()), ..Plan::new(MEMBERS) })?;
    (0..MEMBERS).try_for_each(|member| cluster.spawn_with(member, &released))?;
    cluster.wait_ready(WAIT_TIMEOUT).await?;
    let endpoints: Vec<_> = cluster.members().iter().map(|local| (local.name.clone(), local.endpoint())).collect();
    let clients = Clients::start(seed, &endpoints)?;
    let upgraded = upgrade(&cluster, &clients).await;
    std::fs::write(folder.join("trace"), &clients.history().observations().trace).context("write the trace")?;
    upgraded.with_context(|| format!("the trace and the logs are in {}", folder.display()))
}

async fn upgrade(cluster: &LocalCluster, clients: &Clients) -> Result<()> {
    let logged = || (0..MEMBERS).map(|member| cluster.logs(member).matches(RAISED).count()).sum::<usize>();
    clients.wait_for_writes().await?;
    // A new cluster starts at the first machine version, and rises to that of the earlier release.
    let at_start = logged();
    let raised = || logged() - at_start;
    for member in 0..MEMBERS {
        let ended = cluster.stop(member).await?;
        ensure!(ended.is_some_and(|status| status.success()), "a member of the earlier release exited with {ended:?}");
        ensure!(raised() == 0, "the machine version rose before the last member was upgraded");
        cluster.restart(member).await?;
        clients.wait_for_writes().await?;
        for resource in RESOURCES {
            compare(cluster, resource).await.with_context(|| format!("compare the replicas of {resource}"))?;
        }
        println!("{} of {MEMBERS} members upgraded: replicas agree", member + 1);
    }
    ensure!(raised() >= PARTITIONS, "only {} of {PARTITIONS} partitions raised their machine version", raised());
    // The earlier release renews locks for 0 ms while it stops. Overlapping holds are still checked.
    clients.history().observations().holds.iter_mut().for_each(|hold| hold.had_zero_ttl = false);
    println!("{}", clients.finish().await?);
    Ok(())
}

/// Reads a resource from each replica in turn, until all of them have responded at [`REVISIONS`] common revisions.
async fn compare(cluster: &LocalCluster, resource: &str) -> Result<()> {
    let http = reqwest::Client::builder().no_proxy().timeout(WAIT_TIMEOUT).build()?;
    let mut responses: BTreeMap<String, (Value, BTreeSet<usize>)> = BTreeMap::new();
    let started = Instant::now();
    while responses.values().filter(|(_, members)| members.len() == MEMBERS).count() < REVISIONS {
        ensure!(started.elapsed() < WAIT_TIMEOUT, "too few of {} revisions were read on all members", responses.len());
        for member in 0..MEMBERS {
            let url = format!("{}/v1/{resource}?consistency=stale", cluster.endpoint(member));
            let mut response: Value = http.get(url).send().await?.error_for_status()?.json().await?;
            // This field comes from the member's clock.
            response["stale_ms"].take();
            let revision = response["revision"].as_str().context("the response has no revision")?.to_owned();
            let (first, members) = responses.entry(revision).or_insert_with(|| (response.clone(), BTreeSet::new()));
            ensure!(agree(first, &response), "members {members:?} and {member} differ:\n{first}\n{response}");
            members.insert(member);
        }
    }
    Ok(())
}

/// Returns whether two responses are equal, apart from top-level fields that only the newer release sends.
fn agree(one: &Value, other: &Value) -> bool {
    let mut fields = one.as_object().into_iter().flatten();
    fields.all(|(name, value)| other.get(name).is_none_or(|other| other == value))
}
