//! What applications and logs show of denials and withdrawals.

use std::time::{Duration, Instant};

use coterie_cli::local::{LocalCluster, standard_groups};
use coterie_conformance::harness::{member_names, prepare_cluster, run_alone, start};
use coterie_conformance::tenants::{default_rule, identity, set_tenancy, tenancy};
use coterie_conformance::wire::messages::Inbox;
use coterie_conformance::wire::primitives::{acquire, add, delete, get, list, put, watch};
use coterie_conformance::wire::queues::Queue;
use coterie_conformance::wire::{CallResult, JoinParams};
use coterie_conformance::{Grpc, Http, Primitives as _, Queues as _, Wire, eventually, run};
use coterie_core::RequestId;
use coterie_core::config::builder::Group;
use coterie_core::tenancy::Access;
use coterie_proto::v1;
use futures_util::StreamExt as _;
use uuid::Uuid;

use super::peer::RuledMember;

const SHOP: &str = "shop";
const LONG_MS: u64 = 60_000;

fn connect<W: Wire>(cluster: &LocalCluster, index: usize) -> W {
    W::connect(&cluster.endpoint(index)).with_deadline(Duration::from_millis(LONG_MS))
}

fn grpc(cluster: &LocalCluster, index: usize) -> Grpc {
    connect(cluster, index)
}

/// Starts a cluster and the client sidecar `web-0`. Returns its index, and a member's client of the same partition group.
async fn start_shop(session_timeout_ms: u64) -> (LocalCluster, usize, Grpc) {
    let cluster = prepare_cluster(|_, builder| {
        let shop = Group::raft(member_names()).partitions(1).clients([default_rule(SHOP, Access::Use)]);
        standard_groups(&member_names(), builder).partition_group(SHOP, shop).session_timeout_ms(LONG_MS)
    });
    start(&cluster, [0, 1, 2]).await;

    let added =
        cluster.add_client("web-0", &identity(SHOP, "web"), |builder| builder.session_timeout_ms(session_timeout_ms));
    let index = added.expect("add a client");
    start(&cluster, [index]).await;

    let member = grpc(&cluster, 0).in_partition_group(SHOP);
    (cluster, index, member)
}

/// Sets the access of the namespace, below `Administer`, and waits until it holds.
async fn grant(cluster: &LocalCluster, index: usize, access: Access) {
    let rules = (access != Access::None).then(|| default_rule(SHOP, access));
    set_tenancy(cluster, SHOP, &tenancy(rules)).await;
    eventually("the access holds", || async {
        let failure = grpc(cluster, index).drop_map("probe").await.expect_err("a denial");
        failure.message.contains(&format!("it has {access:?}")).then_some(()).ok_or(failure.message)
    })
    .await;
}

#[track_caller]
fn assert_denied<T: std::fmt::Debug>(result: CallResult<T>) {
    let failure = result.expect_err("a denial");
    assert_eq!((failure.code.as_str(), failure.retry.as_str()), ("forbidden", "never"), "{failure}");
    for part in ["ServiceAccount `web` of namespace `shop`", "partition group `shop`", "`spec.clients`"] {
        assert!(failure.message.contains(part), "{failure}");
    }
}

/// Waits for a line with all these parts in the log of one of these sidecars.
async fn logged(cluster: &LocalCluster, indexes: &[usize], parts: &[&str]) {
    let line = eventually("the line is logged", || async {
        let logs: String = indexes.iter().map(|index| cluster.logs(*index)).collect();
        let line = logs.lines().find(|line| parts.iter().all(|part| line.contains(part)));
        line.map(str::to_owned).ok_or_else(|| format!("{parts:?} is not in\n{logs}"))
    });
    println!("{}", line.await);
}

fn queue() -> Queue {
    Queue { group: "g".to_owned(), name: "q".to_owned() }
}

fn permits() -> v1::TakePermitsRequest {
    let (map, key) = ("m".to_owned(), "permits".to_owned());
    v1::TakePermitsRequest { map, key, limit: 1, period_ms: 3_600_000, ..Default::default() }
}

fn latch(min: i64) -> v1::WaitForNumberRequest {
    v1::WaitForNumberRequest { map: "m".to_owned(), key: "latch".to_owned(), min: Some(min), ..Default::default() }
}

