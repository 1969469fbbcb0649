//! Maps and locks while members are killed, over gRPC and HTTP.

use std::time::{Duration, Instant};

use coterie_cli::local::LocalCluster;
use coterie_conformance::harness::{partition_leader, start, start_cluster};
use coterie_conformance::wire::primitives::{MapChange, acquire, get, put, watch};
use coterie_conformance::{Events, Failure, Grpc, Http, Primitives as _, Wire, eventually, run};
use coterie_proto::v1;

fn wires<W: Wire>(cluster: &LocalCluster) -> [W; 3] {
    [0, 1, 2].map(|index| W::connect(&cluster.endpoint(index)))
}

/// Writes keys in sequence, retrying each until it is acknowledged. Returns their revisions.
async fn put_all<W: Wire>(wire: &W, map: &str, numbers: std::ops::Range<usize>) -> Vec<u64> {
    let mut revisions = Vec::new();
    for number in numbers {
        let (key, value) = (format!("k-{number}"), number.to_string());
        // All retries share one request ID, so the write is applied once.
        let wire = wire.with_request_id(uuid::Uuid::now_v7(), uuid::Uuid::now_v7());
        let written = eventually("the write is acknowledged", || async {
            wire.put(put(map, &key, &value)).await.map_err(|failure| failure.to_string())
        });
        revisions.push(written.await.revision);
    }
    revisions
}

/// Reads the next `count` changes, which must be puts. Returns their revisions and the last event ID.
async fn read_puts(events: &mut Events<v1::MapEvent>, count: usize) -> (Vec<u64>, String) {
    let (mut revisions, mut last) = (Vec::new(), String::new());
    while revisions.len() < count {
        let event = events.changed().await.expect("the watch continues");
        assert!(matches!(event.kind, Some(MapChange::Put(_))), "{event:?}");
        revisions.push(event.revision);
        last = event.id;
    }
    (revisions, last)
}

