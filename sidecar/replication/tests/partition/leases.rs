//! Leased reads need no messages while the lease holds, and never miss a write of a newer leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::{Client, Cluster, DEADLINE, body, create, within};
use coterie_core::command::{Command, Condition, MapOp, Query, QueryResult};
use coterie_core::{ErrorCode, RequestId};
use coterie_replication::{Partition, ProposeError, Read, ReadKind, Timing};
use tokio::time::Instant;

async fn leased(replica: &Partition) -> Result<Read, ProposeError> {
    replica.read(&Query::Groups, ReadKind::Leased, DEADLINE).await
}

fn shows(read: &Read, group: &str) -> bool {
    let QueryResult::Groups(groups) = &read.answer else { panic!("asked for groups, got {:?}", read.answer) };
    groups.iter().any(|view| view.name.as_str() == group)
}

#[tokio::test(start_paused = true)]
async fn d12_a_leased_read_needs_no_follower_and_fails_after_the_lease() {
    // The lease lasts at least this long even if the last heartbeat was lost.
    let soon = Duration::from_millis(100);
    let cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    for _ in 0..10 {
        let leader = cluster.leader().await;
        let replica = cluster.replica(leader);
        let since = Instant::now();
        cluster.cut(leader);
        let read = leased(&replica).await;
        // The lease may have expired if the test machine paused.
        if since.elapsed() < soon
            && let Ok(read) = read
        {
            assert!(shows(&read, "a"));
            assert_eq!(read.stale_ms, 0);
            let mut leadership = replica.leadership();
            within(leadership.wait_for(|now| !now.has_quorum)).await.unwrap();
            match leased(&replica).await.unwrap_err() {
                ProposeError::Rejected(why) if why.code == ErrorCode::NoQuorum => return,
                // Another replica campaigned before the link was cut, and its request was still in flight.
                ProposeError::NotLeader(_) => {}
                other => panic!("refused for another reason: {other:?}"),
            }
        }
        cluster.heal();
    }
    panic!("no leased read while the lease held; or this machine pauses too often");
}

#[tokio::test(start_paused = true)]
async fn d12_the_only_replica_holds_its_lease_without_acknowledgements() {
    let cluster = Cluster::formed(1).await;
    let replica = cluster.replica(cluster.leader().await);
    let began = Instant::now();
    while began.elapsed() < 3 * replica.timing().lease() {
        assert!(replica.leads_by_lease(), "after {:?}", began.elapsed());
        tokio::time::sleep(Duration::from_millis(10)).await; // plays time without responses
    }
    assert!(leased(&replica).await.is_ok());
}