fn barrier(members: u32) -> v1::WaitForMembersRequest {
    v1::WaitForMembersRequest { group: "g".to_owned(), members, ..Default::default() }
}

async fn assert_access(app: impl Wire, access: Access, member: u64) {
    let reads = [
        app.entry(get("m", "k")).await.map(drop),
        app.entries(list("m", "", "", 10)).await.map(drop),
        app.watch_map(watch("m", "", "")).await.map(drop),
        app.get("g").await.map(drop),
        app.watch("g", "").await.map(drop),
        app.in_partition_group(SHOP).list().await.map(drop),
        app.lock("l").await.map(drop),
        app.queue(&queue()).await.map(drop),
        app.dead(&queue()).await.map(drop),
        app.schedules(&queue(), "", 10).await.map(drop),
        app.wait_for_number(latch(0)).await.map(drop),
        app.wait_for_members(barrier(1)).await,
    ];
    for read in reads {
        if access == Access::Read { read.expect("a read") } else { assert_denied(read) }
    }
    assert_eq!(app.list().await.expect("list all partition groups").len(), usize::from(access == Access::Read));

    assert_denied(app.put(put("m", "k", "v")).await);
    assert_denied(app.put(put("new", "k", "v")).await);
    assert_denied(app.remove(delete("m", "k")).await);
    assert_denied(app.add(add("m", "n", 1)).await);
    assert_denied(app.take_permits(permits()).await);
    assert_denied(app.acquire(acquire("l", 1_000, LONG_MS)).await);
    assert_denied(app.create("new", None).await);
    assert_denied(app.join("g", JoinParams::default()).await);
    assert_denied(app.join_stream("g", JoinParams::default()).await);
    assert_denied(app.submit(queue().task("t")).await);
    assert_denied(app.consume(&queue(), 1).await);
    assert_denied(app.set_schedule(queue().every("s", LONG_MS)).await);
    assert_denied(app.send(&Inbox { group: "g".to_owned(), member, connection: "c".to_owned() }, "hi".into()).await);
}

#[test]
fn readers_and_strangers_get_forbidden_on_every_wire() {
    run(async {
        let (cluster, index, member) = start_shop(LONG_MS).await;
        member.put(put("m", "k", "v")).await.expect("put");
        let joined = member.join_stream("g", JoinParams::default()).await.expect("join");

        for access in [Access::Read, Access::None] {
            grant(&cluster, index, access).await;
            Box::pin(assert_access(connect::<Grpc>(&cluster, index), access, joined.id())).await;
            Box::pin(assert_access(connect::<Grpc<true>>(&cluster, index), access, joined.id())).await;
            Box::pin(assert_access(connect::<Http>(&cluster, index), access, joined.id())).await;
        }
    });
}

