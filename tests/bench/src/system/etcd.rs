//! etcd: three processes with their default settings, driven through its own gRPC API.

mod connection;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use coterie_cli::local::ports;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;
use tonic::Streaming;
use tonic::transport::Channel;

use super::go_binary::GoBinary;
use super::process::{Launch, Processes};
use super::{Cluster, Connection, READY_TIMEOUT, Setup, argument};
use crate::authority::Authority;
use crate::load::MEMBERS;

#[allow(missing_docs, unused_qualifications, unreachable_pub, clippy::all)]
mod wire {
    tonic::include_proto!("etcdserverpb");
}

/// The release to compare with.
pub const BINARY: GoBinary = GoBinary { name: "etcd", module: "go.etcd.io/etcd/server/v3", version: "3.7.3" };

/// Three members.
pub struct Members {
    endpoints: Vec<String>,
    processes: Processes,
    quiet_watcher: Mutex<JoinSet<Result<()>>>,
}

impl Members {
    /// Starts the members with fresh data directories, and returns when each serves.
    pub async fn start(setup: &Setup) -> Result<Self> {
        let (endpoints, launches) = launches(setup)?.into_iter().unzip();
        let members =
            Self { endpoints, processes: Processes::start(&setup.binary, launches)?, quiet_watcher: Mutex::default() };
        members.wait_ready().await?;
        Ok(members)
    }

    /// Returns the members' client URLs, by index.
    pub fn endpoints(&self) -> Vec<String> {
        self.endpoints.clone()
    }

    async fn wait_ready(&self) -> Result<()> {
        self.processes.wait_ready(|index| serves(&self.endpoints[index])).await
    }
}

/// Succeeds if a member serves a linearizable read, which needs a leader.
async fn serves(endpoint: &str) -> Result<()> {
    let channel = channel(endpoint, Duration::from_secs(2)).await?;
    let key = wire::RangeRequest { key: "ready".into(), ..Default::default() };
    wire::kv_client::KvClient::new(channel).range(key).await?;
    Ok(())
}

/// Opens watches of different prefixes on one stream, as etcd's client does.
async fn watch_quietly(endpoint: &str, count: usize) -> Result<Streaming<wire::WatchResponse>> {
    let create = |number| {
        let create = wire::WatchCreateRequest {
            key: format!("quiet/{number}/").into(),
            range_end: format!("quiet/{number}0").into(),
        };
        wire::WatchRequest { request: Some(wire::watch_request::Request::Create(create)) }
    };
    let requests = tokio_stream::iter((0..count).map(create)).chain(tokio_stream::pending());
    let mut client = wire::watch_client::WatchClient::new(channel(endpoint, READY_TIMEOUT).await?);

    let mut responses = client.watch(requests).await?.into_inner();
    for _ in 0..count {
        responses.message().await?.filter(|response| response.created).context("etcd has not created a watch")?;
    }
    Ok(responses)
}

/// Returns each member's client endpoint, and how to start it.
fn launches(setup: &Setup) -> Result<Vec<(String, Launch)>> {
    let scheme = if setup.peer_tls { "https" } else { "http" };
    let authority = Authority::create()?;
    let mut addresses = Vec::new();
    for index in 0..MEMBERS {
        let url = |scheme: &str| anyhow::Ok(format!("{scheme}://127.0.0.1:{}", ports::free()?));
        addresses.push((format!("etcd-{index}"), url("http")?, url(scheme)?));
    }
    let cluster: Vec<String> = addresses.iter().map(|(name, _, peer)| format!("{name}={peer}")).collect();
    let mut launches = Vec::new();
    for (name, client, peer) in addresses {
        let directory = setup.directory.join(&name);
        std::fs::create_dir_all(&directory).with_context(|| format!("create {}", directory.display()))?;
        let mut arguments: Vec<String> = [
            ("--name", name.clone()),
            ("--data-dir", argument(&directory.join("data"))),
            ("--listen-client-urls", client.clone()),
            ("--advertise-client-urls", client.clone()),
            ("--listen-peer-urls", peer.clone()),
            ("--initial-advertise-peer-urls", peer),
            ("--initial-cluster", cluster.join(",")),
            ("--initial-cluster-state", "new".to_owned()),
        ]
        .into_iter()
        .flat_map(|(name, value)| [name.to_owned(), value])
        .collect();
        if setup.peer_tls {
            let files = authority.issue(&directory)?;
            for (option, file) in
                [("trusted-ca-file", files.ca), ("cert-file", files.certificate), ("key-file", files.key)]
            {
                arguments.extend([format!("--peer-{option}"), argument(&file)]);
            }
            arguments.push("--peer-client-cert-auth".to_owned());
        }
        launches.push((client, Launch { arguments, log: directory.join("etcd.log") }));
    }
    Ok(launches)
}

async fn channel(endpoint: &str, timeout: Duration) -> Result<Channel> {
    let endpoint = Channel::from_shared(endpoint.to_owned()).context("read an endpoint")?;
    Ok(endpoint.tcp_nodelay(true).timeout(timeout).connect_timeout(timeout).connect().await?)
}

#[async_trait]
impl Cluster for Members {
    fn processes(&self) -> Result<Vec<u32>> {
        self.processes.ids()
    }

    async fn leader(&self) -> Result<usize> {
        for (index, endpoint) in self.endpoints.iter().enumerate() {
            let channel = channel(endpoint, READY_TIMEOUT).await?;
            let mut client = wire::maintenance_client::MaintenanceClient::new(channel);
            let status = client.status(wire::StatusRequest {}).await?.into_inner();
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(index);
            }
        }
        bail!("no member of etcd leads")
    }

    async fn kill(&self, index: usize) -> Result<()> {
        self.processes.kill(index).await
    }

    async fn stop(&self, index: usize) -> Result<()> {
        self.processes.stop(index).await
    }

    async fn restart(&self, index: usize) -> Result<()> {
        self.processes.spawn(index)?;
        self.wait_ready().await
    }

    async fn hold_quiet_watches(&self, count: usize, _: &Setup) -> Result<()> {
        let mut watcher = self.quiet_watcher.lock().await;
        watcher.shutdown().await;

        let leader = self.leader().await?;
        let next = self.endpoints[(leader + 1) % MEMBERS].clone();
        let mut responses = watch_quietly(&self.endpoints[leader], count).await?;
        watcher.spawn(async move {
            while let Ok(Some(_)) = responses.message().await {}
            let _reopened = watch_quietly(&next, count).await?;
            std::future::pending().await
        });
        Ok(())
    }

    async fn connect(&self, index: usize) -> Result<Arc<dyn Connection>> {
        let channel = channel(&self.endpoints[index], crate::load::TIMEOUT).await?;
        Ok(Arc::new(connection::Unary::new(channel)))
    }
}
