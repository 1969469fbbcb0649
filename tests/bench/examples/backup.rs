//! How a backup of one large partition delays its other requests, and how much memory it takes: `make bench-backup`.
//!
//! One writer puts a key in a loop. Each round takes a backup to the members' disk, and then only writes for as long.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use clap::Parser;
use coterie_bench::machine;
use coterie_cli::local::{LocalCluster, Plan, READY_TIMEOUT};
use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use tonic::transport::Channel;

const VALUE_KIB: usize = 16;
const FILLERS: usize = 16;

#[derive(Parser)]
struct Options {
    /// The size of the partition.
    #[arg(long, default_value_t = 500)]
    mib: usize,
    /// Rows of the table.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The sidecar binary.
    #[arg(long, default_value = "target/release/coterie-sidecar")]
    sidecar: PathBuf,
    /// The directory of `coterie`.
    #[arg(long, default_value = "target/release")]
    programs: PathBuf,
}

impl Options {
    async fn start_cluster(&self) -> Result<LocalCluster> {
        let cluster = LocalCluster::prepare(&Plan { sidecar: Some(self.sidecar.clone()), ..Plan::new(3) })?;
        (0..3).try_for_each(|index| cluster.spawn(index))?;
        cluster.wait_ready(READY_TIMEOUT).await?;
        Ok(cluster)
    }

    fn coterie(&self, cluster: &LocalCluster, action: &str) -> Command {
        let (mut command, access) = (Command::new(self.programs.join("coterie")), cluster.access(0));
        command.args([action, "--member", &access.member, "--identity"]).arg(access.identity).stdout(Stdio::null());
        command
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let options = Options::parse();
    let cluster = options.start_cluster().await?;
    let maps = MapsClient::connect(cluster.endpoint(0)).await?;
    fill(&maps, options.mib).await?;
    let members_mib = || (0..3).filter_map(|index| cluster.pid(index)).map(machine::rss_mib).sum::<Result<f64>>();
    let file = |round: usize| cluster.home().join(format!("{round}.backup"));
    println!("{}; {} MiB in one partition\n", machine::describe(), options.mib);
    println!(
        "| seconds | slowest put, ms | without a backup, ms | growth of all members, MiB | `coterie`, MiB |\n|---|---|---|---|---|"
    );
    for round in 0..options.rounds {
        let (started, before_mib) = (Instant::now(), members_mib()?);
        let mut backup = options.coterie(&cluster, "backup").arg(file(round)).spawn()?;
        let (mut during_ms, mut without_ms, mut growth_mib, mut own_mib) = (0, 0, 0_f64, 0_f64);
        while backup.try_wait()?.is_none() {
            // The process may have just exited.
            own_mib = own_mib.max(machine::rss_mib(backup.id()).unwrap_or_default());
            growth_mib = growth_mib.max(members_mib()? - before_mib);
            during_ms = during_ms.max(put(&maps, "other", Bytes::new()).await?.as_millis());
        }
        ensure!(backup.wait()?.success(), "the backup failed");
        let duration = started.elapsed();
        while started.elapsed() < 2 * duration {
            without_ms = without_ms.max(put(&maps, "other", Bytes::new()).await?.as_millis());
        }
        println!("| {:.1} | {during_ms} | {without_ms} | {growth_mib:.0} | {own_mib:.0} |", duration.as_secs_f64());
    }
    cluster.stop_all().await?;
    let (restored, started) = (options.start_cluster().await?, Instant::now());
    ensure!(options.coterie(&restored, "restore").arg(file(0)).status()?.success(), "the restore failed");
    println!("\nThe restore took {:.1} s.", started.elapsed().as_secs_f64());
    Ok(())
}

async fn fill(maps: &MapsClient<Channel>, mib: usize) -> Result<()> {
    let mut fillers = tokio::task::JoinSet::new();
    for first in 0..FILLERS {
        let (maps, value) = (maps.clone(), Bytes::from(vec![7; VALUE_KIB * 1024]));
        fillers.spawn(async move {
            for key in (first..mib * 1024 / VALUE_KIB).step_by(FILLERS) {
                put(&maps, &key.to_string(), value.clone()).await?;
            }
            Ok(())
        });
    }
    fillers.join_all().await.into_iter().collect()
}

async fn put(maps: &MapsClient<Channel>, key: &str, value: Bytes) -> Result<Duration> {
    let started = Instant::now();
    maps.clone().put(v1::PutRequest { map: "large".into(), key: key.into(), value, ..Default::default() }).await?;
    Ok(started.elapsed())
}
