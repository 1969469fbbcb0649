//! Semaphores and read-write locks.

use std::time::Duration;

use coterie_client::{Consistency, Lock};
use coterie_conformance::{run, unique_name};

use crate::connect::{becomes, client};

/// Waits until a lock has these numbers of shares, permits and waiters.
async fn wait_for_lock(lock: &Lock, expected: (u32, u64, u32)) {
    becomes("the lock has its shares, permits and waiters", expected, || async {
        lock.summary(Consistency::Linearizable).await.map(|lock| (lock.shares, lock.permits, lock.info.waiting))
    })
    .await;
}

#[test]
fn a_wait_that_times_out_and_a_dropped_share_leave_no_permit_taken() {
    run(async {
        let semaphore = client(0).await.semaphore(unique_name("sdk-semaphore"), 3);
        let two = semaphore.acquire(2).await.expect("acquire");
        assert!(two.is_held());
        assert!(semaphore.acquire_within(2, Duration::from_millis(50)).await.expect("a response").is_none());
        wait_for_lock(semaphore.as_lock(), (1, 2, 0)).await;

        drop(two);
        wait_for_lock(semaphore.as_lock(), (0, 0, 0)).await;
    });
}

#[test]
fn each_reader_holds_one_permit_until_it_is_dropped() {
    run(async {
        let lock = client(2).await.lock(unique_name("sdk-readers"));
        let shared = lock.client().read_write_lock(lock.name());
        let readers = [shared.read().await.expect("read"), shared.try_read().await.expect("read").expect("no writer")];
        wait_for_lock(&lock, (2, 2, 0)).await;

        drop(readers);
        wait_for_lock(&lock, (0, 0, 0)).await;
    });
}
