//! Coterie: three processes as `coterie up` starts them, driven through the stream of operations.

mod connection;
mod operations;
mod worker;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use coterie_cli::local::{HomeDir, LocalCluster, PARTITION_GROUP, Plan, standard_groups};
use coterie_core::config::PARTITIONS_DEFAULT;
use coterie_core::config::builder::{Builder, Group, Profile, Security};
use coterie_proto::v1::cluster_info_client::ClusterInfoClient;
use coterie_proto::v1::maps_client::MapsClient;
use coterie_proto::v1::{MapEvent, StatusRequest, WatchMapRequest};
use tokio::sync::OnceCell;
use tonic::Streaming;
use tonic::transport::Channel;

use super::{Cluster, Connection, READY_TIMEOUT, SHARDS, Setup, Storage};
use crate::load::{MEMBERS, TIMEOUT};
use crate::machine;
pub(crate) use connection::{key, map, random_entry};

const INTERVAL: Duration = Duration::from_millis(20);

/// Three members: a management group and one partition group.
pub struct Members {
    cluster: LocalCluster,
    names: Vec<String>,
    quiet_watches: OnceCell<Vec<Mutex<Streaming<MapEvent>>>>,
}

impl Members {
    /// Starts the members with fresh data directories, and returns when every partition accepts writes.
    pub async fn start(setup: &Setup) -> Result<Self> {
        let mut plan = Plan::new(MEMBERS);
        let (names, peer_tls, timing, kept) = (plan.members.clone(), setup.peer_tls, setup.timing, setup.kept);
        let partitions = setup.partitions;
        plan.home = HomeDir::At(setup.directory.clone());
        plan.sidecar = Some(setup.binary.clone());
        let members = names.clone();
        let plan = plan.configure(move |_, builder| {
            let with_group = |builder: Builder, group: Group| {
                let builder = builder.management_group(Group::raft(&members));
                builder.partition_group(PARTITION_GROUP, group).default_partition_group(PARTITION_GROUP)
            };
            let builder = match (kept, partitions) {
                (Storage::Disks, None) => standard_groups(&members, builder),
                (Storage::Disks, Some(count)) => with_group(builder, Group::raft(&members).partitions(count)),
                (Storage::Memory, count) => {
                    let group = Group::primary_backup().backups(1);
                    with_group(builder, group.partitions(count.unwrap_or(PARTITIONS_DEFAULT)))
                }
            };
            let builder = builder.timing(timing);
            if peer_tls { builder } else { builder.security(Security::PlaintextOnLoopback) }
        });
        let cluster = LocalCluster::prepare(&plan).context("prepare three members")?;
        for index in 0..MEMBERS {
            cluster.spawn(index).context("start a member")?;
        }
        let members = Self { cluster, names, quiet_watches: OnceCell::new() };
        members.wait_ready().await?;
        Ok(members)
    }

    /// Returns the URLs of the members' application APIs, by index.
    pub fn endpoints(&self) -> Vec<String> {
        (0..MEMBERS).map(|index| self.cluster.endpoint(index)).collect()
    }

    /// Starts a client sidecar, and returns its URL when it is ready. It counts among [`Cluster::processes`].
    pub async fn add_client_sidecar(&self, setup: &Setup) -> Result<String> {
        let added = self.cluster.add("client", "client", |_, builder| {
            let builder = builder.profile(Profile::Client).timing(setup.timing);
            if setup.peer_tls { builder } else { builder.security(Security::PlaintextOnLoopback) }
        });
        let index = added.context("prepare a client sidecar")?;
        self.cluster.spawn(index).context("start the client sidecar")?;
        self.cluster.wait_member(index, READY_TIMEOUT).await.context("wait for the client sidecar")?;
        Ok(self.cluster.endpoint(index))
    }

    async fn wait_ready(&self) -> Result<()> {
        self.cluster.wait_ready(READY_TIMEOUT).await.context("wait for the members")?;
        let connection = self.connect(0).await?;
        let started = Instant::now();
        for shard in 0..SHARDS {
            while let Err(why) = connection.write_probe(shard, TIMEOUT).await {
                if started.elapsed() > READY_TIMEOUT {
                    bail!("probe key {shard} cannot be written: {why}");
                }
                // waits for a condition
                tokio::time::sleep(INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// Connects to a member's application API.
pub async fn connect(endpoint: String) -> Result<Arc<dyn Connection>> {
    Ok(Arc::new(connection::Stream::open(channel(endpoint).await?).await?))
}

pub(crate) async fn channel(endpoint: String) -> Result<Channel> {
    let endpoint = Channel::from_shared(endpoint).context("read an endpoint")?;
    Ok(endpoint.tcp_nodelay(true).connect_timeout(TIMEOUT).connect().await?)
}

#[async_trait]
impl Cluster for Members {
    fn processes(&self) -> Result<Vec<u32>> {
        self.cluster.members().iter().map(|local| machine::process_with(&local.config_file())).collect()
    }

    async fn leader(&self) -> Result<usize> {
        let mut client = ClusterInfoClient::new(channel(self.cluster.endpoint(0)).await?);
        let status = client.status(StatusRequest {}).await?.into_inner();
        let group = status.partition_groups.into_iter().find(|group| group.name == PARTITION_GROUP);
        let partitions = group.context("there is no partition group")?.partitions;
        let led = |name: &String| partitions.iter().filter(|partition| partition.leader == *name).count();
        let most = (0..MEMBERS).max_by_key(|index| led(&self.names[*index]));
        most.context("there is no member")
    }

    async fn kill(&self, index: usize) -> Result<()> {
        self.cluster.kill(index).context("kill a member")
    }

    async fn stop(&self, index: usize) -> Result<()> {
        self.cluster.stop(index).await.context("stop a member").map(|_| ())
    }

    async fn restart(&self, index: usize) -> Result<()> {
        self.cluster.spawn(index).context("start a member")?;
        self.wait_ready().await
    }

    /// Stops the members with SIGTERM, because an instrumented build writes its profile when it exits.
    async fn shut_down(self: Box<Self>) -> Result<()> {
        // A client sidecar needs the members to close its session.
        for index in MEMBERS..self.cluster.members().len() {
            self.cluster.stop(index).await.context("stop a client sidecar")?;
        }
        self.cluster.stop_all().await.context("stop the members").map(drop)
    }

    /// The pod's client sidecar chooses their member, and opens them again.
    async fn hold_quiet_watches(&self, count: usize, setup: &Setup) -> Result<()> {
        let open = async || {
            let mut maps = MapsClient::new(channel(self.add_client_sidecar(setup).await?).await?);
            let mut watches = Vec::new();
            for number in 0..count {
                let watch =
                    WatchMapRequest { map: "quiet".to_owned(), prefix: format!("{number}/"), ..Default::default() };
                let mut events = maps.watch(watch).await?.into_inner();
                events.message().await?.context("a watch has ended before its snapshot")?;
                watches.push(Mutex::new(events));
            }
            anyhow::Ok(watches)
        };
        self.quiet_watches.get_or_try_init(open).await.map(drop)
    }

    async fn connect(&self, index: usize) -> Result<Arc<dyn Connection>> {
        connect(self.cluster.endpoint(index)).await
    }
}
