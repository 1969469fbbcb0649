//! Checks whether a member is ready.

use std::collections::BTreeSet;
use std::time::Duration;

use coterie_client::{Client, ClientOptions, Status};
use tokio::net::TcpStream;

/// How long a local member may take to become ready on a busy machine.
pub const READY_TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
const LOG_BYTES: usize = 4_000;

/// Checks a member once. The error is the condition that does not hold.
pub(super) async fn check(endpoint: &str, health_port: u16, groups: &BTreeSet<String>) -> Result<(), String> {
    let code = get(health_port, "/readyz").await.map_err(|error| format!("/readyz: {error}"))?;
    if code != 200 {
        return Err(format!("/readyz returns {code}"));
    }
    let options = ClientOptions::default().timeout(Duration::from_secs(2));
    let client = Client::connect_with(endpoint, options).map_err(|error| error.to_string())?;
    let status = client.status().await.map_err(|error| error.to_string())?;
    unready_reason(&status, groups).map_or(Ok(()), Err)
}

/// Returns what keeps the cluster from serving requests, as this member sees it.
fn unready_reason(status: &Status, groups: &BTreeSet<String>) -> Option<String> {
    if status.state != "running" {
        return Some(format!("it is {}: {}", status.state, status.reason));
    }
    let known = |name: &String| status.partition_groups.iter().any(|group| group.name == *name);
    if let Some(unknown) = groups.iter().find(|name| !known(name)) {
        return Some(format!("it does not know the partition group {unknown} yet"));
    }
    status.partition_groups.iter().find_map(|group| {
        if group.partitions.is_empty() {
            return Some(format!("{} has no partitions", group.name));
        }
        let leaderless = group.partitions.iter().find(|partition| partition.leader.is_none());
        leaderless.map(|partition| format!("{}/{} has no leader", group.name, partition.index))
    })
}

/// Sends a GET to a loopback port, and returns the status code.
async fn get(port: u16, path: &str) -> std::io::Result<u16> {
    let exchange = async {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        crate::http::status(stream, path, &["Host: localhost".to_owned()]).await
    };
    tokio::time::timeout(Duration::from_secs(2), exchange).await?
}

/// Returns the end of a log.
pub(super) fn log_tail(log: &str) -> String {
    log[log.ceil_char_boundary(log.len().saturating_sub(LOG_BYTES))..].to_owned()
}
