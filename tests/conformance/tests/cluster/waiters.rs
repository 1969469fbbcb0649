//! Calls that wait keep no holder from renewing or releasing.

use std::time::Duration;

use coterie_cli::local::LocalCluster;
use coterie_conformance::harness::{connect, grpc};
use coterie_conformance::wire::JoinParams;
use coterie_conformance::wire::primitives::{acquire, put};
use coterie_conformance::{Failure, Grpc, Http, Primitives as _, Wire, eventually, run};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

/// More than a sidecar's requests in flight, and than the window of a stream.
const WAITERS: usize = 1_100;
const MINUTE_MS: u64 = 60_000;

/// Each waiter has a socket, and the usual soft limit of open files is 1,024.
async fn start_member() -> LocalCluster {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("raise the limit");
    LocalCluster::start(1).await.expect("start")
}

/// Sends requests without their bodies until one is turned away. They keep their slots while the sockets are open.
async fn stall(cluster: &LocalCluster, route: &str) -> Vec<TcpStream> {
    let head = format!("{route} HTTP/1.1\r\nHost: localhost\r\nCoterie-Timeout-Ms: 60000\r\nContent-Length: 1\r\n\r\n");
    let mut stalled = Vec::new();
    for _ in 0..WAITERS {
        let mut socket = TcpStream::connect(cluster.endpoint(0).trim_start_matches("http://")).await.expect("connect");
        socket.write_all(head.as_bytes()).await.expect("write");
        stalled.push(socket);
    }

    // Only those beyond the limit are answered.
    let mut answers: FuturesUnordered<_> = stalled.iter().map(|socket| async { socket.peek(&mut [0]).await }).collect();
    answers.next().await.expect("there are requests").expect("an answer");
    drop(answers);
    stalled
}

#[track_caller]
fn assert_overloaded(failure: &Failure, limit: &str) {
    assert!(failure.code == "overloaded" && failure.message.contains(limit), "{failure}");
}

async fn holders_get_past_waiters<W: Wire>() {
    let cluster = start_member().await;
    let (wire, locks) = (connect::<W>(&cluster, 0).with_deadline(Duration::from_millis(MINUTE_MS)), ["one", "two"]);
    let token = wire.acquire(acquire("one", 0, MINUTE_MS)).await.expect("acquire").token;
    wire.acquire(acquire("two", 0, MINUTE_MS)).await.expect("acquire");

    let wait = |number: usize| wire.acquire(acquire(locks[number % 2], MINUTE_MS, MINUTE_MS));
    let mut waiters: FuturesUnordered<_> = (0..WAITERS).map(wait).collect();
    let holder = async {
        for lock in locks {
            eventually("all wait", || async {
                let waiting = wire.lock(lock).await.map_err(|failure| failure.to_string())?.waiting;
                if waiting as usize == WAITERS / 2 { Ok(()) } else { Err(waiting.to_string()) }
            })
            .await;
        }
        wire.renew_lock("one", token).await.expect("renew");
        wire.release_lock("one", token).await.expect("release");
    };
    let successor = async { waiters.next().await.expect("there are waiters").expect("the first to end is granted") };
    assert!(tokio::join!(holder, successor).1.token > token);
}

#[test]
fn more_waiters_than_request_slots_keep_no_holder_from_releasing_on_any_wire() {
    run(holders_get_past_waiters::<Http>());
    run(holders_get_past_waiters::<Grpc<false>>());
    run(holders_get_past_waiters::<Grpc<true>>());
}

#[test]
fn claims_are_renewed_and_released_while_stalled_requests_take_every_slot() {
    run(async {
        let cluster = start_member().await;
        let (http, grpc) = (connect::<Http>(&cluster, 0), grpc(&cluster, 0));
        let token = http.acquire(acquire("lock", 0, MINUTE_MS)).await.expect("acquire").token;
        let member = http.join("crew", JoinParams::lease(MINUTE_MS)).await.expect("join").member.expect("a member").id;

        let _puts = stall(&cluster, "PUT /v1/maps/m/entries/k").await;
        assert_overloaded(&grpc.put(put("m", "k", "1")).await.expect_err("no slot is free"), "1024 requests");

        http.renew_lock("lock", token).await.expect("renew");
        grpc.renew("crew", member).await.expect("renew");
        http.release_lock("lock", token).await.expect("release");
        grpc.leave("crew", member).await.expect("leave");
    });
}

#[test]
fn renewals_have_slots_of_their_own_and_no_more() {
    run(async {
        let cluster = start_member().await;
        let (http, grpc) = (connect::<Http>(&cluster, 0), grpc(&cluster, 0));
        let token = http.acquire(acquire("lock", 0, MINUTE_MS)).await.expect("acquire").token;
        let member = http.join("crew", JoinParams::lease(MINUTE_MS)).await.expect("join").member.expect("a member").id;

        let _puts = stall(&cluster, "PUT /v1/maps/m/entries/k").await;
        let _releases = stall(&cluster, "POST /v1/locks/other/release").await;
        assert_overloaded(&grpc.release_lock("lock", token).await.expect_err("no slot is free"), "2048 requests");
        http.renew_lock("lock", token).await.expect("renew");
        grpc.renew_lock("lock", token).await.expect("renew");
        http.renew("crew", member).await.expect("renew");
        grpc.renew("crew", member).await.expect("renew");

        let _renewals = stall(&cluster, "POST /v1/locks/other/renew").await;
        assert_overloaded(&grpc.renew_lock("lock", token).await.expect_err("no slot is free"), "1024 renewals");
    });
}
