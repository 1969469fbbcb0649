//! Full volumes and full memory.

use std::time::Duration;

use crate::common::memory::{MemoryCluster, get, put};
use crate::common::*;
use coterie_core::command::{Command, GroupOp, MapOp, Query, Reply};
use coterie_core::{ErrorCode, GroupName, version};
use coterie_replication::{Partition, ProposeError, ReadKind};

fn rejection<T: std::fmt::Debug>(result: Result<T, ProposeError>) -> (ErrorCode, String) {
    match result.unwrap_err() {
        ProposeError::Rejected(rejection) => (rejection.code, rejection.message),
        ProposeError::NotLeader(leader) => panic!("not the leader; {leader:?} is"),
    }
}

#[tokio::test(start_paused = true)]
async fn full_volumes_reject_writes_but_allow_elections_reads_and_the_reserve_and_recover() {
    let mut cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let client = Client::new();
    for node in cluster.nodes() {
        cluster.set_free_bytes(node, 2 * SEGMENT_BYTES).await;
    }
    let leader = cluster.leader().await;
    let (code, message) = rejection(cluster.replica(leader).propose(client.body(create("b")), DEADLINE).await);
    assert_eq!(code, ErrorCode::StorageFull);
    assert!(message.contains(&member(leader).0) && message.contains("bytes left"), "{message}");

    // A majority accepts a new leader's first entry even with no free space at all.
    for node in cluster.nodes() {
        cluster.set_free_bytes(node, 0).await;
    }
    cluster.crash(leader).await;
    let leader = cluster.leader().await;
    let replica = cluster.replica(leader);
    let group = Query::Group(GroupName::from("a"));
    within(async { while replica.read(&group, ReadKind::Linearizable, DEADLINE).await.is_err() {} }).await;
    assert_eq!(rejection(replica.propose(client.body(create("b")), DEADLINE).await).0, ErrorCode::StorageFull);
    within(replica.propose_from_reserve(client.body(create("from-the-reserve")), DEADLINE)).await.unwrap().1.unwrap();

    for node in cluster.nodes() {
        cluster.set_free_bytes(node, u64::MAX).await;
    }
    cluster.commit(create("b")).await;
    assert_eq!(groups(&cluster.replica(cluster.leader().await)), ["a", "b", "from-the-reserve"]);
    assert!(cluster.nodes().into_iter().all(|node| cluster.failure(node).is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_full_volume_blocks_no_write_and_catches_up_later() {
    let cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let leader = cluster.leader().await;
    let follower = cluster.nodes().into_iter().find(|node| *node != leader).unwrap();
    cluster.set_free_bytes(follower, 0).await;
    // Exceed the prepared space. The machine rejects such a name, but the command is still replicated and logged.
    let too_long = create(&"x".repeat(usize::try_from(SEGMENT_BYTES / 4).unwrap()));
    let client = Client::new();
    for _ in 0..10 {
        cluster.commit_body(client.body(too_long.clone())).await.1.unwrap_err();
    }
    let (last, _) = cluster.commit(create("b")).await;
    assert!(cluster.replica(follower).applied().borrow().revision < last, "it accepts only what fits");
    assert_eq!(cluster.failure(follower), None);
    cluster.set_free_bytes(follower, u64::MAX).await;
    cluster.applied(follower, last).await;
    assert_eq!(groups(&cluster.replica(follower)), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_waits_for_free_space() {
    let cluster = Cluster::with_snapshots_every(1, 10).await.form().await;
    let (replica, client) = (cluster.replica(cluster.leader().await), Client::new());
    cluster.set_free_bytes(1, 1 << 10).await;
    for number in 0..50 {
        replica.propose_from_reserve(client.body(create(&format!("g-{number}"))), DEADLINE).await.unwrap().1.unwrap();
    }
    assert!(!cluster.has_snapshot(1));
    assert_eq!(cluster.failure(1), None);
    cluster.set_free_bytes(1, u64::MAX).await;
    within(async {
        while !cluster.has_snapshot(1) {
            tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
        }
    })
    .await;
    cluster.commit(create("b")).await;
}

#[tokio::test(start_paused = true)]
async fn a_majority_of_full_followers_stops_writes_but_not_session_expiry() {
    let cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let leader = cluster.leader().await;
    let followers: Vec<u64> = cluster.nodes().into_iter().filter(|node| *node != leader).collect();
    let replica = cluster.replica(leader);
    let client = Client::new();
    for follower in &followers {
        cluster.set_free_bytes(*follower, 0).await;
    }
    let large = create(&"x".repeat(usize::try_from(SEGMENT_BYTES / 4).unwrap()));
    let rejected = within(async {
        loop {
            match replica.propose(client.body(large.clone()), DEADLINE).await {
                // The followers report the shortage with their next heartbeat response.
                Ok(_) => {}
                rejected @ Err(_) => return rejection(rejected),
            }
        }
    })
    .await;
    assert_eq!(rejected.0, ErrorCode::StorageFull, "{}", rejected.1);
    assert!(followers.iter().all(|follower| rejected.1.contains(&member(*follower).0)), "{}", rejected.1);
    assert!(rejected.1.contains("0 bytes left"), "{}", rejected.1);
    let open = Command::OpenSession { member: "m".into(), incarnation: 1, ttl_ms: 10_000 };
    let (_, opened) = within(replica.propose(client.body(open), DEADLINE)).await.unwrap();
    let Reply::Session(session) = opened.unwrap() else { panic!("a session was asked for") };
    let expire = body(None, Command::ExpireSessions(vec![session]));
    within(replica.propose(expire, DEADLINE)).await.unwrap().1.unwrap();
    // A deletion is accepted too, but only if it frees something.
    let delete = |name: &str| Command::Group { name: GroupName::from(name), op: GroupOp::Delete };
    within(replica.propose(client.body(delete("a")), DEADLINE)).await.unwrap().1.unwrap();
    assert_eq!(rejection(replica.propose(client.body(delete("a")), DEADLINE).await).0, ErrorCode::StorageFull);
    // A follower reports the leader, not its own shortage.
    let asked = cluster.replica(followers[0]).propose(client.body(create("c")), DEADLINE).await;
    assert_eq!(asked.unwrap_err(), ProposeError::NotLeader(Some(member(leader))));

    // One follower and the leader are a majority.
    cluster.set_free_bytes(followers[0], u64::MAX).await;
    within(async { while replica.propose(client.body(create("b")), DEADLINE).await.is_err() {} }).await;
    assert!(cluster.nodes().into_iter().all(|node| cluster.failure(node).is_none()));
}

#[tokio::test(start_paused = true)]
async fn uncommitted_proposals_stay_bounded_however_long_they_wait() {
    let cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let leader = cluster.leader().await;
    let replica = cluster.replica(leader);
    for follower in cluster.nodes().into_iter().filter(|node| *node != leader) {
        cluster.set_free_bytes(follower, 0).await;
    }
    // Propose from the reserve until the followers have none left. They still respond to heartbeats.
    let client = Client::new();
    let large = create(&"x".repeat(1 << 20));
    let hopeless = Duration::from_millis(100);
    let mut proposed = 0;
    let code = loop {
        let (code, message) = rejection(replica.propose_from_reserve(client.body(large.clone()), hopeless).await);
        match code {
            ErrorCode::Unknown => proposed += 1,
            code => break (code, message),
        }
        assert!(proposed <= 2, "more than 2 MiB have entered the log");
    };
    assert_eq!(code.0, ErrorCode::DeadlineExceeded, "the next waits in the queue, and is withdrawn: {}", code.1);
    for node in cluster.nodes() {
        cluster.set_free_bytes(node, u64::MAX).await;
    }
    cluster.commit(create("b")).await;
    assert!(cluster.nodes().into_iter().all(|node| cluster.failure(node).is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_full_leader_transfers_leadership_only_to_a_replica_with_free_space() {
    let cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let full = cluster.leader().await;
    let others: Vec<u64> = cluster.nodes().into_iter().filter(|node| *node != full).collect();
    let client = Client::new();
    for node in cluster.nodes() {
        cluster.set_free_bytes(node, 0).await;
    }
    let term = cluster.replica(full).leadership().borrow().term;
    rejection(cluster.replica(full).propose(client.body(create("b")), DEADLINE).await);
    cluster.set_free_bytes(others[0], u64::MAX).await; // several heartbeats
    assert_eq!(cluster.replica(full).leadership().borrow().term, term, "no replica had free space");

    cluster.set_free_bytes(others[1], u64::MAX).await;
    within(async {
        loop {
            let leader = cluster.leader().await;
            match cluster.replica(leader).propose(client.body(create("b")), DEADLINE).await {
                Ok((_, outcome)) => break outcome.unwrap(),
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await, // waits for a condition
            }
        }
    })
    .await;
    assert_ne!(cluster.leader().await, full);
    assert_eq!(cluster.replica(cluster.leader().await).leadership().borrow().term, term + 1, "leadership moved once");
}

const VALUE_BYTES: usize = 32 << 10;
/// Allows 512 KiB of data.
const MEMORY_LIMIT_BYTES: u64 = 3 << 20;

/// Adds values until one is rejected. Returns the number of accepted values and the reason.
async fn fill(leader: &Partition, value_bytes: usize) -> (usize, String) {
    for count in 0..4_000 {
        let answer = leader.propose(body(None, put(&count.to_string(), vec![1; value_bytes])), DEADLINE).await;
        if answer.is_err() {
            let (code, reason) = rejection(answer);
            assert_eq!(code, ErrorCode::StorageFull, "{reason}");
            return (count, reason);
        }
    }
    panic!("nothing was refused");
}

async fn apply(leader: &Partition, command: Command) {
    leader.propose(body(None, command), DEADLINE).await.unwrap().1.unwrap();
}

async fn until(condition: impl Fn() -> bool) {
    within(async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await; // waits for a condition
        }
    })
    .await;
}

/// Asserts that a full partition serves reads, opens sessions, and accepts writes after a deletion.
async fn serves_and_recovers(leader: &Partition) {
    assert!(get(leader, "0", ReadKind::Linearizable).await.unwrap().is_some());
    apply(leader, Command::OpenSession { member: "m".into(), incarnation: 1, ttl_ms: 10_000 }).await;
    apply(leader, Command::Map { name: "m".into(), op: MapOp::Drop }).await;
    until(|| leader.read_only_reason().is_none()).await;
    apply(leader, put("after", "v")).await;
}

fn stored_bytes(cluster: &Cluster) -> u64 {
    use coterie_env::Disk as _;
    let disk = cluster.disk(1);
    let files = ["/data/snap", "/data/wal"].map(|folder| disk.list(folder.as_ref()).unwrap());
    files.iter().flatten().map(|path| disk.read(path).map_or(0, |bytes| bytes.len() as u64)).sum()
}

#[tokio::test(start_paused = true)]
async fn writes_stop_while_the_next_snapshot_still_fits_and_resume_after_a_deletion() {
    let cluster = Cluster::formed(1).await;
    let leader = cluster.replica(cluster.leader().await);
    cluster.disk(1).set_capacity(24 * SEGMENT_BYTES);
    let (count, reason) = fill(&leader, VALUE_BYTES).await;
    assert!(count > 50 && reason.contains("next snapshots"), "{count}: {reason}");
    until(|| cluster.has_snapshot(1)).await;
    serves_and_recovers(&leader).await;
}

#[tokio::test(start_paused = true)]
async fn a_deletion_frees_a_volume_that_has_no_space_for_a_snapshot_of_its_data() {
    let cluster = Cluster::with_snapshots_every(1, 60).await.form().await;
    let leader = cluster.replica(cluster.leader().await);
    for key in 0..70 {
        apply(&leader, put(&key.to_string(), vec![1; VALUE_BYTES])).await;
    }
    until(|| cluster.has_snapshot(1)).await;
    cluster.disk(1).set_capacity(stored_bytes(&cluster) + SEGMENT_BYTES);
    until(|| leader.read_only_reason().is_some()).await;
    serves_and_recovers(&leader).await;
}

#[tokio::test(start_paused = true)]
async fn an_exhausted_quota_rejects_writes_and_stops_no_replica() {
    let cluster = Cluster::formed(1).await;
    let leader = cluster.replica(cluster.leader().await);
    cluster.disk(1).set_quota(8 * SEGMENT_BYTES + SEGMENT_BYTES / 2);
    fill(&leader, VALUE_BYTES / 4).await;
    serves_and_recovers(&leader).await;
    assert_eq!(cluster.failure(1), None);
}

#[tokio::test(start_paused = true)]
async fn a_member_at_its_memory_limit_rejects_values_but_coordinates_even_after_a_restart() {
    for (value_bytes, expected) in [(VALUE_BYTES, 15..18), (100, 2_000..2_200)] {
        let mut cluster = Cluster::pristine(1).await;
        cluster.restart_with_memory(1, MEMORY_LIMIT_BYTES).await;
        let mut cluster = cluster.form().await;
        let (count, reason) = fill(&cluster.replica(cluster.leader().await), value_bytes).await;
        assert!(expected.contains(&count) && reason.contains("memory limit of 3 MiB"), "{count}: {reason}");
        cluster.restart_with_memory(1, MEMORY_LIMIT_BYTES).await;
        let leader = cluster.replica(cluster.leader().await);
        until(|| leader.read_only_reason().is_some()).await;
        apply(&leader, create("a")).await;
        serves_and_recovers(&leader).await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_follower_at_its_memory_limit_stops_growth() {
    let mut cluster = Cluster::formed(3).await;
    let (raised, _) = cluster.commit(Command::RaiseVersion(version::OLDEST_SERVED)).await;
    let follower = cluster.leader().await % 3 + 1;
    cluster.restart_with_memory(follower, MEMORY_LIMIT_BYTES).await;
    cluster.applied(follower, raised).await;
    let leader = cluster.replica(cluster.leader().await);
    let (_, reason) = fill(&leader, VALUE_BYTES).await;
    assert!(reason.contains(&member(follower).0) && reason.contains("memory limit"), "{reason}");
    serves_and_recovers(&leader).await;
}

#[tokio::test(start_paused = true)]
async fn one_backup_at_its_memory_limit_stops_growth() {
    let mut cluster = MemoryCluster::new(2).await;
    cluster.memory_limit_bytes = Some(MEMORY_LIMIT_BYTES);
    cluster.start(3);
    cluster.until_in_sync(&[1, 2, 3]).await;
    let primary = cluster.replica(cluster.primary().await);
    apply(&primary, Command::RaiseVersion(version::OLDEST_SERVED)).await;
    let (_, reason) = fill(&primary, VALUE_BYTES).await;
    assert!(reason.contains("member-3") && reason.contains("memory limit"), "{reason}");
    serves_and_recovers(&primary).await;
}