#[test]
fn a_user_ends_only_its_own_claims_and_the_log_names_who_tried_what() {
    run(async {
        let (cluster, index, member) = start_shop(LONG_MS).await;
        let app = grpc(&cluster, index);
        let token = member.acquire(acquire("l", 0, LONG_MS)).await.expect("acquire").token;
        let leader = member.join_stream("g", JoinParams::default()).await.expect("join");
        let mut consumer = member.consume(&queue(), 1).await.expect("consume");
        app.submit(queue().task("t")).await.expect("submit");

        assert_denied(app.ack(&queue(), &consumer.task().await, None).await);
        assert_denied(app.release_lock("l", token).await);
        assert_denied(app.leave("g", leader.id()).await);
        assert_denied(app.step_down("g", 0).await);
        assert_denied(app.purge_waiting(&queue()).await);
        assert_denied(app.delete("g").await);
        assert!(!cluster.logs(index).contains("destructive"), "a denied call has destroyed nothing");
        let who = r#"sidecar="web-0" namespace="shop" service_account="web" from=127.0.0.1"#;
        let what = r#"action="delete a group" partition_group="shop" primitive="group/g""#;
        logged(&cluster, &[0, 1, 2], &["audit: call denied", who, what]).await;

        app.set_schedule(queue().every("s", LONG_MS)).await.expect("set a schedule");
        app.delete_schedule(&queue(), "s").await.expect("delete it");
        logged(&cluster, &[0, 1, 2], &["audit: destructive call", who, "schedule/g/q/s"]).await;

        let own = app.join_stream("g", JoinParams::default()).await.expect("join");
        member.evict("g", own.id(), "test").await.expect("evict");
        member.delete("g").await.expect("delete");
        for what in [what, "remove the member of another sidecar"] {
            logged(&cluster, &[0], &["audit: destructive call", r#"sidecar="member-1""#, what]).await;
        }
    });
}

#[test]
fn a_claim_that_a_user_resends_through_another_sidecar_replaces_the_first_and_no_other() {
    run(async {
        let (cluster, index, member) = start_shop(LONG_MS).await;
        let (app, client, lease_ms) = (grpc(&cluster, index), Uuid::now_v7(), 10 * LONG_MS);
        let both = |request| [&member, &app].map(|wire| wire.with_request_id(client, request));

        let [first, second] = both(Uuid::now_v7());
        first.join("g", JoinParams::lease(lease_ms)).await.expect("join");
        let joined = second.join("g", JoinParams::lease(lease_ms)).await.expect("resend").member.expect("a member");
        eventually("only the second member is left", || async {
            let group = app.get("g").await.expect("get");
            (group.members.len() == 1 && group.leader == joined.id).then_some(()).ok_or(format!("{group:?}"))
        })
        .await;

        let request = Uuid::now_v7();
        let [first, second] = both(request);
        let token = first.acquire(acquire("l", 0, lease_ms)).await.expect("acquire").token;
        assert!(second.acquire(acquire("l", LONG_MS, lease_ms)).await.expect("resend").token > token);

        let unrelated = member.acquire(acquire("other", 0, lease_ms)).await.expect("acquire").token;
        let undo = RequestId { client: client.as_u128(), request: request.as_u128() }.undo_id();
        assert_denied(
            app.with_request_id(client, Uuid::from_u128(undo.request)).release_lock("other", unrelated).await,
        );
    });
}

#[test]
fn a_withdrawal_passes_no_lock_or_leadership_on_while_it_is_promised() {
    // Each election gives the session a full timeout again.
    run_alone(async {
        let (cluster, index, member) = start_shop(10_000).await;
        let app = grpc(&cluster, index);
        let token = app.acquire(acquire("l", 0, LONG_MS)).await.expect("acquire").token;
        let mut leader = app.join_stream("g", JoinParams::default()).await.expect("join");
        leader.leads().await;
        let mut events = member.watch("g", "").await.expect("watch");

        let mut promised_until = Instant::now();
        let mut renew = async || {
            let sent = Instant::now();
            let renewed = app.renew_lock("l", token).await.ok()?;
            promised_until = promised_until.max(sent + Duration::from_millis(renewed.ttl_ms));
            Some(())
        };
        renew().await.expect("renew");
        let holding = async {
            grant(&cluster, index, Access::None).await;
            while renew().await.is_some() {
                tokio::time::sleep(Duration::from_millis(100)).await; // waits for a condition
            }
        };
        let succeeding =
            async { (member.acquire(acquire("l", LONG_MS, LONG_MS)).await.expect("acquire"), Instant::now()) };
        let ((), (next, granted_at)) = tokio::join!(holding, succeeding);

        assert!(next.token > token && granted_at >= promised_until, "{:?} too early", promised_until - granted_at);
        assert_eq!(events.left(leader.id()).await, "session_expired");
        leader.events.end().await;
        logged(&cluster, &[index], &["session lost", r#"cause="forbidden""#, "lock l"]).await;

        grant(&cluster, index, Access::Use).await;
        app.acquire(acquire("again", 0, LONG_MS)).await.expect("a restored rule needs no restart");
    });
}

#[test]
fn a_withdrawal_ends_watches_and_waits_and_a_short_one_costs_no_claim() {
    run(async {
        let (cluster, index, member) = start_shop(2 * LONG_MS).await;
        let app = grpc(&cluster, index);
        let kept = app.acquire(acquire("kept", 0, 2 * LONG_MS)).await.expect("acquire").token;
        let released = app.acquire(acquire("released", 0, 2 * LONG_MS)).await.expect("acquire").token;
        let leader = app.join_stream("g", JoinParams::default()).await.expect("join");
        let task = app.submit(queue().task("t")).await.expect("submit").task;
        app.take_permits(permits()).await.expect("take the only permit");

        let sdk = coterie_client::Client::connect(&cluster.endpoint(index)).expect("connect");
        let mut watches =
            [sdk.map("m").watch("").map(Result::err).boxed(), sdk.group("g").watch().map(Result::err).boxed()];
        for watch in &mut watches {
            assert!(watch.next().await.expect("a snapshot").is_none());
        }

        let withdrawal = async {
            eventually("the last request waits", || async {
                let lock = member.lock("kept").await.expect("read");
                (lock.waiting == 1).then_some(()).ok_or(format!("{lock:?}"))
            })
            .await;
            grant(&cluster, index, Access::None).await;
        };
        tokio::join!(
            Box::pin(async { assert_denied(app.wait_for_number(latch(1)).await) }),
            Box::pin(async { assert_denied(app.wait_for_members(barrier(2)).await) }),
            Box::pin(async { assert_denied(app.wait_task(&queue(), task).await) }),
            Box::pin(async { assert_denied(app.take_permits(permits()).await) }),
            Box::pin(async { assert_denied(app.acquire(acquire("kept", LONG_MS, LONG_MS)).await) }),
            Box::pin(withdrawal),
        );
        for watch in watches {
            let error = watch.filter_map(std::future::ready).next().await.expect("the watch ends with an error");
            assert_eq!(error.code(), "forbidden", "{error}");
        }
        app.release_lock("released", released).await.expect("an own release takes no access");

        grant(&cluster, index, Access::Use).await;
        app.renew_lock("kept", kept).await.expect("the session has survived");
        assert_eq!(app.get("g").await.expect("get").leader, leader.id());
    });
}

#[test]
fn renewing_a_certificate_disturbs_no_watch_or_lock() {
    run(async {
        let (cluster, index, member) = start_shop(LONG_MS).await;
        let app = grpc(&cluster, index);
        let token = app.acquire(acquire("l", 0, 2 * LONG_MS)).await.expect("acquire").token;
        let mut events = app.watch_map(watch("m", "", "")).await.expect("watch");
        events.view().await;

        // Only a new connection presents the new certificate. Its ServiceAccount shows in a denial.
        cluster.issue_client_certificate(index, Some(&identity(SHOP, "renewed"))).expect("renew");
        for restarted in (0..3).cycle() {
            cluster.kill(restarted).expect("kill");
            start(&cluster, [restarted]).await;
            if app.drop_map("m").await.expect_err("a denial").message.contains("`renewed`") {
                break;
            }
        }

        eventually("a member writes", || async { member.put(put("m", "k", "v")).await.map_err(|it| it.to_string()) })
            .await;
        assert!(events.changed().await.is_some());
        app.release_lock("l", token).await.expect("the lock is still the sidecar's own");
    });
}

#[test]
fn a_sidecar_with_an_incomplete_identity_warns_and_only_its_denied_calls_are_audited() {
    run(async {
        let ruled = RuledMember::start().await;
        let names =
            ["client.coterie.internal", "use.namespace.coterie.internal", "app.service-account.coterie.internal"];
        let (cluster, index) = (&ruled.cluster, ruled.add_sidecar(&names));
        start(cluster, [index]).await;
        logged(cluster, &[index], &["incomplete identity", "SIDECAR.own.coterie.internal"]).await;

        grpc(cluster, 0).create("g", None).await.expect("create");
        assert!(grpc(cluster, index).list().await.expect("list").is_empty());
        let failure = grpc(cluster, index).get("g").await.expect_err("a denial");
        assert!(failure.message.contains("its certificate has no identity"), "{failure}");
        logged(cluster, &[0], &["audit: call denied", "group/g"]).await;
        assert_eq!(cluster.logs(0).matches("audit: call denied").count(), 1);

        grpc(cluster, index).in_partition_group(SHOP).list().await.expect_err("a denial");
        logged(cluster, &[0], &["audit: call denied", r#"partition_group="shop" primitive="group/*""#]).await;
    });
}
