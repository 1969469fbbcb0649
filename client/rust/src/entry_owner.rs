//! The client as the owner of its ephemeral entries. The sidecar deletes them when the client ends them, or has had no
//! stream open for the session timeout.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use coterie_proto::v1;
use coterie_proto::v1::maps_client::MapsClient;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::auth::AuthChannel;
use crate::backoff::Backoff;

/// How long a dropped client keeps its connection to end its entries.
const END_TIMEOUT: Duration = Duration::from_secs(1);

/// Dropping it ends the entries.
#[derive(Debug)]
pub(crate) struct EntryOwner {
    name: String,
    dropped: CancellationToken,
    keeper: Mutex<Option<JoinHandle<()>>>,
}

impl EntryOwner {
    pub(crate) fn new() -> Self {
        Self { name: Uuid::now_v7().to_string(), dropped: CancellationToken::new(), keeper: Mutex::default() }
    }

    /// Keeps the entries from now on, and returns the owner's name. Must be called within a Tokio runtime.
    pub(crate) fn keep(&self, api: MapsClient<AuthChannel>) -> String {
        let mut keeper = self.keeper.lock().unwrap_or_else(PoisonError::into_inner);
        if keeper.as_ref().is_none_or(JoinHandle::is_finished) {
            let owner = v1::EphemeralOwner { owner: self.name.clone() };
            *keeper = Some(tokio::spawn(keep_until(self.dropped.clone(), api, owner)));
        }
        self.name.clone()
    }
}

impl Drop for EntryOwner {
    fn drop(&mut self) {
        self.dropped.cancel();
    }
}

async fn keep_until(dropped: CancellationToken, mut api: MapsClient<AuthChannel>, owner: v1::EphemeralOwner) {
    dropped.run_until_cancelled(keep_open(api.clone(), &owner)).await;

    // After a failure, the sidecar ends the entries by its timeout.
    let _ = tokio::time::timeout(END_TIMEOUT, api.end_ephemeral(owner)).await;
}

/// Opens the stream again after each break.
async fn keep_open(mut api: MapsClient<AuthChannel>, owner: &v1::EphemeralOwner) {
    let mut backoff = Backoff::STREAM;
    loop {
        if let Ok(mut stream) = api.keep_ephemeral(owner.clone()).await.map(tonic::Response::into_inner) {
            while let Ok(Some(_)) = stream.message().await {
                backoff = Backoff::STREAM;
            }
        }
        backoff.wait().await;
    }
}
