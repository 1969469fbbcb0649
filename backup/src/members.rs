//! Calls to the members of a cluster.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use coterie_core::machine::snapshot::CHUNK_BYTES_MAX;
use coterie_proto::admin::admin_client::AdminClient;
use coterie_proto::admin::backups_client::BackupsClient;
use coterie_proto::admin::{StatusRequest, StatusResponse};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// How long a partition may be without a leader.
const LEADER_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

type Connect = dyn Fn(&str) -> Result<Channel> + Send + Sync;

/// The way to the members of one cluster.
pub struct Members {
    pub(crate) first: String,
    connect: Box<Connect>,
}

impl Members {
    /// Takes the peer address of any member, which names the others. `connect` returns a channel to an address. A call
    /// can last minutes, so the channel must detect a dead member by keep-alives, and have no timeout.
    pub fn new(first: &str, connect: impl Fn(&str) -> Result<Channel> + Send + Sync + 'static) -> Self {
        Self { first: first.to_owned(), connect: Box::new(connect) }
    }

    /// Returns the cluster as the first member sees it.
    ///
    /// # Errors
    /// The member does not respond, or is not running.
    pub async fn status(&self) -> Result<StatusResponse> {
        let response =
            AdminClient::new((self.connect)(&self.first)?).status(StatusRequest { without_clients: true }).await;
        let status =
            response.map_err(member_error).with_context(|| format!("ask the member at {}", self.first))?.into_inner();
        let StatusResponse { member, state, reason, .. } = &status;
        anyhow::ensure!(state == "running", "{member} is {state}: {reason}");
        Ok(status)
    }

    pub(crate) fn backups(&self, address: &str) -> Result<BackupsClient<Channel>, Status> {
        let channel = (self.connect)(address).map_err(|error| Status::invalid_argument(format!("{error:#}")))?;
        Ok(BackupsClient::new(channel).max_decoding_message_size(2 * CHUNK_BYTES_MAX))
    }

    /// Repeats `attempt` with the latest status while it is `UNAVAILABLE`, for as long as an election may take.
    pub(crate) async fn until_available<T>(
        &self,
        attempt: impl AsyncFn(StatusResponse) -> Result<T, Status>,
    ) -> Result<T> {
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            match attempt(self.status().await?).await {
                Err(status) if status.code() == Code::Unavailable && Instant::now() < deadline => {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                result => return result.map_err(member_error),
            }
        }
    }
}

/// Converts a member's error, without the details that tonic adds.
pub fn member_error(status: Status) -> anyhow::Error {
    match std::iter::successors(std::error::Error::source(&status), |cause| cause.source()).last() {
        // What rustls says of a peer that answers without TLS.
        Some(cause) if cause.to_string().contains("InvalidContentType") => {
            anyhow!("the member does not speak TLS; this command needs the peer port of a cluster with mutual TLS")
        }
        Some(cause) => anyhow!("the connection failed: {cause}"),
        None if status.code() == Code::Unimplemented && status.message().is_empty() => {
            anyhow!("the member does not support this command; upgrade it")
        }
        None => anyhow!(status.message().to_owned()),
    }
}
