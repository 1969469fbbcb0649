//! Locks.

use std::time::{Duration, Instant};

use coterie_client::{Consistency, Lock, LockGuard, LockInfo, LossReason};
use coterie_conformance::harness::{SESSION_TIMEOUT_MS, start, start_cluster};
use coterie_conformance::{Grpc, Primitives as _, Wire as _, eventually, run, shared_sidecars, unique_name};

use crate::connect::{client, connect_patiently, in_time};

/// Waits until the state of a lock meets a condition.
async fn wait_for_lock(lock: &Lock, what: &str, is: impl Fn(&LockInfo) -> bool) -> LockInfo {
    eventually(what, || async {
        let info = lock.get(Consistency::Linearizable).await.map_err(|error| error.to_string())?;
        if is(&info) { Ok(info) } else { Err(format!("{info:?}")) }
    })
    .await
}

/// Spawns an acquire, and waits until the lock has more than `after` waiters.
async fn spawn_waiter(lock: &Lock, after: u32) -> tokio::task::JoinHandle<LockGuard> {
    let waiter = lock.clone();
    let waiting = tokio::spawn(async move { waiter.acquire().await.expect("acquire") });
    wait_for_lock(lock, "the request is queued", |info| info.waiting > after).await;
    waiting
}

#[test]
fn a_lock_is_not_reentrant_and_a_dropped_guard_releases_it() {
    run(async {
        let lock = client(0).await.lock(unique_name("sdk-guard"));
        assert_eq!(lock.get(Consistency::Linearizable).await.expect("get").token, None);
        let guard = lock.try_acquire().await.expect("a response").expect("the lock is free");
        assert!(guard.is_held() && guard.valid_for() > Duration::ZERO);
        assert!(lock.try_acquire().await.expect("a response").is_none(), "the lock is not reentrant");

        drop(guard);
        wait_for_lock(&lock, "a guard that is dropped releases", |info| info.token.is_none()).await;
    });
}

#[test]
fn a_waiter_that_gives_up_leaves_the_queue() {
    run(async {
        let lock = client(0).await.lock(unique_name("sdk-wait"));
        let held = lock.acquire_within(Duration::MAX).await.expect("acquire").expect("the lock is free");
        let started = Instant::now();
        let wait = Duration::from_millis(300);
        assert!(lock.acquire_within(wait).await.expect("a response").is_none());
        assert!(started.elapsed() >= wait && started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());
        assert!(lock.acquire_within(Duration::ZERO).await.expect("a response").is_none());
        // Dropping the future cancels the request.
        let waiting = spawn_waiter(&client(0).await.lock(lock.name()), 0).await;
        waiting.abort();
        wait_for_lock(&lock, "the waiter is removed", |info| info.waiting == 0).await;
        assert!(held.is_held());
        held.release().await.expect("release");
        // A lock that is granted just after its caller gave up is released.
        for number in 0..60 {
            let impatient = Duration::from_micros(100 * number);
            // The race between the grant and the timeout is intended.
            if let Ok(guard) = tokio::time::timeout(impatient, lock.acquire()).await {
                drop(guard.expect("acquire"));
            }
        }
        wait_for_lock(&lock, "the lock is free", |info| info.token.is_none() && info.waiting == 0).await;
    });
}

#[test]
fn a_release_reports_whether_the_lock_was_still_held() {
    run(async {
        let lock = client(0).await.lock(unique_name("sdk-release"));
        let guard = lock.acquire().await.expect("acquire");
        // Any client with the token may release the lock, as a person does when an application hangs.
        let token = guard.token().0;
        let elsewhere = <Grpc>::connect(&shared_sidecars().await[1].endpoint());
        elsewhere.release_lock(lock.name(), token).await.expect("release");
        let failure = elsewhere.release_lock(lock.name(), token).await.expect_err("the lock is already released");
        assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("token_unknown", "never"), "{failure}");
        let error = guard.release().await.expect_err("the lock was already lost");
        assert_eq!(error.code(), "token_unknown", "{error}");

        let guard = lock.acquire().await.expect("acquire");
        elsewhere.release_lock(lock.name(), guard.token().0).await.expect("release");
        let reason = in_time("the holder is notified", guard.lost()).await;
        assert!(matches!(reason, LossReason::Revoked(_)), "{reason:?}");
        assert!(!guard.is_held());
        let error = lock.with_lease(Duration::from_millis(1)).try_acquire().await.expect_err("too short");
        assert!(error.to_string().starts_with("invalid_argument: ttl_ms: "), "{error}");
        let error = client(0).await.lock("a/b").try_acquire().await.expect_err("an invalid name");
        assert!(error.to_string().starts_with("invalid_argument: lock: "), "{error}");
    });
}

