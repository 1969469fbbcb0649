//! A pod between the start of its stop and the exit of its application.

use coterie_conformance::harness::{grpc, start_cluster};
use coterie_conformance::wire::JoinParams;
use coterie_conformance::wire::primitives::{acquire, share};
use coterie_conformance::wire::queues::Queue;
use coterie_conformance::{Primitives as _, Queues as _, Wire as _, eventually, run};

const WAIT_MS: u64 = 5_000;
const TTL_MS: u64 = 60_000;

#[test]
fn s194_a_drained_sidecar_takes_no_work_and_still_serves_locks_and_barriers() {
    run(async {
        let cluster = start_cluster().await;
        let wire = grpc(&cluster, 0);
        let entrant = JoinParams { outlasts_drain: true, ..JoinParams::default() };
        let _early = wire.join_stream("jobs", entrant.clone()).await.expect("join");
        let queue = Queue { group: "jobs".to_owned(), name: "mail".to_owned() };
        let _consumer = wire.consume(&queue, 256).await.expect("consume");

        let drain = coterie_workloads::http::client().post(format!("{}/v1/sidecar/drain", cluster.endpoint(0)));
        drain.send().await.and_then(reqwest::Response::error_for_status).expect("drain");

        assert_eq!(wire.join("jobs", JoinParams::default()).await.expect_err("it could lead").code, "shutting_down");
        let _late = wire.join_stream("jobs", entrant).await.expect("join");
        eventually("both entrants stay as no candidates, and a new task waits", || async {
            wire.submit(queue.task_in(&uuid::Uuid::now_v7().to_string(), "mail")).await.expect("submit");
            let members = wire.get("jobs").await.expect("read").members;
            let seen = (Vec::from_iter(members.iter().map(|it| it.candidate)), wire.queue(&queue).await.expect("read"));
            assert!(seen.1.held < 256, "the consumer keeps getting tasks");
            if seen.0 == [false, false] && seen.1.ready > 0 { Ok(()) } else { Err(format!("{seen:?}")) }
        })
        .await;

        for wait_ms in [0, WAIT_MS] {
            let token = wire.acquire(acquire("order", wait_ms, TTL_MS)).await.expect("acquire").token;
            assert!(wire.renew_lock("order", token).await.expect("renew").ttl_ms > 0);
            wire.release_lock("order", token).await.expect("release");
        }
        wire.acquire(share("pool", 1, 2)).await.expect("acquire a share");
    });
}
