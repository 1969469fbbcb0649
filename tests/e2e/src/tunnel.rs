//! Tunnels into a pod's network namespace. They reach the sidecar on the pod's loopback address, as an application
//! does, even while the node is disconnected.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};

use crate::api::API_PORT;
use crate::context::Context;
use crate::environment::{Network, Provider};
use crate::fixture::container_in;
use crate::kube::Kubectl;
use crate::manifests::CONTAINER;

/// The backoff before a missing pod is looked up again. Each lookup costs CPU that the cluster needs.
const LOOKUP_BACKOFF: Duration = Duration::from_millis(500);

/// A local port that forwards to an address inside a pod. It follows the pod's name when the pod is replaced.
pub(crate) struct Tunnel {
    port: u16,
}

impl Tunnel {
    /// Opens a tunnel to the pod's sidecar.
    pub(crate) fn to_sidecar(context: &Context<'_>, pod: &str) -> Result<Self> {
        Self::to_address(context, pod, SocketAddr::from(([127, 0, 0, 1], API_PORT)))
    }

    /// Opens a tunnel to `address` as the pod reaches it.
    pub(crate) fn to_address(context: &Context<'_>, pod: &str, address: SocketAddr) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).context("listen")?;
        let port = listener.local_addr().context("listen")?.port();
        let destination = Arc::new(Destination {
            kube: context.kube.clone(),
            provider: context.environment.provider(),
            pod: pod.to_owned(),
            address,
            network: Mutex::new(NetworkLookup::NotStarted),
        });
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let destination = destination.clone();
                // A failure closes the connection, which the client notices.
                std::thread::spawn(move || destination.forward(&stream));
            }
        });
        Ok(Self { port })
    }

    /// Returns the local port.
    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// Returns the URL of the local port.
    pub(crate) fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

/// The destination of a tunnel.
struct Destination {
    kube: Kubectl,
    provider: Provider,
    pod: String,
    address: SocketAddr,
    network: Mutex<NetworkLookup>,
}

/// The cached lookup of the pod's network namespace.
enum NetworkLookup {
    NotStarted,
    /// The namespace of the last pod found.
    Found(Arc<Network>),
    /// No pod was found. The next lookup is due at this time.
    MissingUntil(Instant),
}

impl Destination {
    /// Forwards a connection into the pod until either side closes.
    fn forward(&self, outside: &TcpStream) -> Result<()> {
        let inside = self.connect()?;
        inside.set_nodelay(true)?;
        outside.set_nodelay(true)?;
        std::thread::scope(|scope| {
            scope.spawn(|| copy_until_closed(outside, &inside));
            copy_until_closed(&inside, outside);
        });
        Ok(())
    }

    /// Connects from the pod's network namespace. The calling thread may stay in that namespace.
    fn connect(&self) -> Result<TcpStream> {
        let network = self.network()?;
        let connected = network.connect(self.address)?;

        let mut lookup = self.network.lock().unwrap_or_else(PoisonError::into_inner);
        if connected.is_none() && matches!(&*lookup, NetworkLookup::Found(at) if Arc::ptr_eq(at, &network)) {
            // The pod is gone, and its replacement may start soon.
            *lookup = NetworkLookup::MissingUntil(Instant::now() + LOOKUP_BACKOFF);
        }
        connected.context("the pod is gone")
    }

    fn network(&self) -> Result<Arc<Network>> {
        let mut lookup = self.network.lock().unwrap_or_else(PoisonError::into_inner);
        match &*lookup {
            NetworkLookup::Found(network) => return Ok(network.clone()),
            NetworkLookup::MissingUntil(due) if Instant::now() < *due => bail!("{} is missing", self.pod),
            NetworkLookup::NotStarted | NetworkLookup::MissingUntil(_) => {}
        }

        let found = self.look_up().map(Arc::new);
        *lookup = match &found {
            Ok(network) => NetworkLookup::Found(network.clone()),
            Err(_) => NetworkLookup::MissingUntil(Instant::now() + LOOKUP_BACKOFF),
        };
        found
    }

    fn look_up(&self) -> Result<Network> {
        let pod = self.kube.get("pod", &self.pod)?;
        let node = pod["spec"]["nodeName"].as_str().context("the pod has no node")?;
        self.provider.network(node, &container_in(&pod, CONTAINER)?)
    }
}

fn copy_until_closed(mut from: &TcpStream, mut to: &TcpStream) {
    // When either direction ends, close both.
    let _ = std::io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Both);
    let _ = from.shutdown(Shutdown::Both);
}