#[test]
fn a_lock_that_is_granted_late_in_its_lease_is_renewed_before_it_is_returned() {
    const LEASE: Duration = Duration::from_secs(4);
    run(async {
        let lock = client(0).await.lock(unique_name("sdk-late")).with_lease(LEASE);
        let first = lock.acquire().await.expect("acquire");

        let asked = Instant::now();
        let wait = async { lock.acquire().await.expect("acquire").valid_for() + asked.elapsed() };
        let hold = async {
            // plays work that takes most of a lease
            tokio::time::sleep(LEASE * 3 / 4).await;
            first.release().await.expect("release");
        };
        let (valid_until, ()) = tokio::join!(wait, hold);

        assert!(valid_until > LEASE * 5 / 4, "the validity ends {valid_until:?} after the request");
    });
}

#[test]
fn a_lock_of_an_application_that_dies_is_released_at_once() {
    run(async {
        let endpoint = shared_sidecars().await[0].endpoint();
        let lock = client(1).await.lock(unique_name("sdk-dies"));
        let (lock_name, holds) = (lock.name().to_owned(), tokio::sync::oneshot::channel());
        // Shutting down a runtime closes its connections without a release, like killing a process.
        let (dies, application) = std::sync::mpsc::channel::<()>();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
            let runtime = runtime.expect("build a runtime");
            let guard = runtime
                .block_on(async { connect_patiently(&endpoint).lock(lock_name).acquire().await.expect("acquire") });
            holds.0.send(guard.token()).expect("the test waits");
            application.recv().expect("the test signals the exit");
            runtime.shutdown_background();
            drop(guard);
        });
        let token = holds.1.await.expect("the client holds the lock");
        let next = spawn_waiter(&lock, 0).await;
        let killed = Instant::now();
        dies.send(()).expect("the application thread runs");
        let next = in_time("the waiter holds the lock", next).await.expect("no panic");
        println!("the lock of a dead application was granted to the waiter after {:?}", killed.elapsed());
        assert!(next.token() > token && killed.elapsed() < Duration::from_millis(SESSION_TIMEOUT_MS));
        thread.join().expect("no panic");
    });
}

#[test]
fn a_lease_is_renewed_as_long_as_its_guard_lives() {
    run(async {
        let lock = client(0).await.lock(unique_name("sdk-renewed")).with_lease(Duration::from_secs(1));
        let guard = lock.acquire().await.expect("acquire");
        let started = Instant::now();
        eventually("three lease periods have passed", || async {
            assert!(guard.is_held(), "{:?}", started.elapsed());
            if started.elapsed() > Duration::from_secs(3) { Ok(()) } else { Err(format!("{:?}", started.elapsed())) }
        })
        .await;
        drop(guard);
        wait_for_lock(&lock, "the lock is released", |info| info.token.is_none()).await;
    });
}

/// Waits until `next` is granted the lock, and asserts that `guard` has stopped reporting it as held.
async fn assert_lost_before_grant(guard: &LockGuard, next: tokio::task::JoinHandle<LockGuard>) -> LockGuard {
    let next = in_time("the waiter holds the lock", next).await.expect("no panic");
    assert!(!guard.is_held(), "{:?}", guard.valid_for());
    assert!(next.token() > guard.token());
    next
}

#[test]
fn s37_the_holder_on_a_paused_or_killed_sidecar_is_notified_before_the_next_grant() {
    run(async {
        let cluster = start_cluster().await;
        let session = Duration::from_millis(SESSION_TIMEOUT_MS);
        let lock_at = |index: usize, name: &str| connect_patiently(&cluster.endpoint(index)).lock(name);

        let killed = lock_at(2, "killed").acquire().await.expect("acquire");
        let next = spawn_waiter(&lock_at(1, "killed"), 0).await;
        let started = Instant::now();
        cluster.kill(2).expect("kill");
        assert_eq!(in_time("the client is notified", killed.lost()).await, LossReason::Disconnected);
        assert!(started.elapsed() < session / 2 && !next.is_finished(), "the holder is notified at once");
        assert_lost_before_grant(&killed, next).await;
        println!("a killed sidecar's lock was granted to the waiter after {:?}", started.elapsed());
        start(&cluster, [2]).await;
        in_time("the restarted sidecar responds", lock_at(2, "killed").acquire_within(Duration::from_millis(1)))
            .await
            .expect("a response");

        let paused = lock_at(0, "paused").acquire().await.expect("acquire");
        let next = spawn_waiter(&lock_at(1, "paused"), 0).await;
        let started = Instant::now();
        cluster.pause(0).expect("pause");
        assert_eq!(in_time("the client is notified", paused.lost()).await, LossReason::Expired);
        assert!(!next.is_finished(), "the holder is notified before the next grant");
        assert_lost_before_grant(&paused, next).await;
        println!("a paused sidecar's lock was granted to the waiter after {:?}", started.elapsed());
        cluster.resume(0).expect("resume");
    });
}
