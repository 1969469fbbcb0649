//! Bounds the waiters of each partition group, so that those of one tenant keep out no others.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use coterie_core::{ErrorCode, PartitionGroupName, Rejection};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::base::limits::PERMIT_WAITERS_MAX;

#[derive(Default)]
pub(super) struct WaiterCapacity(Mutex<BTreeMap<PartitionGroupName, Arc<Semaphore>>>);

impl WaiterCapacity {
    /// Counts a waiter until the result is dropped.
    pub(super) fn reserve(&self, group: &PartitionGroupName) -> Result<OwnedSemaphorePermit, Rejection> {
        let mut groups = self.0.lock().expect("no panic while the lock is held");
        if !groups.contains_key(group) {
            groups.retain(|_, room| room.available_permits() < PERMIT_WAITERS_MAX);
            groups.insert(group.clone(), Arc::new(Semaphore::new(PERMIT_WAITERS_MAX)));
        }

        Arc::clone(&groups[group]).try_acquire_owned().map_err(|_| {
            let message = format!(
                "{PERMIT_WAITERS_MAX} calls wait for permits in partition group `{group}`, which is the limit; retry later"
            );
            Rejection::new(ErrorCode::Overloaded, message)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_waiters_of_one_partition_group_keep_out_only_its_own() {
        let (capacity, shop) = (WaiterCapacity::default(), "shop".into());
        let mut waiters: Vec<_> = (0..PERMIT_WAITERS_MAX).map(|_| capacity.reserve(&shop).unwrap()).collect();
        assert!(capacity.reserve(&"mail".into()).is_ok());
        assert_eq!(capacity.reserve(&shop).unwrap_err().code, ErrorCode::Overloaded);

        drop(waiters.pop());
        assert!(capacity.reserve(&shop).is_ok());
    }
}
