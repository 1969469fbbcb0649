//! Locks.

use std::time::{Duration, Instant};

use coterie_conformance::harness::{clients, shared_sidecars};
use coterie_conformance::wire::primitives::acquire;
use coterie_conformance::{Wire, all_wires, eventually, unique_name};
use coterie_proto::v1;
use uuid::Uuid;

/// Waits until a lock has this many waiters.
pub(crate) async fn until_waiting<W: Wire>(wire: &W, lock: &str, waiting: u32) -> v1::Lock {
    eventually("tasks are waiting", || async {
        let seen = wire.lock(lock).await.map_err(|failure| failure.to_string())?;
        if seen.waiting == waiting { Ok(seen) } else { Err(format!("{seen:?}")) }
    })
    .await
}

all_wires! {
    async fn a_lock_is_granted_in_request_order_through_any_member_with_rising_tokens<W: Wire>() {
        let wires = clients::<W>().await;
        let lock = unique_name("fair");
        let mut token = wires[0].acquire(acquire(&lock, 0, 60_000)).await.expect("acquire").token;
        assert_eq!(wires[1].lock(&lock).await.expect("get").sidecar, shared_sidecars().await[0].name);
        let failure = wires[1].acquire(acquire(&lock, 0, 0)).await.expect_err("the lock is held");
        assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("lock_held", "later"), "{failure}");
        let local = tokio::task::LocalSet::new();
        local.run_until(async {
            let mut queue = Vec::new();
            for index in [1, 2, 0, 2] {
                let (wire, request) = (wires[index].with_deadline(Duration::from_secs(60)), acquire(&lock, 60_000, 60_000));
                queue.push(tokio::task::spawn_local(async move { wire.acquire(request).await }));
                until_waiting(&wires[0], &lock, u32::try_from(queue.len()).expect("a small number")).await;
            }
            for (served, next) in queue.into_iter().enumerate() {
                assert!(!next.is_finished(), "one holder at a time");
                // A client with the token may release through any member.
                wires[served % 3].release_lock(&lock, token).await.expect("release");
                let granted = next.await.expect("no panic").expect("acquire");
                assert!(granted.token > token && granted.ttl_ms > 0);
                token = granted.token;
                assert_eq!(wires[1].lock(&lock).await.expect("get").token, token);
            }
        }).await;
        wires[0].release_lock(&lock, token).await.expect("release");
        let again = wires[2].release_lock(&lock, token).await.expect_err("the lock is already released");
        assert_eq!((again.code.as_str(), again.retry.as_str()), ("token_unknown", "never"), "{again}");
        let free = wires[1].lock(&lock).await.expect("get");
        assert_eq!((free.token, free.waiting), (0, 0));
        let next = wires[1].acquire(acquire(&lock, 0, 60_000)).await.expect("acquire").token;
        assert!(next > token, "tokens also rise after the lock was free");
    }

    async fn a_waiter_that_times_out_or_disconnects_leaves_the_queue<W: Wire>() {
        let [a, b, c] = clients::<W>().await;
        let lock = unique_name("impatient");
        let held = a.acquire(acquire(&lock, 0, 60_000)).await.expect("acquire");
        let started = Instant::now();
        let failure = b.acquire(acquire(&lock, 300, 0)).await.expect_err("the lock is held longer than the wait");
        assert_eq!(failure.code, "lock_held", "{failure}");
        assert!(started.elapsed() >= Duration::from_millis(300), "{:?}", started.elapsed());
        assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
        // The deadline is shorter than the wait.
        let failure = b.with_deadline(Duration::from_millis(400)).acquire(acquire(&lock, 60_000, 0)).await;
        assert_eq!(failure.expect_err("the lock is held longer than the wait").code, "lock_held");
        // The caller drops the call.
        {
            let waiting = c.acquire(acquire(&lock, 60_000, 0));
            tokio::pin!(waiting);
            tokio::select! {
                granted = &mut waiting => panic!("{granted:?}"),
                _ = until_waiting(&b, &lock, 1) => {}
            }
        }
        until_waiting(&b, &lock, 0).await;
        assert_eq!(b.lock(&lock).await.expect("get").token, held.token);
    }

    async fn an_unrenewed_lock_passes_to_the_waiter_only_after_its_lease_expires<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let lock = unique_name("lease");
        let started = Instant::now();
        let held = a.acquire(acquire(&lock, 0, 1_000)).await.expect("acquire");
        assert!(held.ttl_ms > 0 && held.ttl_ms <= 1_000, "{}", held.ttl_ms);
        let renewing = Instant::now();
        let renewed = a.renew_lock(&lock, held.token).await.expect("renew");
        let elsewhere = b.renew_lock(&lock, held.token).await.expect_err("only the acquiring sidecar renews");
        assert_eq!(elsewhere.code, "token_unknown", "{elsewhere}");
        let next = b.with_deadline(Duration::from_secs(20)).acquire(acquire(&lock, 20_000, 60_000)).await.expect("acquire");
        let took = renewing.elapsed();
        assert!(next.token > held.token);
        assert!(took >= Duration::from_millis(renewed.ttl_ms), "the lease was guaranteed for {} ms, and ended after {took:?}", renewed.ttl_ms);
        assert!(started.elapsed() < Duration::from_secs(3), "{:?}", started.elapsed());
        let failure = a.renew_lock(&lock, held.token).await.expect_err("the lease has expired");
        assert_eq!(failure.code, "token_unknown", "{failure}");
        let failure = a.release_lock(&lock, held.token).await.expect_err("the lease has expired");
        assert_eq!(failure.code, "token_unknown", "{failure}");
        assert_eq!(b.lock(&lock).await.expect("get").token, next.token, "the next holder keeps the lock");
    }

    async fn s112_d11_an_acquire_that_is_sent_again_gives_the_same_token<W: Wire>() {
        let [a, b, _] = clients::<W>().await;
        let lock = unique_name("again");
        let wire = a.with_request_id(Uuid::now_v7(), Uuid::now_v7());
        let first = wire.acquire(acquire(&lock, 0, 60_000)).await.expect("acquire");
        let again = wire.acquire(acquire(&lock, 0, 60_000)).await.expect("the same request succeeds");
        assert_eq!(again.token, first.token);
        let seen = b.lock(&lock).await.expect("get");
        assert_eq!((seen.token, seen.waiting), (first.token, 0), "the retry queues no second request");
        a.release_lock(&lock, first.token).await.expect("release");
        let failure = wire.acquire(acquire(&lock, 0, 60_000)).await.expect_err("the grant has been released");
        assert_eq!(failure.code, "token_unknown", "{failure}");
    }

    async fn bad_input_about_locks_is_rejected_with_the_name_of_the_field<W: Wire>() {
        let [a, ..] = clients::<W>().await;
        let lock = unique_name("bad");
        let cases = [
            (a.acquire(acquire("a/b", 0, 0)).await.map(|_| ()), "lock"),
            (a.acquire(acquire(&"l".repeat(254), 0, 0)).await.map(|_| ()), "lock"),
            (a.acquire(acquire(&lock, 0, 999)).await.map(|_| ()), "ttl_ms"),
            (a.acquire(acquire(&lock, 0, 3_600_001)).await.map(|_| ()), "ttl_ms"),
            (a.renew_lock(&lock, 0).await.map(|_| ()), "token"),
            (a.release_lock(&lock, 0).await.map(|_| ()), "token"),
            (a.lock("a/b").await.map(|_| ()), "lock"),
        ];
        for (response, field) in cases {
            let failure = response.expect_err("the input is invalid");
            assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("invalid_argument", "never"), "{failure}");
            assert!(failure.message.starts_with(&format!("{field}: ")), "{field}: {failure}");
        }
        assert_eq!(a.lock(&lock).await.expect("get").token, 0, "nothing was applied");
        let failure = a.release_lock(&lock, 12_345).await.expect_err("the token was never granted");
        assert_eq!(failure.code, "token_unknown", "{failure}");
    }
}
