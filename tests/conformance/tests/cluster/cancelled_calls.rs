//! Calls that the application cancels while they wait for a quorum.

use std::fmt::Debug;
use std::time::Duration;

use coterie_cli::local::LocalCluster;
use coterie_conformance::harness::{grpc, start, start_cluster};
use coterie_conformance::wire::primitives::{Primitives as _, acquire};
use coterie_conformance::wire::queues::{Queue, Queues as _};
use coterie_conformance::wire::{JoinParams, ids};
use coterie_conformance::{Grpc, Wire, eventually, run};
use coterie_proto::v1;
use uuid::Uuid;

/// Outlasts every wait of a test.
const LEASE_MS: u64 = 600_000;
/// Outlasts the outage.
const HOLD_MS: u64 = 6_000;

/// Kills two members, and cancels a call once the third has rejected a later call.
async fn cancel_without_quorum(cluster: &LocalCluster, wire: &Grpc, call: impl Future<Output: Debug>) {
    let quick = wire.with_deadline(Duration::from_millis(500));
    let rejection = || async {
        match quick.create("not-made", None).await {
            Err(failure) if failure.code == "no_quorum" => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    cluster.kill(1).expect("kill");
    cluster.kill(2).expect("kill");
    eventually("the quorum is lost", rejection).await;

    tokio::select! {
        biased;
        response = call => panic!("the call did not wait for a quorum: {response:?}"),
        () = eventually("a later call is rejected", rejection) => {}
    }
}

#[test]
fn a_cancelled_leave_is_completed_and_a_rejected_leave_does_not_undo_it() {
    run(async {
        let cluster = start_cluster().await;
        let wire = grpc(&cluster, 0);
        let leader =
            wire.join("workers", JoinParams::lease(LEASE_MS)).await.expect("join").member.expect("a member").id;
        let successor = wire.join_stream("workers", JoinParams::default()).await.expect("join");

        cancel_without_quorum(&cluster, &wire, wire.leave("workers", leader)).await;
        wire.with_deadline(Duration::from_millis(500)).leave("workers", leader).await.expect_err("there is no quorum");
        wire.renew("workers", leader).await.expect_err("the first leave may still be applied");

        start(&cluster, [2]).await;
        let departure = || async {
            match wire.get("workers").await {
                Ok(group) if !ids(&group).contains(&leader) => Ok(group),
                other => Err(format!("{other:?}")),
            }
        };
        assert_eq!(eventually("the leader has left", departure).await.leader, successor.id());
    });
}

#[test]
fn a_cancelled_release_of_a_lock_is_completed() {
    run(async {
        let cluster = start_cluster().await;
        let wire = grpc(&cluster, 0);
        let token = wire.acquire(acquire("door", 0, LEASE_MS)).await.expect("acquire").token;

        cancel_without_quorum(&cluster, &wire, wire.release_lock("door", token)).await;

        start(&cluster, [2]).await;
        let next = || async { wire.acquire(acquire("door", 0, 0)).await.map_err(|failure| failure.to_string()) };
        assert!(eventually("the lock is free", next).await.token > token);
    });
}

#[test]
fn heartbeats_do_not_extend_the_hold_of_a_task_whose_ack_was_cancelled() {
    run(async {
        let cluster = start_cluster().await;
        let wire = grpc(&cluster, 0);
        let (queue, tag) = (Queue { group: "crew".to_owned(), name: "mail".to_owned() }, Uuid::now_v7().to_string());
        wire.create(&queue.group, None).await.expect("create");
        let mut tasks = wire.consume_tagged(&queue, 0, 1, &tag).await.expect("consume");
        let complete_when = v1::CompleteWhen::Accepted.into();
        let request = v1::SubmitRequest { complete_when, max_attempts: 1, hold_ms: HOLD_MS, ..queue.task("x") };
        wire.submit(request).await.expect("submit");
        let task = tasks.task().await;
        wire.start(&queue, &task).await.expect("start");

        cancel_without_quorum(&cluster, &wire, wire.ack(&queue, &task, None)).await;

        start(&cluster, [2]).await;
        let end_of_hold = || async {
            wire.heartbeat(&tag).await.expect("heartbeat");
            match wire.queue(&queue).await {
                Ok(counts) if counts.held == 0 => Ok(counts),
                other => Err(format!("{other:?}")),
            }
        };
        let counts = eventually("the hold has ended", end_of_hold).await;
        assert_eq!(counts.dead, 1, "{counts:?}");
    });
}
