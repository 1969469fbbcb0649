//! Reaches the ports of a pod through `kubectl port-forward`. That works for a port on the pod's loopback address, and
//! where the API server has no route to pods.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;

use super::kubectl::{self, Kubectl};
use super::object;

/// How long a forward may take to open. A pod on a dead node counts as running for a while, and never responds.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Local ports that lead to a pod until this is dropped.
pub(super) struct PortForward<const N: usize> {
    /// The local address of each port.
    pub(super) addresses: [SocketAddr; N],
    _kubectl: Child,
}

impl<const N: usize> PortForward<N> {
    pub(super) async fn open(kubectl: &Kubectl, pod: &Value, ports: [u16; N]) -> Result<Self> {
        let ports = ports.map(|port| format!(":{port}"));
        let mut args = vec!["port-forward", "--address=127.0.0.1", object::name(pod)];
        args.extend(ports.iter().map(String::as_str));
        let opened = tokio::time::timeout(TIMEOUT, Self::read_addresses(kubectl.beside(pod).spawn(&args)?)).await;
        opened.map_err(|_| anyhow!("no port-forward within {TIMEOUT:?}; the pod's node may be down"))?
    }

    /// Reads the line `Forwarding from 127.0.0.1:41234 -> 7300` of each port. They come in the order of the arguments.
    async fn read_addresses(mut child: Child) -> Result<Self> {
        // The pipe stays with the child, which prints a line for each connection and would die of a closed one.
        let mut lines = BufReader::new(child.stdout.as_mut().expect("it is piped")).lines();
        let mut found: Vec<SocketAddr> = Vec::new();
        while let Some(line) = lines.next_line().await? {
            if let Some((address, _)) = line.strip_prefix("Forwarding from ").and_then(|rest| rest.split_once(' ')) {
                found.push(address.parse().with_context(|| format!("read kubectl's line `{line}`"))?);
            }
            if let Ok(addresses) = found.as_slice().try_into() {
                return Ok(Self { addresses, _kubectl: child });
            }
        }
        kubectl::stdout(child).await?;
        bail!("kubectl port-forward ended without a port")
    }
}
