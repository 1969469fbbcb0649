//! NATS JetStream: three servers that flush every write before they acknowledge it, driven through the official Rust
//! client. By default a server flushes only every two minutes, which would not compare.

mod connection;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use async_nats::jetstream::{self, kv, stream};
use async_trait::async_trait;
use coterie_cli::local::ports;
use serde_json::json;

use super::go_binary::GoBinary;
use super::process::{Launch, Processes};
use super::{Cluster, Connection, Setup};
use crate::authority::Authority;
use crate::load::{MEMBERS, TIMEOUT};
use connection::{BUCKET, BUCKET_STREAM, Client, TASKS, TASKS_SUBJECT};

/// The release to compare with.
pub const BINARY: GoBinary =
    GoBinary { name: "nats-server", module: "github.com/nats-io/nats-server/v2", version: "2.15.3" };
/// JetStream drops a request while it has no leader, so a check for readiness must not wait long for the response.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// Three servers, with a key-value bucket and a work queue on all of them.
pub struct Members {
    endpoints: Vec<String>,
    processes: Processes,
}

impl Members {
    /// Starts the servers with fresh data directories, and returns when each accepts writes.
    pub async fn start(setup: &Setup) -> Result<Self> {
        let addresses =
            || (0..MEMBERS).map(|_| Ok(format!("127.0.0.1:{}", ports::free()?))).collect::<Result<Vec<_>>>();
        let (endpoints, peers) = (addresses()?, addresses()?);
        let authority = setup.peer_tls.then(Authority::create).transpose()?;
        let mut launches = Vec::new();
        for (index, endpoint) in endpoints.iter().enumerate() {
            let directory = setup.directory.join(name(index));
            std::fs::create_dir_all(&directory).with_context(|| format!("create {}", directory.display()))?;
            let file = write_configuration(&directory, index, endpoint, &peers, authority.as_ref())?;
            let arguments = vec!["--config".to_owned(), super::argument(&file)];
            launches.push(Launch { arguments, log: directory.join("nats.log") });
        }
        let members = Self { endpoints, processes: Processes::start(&setup.binary, launches)? };
        members.wait_ready().await?;
        Ok(members)
    }

    async fn wait_ready(&self) -> Result<()> {
        self.processes.wait_ready(|index| serves(&self.endpoints[index])).await
    }
}

fn name(index: usize) -> String {
    format!("nats-{index}")
}

/// Writes a server's configuration file. NATS reads JSON too.
fn write_configuration(
    directory: &Path,
    index: usize,
    endpoint: &str,
    peers: &[String],
    authority: Option<&Authority>,
) -> Result<PathBuf> {
    let routes: Vec<String> = peers.iter().map(|peer| format!("nats-route://{peer}")).collect();
    let mut cluster = json!({"name": "bench", "listen": peers[index], "routes": routes});
    if let Some(authority) = authority {
        let files = authority.issue(directory)?;
        // Routes always verify the certificates of both sides.
        cluster["tls"] = json!({"ca_file": files.ca, "cert_file": files.certificate, "key_file": files.key});
    }
    let jetstream = json!({"store_dir": directory.join("data"), "sync_interval": "always"});
    let all = json!({"server_name": name(index), "listen": endpoint, "jetstream": jetstream, "cluster": cluster});
    let file = directory.join("nats.conf");
    std::fs::write(&file, format!("{all:#}")).with_context(|| format!("write {}", file.display()))?;
    Ok(file)
}

async fn connect(endpoint: &str) -> Result<async_nats::Client> {
    // The client would otherwise move to another server when its own stops.
    let options = async_nats::ConnectOptions::new().ignore_discovered_servers().request_timeout(Some(TIMEOUT));
    options.connect(endpoint).await.context("connect")
}

/// Creates the bucket and the work queue if they are missing, and writes a key.
async fn serves(endpoint: &str) -> Result<()> {
    let mut jetstream = jetstream::new(connect(endpoint).await?);
    jetstream.set_timeout(CHECK_TIMEOUT);
    let tasks = stream::Config {
        name: TASKS.to_owned(),
        subjects: vec![format!("{TASKS_SUBJECT}.>")],
        retention: stream::RetentionPolicy::WorkQueue,
        num_replicas: MEMBERS,
        ..Default::default()
    };
    jetstream.create_stream(tasks).await.context("create the work queue")?;
    let bucket = kv::Config { bucket: BUCKET.to_owned(), history: 1, num_replicas: MEMBERS, ..Default::default() };
    let bucket = jetstream.create_key_value(bucket).await.context("create the bucket")?;
    bucket.put("ready", "".into()).await.context("write a key").map(drop)
}

async fn bucket_leader(endpoint: &str) -> Result<usize> {
    let stream = jetstream::new(connect(endpoint).await?).get_stream(BUCKET_STREAM).await?;
    let leader = stream.cached_info().cluster.as_ref().and_then(|cluster| cluster.leader.clone());
    (0..MEMBERS).find(|index| Some(name(*index)) == leader).context("no server leads the bucket")
}

#[async_trait]
impl Cluster for Members {
    fn processes(&self) -> Result<Vec<u32>> {
        self.processes.ids()
    }

    async fn leader(&self) -> Result<usize> {
        // After a restart the bucket can be without a leader again, even though every server has written to it.
        let leader = &AtomicUsize::new(0);
        let find = |index: usize| async move {
            bucket_leader(&self.endpoints[index]).await.map(|found| leader.store(found, Ordering::Relaxed))
        };
        self.processes.wait_ready(find).await?;
        Ok(leader.load(Ordering::Relaxed))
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

    async fn connect(&self, index: usize) -> Result<Arc<dyn Connection>> {
        Ok(Arc::new(Client::open(connect(&self.endpoints[index]).await?).await?))
    }
}
