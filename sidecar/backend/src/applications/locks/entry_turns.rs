//! Keeps a burst of waiters from filling a partition's pipeline, which releases need too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use coterie_core::{ErrorCode, PartitionId, Rejection};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::base::limits::WAITERS_ENTERING_MAX;

/// The turns to enter the queue of a lock. Each partition has its own, so that one without a quorum holds up no other.
#[derive(Default)]
pub(super) struct EntryTurns(Mutex<BTreeMap<PartitionId, Weak<Semaphore>>>);

impl EntryTurns {
    /// Waits for a turn, which lasts until it is dropped.
    pub(super) async fn take(
        &self,
        partition: &PartitionId,
        timeout: Duration,
    ) -> Result<OwnedSemaphorePermit, Rejection> {
        let turn = tokio::time::timeout(timeout, self.semaphore(partition).acquire_owned()).await;
        turn.ok().and_then(Result::ok).ok_or_else(|| {
            let message = format!(
                "{WAITERS_ENTERING_MAX} acquires are entering the queues of locks in partition {partition}, which is \
                 the limit; retry later"
            );
            Rejection::new(ErrorCode::Overloaded, message)
        })
    }

    fn semaphore(&self, partition: &PartitionId) -> Arc<Semaphore> {
        let mut semaphores = self.0.lock().expect("no panic while the lock is held");
        semaphores.get(partition).and_then(Weak::upgrade).unwrap_or_else(|| {
            let semaphore = Arc::new(Semaphore::new(WAITERS_ENTERING_MAX));
            semaphores.retain(|_, other| other.strong_count() > 0);
            semaphores.insert(partition.clone(), Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiters_that_are_stuck_at_one_partition_hold_up_no_other() {
        let (turns, timeout) = (EntryTurns::default(), Duration::from_secs(5));
        let [stuck, healthy] = [1, 2].map(|index| PartitionId { group: "data".into(), index });
        let mut entering = Vec::new();
        for _ in 0..WAITERS_ENTERING_MAX {
            entering.push(turns.take(&stuck, timeout).await.unwrap());
        }

        assert!(turns.take(&healthy, timeout).await.is_ok());
        assert_eq!(turns.take(&stuck, timeout).await.unwrap_err().code, ErrorCode::Overloaded);
        entering.pop();
        assert!(turns.take(&stuck, timeout).await.is_ok());
    }
}
