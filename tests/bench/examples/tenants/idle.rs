//! What idle tenants cost a member.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use coterie_client::{Client, LockGuard};
use coterie_core::limits::PARTITION_GROUPS_MAX;

use crate::cluster::{Rules, SharedCluster};

const CORE_PERCENT_MAX: f64 = 5.0;
const SETTLE: Duration = Duration::from_secs(3);
const LENGTH: Duration = Duration::from_secs(10);

/// Prints the table, and returns the missed targets.
pub(crate) async fn measure(sidecar: &Path) -> Result<Vec<String>> {
    println!(
        "| idle tenants | busiest member, percent of a core | mean of the members | largest member, MiB |\n|---|---|---|---|"
    );
    let mut misses = Vec::new();
    misses.extend(measure_row(&SharedCluster::start(sidecar, 1, Rules::Enforced).await?, "1").await?);

    let cluster = SharedCluster::start(sidecar, PARTITION_GROUPS_MAX, Rules::Enforced).await?;
    misses.extend(measure_row(&cluster, &PARTITION_GROUPS_MAX.to_string()).await?);

    // The locks have one name, so each tenant gets its lock only if its names are its own.
    let mut locks = Vec::new();
    for tenant in 0..PARTITION_GROUPS_MAX {
        locks.extend(Client::connect(&cluster.start_pod(tenant).await?)?.lock("held").try_acquire().await?);
    }
    ensure!(locks.len() == PARTITION_GROUPS_MAX, "only {} tenants got their lock", locks.len());
    misses.extend(measure_row(&cluster, &format!("{PARTITION_GROUPS_MAX}, each with a pod that holds a lock")).await?);
    ensure!(locks.iter().all(LockGuard::is_held), "an idle tenant lost its lock");
    Ok(misses)
}

async fn measure_row(cluster: &SharedCluster, label: &str) -> Result<Option<String>> {
    // plays tenants that do nothing
    tokio::time::sleep(SETTLE).await;
    let (started, before) = (Instant::now(), cluster.cpu()?);
    // plays tenants that do nothing
    tokio::time::sleep(LENGTH).await;

    let used = cluster.cpu()?.into_iter().zip(before).map(|(after, before)| after - before);
    let percents: Vec<f64> = used.map(|used| 100.0 * used.div_duration_f64(started.elapsed())).collect();
    let busiest = percents.iter().copied().fold(0.0, f64::max);
    let mean = percents.iter().sum::<f64>() / percents.len() as f64;
    println!("| {label} | {busiest:.1} | {mean:.1} | {:.0} |", cluster.largest_member_mib()?);
    Ok((busiest >= CORE_PERCENT_MAX)
        .then(|| format!("idle tenants ({label}) take {CORE_PERCENT_MAX}% of a core or more")))
}