async fn check_watch_across_leader_kill<W: Wire>(cluster: &LocalCluster, map: &str) {
    let wires = wires::<W>(cluster);
    put_all(&wires[0], map, 0..1).await;
    let leader = partition_leader(cluster, "map", map, None).await;
    let (second, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut at_leader = wires[leader].watch_map(watch(map, "", "")).await.expect("watch");
    let mut elsewhere = wires[second].watch_map(watch(map, "", "")).await.expect("watch");
    at_leader.view().await;
    elsewhere.view().await;
    let mut expected = put_all(&wires[third], map, 1..40).await;
    let (seen, last) = read_puts(&mut at_leader, expected.len() / 2).await;
    assert_eq!(seen, expected[..seen.len()]);
    cluster.kill(leader).expect("kill");
    expected.extend(put_all(&wires[third], map, 40..80).await);
    // One watch continues by itself. The other resumes through another member, after the last event ID that it
    // delivered.
    let (whole, _) = read_puts(&mut elsewhere, expected.len()).await;
    assert_eq!(whole, expected);
    let mut resumed = eventually("the watch is resumed", || async {
        wires[third].watch_map(watch(map, "", &last)).await.map_err(|failure| failure.to_string())
    })
    .await;
    let (rest, _) = read_puts(&mut resumed, expected.len() - seen.len()).await;
    assert_eq!(rest, expected[seen.len()..]);
    start(cluster, [leader]).await;
    // Every acknowledged write is readable, also through the member that was killed.
    for (number, revision) in expected.iter().enumerate().map(|(offset, revision)| (offset + 1, revision)) {
        let entry = wires[leader].entry(get(map, &format!("k-{number}"))).await.expect("get").entry.expect("an entry");
        assert_eq!((entry.revision, &entry.value[..]), (*revision, number.to_string().as_bytes()));
    }
}

#[test]
fn s112_d17_a_map_watch_has_no_gap_or_duplicate_across_a_kill_of_the_leader() {
    run(async {
        let cluster = start_cluster().await;
        check_watch_across_leader_kill::<Grpc>(&cluster, "over-grpc").await;
        check_watch_across_leader_kill::<Http>(&cluster, "over-http").await;
    });
}

/// Kills the holder's sidecar. Checks that the waiter is granted the lock within its wait, which is shorter than the
/// holder's lease, and not before the holder's guarantee ends.
async fn check_lock_passes_to_waiter<W: Wire>(cluster: &LocalCluster, victim: usize, lock: &str, before: u64) -> u64 {
    let wires = wires::<W>(cluster);
    let (second, third) = ((victim + 1) % 3, (victim + 2) % 3);
    let requested = wires[victim].acquire(acquire(lock, 0, 60_000)).await;
    let held = requested.unwrap_or_else(|failure: Failure| panic!("acquire {lock}: {failure}"));
    assert!(held.token > before);
    let next = wires[second].with_deadline(Duration::from_secs(20));
    let waiting = next.acquire(acquire(lock, 20_000, 60_000));
    let killing = async {
        eventually("the request is waiting", || async {
            let seen = wires[third].lock(lock).await.map_err(|failure| failure.to_string())?;
            if seen.waiting == 1 { Ok(()) } else { Err(format!("{seen:?}")) }
        })
        .await;
        let requested = Instant::now();
        let guaranteed_ms = wires[victim].renew_lock(lock, held.token).await.expect("renew").ttl_ms;
        let killed = Instant::now();
        cluster.kill(victim).expect("kill");
        (requested, killed, guaranteed_ms)
    };
    let (granted, (requested, killed, guaranteed_ms)) = tokio::join!(waiting, killing);
    let granted = granted.expect("the waiter is granted the lock");
    let (since_request, since_killed) = (requested.elapsed(), killed.elapsed());
    println!("{lock}: guaranteed for {guaranteed_ms} ms; the waiter held it {since_killed:?} after the kill");
    assert!(granted.token > held.token);
    assert!(since_request >= Duration::from_millis(guaranteed_ms), "not before the deadline: {since_request:?}");
    assert_eq!(wires[third].lock(lock).await.expect("get").token, granted.token);
    start(cluster, [victim]).await;
    let failure = wires[victim].renew_lock(lock, held.token).await.expect_err("the lock is lost");
    assert_eq!(failure.code, "token_unknown", "{failure}");
    wires[victim].release_lock(lock, granted.token).await.expect("release");
    granted.token
}

async fn locks_survive_kills<W: Wire>(cluster: &LocalCluster, lock: &str) {
    let mut token = 0;
    // One of the three victims leads the partition.
    for victim in 0..3 {
        token = check_lock_passes_to_waiter::<W>(cluster, victim, lock, token).await;
    }
    // If only the partition's leader is killed, the holder keeps the lock and its token.
    let leader = partition_leader(cluster, "lock", lock, None).await;
    let (wires, second) = (wires::<W>(cluster), (leader + 1) % 3);
    let held = wires[second].acquire(acquire(lock, 0, 60_000)).await.expect("acquire");
    assert!(held.token > token);
    cluster.kill(leader).expect("kill");
    partition_leader(cluster, "lock", lock, Some(leader)).await;
    let seen = eventually("the new leader reports the lock", || async {
        wires[second].lock(lock).await.map_err(|failure| failure.to_string())
    })
    .await;
    assert_eq!(seen.token, held.token);
    assert!(wires[second].renew_lock(lock, held.token).await.is_ok());
    eventually("other clients get `lock_held`", || async {
        match wires[(leader + 2) % 3].acquire(acquire(lock, 0, 60_000)).await {
            Ok(granted) => panic!("{granted:?}, while {held:?} is held"),
            Err(failure) if failure.code == "lock_held" => Ok(()),
            Err(failure) => Err(failure.to_string()),
        }
    })
    .await;
    wires[second].release_lock(lock, held.token).await.expect("release");
    let next = wires[(leader + 2) % 3].acquire(acquire(lock, 0, 60_000)).await.expect("acquire");
    assert!(next.token > held.token);
    start(cluster, [leader]).await;
}

#[test]
fn s112_the_lock_of_a_killed_sidecar_passes_to_the_waiter_and_tokens_rise() {
    run(async {
        let cluster = start_cluster().await;
        locks_survive_kills::<Grpc>(&cluster, "over-grpc").await;
        locks_survive_kills::<Http>(&cluster, "over-http").await;
    });
}

#[test]
fn a_lock_is_not_renewed_past_the_deadline_of_its_sidecars_session() {
    run(async {
        let cluster = start_cluster().await;
        let [wire, ..] = wires::<Http>(&cluster);
        let request = v1::AcquireRequest { lock: "nightly".to_owned(), ttl_ms: 600_000, ..Default::default() };
        let token = wire.acquire(request).await.expect("acquire").token;
        // This sidecar cannot tell whether the others are down or are granting the lock to another client.
        (1..3).for_each(|index| cluster.kill(index).expect("kill"));
        let rejection = eventually("the renewal is rejected", || async {
            let renewed = wire.renew_lock("nightly", token).await;
            assert!(
                !renewed.as_ref().is_ok_and(|renewed| renewed.ttl_ms == 0),
                "a successful renewal guarantees some time"
            );
            renewed.err().ok_or("renewed".to_owned())
        });
        assert_eq!(rejection.await.code, "no_quorum");
    });
}

#[test]
fn a_wait_for_permits_fails_at_a_leader_without_a_quorum() {
    run(wait_for_permits_without_a_quorum(|leader| leader));
}

#[test]
fn a_wait_for_permits_fails_at_a_follower_without_a_quorum() {
    run(wait_for_permits_without_a_quorum(|leader| (leader + 1) % 3));
}

async fn wait_for_permits_without_a_quorum(choose_survivor: impl Fn(usize) -> usize) {
    let cluster = start_cluster().await;
    let (map, key, hour_ms) = ("limits".to_owned(), "k".to_owned(), 3_600_000);
    let take =
        v1::TakePermitsRequest { map, key, limit: 9, period_ms: hour_ms, wait_ms: hour_ms, ..Default::default() };
    let survivor = choose_survivor(partition_leader(&cluster, "map", &take.map, None).await);
    let wire = Grpc::<true>::connect(&cluster.endpoint(survivor));
    wire.take_permits(take.clone()).await.expect("take");

    (0..3).filter(|index| *index != survivor).for_each(|index| cluster.kill(index).expect("kill"));
    let failure = wire.with_deadline(Duration::from_secs(1)).take_permits(take).await.expect_err("no majority");
    assert_eq!(failure.code, "no_quorum", "{failure}");
}