/// Reads on `replica` until `over`, and checks that every read after `acknowledged` sees the group.
async fn read_on(replica: Partition, group: String, acknowledged: Arc<AtomicBool>, over: Arc<AtomicBool>) -> usize {
    let mut answered = 0;
    while !over.load(Ordering::SeqCst) {
        let after = acknowledged.load(Ordering::SeqCst);
        let read = replica.read(&Query::Groups, ReadKind::Leased, Duration::from_millis(50)).await;
        if let Ok(read) = read {
            assert!(!after || shows(&read, &group), "a leased read is behind what another leader has acknowledged");
            answered += 1;
        }
        tokio::task::yield_now().await;
    }
    answered
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d12_no_leased_read_is_behind_another_leader() {
    let cluster = Cluster::formed(3).await;
    for round in 0..3 {
        let old = cluster.leader().await;
        let group = format!("round-{round}");
        let (acknowledged, over) = (Arc::<AtomicBool>::default(), Arc::<AtomicBool>::default());
        let reader = read_on(cluster.replica(old), group.clone(), acknowledged.clone(), over.clone());
        let reader = tokio::spawn(reader);
        cluster.cut(old);
        let others: Vec<_> = cluster.nodes().into_iter().filter(|node| *node != old).collect();
        let written = async {
            loop {
                let new = cluster.leader_among(&others).await;
                if cluster.replica(new).propose(body(None, create(&group)), DEADLINE).await.is_ok() {
                    return;
                }
            }
        };
        within(written).await;
        acknowledged.store(true, Ordering::SeqCst);
        // Keep reading until well after the old leader's lease has expired.
        tokio::time::sleep(Timing::NORMAL.lease() * 2).await; // plays an application that goes on reading
        over.store(true, Ordering::SeqCst);
        assert!(within(reader).await.unwrap() > 0, "the old leader served reads while its lease held");
        cluster.heal();
    }
}

#[tokio::test(start_paused = true)]
async fn d12_a_restarted_voter_honors_the_lease_that_it_has_forgotten() {
    let mut cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let old = cluster.leader().await;
    let others: Vec<_> = cluster.nodes().into_iter().filter(|node| *node != old).collect();
    let [restarted, waiting] = others[..] else { panic!("three replicas") };
    // One follower wants an election. The other, which alone keeps the leader's quorum, restarts and forgets the
    // leader.
    cluster.cut_between(old, waiting);
    let mut leadership = cluster.replica(waiting).leadership();
    within(leadership.wait_for(|now| !now.has_quorum)).await.unwrap();
    cluster.crash(restarted).await;
    cluster.cut_between(old, restarted);
    let since = Instant::now();
    cluster.start(restarted).await;
    let new = cluster.leader_among(&others).await;
    assert!(since.elapsed() >= Timing::NORMAL.lease(), "elected after {:?}", since.elapsed());
    assert!(BTreeSet::from([restarted, waiting]).contains(&new));
}

#[tokio::test(start_paused = true)]
async fn a_late_response_extends_the_lease_only_from_when_its_request_was_sent() {
    let cluster = Cluster::formed_with(3, Timing::SLOW).await;
    let leader = cluster.leader().await;
    let (replica, responses, lease) = (cluster.replica(leader), cluster.responses(), Timing::SLOW.lease());
    tokio::time::sleep(lease / 4).await; // plays an idle partition
    responses.hold();
    let writer = replica.clone();
    tokio::spawn(async move { writer.propose(body(None, create("a")), DEADLINE).await });
    // The first response commits the entry. The leader sends the commit index to the other follower before that
    // follower's response arrives.
    for (follower, delay) in cluster.nodes().into_iter().filter(|node| *node != leader).zip([lease / 2, lease / 8]) {
        tokio::time::sleep(delay).await; // plays a slow network
        responses.release_one(follower);
    }
    loop {
        let now = Instant::now();
        if !replica.leads_by_lease() {
            break;
        }
        assert!(now < responses.last_acked_send_time() + lease, "the followers may have elected another leader");
        tokio::time::sleep(Duration::from_millis(5)).await; // waits for a condition
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_keeps_its_lease_though_round_trips_outlast_the_heartbeat_interval() {
    let cluster = Cluster::formed_with(3, Timing::SLOW).await;
    cluster.set_round_trip(Duration::from_millis(Timing::SLOW.heartbeat_ms + 50));
    // The first entry of a term earns one lease, so only heartbeats can earn two.
    let leads = || cluster.nodes().into_iter().any(|node| cluster.replica(node).leads_by_lease());
    until_true_for(Timing::SLOW.lease() * 2, leads).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_serves_without_a_lease_while_round_trips_outlast_it() {
    let cluster = Cluster::formed(3).await;
    let round_trip = Timing::NORMAL.lease() * 3 / 2;
    cluster.set_round_trip(round_trip);
    let serves_without_lease = |node| {
        let replica = cluster.replica(node);
        let now = replica.leadership().borrow().clone();
        now.leading && now.has_quorum && !replica.leads_by_lease()
    };
    until_true_for(round_trip * 3, || cluster.nodes().into_iter().any(serves_without_lease)).await;

    let (replica, since) = (cluster.replica(cluster.leader().await), Instant::now());
    leased(&replica).await.unwrap();
    assert!(since.elapsed() >= round_trip, "the read rests on a confirmation that was requested after it");
    cluster.commit(create("a")).await;
}

/// Waits until `condition` has held for `duration` without a break. A pause of the test machine only restarts the count.
async fn until_true_for(duration: Duration, condition: impl Fn() -> bool) {
    within(async {
        let mut since = Instant::now();
        while since.elapsed() < duration {
            tokio::time::sleep(Duration::from_millis(10)).await; // waits for a condition
            if !condition() {
                since = Instant::now();
            }
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_serves_reads_while_the_disks_of_its_followers_stall() {
    let cluster = Cluster::formed_with(3, Timing::SLOW).await;
    let (revision, _) = cluster.commit(create("a")).await;
    let leader = cluster.leader().await;
    for node in cluster.nodes() {
        cluster.applied(node, revision).await;
        cluster.stall_disk(node, node != leader);
    }
    let replica = cluster.replica(leader);
    let written = replica.propose(body(None, create("b")), Timing::SLOW.lease() * 2).await;
    assert!(written.is_err(), "no follower has flushed it");
    let read = replica.read(&Query::Groups, ReadKind::Linearizable, DEADLINE).await.unwrap();
    assert!(shows(&read, "a") && !shows(&read, "b"));
}

#[tokio::test(start_paused = true)]
async fn a_large_write_outlasts_a_short_loss_of_the_quorum_that_ends_a_small_one() {
    let cluster = Cluster::formed(3).await;
    let replica = cluster.replica(cluster.leader().await);
    let op = MapOp::Put { key: "key".into(), value: vec![7; 256 * 1024].into(), condition: Condition::Always };
    cluster.responses().hold();

    let large = replica.propose(body(None, Command::Map { name: "map".into(), op }), DEADLINE);
    let small = async {
        let result = replica.propose(body(None, create("a")), DEADLINE).await;
        cluster.responses().release_all();
        result
    };
    let (large, small) = tokio::join!(biased; large, small);

    assert!(small.is_err(), "{small:?}");
    assert!(large.is_ok(), "{large:?}");
}

#[tokio::test(start_paused = true)]
async fn only_the_retry_of_a_large_write_shares_the_entry_of_the_attempt_that_timed_out() {
    let cluster = Cluster::formed(3).await;
    let replica = cluster.replica(cluster.leader().await);
    let revision = || replica.with_machine(|machine| machine.revision().0);
    let put = |request: Option<RequestId>, byte: u8| {
        let op = MapOp::Put { key: "key".into(), value: vec![byte; 256 * 1024].into(), condition: Condition::Always };
        body(request, Command::Map { name: "map".into(), op })
    };

    let id = || Some(Client::new().request());
    for (request, last_byte, commands) in [(id(), 7, 1), (id(), 8, 2), (None, 7, 3)] {
        let before = revision();
        cluster.responses().hold();
        for _ in 0..2 {
            assert!(replica.propose(put(request, 7), Duration::from_millis(10)).await.is_err());
        }
        cluster.responses().release_all();

        let (_, outcome) = replica.propose(put(request, last_byte), DEADLINE).await.unwrap();
        assert_eq!((revision() - before, outcome.is_ok()), (commands, last_byte == 7));
    }
}
