//! Gets a request into the queue of its lock.
//!
//! Waiters take turns, so that a burst does not fill the partition's pipeline, which releases need too. Those that find
//! the queue full wait in a line on this sidecar. Only the first in line asks again, because each attempt is a write.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use coterie_core::limits::DEADLINE_MS_DEFAULT;
use coterie_core::machine::lock;
use coterie_core::{ErrorCode, Rejection};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::{LockClaim, LockRequest, Locks};
use crate::applications::sessions::claim::Claim;
use crate::base::deadline::Deadline;
use crate::base::limits::WAITERS_ENTERING_MAX;
use crate::base::retry::Backoff;

type Entered = Result<<LockClaim as Claim>::Guard, Rejection>;

impl Locks {
    /// Enters the queue. If it is full, waits for a place `until` the request's wait ends.
    pub(super) async fn enter_queue(&self, acquire: LockRequest, until: Deadline) -> Entered {
        match self.try_enter(acquire.clone()).await {
            Err(rejection) if lock::is_queue_full(&rejection) => Box::pin(self.wait_for_place(acquire, until)).await,
            entered => entered,
        }
    }

    async fn try_enter(&self, acquire: LockRequest) -> Entered {
        let (partition, request, deadline) = (&acquire.partition, acquire.request, acquire.deadline);
        let overloaded = || {
            let message = format!(
                "{WAITERS_ENTERING_MAX} acquires are entering the queues of locks in partition {partition}, which is \
                 the limit; retry later"
            );
            Rejection::new(ErrorCode::Overloaded, message)
        };
        let _turn = match acquire.wait_ms {
            0 => None,
            _ => {
                Some(self.0.entry_turns.take(partition, deadline.remaining(&self.0.env)).await.ok_or_else(overloaded)?)
            }
        };

        let claim = LockClaim { locks: self.clone(), acquire, tracked: None };
        self.0.sessions.claim(claim, Some(request), deadline).await
    }

    /// Repeats the request under its ID. A partition does not store the rejection of a full queue.
    async fn wait_for_place(&self, mut acquire: LockRequest, until: Deadline) -> Entered {
        let (env, line) = (&self.0.env, (acquire.partition.clone(), acquire.lock.clone()));
        let first_in_line = self.0.overflow.take(&line, until.remaining(env)).await;

        let mut backoff = Backoff::default();
        while first_in_line.is_some() && !until.passed(env) {
            let deadline = acquire.deadline.reset(env, DEADLINE_MS_DEFAULT);
            match self.try_enter(LockRequest { deadline, ..acquire.clone() }).await {
                Err(rejection) if lock::is_queue_full(&rejection) => backoff.wait(&self.0.stopping).await,
                // Later requests of its client have outdated the ID during the wait. None of its attempts holds a place.
                Err(rejection) if rejection.code == ErrorCode::Expired => {
                    acquire.request = self.0.router.mint();
                    backoff.wait(&self.0.stopping).await;
                }
                entered => return entered,
            }
        }
        Err(lock::held_error(&acquire.lock))
    }
}

/// So many turns for each key, in the order of arrival. The callers of one key hold up no other.
pub(super) struct Turns<K, const COUNT: usize>(Mutex<BTreeMap<K, Weak<Semaphore>>>);

impl<K: Ord + Clone, const COUNT: usize> Turns<K, COUNT> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Waits for a turn, which lasts until it is dropped. Returns `None` after `patience`.
    async fn take(&self, key: &K, patience: Duration) -> Option<OwnedSemaphorePermit> {
        timeout(patience, self.semaphore(key).acquire_owned()).await.ok()?.ok()
    }

    fn semaphore(&self, key: &K) -> Arc<Semaphore> {
        let mut semaphores = self.0.lock().expect("no panic while the lock is held");
        semaphores.get(key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let semaphore = Arc::new(Semaphore::new(COUNT));
            semaphores.retain(|_, other| other.strong_count() > 0);
            semaphores.insert(key.clone(), Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

#[cfg(test)]
mod tests {
    use coterie_core::PartitionId;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiters_that_are_stuck_at_one_partition_hold_up_no_other() {
        let (turns, timeout) = (Turns::<_, WAITERS_ENTERING_MAX>::new(), Duration::from_secs(5));
        let [stuck, healthy] = [1, 2].map(|index| PartitionId { group: "data".into(), index });
        let mut entering = Vec::new();
        for _ in 0..WAITERS_ENTERING_MAX {
            entering.push(turns.take(&stuck, timeout).await.unwrap());
        }

        assert!(turns.take(&healthy, timeout).await.is_some());
        assert!(turns.take(&stuck, timeout).await.is_none());
        entering.pop();
        assert!(turns.take(&stuck, timeout).await.is_some());
    }
}
