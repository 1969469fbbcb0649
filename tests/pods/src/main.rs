//! Runs many client sidecars in one process, each with one application in the group `workers`.
//!
//! Each is the real sidecar, with connections of its own to the members. Only its application reaches it in memory. The
//! process prints `ready` once all have joined, and then a line for each suspension of a session. It stops the sidecars
//! gracefully when its standard input ends.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use anyhow::{Result, bail};
use clap::Parser;
use coterie_core::config::{Config, Overrides};
use coterie_env::{Env, Listener, Network, Stream};
use coterie_sidecar::SidecarState;
use coterie_sidecar::node::{Node, Options};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream};
use tokio::task::JoinHandle;

/// Pods that start or stop at once.
const IN_FLIGHT: usize = 32;
const JOIN: &str = "POST /v1/groups/workers/members?presence=stream&brief=true HTTP/1.1\r\nHost: localhost\r\n\r\n";

#[derive(Parser)]
struct Arguments {
    /// The configuration file of a client sidecar.
    config: PathBuf,
    /// The number in the name of the first pod.
    first: usize,
    /// The number of pods.
    count: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Arguments { config, first, count } = Arguments::parse();
    coterie_env::real::raise_open_files_limit()?;
    let config = Config::from_yaml(&std::fs::read_to_string(config)?, &Overrides::default())?;

    let starts = stream::iter(first..first + count).map(|number| start(config.clone(), number));
    let pods: Vec<_> = starts.buffer_unordered(IN_FLIGHT).try_collect().await?;
    println!("ready");

    tokio::task::spawn_blocking(|| io::read_to_string(io::stdin())).await??;
    stream::iter(pods).map(stop).buffer_unordered(IN_FLIGHT).collect::<()>().await;
    Ok(())
}

async fn stop((sidecar, application): (Node, JoinHandle<()>)) {
    application.abort();
    Box::pin(sidecar.stop()).await;
}

/// Returns a sidecar and its application, which has joined.
async fn start(mut config: Config, number: usize) -> Result<(Node, JoinHandle<()>)> {
    config.local.name.0 = format!("workers-{number:016}");
    let (mut application, accepted) = tokio::io::duplex(1_024);
    let real = coterie_env::real();
    let network = PodNetwork { outside: real.network.clone(), application: Mutex::new(Some(accepted)) };
    let env = Env { network: Arc::new(network), ..real };
    let options =
        Options { env, config, data_directory: PathBuf::new(), api_socket: None, api_token: None, metrics_token: None };
    let sidecar = Node::start(options).await?;
    sidecar.sidecar().state().wait_for(|state| *state == SidecarState::Running).await?;

    application.write_all(JOIN.as_bytes()).await?;
    let mut lines = BufReader::new(application).lines();
    let status = lines.next_line().await?.unwrap_or_default();
    if !status.starts_with("HTTP/1.1 2") {
        bail!("the join of pod {number} failed: {status}");
    }
    let application = async move {
        while let Ok(Some(line)) = lines.next_line().await {
            if line.contains(r#""state":"suspended""#) {
                println!("pod {number} is suspended");
            }
        }
    };
    Ok((sidecar, tokio::spawn(application)))
}

/// A network that opens no ports. Its first listener, which is that of the API, accepts the application.
struct PodNetwork {
    outside: Arc<dyn Network>,
    application: Mutex<Option<DuplexStream>>,
}

#[async_trait::async_trait]
impl Network for PodNetwork {
    async fn connect(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        self.outside.connect(address).await
    }

    async fn listen(&self, _address: &str) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(PodListener(self.application.lock().expect("no panic while the lock is held").take())))
    }
}

struct PodListener(Option<DuplexStream>);

#[async_trait::async_trait]
impl Listener for PodListener {
    async fn accept(&mut self) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        match self.0.take() {
            Some(application) => Ok((Box::new(application), self.local_addr()?)),
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok((Ipv4Addr::LOCALHOST, 0).into())
    }
}
