//! Three replicas: leaders, writes, reads, crashes.

use std::time::Duration;

use tokio::time::Instant;

use crate::common::*;
use bytes::Bytes;
use coterie_core::command::{Command, GroupOp, Query, QueryResult, Reply};
use coterie_core::{ErrorCode, GroupName};
use coterie_replication::{ProposeError, ReadKind, Timing, WatchItem};
use futures_util::StreamExt as _;

fn code<T: std::fmt::Debug>(result: Result<T, ProposeError>) -> ErrorCode {
    match result.unwrap_err() {
        ProposeError::Rejected(rejection) => rejection.code,
        ProposeError::NotLeader(leader) => panic!("not the leader; {leader:?} is"),
    }
}

fn group(name: &str) -> Query {
    Query::Group(GroupName::from(name))
}

#[tokio::test(start_paused = true)]
async fn three_replicas_elect_a_leader_and_all_apply_its_writes() {
    let cluster = Cluster::pristine(3).await;
    assert!(cluster.nodes().iter().all(|node| !cluster.replica(*node).is_formed()));
    let cluster = cluster.form().await;
    let (revision, reply) = cluster.commit(create("a")).await;
    assert!(matches!(reply, Reply::Group(_)), "{reply:?}");
    for node in cluster.nodes() {
        cluster.applied(node, revision).await;
        assert_eq!(groups(&cluster.replica(node)), ["a"]);
        assert!(cluster.replica(node).is_formed());
        assert_eq!(cluster.replica(node).failure(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn forming_again_and_forming_everywhere_change_nothing() {
    let cluster = Cluster::formed(3).await.form().await;
    cluster.commit(create("a")).await;
    let leader = cluster.leader().await;
    let cluster = cluster.form().await;
    assert_eq!(groups(&cluster.replica(leader)), ["a"]);
    let stranger = cluster.replica(leader).form(vec![target(77)]).await;
    assert!(stranger.unwrap_err().to_string().contains("not among the voters"));
}

#[tokio::test(start_paused = true)]
async fn d12_a_follower_names_the_leader_and_proposes_nothing() {
    let cluster = Cluster::formed(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.nodes().into_iter().find(|node| *node != leader).unwrap();
    let replica = cluster.replica(follower);
    let mut leadership = replica.leadership();
    within(leadership.wait_for(|now| now.leader == Some(member(leader)))).await.unwrap();
    let rejected = replica.propose(body(None, create("a")), DEADLINE).await;
    assert_eq!(rejected, Err(ProposeError::NotLeader(Some(member(leader)))));
    let rejected = replica.read(&group("a"), ReadKind::Linearizable, DEADLINE).await;
    assert_eq!(rejected, Err(ProposeError::NotLeader(Some(member(leader)))));
    assert!(groups(&cluster.replica(leader)).is_empty());
}

#[tokio::test(start_paused = true)]
async fn s12_a_command_bound_to_a_term_enters_the_log_only_in_that_term() {
    let cluster = Cluster::formed(3).await;
    loop {
        let leader = cluster.leader().await;
        let replica = cluster.replica(leader);
        let term = replica.leadership().borrow().term;
        let rejected = replica.propose_in_term(term - 1, body(None, create("b")), DEADLINE).await;
        assert!(matches!(rejected, Err(ProposeError::NotLeader(_))), "{rejected:?}");
        let rejected = replica.propose_in_term(term + 1_000, body(None, create("b")), DEADLINE).await;
        assert!(matches!(rejected, Err(ProposeError::NotLeader(_))), "{rejected:?}");
        match replica.propose_in_term(term, body(None, create("a")), DEADLINE).await {
            Ok((_, outcome)) => {
                outcome.unwrap();
                assert_eq!(groups(&replica), ["a"]);
                return;
            }
            // If the test machine paused for a lease, the leader or the term has changed.
            Err(error) => {
                let now = replica.leadership().borrow().clone();
                assert!(!now.leading || now.term != term, "{error:?} in the term {term} of {now:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_replica_leads_itself_and_keeps_everything_over_a_crash() {
    let mut cluster = Cluster::formed(1).await;
    for index in 0..20 {
        cluster.commit(create(&format!("g-{index:02}"))).await;
    }
    let before = groups(&cluster.replica(1));
    assert_eq!(before.len(), 20);
    assert_eq!(cluster.replica(1).silent_ms(), 0);
    let term = cluster.replica(1).leadership().borrow().term;
    cluster.crash(1).await;
    cluster.start(1).await;
    cluster.leader().await;
    assert_eq!(groups(&cluster.replica(1)), before);
    assert!(cluster.replica(1).leadership().borrow().term > term);
}

#[tokio::test(start_paused = true)]
async fn all_replicas_crash_at_once_and_nothing_acknowledged_is_lost() {
    let mut cluster = Cluster::formed(3).await;
    for index in 0..20 {
        cluster.commit(create(&format!("g-{index:02}"))).await;
    }
    for node in cluster.nodes() {
        cluster.crash(node).await;
    }
    for node in cluster.nodes() {
        cluster.start(node).await;
    }
    let leader = cluster.leader().await;
    assert_eq!(groups(&cluster.replica(leader)).len(), 20);
}

#[tokio::test(start_paused = true)]
async fn the_leader_crashes_and_the_next_one_has_everything_that_was_acknowledged() {
    let mut cluster = Cluster::formed(3).await;
    for round in 0..2 {
        for index in 0..10 {
            cluster.commit(create(&format!("g-{round}-{index}"))).await;
        }
        let leader = cluster.leader().await;
        let term = cluster.replica(leader).leadership().borrow().term;
        cluster.crash(leader).await;
        let next = cluster.leader().await;
        assert_ne!(next, leader);
        assert!(cluster.replica(next).leadership().borrow().term > term);
        assert_eq!(groups(&cluster.replica(next)).len(), 10 * (round + 1));
        let (revision, _) = cluster.commit(create(&format!("g-{round}-0"))).await;
        cluster.start(leader).await;
        cluster.applied(leader, revision).await;
        assert_eq!(groups(&cluster.replica(leader)), groups(&cluster.replica(next)));
    }
}

#[tokio::test(start_paused = true)]
async fn d11_a_retry_on_the_next_leader_gives_the_first_outcome_and_changes_nothing() {
    let mut cluster = Cluster::formed(3).await;
    let client = Client::new();
    let (_, opened) = cluster.commit(Command::OpenSession { member: member(9), incarnation: 1, ttl_ms: 5_000 }).await;
    let Reply::Session(session) = opened else { panic!("{opened:?}") };
    let join = GroupOp::Join {
        session,
        metadata: [].into(),
        zone: String::new(),
        presence: coterie_core::command::Presence::Stream,
        candidate: true,
    };
    let body = client.body(Command::Group { name: "g".into(), op: join });
    let (first, outcome) = cluster.commit_body(body.clone()).await;
    let Ok(Reply::Joined(joined)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(joined.0.0, first.0);

    let leader = cluster.leader().await;
    cluster.crash(leader).await;
    let (second, outcome) = cluster.commit_body(body).await;
    let Ok(Reply::Joined(again)) = outcome else { panic!("{outcome:?}") };
    assert!(second > first);
    assert_eq!(again.0, joined.0);
    let next = cluster.leader().await;
    assert_eq!(view(&cluster.replica(next), "g").unwrap().members.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn s26_a_linearizable_read_sees_acknowledged_writes_and_a_stale_read_reports_its_age() {
    let cluster = Cluster::formed(3).await;
    let (revision, _) = cluster.commit(create("a")).await;
    let leader = cluster.leader().await;
    let read = cluster.replica(leader).read(&group("a"), ReadKind::Linearizable, DEADLINE).await.unwrap();
    assert!(matches!(read.answer, QueryResult::Group(_)));
    assert!(read.revision >= revision);
    assert_eq!(read.stale_ms, 0);
    let follower = cluster.nodes().into_iter().find(|node| *node != leader).unwrap();
    cluster.applied(follower, revision).await;
    let read = cluster.replica(follower).read(&group("a"), ReadKind::Stale, DEADLINE).await.unwrap();
    assert!(read.stale_ms < 5_000, "{}", read.stale_ms);
    let unknown = cluster.replica(leader).read(&group("nobody"), ReadKind::Linearizable, DEADLINE).await;
    assert_eq!(code(unknown), ErrorCode::GroupUnknown);
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_an_address_is_retried_with_a_backoff() {
    let mut cluster = Cluster::formed(3).await;
    let leader = cluster.leader().await;
    let lost = cluster.nodes().into_iter().find(|node| *node != leader).unwrap();
    cluster.forget_address(lost);
    cluster.crash(lost).await;
    cluster.commit(create("a")).await;
    let (began, heartbeat) = (Instant::now(), Duration::from_millis(Timing::NORMAL.heartbeat_ms));
    while began.elapsed() < heartbeat * 10 {
        tokio::time::sleep(heartbeat).await; // plays a leader that has nothing to do
    }
    let (wanted, waits) = (cluster.streams_requested(lost), began.elapsed().as_millis() / heartbeat.as_millis());
    assert!((1..=waits + 5).contains(&u128::from(wanted)), "{wanted} times within {waits} heartbeats");
}

#[tokio::test(start_paused = true)]
async fn d12_a_disconnected_leader_rejects_linearizable_reads_and_writes() {
    let cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let old = cluster.leader().await;
    let replica = cluster.replica(old);
    cluster.cut(old);
    // The lease has not expired yet, so the old leader still considers itself the leader.
    let since = Instant::now();
    let read = replica.read(&group("a"), ReadKind::Linearizable, Duration::from_secs(2)).await;
    assert_eq!(code(read), ErrorCode::NoQuorum);
    assert!(since.elapsed() < Duration::from_secs(2));

    let others: Vec<_> = cluster.nodes().into_iter().filter(|node| *node != old).collect();
    let new = cluster.leader_among(&others).await;
    cluster.replica(new).propose(body(None, create("b")), DEADLINE).await.unwrap().1.unwrap();
    let mut leadership = replica.leadership();
    within(leadership.wait_for(|now| !now.has_quorum)).await.unwrap();
    let read = replica.read(&group("b"), ReadKind::Linearizable, Duration::from_secs(2)).await;
    assert_eq!(code(read), ErrorCode::NoQuorum);
    assert_eq!(code(replica.propose(body(None, create("c")), DEADLINE).await), ErrorCode::NoQuorum);
    assert_eq!(code(replica.confirm_leadership(DEADLINE).await), ErrorCode::NoQuorum);
    let stale = replica.read(&Query::Groups, ReadKind::Stale, DEADLINE).await.unwrap();
    assert!(stale.stale_ms >= 400, "{}", stale.stale_ms);
    let QueryResult::Groups(stale) = stale.answer else { panic!() };
    assert_eq!(stale.len(), 1);

    cluster.heal();
    let (revision, _) = cluster.commit(create("d")).await;
    cluster.applied(old, revision).await;
    assert_eq!(groups(&replica), ["a", "b", "d"]);
}

#[tokio::test(start_paused = true)]
async fn d11_a_write_that_was_proposed_and_not_committed_is_unknown_and_a_retry_settles_it() {
    let cluster = Cluster::formed(3).await;
    let old = cluster.leader().await;
    let client = Client::new();
    let body = client.body(create("a"));
    cluster.cut(old);
    let result = cluster.replica(old).propose(body.clone(), Duration::from_millis(200)).await;
    assert_eq!(code(result), ErrorCode::Unknown);
    cluster.heal();
    let (_, outcome) = cluster.commit_body(body).await;
    assert!(matches!(outcome, Ok(Reply::Group(_))), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leadership_transfer_takes_well_under_a_second() {
    let cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let old = cluster.leader().await;
    let since = Instant::now();
    assert!(cluster.replica(old).transfer_leadership().await);
    let took = since.elapsed();
    let others: Vec<_> = cluster.nodes().into_iter().filter(|node| *node != old).collect();
    let new = cluster.leader_among(&others).await;
    assert!(took < Duration::from_millis(700), "took {took:?}");
    assert_eq!(groups(&cluster.replica(new)), ["a"]);
    // A follower has no leadership to transfer, and reports success.
    assert!(cluster.replica(old).transfer_leadership().await);
    cluster.commit(create("b")).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_followers_cannot_transfer_leadership() {
    let cluster = Cluster::formed(3).await;
    let leader = cluster.leader().await;
    cluster.cut(leader);
    let mut leadership = cluster.replica(leader).leadership();
    within(leadership.wait_for(|now| !now.has_quorum)).await.unwrap();
    assert!(!cluster.replica(leader).transfer_leadership().await);
    cluster.heal();
    cluster.commit(create("a")).await;
}

#[tokio::test(start_paused = true)]
async fn an_undecodable_command_is_rejected_on_every_replica_and_harms_nothing() {
    let cluster = Cluster::formed(3).await;
    let (revision, outcome) = cluster.commit_body(Bytes::from_static(b"\x01\xffrubbish")).await;
    assert_eq!(outcome.unwrap_err().code, ErrorCode::Internal);
    for node in cluster.nodes() {
        cluster.applied(node, revision).await;
        assert_eq!(cluster.replica(node).failure(), None);
    }
    cluster.commit(create("a")).await;
}

#[tokio::test(start_paused = true)]
async fn a_command_of_an_inactive_version_does_not_enter_the_log() {
    let cluster = Cluster::formed(3).await;
    let (before, _) = cluster.commit(create("a")).await;
    let replica = cluster.replica(cluster.leader().await);
    for body in [&b"\x02rubbish"[..], b"\x00", b"\xff"] {
        assert_eq!(code(replica.propose(Bytes::from_static(body), DEADLINE).await), ErrorCode::NotInThisVersion);
    }
    assert_eq!(code(replica.propose(Bytes::new(), DEADLINE).await), ErrorCode::InvalidArgument);
    assert_eq!(cluster.commit(create("b")).await.0.0, before.0 + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proposals_beyond_the_in_flight_limit_are_rejected_and_the_rest_is_applied() {
    let cluster = Cluster::formed(3).await;
    loop {
        let leader = cluster.leader().await;
        let replica = cluster.replica(leader);
        let before = replica.leadership().borrow().clone();
        let large = replica.propose(Bytes::from(vec![1; 9 * 1024 * 1024]), DEADLINE).await;
        let writes = (0..20).map(|_| replica.propose(Bytes::from(vec![1; 1024 * 1024]), WAIT_TIMEOUT));
        let results = futures_util::future::join_all(writes).await;
        let now = replica.leadership().borrow().clone();
        if !now.leading || now.term != before.term {
            // The test machine paused for a lease, and the proposals in flight failed with their leader.
            continue;
        }
        assert_eq!(code(large), ErrorCode::TooLarge);
        let rejected = results.iter().filter(|result| result.is_err()).count();
        // Eight are admitted. Two enter the log at once, and an overload spares the next.
        assert!((12..=17).contains(&rejected), "{rejected}");
        for result in results.into_iter().filter(Result::is_err) {
            assert_eq!(code(result), ErrorCode::Overloaded);
        }
        break;
    }
    cluster.commit(create("a")).await;
}

// On one thread, the first command cannot commit before the others are proposed.
#[tokio::test]
async fn an_overload_spares_the_small_commands_of_a_batch() {
    let cluster = Cluster::formed(1).await;
    let replica = cluster.replica(cluster.leader().await);
    let large = Bytes::from(vec![1; 5 * 1024 * 1024]);

    let mixed = replica.propose_all(vec![large.clone(), body(None, create("a"))], WAIT_TIMEOUT);
    let (first, mut mixed) = futures_util::future::join(replica.propose(large, WAIT_TIMEOUT), mixed).await;

    assert!(first.is_ok());
    assert_eq!(code(mixed.remove(0)), ErrorCode::Overloaded);
    assert!(mixed[0].is_ok(), "{mixed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_stopped_replica_rejects_requests_and_reports_no_failure() {
    let mut cluster = Cluster::formed(1).await;
    cluster.leader().await;
    let replica = cluster.replica(1);
    cluster.stop(1).await;
    assert_eq!(code(replica.propose(body(None, create("a")), DEADLINE).await), ErrorCode::ShuttingDown);
    assert_eq!(code(replica.read(&Query::Groups, ReadKind::Linearizable, DEADLINE).await), ErrorCode::ShuttingDown);
    assert_eq!(replica.failure(), None);
    within(replica.leadership().wait_for(|now| !now.leading)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_disk_fails_reports_it_and_ends_its_watches_while_the_others_continue() {
    let cluster = Cluster::formed(3).await;
    cluster.commit(create("a")).await;
    let broken = cluster.leader().await;
    let replica = cluster.replica(broken);
    let mut watcher = replica.watch(&(&GroupName::from("a")).into(), None);
    cluster.fail_disk(broken);
    // The leader flushes while it sends, so the followers can commit the entry before the flush fails.
    let outcome = replica.propose(body(None, create("b")), DEADLINE).await;
    let is_acknowledged = outcome.is_ok();
    if !is_acknowledged {
        let code = code(outcome);
        assert!([ErrorCode::Unknown, ErrorCode::Internal].contains(&code), "{code:?}");
    }
    assert!(matches!(within(watcher.next()).await, Some(WatchItem::Snapshot(_))));
    assert_eq!(within(watcher.next()).await, None);
    assert!(replica.failure().is_some());
    let others: Vec<_> = cluster.nodes().into_iter().filter(|node| *node != broken).collect();
    let next = cluster.leader_among(&others).await;
    cluster.commit(create("c")).await;
    if is_acknowledged {
        cluster.replica(next).read(&group("b"), ReadKind::Linearizable, DEADLINE).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn messages_of_another_generation_or_version_are_rejected_with_the_reason() {
    let cluster = Cluster::formed(1).await;
    let replica = cluster.replica(1);
    let rejected = replica.handle(2, Bytes::from_static(&[6, 5, 0])).await.unwrap_err();
    assert!(rejected.contains("generation 5"), "{rejected}");
    let rejected = replica.handle(2, Bytes::from_static(&[9, 0, 0])).await.unwrap_err();
    assert!(rejected.contains("version 9"), "{rejected}");
    let rejected = replica.handle(1, Bytes::from_static(&[9, 0, 0])).await.unwrap_err();
    assert!(rejected.contains("version 9"), "{rejected}");
    let mut responses = replica.handle_snapshot(futures_util::stream::iter([Bytes::from_static(&[9, 0, 0])]).boxed());
    let rejected = responses.next().await.unwrap().unwrap_err();
    assert!(rejected.contains("version 9"), "{rejected}");
    let rejected = replica.handle(99, Bytes::new()).await.unwrap_err();
    assert!(rejected.contains("kind 99"), "{rejected}");
    let mut responses = replica.handle_snapshot(futures_util::stream::iter([Bytes::new()]).boxed());
    let rejected = responses.next().await.unwrap().unwrap_err();
    assert!(rejected.contains("ends early"), "{rejected}");
    assert!(responses.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_majority_elects_a_leader_while_the_old_one_still_reaches_one_of_them() {
    let mut cluster = Cluster::formed(5).await;
    cluster.commit(create("a")).await;
    let old = cluster.leader().await;
    let mut majority: Vec<u64> = cluster.nodes().into_iter().filter(|node| *node != old).collect();
    cluster.crash(majority.pop().unwrap()).await;
    cluster.cut_between(old, majority[0]);
    cluster.cut_between(old, majority[1]);
    cluster.leader_among(&majority).await;
    cluster.commit(create("b")).await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_does_not_make_a_stale_read_younger() {
    let mut cluster = Cluster::formed(3).await;
    let (revision, _) = cluster.commit(create("a")).await;
    cluster.applied(1, revision).await;
    cluster.stop(1).await;
    tokio::time::sleep(Duration::from_millis(1_100)).await; // plays a member that is down
    cluster.cut(1);
    cluster.start(1).await;
    let stale_ms = async || cluster.replica(1).read(&Query::Groups, ReadKind::Stale, DEADLINE).await.unwrap().stale_ms;
    assert!(stale_ms().await >= 1_000);
    cluster.heal();
    within(async {
        while stale_ms().await >= 1_000 {
            tokio::time::sleep(Duration::from_millis(10)).await; // waits for a condition
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_knows_its_voters_as_soon_as_it_is_open() {
    let mut cluster = Cluster::formed(3).await;
    let (revision, _) = cluster.commit(create("a")).await;
    cluster.applied(1, revision).await;
    let voters = cluster.replica(1).membership().voters;

    cluster.stop(1).await;
    cluster.start(1).await;
    assert_eq!(cluster.replica(1).membership().voters, voters);
}
