//! Groups and writes while members are killed or paused.

use std::time::{Duration, Instant};

use coterie_cli::local::LocalCluster;
use coterie_client::{Client, EventKind, JoinOptions, SessionState};
use coterie_conformance::harness::{SESSION_TIMEOUT_MS, connect, partition_leader, start, start_cluster};
use coterie_conformance::wire::messages::{Inbox, Messaging as _};
use coterie_conformance::wire::primitives::acquire;
use coterie_conformance::wire::{Change, Conditions, Events, JoinEvent, JoinParams, StreamMembership, ids};
use coterie_conformance::{Failure, Grpc, Http, Wire, eventually, run};
use coterie_proto::v1;
use futures_util::future::join_all;

/// The time for a step that waits for no timer.
const SLACK: Duration = Duration::from_secs(2);

/// Retries a call until it succeeds.
async fn retry_until_ok<T>(what: &str, mut call: impl AsyncFnMut() -> Result<T, Failure>) -> T {
    let started = Instant::now();
    loop {
        match call().await {
            Ok(response) => return response,
            Err(failure) => assert!(started.elapsed() < Duration::from_secs(20), "{what}: {failure}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
    }
}

/// Retries a call until it fails with this code.
async fn retry_until_rejected<T>(code: &str, mut call: impl AsyncFnMut() -> Result<T, Failure>) -> Failure {
    let started = Instant::now();
    loop {
        let last = match call().await {
            Err(failure) if failure.code == code => return failure,
            Err(failure) => failure.to_string(),
            Ok(_) => "the call succeeded".to_owned(),
        };
        assert!(started.elapsed() < Duration::from_secs(20), "waited for {code}; last: {last}");
        tokio::time::sleep(Duration::from_millis(20)).await; // waits for a condition
    }
}

/// Returns the leader of each partition of `data`, according to one member's status.
async fn partition_leaders(cluster: &LocalCluster, index: usize) -> Vec<String> {
    let status = connect::<Grpc>(cluster, index).status().await.expect("status");
    let data = status.partition_groups.iter().find(|group| group.name == "data").expect("the partition group `data`");
    data.partitions.iter().map(|partition| partition.leader.clone()).collect()
}

async fn wait_for_connection(watch: &mut Events<v1::GroupEvent>, wanted: v1::SessionState) {
    let what = format!("the watch reports {wanted:?}");
    watch
        .change(&what, |change| match change {
            Change::Connection(connection) if connection.state() == wanted => Some(()),
            _ => None,
        })
        .await;
}

/// Checks the responses of a member that has no quorum.
async fn check_without_quorum<W: Wire>(cluster: &LocalCluster, group: &str) {
    let wire: W = connect(cluster, 0);
    let quick = wire.with_deadline(Duration::from_secs(1));
    let started = Instant::now();
    let failure = retry_until_rejected("no_quorum", async || quick.create("not-made", None).await).await;
    assert_eq!(failure.retry, "later", "{failure}");
    let read_started = Instant::now();
    let failure = quick.get(group).await.expect_err("no linearizable read");
    assert!(read_started.elapsed() < Duration::from_secs(3), "within its deadline");
    assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("no_quorum", "later"), "{failure}");
    let stale = wire.read(group, v1::Consistency::Stale).await.expect("stale reads still work");
    assert_eq!((stale.consistency(), stale.name.as_str()), (v1::Consistency::Stale, group));
    assert!(stale.stale_ms > 0, "a stale read reports its age: {stale:?}");
    assert!(started.elapsed() < Duration::from_secs(30));
}

/// Checks that reads work with one of three members down, and that this member still counts as a voter.
async fn check_with_quorum<W: Wire>(cluster: &LocalCluster, group: &str) {
    let wire: W = connect(cluster, 0);
    retry_until_ok("two of three are a majority", async || wire.get(group).await).await;
    let status = wire.status().await.expect("status");
    assert_eq!(status.members.iter().filter(|member| member.voter).count(), 3);
    assert!(status.partition_groups.iter().flat_map(|it| &it.partitions).all(|it| it.replicas.len() == 3));
}

/// Checks that writes resume, and that the rejected write was not applied.
async fn check_quorum_restored<W: Wire>(cluster: &LocalCluster, created: &str) {
    let wire: W = connect(cluster, 0);
    retry_until_ok("two of three are a majority again", async || wire.create(created, None).await).await;
    let failure = wire.get("not-made").await.expect_err("the rejected write was not applied");
    assert_eq!(failure.code, "group_unknown", "{failure}");
}

#[test]
fn s18_s38_s103_s108_d12_without_a_quorum_calls_fail_with_a_code_and_watches_are_suspended() {
    run(async {
        let cluster = start_cluster().await;
        let (grpc, http): (Grpc, Http) = (connect(&cluster, 0), connect(&cluster, 0));
        let group = "majority";
        grpc.create(group, None).await.expect("create");
        let mut watches = [grpc.watch(group, "").await.expect("watch"), http.watch(group, "").await.expect("watch")];
        let member = grpc.join_stream(group, JoinParams::default()).await.expect("join");
        let inbox = Inbox { group: group.to_owned(), member: member.id(), connection: "chat".to_owned() };
        let _messages = grpc.receive(&inbox).await.expect("receive");
        cluster.kill(1).expect("kill");
        check_with_quorum::<Grpc>(&cluster, group).await;
        check_with_quorum::<Http>(&cluster, group).await;

        cluster.kill(2).expect("kill");
        check_without_quorum::<Grpc>(&cluster, group).await;
        check_without_quorum::<Http>(&cluster, group).await;
        for watch in &mut watches {
            wait_for_connection(watch, v1::SessionState::Suspended).await;
        }
        let rejected = grpc.send(&inbox, "hello".into()).await.expect_err("the member's session is suspended");
        assert_eq!(rejected.code, "member_suspended", "{rejected}");

        start(&cluster, [2]).await;
        check_quorum_restored::<Grpc>(&cluster, "made-over-grpc").await;
        check_quorum_restored::<Http>(&cluster, "made-over-http").await;
        for watch in &mut watches {
            wait_for_connection(watch, v1::SessionState::Live).await;
        }
    });
}

#[test]
fn a_release_that_fails_without_a_quorum_is_completed_once_the_quorum_is_back() {
    run(async {
        let cluster = start_cluster().await;
        let grpc: Grpc = connect(&cluster, 0);
        let _leader = grpc.join_stream("workers", JoinParams::default()).await.expect("join");
        let successor = grpc.join_stream("workers", JoinParams::default()).await.expect("join");
        let term = grpc.get("workers").await.expect("get").term;

        cluster.kill(1).expect("kill");
        cluster.kill(2).expect("kill");
        let quick = grpc.with_deadline(Duration::from_secs(1));
        retry_until_rejected("no_quorum", async || quick.create("not-made", None).await).await;
        quick.release("workers", term + 10).await.expect_err("a future term, which must not count");
        quick.release("workers", term).await.expect_err("there is no quorum");

        start(&cluster, [2]).await;
        let next_term = || async {
            match grpc.get("workers").await {
                Ok(group) if group.term > term => Ok(group),
                other => Err(format!("{other:?}")),
            }
        };
        assert_eq!(eventually("the next term", next_term).await.leader, successor.id());
        let acts = || async {
            match grpc.get_self("workers").await {
                Ok(own) if own.leads => Ok(()),
                other => Err(format!("{other:?}")),
            }
        };
        eventually("the successor may act", acts).await;
    });
}

/// Creates groups until a call fails. Returns the acknowledged ones, each with the number stored in its configuration.
async fn write_until_failure<W: Wire>(wire: W, prefix: String) -> Vec<(String, u64)> {
    let mut acknowledged = Vec::new();
    for number in 0_u64.. {
        let name = format!("{prefix}-{number}");
        let config = v1::GroupConfig { release_timeout_ms: Some(number), max_members: None };
        match wire.create(&name, Some(config)).await {
            Ok(_) => acknowledged.push((name, number)),
            Err(_) => break,
        }
    }
    acknowledged
}

/// Asserts that every acknowledged group exists.
async fn assert_all_exist<W: Wire>(wire: &W, acknowledged: &[(String, u64)]) {
    for (name, number) in acknowledged {
        let group = retry_until_ok("get", async || wire.get(name).await).await;
        assert_eq!(group.config.and_then(|config| config.release_timeout_ms), Some(*number), "{name}");
    }
}

/// Waits for a leader in a term above `before`. Returns the term.
async fn wait_for_next_term<W: Wire>(wire: &W, group: &str, before: u64) -> u64 {
    eventually("the next member leads", || async {
        let group = wire.get(group).await.map_err(|failure| failure.to_string())?;
        if group.term > before && group.leader != 0 {
            Ok(group.term)
        } else {
            Err(format!("{group:?}, before {before}"))
        }
    })
    .await
}

#[test]
fn s27_s112_s113_d4_d5_acknowledged_writes_survive_a_kill_of_all_members_and_terms_keep_rising() {
    run(async {
        let cluster = start_cluster().await;
        let grpc: [Grpc; 3] = [0, 1, 2].map(|index| connect(&cluster, index));
        let http: [Http; 3] = [0, 1, 2].map(|index| connect(&cluster, index));
        let groups = ["terms-over-grpc", "terms-over-http"];
        grpc[0].join(groups[0], JoinParams::lease(60_000)).await.expect("join");
        http[0].join(groups[1], JoinParams::lease(60_000)).await.expect("join");
        let before = [http[1].get(groups[0]).await.expect("get").term, grpc[1].get(groups[1]).await.expect("get").term];
        // Writes are in flight on all three members, over both wires, when the members are killed.
        let indexes = |wire: &'static str| (0..3).map(move |index| format!("kept-{index}-over-{wire}"));
        let over_grpc = grpc.iter().cloned().zip(indexes("grpc")).map(|(wire, it)| write_until_failure(wire, it));
        let over_http = http.iter().cloned().zip(indexes("http")).map(|(wire, it)| write_until_failure(wire, it));
        let (over_grpc, over_http, ()) = tokio::join!(join_all(over_grpc), join_all(over_http), async {
            for wanted in ["over-grpc", "over-http"] {
                eventually("many writes are acknowledged", || async {
                    let groups = grpc[0].list().await.map_err(|failure| failure.to_string())?;
                    let written = groups.iter().filter(|group| group.name.contains(wanted)).count();
                    if written > 50 { Ok(()) } else { Err(format!("{written} {wanted}")) }
                })
                .await;
            }
            for index in 0..3 {
                cluster.kill(index).expect("kill");
            }
        });
        let (over_grpc, over_http) = (over_grpc.concat(), over_http.concat());
        assert!(over_grpc.len() > 40 && over_http.len() > 40, "{} and {}", over_grpc.len(), over_http.len());
        start(&cluster, [0, 1, 2]).await;
        // Each write is read over the other wire.
        assert_all_exist(&http[1], &over_grpc).await;
        assert_all_exist(&grpc[1], &over_http).await;
        // The old leader leaves when its session expires, and the new member is elected.
        retry_until_ok("join", async || http[2].join(groups[0], JoinParams::lease(60_000)).await).await;
        retry_until_ok("join", async || grpc[2].join(groups[1], JoinParams::lease(60_000)).await).await;
        let after = [
            wait_for_next_term(&grpc[0], groups[0], before[0]).await,
            wait_for_next_term(&http[0], groups[1], before[1]).await,
        ];
        println!(
            "{} and {} acknowledged writes survived, terms {after:?} after {before:?}",
            over_grpc.len(),
            over_http.len()
        );
    });
}

#[test]
fn s8_s11_s12_d3_members_of_a_killed_sidecar_leave_and_the_next_one_leads() {
    run(async {
        let cluster = start_cluster().await;
        // Each sidecar is killed in turn, to cover the one that leads the group's partition.
        for victim in 0..3 {
            let (observer, third) = ((victim + 1) % 3, (victim + 2) % 3);
            let wire: Grpc = connect(&cluster, observer);
            let group = format!("killed-{victim}");
            let first =
                connect::<Grpc>(&cluster, victim).join_stream(&group, JoinParams::default()).await.expect("join");
            let second =
                connect::<Http>(&cluster, third).join_stream(&group, JoinParams::default()).await.expect("join");
            let mut watches = [
                wire.watch(&group, "").await.expect("watch"),
                connect::<Http>(&cluster, observer).watch(&group, "").await.expect("watch"),
            ];
            let terms = [watches[0].snapshot().await.term, watches[1].snapshot().await.term];
            let leaders = partition_leaders(&cluster, observer).await;
            let killed = Instant::now();
            cluster.kill(victim).expect("kill");
            for (watch, term) in watches.iter_mut().zip(terms) {
                assert_eq!(watch.left(first.id()).await, "session_expired");
                let (elected_in, leader) = watch.elected(term).await;
                assert_eq!(leader, second.id(), "the longest-standing candidate");
                assert!(elected_in > term);
            }
            let took = killed.elapsed();
            println!("killed member-{} of leaders {leaders:?}: next leader after {took:?}", victim + 1);
            // The sidecar rejoins by itself, as the same member with a new session.
            start(&cluster, [victim]).await;
            let status = wire.status().await.expect("status");
            assert!(status.members.iter().all(|member| member.refused.is_empty()), "{status:?}");
        }
    });
}

/// A leader that releases when it is notified, as the example worker does, and its successor.
struct LeadershipTransfer<W> {
    group: &'static str,
    wire: W,
    first: StreamMembership,
    next: StreamMembership,
    watch: Events<v1::GroupEvent>,
    term: u64,
}

impl<W: Wire> LeadershipTransfer<W> {
    /// Joins the leader through the sidecar that will stop. The successor and the watch use the other sidecars.
    async fn prepare(cluster: &LocalCluster, group: &'static str) -> Self {
        let first = connect::<W>(cluster, 0).join_stream(group, JoinParams::default()).await.expect("join");
        let next = connect::<W>(cluster, 1).join_stream(group, JoinParams::default()).await.expect("join");
        let mut watch = connect::<W>(cluster, 2).watch(group, "").await.expect("watch");
        let term = watch.snapshot().await.term;
        Self { group, wire: connect(cluster, 0), first, next, watch, term }
    }

    /// Releases when notified, and waits until the successor leads.
    async fn complete(mut self) {
        let id = self.first.id();
        let is_releasing = |event: &JoinEvent| {
            matches!(event, JoinEvent::Self_(state) if state.member == id && state.releasing).then_some(())
        };
        self.first.events.find("the leader is notified", is_releasing).await;
        // The sidecar may exit as soon as the release is committed, before it responds.
        let _ = self.wire.release(self.group, self.term).await;
        assert_eq!(self.watch.elected(self.term).await.1, self.next.id());
    }
}

#[test]
fn s36_d16_a_stopping_sidecar_transfers_leadership_before_it_exits() {
    run(async {
        let cluster = start_cluster().await;
        let over_grpc = LeadershipTransfer::<Grpc>::prepare(&cluster, "stopped-over-grpc").await;
        let over_http = LeadershipTransfer::<Http>::prepare(&cluster, "stopped-over-http").await;
        let stopped = Instant::now();
        let (status, (), ()) = tokio::join!(cluster.stop(0), over_grpc.complete(), over_http.complete());
        let took = stopped.elapsed();
        assert!(
            took < Duration::from_millis(SESSION_TIMEOUT_MS) + SLACK,
            "the transfer does not wait for the session timeout: {took:?}"
        );
        assert!(status.expect("stop").is_some_and(|status| status.success()), "the sidecar exits successfully");
    });
}

#[test]
fn s37_s38_the_guard_of_a_paused_sidecars_leader_fails_before_another_member_leads() {
    run(async {
        let cluster = start_cluster().await;
        let group = "paused";
        let paused = Client::connect(&cluster.endpoint(0)).expect("connect").group(group);
        let member = paused.join(JoinOptions::default()).await.expect("join");
        let other = Client::connect(&cluster.endpoint(1)).expect("connect").group(group);
        let next = other.join(JoinOptions::default()).await.expect("join");
        member.leadership().wait_for(|now| now.leads).await.expect("the member leads");
        let mut session = member.session();
        let mut watch = other.watch();
        cluster.pause(0).expect("pause");
        session.wait_for(|state| *state == SessionState::Suspended).await.expect("the session is suspended");
        loop {
            let event = watch.next().await.expect("the watch continues").expect("no stream error");
            match event.kind {
                EventKind::Left { member: left, reason } if left == member.id() => {
                    assert_eq!(reason, coterie_client::LeaveReason::SessionExpired);
                    assert_eq!(member.guard(), None, "the guard fails before another member is elected");
                }
                EventKind::Elected { leader, .. } if leader == next.id() => {
                    assert_eq!(member.guard(), None);
                    break;
                }
                // On a slow machine, the watch may start after the election.
                EventKind::Snapshot(info) | EventKind::Resync(info) if info.leader == Some(next.id()) => {
                    assert_eq!(member.guard(), None);
                    break;
                }
                _ => {}
            }
        }
        assert_eq!(*session.borrow(), SessionState::Suspended, "the member cannot know yet that its session is lost");
        cluster.resume(0).expect("resume");
        tokio::time::timeout(Duration::from_secs(20), session.wait_for(|state| *state == SessionState::Lost))
            .await
            .expect("the loss is reported in time")
            .expect("before the membership closes");
        assert_eq!(member.guard(), None);
        paused.join(JoinOptions::default()).await.expect("join again");
    });
}

/// Checks that a lock and a leadership stay exclusive for the guaranteed time when their sidecar is killed and restarts
/// at once. Both are leases from unary calls, so no broken stream notifies the application.
async fn check_leases_stay_exclusive<W: Wire>(cluster: &LocalCluster, victim: usize, name: &str) {
    let (before, other): (W, W) = (connect(cluster, victim), connect(cluster, (victim + 1) % 3));
    let joined = before.join(name, JoinParams::lease(60_000)).await.expect("join");
    let (first, term) = (joined.member.expect("a member").id, joined.group.expect("a group").term);
    let next = other.join(name, JoinParams::lease(60_000)).await.expect("join").member.expect("a member").id;
    let mut watch = other.watch(name, "").await.expect("watch");
    assert_eq!(watch.snapshot().await.leader, first);
    let requested = Instant::now();
    let held = before.acquire(acquire(name, 0, 60_000)).await.expect("acquire");
    let lease = before.get_self(name).await.expect("self").members.into_iter().find(|state| state.leads);
    let lease = lease.expect("the member leads");

    cluster.kill(victim).expect("kill");
    start(cluster, [victim]).await;
    let back: W = connect(cluster, victim);
    // On a slow machine, the sidecar may be back only after the lease has expired. Otherwise this call opens a new
    // session beside the old one.
    match back.acquire(acquire(name, 0, 1_000)).await {
        Err(rejected) => assert_eq!(rejected.code, "lock_held", "{rejected}"),
        Ok(late) => assert!(requested.elapsed() >= Duration::from_millis(held.ttl_ms), "{late:?} {held:?}"),
    }
    println!("{name}: back after {:?}; {} and {} ms were guaranteed", requested.elapsed(), held.ttl_ms, lease.valid_ms);

    let (granted, (elected_in, leader)) = tokio::join!(
        async {
            let granted = other
                .with_deadline(Duration::from_secs(30))
                .acquire(acquire(name, 30_000, 60_000))
                .await
                .expect("acquire");
            assert!(
                requested.elapsed() >= Duration::from_millis(held.ttl_ms),
                "after {:?}: {held:?}",
                requested.elapsed()
            );
            granted
        },
        async {
            let elected = watch.elected(term).await;
            assert!(
                requested.elapsed() >= Duration::from_millis(lease.valid_ms),
                "after {:?}: {lease:?}",
                requested.elapsed()
            );
            elected
        },
    );
    assert!(granted.token > held.token && elected_in > term);
    assert_eq!(leader, next);
}

#[test]
fn s22_s37_the_leases_of_a_killed_sidecar_stay_exclusive_though_it_restarts_at_once() {
    run(async {
        let cluster = start_cluster().await;
        check_leases_stay_exclusive::<Grpc>(&cluster, 0, "leased-over-grpc").await;
        check_leases_stay_exclusive::<Http>(&cluster, 1, "leased-over-http").await;
    });
}

#[test]
fn s18_d17_an_sdk_watch_resumes_without_a_gap_after_its_sidecar_restarts() {
    run(async {
        let cluster = start_cluster().await;
        let group = Client::connect(&cluster.endpoint(0)).expect("connect").group("resumed");
        group.create(None).await.expect("create");
        let mut watch = group.watch();
        assert!(matches!(watch.next().await, Some(Ok(event)) if matches!(event.kind, EventKind::Snapshot(_))));
        cluster.kill(0).expect("kill");
        let event = watch.next().await.expect("the stream continues").expect("no stream error");
        assert_eq!(event.kind, EventKind::Connection(SessionState::Suspended));
        let other = Client::connect(&cluster.endpoint(1)).expect("connect").group("resumed");
        let member = other.join(JoinOptions::default()).await.expect("join meanwhile");
        start(&cluster, [0]).await;
        let mut live = false;
        loop {
            let event = watch.next().await.expect("the stream continues").expect("no stream error");
            match event.kind {
                EventKind::Connection(state) => live = state == SessionState::Live,
                EventKind::Joined(joined) => {
                    assert!(live && joined.id == member.id());
                    break;
                }
                // The watch may have missed events, and receives the current state.
                EventKind::Resync(info) => {
                    assert!(live && info.members[0].id == member.id());
                    break;
                }
                other => panic!("{other:?}"),
            }
        }
    });
}

/// Checks that a watch that resumes after this event ID receives a resync from every member.
async fn check_resync<W: Wire>(cluster: &LocalCluster, group: &str, after: &str, member: u64) {
    for index in 0..3 {
        let mut watch = connect::<W>(cluster, index).watch(group, after).await.expect("watch");
        let started = Instant::now();
        let known = watch.change("a resync arrives", |change| match change {
            Change::Resync(group) => Some(ids(group)),
            _ => None,
        });
        assert_eq!(known.await, [member]);
        assert!(started.elapsed() < SLACK, "{:?}", started.elapsed());
    }
}

#[test]
fn s18_s34_d17_a_watch_resumes_with_a_resync_in_a_recreated_cluster() {
    run(async {
        let cluster = start_cluster().await;
        let before = connect::<Grpc>(&cluster, 0);
        before.create("reborn", None).await.expect("create");
        let mut events = before.watch("reborn", "").await.expect("watch");
        let mut last = String::new();
        for _ in 0..50 {
            before.join("reborn", JoinParams::lease(60_000)).await.expect("join");
            last = events.find("a join", |it| matches!(it.kind, Some(Change::Joined(_))).then(|| it.id.clone())).await;
        }
        let mut sdk = Client::connect(&cluster.endpoint(0)).expect("connect").group("reborn").watch();
        assert!(matches!(sdk.next().await, Some(Ok(event)) if matches!(event.kind, EventKind::Snapshot(_))));
        cluster.stop_all().await.expect("stop");
        // Events of the graceful shutdown may come first.
        let suspended = EventKind::Connection(SessionState::Suspended);
        while sdk.next().await.expect("the stream continues").expect("no stream error").kind != suspended {}
        for index in 0..3 {
            std::fs::remove_dir_all(cluster.data_dir(index)).expect("remove the data directory");
        }
        start(&cluster, [0, 1, 2]).await;
        let joined = connect::<Grpc>(&cluster, 1).join("reborn", JoinParams::lease(60_000)).await.expect("join");
        let member = joined.member.expect("a member").id;
        check_resync::<Grpc>(&cluster, "reborn", &last, member).await;
        check_resync::<Http>(&cluster, "reborn", &last, member).await;
        // The SDK reconnects before or after the group is recreated. In both cases it reports that, and does not wait
        // for lost events.
        loop {
            match sdk.next().await.expect("the watch reports the group's state").expect("no stream error").kind {
                EventKind::Connection(_) => {}
                EventKind::Resync(info) => {
                    assert_eq!(info.members.iter().map(|it| it.id.0).collect::<Vec<_>>(), [member]);
                    break;
                }
                EventKind::Deleted => break,
                other => panic!("{other:?}"),
            }
        }
    });
}

/// A write with a fixed request ID, for retries.
struct RetriedWrite {
    group: String,
    client: uuid::Uuid,
    request: uuid::Uuid,
}

impl RetriedWrite {
    fn new(group: String) -> Self {
        Self { group, client: uuid::Uuid::now_v7(), request: uuid::Uuid::now_v7() }
    }

    /// Returns a client that sends this request ID through a member.
    fn client_at<W: Wire>(&self, cluster: &LocalCluster, index: usize) -> W {
        connect::<W>(cluster, index).with_request_id(self.client, self.request)
    }

    /// Retries a join through another sidecar, and checks that exactly one member results.
    async fn joins_once<W: Wire>(&self, cluster: &LocalCluster, again: usize, third: usize) -> u64 {
        let elsewhere: W = self.client_at(cluster, again);
        let joined =
            retry_until_ok("repeat", async || elsewhere.join(&self.group, JoinParams::lease(60_000)).await).await;
        let id = joined.member.expect("a member").id;
        let third: W = connect(cluster, third);
        eventually("applied once", || async {
            let members = ids(&third.get(&self.group).await.map_err(|failure| failure.to_string())?);
            if members == [id] { Ok(()) } else { Err(format!("{members:?}, not {id}")) }
        })
        .await;
        id
    }

    /// Sends the configuration change that belongs to this request ID.
    async fn configure<W: Wire>(&self, wire: &W) -> Result<v1::Group, Failure> {
        let config = v1::GroupConfig { release_timeout_ms: Some(777), max_members: Some(77) };
        wire.configure(&self.group, config, Conditions::default()).await
    }

    /// Retries the change through every member, and checks that all return the group's current revision.
    async fn configures_once<W: Wire>(&self, cluster: &LocalCluster, before: u64) {
        let mut results = Vec::new();
        for index in 0..3 {
            let client: W = self.client_at(cluster, index);
            results.push(retry_until_ok("repeat", async || self.configure(&client).await).await.config_revision);
        }
        let group = connect::<W>(cluster, 0).get(&self.group).await.expect("get");
        assert_eq!(group.config.and_then(|config| config.release_timeout_ms), Some(777));
        assert_eq!(results, vec![group.config_revision; 3], "the write was applied once");
        assert!(group.config_revision > before);
    }
}

#[test]
fn s112_d11_a_retried_write_with_an_unknown_outcome_is_applied_once() {
    run(async {
        let cluster = start_cluster().await;
        for victim in 0..3 {
            let (again, third) = ((victim + 1) % 3, (victim + 2) % 3);
            let over_grpc = RetriedWrite::new(format!("unknown-{victim}-over-grpc"));
            let over_http = RetriedWrite::new(format!("unknown-{victim}-over-http"));
            let grpc = over_grpc.client_at::<Grpc>(&cluster, victim).with_deadline(Duration::from_secs(2));
            let http = over_http.client_at::<Http>(&cluster, victim).with_deadline(Duration::from_secs(2));
            for group in [&over_grpc.group, &over_http.group] {
                connect::<Grpc>(&cluster, victim).create(group, None).await.expect("create");
            }
            let (first, second, ()) = tokio::join!(
                grpc.join(&over_grpc.group, JoinParams::lease(60_000)),
                http.join(&over_http.group, JoinParams::lease(60_000)),
                async {
                    cluster.kill(victim).expect("kill");
                }
            );
            // The first response may have arrived just before the kill. That member then left with its sidecar, or is
            // the same member.
            let ids = (
                over_grpc.joins_once::<Grpc>(&cluster, again, third).await,
                over_http.joins_once::<Http>(&cluster, again, third).await,
            );
            println!(
                "first: {:?} and {:?}, then members {ids:?}",
                first.map(|it| it.member),
                second.map(|it| it.member)
            );
            start(&cluster, [victim]).await;
        }
    });
}

/// Checks that a write is `unknown` if the leader proposes it and cannot commit it, because both followers are paused.
///
/// Two races need another attempt, each with its own group: the leader may notice the lost quorum and propose nothing,
/// or the pause may take effect after the commit.
async fn check_uncommitted_write_is_unknown<W: Wire>(cluster: &LocalCluster, prefix: &str) {
    for attempt in 0..5 {
        let write = RetriedWrite::new(format!("{prefix}-{attempt}"));
        let anywhere: W = connect(cluster, 0);
        let created = retry_until_ok("create", async || anywhere.create(&write.group, None).await).await;
        let leader = partition_leader(cluster, "group", &write.group, None).await;
        let client = write.client_at::<W>(cluster, leader).with_deadline(Duration::from_secs(1));
        // This opens the connection, and the leader has just heard from a quorum.
        retry_until_ok("read at the leader", async || client.get(&write.group).await).await;
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        for other in others {
            cluster.pause(other).expect("pause");
        }
        let response = write.configure(&client).await;
        for other in others {
            cluster.resume(other).expect("resume");
        }
        // The caller may retry, whatever the response was.
        write.configures_once::<W>(cluster, created.config_revision).await;
        match response {
            Err(failure) if failure.code == "unknown" => {
                assert_eq!(failure.retry, "later", "{failure}");
                assert!(failure.message.contains("same request ID"), "the error explains how to retry: {failure}");
                return;
            }
            Err(failure) => assert_eq!(failure.code, "no_quorum", "{failure}"),
            Ok(_) => {}
        }
    }
    panic!("in no attempt was the write proposed and not committed");
}

#[test]
fn s112_d11_a_write_that_is_proposed_and_not_committed_in_time_is_unknown_and_applied_once() {
    run(async {
        let cluster = start_cluster().await;
        check_uncommitted_write_is_unknown::<Grpc>(&cluster, "stuck-over-grpc").await;
        check_uncommitted_write_is_unknown::<Http>(&cluster, "stuck-over-http").await;
    });
}
