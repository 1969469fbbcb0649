//! Semaphores and read-write locks.

use std::time::Duration;

use coterie_client::{Consistency, Lock, LossReason};
use coterie_conformance::{run, shared_sidecars, unique_name};

use crate::connect::{becomes, client, code, connect_patiently, in_time};
use crate::proxy::Proxy;

/// Waits until a lock has these numbers of shares, permits and waiters.
async fn wait_for_lock(lock: &Lock, expected: (u32, u64, u32)) {
    becomes("the lock has its shares, permits and waiters", expected, || async {
        lock.summary(Consistency::Linearizable).await.map(|lock| (lock.shares, lock.permits, lock.info.waiting))
    })
    .await;
}

#[test]
fn a_semaphore_grants_at_most_its_permits_and_nobody_overtakes_a_waiter() {
    run(async {
        let lock = client(0).await.lock(unique_name("sdk-semaphore"));
        let (semaphore, elsewhere) =
            (lock.client().semaphore(lock.name(), 3), client(1).await.semaphore(lock.name(), 3));
        let two = semaphore.acquire(2).await.expect("acquire");
        assert!(two.is_held());
        assert!(semaphore.acquire_within(2, Duration::from_millis(50)).await.expect("a response").is_none());
        wait_for_lock(semaphore.as_lock(), (1, 2, 0)).await;
        let waiter = tokio::spawn(async move { elsewhere.acquire(3).await });
        wait_for_lock(&lock, (1, 2, 1)).await;
        assert!(semaphore.try_acquire(1).await.expect("a response").is_none(), "a permit is free, but one waits");

        two.release().await.expect("release");
        let all = in_time("the waiter is granted", waiter).await.expect("no panic").expect("acquire");
        wait_for_lock(&lock, (1, 3, 0)).await;
        assert_eq!(lock.get(Consistency::Linearizable).await.expect("get").token, None, "a share has no token");
        drop(all);
        wait_for_lock(&lock, (0, 0, 0)).await;
        assert_eq!([code(semaphore.acquire(0).await), code(semaphore.acquire(4).await)], ["invalid_argument"; 2]);
    });
}

#[test]
fn readers_share_a_lock_and_a_waiting_writer_comes_before_later_readers() {
    run(async {
        let lock = client(2).await.lock(unique_name("sdk-readers"));
        let shared = lock.client().read_write_lock(lock.name());
        let readers = [shared.read().await.expect("read"), shared.try_read().await.expect("read").expect("no writer")];
        assert!(shared.try_write().await.expect("a response").is_none());
        let writer = tokio::spawn({
            let shared = shared.clone();
            async move { shared.write().await }
        });
        wait_for_lock(&lock, (2, 2, 1)).await;
        assert!(shared.try_read().await.expect("a response").is_none());

        drop(readers);
        let guard = in_time("the writer is granted", writer).await.expect("no panic").expect("write");
        assert!(shared.try_read().await.expect("a response").is_none());
        lock.client().map(lock.name()).fenced(guard.fence()).put("key", "value").await.expect("a writer has a fence");
    });
}

#[test]
fn a_broken_connection_ends_the_share_of_a_stream_but_not_that_of_a_lease() {
    run(async {
        let lock = client(0).await.lock(unique_name("sdk-share-cut"));
        let proxy = Proxy::start(&shared_sidecars().await[0].endpoint()).await;
        let semaphore = connect_patiently(&proxy.endpoint()).semaphore(lock.name(), 3);
        let by_stream = semaphore.acquire(1).await.expect("acquire");
        let by_lease = semaphore.with_lease(Duration::from_secs(60)).acquire(2).await.expect("acquire");
        proxy.cut();
        assert_eq!(in_time("the holder is notified", by_stream.lost()).await, LossReason::Disconnected);
        wait_for_lock(&lock, (1, 2, 0)).await;
        becomes("the lease is renewed", true, || async { Ok(by_lease.is_held()) }).await;
        by_lease.release().await.expect("release");
    });
}
