//! The claims whose outcome is open. The partition may already list such a claim, while no guard owns it yet. A search for
//! orphans must wait for these claims, or it would end one that a caller is about to get.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use coterie_core::{PartitionId, RequestId};
use tokio_util::sync::CancellationToken;

use crate::base::retry::Backoff;

type ClaimKey = (RequestId, PartitionId);

/// The number of open attempts of each request. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct InFlightClaims(Arc<Mutex<BTreeMap<ClaimKey, usize>>>);

/// Counts a claim as in flight until it is dropped.
pub(super) struct InFlightClaim {
    claims: InFlightClaims,
    key: ClaimKey,
}

impl Drop for InFlightClaim {
    fn drop(&mut self) {
        let mut claims = self.claims.lock();
        if let Some((key, attempts @ 2..)) = claims.remove_entry(&self.key) {
            claims.insert(key, attempts - 1);
        }
    }
}

impl InFlightClaims {
    pub(super) fn track(&self, partition: &PartitionId, request: RequestId) -> InFlightClaim {
        let key = (request, partition.clone());
        *self.lock().entry(key.clone()).or_default() += 1;
        InFlightClaim { claims: self.clone(), key }
    }

    pub(super) async fn wait(&self, partition: &PartitionId, stopping: &CancellationToken) {
        let mut open: Vec<_> = self.lock().keys().filter(|key| key.1 == *partition).cloned().collect();

        let mut backoff = Backoff::default();
        while !open.is_empty() {
            backoff.wait(stopping).await;
            open.retain(|key| self.lock().contains_key(key));
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClaimKey, usize>> {
        self.0.lock().expect("no panic while the lock is held")
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[tokio::test(start_paused = true)]
    async fn a_wait_covers_retries_but_neither_later_requests_nor_other_partitions() {
        let (claims, stopping) = (InFlightClaims::default(), CancellationToken::new());
        let [ours, other] = [1, 2].map(|index| PartitionId { group: "data".into(), index });
        let track = |partition, request| claims.track(partition, RequestId { client: 1, request });

        let (first, _elsewhere) = (track(&ours, 1), track(&other, 2));
        let mut wait = pin!(claims.wait(&ours, &stopping));
        assert!(timeout(HOUR, &mut wait).await.is_err());

        let (retry, _later) = (track(&ours, 1), track(&ours, 3));
        drop(first);
        assert!(timeout(HOUR, &mut wait).await.is_err());

        drop(retry);
        assert_eq!(timeout(HOUR, wait).await, Ok(()));
    }
}
