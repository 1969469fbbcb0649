//! The end of a wait for a lock, as the caller of a client sidecar sees it.

use std::time::Duration;

use coterie_cli::local::{LocalCluster, standard_groups};
use coterie_client::{Client, ClientOptions, Consistency};
use coterie_conformance::harness::{connect, member_names, prepare_cluster, start};
use coterie_conformance::tenants::start_client;
use coterie_conformance::wait::WAIT_TIMEOUT;
use coterie_conformance::wire::primitives::acquire;
use coterie_conformance::{Grpc, Primitives as _, Wire as _, eventually, run};
use coterie_core::limits::{LOCK_WAITERS_MAX, RESULTS_PER_CLIENT_MAX};
use tokio::task::JoinSet;
use uuid::Uuid;

use crate::losses::logged;

/// A read overtakes a release in the background in about every second try.
const TRIES: usize = 30;
/// The holder keeps the lock however busy the machine is.
const HOLD_MS: u64 = 60_000;

/// Starts three members and a client sidecar, and returns its index too.
async fn start_with_pod() -> (LocalCluster, usize) {
    let cluster = prepare_cluster(|_, builder| standard_groups(&member_names(), builder).session_timeout_ms(HOLD_MS));
    start(&cluster, [0, 1, 2]).await;
    let pod = start_client(&cluster, "pod", "team", "web").await;
    (cluster, pod)
}

#[test]
fn a_waiter_has_left_the_queue_when_its_wait_ends() {
    run(async {
        let (cluster, pod) = start_with_pod().await;
        let lock_at = |index| {
            let options = ClientOptions::default().timeout(WAIT_TIMEOUT);
            Client::connect_with(&cluster.endpoint(index), options).expect("an endpoint").lock("ledger")
        };
        let (holder, waiter) = (lock_at(0), lock_at(pod));
        let _held = holder.with_lease(Duration::from_millis(HOLD_MS)).acquire().await.expect("acquire");

        for attempt in 0..TRIES {
            assert!(waiter.acquire_within(Duration::from_millis(20)).await.expect("a response").is_none());
            assert_eq!(holder.get(Consistency::Linearizable).await.expect("get").waiting, 0, "try {attempt}");
        }
    });
}

#[test]
fn a_waiter_at_a_full_queue_outlasts_its_request_id() {
    run(async {
        let (cluster, pod) = start_with_pod().await;
        let options = ClientOptions::default().timeout(WAIT_TIMEOUT);
        let lock = Client::connect_with(&cluster.endpoint(0), options).expect("an endpoint").lock("ledger");
        let held = lock.with_lease(Duration::from_millis(HOLD_MS)).acquire().await.expect("acquire");
        let mut queued = JoinSet::new();
        for lock in std::iter::repeat_n(lock.clone(), LOCK_WAITERS_MAX) {
            queued.spawn(async move { lock.acquire().await.map(drop) });
        }
        eventually("the queue is full", || async {
            let waiting = lock.get(Consistency::Linearizable).await.expect("get").waiting;
            if waiting as usize == LOCK_WAITERS_MAX { Ok(()) } else { Err(waiting.to_string()) }
        })
        .await;

        let (wire, client) = (connect::<Grpc>(&cluster, pod), Uuid::now_v7());
        let identified = || wire.with_request_id(client, Uuid::now_v7());
        let late = identified().acquire(acquire("ledger", 100, HOLD_MS)).await.expect_err("the queue stays full");
        assert_eq!(late.code, "lock_held", "{late}");

        let waiter = identified();
        let outdate_and_release = async {
            for _ in 0..2 * RESULTS_PER_CLIENT_MAX {
                identified().release_lock("ledger", 1).await.expect_err("nobody has this token");
            }
            queued.shutdown().await;
            held.release().await.expect("release");
        };
        let (granted, ()) = tokio::join!(waiter.acquire(acquire("ledger", HOLD_MS, HOLD_MS)), outdate_and_release);
        granted.expect("the waiter gets the lock");
    });
}

#[test]
fn a_lease_that_expires_during_its_release_ends_no_wait() {
    run(async {
        let (cluster, pod) = start_with_pod().await;
        let (other, stream) = (connect::<Grpc<false>>(&cluster, 0), connect::<Grpc<true>>(&cluster, pod));
        let stream = stream.with_deadline(Duration::from_millis(HOLD_MS));
        let wanted = other.acquire(acquire("wanted", 0, HOLD_MS)).await.expect("acquire").token;

        let outage = async {
            eventually("it waits", || async {
                let waiting = other.lock("wanted").await.map_err(|failure| failure.to_string())?.waiting;
                if waiting == 1 { Ok(()) } else { Err(waiting.to_string()) }
            })
            .await;
            let short = stream.acquire(acquire("short", 0, 2_000)).await.expect("acquire").token;
            (0..3).for_each(|member| cluster.pause(member).expect("pause"));
            let expiry = async {
                logged(&cluster, pod, &["lock lease expired"]).await;
                (0..3).for_each(|member| cluster.resume(member).expect("resume"));
            };
            // The release may lose against that of the expiry.
            let _ = tokio::join!(stream.release_lock("short", short), expiry);
            other.with_deadline(WAIT_TIMEOUT).release_lock("wanted", wanted).await.expect("release");
        };
        let (granted, ()) = tokio::join!(stream.acquire(acquire("wanted", HOLD_MS, HOLD_MS)), outage);
        assert!(granted.expect("the waiter has kept its place").token > wanted);
    });
}
